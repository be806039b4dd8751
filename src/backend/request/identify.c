/*
 * identify.c
 *    Finds out which user sends a request, and whether that user is permitted.
 *
 *  dispatch --> request_identify --> handler --> request_authorize
 *                  |        ^
 *                  v        | on_token
 *                authenticator, if the connection has not shown this token before
 *
 * A request that only reads does not wait for the authenticator if its token is
 * in shared memory (a hit).  The authenticator then gets the token in the
 * background, to record the session authorization and the use of the token.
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
#include "utils/elog.h"

/* this layer and below */
#include "audit.h"
#include "authbarrier.h"
#include "authn/hba/hba_check.h"
#include "authn/sessionauth.h"
#include "authn/sessiontoken.h"
#include "authstore/revokedtoken.h"
#include "authstore/simpletoken.h"
#include "request/activity.h"
#include "request/handler.h"
#include "request/identify.h"
#include "request/lifecycle.h"
#include "request/request_internal.h"
#include "request/usagereport.h"
#include "servicecall.h"
#include "state/watch/watch.h"
#include "storage/ipc/control.h"

/* a request with a token of this length still fits into a mailbox */
#define MAX_TOKEN_BYTES (32 * 1024)

/* NULL: no callbacks are registered; a process has only one connection */
static const IdentityOps *identity_ops;

/* requests to the authenticator that hits have caused, without a reply yet */
static uint32_t nunreported;

static void follow_roles(void);
static bool is_in_group(const Identity *identity, const void *group);
static bool fails_rules(const Identity *identity, const void *unused);
static ServiceRequest make_check(const Credentials *credentials);
static void check_in_background(const Credentials *credentials);
static bool look_up(Request *req, const StoreVersion *v);
static bool look_up_shared(Request *req);
static void on_hit_checked(Request *none, const ServiceRequest *service,
						   const AuthReply *reply);
static void on_token(Request *req, const ServiceRequest *service,
					 const AuthReply *reply);
static ErrCode identity_error(Request *req, const StoreVersion *v);
static MemContext *name_context(Request *req);
static void keep_identity(Request *req, MemContext *mcx,
						  const Identity *identity);

/* ---- before the handler ---- */

/*
 * An error is kept in req->auth.identity_error; request_authorize() reports it.
 */
ReqResult
request_identify(Request *req, ReqEventFn then)
{
	const Credentials *credentials = &req->protocol.credentials;
	ServiceRequest service;
	bool is_known;

	Assert(then != NULL && req->state != REQ_FINISHED);
	if (req->state == REQ_RECEIVED)
		request_move(req, REQ_IDENTIFYING);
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
	if (is_known || look_up_shared(req))
		return then(req);
	if (credentials_text(credentials).len > MAX_TOKEN_BYTES)
	{
		elog_info("a token is refused: it has more than %d bytes",
				  MAX_TOKEN_BYTES);
		req->auth.identity_error = ERR_INVALID_AUTH_TOKEN;
		return then(req);
	}
	service = make_check(credentials);
	if (credentials->has_token &&
		req->auth_barrier.state == AUTHBARRIER_TENTATIVE)
		service.kind = SERVICE_TOKEN_IF_KNOWN;
	req->wait.on_completion = NULL;
	req->auth.on_identified = then;
	(void) servicecall_start(req, &service, on_token);
	if (request_is_permitted(req))
		request_move(req, REQ_WAITING);
	return REQ_PENDING;
}

void
request_act_as(Request *req, const Identity *identity)
{
	request_move(req, REQ_IDENTIFYING);
	req->auth.identity = identity_copy(req->mcx, identity);
}

void
request_renew_credentials(const Credentials *credentials)
{
	if (credentials->has_token && identity_needs_check(credentials) &&
		!servicecall_is_backlogged())
		check_in_background(credentials);
}

void
identify_on_revocations(void)
{
	uint64_t revoked = sessionauth_take_revoked();

	for (uint32_t slot = 0; revoked != 0 && slot < SESSIONAUTH_TOKENS; slot++)
	{
		if ((revoked >> slot & 1) != 0)
			sessiontoken_revoke(slot, request_stream_end_token);
	}
	for (TokenGroup group = 0; group < TOKEN_GROUPS; group++)
	{
		if ((revoked & SESSIONAUTH_GROUP_BIT(group)) != 0)
			request_stream_end_tokens_if(is_in_group, &group);
	}
	follow_roles();
}

/*
 * The authenticator applies the rules only to session authorizations.  A
 * provisional or evicted token has none.
 */
void
requests_apply_rules(void)
{
	request_stream_end_tokens_if(fails_rules, NULL);
}

bool
requests_have_unreported_use(void)
{
	return nunreported > 0 || usagereport_is_pending();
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
	if (unlikely(identity_ops != NULL) &&
		req->auth.identity_error == ERR_NONE &&
		(req->rpc->flags & RPC_FLAG_OPEN) == 0)
		error = identity_ops->decided(v, &req->auth.identity, error);
	if (unlikely(unenforced != ERR_NONE) && error == ERR_NONE)
	{
		counter_add(COUNTER_UNENFORCED, 1);
		error = audit_unenforced(req, v, access, unenforced);
	}
	error = audit_decision(req, v, access, error);
	if (error != ERR_NONE)
	{
		counter_add(COUNTER_DENIED, 1);
		return error;
	}
	usagereport_note(v, &req->auth.identity, access);
	req->auth.was_permitted = true;
	if (req->state == REQ_IDENTIFYING || req->state == REQ_BARRIER)
		request_move(req, REQ_PERMITTED);
	return ERR_NONE;
}

ErrCode
request_recheck(Request *req, const StoreVersion *v, const KeyRange *range,
				uint64_t since)
{
	AccessOp read = {.need = NEED_READ, .range = *range};
	ErrCode error;

	Assert(request_is_permitted(req));
	/* authorize() refuses it too, but this error makes a client log in again */
	if (simpletoken_is_revoked(v, req->auth.identity.login_index) ||
		revokedtoken_contains(v, &req->auth.identity))
		return ERR_TOKEN_REVOKED;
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
		return error;
	usagereport_note(v, &req->auth.identity, access);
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

/* A change of roles may change the HBA rule of a user. */
static void
follow_roles(void)
{
	static uint64_t seen_revision;
	uint64_t revision;

	if (!hba_uses_roles())
		return;
	revision = store_pin()->auth_revision;
	store_unpin();
	if (revision == seen_revision)
		return;
	seen_revision = revision;
	requests_apply_rules();
}

static bool
is_in_group(const Identity *identity, const void *group)
{
	return sessionauth_is_in_group(identity, *(const TokenGroup *) group);
}

static bool
fails_rules(const Identity *identity, const void *unused)
{
	return !identity_passes_rules(identity);
}

/* The request to the authenticator, which borrows from the credentials. */
static ServiceRequest
make_check(const Credentials *credentials)
{
	ServiceRequest service = {
		.kind =
			credentials->has_token ? SERVICE_TOKEN : SERVICE_CONNECTION_USER,
		.check.credential = credentials_text(credentials),
	};

	sessiontoken_assign(credentials, &service.check, request_stream_end_token);
	return service;
}

static void
check_in_background(const Credentials *credentials)
{
	const ServiceRequest service = make_check(credentials);

	(void) servicecall_start(NULL, &service, on_token);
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
		req->auth.identity_error = ERR_INVALID_AUTH_TOKEN;
	return req->auth.identity_error;
}

/*
 * Find the identity in what this process knows.  Returns false if the
 * authenticator must check the token first.  A stream whose token has become
 * invalid keeps its identity, because its running watches go on with it
 * (request_recheck()).
 */
static bool
look_up(Request *req, const StoreVersion *v)
{
	MemContext *mcx = name_context(req);
	Identity identity;
	ErrCode error;
	bool is_due;
	bool is_known = identity_resolve(v, &req->protocol.credentials, mcx,
									 &identity, &error, &is_due);

	/*
	 * The authenticator may revoke the token only after its eviction, and
	 * requests_apply_rules() may have run already.  If this backend has old
	 * rules, that call is still to come.
	 */
	if (is_known && req->stream.is_lasting &&
		req->protocol.credentials.has_token && identity.kind != IDENTITY_NONE &&
		hba_is_up_to_date() && !identity_passes_rules(&identity))
		error = ERR_INVALID_AUTH_TOKEN;
	req->auth.was_off = !store_authenticates(v);
	if (is_known)
		req->auth.identity_error = error;
	if (is_known && error == ERR_NONE)
		keep_identity(req, mcx, &identity);
	else if (mcx != req->mcx)
		mcx_destroy(mcx);
	/* renew the token in the background, because its use prolongs its life */
	if (is_due)
		check_in_background(&req->protocol.credentials);
	return is_known;
}

/* Returns true on a hit: the request has its identity and may go on. */
static bool
look_up_shared(Request *req)
{
	const Credentials *credentials = &req->protocol.credentials;
	MemContext *mcx;
	Identity identity;
	bool is_hit;

	if (!req->auth.only_reads || !credentials->has_token ||
		!sessiontoken_may_hit(credentials))
		return false;
	mcx = name_context(req);
	is_hit = identity_resolve_shared(store_pin(), credentials->token, mcx,
									 &identity);
	store_unpin();
	if (!is_hit)
	{
		if (mcx != req->mcx)
			mcx_destroy(mcx);
		return false;
	}
	req->auth.identity_error = ERR_NONE;
	keep_identity(req, mcx, &identity);
	if (sessiontoken_begin_hit(credentials, &identity,
							   request_stream_end_token))
	{
		const ServiceRequest service = make_check(credentials);

		counter_add(COUNTER_TOKEN_CACHE_HITS, 1);
		nunreported++;
		(void) servicecall_start(NULL, &service, on_hit_checked);
	}
	return true;
}

/* The authenticator has checked the token of a hit, or has died. */
static void
on_hit_checked(Request *none, const ServiceRequest *service,
			   const AuthReply *reply)
{
	nunreported--;
	on_token(NULL, service, reply);
	sessiontoken_end_hit(&service->check, reply->error == ERR_NONE,
						 request_stream_end_token);
}

/*
 * Keep the authenticator's reply about a token, and continue the request that
 * waits for it, if there is one.
 */
static void
on_token(Request *req, const ServiceRequest *service, const AuthReply *reply)
{
	const Credentials credentials = credentials_make(
		service->kind != SERVICE_CONNECTION_USER, service->check.credential);
	bool is_invalid;

	/*
	 * ERR_NOT_CHECKED: the authenticator has died or this member lags; it says
	 * nothing about the token
	 */
	is_invalid = reply->error != ERR_NOT_CHECKED &&
				 sessiontoken_keep(&service->check, reply);
	if (req != NULL)
	{
		req->auth.identity_error = reply->error;
		if (reply->error == ERR_NONE)
		{
			if (!look_up(req, store_pin()))
				req->auth.identity_error = ERR_INVALID_AUTH_TOKEN;
			store_unpin();
		}
		else
		{
			/* a stream uses one buffer for all its messages */
			req->auth.refusal.mcx = req->mcx;
			req->auth.refusal.len = 0;
			buf_append(&req->auth.refusal, reply->text.data, reply->text.len);
		}
		request_settle(req, req->auth.on_identified(req));
	}
	/* last, because req may be one of the streams that this call ends */
	if (is_invalid)
		request_stream_end_token(&credentials);
}

/*
 * Memory for the name in an identity.  A stream looks it up for each message,
 * so that the old name must be freed.
 */
static MemContext *
name_context(Request *req)
{
	return request_is_stream(req) ? mcx_create(req->mcx, "identity") : req->mcx;
}

/*
 * Replace the request's identity by one that is allocated in mcx.  If that is a
 * context of its own, the request takes it over.
 */
static void
keep_identity(Request *req, MemContext *mcx, const Identity *identity)
{
	if (mcx != req->mcx)
	{
		mcx_destroy(req->auth.identity_mcx);
		req->auth.identity_mcx = mcx;
	}
	req->auth.identity = *identity;
	activity_show_user(identity->user);
}
