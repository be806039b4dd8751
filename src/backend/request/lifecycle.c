/*
 * lifecycle.c
 *	  The life of a request, from its creation until its door has it back.
 *
 *	create, cancel     the door makes the request, or gives it up
 *	on_completions     the raft worker or the authenticator has answered: call the
 *	                   continuation of the request
 *	expire             a request has reached its timeout
 *	settle, finish     make the answer, and give the request back to its door
 *
 * finish() ensures that no request is answered without permission.  It checks the
 * state, which only request_authorize() and request_permit_stream() can move to
 * PERMITTED.
 *
 * ops->finished() may destroy the request and cancel others.  So this file touches
 * no request after request_settle(), and no loop keeps a pointer to the next one.
 */
#include "server.h"

/* lib and utils */
#include "lib/pbwire.h"
#include "utils/clock.h"
#include "utils/elog.h"

/* this layer and below */
#include "audit.h"
#include "confirm.h"
#include "consult.h"
#include "request/activity.h"
#include "request/handler.h"
#include "request/identify.h"
#include "request/lifecycle.h"
#include "request/pending.h"
#include "request/request_internal.h"
#include "request/rpcstats.h"
#include "request/slowlog.h"
#include "request/status.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"
#include "timer.h"
#include "watch/watch.h"

/* field numbers of ResponseHeader, and of the header in every response */
#define HEADER_FIELD 1
#define HEADER_CLUSTER_ID 1
#define HEADER_MEMBER_ID 2
#define HEADER_REVISION 3
#define HEADER_RAFT_TERM 4
/* more than tag, length and four numbers need; the length fits into one byte */
#define HEADER_MAX_BYTES 64

#define BIT(state) (1u << (state))

/* the states that may follow each state */
static const uint8_t next_states[] = {
	[REQ_RECEIVED] = BIT(REQ_IDENTIFYING) | BIT(REQ_PERMITTED) |
	BIT(REQ_ANSWERED),
	[REQ_IDENTIFYING] = BIT(REQ_BARRIER) | BIT(REQ_PERMITTED) |
	BIT(REQ_ANSWERED),
	[REQ_BARRIER] = BIT(REQ_PERMITTED) | BIT(REQ_ANSWERED),
	[REQ_PERMITTED] = BIT(REQ_WAITING) | BIT(REQ_ANSWERED),
	[REQ_WAITING] = BIT(REQ_WAITING) | BIT(REQ_ANSWERED),
	[REQ_ANSWERED] = 0,
};

/* the backend reads no input while more than this waits for room in the ring */
#define UNSENT_MAX_BYTES ((size_t) 1024 * 1024)

/* after answers of this size, further completions wait for the next turn */
#define TURN_ANSWER_BYTES ((size_t) 1024 * 1024)

/* of the answers that were made since requests_on_completions() began */
static size_t answered_bytes;

/* requests with is_awaited set */
static uint32_t nawaited;

static void count_awaited(Request *req, bool is_awaited);
static bool goes_on(Request *req);
static ReqResult continue_from_ring(Request *req, const Completion *done);
static bool may_have_effect(ErrCode error);
static void finish(Request *req);
static bool has_missed_leader(const Request *req);
static void count_failure(ErrCode error);
static void report_end(const Request *req, int code, int64_t end_us);
static void make_answer(Request *req);
static ReqResult give_up(Request *req, ErrCode error);
static void free_buffers(void *arg);
static int64_t current_revision(void);

/* ---- for the doors ---- */

void
requests_init(void)
{
	pending_init();
	timer_init();
}

Request *
request_create(MemContext *parent, const RpcInfo *rpc, const RequestOps *ops,
			   void *door)
{
	MemContext *mcx = mcx_create(parent, "request");
	Request    *req = mcx_alloc0(mcx, sizeof(*req));

	Assert(rpc != NULL && ops->finished != NULL);
	req->mcx = mcx;
	req->rpc = rpc;
	req->state = REQ_RECEIVED;
	req->ops = ops;
	req->door = door;
	req->error_grpc_code = -1;
	/*
	 * On the heap, because a buffer that grows in a memory context leaves its
	 * old memory there until the request ends.
	 */
	buf_init(&req->body, NULL);
	buf_init(&req->answer, NULL);
	mcx_on_reset(mcx, free_buffers, req);
	return req;
}

Request *
request_create_own(const RpcInfo *rpc, const Identity *identity,
				   const RequestOps *ops, void *owner)
{
	Request    *req = request_create(NULL, rpc, ops, owner);

	Assert(rpc->kind == RPC_UNARY);
	req->started_us = clock_monotonic_us();
	req->started_ms = req->started_us / 1000;
	request_act_as(req, identity);
	return req;
}

/* Remove the request from all lists, and free its memory. */
void
request_destroy(Request *req)
{
	pending_give_up(req);
	timer_forget(req);
	stream_unguard(req);
	stream_forget(req);
	audit_forget(req);
	count_awaited(req, false);
	mcx_destroy(req->mcx);
}

void
request_cancel(Request *req)
{
	if (req->started_ms != 0 && req->state != REQ_ANSWERED)
		report_end(req, GRPC_CANCELED, clock_monotonic_us());
	req->door = NULL;
	request_destroy(req);
	if (requests_outstanding() == 0)
		activity_show_rpc(RPC_NONE);
}

void
requests_on_completions(void)
{
	Completion	done;

	answered_bytes = 0;
	while (answered_bytes < TURN_ANSWER_BYTES && ring_completion_next(&done))
	{
		Request    *req = pending_find(done.request_id);

		if (done.request_id == WATCH_RING_ID)
			watch_registered(&done);
		else if (req != NULL)
		{
			pending_forget(req);
			request_settle(req, continue_from_ring(req, &done));
		}
		ring_completion_done();
	}
	consult_on_verdicts();
	identify_on_revocations();
	pending_send_unsent();
}

int64_t
requests_next_expiry_ms(void)
{
	return clock_earlier(clock_earlier(pending_next_expiry_ms(),
									   timer_next_ms()),
						 stream_next_check_ms());
}

/*
 * Run the timers that are due, and fail the requests that have waited too long.
 */
void
requests_expire(int64_t now_ms)
{
	Request    *req;

	timer_run(now_ms);
	while ((req = pending_find_expired(now_ms)) != NULL)
	{
		bool		is_clients = req->deadline_ms > 0 &&
			req->deadline_ms <= now_ms;

		if (req->confirmation == CONFIRM_WAITING)
		{
			request_settle(req, confirm_on_expiry(req, now_ms));
			continue;
		}
		if (!is_clients && req->ring_id != 0 && req->ring_kind == SUBMIT_READ)
			counter_add(COUNTER_READS_SLOW, 1);
		pending_give_up(req);
		request_settle(req, give_up(req, is_clients ?
									ERR_DEADLINE_EXCEEDED : ERR_TIMEOUT));
	}
	pending_send_unsent();
	stream_check_leader(now_ms);
}

uint32_t
requests_outstanding(void)
{
	return pending_count() + timer_count() + audit_pending();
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

bool
requests_are_awaited(void)
{
	return nawaited > 0;
}

/* ---- for dispatch and this station ---- */

void
request_move(Request *req, ReqState next)
{
	Assert((next_states[req->state] & BIT(next)) != 0);
	req->state = next;
	count_awaited(req, next == REQ_WAITING && req->has_right &&
				  (req->rpc->flags & RPC_FLAG_ENDLESS) != 0);
}

/* The answer may be held back until the audit has kept the request's events. */
void
request_settle(Request *req, ReqResult result)
{
	ErrCode		audit_error;

	Assert(req->state != REQ_ANSWERED);
	if (result == REQ_PENDING && req->error == ERR_NONE)
	{
		if (goes_on(req))
			return;
		/* nothing would ever continue this request */
		elog_error("%s waits for nothing", req->rpc->method);
		request_fail(req, ERR_INTERNAL);
	}
	else if (result == REQ_FAILED && req->error == ERR_NONE)
	{
		elog_error("%s failed without an error", req->rpc->method);
		request_fail(req, ERR_INTERNAL);
	}
	if (audit_is_awaited(req, &audit_error))
	{
		pending_give_up(req);
		timer_forget(req);
		return;
	}
	if (audit_error != ERR_NONE && req->error == ERR_NONE)
		request_fail(req, audit_error);
	finish(req);
}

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
		stream_guard(req);
	if (request_is_stream(req) || (req->rpc->flags & RPC_FLAG_ENDLESS) != 0)
		stream_keep(req);
}

/* Set req->is_awaited, and keep the number of requests that have it set. */
static void
count_awaited(Request *req, bool is_awaited)
{
	Assert(nawaited >= req->is_awaited);
	nawaited += is_awaited;
	nawaited -= req->is_awaited;
	req->is_awaited = is_awaited;
}

/*
 * Will the request continue, although its handler has returned PENDING?  If the
 * door has kept back a message of a stream that was busy, tell the door when
 * the stream is ready for it.
 */
static bool
goes_on(Request *req)
{
	if (pending_has(req) || timer_has(req) || req->is_parked)
		return true;
	if (req->rpc->kind == RPC_BIDI && req->has_refused_message &&
		request_takes_messages(req))
		req->ops->ready(req);
	return req->rpc->kind == RPC_BIDI || req->on_writable != NULL;
}

/* ---- the wait of a request is over ---- */

/* The raft worker has answered: call the handler's continuation. */
static ReqResult
continue_from_ring(Request *req, const Completion *done)
{
	Assert(req->on_completion != NULL || req->on_read != NULL);
	if (req->ring_kind == SUBMIT_LOGOP && !may_have_effect(done->error))
		req->nproposals--;
	if (req->on_completion != NULL)
		return req->on_completion(req, done);
	if (done->error != ERR_NONE)
	{
		counter_add(COUNTER_READS_FAILED, 1);
		return request_fail(req, done->error);
	}
	/* the login, or its end, may have arrived during the wait */
	if (req->state == REQ_BARRIER)
		return request_identify(req, req->on_read);
	return req->on_read(req);
}

/* Each other error of the raft worker says that the proposal was refused. */
static bool
may_have_effect(ErrCode error)
{
	return error == ERR_NONE || error == ERR_TIMEOUT || error == ERR_ANSWER_DROPPED;
}

/*
 * The request has reached its timeout.  A unary request fails.  The handler of a
 * stream gets the error and decides, because the timeout concerns one message only.
 */
static ReqResult
give_up(Request *req, ErrCode error)
{
	if (!request_is_stream(req) || req->on_completion == NULL)
		return request_fail(req, error);
	return req->on_completion(req, &(Completion) {.error = error});
}

/* ---- from the handler to the door ---- */

/*
 * Complete the answer, count the request, and return it to its protocol, which
 * may destroy it.  A success that was never authorized becomes an error.
 */
static void
finish(Request *req)
{
	int64_t		end_us = clock_monotonic_us();

	if (req->error == ERR_NONE && !request_is_permitted(req))
	{
		elog_error("%s was about to be answered without permission",
				   req->rpc->method);
		request_fail(req, ERR_INTERNAL);
	}
	if (has_missed_leader(req))
		request_fail(req, ERR_NO_LEADER);
	pending_give_up(req);
	timer_forget(req);
	request_move(req, REQ_ANSWERED);
	if (req->error != ERR_NONE)
	{
		/* an error must not be sent with a part of the answer */
		buf_free(&req->body);
		count_failure(req->error);
	}
	else if (!request_is_stream(req))
	{
		make_answer(req);
		answered_bytes += req->answer.len;
		rpcstats_sent(req, req->answer.len);
	}
	report_end(req, req->error == ERR_NONE ? GRPC_OK :
			   status_of_request(req).code, end_us);
	if (requests_outstanding() == 0)
		activity_show_rpc(RPC_NONE);
	req->ops->finished(req);
}

/* etcd sends these three to its leader, and reports a timeout as "no leader". */
static bool
has_missed_leader(const Request *req)
{
	if (req->error != ERR_TIMEOUT && req->error != ERR_DEADLINE_EXCEEDED)
		return false;
	return (req->rpc->id == RPC_LEASE_LEASE_KEEP_ALIVE ||
			req->rpc->id == RPC_LEASE_LEASE_TIME_TO_LIVE ||
			req->rpc->id == RPC_CLUSTER_MEMBER_PROMOTE) &&
		atomic_load(&store_raft_status()->leader_id) == 0;
}

/* Refusals for lack of room share one code of gRPC, but need different remedies. */
static void
count_failure(ErrCode error)
{
	counter_add(COUNTER_REQUESTS_FAILED, 1);
	if (error == ERR_NO_SPACE)
		counter_add(COUNTER_NO_SPACE, 1);
	else if (error == ERR_BYTE_LIMIT || error == ERR_LEASE_LIMIT || error == ERR_TOO_MANY_LEASES)
		counter_add(COUNTER_OVER_LIMIT, 1);
}

/* Count a request that has ended with this code of gRPC, and log it if slow. */
static void
report_end(const Request *req, int code, int64_t end_us)
{
	rpcstats_handled(req, code, end_us);
	slowlog_request(req, code, end_us);
}

/*
 * Put the header, field 1, in front of the body.  This moves the body within
 * its buffer instead of copying it, because a large body would need its memory
 * twice until the answer is sent.
 */
static void
make_answer(Request *req)
{
	uint8_t		room[HEADER_MAX_BYTES];
	Buf			header = {.data = room,.cap = sizeof(room),.mcx = req->mcx};

	Assert(req->error == ERR_NONE && req->answer.len == 0);
	if ((req->rpc->flags & RPC_FLAG_NO_HEADER) == 0)
	{
		request_put_header(req, &header);
		buf_reserve(&req->body, header.len);
		if (req->body.len > 0)
			memmove(req->body.data + header.len, req->body.data,
					req->body.len);
		memcpy(req->body.data, header.data, header.len);
		req->body.len += header.len;
	}
	req->answer = req->body;
	buf_init(&req->body, NULL);
}

void
request_put_header(const Request *req, Buf *out)
{
	const RaftStatus *status = store_raft_status();
	int64_t		revision = 0;
	size_t		start;

	if ((req->rpc->flags & RPC_FLAG_NO_REVISION) == 0 &&
		req->header_revision != HEADER_REVISION_ZERO)
		revision = req->header_revision != 0 ? req->header_revision :
			current_revision();
	pbwire_tag(out, HEADER_FIELD, PBWIRE_BYTES);
	buf_put_u8(out, 0);			/* the length, which is set below */
	start = out->len;
	pbwire_put_uint(out, HEADER_CLUSTER_ID, atomic_load(&status->cluster_id));
	pbwire_put_uint(out, HEADER_MEMBER_ID, atomic_load(&status->member_id));
	pbwire_put_int(out, HEADER_REVISION, revision);
	pbwire_put_uint(out, HEADER_RAFT_TERM, atomic_load(&status->term));
	Assert(out->len - start < HEADER_MAX_BYTES);
	out->data[start - 1] = (uint8_t) (out->len - start);
}

static int64_t
current_revision(void)
{
	int64_t		revision = store_pin()->kv_revision;

	store_unpin();
	return revision;
}

/* Called when the memory context of the request is destroyed. */
static void
free_buffers(void *arg)
{
	Request    *req = arg;

	buf_free(&req->body);
	buf_free(&req->answer);
}
