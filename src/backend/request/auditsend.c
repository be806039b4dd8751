/*
 * auditsend.c
 *    Sends the audit events of this connection to the authenticator.
 *
 * Waiting events are sent in batches, and are acknowledged in the same order.
 * With audit_required, the authenticator acknowledges a batch when the modules
 * have recorded it.  Otherwise it does so when it has queued the batch, so the
 * events survive this process.  Until then nothing else of their requests
 * leaves the backend (request_awaits_audit()).
 *
 * A credential that needs no Authenticate call gets a login event at its first
 * use.  That event leads each batch of the credential until one succeeds, so no
 * request counts as audited without it.
 *
 * No request waits for the result of a write, so a result that is alone in the
 * queue is held for up to HOLD_MS, and travels with the next event.  A client
 * with one write in flight then needs one round trip for each instead of two.
 * The process loses that result if it ends abruptly, so no hold begins where
 * that is likely (may_hold()).  If memory runs short during a hold, the result
 * is as exposed as that of a write whose reply has not arrived yet.
 *
 * The events of canceled requests stay in the queue, so the queue needs a limit
 * of its own.  At MAX_EVENTS, new requests wait before their handlers run.  If
 * the audit is failing, they do not wait, and their events fail at once.
 */
#include "server.h"

/* system */
#include <sys/queue.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/guc.h"

/* this layer and below */
#include "auditjson.h"
#include "auditsend.h"
#include "authn/connauth.h"
#include "authn/sessiontoken.h"
#include "common/modulewire.h"
#include "request/handler.h"
#include "request/lifecycle.h"
#include "request/pending.h"
#include "request/ratelimit.h"
#include "request/withdrawal.h"
#include "servicecall.h"
#include "storage/ipc/control.h"
#include "storage/ipc/workmem.h"

#define MAX_EVENTS 1000
/* the events of one request to the authenticator, with their heads */
#define BATCH_BYTES (MODULE_AUDIT_MAX_BYTES / 2)
#define THROTTLE_TIMEOUT_MS 60000
#define HOLD_MS 100

typedef struct AuditEvent
{
	TAILQ_ENTRY(AuditEvent) link;
	Request *req;		 /* NULL: no request waits for it */
	SessionToken *token; /* a reference; NULL: it has no user */
	Buf text;
	bool is_result; /* the last event of a write's result */
} AuditEvent;

/* events that are not yet acknowledged, oldest first */
static TAILQ_HEAD(EventQueue, AuditEvent) events =
	TAILQ_HEAD_INITIALIZER(events);
static uint32_t nevents;
/* the first nsent events are with the authenticator */
static uint32_t nsent;
static bool has_sent_login; /* that of their credential precedes them */

/* When to send the only event, which is a result.  -1: nothing is held. */
static int64_t held_until_ms = -1;
static bool is_hold_allowed;

/* writes whose result is unknown, or is not yet acknowledged */
static uint32_t nresults;

/* requests that wait for the backlog to shrink, oldest first */
static TAILQ_HEAD(, Request) throttled = TAILQ_HEAD_INITIALIZER(throttled);

static const AuditOps *ops;

static bool enqueue(Request *req, SessionToken *token, Bytes text);
static void send_or_hold(void);
static bool may_hold(void);
static void send_events(void);
static bool put_login(Buf *out, const SessionToken *token);
static const char *due_login_method(const SessionToken *token);
static const ConnectionLogin *connection_login(void);
static void on_reply(Request *none, const ServiceRequest *service,
					 const AuthReply *reply);
static void finish_first(ErrCode error);
static void note_failure(Request *req);
static bool has_backlog(void);
static void resume_throttled(void);
static void count_results(int change);

/* Install the callbacks, which must stay valid. */
void
auditsend_init(const AuditOps *callbacks)
{
	ops = callbacks;
}

/* Health checks have no events, and other clients may wait for a cleanup. */
bool
auditsend_throttle(Request *req, ReqEventFn resume)
{
	if (likely(!has_backlog()) || req->protocol.must_arrive ||
		((req->rpc->flags & RPC_FLAG_OPEN) != 0 &&
		 req->rpc->id != RPC_AUTH_AUTHENTICATE))
		return false;
	/* a stream is still in the list if its previous message has timed out */
	if (req->audit.resume == NULL)
		TAILQ_INSERT_TAIL(&throttled, req, audit.link);
	req->wait.on_completion = NULL;
	req->audit.resume = resume;
	req->audit.caller = (PendingCaller) {.req = req};
	pending_add_service_call(&req->audit.caller, THROTTLE_TIMEOUT_MS);
	return true;
}

/* The request waits for the events from now on. */
void
auditsend_add(Request *req, Bytes text)
{
	ratelimit_charge(req, text.len);
	if (!enqueue(req, req->auth.token, text))
		note_failure(req);
}

/* Keep the process alive for the result, or have it counted as lost. */
void
auditsend_expect_result(void)
{
	count_results(1);
}

/* No request waits for a result, because a failure could not undo the write. */
void
auditsend_add_result(SessionToken *token, Bytes text)
{
	Assert(nresults > 0 && text.len > 0);
	if (!enqueue(NULL, token, text))
		count_results(-1);
}

/* The request's events stay in the queue. */
void
auditsend_forget(Request *req)
{
	if (req->audit.resume != NULL)
		TAILQ_REMOVE(&throttled, req, audit.link);
	/* the request's events are among the newest, behind any backlog */
	for (AuditEvent *event = TAILQ_LAST(&events, EventQueue);
		 req->audit.nevents > 0; event = TAILQ_PREV(event, EventQueue, link))
	{
		Assert(event != NULL);
		if (event->req != req)
			continue;
		event->req = NULL;
		req->audit.nevents--;
	}
}

/* Would a login event lead the next batch of this credential? */
bool
auditsend_login_is_due(const SessionToken *token)
{
	return due_login_method(token) != NULL;
}

/* A result that is in the queue counts twice. */
uint32_t
auditsend_pending(void)
{
	return nevents + nresults;
}

int64_t
auditsend_due_ms(void)
{
	return held_until_ms;
}

/* Send a result that has waited in vain for the next event. */
void
auditsend_expire(int64_t now_ms)
{
	if (held_until_ms >= 0 && now_ms >= held_until_ms)
		send_events();
}

/* Also sends the result that is held, if holding is no longer allowed. */
void
requests_allow_held_results(bool is_allowed)
{
	is_hold_allowed = is_allowed;
	if (!is_allowed)
		auditsend_expire(INT64_MAX);
}

/* An exiting process does not wait for an optional audit that is failing. */
bool
requests_need_audit(void)
{
	return auditsend_pending() > 0 &&
		   (guc_audit_required || !control_reports()->audit_is_failing);
}

/* Would the end of this process lose the result of a write? */
bool
requests_have_unaudited_write(void)
{
	return nresults > 0;
}

/*
 * Queue an event for each line of text.  Returns false if the queue is full and
 * the audit is failing.  req is NULL for the result of a write.
 */
static bool
enqueue(Request *req, SessionToken *token, Bytes text)
{
	if (nevents >= MAX_EVENTS && control_reports()->audit_is_failing)
	{
		counter_add(COUNTER_AUDIT_LOST, 1);
		return false;
	}
	while (text.len > 0)
	{
		const Bytes line = bytes_take_line(&text);
		AuditEvent *event = xcalloc(1, sizeof(*event));

		Assert(line.len > 0);
		event->req = req;
		event->is_result = req == NULL && text.len == 0;
		event->token = sessiontoken_retain(token);
		buf_append(&event->text, line.data, line.len);
		if (req != NULL)
			req->audit.nevents++;
		nevents++;
		TAILQ_INSERT_TAIL(&events, event, link);
	}
	if (nsent == 0)
		send_or_hold();
	return true;
}

/* Send the first events, unless the queue contains only a result. */
static void
send_or_hold(void)
{
	Assert(nsent == 0);
	if (nevents == 1 && TAILQ_FIRST(&events)->is_result && may_hold())
		held_until_ms =
			clock_earlier(held_until_ms, clock_coarse_ms() + HOLD_MS);
	else
		send_events();
}

/*
 * While memory is short, the next request may block this process in an
 * allocation, and an eviction ends it there (session/heaplimit.c).
 */
static bool
may_hold(void)
{
	return is_hold_allowed && !guc_audit_required && !workmem_is_short();
}

/* Send the first events of the same user, if there are any. */
static void
send_events(void)
{
	const AuditEvent *first = TAILQ_FIRST(&events);
	const AuditEvent *event;
	ServiceRequest service = {
		.kind = guc_audit_required ? SERVICE_AUDIT_REQUIRED : SERVICE_AUDIT,
	};
	size_t head_bytes;
	Buf lines = {0};

	Assert(nsent == 0);
	held_until_ms = -1;
	if (first == NULL)
		return;
	head_bytes = AUDIT_HEAD_BYTES(
		first->token != NULL ? first->token->identity.user.len : 0);
	has_sent_login = put_login(&lines, first->token);
	TAILQ_FOREACH (event, &events, link)
	{
		const size_t bytes = lines.len + event->text.len;
		const uint32_t nlines = has_sent_login + nsent + 1;

		if (nsent > 0 &&
			(event->token != first->token || bytes > AUDIT_MAX_EVENT_BYTES ||
			 bytes + nlines * head_bytes > BATCH_BYTES))
			break;
		if (nsent > 0)
			buf_put_u8(&lines, '\n');
		buf_append(&lines, event->text.data, event->text.len);
		nsent++;
	}
	service.events = buf_bytes(&lines);
	(void) servicecall_start(NULL, first->token, &service, on_reply);
	buf_free(&lines);
}

/* Append the line of a credential's login event.  False if none is due. */
static bool
put_login(Buf *out, const SessionToken *token)
{
	const char *method = due_login_method(token);

	if (method == NULL)
		return false;
	buf_printf(out, AUDIT_LOGIN_PREFIX "\"decision\":\"permitted\"");
	auditjson_text(out, "method", bytes_from_cstr(method));
	buf_append(out, token->attribution.data, token->attribution.len);
	if (token->identity.kind == IDENTITY_CN)
	{
		const ConnectionLogin *login = connection_login();

		if (login->hba_line != 0)
			buf_printf(out, ",\"hba_line\":%d", login->hba_line);
		if (login->issuer[0] != '\0')
			auditjson_text(out, "issuer", bytes_from_cstr(login->issuer));
	}
	buf_put_u8(out, '\n');
	return true;
}

/*
 * The method for a credential's login event, or NULL if no event is due.  A
 * token of this cluster had its event when it was issued.
 */
static const char *
due_login_method(const SessionToken *token)
{
	if (token == NULL || token->is_audited ||
		!control_hooks_have(module_audit_class_bit("logins")))
		return NULL;
	if (token->identity.kind == IDENTITY_CN)
		return connection_login()->method;
	if (token->auth.issuer_generation != 0)
		return "module";
	if (token->auth.jwt_key_id != 0 &&
		token->identity.credential.order != TOKEN_BY_REVISION)
		return "jwt";
	return NULL;
}

/* How the connection got its user.  The result is valid until the next call. */
static const ConnectionLogin *
connection_login(void)
{
	const int slot = control_own_slot();
	static ConnectionAuth auth;

	/* a connection has a user only through its record */
	(void) connauth_get(slot, control_generation(slot), &auth);
	return &auth.login;
}

/* The authenticator has replied for the events that were sent. */
static void
on_reply(Request *none, const ServiceRequest *service, const AuthReply *reply)
{
	Assert(none == NULL && nsent > 0);
	/* the authenticator counts the events that it has accepted */
	if (reply->error != ERR_NONE && reply->error != ERR_NOT_AUDITED &&
		reply->error != ERR_AUDIT_SHARE_USED)
		counter_add(COUNTER_AUDIT_LOST, nsent);
	for (; nsent > 0; nsent--)
		finish_first(reply->error);
	send_or_hold();
	resume_throttled();
}

/* Remove the oldest event, and continue its request if the wait is over. */
static void
finish_first(ErrCode error)
{
	AuditEvent *event = TAILQ_FIRST(&events);
	Request *req = event->req;

	Assert(nevents > 0);
	TAILQ_REMOVE(&events, event, link);
	nevents--;
	if (event->is_result)
		count_results(-1);
	if (error == ERR_NONE && has_sent_login)
		event->token->is_audited = true;
	sessiontoken_release(event->token);
	buf_free(&event->text);
	free(event);
	if (req == NULL)
		return;
	req->audit.nevents--;
	req->audit.is_suppressed |= error == ERR_AUDIT_SHARE_USED;
	if (error != ERR_NONE)
		note_failure(req);
	if (req->state != REQ_FINISHED &&
		(req->audit.nevents == 0 || req->audit.has_failed))
		ops->end_wait(req);
}

/*
 * An event of the request has failed.  A cleanup runs all the same: it only
 * removes the key of an audited request, which would block other clients.
 */
static void
note_failure(Request *req)
{
	req->audit.has_failed |= guc_audit_required && !req->protocol.must_arrive;
}

/* Must new requests wait? */
static bool
has_backlog(void)
{
	return nevents >= MAX_EVENTS && !control_reports()->audit_is_failing;
}

/* Continue throttled requests until there is a backlog again. */
static void
resume_throttled(void)
{
	Request *req;

	while ((req = TAILQ_FIRST(&throttled)) != NULL && !has_backlog())
	{
		const ReqEventFn resume = req->audit.resume;

		TAILQ_REMOVE(&throttled, req, audit.link);
		req->audit.resume = NULL;
		if (req->audit.caller.is_abandoned)
			continue;
		pending_forget(req);
		ops->settle(req, withdrawal_has_begun() ?
							 request_fail(req, ERR_CONNECTION_WITHDRAWN) :
							 resume(req));
	}
}

/*
 * Change nresults, which the postmaster counts as lost if this process ends.
 * The other events in the queue belong to requests that have had no effect.
 */
static void
count_results(int change)
{
	Assert(change > 0 || nresults > 0);
	nresults += (uint32_t) change;
	if (control_self() != NULL)
		atomic_store(&control_self()->unsent_events, nresults);
}
