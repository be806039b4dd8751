/*
 * keepalive.c
 *    LeaseKeepAlive: a stream on which each message renews a lease.
 *
 * Only the leader renews leases, and a client may have thousands of them on one
 * stream.  So the messages that have arrived together go to the leader as one
 * batch (state/lease/leasebatch.h), and are answered in their order:
 *
 *  on_message ... --the input is used up, or the batch is full--> submit
 *        ^                                                        |   ^
 *        '---------------- all are answered --------------- on_result-'
 *
 * While a batch is under way, flow control holds the next messages back.  If a
 * lease is unknown, its response has a time of 0 and the stream continues.  Any
 * error ends the stream, but the messages before a denied one are answered
 * first, as in etcd.
 *
 * Each message needs the permissions for its lease, and the leader checks them
 * again.  Only the first needs a token that has not expired
 * (request/identify.c).
 */
#include "server.h"

/* libraries */
#include "etcdserverpb.pb-c.h"

/* lib and utils */
#include "lib/array.h"
#include "lib/pbwire.h"
#include "utils/injection.h"

/* this layer and below */
#include "command/command.h"
#include "request/handler.h"
#include "request/identify.h"
#include "request/pending.h"
#include "state/lease/lease.h"
#include "state/lease/leasebatch.h"

enum
{
	KEEP_ALIVE_ID = 2,
	KEEP_ALIVE_TTL = 3
};

typedef struct KeepAlive
{
	/* the permitted messages that have no response yet */
	LeaseBatchItem *items;
	uint32_t n;
	uint32_t cap;

	bool is_ending;	 /* no message follows them */
	ErrCode refusal; /* of the message that has ended the stream */
} KeepAlive;

static ReqResult on_message(Request *req, const void *message);
static ReqResult on_half_close(Request *req);
static ErrCode authorize_lease(Request *req, int64_t id);
static ReqResult advance(Request *req);
static ReqResult submit(Request *req);
static ReqResult on_result(Request *req, const Completion *done);
static ReqResult on_identified(Request *req);

/* Open the stream.  Its messages are authorized one by one. */
ReqResult
command_lease_keep_alive(Request *req)
{
	req->handler.state = mcx_alloc0(req->mcx, sizeof(KeepAlive));
	req->handler.on_message = on_message;
	req->handler.on_half_close = on_half_close;
	request_permit_stream(req);
	return REQ_PENDING;
}

/* Add a message to the batch, which leaves when the event loop runs again. */
static ReqResult
on_message(Request *req, const void *message)
{
	const Etcdserverpb__LeaseKeepAliveRequest *renewal = message;
	KeepAlive *state = req->handler.state;
	const ErrCode error = authorize_lease(req, renewal->id);

	Assert(!state->is_ending && state->n < LEASEBATCH_MAX_LEASES);
	/* this function runs again after the barrier */
	if (req->auth_barrier.state == AUTHBARRIER_WANTED)
		return request_fail(req, error);
	if (error != ERR_NONE)
	{
		state->is_ending = true;
		state->refusal = error;
		return advance(req);
	}
	array_reserve(req->mcx, state->items, state->cap, state->n + 1);
	state->items[state->n++].id = renewal->id;
	return state->n == LEASEBATCH_MAX_LEASES ?
			   submit(req) :
			   request_wait_until(req, 0, advance);
}

/* The client sends no more messages. */
static ReqResult
on_half_close(Request *req)
{
	KeepAlive *state = req->handler.state;

	state->is_ending = true;
	return advance(req);
}

/* May the client renew this lease, as far as this member knows? */
static ErrCode
authorize_lease(Request *req, int64_t id)
{
	AccessList access;
	ErrCode error;

	required_init(&access, request_scratch(req));
	required_add(&access, NEED_IDENTITY);
	required_add_lease(&access, NEED_LEASE_WRITE, id);
	error = request_authorize(req, store_pin(), &access);
	store_unpin();
	return error;
}

/*
 * Submit the unanswered messages, or end the stream if that is due.  If the
 * stream already waits, on_result() or on_message() will continue it.
 */
static ReqResult
advance(Request *req)
{
	const KeepAlive *state = req->handler.state;

	if (pending_has(req) || (state->n == 0 && !state->is_ending))
		return REQ_PENDING;
	if (state->n > 0)
		return submit(req);
	return state->refusal != ERR_NONE ? request_fail(req, state->refusal) :
										request_end(req);
}

/* Send the batch, with the times that this member expects for its leases. */
static ReqResult
submit(Request *req)
{
	static Buf encoded;
	KeepAlive *state = req->handler.state;
	const StoreVersion *v = store_pin();

	Assert(state->n > 0);
	for (uint32_t i = 0; i < state->n; i++)
	{
		const LeaseEntry *lease = lease_find(v, state->items[i].id);

		state->items[i].expected_sec = lease != NULL ? lease->granted_sec : 0;
	}
	store_unpin();
	encoded.len = 0;
	leasebatch_encode(LEASEBATCH_RENEW, state->items, state->n, &encoded);
	return request_submit(req, SUBMIT_LEASE_BATCH, buf_bytes(&encoded),
						  on_result);
}

/* Answer the messages that the leader's result covers. */
static ReqResult
on_result(Request *req, const Completion *done)
{
	KeepAlive *state = req->handler.state;
	const LeaseResult result = leasebatch_unpack_result(done->count);

	(void) INJECTION_POINT("lease-renewed");
	/* this member did not know yet that authentication is enabled */
	if (done->error == ERR_USER_EMPTY && req->auth.was_off)
		return request_run_after_auth_barrier(req, on_identified);
	if (done->error != ERR_NONE)
		return request_fail(req, state->refusal != ERR_NONE ? state->refusal :
															  done->error);
	if (result.n == 0 || result.n > state->n)
		return request_fail(req, ERR_INTERNAL);
	state->items[result.n - 1].expected_sec = result.ttl_sec;
	req->response.header_revision = done->revision;
	for (uint32_t i = 0; i < result.n; i++)
	{
		pbwire_put_int(&req->response.body, KEEP_ALIVE_ID, state->items[i].id);
		pbwire_put_int(&req->response.body, KEEP_ALIVE_TTL,
					   state->items[i].expected_sec);
		request_send(req, &req->response.body);
	}
	state->n -= result.n;
	memmove(state->items, state->items + result.n,
			state->n * sizeof(*state->items));
	return req->response.error != ERR_NONE ? REQ_FAILED : advance(req);
}

/* Authorize the batch again, now that the client's credential matters. */
static ReqResult
on_identified(Request *req)
{
	const KeepAlive *state = req->handler.state;
	ErrCode error = req->auth.was_off ? ERR_USER_EMPTY : ERR_NONE;

	for (uint32_t i = 0; i < state->n && error == ERR_NONE; i++)
		error = authorize_lease(req, state->items[i].id);
	return error == ERR_NONE ? submit(req) : request_fail(req, error);
}
