/*
 * entry.c
 *    Creates, copies and reads users, roles and permissions in store memory.
 *
 *  UserEntry   header | name | encrypted password hash |
 *              if a role has an end: until_s of each role |
 *              roles: (u32 length, bytes)...
 *  RoleEntry   header | name          and three trees:
 *      perms   exactly what was granted, by (key, range_end)
 *      read    the intervals of READ and READWRITE
 *      write   the intervals of WRITE and READWRITE
 *
 * Items are immutable once they are in a published version.  The trees of a
 * role are values in its item.  A changed role is a copy of the item, whose
 * trees share all unchanged nodes with the old ones.
 *
 * In `perms`, the key of a permission (PermEntry) joins key and range_end so
 * that byte order is the order of the pair.  Each 0x00 in the key is written as
 * 00 ff.  Then 00 00 ends the key, and range_end follows unchanged.  Most keys
 * have no zero byte and can be read from there; others are stored a second time
 * behind it.
 */
#include "server.h"

/* system */
#include <endian.h>

/* libraries */
#include <isa-l/crc.h>

/* lib and utils */
#include "lib/array.h"
#include "utils/clock.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authstore/hashcipher.h"
#include "authstore/passwordpair.h"
#include "entry.h"

static void put_scheme(char *out, Bytes phc);
static PermEntry *permentry_make(uint32_t perm_type, const KeyRange *range);
static void permentry_retire(const PermEntry *perm);
static size_t pair_size(const KeyRange *range);
static void pair_write(const KeyRange *range, uint8_t *out);
static size_t count_zeros(Bytes b);
static void move_interval(IntervalTree *tree, const KeyRange *range,
						  bool was_in, bool is_in);
static void build_intervals(IntervalTree *tree, const RolePerm *perms, size_t n,
							bool (*wanted)(uint32_t perm_type));
static const CowItem *get_named(const CowTree *tree, Bytes name);
static uint8_t *put(uint8_t *out, Bytes b);
static KeyRange permentry_range(const PermEntry *perm);

/* ---- reading ---- */

/*
 * Look up a user by any name, even an invalid one.  The result is valid while v
 * is pinned; NULL means that there is no such user.
 */
const UserEntry *
auth_user(const StoreVersion *v, Bytes name)
{
	/* the item is the first member */
	return (const UserEntry *) get_named(&v->users, name);
}

/*
 * Is a credential with this revision still valid?  It must be that of the
 * current or the retained password.  A missing user, or one with NOLOGIN,
 * accepts none.
 */
bool
user_accepts_revision(const UserEntry *user, uint64_t cred_rev)
{
	return user != NULL && !user->attrs.no_login && cred_rev != 0 &&
		   (cred_rev == user->cred_rev || cred_rev == user->attrs.old_cred_rev);
}

const RoleEntry *
auth_role(const StoreVersion *v, Bytes name)
{
	return (const RoleEntry *) get_named(&v->roles, name);
}

/*
 * Return the name of the i-th predefined role, or an empty name after the last.
 */
Bytes
auth_predefined_role(uint32_t i)
{
	static const char *const names[] = {
		AUTH_ROOT_ROLE,	   AUTH_ROLE_SNAPSHOT, AUTH_ROLE_COMPACT,
		AUTH_ROLE_STATUS,  AUTH_ROLE_CONSOLE,  AUTH_ROLE_PASSWORD,
		AUTH_ROLE_AUDITOR,
	};

	return i < lengthof(names) ? bytes_from_cstr(names[i]) : BYTES_EMPTY;
}

/* A predefined role works by its name, even if it was never added. */
bool
auth_role_is_predefined(Bytes role)
{
	Bytes name;

	for (uint32_t i = 0; (name = auth_predefined_role(i)).len > 0; i++)
	{
		if (bytes_equal(role, name))
			return true;
	}
	return false;
}

bool
auth_role_is_known(const StoreVersion *v, Bytes name)
{
	return auth_role(v, name) != NULL || auth_role_is_predefined(name);
}

/*
 * Unpack a role into sorted arrays in mcx.  The name and keys borrow from the
 * role.
 */
RoleDef
role_def(const RoleEntry *role, MemContext *mcx)
{
	RoleDef def = {.name = cowitem_key(&role->item)};

	array_reserve(mcx, def.perms, def.perms_cap, role->perms.nitems);
	COWTREE_FOREACH (item, &role->perms)
	{
		const PermEntry *perm = (const PermEntry *) item;

		def.perms[def.nperms++] =
			(RolePerm) {perm->perm_type, permentry_range(perm)};
	}
	return def;
}

/*
 * Unpack a user's memberships, including expired ones that are still stored.
 * The array is in mcx, and the names borrow from the user.
 */
UserDef
user_def(const UserEntry *user, MemContext *mcx)
{
	UserDef def = {.name = cowitem_key(&user->item)};
	Bytes role;

	array_reserve(mcx, def.roles, def.roles_cap, user->nroles);
	for (RoleNameCursor names = user_roles(user);
		 role_names_next(&names, &role); def.nroles++)
		def.roles[def.nroles] =
			(Membership) {role, user_role_until_s(user, def.nroles)};
	return def;
}

/*
 * Return the ACCESS_x bits granted on exactly this range; ranges that merely
 * cover it are ignored.  role may be NULL.
 */
uint32_t
roledef_access(const RoleDef *role, const KeyRange *keys)
{
	const RolePerm *perm = role == NULL || role->nperms == 0 ?
							   NULL :
							   bsearch(keys, role->perms, role->nperms,
									   sizeof(*perm), roleperm_compare);

	return perm != NULL ? access_of_perm_type(perm->perm_type) : 0;
}

/* Return the user's membership in a role, or NULL.  user may be NULL. */
const Membership *
userdef_membership(const UserDef *user, Bytes role)
{
	if (user == NULL || user->nroles == 0)
		return NULL;
	return bsearch(&role, user->roles, user->nroles, sizeof(Membership),
				   bytes_compare_pointed);
}

/* The order of RoleDef.perms. */
int
roleperm_compare(const void *keys, const void *perm)
{
	return keyrange_compare(keys, &((const RolePerm *) perm)->range);
}

/* Decrypt the user's password hash into out, which needs AUTH_MAX_PHC_BYTES. */
Bytes
user_phc(const UserEntry *user, uint8_t *out)
{
	hashcipher_apply(user->phc_nonce, user_encrypted_phc(user), out);
	return bytes_make(out, user->phc_len);
}

Bytes
user_encrypted_phc(const UserEntry *user)
{
	return bytes_make((const uint8_t *) user + user->phc_offset, user->phc_len);
}

/* Iterate over all stored roles in sorted order, including expired ones. */
RoleNameCursor
user_roles(const UserEntry *user)
{
	return (RoleNameCursor) {(const uint8_t *) user + user->roles_offset,
							 (const uint8_t *) user + user->size};
}

/*
 * Like user_roles(), but without the roles that have expired by this member's
 * clock.  The result may point into *names, which must be empty and which the
 * caller frees.  Apply must not use this, because clocks differ between
 * members.
 */
RoleNameCursor
user_roles_now(const UserEntry *user, Buf *names)
{
	RoleNameCursor all = user_roles(user);
	int64_t now_s;
	Bytes role;

	if (likely(user->first_end_s == 0) ||
		(now_s = clock_realtime_s()) < user->first_end_s)
		return all;
	for (uint32_t i = 0; role_names_next(&all, &role); i++)
	{
		const int64_t until_s = user_role_until_s(user, i);

		if (until_s == 0 || now_s < until_s)
			role_names_add(names, role);
	}
	return role_names_begin(buf_bytes(names));
}

/*
 * Return the next time after now_s at which one of the user's roles expires, or
 * 0.
 */
int64_t
user_next_end_s(const UserEntry *user, int64_t now_s)
{
	int64_t next_s = 0;

	for (uint32_t i = 0;
		 user != NULL && user->first_end_s != 0 && i < user->nroles; i++)
	{
		const int64_t until_s = user_role_until_s(user, i);

		if (until_s > now_s && (next_s == 0 || until_s < next_s))
			next_s = until_s;
	}
	return next_s;
}

/* Return the expiry time of the user's i-th role, or 0 if it is permanent. */
int64_t
user_role_until_s(const UserEntry *user, uint32_t i)
{
	int64_t until_s = 0;

	Assert(i < user->nroles);
	if (user->first_end_s != 0)
		memcpy(&until_s,
			   (const uint8_t *) user + user->phc_offset + user->phc_len +
				   i * sizeof(until_s),
			   sizeof(until_s));
	return until_s;
}

/* Return a heap array of user->nroles memberships, which the caller frees. */
Membership *
user_copy_memberships(const UserEntry *user)
{
	Membership *roles = xmalloc((user->nroles + 1) * sizeof(*roles));
	RoleNameCursor names = user_roles(user);

	for (uint32_t i = 0; role_names_next(&names, &roles[i].role); i++)
		roles[i].until_s = user_role_until_s(user, i);
	return roles;
}

/*
 * Read the next name.  Lengths are not checked, so a list from outside must
 * have passed role_names_are_valid().
 */
bool
role_names_next(RoleNameCursor *cursor, Bytes *name)
{
	uint32_t len;

	if (cursor->pos == cursor->end)
		return false;
	memcpy(&len, cursor->pos, sizeof(len));
	len = le32toh(len);
	*name = bytes_make(cursor->pos + sizeof(len), len);
	cursor->pos += sizeof(len) + len;
	return true;
}

/* Append the union of two sorted lists. */
void
role_names_merge(RoleNameCursor a, RoleNameCursor b, Buf *names)
{
	Bytes of_a;
	Bytes of_b;
	bool has_a = role_names_next(&a, &of_a);
	bool has_b = role_names_next(&b, &of_b);

	while (has_a || has_b)
	{
		const int order = !has_b ? -1 : !has_a ? 1 : bytes_compare(of_a, of_b);

		role_names_add(names, order <= 0 ? of_a : of_b);
		if (order <= 0)
			has_a = role_names_next(&a, &of_a);
		if (order >= 0)
			has_b = role_names_next(&b, &of_b);
	}
}

bool
user_has_role(const UserEntry *user, Bytes role)
{
	return role_names_contain(user_roles(user), role);
}

/*
 * Is the role in the list?  The list must be sorted, because the search stops
 * early.
 */
bool
role_names_contain(RoleNameCursor names, Bytes role)
{
	Bytes name;

	while (role_names_next(&names, &name))
	{
		int c = bytes_compare(name, role);

		if (c >= 0)
			return c == 0;
	}
	return false;
}

void
role_perms_begin(const RoleEntry *role, RolePermCursor *cursor)
{
	cursor->item = cowtree_seek(&role->perms, &cursor->cursor, BYTES_EMPTY);
}

bool
role_perms_next(RolePermCursor *cursor, uint32_t *perm_type, KeyRange *range)
{
	const PermEntry *perm = (const PermEntry *) cursor->item;

	if (perm == NULL)
		return false;
	*perm_type = perm->perm_type;
	*range = permentry_range(perm);
	cursor->item = cowtree_next(&cursor->cursor);
	return true;
}

/*
 * Add the ranges on which these roles have any of the given access.  The role
 * root gets no special treatment, and the caller must normalize the set.
 */
void
auth_add_permitted(const StoreVersion *v, RoleNameCursor roles, PermType access,
				   RangeSet *set)
{
	Bytes name;

	while (role_names_next(&roles, &name))
	{
		const RoleEntry *role = auth_role(v, name);
		RolePermCursor perms;
		uint32_t perm_type;
		KeyRange range;

		if (role == NULL)
			continue;
		role_perms_begin(role, &perms);
		while (role_perms_next(&perms, &perm_type, &range))
		{
			if ((perm_type_reads(access) && perm_type_reads(perm_type)) ||
				(perm_type_writes(access) && perm_type_writes(perm_type)))
				rangeset_add(set, &range);
		}
	}
}

/* ---- users ---- */

/* The inverse of user_make(). */
UserParts
user_parts(const UserEntry *user, Bytes phc)
{
	return (UserParts) {.name = cowitem_key(&user->item),
						.cred_rev = user->cred_rev,
						.attrs = user->attrs,
						.phc = phc,
						.roles = user_copy_memberships(user),
						.nroles = user->nroles};
}

/*
 * Allocate a user in store memory, with its password hash encrypted and
 * is_admin derived from its roles.  The caller puts it into the draft.
 */
UserEntry *
user_make(const UserParts *parts)
{
	const PasswordPair pair = passwordpair_split(parts->phc);
	size_t size = sizeof(UserEntry) + parts->name.len + parts->phc.len;
	int64_t first_end_s = 0;
	UserEntry *user;
	uint8_t *out;

	Assert(parts->nroles <= AUTH_MAX_USER_ROLES &&
		   parts->phc.len <= AUTH_MAX_PHC_BYTES);
	for (uint32_t i = 0; i < parts->nroles; i++)
	{
		const int64_t until_s = parts->roles[i].until_s;

		size += sizeof(uint32_t) + parts->roles[i].role.len;
		if (until_s != 0 && (first_end_s == 0 || until_s < first_end_s))
			first_end_s = until_s;
	}
	if (first_end_s != 0)
		size += parts->nroles * sizeof(int64_t);
	Assert(size <= UINT32_MAX);

	user = store_alloc_stamped(size);
	*user = (UserEntry) {
		.item = {.key_len = (uint32_t) parts->name.len,
				 .key_offset = sizeof(UserEntry)},
		.cred_rev = parts->cred_rev,
		.attrs = parts->attrs,
		.first_end_s = first_end_s,
		.size = (uint32_t) size,
		.nroles = parts->nroles,
		.phc_nonce = hashcipher_nonce(),
		.phc_crc = ~crc32_iscsi((uint8_t *) (uintptr_t) parts->phc.data,
								(int) parts->phc.len, ~UINT32_C(0)),
		.phc_offset = (uint32_t) (sizeof(UserEntry) + parts->name.len),
		.phc_len = (uint32_t) parts->phc.len};
	put_scheme(user->phc_scheme, pair.current);
	if (pair.earlier.len > 0)
		user->old_until_s = clock_earlier(pair.until_s, CLOCK_MAX_S);

	out = put((uint8_t *) (user + 1), parts->name);
	hashcipher_apply(user->phc_nonce, parts->phc, out);
	out += parts->phc.len;
	for (uint32_t i = 0; i < parts->nroles && first_end_s != 0; i++)
		out = put(out, bytes_make(&parts->roles[i].until_s, sizeof(int64_t)));
	user->roles_offset = (uint32_t) (out - (uint8_t *) user);
	for (uint32_t i = 0; i < parts->nroles; i++)
	{
		uint32_t len = htole32((uint32_t) parts->roles[i].role.len);

		out = put(out, bytes_make(&len, sizeof(len)));
		out = put(out, parts->roles[i].role);
		if (bytes_equal_cstr(parts->roles[i].role, AUTH_ROOT_ROLE))
			user->is_admin = true;
	}
	return user;
}

/*
 * Copy the algorithm, version and cost of a hash.  etcd's hashes, "$2a$10$...",
 * have no separator between salt and hash, so they have one field fewer.
 */
static void
put_scheme(char *out, Bytes phc)
{
	int left = phc.len > 1 && phc.data[1] == '2' ? 3 : 4;
	size_t len = 0;

	while (len < phc.len && (phc.data[len] != '$' || --left > 0))
		len++;
	if (len == phc.len)
		return;
	len = size_min(len, AUTH_SCHEME_BYTES - 1);
	memcpy(out, phc.data, len);
	out[len] = '\0';
}

void
user_retire(const UserEntry *user)
{
	store_retire_stamped(user, user->size);
}

/* ---- roles ---- */

RoleEntry *
role_make(Bytes name)
{
	size_t size = sizeof(RoleEntry) + name.len;
	RoleEntry *role = store_alloc_stamped(size);

	Assert(name.len > 0 && name.len <= AUTH_MAX_NAME_BYTES);
	*role = (RoleEntry) {.item = {.key_len = (uint32_t) name.len,
								  .key_offset = sizeof(RoleEntry)},
						 .size = (uint32_t) size};
	put((uint8_t *) (role + 1), name);
	return role;
}

RoleEntry *
role_copy(const RoleEntry *old)
{
	RoleEntry *copy = store_alloc_stamped(old->size);

	Assert(old->size >= sizeof(*old));
	memcpy(copy, old, old->size);
	return copy;
}

void
role_retire(const RoleEntry *role)
{
	store_retire_stamped(role, role->size);
}

/*
 * Retire a role with all its trees.  The trees are read while they are being
 * retired, which is safe until the next publish.
 */
void
role_drop(const RoleEntry *role)
{
	RoleEntry trees = *role;
	CowCursor cursor;
	const CowItem *item;

	item = cowtree_seek(&trees.perms, &cursor, BYTES_EMPTY);
	for (; item != NULL; item = cowtree_next(&cursor))
		permentry_retire((const PermEntry *) item);
	cowtree_drop(&trees.perms);
	intervaltree_drop(&trees.read);
	intervaltree_drop(&trees.write);
	role_retire(role);
}

/*
 * Grant a valid range in a role that is not published yet.  A role has one
 * permission per range, so an existing one is replaced.
 */
void
role_put_perm(RoleEntry *mine, uint32_t perm_type, const KeyRange *range)
{
	PermEntry *perm = permentry_make(perm_type, range);
	const PermEntry *old;
	bool was_read = false;
	bool was_write = false;

	Assert(auth_range_is_valid(range));
	old = (const PermEntry *) cowtree_put(&mine->perms, &perm->item);
	if (old != NULL)
	{
		was_read = perm_type_reads(old->perm_type);
		was_write = perm_type_writes(old->perm_type);
		permentry_retire(old);
	}
	move_interval(&mine->read, range, was_read, perm_type_reads(perm_type));
	move_interval(&mine->write, range, was_write, perm_type_writes(perm_type));
}

/* Has the role a permission for exactly this range?  perm_type may be NULL. */
bool
role_find_perm(const RoleEntry *role, const KeyRange *range,
			   uint32_t *perm_type)
{
	size_t len = pair_size(range);
	uint8_t *pair = xmalloc(len);
	const PermEntry *perm;

	pair_write(range, pair);
	perm = (const PermEntry *) cowtree_get(&role->perms, bytes_make(pair, len));
	free(pair);
	if (perm != NULL && perm_type != NULL)
		*perm_type = perm->perm_type;
	return perm != NULL;
}

/* Harmless if the role does not have the permission. */
void
role_remove_perm(RoleEntry *mine, const KeyRange *range)
{
	size_t len = pair_size(range);
	uint8_t *pair = xmalloc(len);
	const PermEntry *old;

	pair_write(range, pair);
	old =
		(const PermEntry *) cowtree_delete(&mine->perms, bytes_make(pair, len));
	free(pair);
	if (old == NULL)
		return;
	move_interval(&mine->read, range, perm_type_reads(old->perm_type), false);
	move_interval(&mine->write, range, perm_type_writes(old->perm_type), false);
	permentry_retire(old);
}

/*
 * Build a role in store memory.  The permissions must be valid and free of
 * duplicates.
 */
RoleEntry *
role_from_def(const RoleDef *def, AuthAttrs attrs)
{
	RoleEntry *role = role_make(def->name);

	role->attrs = attrs;
	for (uint32_t i = 0; i < def->nperms; i++)
	{
		PermEntry *perm =
			permentry_make(def->perms[i].perm_type, &def->perms[i].range);

		cowtree_put(&role->perms, &perm->item);
	}
	build_intervals(&role->read, def->perms, def->nperms, perm_type_reads);
	build_intervals(&role->write, def->perms, def->nperms, perm_type_writes);
	return role;
}

/*
 * Can this range be granted?  It must have a first key and must not be empty.
 */
bool
auth_range_is_valid(const KeyRange *range)
{
	if (range->begin.len == 0)
		return false;
	switch (range->kind)
	{
		case KEYRANGE_POINT:
		case KEYRANGE_FROM:
			return true;
		case KEYRANGE_SPAN:
			return !keyrange_is_empty(range);
	}
	return false;
}

/* ---- static: one permission ---- */

/*
 * Allocate a permission in the store.  If the first key of its range has a zero
 * byte, the entry holds a plain copy of that key too.
 */
static PermEntry *
permentry_make(uint32_t perm_type, const KeyRange *range)
{
	Bytes begin = range->begin;
	size_t pair_len = pair_size(range);
	bool has_zero = count_zeros(begin) > 0;
	size_t size = sizeof(PermEntry) + pair_len + (has_zero ? begin.len : 0);
	PermEntry *perm = store_alloc_stamped(size);

	Assert(size <= UINT32_MAX);
	*perm = (PermEntry) {.item = {.key_len = (uint32_t) pair_len,
								  .key_offset = sizeof(PermEntry)},
						 .size = (uint32_t) size,
						 .perm_type = perm_type,
						 .begin_offset = (uint32_t) (sizeof(PermEntry) +
													 (has_zero ? pair_len : 0)),
						 .begin_len = (uint32_t) begin.len,
						 .end_len = (uint32_t) keyrange_wire_end(range).len};
	pair_write(range, perm->bytes);
	if (has_zero)
		put(perm->bytes + pair_len, begin);
	return perm;
}

static void
permentry_retire(const PermEntry *perm)
{
	store_retire_stamped(perm, perm->size);
}

/* The size of what pair_write() writes. */
static size_t
pair_size(const KeyRange *range)
{
	return range->begin.len + count_zeros(range->begin) + 2 +
		   keyrange_wire_end(range).len;
}

/* Join key and range_end; see the head of this file. */
static void
pair_write(const KeyRange *range, uint8_t *out)
{
	for (size_t i = 0; i < range->begin.len; i++)
	{
		*out++ = range->begin.data[i];
		if (range->begin.data[i] == 0x00)
			*out++ = 0xff;
	}
	*out++ = 0x00;
	*out++ = 0x00;
	put(out, keyrange_wire_end(range));
}

static size_t
count_zeros(Bytes b)
{
	size_t n = 0;

	for (size_t i = 0; i < b.len; i++)
		n += b.data[i] == 0x00;
	return n;
}

/* ---- static: intervals ---- */

/* Keep one interval tree in step with a permission that has changed. */
static void
move_interval(IntervalTree *tree, const KeyRange *range, bool was_in,
			  bool is_in)
{
	if (is_in && !was_in)
		intervaltree_insert(tree, range);
	else if (was_in && !is_in)
		intervaltree_delete(tree, range);
}

/* Build the tree of the permissions whose type is wanted. */
static void
build_intervals(IntervalTree *tree, const RolePerm *perms, size_t n,
				bool (*wanted)(uint32_t perm_type))
{
	KeyRange *ranges = xmalloc(n * sizeof(*ranges) + 1);
	size_t nranges = 0;

	for (size_t i = 0; i < n; i++)
	{
		if (wanted(perms[i].perm_type))
			ranges[nranges++] = perms[i].range;
	}
	intervaltree_build(tree, ranges, nranges);
	free(ranges);
}

/* ---- static: names and bytes ---- */

/* Names from clients may be empty or too long: there is no such item. */
static const CowItem *
get_named(const CowTree *tree, Bytes name)
{
	if (name.len == 0 || name.len > AUTH_MAX_NAME_BYTES)
		return NULL;
	return cowtree_get(tree, name);
}

/* Copy the bytes.  Returns the position behind them. */
static uint8_t *
put(uint8_t *out, Bytes b)
{
	if (b.len > 0)
		memcpy(out, b.data, b.len);
	return out + b.len;
}

static KeyRange
permentry_range(const PermEntry *perm)
{
	Bytes pair = cowitem_key(&perm->item);

	return keyrange_make(
		bytes_make((const uint8_t *) perm + perm->begin_offset,
				   perm->begin_len),
		bytes_make(pair.data + pair.len - perm->end_len, perm->end_len));
}
