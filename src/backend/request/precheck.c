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
 * A client may send a grant and a put with that lease at once.  So a write gets
 * a predicted result only when all earlier writes of its connection have
 * theirs.
 *
 * If a write may change something, it is proposed and apply decides.
 * See doc/internals/design/apply.md, "Keeping refused writes out of the log".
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
#include "request/request_internal.h"
#include "result.h"
#include "settle.h"
#include "state/apply/predict.h"
#include "storage/ipc/workmem.h"

/*
 * An entry up to this size is kept out of the log only if it would fail.  So a
 * contended compare-and-swap never pays for both a barrier and an entry.
 */
#define SMALL_ENTRY_BYTES 1024

/* the connection's writes that have no result yet, in the order of arrival */
static TAILQ_HEAD(WriteList, Request) undecided =
	TAILQ_HEAD_INITIALIZER(undecided);
static uint64_t ndecided; /* writes that have left the head of that list */

static void add_undecided(Request *req);
static PrecheckResult examine(Request *req, const StoreVersion *v,
							  const LogOp *op, size_t entry_bytes,
							  Completion *done);
static PrecheckResult decide(Request *req, const StoreVersion *v,
							 const LogOp *op, Completion *done);
static bool has_room(const Request *req);
static bool may_await_memory(const Request *req);
static Prediction predict(const StoreVersion *v, const LogOp *op, Buf *out);

/*
 * Does a permitted write need a log entry?  With PRECHECK_DONE, *done is what
 * the raft worker would have replied, or an error that a read could have.  The
 * fields that result_take() would copy are then already in the response.
 */
PrecheckResult
precheck_write(Request *req, const LogOp *op, size_t entry_bytes,
			   Completion *done)
{
	PrecheckResult result;

	Assert(request_is_permitted(req));
	/* a cleanup has passed no barrier, and must not wait for its client */
	if (req->protocol.must_arrive)
		return PRECHECK_PROPOSE;
	if (!req->precheck.is_undecided)
		add_undecided(req);
	req->precheck.ndecided = ndecided;
	result = examine(req, store_pin(), op, entry_bytes, done);
	store_unpin();
	return result;
}

/*
 * After PRECHECK_RETRY: could another check have a different result?  The write
 * waits either for earlier ones, or for room and memory for its response.
 */
bool
precheck_can_retry(const Request *req)
{
	if (req->precheck.is_undecided)
		return req->precheck.ndecided != ndecided;
	return has_room(req) && (mmgr_try_reserve(req->precheck.needed_bytes) ||
							 !may_await_memory(req));
}

/* The write has its result or has ended, so later ones need not wait for it. */
void
precheck_forget(Request *req)
{
	if (!req->precheck.is_undecided)
		return;
	ndecided += req == TAILQ_FIRST(&undecided);
	TAILQ_REMOVE(&undecided, req, precheck.link);
	req->precheck.is_undecided = false;
}

/* A write that has waited elsewhere, such as at a barrier, keeps its place. */
static void
add_undecided(Request *req)
{
	Request *earlier = TAILQ_LAST(&undecided, WriteList);

	while (earlier != NULL && earlier->started_us > req->started_us)
		earlier = TAILQ_PREV(earlier, WriteList, precheck.link);
	if (earlier != NULL)
		TAILQ_INSERT_AFTER(&undecided, earlier, req, precheck.link);
	else
		TAILQ_INSERT_HEAD(&undecided, req, precheck.link);
	req->precheck.is_undecided = true;
}

/* Propose the write unless it would fail, or is large and has no effect. */
static PrecheckResult
examine(Request *req, const StoreVersion *v, const LogOp *op,
		size_t entry_bytes, Completion *done)
{
	const bool is_small = entry_bytes <= SMALL_ENTRY_BYTES;
	Prediction prediction;

	if (is_small && !predict_may_fail(v, op))
		return PRECHECK_PROPOSE;
	if (op->kind == LOGOP_TXN && !audit_before_prediction(req))
		return PRECHECK_AWAIT_AUDIT;
	prediction = predict(v, op, NULL);
	if (!prediction.changes_nothing ||
		(is_small && prediction.error == ERR_NONE))
		return PRECHECK_PROPOSE;
	*done = (Completion) {.error = prediction.error,
						  .revision = v->kv_revision,
						  .count = prediction.succeeded};
	return decide(req, v, op, done);
}

/* Complete the result in *done, if v is recent enough to provide it. */
static PrecheckResult
decide(Request *req, const StoreVersion *v, const LogOp *op, Completion *done)
{
	AccessList access;

	if (req->auth_barrier.state != AUTHBARRIER_SETTLED)
	{
		done->error = authbarrier_refusal(req, ERR_NO_LEADER);
		return PRECHECK_DONE;
	}
	/* tests compare the result with that of apply */
	if (INJECTION_POINT("precheck-skip") != 0)
		return PRECHECK_PROPOSE;
	if (req != TAILQ_FIRST(&undecided))
		return PRECHECK_RETRY;
	/* v may be newer than the version on which the request was permitted */
	required_init(&access, request_scratch(req));
	required_add_logop(&access, op);
	if (authorize_request(v, &op->identity, &access) != ERR_NONE)
		return PRECHECK_PROPOSE;
	if (done->error == ERR_NONE && req->wait.on_completion == result_take)
	{
		const Prediction full = predict(v, op, &req->response.body);

		if (!full.changes_nothing)
			return PRECHECK_PROPOSE;
		done->error = full.error;
	}
	precheck_forget(req);
	if (done->error == ERR_OUT_OF_MEMORY)
	{
		req->precheck.needed_bytes =
			req->precheck.needed_bytes / 2 * 3 + mmgr_refused_bytes();
		return may_await_memory(req) ? PRECHECK_RETRY : PRECHECK_DONE;
	}
	if (req->response.body.len <= REQUEST_SMALL_RESPONSE_BYTES || has_room(req))
		return PRECHECK_DONE;
	buf_free(&req->response.body);
	return PRECHECK_RETRY;
}

/* Is there room for a large response, beside those that await the audit? */
static bool
has_room(const Request *req)
{
	return request_has_room(req) && settle_held_bytes() < REQUEST_BACKLOG_BYTES;
}

/* Can the memory for the response still become available in time? */
static bool
may_await_memory(const Request *req)
{
	return clock_coarse_ms() < req->started_ms + guc_request_timeout_ms() &&
		   workmem_can_fit(req->precheck.needed_bytes);
}

/* A prediction may pin its version for as long as any other read. */
static Prediction
predict(const StoreVersion *v, const LogOp *op, Buf *out)
{
	const ReadLimit limit = {.deadline_ms =
								 clock_coarse_ms() + guc_read_snapshot_max_age};

	return predict_entry(v, op, limit, out);
}
