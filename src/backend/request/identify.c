/*
 * identify.c
 *    Finds out which user sends a request, and whether that user is permitted.
 *
 *  dispatch --> request_identify --> handler --> request_authorize
 *                  |        ^
 *                  v        | identify_end_wait
 *                the check of a credential that is in doubt
 *
 * A request holds its credential (authn/sessiontoken.h) until it ends.
 * follow_request() in lifecycle.c acts on each change of its state.
 *
 * The identity is known before the handler runs.  A bad token does not end the
 * request at once, because etcd checks the fields of a message first: the error
 * is kept, and request_authorize() returns it.
 *
 * While authentication is off, a request has no user.  If authentication has
 * been turned on before request_authorize() is called (a read barrier lies in
 * between), the credentials are looked up again.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/guc.h"
#include "utils/limitlog.h"

/* this layer and below */
#include "audit.h"
#include "auditsend.h"
#include "authbarrier.h"
#include "authn/sessiontoken.h"
#include "authstore/authstore.h"
#include "request/activity.h"
#include "request/handler.h"
#include "request/identify.h"
#include "request/lifecycle.h"
#include "request/pending.h"
#include "request/request_internal.h"
#include "request/rpcstats.h"
#include "request/usagereport.h"
#include "state/watch/watch.h"
#include "storage/ipc/control.h"

/* NULL: no callbacks are registered; a process has only one connection */
static const IdentityOps *identity_ops;
static bool was_any_permitted;

static ReqResult identify_again(Request *req);
static bool look_up(Request *req, const StoreVersion *v);
static bool may_start(const Request *req, CredentialState state);
static void set_result(Request *req, ErrCode error);
static ErrCode identity_error(Request *req, const StoreVersion *v);

/* ---- before the handler ---- */

/*
 * An error is kept in req->auth.identity_error; request_authorize() reports it.
 */
ReqResult
request_identify(Request *req, ReqEventFn then)
{
	const Credentials *credentials = &req->protocol.credentials;
	bool is_known;

	Assert(then != NULL && req->state != REQ_FINISHED);
	if (req->state == REQ_RECEIVED)
		request_move(req, REQ_IDENTIFYING);
	req->auth.on_identified = then;
	if (auditsend_throttle(req, identify_again))
		return REQ_PENDING;
	if ((req->rpc->flags & RPC_FLAG_OPEN) != 0)
		return then(req);
	if (!credentials->has_token && credentials->common_name.len == 0)
	{
		/*
		 * a client without a user, or a request that the server has made itself
		 */
		activity_show_user(req->auth.identity.user);
		return then(req);
	}
	is_known = look_up(req, store_pin());
	store_unpin();
	if (is_known && req->auth.identity_error == ERR_TOKEN_REVOKED)
		return request_fail(req, ERR_TOKEN_REVOKED);
	if (is_known)
		return then(req);
	sessiontoken_check(req->auth.token,
					   req->auth_barrier.state == AUTHBARRIER_TENTATIVE);
	req->wait.on_completion = NULL;
	req->auth.caller = (PendingCaller) {.req = req};
	pending_add_service_call(&req->auth.caller, guc_request_timeout_ms());
	if (request_is_permitted(req))
		request_move(req, REQ_WAITING);
	return REQ_PENDING;
}

/* Report a use of the token, for a session that is idle. */
void
request_renew_credentials(const Credentials *credentials)
{
	SessionToken *token;

	if (credentials->token.len == 0 ||
		credentials->token.len > SESSIONTOKEN_MAX_BYTES)
		return;
	token = sessiontoken_acquire(credentials);
	sessiontoken_note_use(token);
	sessiontoken_release(token);
}

/* The request is in its credential's list exactly while it holds it. */
void
identify_set_token(Request *req, SessionToken *token)
{
	if (req->auth.token != NULL)
		LIST_REMOVE(req, auth.token_link);
	sessiontoken_release(req->auth.token);
	req->auth.token = token;
	req->auth.identity = (Identity) {.kind = IDENTITY_NONE};
	if (token != NULL)
		LIST_INSERT_HEAD(&token->requests, req, auth.token_link);
}

/* Every request is authorized again before it has a further effect. */
bool
identify_move_to_successor(Request *req)
{
	const bool had_identity = req->auth.identity.kind != IDENTITY_NONE;
	SessionToken *token = req->auth.token;

	if (token->successor == NULL)
		return false;
	while (token->successor != NULL)
		token = token->successor;
	identify_set_token(req, sessiontoken_retain(token));
	if (had_identity)
	{
		req->auth.identity = token->identity;
		pending_update_identity(req);
		watch_recheck_now();
		watch_go_on(req->handler.state);
	}
	return true;
}

/* Continue a request that waits in request_identify(), if it has its result. */
void
identify_end_wait(Request *req, CredentialState state)
{
	const SessionToken *token = req->auth.token;

	if (!may_start(req, state) && state != CREDENTIAL_WITHDRAWN &&
		sessiontoken_is_checking(token))
		return;
	pending_forget(req);
	if (token->error == ERR_TOKEN_REVOKED)
	{
		request_settle(req, identify_again(req));
		return;
	}
	if (may_start(req, state))
		set_result(req, ERR_NONE);
	else
	{
		/* a stream uses one buffer for all its messages */
		req->auth.refusal.mcx = req->mcx;
		req->auth.refusal.len = 0;
		if (token->error != ERR_NONE)
			buf_append(&req->auth.refusal, token->sources.data,
					   token->sources.len);
		set_result(req, token->error != ERR_NONE ? token->error :
												   ERR_INVALID_AUTH_TOKEN);
	}
	/* the watches of the stream may have paused meanwhile */
	if (identify_is_lasting(req))
		watch_go_on(req->handler.state);
	request_settle(req, req->auth.on_identified(req));
}

/* Is this a running stream, or a lock or campaign that may wait forever? */
bool
identify_is_lasting(const Request *req)
{
	return req->auth.was_permitted &&
		   req->auth.identity.kind != IDENTITY_NONE &&
		   (request_is_stream(req) ||
			(req->rpc->flags & RPC_FLAG_ENDLESS) != 0);
}

bool
requests_have_unreported_use(void)
{
	return sessiontoken_has_checks() || usagereport_is_pending();
}

/* ---- for handlers ---- */

/* Each decision also goes to the audit. */
ErrCode
request_authorize(Request *req, const StoreVersion *v, const AccessList *access)
{
	ErrCode error = identity_error(req, v);
	ErrCode unenforced = ERR_NONE;

	Assert(req->state != REQ_RECEIVED);
	if (error == ERR_NONE)
		error = authorize(v, &req->auth.identity, access);
	if (unlikely(error != ERR_NONE) && !req->auth.is_always_enforced &&
		authorize_is_unenforced(v, access, error))
	{
		unenforced = error;
		error = ERR_NONE;
	}
	error = authbarrier_decision(req, v, access, error);
	if (req->auth_barrier.state == AUTHBARRIER_WANTED)
		return error;
	/* a login finds its user later */
	if ((req->rpc->flags & RPC_FLAG_OPEN) == 0)
		rpcstats_identified(req);
	if (unlikely(identity_ops != NULL) &&
		req->auth.identity_error == ERR_NONE &&
		(req->rpc->flags & RPC_FLAG_OPEN) == 0)
		error = identity_ops->decided(v, &req->auth.identity, error);
	if (unlikely(unenforced != ERR_NONE) && error == ERR_NONE &&
		!req->auth.was_unenforced)
	{
		req->auth.was_unenforced = !request_is_stream(req);
		counter_add(COUNTER_UNENFORCED, 1);
		audit_unenforced(req, v, access, unenforced);
	}
	error = audit_decision(req, v, access, error);
	if (error != ERR_NONE)
	{
		counter_add(COUNTER_DENIED, 1);
		return error;
	}
	usagereport_note(v, &req->auth.identity, access);
	req->auth.was_permitted = true;
	was_any_permitted |= (req->rpc->flags & RPC_FLAG_OPEN) == 0;
	if (req->state == REQ_IDENTIFYING || req->state == REQ_BARRIER)
		request_move(req, REQ_PERMITTED);
	return ERR_NONE;
}

/* The request may still be running, or may have failed later. */
bool
requests_any_permitted(void)
{
	return was_any_permitted;
}

ErrCode
request_recheck(Request *req, const StoreVersion *v, const KeyRange *range,
				uint64_t since)
{
	AccessOp read = {.need = NEED_READ, .range = *range};
	ErrCode error;

	Assert(request_is_permitted(req));
	error =
		request_recheck_access(req, v, &(AccessList) {.ops = &read, .n = 1});
	if (error == ERR_NONE && !v->auth_permissive &&
		!authorize_read_since(v, since, &req->auth.identity, range))
		error = ERR_PERMISSION_DENIED;
	return error;
}

/* A watch that runs is a use of its keys. */
ErrCode
request_recheck_access(Request *req, const StoreVersion *v,
					   const AccessList *access)
{
	ErrCode error = ERR_NONE;

	/* authorize() checks that a user still exists and has the same password */
	if (req->auth.identity.kind == IDENTITY_NONE)
		error = identity_error(req, v);
	if (error == ERR_NONE)
		error = authorize(v, &req->auth.identity, access);
	if (error != ERR_NONE && !authorize_is_unenforced(v, access, error))
		return identify_is_lasting(req) &&
					   sessiontoken_state(req->auth.token) ==
						   CREDENTIAL_WITHDRAWN ?
				   ERR_TOKEN_REVOKED :
				   error;
	usagereport_note(v, &req->auth.identity, access);
	if (request_audit_is_due(req))
		request_repeat_audit(req, access);
	request_schedule_recheck(req, v);
	return ERR_NONE;
}

/* Without a leader no entry revokes a role that has ended, so a timer must. */
void
request_schedule_recheck(const Request *req, const StoreVersion *v)
{
	const UserEntry *user = auth_user(v, req->auth.identity.user);

	if (!store_authenticates(v))
		return;
	watch_recheck_by(clock_realtime_ms() + USAGEREPORT_WATCH_MS);
	for (uint32_t i = 0;
		 user != NULL && user->first_end_s != 0 && i < user->nroles; i++)
	{
		const int64_t end_ms = user_role_until_s(user, i) * 1000;

		if (end_ms > 0)
			watch_recheck_by(end_ms);
	}
}

void
requests_report_identity(const IdentityOps *ops)
{
	identity_ops = ops;
}

/* ---- static ---- */

/* Repeat the last request_identify() after a wait. */
static ReqResult
identify_again(Request *req)
{
	return request_identify(req, req->auth.on_identified);
}

/*
 * Find the identity in what this process knows.  Returns false if the
 * authenticator must check the credential first.
 */
static bool
look_up(Request *req, const StoreVersion *v)
{
	Credentials credentials = req->protocol.credentials;
	CredentialState state;
	size_t len;

	/* some clients send an empty token after a login in vain */
	if (credentials.token.len == 0 && !v->auth_enabled)
		credentials.has_token = false;
	len = credentials_text(&credentials).len;
	req->auth.was_off = !store_authenticates(v);
	if (req->auth.was_off || len == 0 || len > SESSIONTOKEN_MAX_BYTES)
	{
		if (!req->auth.was_off && len > 0)
			limitlog_report(LIMIT_TOKEN_BYTES);
		identify_set_token(req, NULL);
		set_result(req, credentials.has_token && !req->auth.was_off ?
							ERR_INVALID_AUTH_TOKEN :
							ERR_NONE);
		return true;
	}
	if (!identify_is_lasting(req))
		identify_set_token(req, sessiontoken_acquire(&credentials));
	else
		(void) identify_move_to_successor(req);
	state = sessiontoken_state(req->auth.token);
	if (state == CREDENTIAL_WITHDRAWN)
		set_result(req, identify_is_lasting(req) ? ERR_TOKEN_REVOKED :
												   ERR_INVALID_AUTH_TOKEN);
	else if (may_start(req, state))
		set_result(req, ERR_NONE);
	else
		return false;
	return true;
}

/*
 * May a request, or the next message of a stream, start in this state?  An open
 * keepalive stream outlives its token like a watch, because many clients would
 * otherwise lose their leases.  Some open a stream for each keepalive, so a JWT
 * also stays good for that on the connection where it was accepted.
 */
static bool
may_start(const Request *req, CredentialState state)
{
	return state == CREDENTIAL_VALID ||
		   (state == CREDENTIAL_EXPIRED &&
			(identify_is_lasting(req) ||
			 req->auth.token->auth.jwt_key_id != 0) &&
			req->rpc->id == RPC_LEASE_LEASE_KEEP_ALIVE);
}

/*
 * Give the request the identity of its credential, or an error.  A stream keeps
 * its identity after an error, because its running watches continue.
 */
static void
set_result(Request *req, ErrCode error)
{
	req->auth.identity_error = error;
	if (error == ERR_NONE && req->auth.token != NULL)
	{
		req->auth.identity = req->auth.token->identity;
		sessiontoken_note_use(req->auth.token);
	}
	else if (!identify_is_lasting(req))
		identify_set_token(req, NULL);
	if (error == ERR_NONE)
		activity_show_user(req->auth.identity.user);
}

/*
 * Returns the error of the credentials, or ERR_NONE.  An identity that was
 * found once is kept; authorize() checks that its user still exists.
 */
static ErrCode
identity_error(Request *req, const StoreVersion *v)
{
	/* no login gives a token while authentication is off */
	if (req->auth.was_off && store_authenticates(v) && !look_up(req, v))
		set_result(req, ERR_INVALID_AUTH_TOKEN);
	return req->auth.identity_error;
}
