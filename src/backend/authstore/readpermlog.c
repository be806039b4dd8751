/*
 * readpermlog.c
 *    The latest grants and revocations of READ, for running watches.
 *
 * A backend does not see every state of the store: apply publishes once for a
 * batch, and the backend may miss versions.  If it misses a revocation, a write
 * and a new grant, then both versions that it sees permit the watch, and the
 * watch would report that write.  The log tells the backend what lay
 * between.
 *
 * Up to the first revocation that concerns the watch, its permissions have only
 * grown.  From then on, each role that has got no grant had at least the
 * permissions that it has now.  So the watch goes on if these roles are enough.
 *
 * So a watch may be ended needlessly if, between two of its checks, a
 * revocation is followed by a grant of its keys through a role that it needs.
 *
 * One statement can make more changes than the log holds.  So that this ends no
 * watch of other users, each user and role also has the number of its latest
 * change.  If the log lacks some of the changes, the watch goes on if its user
 * has not changed, and its unchanged roles are enough.
 *
 * The log is not replicated and not stored, because no watch outlives the
 * store memory of its member.
 */
#include "server.h"

/* system */
#include <endian.h>

/* lib and utils */
#include "lib/buf.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "authstore/readpermlog.h"

#define MAX_CHANGES 8192
/* a range with longer bounds is kept as "any keys" */
#define MAX_RANGE_BYTES 1024

typedef struct ChangeEntry
{
	CowItem item;
	uint64_t number_be; /* the key */
	size_t size;
	ReadPermChange change; /* points into this entry */
	KeyRange range;
	uint8_t bytes[];
} ChangeEntry;

static void add_differences(StoreVersion *draft, const PermBatch *changes,
							bool is_grant);
static void add_reads(StoreVersion *draft, const RoleDef *role,
					  const RoleDef *other, bool is_grant);
static void add_roles(StoreVersion *draft, const UserDef *user,
					  const UserDef *other, bool is_grant);
static bool is_same_user(const StoreVersion *v, uint64_t since,
						 const Identity *identity);
static bool is_same_role(const StoreVersion *v, uint64_t since, Bytes name);
static void remove_oldest(StoreVersion *draft);
static Bytes put(uint8_t **out, Bytes b);
static bool concerns(const ReadPermChange *change, Bytes user,
					 const KeyRange *range);
static void remove_role(Buf *roles, Bytes role);

void
readpermlog_add(StoreVersion *draft, ReadPermChange change)
{
	const KeyRange *range = change.range;
	size_t size = sizeof(ChangeEntry) + change.user.len + change.role.len;
	ChangeEntry *entry;
	uint8_t *out;

	if (!draft->auth_enabled)
		return;
	if (range != NULL && range->begin.len + range->end.len > MAX_RANGE_BYTES)
		range = NULL;
	if (range != NULL)
		size += range->begin.len + range->end.len;
	entry = store_alloc_stamped(size);
	*entry = (ChangeEntry) {
		.item = {.key_len = sizeof(uint64_t),
				 .key_offset = offsetof(ChangeEntry, number_be)},
		.number_be = htobe64(readpermlog_number(draft)),
		.size = size,
		.change.is_grant = change.is_grant,
	};
	out = entry->bytes;
	entry->change.user = put(&out, change.user);
	entry->change.role = put(&out, change.role);
	if (range != NULL)
	{
		entry->range.kind = range->kind;
		entry->range.begin = put(&out, range->begin);
		entry->range.end = put(&out, range->end);
		entry->change.range = &entry->range;
	}
	cowtree_put(&draft->read_perm_log, &entry->item);
	if (!change.is_grant)
		draft->last_revocation = draft->nread_perm_changes;
	/* a predefined role without an entry does not show that it has had one */
	if (change.user.len == 0 &&
		(change.role.len == 0 || auth_role_is_predefined(change.role)))
		draft->last_unmarked = draft->nread_perm_changes;
	if (draft->read_perm_log.nitems > MAX_CHANGES)
		remove_oldest(draft);
}

/*
 * All grants come before the revocations, so a watch continues if its keys move
 * from one role to another.
 */
void
readpermlog_add_changes(StoreVersion *draft, const PermBatch *changes)
{
	add_differences(draft, changes, true);
	add_differences(draft, changes, false);
	for (uint32_t i = 0; i < changes->ndropped; i++)
		readpermlog_add(draft,
						(ReadPermChange) {.role = changes->dropped_roles[i]});
}

/* Users, roles and the entries of the log share one sequence of numbers. */
uint64_t
readpermlog_number(StoreVersion *draft)
{
	return ++draft->nread_perm_changes;
}

/* The disabling counts as a change that the log lacks. */
void
readpermlog_clear(StoreVersion *draft)
{
	while (draft->read_perm_log.nitems > 0)
		remove_oldest(draft);
	draft->last_evicted = draft->last_unmarked = readpermlog_number(draft);
}

bool
readpermlog_steady_roles(const StoreVersion *v, uint64_t since,
						 const Identity *identity, const KeyRange *range,
						 Buf *roles)
{
	uint64_t first_be = htobe64(since + 1);
	CowCursor cursor;
	bool is_revoked = false;

	if (v->last_evicted > since)
	{
		Buf all = {0};
		RoleNameCursor names;
		Bytes name;

		readpermlog_put_roles(v, identity, &all);
		names = role_names_begin(buf_bytes(&all));
		while (role_names_next(&names, &name))
		{
			if (is_same_role(v, since, name))
				role_names_add(roles, name);
		}
		buf_free(&all);
		return is_same_user(v, since, identity);
	}
	readpermlog_put_roles(v, identity, roles);
	for (const CowItem *item =
			 cowtree_seek(&v->read_perm_log, &cursor,
						  bytes_make(&first_be, sizeof(first_be)));
		 item != NULL; item = cowtree_next(&cursor))
	{
		const ReadPermChange *change = &((const ChangeEntry *) item)->change;

		if (!concerns(change, identity->user, range))
			continue;
		if (!change->is_grant)
			is_revoked = true;
		else if (is_revoked)
			remove_role(roles, change->role);
	}
	return true;
}

/* Append the names of the identity's roles, unless authentication is off. */
void
readpermlog_put_roles(const StoreVersion *v, const Identity *identity,
					  Buf *roles)
{
	if (v->auth_enabled)
		identity_put_roles(v, identity, roles);
}

/* This needs the earlier roles, because a dropped role has no members. */
bool
readpermlog_has_revocation(const StoreVersion *v, uint64_t since,
						   const Identity *identity, Bytes roles)
{
	uint64_t first_be = htobe64(since + 1);
	CowCursor cursor;

	if (v->last_evicted > since)
	{
		RoleNameCursor names = role_names_begin(roles);
		Bytes name;

		/* a module's user may have lost its record, and all grants with it */
		if (auth_user(v, identity->user) == NULL &&
			!bytes_equal(roles, identity->roles))
			return true;
		while (role_names_next(&names, &name))
		{
			if (!is_same_role(v, since, name))
				return true;
		}
		return !is_same_user(v, since, identity);
	}
	for (const CowItem *item =
			 cowtree_seek(&v->read_perm_log, &cursor,
						  bytes_make(&first_be, sizeof(first_be)));
		 item != NULL; item = cowtree_next(&cursor))
	{
		const ReadPermChange *change = &((const ChangeEntry *) item)->change;

		if (!change->is_grant &&
			(change->user.len > 0 ?
				 bytes_equal(change->user, identity->user) :
				 change->role.len == 0 ||
					 role_names_contain(role_names_begin(roles), change->role)))
			return true;
	}
	return false;
}

/* Add what the changed roles and users gain, or else what they lose. */
static void
add_differences(StoreVersion *draft, const PermBatch *changes, bool is_grant)
{
	MemContext *mcx = mcx_create(NULL, "log of READ permissions");

	for (uint32_t i = 0; i < changes->nroles; i++)
	{
		const RoleDef *new = &changes->roles[i];
		const RoleEntry *entry = auth_role(draft, new->name);
		const RoleDef old =
			entry != NULL ? role_def(entry, mcx) : (RoleDef) {.nperms = 0};

		add_reads(draft, is_grant ? new : &old, is_grant ? &old : new,
				  is_grant);
	}
	for (uint32_t i = 0; i < changes->nusers; i++)
	{
		const UserDef *new = &changes->users[i];
		const UserEntry *entry = auth_user(draft, new->name);
		const UserDef old =
			entry != NULL ? user_def(entry, mcx) : (UserDef) {.nroles = 0};

		add_roles(draft, is_grant ? new : &old, is_grant ? &old : new,
				  is_grant);
	}
	mcx_destroy(mcx);
}

/*
 * Add one change for the permissions to read that `role` has and `other` lacks.
 * Several count as "any keys", so that one role cannot fill the log.
 */
static void
add_reads(StoreVersion *draft, const RoleDef *role, const RoleDef *other,
		  bool is_grant)
{
	ReadPermChange change = {.is_grant = is_grant, .role = role->name};
	uint32_t nfound = 0;

	for (uint32_t i = 0, j = 0; i < role->nperms; i++)
	{
		const KeyRange *range = &role->perms[i].range;
		int order = -1;

		while (j < other->nperms &&
			   (order = keyrange_compare(&other->perms[j].range, range)) < 0)
			j++;
		if (perm_type_reads(role->perms[i].perm_type) &&
			(order != 0 || !perm_type_reads(other->perms[j].perm_type)))
			change.range = nfound++ == 0 ? range : NULL;
	}
	if (nfound > 0)
		readpermlog_add(draft, change);
}

/*
 * Add the roles that `user` has and `other` lacks.  One revocation is enough.
 */
static void
add_roles(StoreVersion *draft, const UserDef *user, const UserDef *other,
		  bool is_grant)
{
	for (uint32_t i = 0; i < user->nroles; i++)
	{
		const Bytes role = user->roles[i].role;
		const Membership *same =
			other->nroles == 0 ?
				NULL :
				bsearch(&role, other->roles, other->nroles, sizeof(Membership),
						bytes_compare_pointed);

		/* a new end may bring back a role that has just expired */
		if (same != NULL &&
			(!is_grant || same->until_s == user->roles[i].until_s))
			continue;
		readpermlog_add(draft,
						(ReadPermChange) {is_grant, user->name, role, NULL});
		if (!is_grant)
			return;
	}
}

/*
 * Is it certain that the identity has had all its present roles since that
 * version, and that is_same_role() can tell whether they have changed?
 */
static bool
is_same_user(const StoreVersion *v, uint64_t since, const Identity *identity)
{
	const UserEntry *user = auth_user(v, identity->user);

	if (v->last_unmarked > since)
		return false;
	return user != NULL ? user->change_number <= since :
						  identity->kind == IDENTITY_MODULE;
}

/* Has the role been as it is now since that version?  False if it is gone. */
static bool
is_same_role(const StoreVersion *v, uint64_t since, Bytes name)
{
	const RoleEntry *role = auth_role(v, name);

	return role != NULL ? role->change_number <= since :
						  auth_role_is_predefined(name);
}

static void
remove_oldest(StoreVersion *draft)
{
	CowCursor cursor;
	const CowItem *oldest =
		cowtree_seek(&draft->read_perm_log, &cursor, BYTES_EMPTY);

	draft->last_evicted = be64toh(((const ChangeEntry *) oldest)->number_be);
	cowtree_delete(&draft->read_perm_log, cowitem_key(oldest));
	store_retire_stamped(oldest, ((const ChangeEntry *) oldest)->size);
}

/* Copy b to *out and move *out behind it.  Returns the copy. */
static Bytes
put(uint8_t **out, Bytes b)
{
	Bytes copy = bytes_make(*out, b.len);

	if (b.len > 0)
		memcpy(*out, b.data, b.len);
	*out += b.len;
	return copy;
}

static bool
concerns(const ReadPermChange *change, Bytes user, const KeyRange *range)
{
	return (change->user.len == 0 || bytes_equal(change->user, user)) &&
		   (change->range == NULL || keyrange_overlaps(change->range, range));
}

/* Take a name out of a list of role names, if it is there. */
static void
remove_role(Buf *roles, Bytes role)
{
	RoleNameCursor names = role_names_begin(buf_bytes(roles));
	Buf others;
	Bytes name;

	if (!role_names_contain(names, role))
		return;
	buf_init(&others, NULL);
	while (role_names_next(&names, &name))
	{
		if (!bytes_equal(name, role))
			role_names_add(&others, name);
	}
	buf_free(roles);
	*roles = others;
}
