/*
 * authstore.c
 *    The operations that change users, roles and permissions.
 *
 * There is one function for each kind of operation.  Its checks have the same
 * order as in etcd, because the client gets the error of the first check that
 * fails.  Nothing is changed before the last check, so an error leaves the
 * draft as it was.
 *
 * Permissions are not checked here: apply has called authorize() on the same
 * draft.
 *
 * Rules: doc/internals/etcd-auth.md 2, 6, 7.  Where we differ: granting a
 * (key, range_end) that a role has replaces it exactly, names are
 * bounded (section 10 there, no. 1 and 10).
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authstore/authchange.h"
#include "authstore/authstore.h"
#include "authstore/passwordpair.h"
#include "authstore/permbatch.h"
#include "authstore/readpermlog.h"
#include "authstore/revokedcert.h"
#include "authstore/usage.h"
#include "entry.h"

/* the draft that is being changed, and the callbacks for its rows */
typedef struct Change
{
	StoreVersion *draft;
	const AuthSink *sink;
} Change;

static ErrCode auth_enable(const Change *change, bool is_permissive);
static ErrCode auth_disable(const Change *change);
static ErrCode user_add(const Change *change, const LogOp *op);
static ErrCode user_delete(const Change *change, const LogOp *op);
static ErrCode user_change_password(const Change *change, const LogOp *op);
static ErrCode user_rehash(const Change *change, const LogOp *op);
static ErrCode user_alter(const Change *change, const LogOp *op);
static ErrCode set_attribute(const Change *change, const LogOp *op);
static ErrCode set_user_attribute(const Change *change, const LogOp *op);
static ErrCode set_role_attribute(const Change *change, const LogOp *op);
static ErrCode change_login(const Change *change, const LogOp *op);
static ErrCode disable_external_user(const Change *change, const LogOp *op);
static void enable_external_user(const Change *change, const UserEntry *user);
static ErrCode retain_password(const Change *change, const UserEntry *user,
							   const LogOp *op);
static void set_password(const Change *change, const UserEntry *old, Bytes phc);
static void discard_old_password(const Change *change, const UserEntry *old);
static ErrCode passwords_expire(const Change *change, int64_t now_s);
static void set_no_login(const Change *change, const UserEntry *old,
						 bool no_login);
static bool could_lock_out(const StoreVersion *v, const UserEntry *user,
						   const Identity *caller);
static bool has_other_admin(const StoreVersion *v, const UserEntry *user,
							Bytes caller);
static bool is_permanent_admin(const UserEntry *user);
static ErrCode user_grant_role(const Change *change, const LogOp *op);
static ErrCode user_revoke_role(const Change *change, const LogOp *op);
static ErrCode roles_expire(const Change *change, int64_t now_s);
static ErrCode role_add(const Change *change, const LogOp *op);
static ErrCode role_delete(const Change *change, const LogOp *op);
static ErrCode role_grant_permission(const Change *change, const LogOp *op);
static ErrCode role_revoke_permission(const Change *change, const LogOp *op);
static ErrCode change_revocation(const Change *change, const LogOp *op);
static ErrCode apply_permissions(const Change *change, const LogOp *op);
static void set_role(const Change *change, const RoleDef *def);
static void set_user(const Change *change, const UserDef *def);

static bool is_role_of_root(Bytes user, Bytes role);
static const UserEntry **list_users(const StoreVersion *draft, size_t *n);
static void drop_roles(const Change *change, const Bytes *names,
					   uint32_t nnames);
static void revoke_role(const Change *change, const UserEntry *user,
						Bytes role);
static void note_read_change(const Change *change, const RoleEntry *old,
							 const RoleEntry *role, const KeyRange *range);
static void add_user(const Change *change, UserParts *parts);
static void remove_user(const Change *change, const UserEntry *user);
static void replace_user(const Change *change, const UserEntry *old,
						 const UserParts *parts);
static void replace_credentials(const Change *change, const UserEntry *old,
								const UserParts *parts);
static void replace_roles(const Change *change, const UserEntry *old,
						  Membership *roles, uint32_t nroles);
static void put_role(const Change *change, RoleEntry *role);
static uint32_t roles_insert(Membership *roles, uint32_t n, Membership added);
static uint32_t roles_remove(Membership *roles, uint32_t n, Bytes role);
static void bump_revision(const Change *change);

static void tell_user(const Change *change, Bytes name, const UserEntry *entry);
static void tell_role(const Change *change, Bytes name, const RoleEntry *entry);
static void tell_password(const Change *change, Bytes user, Bytes phc);
static void tell_memberships(const Change *change, const UserEntry *old,
							 const UserParts *parts);
static void tell_permissions(const Change *change, const RoleEntry *old,
							 const RoleDef *role);
static void tell_permission(const Change *change, const RoleEntry *old,
							const KeyRange *range, const uint32_t *perm_type);
static void tell_auth(const Change *change);
static void tell_tokens_invalid(const Change *change, Bytes user);

ErrCode
auth_apply(StoreVersion *draft, const LogOp *op, const AuthSink *sink)
{
	Change change = {draft, sink};

	switch (op->kind)
	{
		case LOGOP_AUTH_ENABLE:
		case LOGOP_AUTH_PERMISSIVE:
			return auth_enable(&change, op->kind == LOGOP_AUTH_PERMISSIVE);
		case LOGOP_AUTH_DISABLE:
			return auth_disable(&change);
		case LOGOP_USER_ADD:
			return user_add(&change, op);
		case LOGOP_USER_DELETE:
		case LOGOP_USER_DELETE_EXTERNAL:
			return user_delete(&change, op);
		case LOGOP_USER_CHANGE_PASSWORD:
			return user_change_password(&change, op);
		case LOGOP_USER_REHASH:
			return user_rehash(&change, op);
		case LOGOP_USER_ALTER:
			return user_alter(&change, op);
		case LOGOP_PASSWORDS_EXPIRED:
			return passwords_expire(&change, op->expired_s);
		case LOGOP_USER_GRANT_ROLE:
		case LOGOP_USER_GRANT_ROLE_UNTIL:
			return user_grant_role(&change, op);
		case LOGOP_ROLES_EXPIRED:
			return roles_expire(&change, op->expired_s);
		case LOGOP_USER_REVOKE_ROLE:
			return user_revoke_role(&change, op);
		case LOGOP_ROLE_ADD:
			return role_add(&change, op);
		case LOGOP_ROLE_DELETE:
			return role_delete(&change, op);
		case LOGOP_ROLE_GRANT_PERMISSION:
			return role_grant_permission(&change, op);
		case LOGOP_ROLE_REVOKE_PERMISSION:
			return role_revoke_permission(&change, op);
		case LOGOP_CERTIFICATE_REVOKE:
		case LOGOP_CERTIFICATE_REINSTATE:
			return change_revocation(&change, op);
		case LOGOP_PERMISSIONS:
			return apply_permissions(&change, op);
		case LOGOP_STATEMENT:	 /* see permmodel_apply() */
		case LOGOP_PREFIX_LIMIT: /* see prefixlimit_set() */
		case LOGOP_ANY_KV:
		case LOGOP_COMPACT:
		case LOGOP_ANY_LEASE:
		case LOGOP_ANY_TOKEN:
		case LOGOP_ANY_USAGE:
		case LOGOP_ANY_FOLLOW:
		case LOGOP_ANY_CLUSTER:
			break;
	}
	return ERR_INTERNAL;
}

/* A role that is dropped is revoked from all users, also from those changed. */
ErrCode
auth_check_changes(const StoreVersion *v, const PermBatch *changes)
{
	for (uint32_t i = 0; i < changes->ndropped; i++)
	{
		if (auth_role_is_predefined(changes->dropped_roles[i]))
			return ERR_INVALID_AUTH_MGMT;
	}
	for (uint32_t i = 0; i < changes->ndropped; i++)
	{
		if (auth_role(v, changes->dropped_roles[i]) == NULL)
			return ERR_ROLE_NOT_FOUND;
	}
	for (uint32_t i = 0; i < changes->nusers; i++)
	{
		const UserDef *user = &changes->users[i];
		bool must_be_root = store_authenticates(v) &&
							bytes_equal_cstr(user->name, AUTH_ROOT_USER);

		for (uint32_t j = 0; j < user->nroles; j++)
		{
			const Membership *m = &user->roles[j];

			if (!auth_role_is_known(v, m->role) &&
				!permbatch_sets_role(changes, m->role))
				return ERR_ROLE_NOT_FOUND;
			if (is_role_of_root(user->name, m->role) && m->until_s != 0)
				return ERR_INVALID_AUTH_MGMT;
			must_be_root &= !is_role_of_root(user->name, m->role);
		}
		if (must_be_root)
			return ERR_INVALID_AUTH_MGMT;
	}
	return ERR_NONE;
}

/* The history comes first, because it compares with the old entries. */
void
auth_apply_changes(StoreVersion *draft, const PermBatch *changes,
				   const AuthSink *sink)
{
	const Change change = {draft, sink};

	bump_revision(&change);
	readpermlog_add_changes(draft, changes);
	for (uint32_t i = 0; i < changes->nroles; i++)
		set_role(&change, &changes->roles[i]);
	for (uint32_t i = 0; i < changes->nusers; i++)
		set_user(&change, &changes->users[i]);
	if (changes->ndropped > 0)
		drop_roles(&change, changes->dropped_roles, changes->ndropped);
}

/* Unlike a client's change, this also decides whether there is a password. */
void
auth_set_password(StoreVersion *draft, Bytes user,
				  const FollowPassword *password, const AuthSink *sink)
{
	const Change change = {draft, sink};
	const UserEntry *old = auth_user(draft, user);
	uint8_t plain[AUTH_MAX_PHC_BYTES];
	UserParts parts;

	Assert(old != NULL && password->phc.len <= AUTH_MAX_PHC_BYTES);
	if (old->attrs.no_password == password->no_password &&
		!old->attrs.is_external &&
		bytes_equal(user_phc(old, plain), password->phc))
		return;
	bump_revision(&change);
	parts = user_parts(old, password->phc);
	parts.attrs.no_password = password->no_password;
	/* the followed etcd has this user now, so the user goes when etcd's does */
	parts.attrs.is_external = false;
	parts.cred_rev = draft->auth_revision;
	parts.attrs.old_cred_rev = 0;
	tell_password(&change, user, password->phc);
	replace_credentials(&change, old, &parts);
}

/* ---- on and off ---- */

/*
 * Needs an enabled user root with the role root, or no client could
 * administrate the cluster.  Tokens stay valid between permissive mode and
 * enforcement.
 */
static ErrCode
auth_enable(const Change *change, bool is_permissive)
{
	StoreVersion *draft = change->draft;
	const UserEntry *root;

	if (is_permissive ? draft->auth_permissive : draft->auth_enabled)
		return ERR_NONE;
	root = auth_user(change->draft, BYTES_LITERAL(AUTH_ROOT_USER));
	if (root == NULL)
		return ERR_ROOT_USER_NOT_EXIST;
	if (!root->is_admin)
		return ERR_ROOT_ROLE_NOT_EXIST;
	if (root->attrs.no_login)
		return ERR_ROOT_DISABLED;
	/* store_auth_stamp() must change; coming from off, it does so by itself */
	if (store_authenticates(draft))
		draft->auth_revision++;
	draft->auth_enabled = !is_permissive;
	draft->auth_permissive = is_permissive;
	authchange_tell(change->sink,
					(AuthChange) {.kind = is_permissive ?
											  CHANGE_AUTH_PERMISSIVE :
											  CHANGE_AUTH_ENABLE});
	if (is_permissive)
		readpermlog_clear(draft);
	else
		readpermlog_add(draft, (ReadPermChange) {.is_grant = false});
	tell_auth(change);
	return ERR_NONE;
}

/* All tokens become invalid. */
static ErrCode
auth_disable(const Change *change)
{
	if (!store_authenticates(change->draft))
		return ERR_NONE;
	change->draft->auth_enabled = change->draft->auth_permissive = false;
	authchange_tell(change->sink, (AuthChange) {.kind = CHANGE_AUTH_DISABLE});
	readpermlog_clear(change->draft);
	bump_revision(change);
	tell_tokens_invalid(change, BYTES_EMPTY);
	return ERR_NONE;
}

/* ---- users ---- */

/*
 * Add a user without roles.  The new auth revision becomes the revision of the
 * user's credentials.
 */
static ErrCode
user_add(const Change *change, const LogOp *op)
{
	UserParts parts = {.name = op->user.name,
					   .attrs.no_password = op->user.no_password};

	if (parts.name.len == 0)
		return ERR_USER_EMPTY;
	if (parts.name.len > AUTH_MAX_NAME_BYTES)
		return ERR_NAME_TOO_LONG;
	if (op->user.phc.len > AUTH_MAX_PHC_BYTES)
		return ERR_BAD_HASHED_PASSWORD;
	if (auth_user(change->draft, parts.name) != NULL)
		return ERR_USER_ALREADY_EXIST;
	if (!parts.attrs.no_password)
		parts.phc = op->user.phc;
	bump_revision(change);
	add_user(change, &parts);
	if (parts.phc.len > 0)
		authchange_tell(change->sink,
						(AuthChange) {CHANGE_PASSWORD, .user = parts.name});
	return ERR_NONE;
}

/*
 * Delete a user and invalidate the user's tokens.  root cannot be deleted while
 * authentication is on.  An external user loses only the record, and keeps the
 * qualified tokens, the leases and the usage record.
 */
static ErrCode
user_delete(const Change *change, const LogOp *op)
{
	const bool is_external = op->kind == LOGOP_USER_DELETE_EXTERNAL;
	Bytes name = op->user.name;
	const UserEntry *user;

	if (store_authenticates(change->draft) &&
		bytes_equal_cstr(name, AUTH_ROOT_USER))
		return ERR_INVALID_AUTH_MGMT;
	user = auth_user(change->draft, name);
	if (user == NULL)
		return ERR_USER_NOT_FOUND;
	/* cleaning up unused users must not let anybody back in */
	if (usage_keeps_person_out(change->draft, user, is_external))
		return ERR_USER_IS_EXTERNAL;
	tell_memberships(change, user, &(UserParts) {.name = name});
	authchange_tell(change->sink,
					(AuthChange) {CHANGE_DROP_USER, .user = name});
	remove_user(change, user);
	readpermlog_add(change->draft, (ReadPermChange) {.user = name});
	bump_revision(change);
	tell_tokens_invalid(change, name);
	if (!is_external && change->sink != NULL &&
		change->sink->on_user_deleted != NULL)
		change->sink->on_user_deleted(change->sink->arg, name);
	return ERR_NONE;
}

/*
 * A user without a password keeps having none, but gets a new credential
 * revision.
 */
static ErrCode
user_change_password(const Change *change, const LogOp *op)
{
	const UserEntry *old = auth_user(change->draft, op->user.name);
	uint8_t plain[AUTH_MAX_PHC_BYTES];
	uint8_t both[AUTH_MAX_PHC_BYTES];

	if (old == NULL)
		return ERR_USER_NOT_FOUND;
	if (user_is_placeholder(change->draft, old))
		return ERR_USER_IS_EXTERNAL;
	if (op->user.phc.len > AUTH_MAX_PHC_BYTES)
		return ERR_BAD_HASHED_PASSWORD;
	/* a user with clav_password must know the current password */
	if (!old->is_admin && old->attrs.old_cred_rev != 0 &&
		op->identity.cred_rev == old->attrs.old_cred_rev &&
		bytes_equal(op->identity.user, op->user.name))
		return ERR_PASSWORD_IN_GRACE;
	set_password(
		change, old,
		old->attrs.no_password ?
			BYTES_EMPTY :
			passwordpair_change(op->user.phc, user_phc(old, plain), both));
	return ERR_NONE;
}

/*
 * The same password with a new hash: tokens stay valid, so no revision changes.
 * If the user got another password meanwhile, that one stays.
 */
static ErrCode
user_rehash(const Change *change, const LogOp *op)
{
	const UserEntry *old = auth_user(change->draft, op->rehash.user);
	uint8_t plain[AUTH_MAX_PHC_BYTES];
	uint8_t both[AUTH_MAX_PHC_BYTES];
	UserParts parts;
	Bytes phc;

	if (old == NULL || old->attrs.no_password ||
		old->cred_rev != op->rehash.cred_rev)
		return ERR_AUTH_FAILED;
	if (op->rehash.phc.len > AUTH_MAX_PHC_BYTES)
		return ERR_BAD_HASHED_PASSWORD;
	phc = passwordpair_rehash(op->rehash.phc, user_phc(old, plain), both);
	/* a longer hash must not displace the retained password */
	if (old->attrs.old_cred_rev != 0 &&
		passwordpair_split(phc).earlier.len == 0)
		return ERR_CANNOT_RETAIN;
	parts = user_parts(old, phc);
	replace_user(change, old, &parts);
	free(parts.roles);
	return ERR_NONE;
}

/* ALTER USER.  Asking for the state that the user is in changes nothing. */
static ErrCode
user_alter(const Change *change, const LogOp *op)
{
	const UserEntry *user = auth_user(change->draft, op->user.name);

	if (user == NULL && op->user.action != USER_SET_ATTRIBUTE)
		return ERR_USER_NOT_FOUND;
	switch (op->user.action)
	{
		case USER_RETAIN_PASSWORD:
			return retain_password(change, user, op);
		case USER_DISCARD_PASSWORD:
			if (user->attrs.old_cred_rev != 0 || user->old_until_s != 0)
				discard_old_password(change, user);
			break;
		case USER_SET_ATTRIBUTE:
			return set_attribute(change, op);
	}
	return ERR_NONE;
}

/* Set or remove an attribute of a user or role, and report any change. */
static ErrCode
set_attribute(const Change *change, const LogOp *op)
{
	const uint64_t old_revision = change->draft->auth_revision;
	AuthChange told = {CHANGE_ATTRIBUTE, .attribute = op->user.attribute};
	ErrCode error;

	if (authattr_info(told.attribute.attr)->owner == ATTR_OF_ROLE)
	{
		told.role = op->user.name;
		error = set_role_attribute(change, op);
	}
	else
	{
		told.user = op->user.name;
		error = logop_changes_login(op) ? change_login(change, op) :
										  set_user_attribute(change, op);
	}
	if (change->draft->auth_revision != old_revision)
		authchange_tell(change->sink, told);
	return error;
}

/*
 * Store an attribute of a user, without any effect on the credentials.  Only
 * the proposer knows whether a missing user can be created safely.
 */
static ErrCode
set_user_attribute(const Change *change, const LogOp *op)
{
	const AuthAttrChange *wanted = &op->user.attribute;
	const UserEntry *old = auth_user(change->draft, op->user.name);
	uint8_t phc[AUTH_MAX_PHC_BYTES];
	UserParts parts;

	if (old == NULL && op->user.is_forced &&
		user_add(change, &(LogOp) {.user = {op->user.name,
											.no_password = true}}) == ERR_NONE)
		old = auth_user(change->draft, op->user.name);
	if (old == NULL)
		return ERR_USER_NOT_FOUND;
	if (user_is_placeholder(change->draft, old))
		return ERR_USER_IS_EXTERNAL;
	if (old->attrs.values[wanted->attr] == wanted->value)
		return ERR_NONE;
	parts = user_parts(old, user_phc(old, phc));
	parts.attrs.values[wanted->attr] = wanted->value;
	replace_user(change, old, &parts);
	free(parts.roles);
	bump_revision(change);
	return ERR_NONE;
}

/* The same for a role.  Even a predefined role must have been added. */
static ErrCode
set_role_attribute(const Change *change, const LogOp *op)
{
	const AuthAttrChange *wanted = &op->user.attribute;
	const RoleEntry *old = auth_role(change->draft, op->user.name);
	RoleEntry *role;

	if (old == NULL)
		return ERR_ROLE_NOT_FOUND;
	if (old->attrs.values[wanted->attr] == wanted->value)
		return ERR_NONE;
	role = role_copy(old);
	role->attrs.values[wanted->attr] = wanted->value;
	put_role(change, role);
	bump_revision(change);
	return ERR_NONE;
}

/* LOGIN and NOLOGIN, which also end tokens and work for external users. */
static ErrCode
change_login(const Change *change, const LogOp *op)
{
	const UserEntry *user = auth_user(change->draft, op->user.name);
	const bool no_login = op->user.attribute.value != 0;

	if (user == NULL)
		return no_login ? disable_external_user(change, op) :
						  ERR_USER_NOT_FOUND;
	if (user->attrs.no_login == no_login)
		return ERR_NONE;
	if (no_login && !op->user.is_forced &&
		could_lock_out(change->draft, user, &op->identity))
		return ERR_NOLOGIN_LOCKS_OUT;
	if (user_is_only_disabled(user))
		enable_external_user(change, user);
	else
		set_no_login(change, user, no_login);
	return ERR_NONE;
}

/*
 * Create an entry for the name, so that token_is_valid() refuses it.  The user
 * is not new, and so keeps the leases and the usage record.
 */
static ErrCode
disable_external_user(const Change *change, const LogOp *op)
{
	UserParts parts = {
		.name = op->user.name,
		.attrs = {.no_password = true, .no_login = true, .is_external = true}};

	if (parts.name.len == 0)
		return ERR_USER_EMPTY;
	if (parts.name.len > AUTH_MAX_NAME_BYTES)
		return ERR_NAME_TOO_LONG;
	/* AUTH ENABLE needs this name for a stored user */
	if (bytes_equal_cstr(parts.name, AUTH_ROOT_USER))
		return ERR_USER_NOT_FOUND;
	if (!op->user.is_forced && bytes_equal(parts.name, op->identity.user) &&
		!has_other_admin(change->draft, NULL, op->identity.user))
		return ERR_NOLOGIN_LOCKS_OUT;
	readpermlog_add(change->draft, (ReadPermChange) {.user = parts.name});
	bump_revision(change);
	parts.cred_rev = change->draft->auth_revision;
	replace_credentials(change, NULL, &parts);
	return ERR_NONE;
}

/* Remove the entry.  revokedtoken_cut_off() keeps old tokens invalid. */
static void
enable_external_user(const Change *change, const UserEntry *user)
{
	Assert(user_is_only_disabled(user));
	remove_user(change, user);
	bump_revision(change);
}

/* Set a new password, but only if the current one can be retained. */
static ErrCode
retain_password(const Change *change, const UserEntry *user, const LogOp *op)
{
	uint8_t plain[AUTH_MAX_PHC_BYTES];
	uint8_t both[AUTH_MAX_PHC_BYTES];
	const PasswordPair pair = {
		.current = passwordpair_split(op->user.phc).current,
		.earlier = passwordpair_split(user_phc(user, plain)).current,
		.until_s =
			op->user.until_s != 0 ? op->user.until_s : (int64_t) CLOCK_MAX_S,
	};
	const Bytes phc = passwordpair_join(&pair, both);

	/* a repeated statement would drop the password that clients still use */
	if (user->attrs.old_cred_rev != 0)
		return ERR_ALREADY_RETAINED;
	if (phc.len == 0)
		return ERR_CANNOT_RETAIN;
	set_password(change, user, phc);
	return ERR_NONE;
}

/*
 * Store a new password.  If phc retains the previous one, the tokens of that
 * password stay valid.
 */
static void
set_password(const Change *change, const UserEntry *old, Bytes phc)
{
	const bool keeps_tokens = passwordpair_split(phc).earlier.len > 0;
	UserParts parts = user_parts(old, phc);

	bump_revision(change);
	parts.cred_rev = change->draft->auth_revision;
	parts.attrs.old_cred_rev = keeps_tokens ? old->cred_rev : 0;
	tell_password(change, parts.name, phc);
	replace_credentials(change, old, &parts);
}

/* Withdraw the old password and its tokens. */
static void
discard_old_password(const Change *change, const UserEntry *old)
{
	uint8_t plain[AUTH_MAX_PHC_BYTES];
	UserParts parts =
		user_parts(old, passwordpair_split(user_phc(old, plain)).current);

	bump_revision(change);
	authchange_tell(change->sink,
					(AuthChange) {CHANGE_DISCARD_PASSWORD, .user = parts.name});
	parts.attrs.old_cred_rev = 0;
	replace_credentials(change, old, &parts);
}

/* Discard each retained password whose end is not later than now_s. */
static ErrCode
passwords_expire(const Change *change, int64_t now_s)
{
	size_t nusers;
	const UserEntry **users = list_users(change->draft, &nusers);

	for (size_t i = 0; i < nusers; i++)
	{
		if (users[i]->attrs.old_cred_rev != 0 && users[i]->old_until_s <= now_s)
			discard_old_password(change, users[i]);
	}
	free(users);
	return ERR_NONE;
}

/* Disable or enable a user.  No token and no old password survives either. */
static void
set_no_login(const Change *change, const UserEntry *old, bool no_login)
{
	uint8_t plain[AUTH_MAX_PHC_BYTES];
	UserParts parts =
		user_parts(old, passwordpair_split(user_phc(old, plain)).current);

	Assert(old->attrs.no_login != no_login);
	/*
	 * A certificate is valid again after LOGIN.  For a watch that has missed
	 * both changes, the user has lost all roles and got them back.
	 */
	if (no_login)
		readpermlog_add(change->draft, (ReadPermChange) {.user = parts.name});
	for (uint32_t i = 0; !no_login && i < parts.nroles; i++)
		readpermlog_add(change->draft,
						(ReadPermChange) {.is_grant = true,
										  .user = parts.name,
										  .role = parts.roles[i].role});
	bump_revision(change);
	parts.cred_rev = change->draft->auth_revision;
	parts.attrs.old_cred_rev = 0;
	parts.attrs.no_login = no_login;
	parts.attrs.is_external = false;
	replace_credentials(change, old, &parts);
}

/*
 * Could disabling this user leave the cluster without an administrator?  That
 * is always so for root, because all other statements rely on root to remain.
 */
static bool
could_lock_out(const StoreVersion *v, const UserEntry *user,
			   const Identity *caller)
{
	const Bytes name = cowitem_key(&user->item);
	/* the caller may have the role root from its source */
	const bool is_admin = user->is_admin || (caller->is_qualified &&
											 bytes_equal(caller->user, name));

	if (bytes_equal_cstr(name, AUTH_ROOT_USER))
		return true;
	return is_admin && !has_other_admin(v, user, caller->user);
}

/*
 * Can a stored administrator other than this user, who may be NULL, log in?
 * Apply cannot know whether a user without a password has a certificate, so
 * such an administrator counts only as the caller.
 */
static bool
has_other_admin(const StoreVersion *v, const UserEntry *user, Bytes caller)
{
	COWTREE_FOREACH (item, &v->users)
	{
		const UserEntry *other = container_of(item, UserEntry, item);

		if (other != user && !other->attrs.no_login &&
			is_permanent_admin(other) &&
			(other->phc_len > 0 || bytes_equal(cowitem_key(item), caller)))
			return true;
	}
	return false;
}

/* Does the user hold the role root without an end? */
static bool
is_permanent_admin(const UserEntry *user)
{
	RoleNameCursor names = user_roles(user);
	Bytes role;

	for (uint32_t i = 0; user->is_admin && role_names_next(&names, &role); i++)
	{
		if (bytes_equal_cstr(role, AUTH_ROOT_ROLE))
			return user_role_until_s(user, i) == 0;
	}
	return false;
}

/*
 * Granting a role twice succeeds and leaves the auth revision as it is.  Only
 * USER_GRANT_ROLE_UNTIL changes the end of a role, so that a script for etcd
 * does not make a role permanent.
 */
static ErrCode
user_grant_role(const Change *change, const LogOp *op)
{
	const UserEntry *user = auth_user(change->draft, op->grant.user);
	const Membership granted = {op->grant.role, op->grant.until_s};
	Membership *roles;
	uint32_t n;
	bool is_new;

	if (user == NULL)
		return ERR_USER_NOT_FOUND;
	if (user_is_placeholder(change->draft, user))
		return ERR_USER_IS_EXTERNAL;
	if (!auth_role_is_known(change->draft, granted.role))
		return ERR_ROLE_NOT_FOUND;
	is_new = !user_has_role(user, granted.role);
	if (!is_new && op->kind == LOGOP_USER_GRANT_ROLE)
		return ERR_NONE;
	if (is_new && user->nroles >= AUTH_MAX_USER_ROLES)
		return ERR_TOO_MANY_USER_ROLES;
	if (granted.until_s != 0 && is_role_of_root(op->grant.user, granted.role))
		return ERR_INVALID_AUTH_MGMT;
	roles = user_copy_memberships(user);
	n = roles_remove(roles, user->nroles, granted.role);
	n = roles_insert(roles, n, granted);
	replace_roles(change, user, roles, n);
	free(roles);
	readpermlog_add(change->draft, (ReadPermChange) {.is_grant = true,
													 .user = op->grant.user,
													 .role = granted.role});
	bump_revision(change);
	return ERR_NONE;
}

/* The user root keeps the role root while authentication is on. */
static ErrCode
user_revoke_role(const Change *change, const LogOp *op)
{
	Bytes role = op->grant.role;
	const UserEntry *user;

	if (store_authenticates(change->draft) &&
		is_role_of_root(op->grant.user, role))
		return ERR_INVALID_AUTH_MGMT;
	user = auth_user(change->draft, op->grant.user);
	if (user == NULL)
		return ERR_USER_NOT_FOUND;
	if (!user_has_role(user, role))
		return ERR_ROLE_NOT_GRANTED;
	revoke_role(change, user, role);
	readpermlog_add(change->draft, (ReadPermChange) {.user = op->grant.user});
	bump_revision(change);
	return ERR_NONE;
}

/* Revoke each role whose end is not later than now_s. */
static ErrCode
roles_expire(const Change *change, int64_t now_s)
{
	size_t nusers;
	const UserEntry **users = list_users(change->draft, &nusers);
	bool has_changed = false;

	for (size_t i = 0; i < nusers; i++)
	{
		Membership *roles;
		uint32_t n = 0;

		if (users[i]->first_end_s == 0 || users[i]->first_end_s > now_s)
			continue;
		roles = user_copy_memberships(users[i]);
		for (uint32_t j = 0; j < users[i]->nroles; j++)
		{
			if (roles[j].until_s == 0 || roles[j].until_s > now_s)
				roles[n++] = roles[j];
		}
		replace_roles(change, users[i], roles, n);
		readpermlog_add(change->draft, (ReadPermChange) {.user = cowitem_key(
															 &users[i]->item)});
		free(roles);
		has_changed = true;
	}
	free(users);
	if (has_changed)
		bump_revision(change);
	return ERR_NONE;
}

/* ---- roles ---- */

static ErrCode
role_add(const Change *change, const LogOp *op)
{
	Bytes name = op->role.name;

	if (name.len == 0)
		return ERR_ROLE_EMPTY;
	if (name.len > AUTH_MAX_NAME_BYTES)
		return ERR_NAME_TOO_LONG;
	if (auth_role(change->draft, name) != NULL)
		return ERR_ROLE_ALREADY_EXIST;
	put_role(change, role_make(name));
	authchange_tell(change->sink,
					(AuthChange) {CHANGE_CREATE_ROLE, .role = name});
	bump_revision(change);
	return ERR_NONE;
}

/* Also revokes the role from all users. */
static ErrCode
role_delete(const Change *change, const LogOp *op)
{
	Bytes name = op->role.name;

	if (store_authenticates(change->draft) &&
		bytes_equal_cstr(name, AUTH_ROOT_ROLE))
		return ERR_INVALID_AUTH_MGMT;
	if (auth_role(change->draft, name) == NULL)
		return ERR_ROLE_NOT_FOUND;
	drop_roles(change, &name, 1);
	readpermlog_add(change->draft, (ReadPermChange) {.role = name});
	bump_revision(change);
	return ERR_NONE;
}

/* Replaces the permission of the same (key, range_end). */
static ErrCode
role_grant_permission(const Change *change, const LogOp *op)
{
	const KeyRange *range = &op->role.range;
	const RoleEntry *old;
	RoleEntry *role;

	if (!auth_range_is_valid(range))
		return ERR_INVALID_AUTH_MGMT;
	if (range->begin.len > AUTH_MAX_PERM_KEY_BYTES ||
		range->end.len > AUTH_MAX_PERM_KEY_BYTES)
		return ERR_PERMISSION_KEY_TOO_LONG;
	old = auth_role(change->draft, op->role.name);
	if (old == NULL)
		return ERR_ROLE_NOT_FOUND;
	tell_permission(change, old, range, &op->role.perm_type);
	role = role_copy(old);
	role_put_perm(role, op->role.perm_type, range);
	note_read_change(change, old, role, range);
	put_role(change, role);
	bump_revision(change);
	return ERR_NONE;
}

/* Only a range that was granted in exactly this form can be revoked. */
static ErrCode
role_revoke_permission(const Change *change, const LogOp *op)
{
	const RoleEntry *old = auth_role(change->draft, op->role.name);
	RoleEntry *role;

	if (old == NULL)
		return ERR_ROLE_NOT_FOUND;
	if (!role_find_perm(old, &op->role.range, NULL))
		return ERR_PERMISSION_NOT_GRANTED;
	tell_permission(change, old, &op->role.range, NULL);
	role = role_copy(old);
	role_remove_perm(role, &op->role.range);
	note_read_change(change, old, role, &op->role.range);
	put_role(change, role);
	bump_revision(change);
	return ERR_NONE;
}

/* ---- certificates ---- */

/* Revoke or reinstate a certificate.  Revoking it twice is not an error. */
static ErrCode
change_revocation(const Change *change, const LogOp *op)
{
	const bool revokes = op->kind == LOGOP_CERTIFICATE_REVOKE;

	if (!revokedcert_apply(change->draft, op, change->sink))
		return revokes ? ERR_NONE : ERR_CERTIFICATE_NOT_REVOKED;
	bump_revision(change);
	authchange_tell(change->sink,
					(AuthChange) {revokes ? CHANGE_REVOKE_CERTIFICATE :
											CHANGE_REINSTATE_CERTIFICATE,
								  .id = op->certificate.serial,
								  .issuer = op->certificate.issuer});
	return ERR_NONE;
}

/* ---- many changes at once ---- */

/* Store the changes, if users and roles are still as they were planned for. */
static ErrCode
apply_permissions(const Change *change, const LogOp *op)
{
	MemContext *mcx = mcx_create(NULL, "changes of permissions");
	uint8_t digest[PERMISSIONS_DIGEST_BYTES];
	PermBatch changes;
	ErrCode error;

	permbatch_digest(change->draft, digest);
	if (memcmp(digest, op->permissions.digest, sizeof(digest)) != 0)
		error = ERR_PLAN_OUTDATED;
	else if (!permbatch_decode(op->permissions.changes, mcx, &changes))
		error = ERR_INVALID_AUTH_MGMT;
	else if ((error = auth_check_changes(change->draft, &changes)) == ERR_NONE)
		auth_apply_changes(change->draft, &changes, change->sink);
	mcx_destroy(mcx);
	return error;
}

/* Create a role, or replace its permissions.  Its attributes stay. */
static void
set_role(const Change *change, const RoleDef *def)
{
	const RoleEntry *old = auth_role(change->draft, def->name);
	RoleEntry *role =
		role_from_def(def, old != NULL ? old->attrs : (AuthAttrs) {0});

	cowtree_put(&change->draft->roles, &role->item);
	role->change_number = readpermlog_number(change->draft);
	tell_permissions(change, old, def);
	if (old != NULL)
		role_drop(old);
	tell_role(change, def->name, role);
}

/*
 * A new user has no password yet.  An old one keeps the credentials and the
 * attributes.  A user of a followed etcd may replace a placeholder, and is then
 * disabled as well.
 */
static void
set_user(const Change *change, const UserDef *def)
{
	const UserEntry *old = auth_user(change->draft, def->name);

	if (old != NULL && !user_is_placeholder(change->draft, old))
	{
		replace_roles(change, old, def->roles, def->nroles);
		return;
	}
	if (old != NULL)
		remove_user(change, old);
	add_user(change, &(UserParts) {.name = def->name,
								   .attrs.no_login = old != NULL,
								   .roles = def->roles,
								   .nroles = def->nroles});
}

/* ---- static: what the cases share ---- */

static bool
is_role_of_root(Bytes user, Bytes role)
{
	return bytes_equal_cstr(user, AUTH_ROOT_USER) &&
		   bytes_equal_cstr(role, AUTH_ROOT_ROLE);
}

/*
 * All users, for a caller that replaces some: a cursor becomes invalid when its
 * tree changes.  The caller frees the array.
 */
static const UserEntry **
list_users(const StoreVersion *draft, size_t *n)
{
	const UserEntry **users = xmalloc(draft->users.nitems * sizeof(*users) + 1);

	*n = 0;
	COWTREE_FOREACH (item, &draft->users)
		users[(*n)++] = container_of(item, UserEntry, item);
	return users;
}

/*
 * Drop stored roles, whose names are sorted.  Each user is rewritten only once,
 * because the store frees nothing before the entry is done.
 */
static void
drop_roles(const Change *change, const Bytes *names, uint32_t nnames)
{
	size_t nusers;
	const UserEntry **users = list_users(change->draft, &nusers);

	for (size_t i = 0; i < nusers; i++)
	{
		Membership *roles = user_copy_memberships(users[i]);
		uint32_t nkept = 0;

		for (uint32_t j = 0; j < users[i]->nroles; j++)
		{
			if (bsearch(&roles[j].role, names, nnames, sizeof(*names),
						bytes_compare_pointed) == NULL)
				roles[nkept++] = roles[j];
		}
		if (nkept < users[i]->nroles)
			replace_roles(change, users[i], roles, nkept);
		free(roles);
	}
	free(users);
	for (uint32_t i = 0; i < nnames; i++)
	{
		const RoleEntry *role = auth_role(change->draft, names[i]);

		Assert(role != NULL);
		tell_role(change, names[i], NULL);
		tell_permissions(change, role, &(RoleDef) {.name = names[i]});
		authchange_tell(change->sink,
						(AuthChange) {CHANGE_DROP_ROLE, .role = names[i]});
		cowtree_delete(&change->draft->roles, names[i]);
		role_drop(role);
	}
}

static void
revoke_role(const Change *change, const UserEntry *user, Bytes role)
{
	Membership *roles = user_copy_memberships(user);

	replace_roles(change, user, roles, roles_remove(roles, user->nroles, role));
	free(roles);
}

/*
 * One permission of a role has changed.  Note it if it was or is one to read.
 */
static void
note_read_change(const Change *change, const RoleEntry *old,
				 const RoleEntry *role, const KeyRange *range)
{
	if (role->read.nnodes != old->read.nnodes)
		readpermlog_add(change->draft,
						(ReadPermChange) {
							.is_grant = role->read.nnodes > old->read.nnodes,
							.role = cowitem_key(&role->item),
							.range = range,
						});
}

/* The auth revision must be new, because it becomes that of the credentials. */
static void
add_user(const Change *change, UserParts *parts)
{
	parts->cred_rev = change->draft->auth_revision;
	replace_user(change, NULL, parts);
	/* a qualified name stays the same person, who keeps the leases */
	if (change->sink != NULL && change->sink->on_user_added != NULL &&
		!auth_name_may_be_qualified(change->draft, parts->name))
		change->sink->on_user_added(change->sink->arg, parts->name);
}

/* Remove a user's entry and its row. */
static void
remove_user(const Change *change, const UserEntry *user)
{
	const Bytes name = cowitem_key(&user->item);

	cowtree_delete(&change->draft->users, name);
	tell_user(change, name, NULL);
	user_retire(user);
}

/* Put a new version of a user into the draft. old is NULL for a new user. */
static void
replace_user(const Change *change, const UserEntry *old, const UserParts *parts)
{
	UserEntry *user = user_make(parts);

	Assert(!user->attrs.is_external ||
		   (user->attrs.no_login && user->attrs.no_password));
	user->change_number = readpermlog_number(change->draft);
	cowtree_put(&change->draft->users, &user->item);
	if (old != NULL || !user->attrs.is_external)
		tell_memberships(change, old, parts);
	if (old != NULL)
		user_retire(old);
	tell_user(change, cowitem_key(&user->item), user);
}

/*
 * Store a changed result of user_parts() and free it.  Tokens that the user no
 * longer accepts are removed.
 */
static void
replace_credentials(const Change *change, const UserEntry *old,
					const UserParts *parts)
{
	replace_user(change, old, parts);
	tell_tokens_invalid(change, parts->name);
	free(parts->roles);
}

/* Replace the roles of a user; everything else stays. */
static void
replace_roles(const Change *change, const UserEntry *old, Membership *roles,
			  uint32_t nroles)
{
	uint8_t phc[AUTH_MAX_PHC_BYTES];
	UserParts parts = user_parts(old, user_phc(old, phc));

	free(parts.roles);
	parts.roles = roles;
	parts.nroles = nroles;
	replace_user(change, old, &parts);
}

/*
 * Put a new version of a role into the draft.  An old version is retired
 * without its trees, which the new one shares.
 */
static void
put_role(const Change *change, RoleEntry *role)
{
	const CowItem *old = cowtree_put(&change->draft->roles, &role->item);

	Assert(cowitem_key(&role->item).len > 0);
	role->change_number = readpermlog_number(change->draft);
	if (old != NULL)
		role_retire((const RoleEntry *) old);
	tell_role(change, cowitem_key(&role->item), role);
}

/* Insert into a sorted array with room for it.  Returns the new length. */
static uint32_t
roles_insert(Membership *roles, uint32_t n, Membership added)
{
	uint32_t i = n;

	Assert(added.role.len > 0);
	while (i > 0 && bytes_compare(roles[i - 1].role, added.role) > 0)
	{
		roles[i] = roles[i - 1];
		i--;
	}
	roles[i] = added;
	return n + 1;
}

/* Returns the new length. */
static uint32_t
roles_remove(Membership *roles, uint32_t n, Bytes role)
{
	uint32_t kept = 0;

	for (uint32_t i = 0; i < n; i++)
	{
		if (!bytes_equal(roles[i].role, role))
			roles[kept++] = roles[i];
	}
	return kept;
}

/*
 * Every change increments the auth revision, so that cached decisions become
 * invalid.
 */
static void
bump_revision(const Change *change)
{
	Assert(change->draft->auth_revision > 0);
	change->draft->auth_revision++;
	tell_auth(change);
}

/* ---- static: callbacks; each may be NULL ---- */

static void
tell_user(const Change *change, Bytes name, const UserEntry *entry)
{
	if (change->sink != NULL && change->sink->on_user != NULL)
		change->sink->on_user(change->sink->arg, name, entry);
}

static void
tell_role(const Change *change, Bytes name, const RoleEntry *entry)
{
	if (change->sink != NULL && change->sink->on_role != NULL)
		change->sink->on_role(change->sink->arg, name, entry);
}

/* Report a new password, and for how long the previous one is retained. */
static void
tell_password(const Change *change, Bytes user, Bytes phc)
{
	const PasswordPair pair = passwordpair_split(phc);
	const AuthChange told = {
		.kind = pair.earlier.len > 0 ? CHANGE_RETAIN_PASSWORD :
				phc.len > 0			 ? CHANGE_PASSWORD :
									   CHANGE_NO_PASSWORD,
		.user = user,
		.until_s = (uint64_t) pair.until_s < CLOCK_MAX_S ? pair.until_s : 0,
	};

	authchange_tell(change->sink, told);
}

/* Report the roles that a user gains and loses.  old is NULL for a new user. */
static void
tell_memberships(const Change *change, const UserEntry *old,
				 const UserParts *parts)
{
	const UserDef after = {parts->name, parts->roles, parts->nroles, 0};
	const UserDef before = old != NULL ? user_def(old, NULL) : (UserDef) {0};

	authchange_user_gains(old != NULL ? &before : NULL, &after, change->sink);
	authchange_user_losses(&before, &after, change->sink);
	free(before.roles);
}

/* Report what a role gains and loses.  old is NULL for a new role. */
static void
tell_permissions(const Change *change, const RoleEntry *old,
				 const RoleDef *role)
{
	const RoleDef before = old != NULL ? role_def(old, NULL) : (RoleDef) {0};

	authchange_role_gains(old != NULL ? &before : NULL, role, change->sink);
	authchange_role_losses(&before, role, change->sink);
	free(before.perms);
}

/*
 * The same for one range, which is about to get this type (NULL: none).  Call
 * it before the change, which may alter the trees of `old` in place.
 */
static void
tell_permission(const Change *change, const RoleEntry *old,
				const KeyRange *range, const uint32_t *perm_type)
{
	RolePerm had = {.range = *range};
	RolePerm has = {perm_type != NULL ? *perm_type : 0, *range};
	RoleDef before = {.name = cowitem_key(&old->item), .perms = &had};
	const RoleDef after = {before.name, &has, .nperms = perm_type != NULL};

	before.nperms = role_find_perm(old, range, &had.perm_type);
	authchange_role_gains(&before, &after, change->sink);
	authchange_role_losses(&before, &after, change->sink);
}

static void
tell_auth(const Change *change)
{
	if (change->sink != NULL && change->sink->on_auth != NULL)
		change->sink->on_auth(change->sink->arg, change->draft);
}

static void
tell_tokens_invalid(const Change *change, Bytes user)
{
	if (change->sink != NULL && change->sink->on_tokens_invalid != NULL)
		change->sink->on_tokens_invalid(change->sink->arg, user);
}
