/*
 * kv.c
 *    Range, Put, DeleteRange, Txn, Compact.
 *
 * Each handler checks the fields of the request first.  A read then waits for a
 * read barrier, unless the client has asked for a serializable read, and is
 * answered from a pinned version.  A write becomes a log operation;
 * request_propose() checks permissions, quota and size.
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
#include "state/mvcc/mvcc.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"
#include "storage/ipc/workmem.h"

/* between two checks whether the old versions are removed */
#define REMOVAL_POLL_MS 5

/* a read that has run out of memory is repeated after this time */
#define MEMORY_POLL_MS 20

/* handler.state of a Range, or of a transaction that only reads */
typedef struct KvRead
{
	KvOp op;
	size_t buffer_bytes; /* with which the next attempt begins */
	size_t needed_bytes; /* for that attempt, with the memory to sort */
	int64_t give_up_ms;	 /* 0: memory has not run out yet */
} KvRead;

static ReqResult compact_applied(Request *req, const Completion *done);
static ReqResult compact_poll(Request *req);
static KvOp *create_read(Request *req);
static ReqResult serve_read(Request *req);
static ErrCode read_response(Request *req, const StoreVersion *v);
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
	ReqResult result;

	required_init(&access, req->mcx);
	required_add_kvop(&access, &read->op);
	result = readpinned_run(req, &access, read_response);
	if (likely(req->response.error != ERR_OUT_OF_MEMORY))
		return result;

	/*
	 * Reads that kept their buffers while they wait could block each other.
	 * If the response has outgrown its buffer, the next attempt starts with a
	 * larger one, and so does not need memory for a copy.
	 */
	req->response.error = ERR_NONE;
	if (mmgr_refused_bytes() == 2 * req->response.body.cap)
		read->needed_bytes = read->buffer_bytes =
			req->response.body.cap / 4 * 5;
	else
		read->needed_bytes = read->needed_bytes / 2 * 3 + mmgr_refused_bytes();
	buf_free(&req->response.body);
	if (read->give_up_ms == 0)
		read->give_up_ms = clock_monotonic_ms() + guc_request_timeout_ms();
	return await_memory(req);
}

/* ReadPinnedFn */
static ErrCode
read_response(Request *req, const StoreVersion *v)
{
	const KvOp *op = &((const KvRead *) req->handler.state)->op;
	const int64_t deadline_ms = readpinned_deadline_ms(req);
	MemContext *scratch = mcx_create(NULL, "read");
	MvccCounts counts = {.ranges = op->kind == KVOP_RANGE};
	ErrCode error;

	if (op->kind == KVOP_RANGE)
		error = mvcc_range(v, &op->range, deadline_ms, scratch,
						   &req->response.body);
	else
	{
		error = mvcc_txn_readonly(v, &op->txn, deadline_ms, scratch,
								  &req->response.body, &counts);
		counter_add(COUNTER_TXNS, 1);
	}
	counter_add(COUNTER_RANGES, counts.ranges);
	mcx_destroy(scratch);
	return error;
}

/* Try the read again soon, unless it has waited enough or can never fit. */
static ReqResult
await_memory(Request *req)
{
	const KvRead *read = req->handler.state;
	const int64_t now_ms = clock_monotonic_ms();

	if (now_ms >= read->give_up_ms || !workmem_can_fit(read->needed_bytes))
		return request_fail(req, ERR_OUT_OF_MEMORY);
	return request_wait_until(req, now_ms + MEMORY_POLL_MS, repeat_read);
}

/* The timer of await_memory(). */
static ReqResult
repeat_read(Request *req)
{
	const KvRead *read = req->handler.state;

	return mmgr_try_reserve(read->needed_bytes) &&
				   buf_try_reserve(&req->response.body, read->buffer_bytes) ?
			   serve_read(req) :
			   await_memory(req);
}

static ReqResult
txn_propose(Request *req, const TxnOp *txn)
{
	LogOp op = {.kind = LOGOP_TXN, .txn = *txn};

	return request_propose(req, &op, NULL);
}
