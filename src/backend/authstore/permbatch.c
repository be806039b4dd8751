/*
 * permbatch.c
 *    A batch of user and role definitions in one log entry: their encoding.
 *
 *  changes := number of roles varint, (name bytes, role record bytes) ...,
 *             number of users varint, (name bytes, user record bytes) ...,
 *             number of dropped roles varint, name bytes ...
 *
 * The records are those of the tables (record.c), so a new cluster can begin
 * with them.  Only the roles in a user's record are used, and no record may
 * have attributes.  authstore.c applies the changes.
 */
#include "server.h"

/* libraries */
#include <openssl/evp.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "authstore/permbatch.h"
#include "entry.h"

/* the shortest encoded name, which bounds the size of the arrays */
#define NAME_MIN_BYTES 2

static void put_role(const RoleDef *role, Buf *out);
static void put_user(const UserDef *user, Buf *out);
static void put_named(Bytes name, Buf *record, Buf *out);
static void *get_array(Cursor *cur, MemContext *mcx, size_t item_bytes,
					   uint32_t *n);
static bool get_next_name(Cursor *cur, Bytes *name);

/*
 * Append the encoding.  The arrays must be sorted by name, or it will not
 * decode.
 */
void
permbatch_encode(const PermBatch *changes, Buf *out)
{
	buf_put_varint(out, changes->nroles);
	for (uint32_t i = 0; i < changes->nroles; i++)
		put_role(&changes->roles[i], out);
	buf_put_varint(out, changes->nusers);
	for (uint32_t i = 0; i < changes->nusers; i++)
		put_user(&changes->users[i], out);
	buf_put_varint(out, changes->ndropped);
	for (uint32_t i = 0; i < changes->ndropped; i++)
		buf_put_bytes(out, changes->dropped_roles[i]);
}

/*
 * Decode untrusted changes.  Names must be in strictly ascending order, and no
 * role may be both set and dropped.
 */
bool
permbatch_decode(Bytes text, MemContext *mcx, PermBatch *changes)
{
	Cursor cur = cursor_make(text);
	Bytes name = BYTES_EMPTY;
	Bytes record;
	UserParts user;
	AuthAttrs attrs;

	changes->roles = get_array(&cur, mcx, sizeof(RoleDef), &changes->nroles);
	for (uint32_t i = 0; i < changes->nroles; i++)
	{
		if (!get_next_name(&cur, &name) || !cursor_get_bytes(&cur, &record) ||
			!role_decode(name, record, mcx, &changes->roles[i], &attrs) ||
			authattr_any_is_set(&attrs))
			return false;
	}
	name = BYTES_EMPTY;
	changes->users = get_array(&cur, mcx, sizeof(UserDef), &changes->nusers);
	for (uint32_t i = 0; i < changes->nusers; i++)
	{
		if (!get_next_name(&cur, &name) || !cursor_get_bytes(&cur, &record) ||
			!user_decode(name, record, mcx, &user) ||
			authattr_any_is_set(&user.attrs))
			return false;
		changes->users[i] =
			(UserDef) {name, user.roles, user.nroles, user.nroles};
	}
	name = BYTES_EMPTY;
	changes->dropped_roles =
		get_array(&cur, mcx, sizeof(Bytes), &changes->ndropped);
	for (uint32_t i = 0; i < changes->ndropped; i++)
	{
		if (!get_next_name(&cur, &name) || permbatch_sets_role(changes, name))
			return false;
		changes->dropped_roles[i] = name;
	}
	return changes->roles != NULL && changes->users != NULL &&
		   changes->dropped_roles != NULL && cursor_left(&cur) == 0;
}

/* Do the changes create or redefine this role? */
bool
permbatch_sets_role(const PermBatch *changes, Bytes name)
{
	return changes->nroles > 0 &&
		   bsearch(&name, changes->roles, changes->nroles, sizeof(RoleDef),
				   bytes_compare_pointed) != NULL;
}

/* The same for a user. */
bool
permbatch_sets_user(const PermBatch *changes, Bytes name)
{
	return changes->nusers > 0 &&
		   bsearch(&name, changes->users, changes->nusers, sizeof(UserDef),
				   bytes_compare_pointed) != NULL;
}

/*
 * Hash the state that a plan depends on.  The result is compared across
 * members, so it must depend on replicated state only.
 */
void
permbatch_digest(const StoreVersion *v,
				 uint8_t digest[PERMISSIONS_DIGEST_BYTES])
{
	MemContext *mcx = mcx_create(NULL, "digest of permissions");
	Buf text = {0};

	buf_put_varint(&text, v->roles.nitems);
	COWTREE_FOREACH (item, &v->roles)
	{
		const RoleDef role = role_def(container_of(item, RoleEntry, item), mcx);

		put_role(&role, &text);
		mcx_reset(mcx);
	}
	COWTREE_FOREACH (item, &v->users)
	{
		const UserDef user = user_def(container_of(item, UserEntry, item), mcx);

		put_user(&user, &text);
		mcx_reset(mcx);
	}
	if (EVP_Digest(text.data, text.len, digest, NULL, EVP_sha256(), NULL) != 1)
		elog_fatal("could not compute a SHA-256");
	buf_free(&text);
	mcx_destroy(mcx);
}

/*
 * Build the log operation.  Apply rejects it unless users and roles are still
 * as in v.
 */
LogOp
permbatch_make_entry(const StoreVersion *v, const PermBatch *changes,
					 MemContext *mcx)
{
	LogOp op = {.kind = LOGOP_PERMISSIONS};
	Buf encoded = {.mcx = mcx};

	permbatch_encode(changes, &encoded);
	op.permissions.changes = buf_bytes(&encoded);
	permbatch_digest(v, op.permissions.digest);
	return op;
}

static void
put_role(const RoleDef *role, Buf *out)
{
	Buf record = {0};

	role_encode_def(role, &record);
	put_named(role->name, &record, out);
}

static void
put_user(const UserDef *user, Buf *out)
{
	Buf record = {0};

	user_encode_def(user, &record);
	put_named(user->name, &record, out);
}

/* Append a name and its record, and free the record. */
static void
put_named(Bytes name, Buf *record, Buf *out)
{
	buf_put_bytes(out, name);
	buf_put_bytes(out, buf_bytes(record));
	buf_free(record);
}

/*
 * Read a count and allocate an array for it.  A count that the remaining input
 * cannot hold yields NULL, with *n set to 0.
 */
static void *
get_array(Cursor *cur, MemContext *mcx, size_t item_bytes, uint32_t *n)
{
	uint64_t count;

	*n = 0;
	if (!cursor_get_short_varint(cur, &count) ||
		count > cursor_left(cur) / NAME_MIN_BYTES)
		return NULL;
	*n = (uint32_t) count;
	return mcx_alloc(mcx, (count + 1) * item_bytes);
}

/*
 * Read a name, which must sort after the previous one in *name (initially
 * empty).
 */
static bool
get_next_name(Cursor *cur, Bytes *name)
{
	const Bytes before = *name;

	return cursor_get_bytes(cur, name) && name->len <= AUTH_MAX_NAME_BYTES &&
		   bytes_compare(before, *name) < 0;
}
