/*
 * exportauth.c
 *    Encodes users and roles as etcd keeps them.
 *
 * No user may gain a permission, so what etcd cannot keep is left out.  That
 * includes names that are not UTF-8, with which etcd 3.7 would not start.
 * Rules: doc/internals/etcd-files.md 4.
 */
#include "server.h"

/* lib and utils */
#include "lib/pbwire.h"
#include "lib/utf8.h"

/* this layer and below */
#include "authn/password.h"
#include "authstore/passwordpair.h"
#include "etcdrecord.h"
#include "exportauth.h"

static bool is_role_for_etcd(const StoreVersion *v, Bytes role);
static void put_message(Buf *out, unsigned field, Buf *message);

/*
 * Encode a role's name and permissions.
 */
bool
exportauth_role(const RoleEntry *role, Buf *out)
{
	Bytes name = cowitem_key(&role->item);
	RolePermCursor cursor;
	uint32_t type;
	KeyRange range;
	Buf permission = {0};

	if (!utf8_is_valid(name))
		return false;
	pbwire_put_bytes(out, ETCD_ROLE_NAME, name);
	role_perms_begin(role, &cursor);
	while (role_perms_next(&cursor, &type, &range))
	{
		pbwire_put_int(&permission, ETCD_PERM_TYPE, (int32_t) type);
		pbwire_put_bytes(&permission, ETCD_PERM_KEY, range.begin);
		pbwire_put_bytes(&permission, ETCD_PERM_END, keyrange_wire_end(&range));
		put_message(out, ETCD_ROLE_PERM, &permission);
	}
	buf_free(&permission);
	return true;
}

/*
 * Encode a user, without temporary roles.  A user with an argon2id hash gets no
 * hash, which no password matches.  The option no_password would be wrong,
 * because root could then never give that user a password.  etcd lacks NOLOGIN,
 * so a user with NOLOGIN gets neither a hash nor roles.
 */
bool
exportauth_user(const StoreVersion *v, const UserEntry *user, Bytes phc,
				Buf *out)
{
	Bytes name = cowitem_key(&user->item);
	RoleNameCursor cursor = user_roles(user);
	Bytes role;
	Buf options = {0};

	if (!utf8_is_valid(name))
		return false;
	pbwire_put_bytes(out, ETCD_USER_NAME, name);
	pbwire_put_bytes(out, ETCD_USER_HASH,
					 user->attrs.no_login ? BYTES_EMPTY : exportauth_hash(phc));
	for (uint32_t i = 0;
		 !user->attrs.no_login && role_names_next(&cursor, &role); i++)
	{
		/* in etcd a temporary role would never expire */
		if (is_role_for_etcd(v, role) && user_role_until_s(user, i) == 0)
			pbwire_put_bytes(out, ETCD_USER_ROLE, role);
	}
	pbwire_put_uint(&options, ETCD_OPTION_NO_PASSWORD, user->attrs.no_password);
	put_message(out, ETCD_USER_OPTIONS, &options);
	buf_free(&options);
	return true;
}

/*
 * Return the hash of the current password if etcd can check it, and otherwise
 * nothing.  A retained old password is dropped.
 */
Bytes
exportauth_hash(Bytes phc)
{
	Bytes hash = passwordpair_split(phc).current;

	return password_is_bcrypt(hash) ? hash : BYTES_EMPTY;
}

/*
 * May a grant of this role be exported?  A predefined role that was never added
 * is left out, because the user would get the permissions of a later role with
 * that name.
 */
static bool
is_role_for_etcd(const StoreVersion *v, Bytes role)
{
	return bytes_equal_cstr(role, AUTH_ROOT_ROLE) ||
		   (auth_role(v, role) != NULL && utf8_is_valid(role));
}

/* Append a message as a field, and empty it. */
static void
put_message(Buf *out, unsigned field, Buf *message)
{
	pbwire_put_bytes_always(out, field, buf_bytes(message));
	message->len = 0;
}
