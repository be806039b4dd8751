/*
 * record.c
 *    Records of users and roles, for the tables and for snapshots.
 *
 *  user record := version u8, credential revision u64, phc bytes,
 *      number of roles varint, (role name bytes, until_s varint) ...,
 *      attributes, crc u32
 *  role record := version u8, number of permissions varint,
 *      (type varint, key bytes, range_end bytes) ..., attributes, crc u32
 *
 *  bytes := length varint, that many bytes
 *  attributes := optional tagged fields; see common/authattr.c
 *
 * Role names are sorted, and permissions by (key, range_end); there are no
 * duplicates.
 *
 * crc is CRC32C over the name, which is the key of the record, and the record
 * up to crc.  A record that was damaged, cut, or stored under another name is
 * refused, and the server does not start.  Otherwise a user could get more
 * permissions than were granted.  The crc detects accidents, not an attacker
 * who may write the files.
 *
 * Derived data (is_admin, the interval trees) is not stored.
 */
#include "server.h"

/* libraries */
#include <isa-l/crc.h>

/* lib and utils */
#include "lib/array.h"
#include "utils/clock.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "entry.h"
#include "storage/tables/tables.h"

#define CRC_BYTES 4
#define CRC_CHUNK_BYTES (1u << 30)

/* the least bytes that a membership and a permission take; bounds the arrays */
#define MEMBERSHIP_MIN_BYTES 3
#define PERM_MIN_BYTES 4

enum
{
	MODE_OFF,
	MODE_ON,
	MODE_PERMISSIVE
};

static uint32_t record_crc(Bytes name, Bytes body);
static uint32_t crc_add(uint32_t crc, Bytes b);

static void put_user(const UserParts *user, Buf *out);
static void put_role(const RoleDef *role, const AuthAttrs *attrs, Buf *out);
static bool user_is_consistent(const UserParts *user);
static bool get_roles(Cursor *cur, Membership *roles, uint32_t n);
static bool get_perms(Cursor *cur, RolePerm *perms, size_t n);
static bool get_perm(Cursor *cur, RolePerm *perm);
static bool get_count(Cursor *cur, size_t min_bytes, uint64_t max, uint64_t *n);
static bool get_bytes(Cursor *cur, size_t max, Bytes *b);
static bool name_is_valid(Bytes name);

/* Append a user's record, which contains the decrypted password hash. */
void
user_encode(const UserEntry *user, Buf *out)
{
	uint8_t phc[AUTH_MAX_PHC_BYTES];

	user_encode_with_phc(user, user_phc(user, phc), out);
}

void
user_encode_with_phc(const UserEntry *user, Bytes phc, Buf *out)
{
	const UserParts parts = user_parts(user, phc);

	put_user(&parts, out);
	free(parts.roles);
}

/*
 * Append the record of a new user with an empty hash.  No password matches that
 * hash, but the user can be given a password later.
 */
void
user_encode_def(const UserDef *user, Buf *out)
{
	put_user(&(UserParts) {.name = user->name,
						   .cred_rev = AUTH_INITIAL_REVISION - 1,
						   .roles = user->roles,
						   .nroles = user->nroles},
			 out);
}

/* Append the record of a stored role. */
void
role_encode(const RoleEntry *role, Buf *out)
{
	MemContext *mcx = mcx_create(NULL, "role record");
	const RoleDef def = role_def(role, mcx);

	put_role(&def, &role->attrs, out);
	mcx_destroy(mcx);
}

/* Append the record of a role without attributes. */
void
role_encode_def(const RoleDef *role, Buf *out)
{
	put_role(role, &(AuthAttrs) {0}, out);
}

/* Append the record of the mode: 0 off, 1 on, 2 permissive. */
void
auth_save_mode(const StoreVersion *v, const CowItem *item, Buf *out)
{
	buf_put_u8(out, v->auth_permissive ? MODE_PERMISSIVE :
					v->auth_enabled	   ? MODE_ON :
										 MODE_OFF);
}

/* The reverse of auth_save_mode(). */
const char *
auth_load_mode(StoreVersion *draft, Bytes key, Bytes record)
{
	if (record.len != 1 || record.data[0] > MODE_PERMISSIVE)
		return "the record is not off, on or permissive";
	draft->auth_enabled = record.data[0] == MODE_ON;
	draft->auth_permissive = record.data[0] == MODE_PERMISSIVE;
	return NULL;
}

/* Append the record of the auth revision. */
void
auth_save_revision(const StoreVersion *v, const CowItem *item, Buf *out)
{
	buf_put_u64be(out, v->auth_revision);
}

/* The reverse of auth_save_revision(). */
const char *
auth_load_revision(StoreVersion *draft, Bytes key, Bytes record)
{
	Cursor cur = cursor_make(record);

	if (record.len != sizeof(uint64_t) ||
		!cursor_get_u64be(&cur, &draft->auth_revision) ||
		draft->auth_revision == 0)
		return "the record is not an auth revision";
	return NULL;
}

/* role_encode() for an item of v->roles. */
void
auth_save_role(const StoreVersion *v, const CowItem *item, Buf *out)
{
	role_encode(container_of(item, RoleEntry, item), out);
}

/* role_load(), with a message if it fails. */
const char *
auth_load_role(StoreVersion *draft, Bytes key, Bytes record)
{
	return role_load(draft, key, record) ? NULL : "the record is not a role";
}

/* user_encode() for an item of v->users. */
void
auth_save_user(const StoreVersion *v, const CowItem *item, Buf *out)
{
	user_encode(container_of(item, UserEntry, item), out);
}

/* user_load(), with a message if it fails. */
const char *
auth_load_user(StoreVersion *draft, Bytes key, Bytes record)
{
	return user_load(draft, key, record) ? NULL : "the record is not a user";
}

/*
 * Validate a user's record and add the user to the draft.  With a NULL draft
 * the record is only checked.  Returns false if it is invalid or the user
 * exists already.
 */
bool
user_load(StoreVersion *draft, Bytes name, Bytes record)
{
	MemContext *mcx = mcx_create(NULL, "user record");
	UserParts parts;
	bool is_valid = user_decode(name, record, mcx, &parts) &&
					(draft == NULL || auth_user(draft, name) == NULL);

	if (is_valid && draft != NULL)
		cowtree_put(&draft->users, &user_make(&parts)->item);
	mcx_destroy(mcx);
	return is_valid;
}

/* The same as user_load(), for a role. */
bool
role_load(StoreVersion *draft, Bytes name, Bytes record)
{
	MemContext *mcx = mcx_create(NULL, "role record");
	RoleDef def;
	AuthAttrs attrs;
	bool is_valid = role_decode(name, record, mcx, &def, &attrs) &&
					(draft == NULL || auth_role(draft, name) == NULL);

	if (is_valid && draft != NULL)
		cowtree_put(&draft->roles, &role_from_def(&def, attrs)->item);
	mcx_destroy(mcx);
	return is_valid;
}

bool
user_decode(Bytes name, Bytes record, MemContext *mcx, UserParts *parts)
{
	Cursor cur;
	uint64_t nroles;

	*parts = (UserParts) {.name = name};
	if (!authrecord_open(name, record, &cur) ||
		!cursor_get_u64(&cur, &parts->cred_rev) ||
		!get_bytes(&cur, AUTH_MAX_PHC_BYTES, &parts->phc) ||
		!get_count(&cur, MEMBERSHIP_MIN_BYTES, AUTH_MAX_USER_ROLES, &nroles))
		return false;
	parts->roles = mcx_alloc(mcx, nroles * sizeof(*parts->roles) + 1);
	parts->nroles = (uint32_t) nroles;
	return get_roles(&cur, parts->roles, parts->nroles) &&
		   authattr_decode(&cur, ATTR_OF_USER, &parts->attrs) &&
		   user_is_consistent(parts);
}

bool
role_decode(Bytes name, Bytes record, MemContext *mcx, RoleDef *role,
			AuthAttrs *attrs)
{
	Cursor cur;
	uint64_t nperms;

	*role = (RoleDef) {.name = name};
	if (!authrecord_open(name, record, &cur) ||
		!get_count(&cur, PERM_MIN_BYTES, INT32_MAX, &nperms))
		return false;
	array_reserve(mcx, role->perms, role->perms_cap, nperms);
	role->nperms = (uint32_t) nperms;
	return get_perms(&cur, role->perms, role->nperms) &&
		   authattr_decode(&cur, ATTR_OF_ROLE, attrs);
}

/* ---- the frame ---- */

/* Append the checksum of the record that began at `start` of out. */
void
authrecord_close(Buf *out, size_t start, Bytes name)
{
	Assert(start <= out->len && name.len <= AUTH_MAX_NAME_BYTES);
	buf_put_u32(
		out, record_crc(name, bytes_make(out->data + start, out->len - start)));
}

/* Check name, checksum and version.  Afterwards cur is behind the version. */
bool
authrecord_open(Bytes name, Bytes record, Cursor *cur)
{
	Cursor tail;
	Bytes body;
	uint32_t crc;
	uint8_t version;

	if (!name_is_valid(name) || record.len < CRC_BYTES)
		return false;
	body = bytes_make(record.data, record.len - CRC_BYTES);
	tail = cursor_make(bytes_make(record.data + body.len, CRC_BYTES));
	*cur = cursor_make(body);
	return cursor_get_u32(&tail, &crc) && crc == record_crc(name, body) &&
		   cursor_get_u8(cur, &version) && version == AUTH_RECORD_VERSION;
}

/*
 * The length of the name comes first, so that no byte of the record can count
 * as part of the name.
 */
static uint32_t
record_crc(Bytes name, Bytes body)
{
	uint8_t len[2] = {(uint8_t) name.len, (uint8_t) (name.len >> 8)};
	uint32_t crc = UINT32_MAX;

	crc = crc_add(crc, bytes_make(len, sizeof(len)));
	crc = crc_add(crc, name);
	return ~crc_add(crc, body);
}

static uint32_t
crc_add(uint32_t crc, Bytes b)
{
	/* the library takes the length as an int */
	while (b.len > 0)
	{
		size_t n = size_min(b.len, CRC_CHUNK_BYTES);

		crc = crc32_iscsi((unsigned char *) b.data, (int) n, crc);
		b = bytes_make(b.data + n, b.len - n);
	}
	return crc;
}

/* ---- the fields ---- */

/* Append a user record. */
static void
put_user(const UserParts *user, Buf *out)
{
	size_t start = out->len;

	buf_put_u8(out, AUTH_RECORD_VERSION);
	buf_put_u64(out, user->cred_rev);
	buf_put_bytes(out, user->phc);
	buf_put_varint(out, user->nroles);
	for (uint32_t i = 0; i < user->nroles; i++)
	{
		buf_put_bytes(out, user->roles[i].role);
		buf_put_varint(out, (uint64_t) user->roles[i].until_s);
	}
	authattr_encode(&user->attrs, ATTR_OF_USER, out);
	authrecord_close(out, start, user->name);
}

/* Append a role record. */
static void
put_role(const RoleDef *role, const AuthAttrs *attrs, Buf *out)
{
	size_t start = out->len;

	buf_put_u8(out, AUTH_RECORD_VERSION);
	buf_put_varint(out, role->nperms);
	for (uint32_t i = 0; i < role->nperms; i++)
	{
		buf_put_varint(out, role->perms[i].perm_type);
		buf_put_bytes(out, role->perms[i].range.begin);
		buf_put_bytes(out, keyrange_wire_end(&role->perms[i].range));
	}
	authattr_encode(attrs, ATTR_OF_ROLE, out);
	authrecord_close(out, start, role->name);
}

/* Do a user's fields agree with each other?  This also excludes cred_rev 0. */
static bool
user_is_consistent(const UserParts *user)
{
	const AuthAttrs *attrs = &user->attrs;

	if (attrs->is_external && (!attrs->no_login || !attrs->no_password))
		return false;
	return attrs->old_cred_rev < user->cred_rev &&
		   (!attrs->no_password || user->phc.len == 0);
}

/* Read n memberships, whose names must be strictly ascending. */
static bool
get_roles(Cursor *cur, Membership *roles, uint32_t n)
{
	for (uint32_t i = 0; i < n; i++)
	{
		uint64_t until_s;

		if (!get_bytes(cur, AUTH_MAX_NAME_BYTES, &roles[i].role) ||
			!name_is_valid(roles[i].role) ||
			(i > 0 && bytes_compare(roles[i - 1].role, roles[i].role) >= 0) ||
			!cursor_get_short_varint(cur, &until_s) || until_s > CLOCK_MAX_S)
			return false;
		roles[i].until_s = (int64_t) until_s;
	}
	return true;
}

/* Read n permissions, which must be in ascending order. */
static bool
get_perms(Cursor *cur, RolePerm *perms, size_t n)
{
	for (size_t i = 0; i < n; i++)
	{
		if (!get_perm(cur, &perms[i]) ||
			(i > 0 &&
			 keyrange_compare(&perms[i - 1].range, &perms[i].range) >= 0))
			return false;
	}
	return true;
}

static bool
get_perm(Cursor *cur, RolePerm *perm)
{
	uint64_t perm_type;
	Bytes begin;
	Bytes end;

	if (!cursor_get_short_varint(cur, &perm_type) || perm_type > UINT32_MAX ||
		!get_bytes(cur, AUTH_MAX_PERM_KEY_BYTES, &begin) ||
		!get_bytes(cur, AUTH_MAX_PERM_KEY_BYTES, &end))
		return false;
	perm->perm_type = (uint32_t) perm_type;
	perm->range = keyrange_make(begin, end);
	return auth_range_is_valid(&perm->range);
}

/*
 * Read the number of items that follow.  It must be plausible for the remaining
 * input, given min_bytes per item, so that it is safe to allocate by.
 */
static bool
get_count(Cursor *cur, size_t min_bytes, uint64_t max, uint64_t *n)
{
	return cursor_get_short_varint(cur, n) && *n <= max &&
		   *n <= cursor_left(cur) / min_bytes;
}

static bool
get_bytes(Cursor *cur, size_t max, Bytes *b)
{
	uint64_t len;

	return cursor_get_short_varint(cur, &len) && len <= max &&
		   cursor_get_raw(cur, (size_t) len, b);
}

static bool
name_is_valid(Bytes name)
{
	return name.len > 0 && name.len <= AUTH_MAX_NAME_BYTES;
}
