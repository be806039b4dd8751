/*
 * precheck.c
 *    Keeps writes that would change nothing out of the log.
 *
 * A write that fails, or that has no effect, is in fact a read.  It can be
 * answered like a linearizable read: from any version that is at least as new
 * as the start of the request.  In AUTHBARRIER_SETTLED, the request has passed
 * a barrier or has had an entry applied, or this is the only member.  In any
 * other state, authbarrier.c runs the handler again after a barrier.
 *
 * Whenever the result is in doubt, the write is proposed and apply decides.
 * See doc/design/refusals.md.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/guc.h"
#include "utils/injection.h"

/* this layer and below */
#include "audit.h"
#include "authbarrier.h"
#include "precheck.h"
#include "request/handler.h"
#include "request/pending.h"
#include "request/request_internal.h"
#include "result.h"
#include "state/apply/predict.h"
#include "timer.h"

/*
 * An entry up to this size is kept out of the log only if it would fail.  So a
 * contended compare-and-swap never pays for both a barrier and an entry.
 */
#define SMALL_ENTRY_BYTES 1024

static PrecheckResult examine(Request *req, const StoreVersion *v,
							  const LogOp *op, size_t entry_bytes,
							  Completion *done);
static bool has_earlier_write(const Request *req);
static bool has_room(const Request *req);
static PrecheckResult decide(Request *req, const StoreVersion *v,
							 const LogOp *op, Completion *done);
static Prediction predict(const StoreVersion *v, const LogOp *op, Buf *out);

/*
 * Does a permitted write need a log entry?  With PRECHECK_DONE, *done is what
 * the raft worker would have replied, except that the fields which
 * result_take() would copy are already in the response.
 */
PrecheckResult
precheck_write(Request *req, const LogOp *op, size_t entry_bytes,
			   Completion *done)
{
	PrecheckResult result;

	Assert(request_is_permitted(req));
	result = examine(req, store_pin(), op, entry_bytes, done);
	store_unpin();
	req->wait.awaits_writes = result == PRECHECK_AWAIT_WRITES;
	return result;
}

/* Is the wait for PRECHECK_AWAIT_WRITES or PRECHECK_AWAIT_ROOM over? */
bool
precheck_can_retry(const Request *req)
{
	return req->wait.awaits_writes ? !has_earlier_write(req) : has_room(req);
}

/* Propose the write unless it would fail on v, or is large and has no effect.
 */
static PrecheckResult
examine(Request *req, const StoreVersion *v, const LogOp *op,
		size_t entry_bytes, Completion *done)
{
	const bool is_small = entry_bytes <= SMALL_ENTRY_BYTES;
	Prediction prediction;

	/* a cleanup has passed no barrier, and must not wait for its client */
	if (req->protocol.must_arrive || (is_small && !predict_may_fail(v, op)))
		return PRECHECK_PROPOSE;
	if (op->kind == LOGOP_TXN && !audit_before_read(req))
		return PRECHECK_AWAIT_AUDIT;
	prediction = predict(v, op, NULL);
	if (!prediction.changes_nothing ||
		(is_small && prediction.error == ERR_NONE))
		return PRECHECK_PROPOSE;
	return decide(req, v, op, done);
}

/* Is an earlier write of the connection in flight, or waiting for one that is?
 */
static bool
has_earlier_write(const Request *req)
{
	return pending_has_earlier_write(req) || timer_has_earlier_write(req);
}

/* Is there room for a large response, beside those that await the audit? */
static bool
has_room(const Request *req)
{
	return request_has_room(req) &&
		   requests_held_bytes() < REQUEST_BACKLOG_BYTES;
}

/* Take the result from v, if that version is recent enough. */
static PrecheckResult
decide(Request *req, const StoreVersion *v, const LogOp *op, Completion *done)
{
	AccessList access;
	Prediction prediction;

	if (req->auth_barrier.state != AUTHBARRIER_SETTLED)
	{
		*done = (Completion) {.error = authbarrier_refusal(req, ERR_NO_LEADER)};
		return PRECHECK_DONE;
	}
	/* tests compare the result with that of apply */
	if (INJECTION_POINT("precheck-skip") != 0)
		return PRECHECK_PROPOSE;
	/* a client may send a grant, and a put with that lease, at once */
	if (has_earlier_write(req))
		return PRECHECK_AWAIT_WRITES;
	/* v may be newer than the version on which the request was permitted */
	required_init(&access, request_scratch(req));
	required_add_logop(&access, op);
	if (authorize_request(v, &op->identity, &access) != ERR_NONE)
		return PRECHECK_PROPOSE;
	prediction = predict(
		v, op,
		req->wait.on_completion == result_take ? &req->response.body : NULL);
	if (prediction.error == ERR_OUT_OF_MEMORY &&
		clock_coarse_ms() < req->started_ms + guc_request_timeout_ms())
		return PRECHECK_AWAIT_ROOM;
	if (req->response.body.len > REQUEST_SMALL_RESPONSE_BYTES && !has_room(req))
	{
		buf_free(&req->response.body);
		return PRECHECK_AWAIT_ROOM;
	}
	*done = (Completion) {.error = prediction.error,
						  .revision = v->kv_revision,
						  .count = prediction.succeeded};
	return prediction.changes_nothing ? PRECHECK_DONE : PRECHECK_PROPOSE;
}

/* A prediction may pin its version for as long as any other read. */
static Prediction
predict(const StoreVersion *v, const LogOp *op, Buf *out)
{
	const ReadLimit limit = {.deadline_ms =
								 clock_coarse_ms() + guc_read_snapshot_max_age};

	return predict_entry(v, op, limit, out);
}
