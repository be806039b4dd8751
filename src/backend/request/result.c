/*
 * result.c
 *    Makes the response of a request from the result of its log entry.
 *
 * A result points to keys and values in the store (common/valueref.h), and
 * this process copies them.  Apply can make large results much faster than a
 * client reads them.  So these wait, with their value references, until the
 * connection has room.  They do not wait in the ring, where they would block
 * short results.
 *
 * While the result is in the ring, no compaction begins to remove its values.
 * From then on a hold has that effect.  Any version will do, because a removal
 * publishes a version first, and then waits for all holds of earlier ones.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/guc.h"

/* this layer and below */
#include "common/valueref.h"
#include "result.h"
#include "state/mvcc/mvcc.h"

/* limit for all results that wait, without the values they refer to */
#define WAITING_MAX_BYTES ((size_t) 64 * 1024 * 1024)
/* for the header, which is put in front later */
#define HEADER_ROOM_BYTES 64
#define POLL_MS 20

typedef struct WaitingResult
{
	Completion done; /* its body is a copy */
	StoreHold hold;
	int64_t give_up_ms; /* if only the server's memory is lacking */
} WaitingResult;

static size_t waiting_bytes;

static bool find_room(Request *req, const Completion *done);
static ReqResult begin_waiting(Request *req, const Completion *done);
static ReqResult poll_for_room(Request *req);
static void end_waiting(void *arg);
static size_t response_bytes(const Completion *done);
static ReqResult assemble(Request *req, const Completion *done);

ReqResult
result_take(Request *req, const Completion *done)
{
	Assert(req->response.body.len == 0);
	if (done->error != ERR_NONE)
		return request_fail(req, done->error);
	req->response.header_revision = done->revision;
	if (done->nvaluerefs == 0)
	{
		buf_append(&req->response.body, done->body, done->body_len);
		return REQ_DONE;
	}
	if (response_bytes(done) <= REQUEST_SMALL_RESPONSE_BYTES ||
		find_room(req, done))
		return assemble(req, done);
	return begin_waiting(req, done);
}

/* Can assemble() run now?  If so, the buffer of the response is allocated. */
static bool
find_room(Request *req, const Completion *done)
{
	const size_t total = response_bytes(done);

	return total > MVCC_MAX_RESPONSE_BYTES ||
		   (request_has_room(req) &&
			buf_try_reserve(&req->response.body, total + HEADER_ROOM_BYTES));
}

static ReqResult
begin_waiting(Request *req, const Completion *done)
{
	WaitingResult *result;

	if (waiting_bytes >= WAITING_MAX_BYTES)
		return request_fail(req, ERR_RESPONSE_DROPPED_UNREAD);
	if (done->body_len > REQUEST_SMALL_RESPONSE_BYTES &&
		!mmgr_try_reserve(done->body_len))
		return request_fail(req, ERR_RESPONSE_DROPPED);
	result = mcx_alloc0(req->mcx, sizeof(*result));
	result->done = *done;
	result->give_up_ms = clock_monotonic_ms() + guc_request_timeout_ms();
	result->done.body =
		memcpy(mcx_alloc(req->mcx, done->body_len), done->body, done->body_len);
	(void) store_hold(&result->hold);
	waiting_bytes += done->body_len;
	mcx_on_reset(req->mcx, end_waiting, result);
	req->handler.state = result;
	return poll_for_room(req);
}

/* Assemble the response if there is room for it now, or continue to wait. */
static ReqResult
poll_for_room(Request *req)
{
	WaitingResult *result = req->handler.state;
	ReqResult outcome;

	if (find_room(req, &result->done))
		outcome = assemble(req, &result->done);
	else if (store_hold_is_too_old(&result->hold))
		outcome = request_fail(req, ERR_RESPONSE_DROPPED_RECLAIMED);
	else if (request_has_room(req) &&
			 clock_monotonic_ms() >= result->give_up_ms)
		outcome = request_fail(req, ERR_RESPONSE_DROPPED);
	else
		return request_wait_until(req, clock_monotonic_ms() + POLL_MS,
								  poll_for_room);
	store_release(&result->hold);
	return outcome;
}

static void
end_waiting(void *arg)
{
	WaitingResult *result = arg;

	Assert(waiting_bytes >= result->done.body_len);
	waiting_bytes -= result->done.body_len;
	store_release(&result->hold);
}

static size_t
response_bytes(const Completion *done)
{
	const ValueRef *refs = done->body;
	size_t total = done->body_len - done->nvaluerefs * sizeof(ValueRef);

	for (uint32_t i = 0; i < done->nvaluerefs; i++)
		total += valueref_len(&refs[i]);
	return total;
}

/* Copy the fields, and the referenced values between them, into the body. */
static ReqResult
assemble(Request *req, const Completion *done)
{
	const ValueRef *refs = done->body;
	const uint8_t *fields = (const uint8_t *) (refs + done->nvaluerefs);
	size_t fields_len = done->body_len - done->nvaluerefs * sizeof(ValueRef);
	size_t total = response_bytes(done);
	size_t at = 0;

	if (total > MVCC_MAX_RESPONSE_BYTES)
		return request_fail(req, ERR_RESPONSE_DROPPED_TOO_LARGE);
	buf_reserve(&req->response.body, total + HEADER_ROOM_BYTES);
	for (uint32_t i = 0; i < done->nvaluerefs; i++)
	{
		Assert(at <= refs[i].offset && refs[i].offset <= fields_len);
		buf_append(&req->response.body, fields + at, refs[i].offset - at);
		/* not ERR_NO_VALUE_KEY, after which a client would write again */
		if (!valueref_read(&refs[i], done->nvaluerefs - i, &req->response.body))
			return request_fail(req, ERR_RESPONSE_DROPPED_NO_KEY);
		at = refs[i].offset;
	}
	buf_append(&req->response.body, fields + at, fields_len - at);
	return REQ_DONE;
}
