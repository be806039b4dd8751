/*
 * settle.c
 *    Acts on the result of a handler: the request goes on waiting, or returns
 *    to its protocol.
 *
 * finish() ensures that no request succeeds without permission.  It checks the
 * state, which only request_authorize() and request_permit_stream() can move to
 * PERMITTED.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/limitlog.h"

/* this layer and below */
#include "authn/valuekeys.h"
#include "audit.h"
#include "auditsend.h"
#include "request/activity.h"
#include "request/handler.h"
#include "request/lifecycle.h"
#include "request/pending.h"
#include "request/ratelimit.h"
#include "request/request_internal.h"
#include "request/rpcstats.h"
#include "request/slowlog.h"
#include "request/status.h"
#include "request/withdrawal.h"
#include "settle.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"
#include "timer.h"

static uint64_t response_bytes;
static size_t held_bytes; /* of the responses that wait for the audit */

static bool goes_on(Request *req);
static void hold_response(Request *req);
static void forget_held(void *arg);
static void finish(Request *req);
static bool has_missed_leader(const Request *req);
static bool must_hide_no_leader(const Request *req);

/*
 * The response, even an error, waits for the audit, and is replaced if the
 * audit fails.  A timeout reveals nothing.  A write that may have been
 * committed keeps its result, because its events were acknowledged before.
 */
void
request_settle(Request *req, ReqResult result)
{
	Assert(req->state != REQ_FINISHED);
	/* the watches of a stream may call while its end is held back */
	if (req->hold.has_response && pending_has(req))
		return;
	if (result == REQ_PENDING && req->response.error == ERR_NONE)
	{
		if (goes_on(req))
			return;
		/* nothing would ever continue this request */
		elog_error("%s waits for nothing", req->rpc->method);
		request_fail(req, ERR_INTERNAL);
	}
	else if (result == REQ_FAILED && req->response.error == ERR_NONE)
	{
		elog_error("%s failed without an error", req->rpc->method);
		request_fail(req, ERR_INTERNAL);
	}
	ratelimit_forget(req);
	audit_before_response(req);
	if (request_awaits_audit(req) && req->pending.nproposals == 0 &&
		req->response.error != ERR_TIMEOUT &&
		req->response.error != ERR_DEADLINE_EXCEEDED)
	{
		if (!req->audit.has_failed && !req->hold.has_response)
		{
			hold_response(req);
			return;
		}
		request_fail(req, ERR_NOT_AUDITED);
	}
	forget_held(req);
	finish(req);
}

/* end_audit_wait() in lifecycle.c continues the request. */
ReqResult
request_await_audit(Request *req, ReqEventFn resume)
{
	Assert(request_awaits_audit(req));
	if (req->audit.has_failed)
		return request_fail(req, ERR_NOT_AUDITED);
	req->wait.on_completion = NULL;
	req->hold = (ReqHold) {.resume = resume, .caller.req = req};
	pending_add_service_call(&req->hold.caller, guc_request_timeout_ms());
	return REQ_PENDING;
}

uint32_t
requests_outstanding(void)
{
	return pending_count() + timer_count() + auditsend_pending();
}

/* Audit events that are still on their way keep no request running. */
void
settle_show_if_idle(void)
{
	if (pending_count() + timer_count() == 0)
		activity_show_rpc(RPC_NONE);
}

/* These responses are as unsent as those that the protocol has. */
size_t
settle_held_bytes(void)
{
	return held_bytes;
}

uint64_t
settle_response_bytes(void)
{
	return response_bytes;
}

void
settle_report_end(Request *req, int code, int64_t end_us)
{
	rpcstats_handled(req, code, end_us);
	slowlog_request(req, code, end_us);
}

/*
 * Will the request continue, although its handler has returned PENDING?  If the
 * protocol has kept back a message of a stream that was busy, tell the protocol
 * when the stream is ready for it.
 */
static bool
goes_on(Request *req)
{
	if (req->rpc->kind == RPC_BIDI && req->stream.has_refused_message &&
		request_takes_messages(req))
		req->protocol.ops->ready(req);
	return pending_has(req) || timer_has(req) || req->stream.is_parked ||
		   req->rpc->kind == RPC_BIDI || req->handler.on_writable != NULL;
}

/* Replace all waits of a request whose handler is done by one for the audit. */
static void
hold_response(Request *req)
{
	pending_give_up(req);
	timer_forget(req);
	(void) request_await_audit(req, NULL);
	req->hold.has_response = true;
	req->hold.bytes = req->response.body.len;
	held_bytes += req->hold.bytes;
	mcx_on_reset(req->mcx, forget_held, req);
}

/* Remove the request's response from held_bytes, if it is counted there. */
static void
forget_held(void *arg)
{
	Request *req = arg;

	Assert(held_bytes >= req->hold.bytes);
	held_bytes -= req->hold.bytes;
	req->hold.bytes = 0;
}

/*
 * Complete the response, count the request, and return it to its protocol,
 * which may destroy it.  A success that was never authorized becomes an error.
 */
static void
finish(Request *req)
{
	int64_t end_us = clock_monotonic_us();

	if (req->response.error == ERR_NONE && !request_is_permitted(req))
	{
		elog_error("%s was about to be answered without permission",
				   req->rpc->method);
		request_fail(req, ERR_INTERNAL);
	}
	req->response.error = valuekeys_refine_error(req->response.error);
	/* a stock client resumes its watches only after Unavailable */
	if (req->response.error == ERR_NOT_AUDITED && req->audit.is_suppressed &&
		req->rpc->kind != RPC_BIDI)
		request_fail(req, ERR_AUDIT_SHARE_USED);
	else if (has_missed_leader(req))
		request_fail(req, ERR_TIMEOUT_NO_LEADER);
	else if (must_hide_no_leader(req))
		request_fail(req, ERR_STREAM_NO_LEADER);
	/* a write that may have been committed keeps its result */
	if (req->pending.nproposals == 0 && withdrawal_has_begun())
		request_fail(req, ERR_CONNECTION_WITHDRAWN);
	pending_give_up(req);
	timer_forget(req);
	request_move(req, REQ_FINISHED);
	if (req->response.error != ERR_NONE)
	{
		/* an error must not be sent with a part of the response */
		buf_free(&req->response.body);
		counter_add(COUNTER_REQUESTS_FAILED, 1);
		rpcstats_failed(req, req->response.error);
		limitlog_report_error(req->response.error);
	}
	else if (!request_is_stream(req))
	{
		request_make_response(req);
		response_bytes += req->response.encoded.len;
		rpcstats_sent(req, req->response.encoded.len);
	}
	settle_report_end(
		req,
		req->response.error == ERR_NONE ? GRPC_OK : status_of_request(req).code,
		end_us);
	settle_show_if_idle();
	req->protocol.ops->finished(req);
}

/*
 * etcd sends these three to its leader, and reports a timeout as "no leader".
 */
static bool
has_missed_leader(const Request *req)
{
	if (req->response.error != ERR_TIMEOUT &&
		req->response.error != ERR_DEADLINE_EXCEEDED &&
		req->response.error != ERR_NO_LEADER_IN_TIME)
		return false;
	return (req->rpc->id == RPC_LEASE_LEASE_KEEP_ALIVE ||
			req->rpc->id == RPC_LEASE_LEASE_TIME_TO_LIVE ||
			req->rpc->id == RPC_CLUSTER_MEMBER_PROMOTE) &&
		   atomic_load(&raftstatus_get()->leader_id) == 0;
}

/*
 * On a stream, clients take etcd's text for "no leader" as the answer to
 * WithRequireLeader, and give up.  They resume after any other Unavailable.
 * Whether they repeat a unary call does not depend on that text.
 */
static bool
must_hide_no_leader(const Request *req)
{
	return req->response.error == ERR_NO_LEADER && request_is_stream(req) &&
		   !req->protocol.require_leader;
}
