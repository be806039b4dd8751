/*
 * importauth.c
 *    Takes over etcd's users and roles, so that no user gains a permission.
 *
 * Each record becomes the operations that an administrator would send.  Some
 * things give nothing in etcd and would give something here: the names of our
 * predefined roles, and password hashes other than bcrypt.
 * doc/administration/migration.md lists what happens to them.
 */
#include "server.h"

/* lib and utils */
#include "lib/pbfields.h"
#include "lib/quote.h"
#include "utils/elog.h"

/* this layer and below */
#include "authn/password.h"
#include "authstore/authstore.h"
#include "importauth.h"

typedef struct AuthImport
{
	MemContext *mcx;
	StoreVersion *state;
	StoreVersion names; /* etcd's roles, by their names there */
	uint64_t revision;	/* etcd's auth revision; at least 2 */
} AuthImport;

#define RENAMED_PREFIX "etcd_"
#define BAD_ROLE "a role is malformed"
#define BAD_USER "a user is malformed"

static const char *note_role_name(void *arg, Bytes name, Bytes value);
static const char *take_role(void *arg, Bytes name, Bytes value);
static const char *take_permission(AuthImport *import, Bytes role,
								   Bytes permission);
static const char *take_user(void *arg, Bytes name, Bytes value);
static const char *take_grants(AuthImport *import, Bytes user, Bytes record);
static Bytes role_name_here(const AuthImport *import, Bytes name);
static const char *name_problem(const AuthImport *import, Bytes name);

void
importauth_read(EtcdDb *source, StoreVersion *state)
{
	uint64_t revision = source->meta.auth_revision;
	AuthImport import = {
		.mcx = source->mcx,
		.state = state,
		.names.auth_revision = 1,
		.revision = revision > 2 ? revision : 2,
	};

	state->auth_revision = 1;
	etcddb_scan(source, "authRoles", note_role_name, &import);
	etcddb_scan(source, "authRoles", take_role, &import);
	etcddb_scan(source, "authUsers", take_user, &import);
	state->auth_enabled = source->meta.auth_enabled;
	state->auth_revision =
		revision > 1 || state->users.nitems > 0 ? import.revision : 1;
}

static const char *
note_role_name(void *arg, Bytes name, Bytes value)
{
	AuthImport *import = arg;
	LogOp op = {.kind = LOGOP_ROLE_ADD, .role.name = name};

	return auth_apply(&import->names, &op, NULL) == ERR_NONE ?
			   NULL :
			   name_problem(import, name);
}

static const char *
take_role(void *arg, Bytes name, Bytes value)
{
	AuthImport *import = arg;
	Bytes role = role_name_here(import, name);
	LogOp op = {.kind = LOGOP_ROLE_ADD, .role.name = role};
	PbField fields[ETCD_ROLE_FIELDS];
	Cursor cur = cursor_make(value);
	Bytes permission;
	const char *problem = NULL;

	if (!pbfields_read(value, "bb", fields) ||
		!bytes_equal(fields[ETCD_ROLE_NAME].bytes, name) ||
		auth_apply(import->state, &op, NULL) != ERR_NONE)
		return BAD_ROLE;
	if (!bytes_equal(role, name))
		elog_warning(
			"role %s is renamed to %s: its name would grant more permissions here",
			quote_text(import->mcx, name), quote_text(import->mcx, role));
	while (problem == NULL &&
		   pbfields_next_of(&cur, ETCD_ROLE_PERM, &permission))
		problem = take_permission(import, role, permission);
	return problem;
}

static const char *
take_permission(AuthImport *import, Bytes role, Bytes permission)
{
	LogOp op = {.kind = LOGOP_ROLE_GRANT_PERMISSION, .role.name = role};
	KeyRange *range = &op.role.range;
	PbField fields[ETCD_PERM_FIELDS];
	uint32_t earlier;

	if (!pbfields_read(permission, "ibb", fields))
		return BAD_ROLE;
	*range =
		keyrange_make(fields[ETCD_PERM_KEY].bytes, fields[ETCD_PERM_END].bytes);
	if (fields[ETCD_PERM_TYPE].integer > PERM_READWRITE ||
		range->begin.len == 0 || keyrange_is_empty(range))
	{
		elog_warning(
			"a permission of role %s on %s is omitted: its range or type is not valid",
			quote_text(import->mcx, role),
			quote_text(import->mcx, range->begin));
		return NULL;
	}
	op.role.perm_type = (uint32_t) fields[ETCD_PERM_TYPE].integer;
	/* etcd may have a range twice, and both count (etcd-auth.md 10, no. 1) */
	if (role_find_perm(auth_role(import->state, role), range, &earlier) &&
		earlier != op.role.perm_type)
		op.role.perm_type = PERM_READWRITE;
	return auth_apply(import->state, &op, NULL) == ERR_NONE ? NULL : BAD_ROLE;
}

static const char *
take_user(void *arg, Bytes name, Bytes value)
{
	AuthImport *import = arg;
	LogOp op = {.kind = LOGOP_USER_ADD, .user.name = name};
	PbField fields[ETCD_USER_FIELDS];
	PbField options[ETCD_OPTION_FIELDS];

	if (!pbfields_read(value, "bbbb", fields) ||
		!pbfields_read(fields[ETCD_USER_OPTIONS].bytes, "i", options) ||
		!bytes_equal(fields[ETCD_USER_NAME].bytes, name))
		return BAD_USER;
	op.user.no_password = options[ETCD_OPTION_NO_PASSWORD].integer != 0;
	if (password_is_bcrypt(fields[ETCD_USER_HASH].bytes))
		op.user.phc = fields[ETCD_USER_HASH].bytes;
	else if (!op.user.no_password)
		elog_write(LOG_LEVEL_WARNING, NULL,
				   bytes_equal_cstr(name, AUTH_ROOT_USER) ?
					   "Set it with \"clav_ctl rescue\"." :
					   NULL,
				   "user %s needs a new password: etcd has no bcrypt hash with "
				   "a cost of at most %d for it",
				   quote_text(import->mcx, name), PASSWORD_MAX_BCRYPT_COST);

	/*
	 * Date the credentials at etcd's last revision.  With an earlier one, a JWT
	 * that etcd refuses as stale could be valid again.
	 */
	import->state->auth_revision = import->revision - 1;
	if (auth_apply(import->state, &op, NULL) != ERR_NONE)
		return name_problem(import, name);
	return take_grants(import, name, value);
}

/* Give a user the roles in its record. */
static const char *
take_grants(AuthImport *import, Bytes user, Bytes record)
{
	LogOp op = {.kind = LOGOP_USER_GRANT_ROLE, .grant.user = user};
	Cursor cur = cursor_make(record);
	Bytes before = BYTES_EMPTY;
	Bytes role;

	for (; pbfields_next_of(&cur, ETCD_USER_ROLE, &role); before = role)
	{
		/* etcd would not find the role root in a list that is out of order */
		if (bytes_compare(before, role) > 0)
			return BAD_USER;
		op.grant.role = role_name_here(import, role);
		if (auth_role(&import->names, role) == NULL &&
			!bytes_equal_cstr(role, AUTH_ROOT_ROLE))
			elog_warning("user %s loses role %s, which does not exist",
						 quote_text(import->mcx, user),
						 quote_text(import->mcx, role));
		else if (auth_apply(import->state, &op, NULL) != ERR_NONE)
			return BAD_USER;
	}
	return NULL;
}

/*
 * The same name, or for one of our predefined roles a name that is not taken.
 */
static Bytes
role_name_here(const AuthImport *import, Bytes name)
{
	if (!auth_role_is_predefined(name) ||
		bytes_equal_cstr(name, AUTH_ROOT_ROLE))
		return name;
	while (auth_role_is_predefined(name) ||
		   auth_role(&import->names, name) != NULL)
		name = bytes_from_cstr(mcx_printf(import->mcx, RENAMED_PREFIX "%.*s",
										  (int) name.len, name.data));
	return name;
}

/* Keys of a bucket are different and not empty, so only the length can fail. */
static const char *
name_problem(const AuthImport *import, Bytes name)
{
	return mcx_printf(import->mcx, "the name %s is longer than %d bytes",
					  quote_text(import->mcx, name), AUTH_MAX_NAME_BYTES);
}
