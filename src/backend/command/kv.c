/*
 * kv.c
 *    Range, Put, DeleteRange, Txn, Compact.
 *
 * Each handler checks the fields of the request first.  A read then waits for a
 * read barrier, unless the client has asked for a serializable read, and is
 * answered from a pinned version.  A write becomes a log operation;
 * request_propose() checks permissions, quota and size.
 *
 * Many reads of a connection may pass their barrier together.  The large ones
 * then wait until the client has read the earlier responses.  Only an attempt
 * shows whether a read is large: see read_response().
 */
#include "server.h"

/* libraries */
#include "etcdserverpb.pb-c.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/guc.h"

/* this layer and below */
#include "command/command.h"
#include "kvrequest.h"
#include "readpinned.h"
#include "request/handler.h"
#include "request/identify.h"
#include "state/mvcc/mvcc.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"
#include "storage/ipc/workmem.h"

/* between two checks whether the old versions are removed */
#define REMOVAL_POLL_MS 5

/* a read that has run out of memory is repeated after this time */
#define MEMORY_POLL_MS 20

/* between two checks whether the connection has room for a large response */
#define ROOM_POLL_MS 20

/* handler.state of a Range, or of a transaction that only reads */
typedef struct KvRead
{
	KvOp op;
	size_t buffer_bytes; /* with which the next attempt begins */
	size_t needed_bytes; /* for that attempt, with the memory to sort */
	int64_t give_up_ms;	 /* 0: memory has not run out yet */
	bool is_queued;		 /* counted in nqueued_reads */
} KvRead;

/* reads that had to wait for room and have not ended yet */
static uint32_t nqueued_reads;

static ReqResult compact_applied(Request *req, const Completion *done);
static ReqResult compact_poll(Request *req);
static KvOp *create_read(Request *req);
static ReqResult serve_read(Request *req);
static ErrCode read_response(Request *req, const StoreVersion *v);
static bool has_room_for_long_read(const Request *req);
static bool connection_is_full(const Request *req);
static ReqResult await_room(Request *req);
static void leave_queue(void *arg);
static ReqResult await_memory(Request *req);
static ReqResult repeat_read(Request *req);
static ReqResult txn_propose(Request *req, const TxnOp *txn);

ReqResult
command_range(Request *req)
{
	KvOp *op = create_read(req);
	ErrCode error = kvrequest_range(req->message, &op->range);

	if (error != ERR_NONE)
		return request_fail(req, error);
	op->kind = KVOP_RANGE;
	if (op->range.serializable)
		return serve_read(req);
	return request_read_barrier(req, serve_read);
}

ReqResult
command_put(Request *req)
{
	LogOp op = {.kind = LOGOP_PUT};
	ErrCode error = kvrequest_put(req->message, &op.put);

	if (error != ERR_NONE)
		return request_fail(req, error);
	return request_propose(req, &op, NULL);
}

ReqResult
command_delete_range(Request *req)
{
	LogOp op = {.kind = LOGOP_DELETE};
	ErrCode error = kvrequest_delete(req->message, &op.delete);

	if (error != ERR_NONE)
		return request_fail(req, error);
	return request_propose(req, &op, NULL);
}

/*
 * Txn.  A transaction that only reads is answered by the backend, without a log
 * entry.
 */
ReqResult
command_txn(Request *req)
{
	KvOp *op = create_read(req);
	ErrCode error = kvrequest_txn(req->message, (uint64_t) guc_max_txn_ops,
								  req->mcx, &op->txn);

	if (error == ERR_NONE)
		error = txndup_check(&op->txn);
	if (error != ERR_NONE)
		return request_fail(req, error);
	if (!mvcc_txn_is_readonly(&op->txn))
		return txn_propose(req, &op->txn);
	op->kind = KVOP_TXN;
	if (mvcc_txn_is_serializable(&op->txn))
		return serve_read(req);
	return request_read_barrier(req, serve_read);
}

/*
 * When the operation is applied, old versions can no longer be read, but they
 * still take memory and rows.  With `physical` the response waits until these
 * are removed.
 */
ReqResult
command_compact(Request *req)
{
	const Etcdserverpb__CompactionRequest *message = req->message;
	LogOp op = {
		.kind = LOGOP_COMPACT,
		.compact_revision = message->revision,
	};

	return request_propose(req, &op,
						   message->physical ? compact_applied : NULL);
}

static ReqResult
compact_applied(Request *req, const Completion *done)
{
	if (done->error != ERR_NONE)
		return request_fail(req, done->error);
	req->response.header_revision = done->revision;
	return compact_poll(req);
}

/*
 * Answer when the old versions are removed.  Nothing reports the end of the
 * removal, so check every few milliseconds.
 */
static ReqResult
compact_poll(Request *req)
{
	const Etcdserverpb__CompactionRequest *message = req->message;
	int64_t revision = message->revision > 0 ? message->revision : 1;

	if (atomic_load(&raftstatus_get()->removed_revision) >= revision)
		return REQ_DONE;
	return request_wait_until(req, clock_monotonic_ms() + REMOVAL_POLL_MS,
							  compact_poll);
}

/* Set up handler.state, and return its operation for the caller to fill in. */
static KvOp *
create_read(Request *req)
{
	KvRead *read = mcx_alloc0(req->mcx, sizeof(*read));

	req->handler.state = read;
	return &read->op;
}

/*
 * Check the permissions that the operation in handler.state needs, and execute
 * it.  Each attempt does both, on the version that is current then.
 */
static ReqResult
serve_read(Request *req)
{
	KvRead *read = req->handler.state;
	AccessList access;
	ErrCode error;

	required_init(&access, req->mcx);
	required_add_kvop(&access, &read->op);
	error = readpinned_try(req, &access, read_response);
	if (likely(error == ERR_NONE))
		return REQ_DONE;
	if (error == ERR_NOT_AUDITED)
		return request_await_audit(req, serve_read);
	if (error == ERR_READ_NOT_SHORT)
	{
		buf_free(&req->response.body);
		return await_room(req);
	}
	if (error != ERR_OUT_OF_MEMORY)
		return request_fail(req, error);

	/*
	 * Reads that kept their buffers while they wait could block each other.
	 * If the response has outgrown its buffer, the next attempt starts with a
	 * larger one, and so does not need memory for a copy.
	 */
	if (mmgr_refused_bytes() == 2 * req->response.body.cap)
		read->needed_bytes = read->buffer_bytes =
			req->response.body.cap / 4 * 5;
	else
		read->needed_bytes = read->needed_bytes / 2 * 3 + mmgr_refused_bytes();
	buf_free(&req->response.body);
	return await_memory(req);
}

/*
 * ReadPinnedFn.  Without room, or behind reads that wait for it, only a short
 * read succeeds, and any other returns ERR_READ_NOT_SHORT.
 */
static ErrCode
read_response(Request *req, const StoreVersion *v)
{
	const KvRead *read = req->handler.state;
	const KvOp *op = &read->op;
	const ReadLimit limit = {
		.deadline_ms = readpinned_deadline_ms(req),
		.must_be_short = !has_room_for_long_read(req) ||
						 (nqueued_reads > 0 && !read->is_queued),
	};
	MemContext *scratch;
	MvccCounts counts = {.ranges = op->kind == KVOP_RANGE};
	ErrCode error;

	/* the metrics and the duration would reveal the result of a comparison */
	if (request_awaits_audit(req))
		return ERR_NOT_AUDITED;
	scratch = mcx_create(NULL, "read");
	if (op->kind == KVOP_RANGE)
		error = mvcc_range(v, &op->range, limit, scratch, &req->response.body);
	else
		error = mvcc_txn_readonly(v, &op->txn, limit, scratch,
								  &req->response.body, &counts);
	mcx_destroy(scratch);
	/* a read of few keys may still have returned a large value */
	if (limit.must_be_short &&
		req->response.body.len > REQUEST_SMALL_RESPONSE_BYTES &&
		connection_is_full(req))
		error = ERR_READ_NOT_SHORT;
	if (error == ERR_READ_NOT_SHORT)
		return error;
	if (op->kind == KVOP_TXN)
		counter_add(COUNTER_TXNS, 1);
	counter_add(COUNTER_RANGES, counts.ranges);
	return error;
}

/* Has the client read enough of its earlier responses for a long read? */
static bool
has_room_for_long_read(const Request *req)
{
	return request_has_room(req) && !connection_is_full(req);
}

/* Is so much unsent that even a stream would have to stop? */
static bool
connection_is_full(const Request *req)
{
	const RequestOps *ops = req->protocol.ops;

	return ops->backlog != NULL && ops->backlog(req) >= REQUEST_BACKLOG_BYTES;
}

/*
 * Wait until the client reads, or until the request's own deadline.  All reads
 * poll at the same instants, so that the oldest one gets the room.
 */
static ReqResult
await_room(Request *req)
{
	KvRead *read = req->handler.state;
	const int64_t now_ms = clock_monotonic_ms();

	if (!read->is_queued)
	{
		read->is_queued = true;
		nqueued_reads++;
		mcx_on_reset(req->mcx, leave_queue, NULL);
	}
	read->give_up_ms = 0;
	return request_wait_until(
		req, now_ms - now_ms % ROOM_POLL_MS + ROOM_POLL_MS, repeat_read);
}

static void
leave_queue(void *arg)
{
	Assert(nqueued_reads > 0);
	nqueued_reads--;
}

/* Try the read again soon, unless it has waited enough or can never fit. */
static ReqResult
await_memory(Request *req)
{
	KvRead *read = req->handler.state;
	const int64_t now_ms = clock_monotonic_ms();

	if (read->give_up_ms == 0)
		read->give_up_ms = now_ms + guc_request_timeout_ms();
	if (now_ms >= read->give_up_ms || !workmem_can_fit(read->needed_bytes))
		return request_fail(req, ERR_OUT_OF_MEMORY);
	return request_wait_until(req, now_ms + MEMORY_POLL_MS, repeat_read);
}

/*
 * The timer of await_room() and await_memory().  The client decides how long it
 * has no room, so its credential may have been withdrawn meanwhile.
 */
static ReqResult
repeat_read(Request *req)
{
	const KvRead *read = req->handler.state;

	if (!has_room_for_long_read(req))
		return await_room(req);
	return mmgr_try_reserve(read->needed_bytes) &&
				   buf_try_reserve(&req->response.body, read->buffer_bytes) ?
			   request_identify(req, serve_read) :
			   await_memory(req);
}

static ReqResult
txn_propose(Request *req, const TxnOp *txn)
{
	const Etcdserverpb__TxnRequest *message = req->message;
	LogOp op = {.kind = LOGOP_TXN, .txn = *txn};

	op.txn.lease_revision =
		message->lease_revision > 0 ? message->lease_revision : 0;
	return request_propose(req, &op, NULL);
}
