/*
 * lifecycle.c
 *    The life of a request, from its creation until it returns to its protocol.
 *
 *  create, cancel     the protocol makes the request, or gives it up
 *  on_completions     the raft worker or the authenticator has replied:
 *                     call the continuation of the request
 *  expire             a request has reached its timeout
 *  half_close,        an event continues a stream or a parked request
 *  writable, resume
 *
 * ops->finished() may destroy the request and cancel others.  So this file
 * touches no request after request_settle(), and no loop keeps a pointer to the
 * next one.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "audit.h"
#include "auditsend.h"
#include "authbarrier.h"
#include "authn/sessiontoken.h"
#include "precheck.h"
#include "request/activity.h"
#include "request/handler.h"
#include "request/identify.h"
#include "request/lifecycle.h"
#include "request/pending.h"
#include "request/ratelimit.h"
#include "request/request_internal.h"
#include "request/rpcstats.h"
#include "request/status.h"
#include "servicecall.h"
#include "settle.h"
#include "state/watch/watch.h"
#include "storage/ipc/control.h"
#include "timer.h"

/* the backend reads no input while more than this waits for room in the ring */
#define UNSENT_MAX_BYTES ((size_t) 1024 * 1024)

/* after this many response bytes, completions wait for the next iteration */
#define ITERATION_RESPONSE_BYTES ((size_t) 1024 * 1024)

static void follow_credentials(void);
static void follow_request(Request *req, CredentialState state);
static void run_timers(int64_t now_ms);
static ReqResult continue_from_ring(Request *req, const Completion *done);
static ReqResult give_up(Request *req, ErrCode error);
static void end_audit_wait(Request *req);
static void free_buffers(void *arg);

/* ---- for the protocols ---- */

void
requests_init(void)
{
	static const AuditOps audit_ops = {
		.settle = request_settle,
		.end_wait = end_audit_wait,
	};

	pending_init();
	timer_init();
	auditsend_init(&audit_ops);
}

/*
 * Create a request in state REQ_RECEIVED.  Its clock starts with
 * request_begin().
 */
Request *
request_create(MemContext *parent, const RpcInfo *rpc, const RequestOps *ops,
			   void *protocol_state)
{
	MemContext *mcx = mcx_create(parent, "request");
	Request *req = mcx_alloc0(mcx, sizeof(*req));

	Assert(rpc != NULL && ops->finished != NULL);
	req->mcx = mcx;
	req->rpc = rpc;
	req->state = REQ_RECEIVED;
	req->protocol.ops = ops;
	req->protocol.state = protocol_state;
	req->response.error_grpc_code = -1;
	/*
	 * On the heap, because a buffer that grows in a memory context leaves its
	 * old memory there until the request ends.
	 */
	buf_init(&req->response.body, NULL);
	buf_init(&req->response.encoded, NULL);
	mcx_on_reset(mcx, free_buffers, req);
	return req;
}

/*
 * Create a unary request with the identity of `origin`.  It holds its own
 * reference to the token and has its own memory context, so it can outlive the
 * origin.
 */
Request *
request_create_own(const RpcInfo *rpc, const Request *origin,
				   const RequestOps *ops, void *owner)
{
	Request *req = request_create(NULL, rpc, ops, owner);

	Assert(rpc->kind == RPC_UNARY);
	req->started_us = clock_monotonic_us();
	req->started_ms = req->started_us / 1000;
	request_move(req, REQ_IDENTIFYING);
	identify_set_token(req, sessiontoken_retain(origin->auth.token));
	req->auth.identity = origin->auth.identity;
	return req;
}

/* Remove the request from all lists, and free its memory. */
void
request_destroy(Request *req)
{
	SessionToken *token = req->auth.token;

	pending_give_up(req);
	ratelimit_forget(req);
	timer_forget(req);
	precheck_forget(req);
	request_stream_unguard(req);
	if (token != NULL)
		LIST_REMOVE(req, auth.token_link);
	audit_forget(req);
	/* a cleanup callback may still act with the credential */
	mcx_destroy(req->mcx);
	sessiontoken_release(token);
}

void
request_cancel(Request *req)
{
	ratelimit_forget(req);
	if (req->started_ms != 0 && req->state != REQ_FINISHED)
		settle_report_end(req, GRPC_CANCELED, clock_monotonic_us());
	req->protocol.state = NULL;
	request_destroy(req);
	settle_show_if_idle();
}

void
request_half_close(Request *req)
{
	Assert(request_is_stream(req));
	request_settle(req, req->handler.on_half_close != NULL ?
							req->handler.on_half_close(req) :
							request_end(req));
}

void
request_writable(Request *req)
{
	/* the watches of a stream go on while its next message waits */
	if (req->handler.on_writable != NULL &&
		(!pending_has(req) || req->rpc->kind == RPC_BIDI))
		request_settle(req, req->handler.on_writable(req));
}

void
request_resume(Request *req, ReqResult result)
{
	req->stream.is_parked = false;
	request_settle(req, result);
}

/*
 * Handle the replies of the raft worker and of other services.  Completions are
 * taken only until ITERATION_RESPONSE_BYTES of responses have been produced, so
 * that the event loop can send them.
 */
void
requests_on_completions(void)
{
	uint64_t limit = settle_response_bytes() + ITERATION_RESPONSE_BYTES;
	Completion done;

	while (settle_response_bytes() < limit && ring_completion_next(&done))
	{
		Request *req = pending_find(done.request_id);

		audit_late_result(&done);
		if (done.request_id == WATCH_RING_ID)
			watch_registered(&done);
		else if (req != NULL && !pending_submit_again(req, done.error))
			request_complete(req, &done);
		ring_completion_done();
	}
	follow_credentials();
	if (unlikely(audit_has_new_round()))
		watch_recheck_now();
	servicecall_on_replies();
	pending_send_unsent();
}

int64_t
requests_next_expiry_ms(void)
{
	int64_t next = clock_earlier(pending_next_expiry_ms(), timer_next_ms());

	next = clock_earlier(next, request_stream_next_check_ms());
	next = clock_earlier(next, sessiontoken_next_work_ms());
	return clock_earlier(next, auditsend_due_ms());
}

/*
 * Run the timers that are due, and fail the requests that have waited too long.
 */
void
requests_expire(int64_t now_ms)
{
	Request *req;

	auditsend_expire(now_ms);
	run_timers(now_ms);
	while ((req = pending_find_expired(now_ms)) != NULL)
	{
		bool is_clients = req->protocol.deadline_ms > 0 &&
						  req->protocol.deadline_ms <= now_ms;

		if (req->auth_barrier.state == AUTHBARRIER_WAITING &&
			!req->hold.has_response)
		{
			request_settle(req, authbarrier_on_expiry(req, now_ms));
			continue;
		}
		if (!is_clients && req->pending.ring_id != 0 &&
			req->pending.ring_kind == SUBMIT_READ)
			counter_add(COUNTER_READS_SLOW, 1);
		pending_give_up(req);
		request_settle(req, give_up(req, is_clients ? ERR_DEADLINE_EXCEEDED :
													  ERR_TIMEOUT));
	}
	pending_send_unsent();
	request_stream_check_leader(now_ms);
}

bool
requests_are_cleaning_up(void)
{
	return pending_has_cleanup();
}

bool
requests_are_congested(void)
{
	return pending_unsent_bytes() > UNSENT_MAX_BYTES;
}

/* ---- for dispatch and this layer ---- */

/* Start the request's clock, and count it in the statistics. */
void
request_begin(Request *req)
{
	/* a request of the server's own has an identity already */
	Assert(req->state <= REQ_IDENTIFYING);
	req->started_us = clock_monotonic_us();
	req->started_ms = req->started_us / 1000;
	rpcstats_started(req);
	counter_add(COUNTER_REQUESTS, 1);
	activity_show_rpc(req->rpc->id);
	if (request_is_stream(req))
		request_stream_guard(req);
}

/* The request leaves the table of pending requests, and continues. */
void
request_complete(Request *req, const Completion *done)
{
	audit_result(req, done);
	if (req->pending.ring_kind == SUBMIT_LOGOP)
		precheck_forget(req);
	pending_forget(req);
	request_settle(req, continue_from_ring(req, done));
}

/* ---- the wait of a request is over ---- */

/*
 * Run the timers that are due.  A request past its client's deadline fails
 * instead.
 */
static void
run_timers(int64_t now_ms)
{
	Request *req;

	timer_begin_iteration();
	while ((req = timer_find_due(now_ms)) != NULL)
	{
		ReqTimerFn on_timer = req->timer.on_timer;

		timer_forget(req);
		if (req->protocol.deadline_ms > 0 &&
			req->protocol.deadline_ms <= now_ms)
			request_settle(req, request_fail(req, ERR_DEADLINE_EXCEEDED));
		else
			request_settle(req, on_timer(req));
	}
}

/* The raft worker has replied: call the handler's continuation. */
static ReqResult
continue_from_ring(Request *req, const Completion *done)
{
	Assert(req->wait.on_completion != NULL || req->wait.on_read != NULL);
	if (req->pending.ring_kind == SUBMIT_LOGOP &&
		!err_may_have_effect(done->error))
		req->pending.nproposals--;
	if (req->wait.on_completion != NULL)
		return req->wait.on_completion(req, done);
	if (done->error != ERR_NONE)
	{
		counter_add(COUNTER_READS_FAILED, 1);
		return request_fail(req, done->error);
	}
	/* the login, or its revocation, may have been applied during the wait */
	if (req->state == REQ_BARRIER)
		return request_identify(req, req->wait.on_read);
	return req->wait.on_read(req);
}

/*
 * The request has reached its timeout.  A unary request fails.  The handler of
 * a stream gets the error and decides, because the timeout concerns one message
 * only.
 */
static ReqResult
give_up(Request *req, ErrCode error)
{
	if (!request_is_stream(req) || req->wait.on_completion == NULL)
		return request_fail(req, error);
	return req->wait.on_completion(req, &(Completion) {.error = error});
}

/*
 * AuditOps.end_wait: release what the request has held back, or fail it.  Its
 * record or service call is sent at the end of requests_on_completions().
 */
static void
end_audit_wait(Request *req)
{
	const bool has_sent = !req->audit.has_failed && request_send_held(req);

	if (req->hold.has_response)
	{
		pending_forget(req);
		request_settle(req, request_end(req));
	}
	else if (req->audit.has_failed && pending_is_unsent(req) &&
			 req->pending.ring_kind == SUBMIT_LOGOP)
		request_complete(req, &(Completion) {.error = ERR_NOT_AUDITED});
	else if (req->audit.has_failed)
		request_settle(req, request_fail(req, ERR_NOT_AUDITED));
	else if (req->hold.caller.req != NULL)
	{
		pending_forget(req);
		request_settle(req, request_identify(req, req->hold.resume));
	}
	else if (has_sent)
		request_writable(req);
}

/* Called when the memory context of the request is destroyed. */
static void
free_buffers(void *arg)
{
	Request *req = arg;

	buf_free(&req->response.body);
	buf_free(&req->response.encoded);
	for (uint32_t i = 0; i < req->stream.nheld; i++)
		buf_free(&req->stream.held[i]);
}

/*
 * Continue, resume or end the requests whose credentials have changed.
 *
 * Acting on one request may destroy others.  So the requests move to a second
 * list, which has the oldest first, and return from there one by one.
 */
static void
follow_credentials(void)
{
	static LIST_HEAD(, Request) due;
	CredentialState state;
	SessionToken *token;
	Request *req;

	sessiontoken_work();
	while ((token = sessiontoken_next_changed(&state)) != NULL)
	{
		while ((req = LIST_FIRST(&token->requests)) != NULL)
		{
			LIST_REMOVE(req, auth.token_link);
			LIST_INSERT_HEAD(&due, req, auth.token_link);
		}
		while ((req = LIST_FIRST(&due)) != NULL)
		{
			LIST_REMOVE(req, auth.token_link);
			LIST_INSERT_HEAD(&token->requests, req, auth.token_link);
			follow_request(req, state);
		}
		sessiontoken_release(token);
	}
}

/*
 * Act on the state of a request's credential, as doc/access/credentials.md
 * describes.  A write that the raft worker has taken is left alone, and gets
 * its result.
 *
 * After ERR_TOKEN_REVOKED a stock client logs in again.  It then resumes its
 * streams, or reports the failed login to the application.
 */
static void
follow_request(Request *req, CredentialState state)
{
	if (req->state == REQ_FINISHED || req->hold.has_response)
		return;
	if (identify_move_to_successor(req))
		state = sessiontoken_state(req->auth.token);
	if (state == CREDENTIAL_WITHDRAWN && identify_is_lasting(req))
	{
		pending_give_up(req);
		request_settle(req, request_fail(req, ERR_TOKEN_REVOKED));
	}
	else if (state == CREDENTIAL_WITHDRAWN && pending_is_unsent(req))
		request_complete(req, &(Completion) {.error = ERR_INVALID_AUTH_TOKEN});
	else if (state == CREDENTIAL_WITHDRAWN && req->rate_limit.queue != NULL)
		request_settle(req, request_fail(req, ERR_INVALID_AUTH_TOKEN));
	else if (req->auth.caller.req != NULL)
		identify_end_wait(req, state);
	else if (identify_is_lasting(req) && req->handler.on_writable != NULL)
		request_writable(req);
	else if (identify_is_lasting(req))
		request_settle(req, REQ_PENDING);
}
