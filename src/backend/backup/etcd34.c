/*
 * etcd34.c
 *    Has etcd 3.4 applied the changes that follow its applied index?
 *
 * etcd 3.4 saves its index only when keys change.  So even after a clean stop,
 * the log continues with changes of users and leases, and with requests that
 * were refused.  The signs of a clean stop are not enough to trust these: a
 * start that fails after a crash leaves the same signs.  So the database has to
 * be consistent with those entries:
 *
 *  keys             A change would have raised the index.  So only a Put passes
 *                   that its user had no permission for.
 *  leases           The last grant or revocation of each has its effect.
 *  authentication   It is as the last entry has switched it, and its revision
 *                   is above that which a change has in its header.
 *
 * XXX While authentication is off, a header has no revision, and that of a JWT
 * may be old.  Then a change of a user or role rests on the signs alone.
 */
#include "server.h"

/* lib and utils */
#include "lib/pbfields.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "etcd34.h"

/* numbers of protobuf fields */
enum
{
	REQUEST_PUT = 4,
	REQUEST_DELETE = 5,
	REQUEST_TXN = 6,
	REQUEST_LEASE_GRANT = 8,
	REQUEST_LEASE_REVOKE = 9,
	REQUEST_HEADER = 100,
	REQUEST_AUTH_ENABLE = 1000,
	REQUEST_AUTH_DISABLE = 1011, /* and later ones change users or roles */

	HEADER_USER = 2,
	HEADER_AUTH_REVISION,
	HEADER_FIELDS,

	PUT_KEY = 1,
	GRANT_ID = 2,
	REVOKE_ID = 1,
	BODY_FIELDS = 3
};

typedef struct Agreement
{
	bool of_keys_and_users; /* with all entries so far */
	bool of_auth_switch;	/* with the last entry of the kind */
	StoreVersion differing; /* has the leases whose last entry has no effect */
} Agreement;

static void compare(const SnapFile *file, const PbField *header,
					const PbField *request, Agreement *agreement);
static void compare_lease(const StoreVersion *state, int64_t id,
						  bool is_granted, Agreement *agreement);
static bool may_write(const StoreVersion *state, Bytes name, Bytes key);

/*
 * Is the database consistent with the log entries after its applied index, by
 * the rules above?  A malformed request header yields false.
 */
bool
etcd34_shows_changes(const SnapFile *file, Bytes changes)
{
	Agreement agreement = {.of_keys_and_users = true, .of_auth_switch = true};
	Cursor all = cursor_make(changes);
	Bytes entry;

	while (cursor_get_bytes(&all, &entry))
	{
		Cursor cur = cursor_make(entry);
		Bytes encoded = BYTES_EMPTY;
		PbField header[HEADER_FIELDS];
		PbField request;

		(void) pbfields_next_of(&cur, REQUEST_HEADER, &encoded);
		if (!pbfields_read(encoded, "ibi", header))
			return false;
		for (cur = cursor_make(entry); pbfields_next(&cur, &request);)
			compare(file, header, &request, &agreement);
	}
	return agreement.of_keys_and_users && agreement.of_auth_switch &&
		   agreement.differing.leases.nitems == 0;
}

/*
 * Check one field of a logged request against the database, and update
 * *agreement.
 */
static void
compare(const SnapFile *file, const PbField *header, const PbField *request,
		Agreement *agreement)
{
	const StoreVersion *state = &file->state;
	uint64_t seen_revision = header[HEADER_AUTH_REVISION].integer;
	uint64_t kind = request->number;
	PbField body[BODY_FIELDS];

	if (kind == REQUEST_PUT)
		agreement->of_keys_and_users &=
			pbfields_read(request->bytes, "b", body) &&
			!may_write(state, header[HEADER_USER].bytes, body[PUT_KEY].bytes);
	else if (kind == REQUEST_DELETE || kind == REQUEST_TXN)
		agreement->of_keys_and_users = false;
	else if (kind == REQUEST_LEASE_GRANT &&
			 pbfields_read(request->bytes, "ii", body))
		compare_lease(state, (int64_t) body[GRANT_ID].integer, true, agreement);
	else if (kind == REQUEST_LEASE_REVOKE &&
			 pbfields_read(request->bytes, "i", body))
		compare_lease(state, (int64_t) body[REVOKE_ID].integer, false,
					  agreement);
	else if (kind == REQUEST_AUTH_ENABLE || kind == REQUEST_AUTH_DISABLE)
		agreement->of_auth_switch =
			state->auth_enabled == (kind == REQUEST_AUTH_ENABLE);
	else if (kind > REQUEST_AUTH_DISABLE && seen_revision > 0)
		agreement->of_keys_and_users &=
			file->source->meta.auth_revision > seen_revision;
}

/*
 * Note whether the database reflects a grant or revocation.  A later entry for
 * the same lease overrides the result.
 */
static void
compare_lease(const StoreVersion *state, int64_t id, bool is_granted,
			  Agreement *agreement)
{
	if (lease_exists(&agreement->differing, id))
		lease_remove(&agreement->differing, id);
	if (id != 0 && lease_exists(state, id) != is_granted)
		(void) lease_grant(&agreement->differing, id, 1);
}

/*
 * Would etcd have let this user put the key, given the database's users and
 * roles?
 */
static bool
may_write(const StoreVersion *state, Bytes name, Bytes key)
{
	const UserEntry *user = auth_user(state, name);
	KeyRange range = keyrange_make(key, BYTES_EMPTY);
	Bytes role_name;

	if (!state->auth_enabled || user == NULL)
		return !state->auth_enabled;
	for (RoleNameCursor names = user_roles(user);
		 role_names_next(&names, &role_name);)
	{
		const RoleEntry *role = auth_role(state, role_name);
		const IntervalTree *tree = role != NULL ? &role->write : NULL;

		if (tree != NULL && intervaltree_union_covers(&tree, 1, &range))
			return true;
	}
	return user->is_admin;
}
