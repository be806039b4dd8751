/*
 * authenticate.c
 *    Authenticate: checks a name and a password, and returns a token.
 *
 *  command_authenticate  ignores the client's token and certificate
 *    |  read barrier: another member may have changed the password
 *  send_login            checks that authentication is on
 *    |  the authenticator hashes the password, and makes the token known to all
 *    |  members (authn/authenticator/authenticator.c)
 *  on_reply              responds with the token, or with one error for an
 *                        unknown user, a user without a password and a wrong
 *                        password
 */
#include "server.h"

/* libraries */
#include "etcdserverpb.pb-c.h"

/* lib and utils */
#include "lib/pbwire.h"

/* this layer and below */
#include "authn/hba/hba_check.h"
#include "authstore/authstore.h"
#include "authstore/usage.h"
#include "authz/denials.h"
#include "command/command.h"
#include "request/activity.h"
#include "request/handler.h"
#include "secret.h"
#include "storage/ipc/control.h"

#define RESPONSE_TOKEN 2

typedef struct Login
{
	Bytes name;
	Bytes password;
	Bytes loggable_name;
} Login;

static ReqResult send_login(Request *req);
static ErrCode check_login(Request *req, const StoreVersion *v);
static ReqResult on_reply(Request *req, const AuthReply *reply);

/* Authenticate.  The read barrier makes the login see the newest password. */
ReqResult
command_authenticate(Request *req)
{
	Etcdserverpb__AuthenticateRequest *message = req->message;
	Login *login = mcx_alloc0(req->mcx, sizeof(*login));

	login->name = bytes_from_cstr(message->name);
	login->password = secret_take(req, message->password);
	login->loggable_name = usage_loggable_name(store_pin(), login->name);
	store_unpin();
	req->audit.login_name = mcx_strndup(req->mcx, login->loggable_name.data,
										login->loggable_name.len);
	req->handler.state = login;
	return request_read_barrier(req, send_login);
}

/* Send name and password to the authenticator, and wipe the password here. */
static ReqResult
send_login(Request *req)
{
	Login *login = req->handler.state;
	ErrCode error = check_login(req, store_pin());
	ServiceRequest service = {.kind = SERVICE_LOGIN};
	ReqResult result;

	store_unpin();
	/* only now, because check_login() may have dropped the name */
	service.password = (PasswordRequest) {login->name, login->password};
	result = error == ERR_NONE ? request_call_service(req, &service, on_reply) :
								 request_fail(req, error);
	secret_forget(login->password);
	return result;
}

/*
 * The checks of a login that need no authenticator: is authentication on, and
 * do name and password fit into a service call?  A name that is too long
 * becomes empty, so that the login fails like that of any unknown user.
 */
static ErrCode
check_login(Request *req, const StoreVersion *v)
{
	Login *login = req->handler.state;
	AccessList access;
	ErrCode error;

	required_init(&access, req->mcx);
	required_add(&access, NEED_NOBODY);
	error = request_authorize(req, v, &access);
	if (error != ERR_NONE)
		return error;
	if (!store_authenticates(v))
		return ERR_AUTH_NOT_ENABLED;
	/* a module may accept a token as password or as user name */
	if (hba_uses_method(HBA_MODULE))
		return login->name.len + login->password.len <= SERVICE_MAX_BYTES ?
				   ERR_NONE :
				   ERR_PASSWORD_TOO_LONG;
	if (login->password.len > AUTH_MAX_PASSWORD_BYTES)
		return ERR_PASSWORD_TOO_LONG;
	if (login->name.len > AUTH_MAX_NAME_BYTES)
		login->name.len = 0;
	return ERR_NONE;
}

/*
 * Respond with the token or the error.  The authenticator has written the audit
 * event and the log line.
 */
static ReqResult
on_reply(Request *req, const AuthReply *reply)
{
	const Login *login = req->handler.state;

	if (reply->error != ERR_NONE)
	{
		/* with this error, etcd's clients go on without a token */
		const bool is_enforced = reply->error != ERR_AUTH_FAILED ||
								 req->auth.is_always_enforced ||
								 !atomic_load(&store_status()->auth_permissive);
		Cursor sources = cursor_make(reply->text);
		PolicySource reason;

		if (!policy_next_source(&sources, &reason))
			reason = (PolicySource) {0};
		denials_note(&(DenialCause) {.rpc = (uint16_t) req->rpc->id,
									 .user = login->loggable_name,
									 .source = reason,
									 .error = reply->error,
									 .is_enforced = is_enforced});
		return request_fail(req,
							is_enforced ? reply->error : ERR_AUTH_NOT_ENABLED);
	}
	counter_add(COUNTER_LOGINS, 1);
	activity_show_user(reply->identity.user);
	req->stats.login_user = mcx_bytes_dup(req->mcx, reply->identity.user);
	req->response.header_revision = reply->revision;
	pbwire_put_bytes(&req->response.body, RESPONSE_TOKEN, reply->text);
	return REQ_DONE;
}
