/*
 * exportauth.c
 *    Writes the users and roles of store_draft() as etcd keeps them.
 *
 * No user may gain a permission.  A permission that etcd cannot keep is left
 * out with a warning.  A restriction that etcd cannot keep needs the operator's
 * consent.
 *
 * A user with an argon2id hash gets no hash, which no password matches.  The
 * option no_password would be wrong: root could never give that user a
 * password. Rules: doc/reference/etcd-files.md 4.
 */
#include "server.h"

/* system */
#include <unistd.h>

/* lib and utils */
#include "lib/pbwire.h"
#include "lib/utf8.h"
#include "utils/elog.h"

/* this layer and below */
#include "authn/password.h"
#include "authstore/authstore.h"
#include "authstore/passwordpair.h"
#include "storage/bdb/tables.h"

/* this program */
#include "../secretline.h"
#include "etcdrecord.h"
#include "exportauth.h"

typedef struct AuthExport
{
	MemContext *mcx;
	BoltWriter *bolt;
	Bytes root_hash;
	bool admin_has_password;
	Buf record;
	Buf inner; /* a message within the record */
} AuthExport;

static void write_state(AuthExport *export, const StoreVersion *v);
static void write_role(AuthExport *export, const RoleEntry *role);
static void write_user(AuthExport *export, const UserEntry *user);
static bool put_hash(AuthExport *export, const UserEntry *user);
static void put_grants(AuthExport *export, const UserEntry *user);
static bool accept_name(const AuthExport *export, const char *kind, Bytes name);
static void end_inner(AuthExport *export, unsigned field);
static void end_record(AuthExport *export, Bytes key);

void
exportauth_check_limits(bool may_drop, MemContext *mcx)
{
	bool has_limits = false;

	COWTREE_FOREACH (item, &store_draft()->roles)
	{
		if (container_of(item, RoleEntry, item)->limits.nitems == 0)
			continue;
		has_limits = true;
		elog_warning("etcd cannot keep the limits on bytes of role %s",
					 etcdrecord_quote(mcx, cowitem_key(item)));
	}
	if (has_limits && !may_drop)
		elog_fatal_hint(
			NULL, "Accept this with --drop-limits.",
			"users of these roles could store more in etcd than here");
}

Bytes
exportauth_hash_root(const char *path, MemContext *mcx)
{
	char *hash = mcx_alloc(mcx, PASSWORD_PHC_BYTES);
	const char *why;
	char *password;

	if (auth_user(store_draft(), BYTES_LITERAL(AUTH_ROOT_USER)) == NULL)
		elog_fatal("the snapshot has no user root whose password could be set");
	password = strcmp(path, "-") == 0 ? secretline_read(STDIN_FILENO, &why) :
										secretline_read_file(path, &why);
	if (password != NULL &&
		!password_hash_bcrypt(bytes_from_cstr(password), hash))
		why = "etcd's passwords have at most 72 bytes";
	secret_free(password);
	if (why != NULL)
		elog_fatal("could not take root's password from \"%s\": %s", path, why);
	return bytes_from_cstr(hash);
}

void
exportauth_write(BoltWriter *bolt, Bytes root_hash, MemContext *mcx)
{
	const StoreVersion *v = store_draft();
	AuthExport export = {.mcx = mcx, .bolt = bolt, .root_hash = root_hash};

	buf_init(&export.record, mcx);
	buf_init(&export.inner, mcx);
	write_state(&export, v);
	bolt_end_bucket(bolt, "auth");
	COWTREE_FOREACH (item, &v->roles)
		write_role(&export, container_of(item, RoleEntry, item));
	bolt_end_bucket(bolt, "authRoles");
	COWTREE_FOREACH (item, &v->users)
		write_user(&export, container_of(item, UserEntry, item));
	bolt_end_bucket(bolt, "authUsers");

	if (v->auth_enabled && !export.admin_has_password)
		elog_write(LOG_LEVEL_WARNING, NULL,
				   "Unless root has a client "
				   "certificate, run this again with --root-password-file.",
				   "no administrator can log in to etcd with a password");
	if (v->auth_enabled)
		elog_warning(
			"etcd has no HBA rules, modules or limits per user; if they "
			"restrict a user here, revoke that user's roles");
}

static void
write_state(AuthExport *export, const StoreVersion *v)
{
	buf_put_u8(&export->record, v->auth_enabled);
	end_record(export, AUTH_KEY_ENABLED);
	/*
	 * one more, so that etcd refuses all JWTs from here, also with the same key
	 */
	buf_put_u64be(&export->record, v->auth_revision + 1);
	end_record(export, AUTH_KEY_REVISION);
}

static void
write_role(AuthExport *export, const RoleEntry *role)
{
	Bytes name = cowitem_key(&role->item);
	RolePermCursor cursor;
	uint32_t type;
	KeyRange range;

	if (!accept_name(export, "role", name))
		return;
	pbwire_put_bytes(&export->record, ETCD_ROLE_NAME, name);
	role_perms_begin(role, &cursor);
	while (role_perms_next(&cursor, &type, &range))
	{
		pbwire_put_int(&export->inner, ETCD_PERM_TYPE, (int32_t) type);
		pbwire_put_bytes(&export->inner, ETCD_PERM_KEY, range.begin);
		pbwire_put_bytes(&export->inner, ETCD_PERM_END,
						 keyrange_wire_end(&range));
		end_inner(export, ETCD_ROLE_PERM);
	}
	end_record(export, name);
}

static void
write_user(AuthExport *export, const UserEntry *user)
{
	Bytes name = cowitem_key(&user->item);
	bool has_hash;

	if (!accept_name(export, "user", name))
		return;
	pbwire_put_bytes(&export->record, ETCD_USER_NAME, name);
	has_hash = put_hash(export, user);
	if (has_hash && user->is_admin)
		export->admin_has_password = true;
	if (!has_hash && !user->no_password)
		elog_warning("user %s needs a new password",
					 etcdrecord_quote(export->mcx, name));
	put_grants(export, user);
	pbwire_put_uint(&export->inner, ETCD_OPTION_NO_PASSWORD,
					user->no_password && !has_hash);
	end_inner(export, ETCD_USER_OPTIONS);
	end_record(export, name);
}

/*
 * False if etcd cannot check the current password.  An earlier one is dropped.
 */
static bool
put_hash(AuthExport *export, const UserEntry *user)
{
	uint8_t text[AUTH_MAX_PHC_BYTES];
	Bytes hash = passwordpair_split(user_phc(user, text)).current;

	if (export->root_hash.len > 0 &&
		bytes_equal_cstr(cowitem_key(&user->item), AUTH_ROOT_USER))
		hash = export->root_hash;
	if (!password_is_bcrypt(hash))
		return false;
	pbwire_put_bytes(&export->record, ETCD_USER_HASH, hash);
	return true;
}

/*
 * A predefined role that was never added is left out.  Otherwise the user would
 * get the permissions of a later role with that name.
 */
static void
put_grants(AuthExport *export, const UserEntry *user)
{
	RoleNameCursor cursor = user_roles(user);
	Bytes role;

	while (role_names_next(&cursor, &role))
	{
		bool is_root = bytes_equal_cstr(role, AUTH_ROOT_ROLE);

		if (!is_root && auth_role_is_predefined(role))
			elog_warning(
				"user %s loses the predefined permissions of role %s",
				etcdrecord_quote(export->mcx, cowitem_key(&user->item)),
				etcdrecord_quote(export->mcx, role));
		if (is_root ||
			(auth_role(store_draft(), role) != NULL && utf8_is_valid(role)))
			pbwire_put_bytes(&export->record, ETCD_USER_ROLE, role);
	}
}

/* etcd 3.7 needs names in UTF-8.  Warns if this one is not. */
static bool
accept_name(const AuthExport *export, const char *kind, Bytes name)
{
	if (utf8_is_valid(name))
		return true;
	elog_warning("%s %s is left out: its name is not UTF-8", kind,
				 etcdrecord_quote(export->mcx, name));
	return false;
}

static void
end_inner(AuthExport *export, unsigned field)
{
	pbwire_put_bytes_always(&export->record, field, buf_bytes(&export->inner));
	export->inner.len = 0;
}

static void
end_record(AuthExport *export, Bytes key)
{
	bolt_put(export->bolt, key, buf_bytes(&export->record));
	export->record.len = 0;
}
