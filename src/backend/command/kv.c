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

/* between two checks whether the old versions are removed */
#define REMOVAL_POLL_MS 5

static ReqResult compact_applied(Request *req, const Completion *done);
static ReqResult compact_poll(Request *req);
static ReqResult serve_range(Request *req);
static ErrCode range_response(Request *req, const StoreVersion *v);
static ReqResult serve_txn(Request *req);
static ErrCode txn_response(Request *req, const StoreVersion *v);
static ReqResult read_kvop(Request *req, ReadPinnedFn respond);
static ReqResult txn_propose(Request *req, const TxnOp *txn);

ReqResult
command_range(Request *req)
{
	KvOp *op = mcx_alloc0(req->mcx, sizeof(*op));
	ErrCode error = kvrequest_range(req->message, &op->range);

	if (error != ERR_NONE)
		return request_fail(req, error);
	op->kind = KVOP_RANGE;
	req->handler.state = op;
	if (op->range.serializable)
		return serve_range(req);
	return request_read_barrier(req, serve_range);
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
	KvOp *op = mcx_alloc0(req->mcx, sizeof(*op));
	ErrCode error = kvrequest_txn(req->message, (uint64_t) guc_max_txn_ops,
								  req->mcx, &op->txn);

	if (error == ERR_NONE)
		error = txndup_check(&op->txn);
	if (error != ERR_NONE)
		return request_fail(req, error);
	if (!mvcc_txn_is_readonly(&op->txn))
		return txn_propose(req, &op->txn);
	op->kind = KVOP_TXN;
	req->handler.state = op;
	if (mvcc_txn_is_serializable(&op->txn))
		return serve_txn(req);
	return request_read_barrier(req, serve_txn);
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

static ReqResult
serve_range(Request *req)
{
	return read_kvop(req, range_response);
}

static ErrCode
range_response(Request *req, const StoreVersion *v)
{
	const KvOp *op = req->handler.state;

	Assert(op->kind == KVOP_RANGE);
	counter_add(COUNTER_RANGES, 1);
	return mvcc_range(v, &op->range, readpinned_deadline_ms(req), req->mcx,
					  &req->response.body);
}

static ReqResult
serve_txn(Request *req)
{
	return read_kvop(req, txn_response);
}

static ErrCode
txn_response(Request *req, const StoreVersion *v)
{
	const KvOp *op = req->handler.state;
	MvccCounts counts = {0};
	ErrCode error = mvcc_txn_readonly(v, &op->txn, readpinned_deadline_ms(req),
									  req->mcx, &req->response.body, &counts);

	Assert(op->kind == KVOP_TXN);
	counter_add(COUNTER_TXNS, 1);
	counter_add(COUNTER_RANGES, counts.ranges);
	return error;
}

/*
 * Check the permissions that the operation in handler.state needs, and execute
 * it.
 */
static ReqResult
read_kvop(Request *req, ReadPinnedFn respond)
{
	AccessList access;

	Assert(req->handler.state != NULL);
	required_init(&access, req->mcx);
	required_add_kvop(&access, req->handler.state);
	return readpinned_run(req, &access, respond);
}

static ReqResult
txn_propose(Request *req, const TxnOp *txn)
{
	LogOp op = {.kind = LOGOP_TXN, .txn = *txn};

	return request_propose(req, &op, NULL);
}
