/*
 * rangestream.c
 *    KV.RangeStream: a range that is answered in several messages.
 *
 *  SEND    send chunks of keys while the client reads them
 *  COUNT   count the keys beyond the limit, some in each loop iteration
 *  then send the last chunk, with header, more and count
 *
 * The last keys and the header are in the same message, because kube-apiserver
 * refuses a page of a list if its keys end before the revision has arrived.  So
 * the last chunk waits until all keys beyond the limit are counted.
 *
 * All chunks are read from one held version.  The first chunk has 10 keys.
 * Each following one has twice or half as many, so that the size of messages
 * approaches max_request_bytes, as in etcd 3.7.  A held version holds up
 * compactions, so the stream may end if the client stops reading
 * (readpinned_is_stalled()), or if the raft worker reclaims the version
 * ("snapshot too old").
 *
 * A sort target without an order sorts in ascending order, as it does in Range.
 * etcd sorts each chunk by itself, and may then leave out keys or send them
 * twice; here all keys are sorted before the first chunk.
 */
#include "server.h"

/* libraries */
#include "etcdserverpb.pb-c.h"

/* lib and utils */
#include "lib/pbwire.h"
#include "utils/clock.h"
#include "utils/guc.h"

/* this layer and below */
#include "command/command.h"
#include "kvrequest.h"
#include "readpinned.h"
#include "request/handler.h"
#include "state/mvcc/mvcc.h"
#include "storage/ipc/control.h"

#define FIRST_KEYS 10
#define MAX_KEYS 10000
/* limits of one iteration of the event loop */
#define SLICE_BYTES ((size_t) 512 * 1024)
#define SLICE_COUNT 10000
/* between two checks whether the client still reads */
#define POLL_MS 500
/* A chunk is short.  With 0, a read would miss that its version is too old. */
#define NO_DEADLINE INT64_MAX

enum
{
	STREAM_RANGE_RESPONSE = 1,
	RANGE_MORE = 3,
	RANGE_COUNT = 4
};

typedef struct RangeStream
{
	RangeOp op;
	AccessList access; /* checked again before each slice */
	StoreHold hold;
	RangePart part;
	Buf chunk;			 /* fields of a RangeResponse; heap */
	uint64_t chunk_keys; /* number of keys in the next chunk */
	uint64_t left;		 /* keys that may still be sent */
	uint64_t count;
	bool is_over; /* chunk is the last one; now count the rest */
	StallTimer stall;
} RangeStream;

static ReqResult range_begin(Request *req);
static ReqResult range_slice(Request *req);
static ErrCode read_chunk(RangeStream *state);
static ErrCode count_rest(RangeStream *state);
static void send_chunk(Request *req);
static ReqResult send_last(Request *req);
static ReqResult wait_for_room(Request *req);
static void range_end(void *arg);

/* RangeStream: a range that is answered in parts, in the order of its keys. */
ReqResult
command_range_stream(Request *req)
{
	RangeStream *state = mcx_alloc0(req->mcx, sizeof(*state));
	RangeOp *op = &state->op;
	ErrCode error = kvrequest_range(req->message, op);

	if (error != ERR_NONE)
		return request_fail(req, error);
	if (op->sort_order == SORT_DESCEND ||
		(op->sort_order == SORT_ASCEND && op->sort_target != SORT_BY_KEY))
		return request_fail_text(
			req, ERR_UNIMPLEMENTED, -1,
			"RangeStream does not support custom sort orders");
	if (op->min_mod_revision != 0 || op->max_mod_revision != 0 ||
		op->min_create_revision != 0 || op->max_create_revision != 0)
		return request_fail_text(
			req, ERR_UNIMPLEMENTED, -1,
			"RangeStream does not support revision filters");
	buf_init(&state->chunk, NULL);
	buf_init(&state->part.next, NULL);
	state->part.mcx = req->mcx;
	mcx_on_reset(req->mcx, range_end, state);
	req->handler.state = state;
	if (op->serializable)
		return range_begin(req);
	return request_read_barrier(req, range_begin);
}

/*
 * Check permissions and revision on the version from which all chunks are read.
 */
static ReqResult
range_begin(Request *req)
{
	RangeStream *state = req->handler.state;
	const StoreVersion *v = store_hold(&state->hold);
	KvOp op = {.kind = KVOP_RANGE, .range = state->op};
	ErrCode error;

	required_init(&state->access, req->mcx);
	required_add_kvop(&state->access, &op);
	error = request_authorize(req, v, &state->access);
	if (error == ERR_NONE && state->op.revision > v->kv_revision)
		error = ERR_FUTURE_REV;
	if (error == ERR_NONE && state->op.revision > 0 &&
		state->op.revision < v->compacted_revision)
		error = ERR_COMPACTED;
	if (error != ERR_NONE)
	{
		/* the request may go on, with a second run of its handler */
		store_release(&state->hold);
		return request_fail(req, error);
	}
	counter_add(COUNTER_RANGES, 1);
	req->response.header_revision = v->kv_revision;
	req->handler.on_writable = range_slice;
	stalltimer_restart(&state->stall);
	state->chunk_keys = FIRST_KEYS;
	state->left = state->op.limit > 0 ? (uint64_t) state->op.limit : UINT64_MAX;
	state->is_over = state->op.count_only;
	return range_slice(req);
}

/*
 * Send and count until this iteration of the event loop is over or the client
 * has enough.
 */
static ReqResult
range_slice(Request *req)
{
	RangeStream *state = req->handler.state;
	size_t bytes = 0;
	ErrCode error;

	Assert(state->hold.version != NULL);
	if (store_hold_is_too_old(&state->hold))
		return request_fail(req, ERR_SNAPSHOT_RECLAIMED);
	if (readpinned_is_stalled(req, &state->stall, guc_client_send_timeout))
		return request_fail(req, ERR_STREAM_STALLED);
	error = request_recheck_access(req, store_pin(), &state->access);
	store_unpin();
	if (error != ERR_NONE)
		return request_fail(req, error);
	if (request_may_send(req))
		store_hold_note_progress(&state->hold, 0);
	while (!state->is_over && bytes < SLICE_BYTES)
	{
		if (!request_may_send(req))
			return wait_for_room(req);
		error = read_chunk(state);
		if (error != ERR_NONE)
			return request_fail(req, error);
		if (state->part.is_last)
			return send_last(req);
		if (state->is_over)
			break;
		bytes += state->chunk.len;
		send_chunk(req);
	}
	if (!state->is_over)
		return request_wait_until(req, 0, range_slice);
	if (!request_may_send(req))
		return wait_for_room(req);
	error = count_rest(state);
	if (error != ERR_NONE)
		return request_fail(req, error);
	if (!state->part.is_last)
		return request_wait_until(req, 0, range_slice);
	return send_last(req);
}

/*
 * Read the next keys, and choose the number of keys for the chunk after them.
 */
static ErrCode
read_chunk(RangeStream *state)
{
	uint64_t n =
		state->chunk_keys < state->left ? state->chunk_keys : state->left;
	size_t wanted = (size_t) guc_max_request_bytes;
	ErrCode error;

	Assert(!state->is_over && state->left > 0);
	state->chunk.len = 0;
	error = mvcc_range_part(state->hold.version, &state->op, &state->part, n,
							NO_DEADLINE, &state->chunk);
	if (error != ERR_NONE)
		return error;
	state->count += state->part.nkeys;
	state->left -= state->part.nkeys;
	state->is_over = state->left == 0;
	if (state->chunk.len < wanted / 2 && state->chunk_keys < MAX_KEYS)
		state->chunk_keys *= 2;
	else if (state->chunk.len > wanted && state->chunk_keys > 1)
		state->chunk_keys /= 2;
	return ERR_NONE;
}

/* Count one more slice of the keys that are not sent. */
static ErrCode
count_rest(RangeStream *state)
{
	ErrCode error =
		mvcc_range_part(state->hold.version, &state->op, &state->part,
						SLICE_COUNT, NO_DEADLINE, NULL);

	state->count += state->part.nkeys;
	return error;
}

static void
send_chunk(Request *req)
{
	RangeStream *state = req->handler.state;
	Buf fields;

	buf_init(&fields, NULL);
	pbwire_put_bytes_always(&fields, STREAM_RANGE_RESPONSE,
							buf_bytes(&state->chunk));
	buf_free(&state->chunk);
	request_send(req, &fields);
	buf_free(&fields);
}

/* Send the last keys, with the fields that only the last message has. */
static ReqResult
send_last(Request *req)
{
	RangeStream *state = req->handler.state;
	uint64_t nshown = (uint64_t) state->op.limit;

	request_put_header(req, &state->chunk);
	if (!state->op.count_only && state->op.limit > 0 && state->count > nshown)
		pbwire_put_uint(&state->chunk, RANGE_MORE, 1);
	pbwire_put_uint(&state->chunk, RANGE_COUNT, state->count);
	send_chunk(req);
	return request_end(req);
}

/*
 * on_writable continues the stream when the client has read enough.  The timer
 * checks whether the client has stopped reading.
 */
static ReqResult
wait_for_room(Request *req)
{
	return request_wait_until(req, clock_monotonic_ms() + POLL_MS, range_slice);
}

static void
range_end(void *arg)
{
	RangeStream *state = arg;

	store_release(&state->hold);
	buf_free(&state->chunk);
	buf_free(&state->part.next);
}
