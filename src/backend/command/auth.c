/*
 * auth.c
 *    The RPCs for users, roles and permissions, and AuthEnable and AuthDisable.
 *
 * authenticate.c has Authenticate.  A change becomes a log operation.  Apply
 * checks the rules that depend on existing users and roles
 * (authstore/authstore.h); this file checks only what the log operation does
 * not contain.  The client's permissions are checked first, so that a client
 * without them learns nothing and costs no time for hashing a password.
 */
#include "server.h"

/* libraries */
#include "etcdserverpb.pb-c.h"

/* lib and utils */
#include "lib/pbwire.h"
#include "utils/clock.h"
#include "utils/guc.h"

/* this layer and below */
#include "authn/hba/hba_check.h"
#include "authn/password.h"
#include "authstore/authstore.h"
#include "authstore/permhistory.h"
#include "command/command.h"
#include "common/attribution.h"
#include "pbbytes.h"
#include "readpinned.h"
#include "request/handler.h"
#include "request/status.h"
#include "secret.h"

/* a user may change their own password so often within the period */
#define OWN_PASSWORD_MAX_CHANGES 5
#define OWN_PASSWORD_PERIOD_MS (INT64_C(3600) * 1000)

enum
{
	AUTH_STATUS_ENABLED = 2,
	AUTH_STATUS_REVISION = 3,

	USER_GET_ROLES = 2,
	USER_LIST_USERS = 2,
	ROLE_GET_PERM = 2,
	ROLE_LIST_ROLES = 2,

	PERM_TYPE = 1,
	PERM_KEY = 2,
	PERM_RANGE_END = 3
};

/* an operation that waits for the hash of its password */
typedef struct NewPassword
{
	LogOp op;
	Bytes password;
	bool has_grace; /* password_grace applies */
} NewPassword;

static ReqResult propose_kind(Request *req, LogOpKind kind);
static ErrCode check_new_user(const LogOp *op, Bytes password);
static ErrCode check_new_phc(Bytes password, Bytes phc);
static bool is_admin(const Request *req);
static ReqResult change_own_password(Request *req, const NewPassword *change);
static ReqResult on_login_checked(Request *req, const AuthReply *reply);
static bool has_changed_password_often(Bytes user);
static ReqResult propose_hashed(Request *req, const NewPassword *change);
static ReqResult on_hashed(Request *req, const AuthReply *reply);
static Bytes with_grace(Request *req, Bytes phc);
static ErrCode check_permission(
	const Etcdserverpb__AuthRoleGrantPermissionRequest *m);

static ReqResult serve_auth_status(Request *req);
static ErrCode auth_status_response(Request *req, const StoreVersion *v);
static ReqResult serve_user_get(Request *req);
static ErrCode user_get_response(Request *req, const StoreVersion *v);
static ReqResult serve_user_list(Request *req);
static ErrCode user_list_response(Request *req, const StoreVersion *v);
static ReqResult serve_role_get(Request *req);
static ErrCode role_get_response(Request *req, const StoreVersion *v);
static ReqResult serve_role_list(Request *req);
static ErrCode role_list_response(Request *req, const StoreVersion *v);
static void put_names(Buf *out, unsigned field, const CowTree *tree);
static void put_permission(Buf *out, MemContext *mcx, uint32_t perm_type,
						   const KeyRange *range);

/* ---- on and off ---- */

ReqResult
command_auth_enable(Request *req)
{
	return propose_kind(req, LOGOP_AUTH_ENABLE);
}

ReqResult
command_auth_disable(Request *req)
{
	return propose_kind(req, LOGOP_AUTH_DISABLE);
}

/* Needs no permission, but a bad token is an error, as in all RPCs. */
ReqResult
command_auth_status(Request *req)
{
	return request_read_barrier(req, serve_auth_status);
}

/* ---- users ---- */

/*
 * UserAdd.  hashedPassword is ignored if a password or no_password is given
 * too.  On its own it is rejected, because etcd would ignore it as well.
 *
 * With an empty password the user gets no hash, as in UserChangePassword.
 * Unlike no_password, that lets an administrator set a password later.
 */
ReqResult
command_user_add(Request *req)
{
	Etcdserverpb__AuthUserAddRequest *message = req->message;
	Bytes password = secret_take(req, message->password);
	Bytes phc = secret_take(req, message->hashedpassword);
	LogOp op = {
		.kind = LOGOP_USER_ADD,
		.user.name = bytes_from_cstr(message->name),
		.user.no_password =
			message->options != NULL && message->options->no_password,
	};
	ErrCode error;

	error = request_permit(req, &op);
	if (error == ERR_NONE && phc.len > 0 && password.len == 0 &&
		!op.user.no_password)
		error = ERR_ONLY_HASHED_PASSWORD;
	if (error == ERR_NONE)
		error = check_new_user(&op, password);
	if (error != ERR_NONE)
		return request_fail(req, error);
	if (op.user.no_password || password_is_empty(password))
		return request_propose(req, &op, NULL);
	return propose_hashed(req, &(NewPassword) {.op = op, .password = password});
}

ReqResult
command_user_delete(Request *req)
{
	const Etcdserverpb__AuthUserDeleteRequest *message = req->message;
	LogOp op = {
		.kind = LOGOP_USER_DELETE,
		.user.name = bytes_from_cstr(message->name),
	};

	if (hba_is_external_name(store_pin(), op.user.name))
		op.kind = LOGOP_USER_DELETE_EXTERNAL;
	store_unpin();
	return request_propose(req, &op, NULL);
}

/*
 * UserChangePassword.  An administrator may send a hash in this server's format
 * instead of a password.  If both are empty, the user is left without a
 * password and cannot log in.
 */
ReqResult
command_user_change_password(Request *req)
{
	Etcdserverpb__AuthUserChangePasswordRequest *message = req->message;
	Bytes password = secret_take(req, message->password);
	Bytes phc = secret_take(req, message->hashedpassword);
	LogOp op = {
		.kind = LOGOP_USER_CHANGE_PASSWORD,
		.user.name = bytes_from_cstr(message->name),
	};
	const NewPassword change = {
		.op = op, .password = password, .has_grace = true};
	ErrCode error = request_permit(req, &op);

	if (error == ERR_NONE)
		error = check_new_phc(password, phc);
	if (error != ERR_NONE)
		return request_fail(req, error);
	if (!is_admin(req))
		return change_own_password(req, &change);
	if (password.len > 0)
		return propose_hashed(req, &change);
	op.user.phc = with_grace(req, phc);
	return request_propose(req, &op, NULL);
}

/*
 * ALTER USER ... PASSWORD with a clause that retains or discards the old one.
 */
ReqResult
command_set_password(Request *req, const LogOp *op, Bytes password)
{
	NewPassword change = {
		.op = *op,
		.password = secret_take(
			req, mcx_strndup(req->mcx, password.data, password.len)),
	};
	ErrCode error = request_permit(req, &change.op);

	Assert(logop_changes_password(op) && change.password.len > 0);
	if (error == ERR_NONE)
		error = check_new_user(op, password);
	if (error != ERR_NONE)
		return request_fail(req, error);
	return is_admin(req) ? propose_hashed(req, &change) :
						   change_own_password(req, &change);
}

ReqResult
command_user_grant_role(Request *req)
{
	const Etcdserverpb__AuthUserGrantRoleRequest *message = req->message;
	LogOp op = {
		.kind = LOGOP_USER_GRANT_ROLE,
		.grant.user = bytes_from_cstr(message->user),
		.grant.role = bytes_from_cstr(message->role),
	};

	return request_propose(req, &op, NULL);
}

ReqResult
command_user_revoke_role(Request *req)
{
	const Etcdserverpb__AuthUserRevokeRoleRequest *message = req->message;
	LogOp op = {
		.kind = LOGOP_USER_REVOKE_ROLE,
		.grant.user = bytes_from_cstr(message->name),
		.grant.role = bytes_from_cstr(message->role),
	};

	return request_propose(req, &op, NULL);
}

ReqResult
command_user_get(Request *req)
{
	return request_read_barrier(req, serve_user_get);
}

ReqResult
command_user_list(Request *req)
{
	return request_read_barrier(req, serve_user_list);
}

/* ---- roles ---- */

/* RoleAdd.  The client's permissions are checked before the name. */
ReqResult
command_role_add(Request *req)
{
	const Etcdserverpb__AuthRoleAddRequest *message = req->message;
	LogOp op = {
		.kind = LOGOP_ROLE_ADD,
		.role.name = bytes_from_cstr(message->name),
	};
	ErrCode error = request_permit(req, &op);

	if (error == ERR_NONE && op.role.name.len == 0)
		error = ERR_ROLE_EMPTY;
	if (error == ERR_NONE && op.role.name.len > AUTH_MAX_NAME_BYTES)
		error = ERR_NAME_TOO_LONG;
	if (error != ERR_NONE)
		return request_fail(req, error);
	return request_propose(req, &op, NULL);
}

ReqResult
command_role_delete(Request *req)
{
	const Etcdserverpb__AuthRoleDeleteRequest *message = req->message;
	LogOp op = {
		.kind = LOGOP_ROLE_DELETE,
		.role.name = bytes_from_cstr(message->role),
	};

	return request_propose(req, &op, NULL);
}

/*
 * RoleGrantPermission.  The client is authorized before the permission to be
 * granted is validated.
 */
ReqResult
command_role_grant_permission(Request *req)
{
	const Etcdserverpb__AuthRoleGrantPermissionRequest *message = req->message;
	LogOp op = {
		.kind = LOGOP_ROLE_GRANT_PERMISSION,
		.role.name = bytes_from_cstr(message->name),
	};
	ErrCode error;

	if (message->perm != NULL)
	{
		op.role.perm_type = (uint32_t) message->perm->permtype;
		op.role.range = keyrange_make(pb_bytes(message->perm->key),
									  pb_bytes(message->perm->range_end));
	}
	error = request_permit(req, &op);
	if (error == ERR_NONE)
		error = check_permission(message);
	if (error != ERR_NONE)
		return request_fail(req, error);
	return request_propose(req, &op, NULL);
}

ReqResult
command_role_revoke_permission(Request *req)
{
	const Etcdserverpb__AuthRoleRevokePermissionRequest *message = req->message;
	LogOp op = {
		.kind = LOGOP_ROLE_REVOKE_PERMISSION,
		.role.name = bytes_from_cstr(message->role),
		.role.range =
			keyrange_make(pb_bytes(message->key), pb_bytes(message->range_end)),
	};

	return request_propose(req, &op, NULL);
}

ReqResult
command_role_get(Request *req)
{
	return request_read_barrier(req, serve_role_get);
}

ReqResult
command_role_list(Request *req)
{
	return request_read_barrier(req, serve_role_list);
}

/* ---- changing ---- */

/* Propose an operation that has no fields. */
static ReqResult
propose_kind(Request *req, LogOpKind kind)
{
	LogOp op = {.kind = kind};

	return request_propose(req, &op, NULL);
}

/*
 * Check the lengths of the name and the password, before any time is spent on
 * hashing.
 */
static ErrCode
check_new_user(const LogOp *op, Bytes password)
{
	if (op->user.name.len == 0)
		return ERR_USER_EMPTY;
	if (op->user.name.len > AUTH_MAX_NAME_BYTES)
		return ERR_NAME_TOO_LONG;
	if (!op->user.no_password && password.len > AUTH_MAX_PASSWORD_BYTES)
		return ERR_PASSWORD_TOO_LONG;
	return ERR_NONE;
}

/*
 * Check the password of a user, or the hash that the client has sent instead.
 */
static ErrCode
check_new_phc(Bytes password, Bytes phc)
{
	if (password.len > AUTH_MAX_PASSWORD_BYTES)
		return ERR_PASSWORD_TOO_LONG;
	if (password.len > 0 || phc.len == 0)
		return ERR_NONE;
	if (phc.len >= PASSWORD_PHC_BYTES || !password_phc_is_valid(phc))
		return ERR_BAD_HASHED_PASSWORD;
	return ERR_NONE;
}

static bool
is_admin(const Request *req)
{
	AccessOp need = {.need = NEED_ADMIN};
	ErrCode error = authorize(store_pin(), &req->auth.identity,
							  &(AccessList) {.ops = &need, .n = 1});

	store_unpin();
	return error == ERR_NONE;
}

/*
 * Let a user with the role clav_password change their own password, which
 * requires a recent login.  A hash is not accepted in place of the password,
 * because it would bypass the modules that check new passwords.
 */
static ReqResult
change_own_password(Request *req, const NewPassword *change)
{
	if (change->password.len == 0)
		return request_fail(req, ERR_PERMISSION_DENIED);
	req->handler.state = mcx_memdup(req->mcx, change, sizeof(*change));
	return request_call_service(
		req,
		&(ServiceRequest) {.kind = SERVICE_RECENT_LOGIN,
						   .token = req->protocol.credentials.token},
		on_login_checked);
}

/*
 * Continue change_own_password() once the authenticator has confirmed a recent
 * login.
 */
static ReqResult
on_login_checked(Request *req, const AuthReply *reply)
{
	const NewPassword *change = req->handler.state;

	if (reply->error != ERR_NONE)
		return request_fail(req, reply->error);
	if (has_changed_password_often(change->op.user.name))
		return request_fail(req, ERR_PASSWORD_CHANGED_OFTEN);
	return propose_hashed(req, change);
}

/*
 * A new password starts an epoch of the value keys, and each epoch costs all
 * readers a request for keys (doc/internals/design/memory-encryption.md).
 * Concurrent changes cannot evade the count, because each invalidates the
 * logins before it.  The period extends into the future as well, since a fast
 * clock may have dated a record.
 */
static bool
has_changed_password_often(Bytes user)
{
	const int64_t now_ms = clock_realtime_ms();
	const uint32_t n = permhistory_count_own_passwords(
		store_pin(), user, now_ms - OWN_PASSWORD_PERIOD_MS,
		now_ms + ATTRIBUTION_MAX_SKEW_MS);

	store_unpin();
	return n >= OWN_PASSWORD_MAX_CHANGES;
}

/* Let the authenticator hash the password, and propose the operation. */
static ReqResult
propose_hashed(Request *req, const NewPassword *change)
{
	Assert(req->auth.was_permitted);
	req->handler.state = mcx_memdup(req->mcx, change, sizeof(*change));
	return secret_hash(req, change->op.user.name, change->password, on_hashed);
}

/*
 * The authenticator has hashed or refused a new password: propose the operation
 * with the hash.
 */
static ReqResult
on_hashed(Request *req, const AuthReply *reply)
{
	NewPassword *change = req->handler.state;
	LogOp *op = &change->op;

	Assert(op->kind == LOGOP_USER_ADD || logop_changes_password(op));
	if (reply->error != ERR_NONE)
		return secret_fail_hash(req, reply);
	/* the reply is valid only during this call, which encodes the entry */
	op->user.phc =
		change->has_grace ? with_grace(req, reply->text) : reply->text;
	return request_propose(req, op, NULL);
}

/*
 * Append a deadline to the hash, until which the previous password stays valid
 * (password_grace).  See authstore/passwordpair.h.
 */
static Bytes
with_grace(Request *req, Bytes phc)
{
	if (guc_password_grace == 0 || phc.len == 0)
		return phc;
	return bytes_from_cstr(
		mcx_printf(req->mcx, "%.*s\n%" PRId64, (int) phc.len, phc.data,
				   clock_realtime_ms() / 1000 + guc_password_grace));
}

/*
 * Reject a missing permission or an empty range.  Unknown types are accepted.
 */
static ErrCode
check_permission(const Etcdserverpb__AuthRoleGrantPermissionRequest *m)
{
	KeyRange range;

	if (m->perm == NULL)
		return ERR_PERMISSION_NOT_GIVEN;
	range = keyrange_make(pb_bytes(m->perm->key), pb_bytes(m->perm->range_end));
	if (m->perm->key.len == 0 || keyrange_is_empty(&range))
		return ERR_INVALID_AUTH_MGMT;
	return ERR_NONE;
}

/* ---- reading ---- */

static ReqResult
serve_auth_status(Request *req)
{
	return readpinned_run_need(req, NEED_NOBODY, BYTES_EMPTY,
							   auth_status_response);
}

static ErrCode
auth_status_response(Request *req, const StoreVersion *v)
{
	pbwire_put_uint(&req->response.body, AUTH_STATUS_ENABLED, v->auth_enabled);
	pbwire_put_uint(&req->response.body, AUTH_STATUS_REVISION,
					v->auth_revision);
	return ERR_NONE;
}

/* Serve UserGet after the read barrier.  Users may look up themselves. */
static ReqResult
serve_user_get(Request *req)
{
	const Etcdserverpb__AuthUserGetRequest *message = req->message;

	return readpinned_run_need(req, NEED_SELF_OR_AUDITOR,
							   bytes_from_cstr(message->name),
							   user_get_response);
}

static ErrCode
user_get_response(Request *req, const StoreVersion *v)
{
	const Etcdserverpb__AuthUserGetRequest *message = req->message;
	const UserEntry *user = auth_user(v, bytes_from_cstr(message->name));
	RoleNameCursor cursor;
	Bytes role;

	if (user == NULL)
		return ERR_USER_NOT_FOUND;
	cursor = user_roles(user);
	while (role_names_next(&cursor, &role))
		pbwire_put_bytes_always(&req->response.body, USER_GET_ROLES, role);
	return ERR_NONE;
}

static ReqResult
serve_user_list(Request *req)
{
	return readpinned_run_need(req, NEED_AUDITOR, BYTES_EMPTY,
							   user_list_response);
}

static ErrCode
user_list_response(Request *req, const StoreVersion *v)
{
	put_names(&req->response.body, USER_LIST_USERS, &v->users);
	return ERR_NONE;
}

/*
 * Serve RoleGet after the read barrier.  Users may look up the roles that they
 * have.
 */
static ReqResult
serve_role_get(Request *req)
{
	const Etcdserverpb__AuthRoleGetRequest *message = req->message;

	return readpinned_run_need(req, NEED_ROLE_OR_AUDITOR,
							   bytes_from_cstr(message->role),
							   role_get_response);
}

/* Write the permissions of the role to the response of RoleGet. */
static ErrCode
role_get_response(Request *req, const StoreVersion *v)
{
	const Etcdserverpb__AuthRoleGetRequest *message = req->message;
	Bytes name = bytes_from_cstr(message->role);
	const RoleEntry *role = auth_role(v, name);
	RolePermCursor cursor;
	uint32_t perm_type;
	KeyRange range;

	if (role == NULL)
		return ERR_ROLE_NOT_FOUND;
	if (bytes_equal_cstr(name, AUTH_ROOT_ROLE))
	{
		/* root has all permissions, whatever was granted to the role */
		range = (KeyRange) {.kind = KEYRANGE_FROM, .begin = BYTES_EMPTY};
		put_permission(&req->response.body, req->mcx, PERM_READWRITE, &range);
		return ERR_NONE;
	}
	role_perms_begin(role, &cursor);
	while (role_perms_next(&cursor, &perm_type, &range))
		put_permission(&req->response.body, req->mcx, perm_type, &range);
	return ERR_NONE;
}

static ReqResult
serve_role_list(Request *req)
{
	return readpinned_run_need(req, NEED_AUDITOR, BYTES_EMPTY,
							   role_list_response);
}

static ErrCode
role_list_response(Request *req, const StoreVersion *v)
{
	put_names(&req->response.body, ROLE_LIST_ROLES, &v->roles);
	return ERR_NONE;
}

/* Write the keys of the tree, which are the names, in byte order. */
static void
put_names(Buf *out, unsigned field, const CowTree *tree)
{
	CowCursor cursor;
	const CowItem *item;

	for (item = cowtree_seek(tree, &cursor, BYTES_EMPTY); item != NULL;
		 item = cowtree_next(&cursor))
		pbwire_put_bytes_always(out, field, cowitem_key(item));
}

static void
put_permission(Buf *out, MemContext *mcx, uint32_t perm_type,
			   const KeyRange *range)
{
	Buf message;

	buf_init(&message, mcx);
	pbwire_put_int(&message, PERM_TYPE, (int32_t) perm_type);
	pbwire_put_bytes(&message, PERM_KEY, range->begin);
	pbwire_put_bytes(&message, PERM_RANGE_END, keyrange_wire_end(range));
	pbwire_put_bytes_always(out, ROLE_GET_PERM, buf_bytes(&message));
}
