/*
 * exportauth.c
 *    Encodes users and roles as etcd keeps them.
 *
 * No user may gain a permission, so what etcd cannot keep is left out.  That
 * includes names that are not UTF-8, with which etcd 3.7 would not start.
 * Rules: doc/reference/etcd-files.md 4.
 */
#include "server.h"

/* lib and utils */
#include "lib/pbwire.h"
#include "lib/quote.h"
#include "lib/utf8.h"
#include "utils/elog.h"

/* this layer and below */
#include "authn/password.h"
#include "authstore/passwordpair.h"
#include "backup/snapfile.h"
#include "etcdrecord.h"
#include "exportauth.h"

static Bytes hash_for_etcd(Bytes phc);
static bool is_role_for_etcd(const StoreVersion *v, Bytes role);
static void put_message(Buf *out, unsigned field, Buf *message);
static void warn_of_role(const RoleEntry *role, MemContext *mcx);
static bool warn_of_user(const UserEntry *user, MemContext *mcx);

/*
 * Encode a role's name and permissions.  Its limits have no equivalent in etcd.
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
					 user->no_login ? BYTES_EMPTY : hash_for_etcd(phc));
	for (uint32_t i = 0; !user->no_login && role_names_next(&cursor, &role);
		 i++)
	{
		/* in etcd a temporary role would never expire */
		if (is_role_for_etcd(v, role) && user_role_until_s(user, i) == 0)
			pbwire_put_bytes(out, ETCD_USER_ROLE, role);
	}
	pbwire_put_uint(&options, ETCD_OPTION_NO_PASSWORD, user->no_password);
	put_message(out, ETCD_USER_OPTIONS, &options);
	buf_free(&options);
	return true;
}

/*
 * Warn about the users, roles and restrictions that would be lost if etcd
 * restored this snapshot.
 */
void
snapfile_warn_of_etcd(const SnapFile *file)
{
	const StoreVersion *v = &file->state;
	bool admin_has_password = false;

	COWTREE_FOREACH (item, &v->roles)
		warn_of_role(container_of(item, RoleEntry, item), file->mcx);
	COWTREE_FOREACH (item, &v->users)
	{
		const UserEntry *user = container_of(item, UserEntry, item);

		admin_has_password |= warn_of_user(user, file->mcx) && user->is_admin;
	}
	if (v->auth_enabled && !admin_has_password)
		elog_write(LOG_LEVEL_WARNING, NULL,
				   "Unless root has a client certificate, set "
				   "password_encryption to bcrypt, set root's password again, "
				   "and take another snapshot.",
				   "no administrator can log in to etcd with a password");
	if (v->auth_enabled)
		elog_warning(
			"etcd has no HBA rules, modules or limits per user; if they "
			"restrict a user here, revoke that user's roles");
}

/*
 * Return the hash of the current password if etcd can check it, and otherwise
 * nothing.  A retained old password is dropped.
 */
static Bytes
hash_for_etcd(Bytes phc)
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

static void
warn_of_role(const RoleEntry *role, MemContext *mcx)
{
	Bytes name = cowitem_key(&role->item);

	if (!utf8_is_valid(name))
		elog_warning("role %s is omitted: its name is not UTF-8",
					 quote_text(mcx, name));
	else if (role->limits.nitems > 0)
		elog_warning("role %s loses its storage limits", quote_text(mcx, name));
}

/*
 * Warn about what the user loses.  Returns true if the user can log in to etcd
 * with a password.
 */
static bool
warn_of_user(const UserEntry *user, MemContext *mcx)
{
	const char *name = quote_text(mcx, cowitem_key(&user->item));
	uint8_t text[AUTH_MAX_PHC_BYTES];
	bool has_hash = hash_for_etcd(user_phc(user, text)).len > 0;
	RoleNameCursor cursor = user_roles(user);
	Bytes role;

	if (!utf8_is_valid(cowitem_key(&user->item)))
	{
		elog_warning("user %s is omitted: its name is not UTF-8", name);
		return false;
	}
	if (user->no_login)
	{
		elog_warning(
			"user %s has NOLOGIN, and loses the password and all roles", name);
		return false;
	}
	if (user->old_cred_rev != 0)
		elog_warning("user %s loses the retained old password", name);
	if (!has_hash && !user->no_password)
		elog_warning("user %s needs a new password", name);
	for (uint32_t i = 0; role_names_next(&cursor, &role); i++)
	{
		if (user_role_until_s(user, i) != 0)
			elog_warning("user %s loses role %s, which was granted temporarily",
						 name, quote_text(mcx, role));
		else if (auth_role_is_predefined(role) &&
				 !bytes_equal_cstr(role, AUTH_ROOT_ROLE))
			elog_warning("user %s loses the predefined permissions of role %s",
						 name, quote_text(mcx, role));
	}
	return has_hash;
}
