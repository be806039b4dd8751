/*
 * readpinned.c
 *    Answers requests that only read, from one pinned version of the store.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/guc.h"

/* this layer and below */
#include "readpinned.h"
#include "request/handler.h"
#include "storage/ipc/raftstatus.h"

/* most responses fit, and then their buffer never moves */
#define USUAL_RESPONSE_BYTES 1024

static bool is_compaction_pending(void);

ReqResult
readpinned_run(Request *req, const AccessList *access, ReadPinnedFn respond)
{
	const ErrCode error = readpinned_try(req, access, respond);

	return error == ERR_NONE ? REQ_DONE : request_fail(req, error);
}

ErrCode
readpinned_try(Request *req, const AccessList *access, ReadPinnedFn respond)
{
	const StoreVersion *v = store_pin();
	ErrCode error = request_authorize(req, v, access);

	Assert(access->n > 0 && respond != NULL);
	Assert(req->response.body.len == 0);
	if (error == ERR_NONE)
	{
		req->response.header_revision = v->kv_revision;
		(void) buf_reserve(&req->response.body, USUAL_RESPONSE_BYTES);
		error = respond(req, v);
	}
	store_unpin();
	/* the read cannot tell which of the two deadlines it was given */
	if (error == ERR_SNAPSHOT_TOO_OLD && req->protocol.deadline_ms > 0 &&
		req->protocol.deadline_ms <= clock_monotonic_ms())
		error = ERR_DEADLINE_EXCEEDED;
	return error;
}

ReqResult
readpinned_run_need(Request *req, AccessNeed need, Bytes name,
					ReadPinnedFn respond)
{
	AccessList access;

	required_init(&access, req->mcx);
	required_add_name(&access, need, name);
	return readpinned_run(req, &access, respond);
}

ErrCode
readpinned_check_need(Request *req, AccessNeed need, Bytes name)
{
	const StoreVersion *v = store_pin();
	AccessList access;
	ErrCode error;

	required_init(&access, req->mcx);
	required_add_name(&access, need, name);
	error = request_authorize(req, v, &access);
	store_unpin();
	return error;
}

int64_t
readpinned_deadline_ms(const Request *req)
{
	int64_t deadline = clock_coarse_ms() + guc_read_snapshot_max_age;

	if (req->protocol.deadline_ms > 0 && req->protocol.deadline_ms < deadline)
		return req->protocol.deadline_ms;
	return deadline;
}

/* The time that the server itself takes for a message is no stall. */
bool
readpinned_is_stalled(const Request *req, StallTimer *timer, int64_t timeout_ms)
{
	if (request_may_send(req))
		stalltimer_restart(timer);
	return stalltimer_check_ms(timer) >= timeout_ms && is_compaction_pending();
}

/* Has a compaction yet to remove its versions?  It may wait for this reader. */
static bool
is_compaction_pending(void)
{
	const int64_t compacted = store_pin()->compacted_revision;

	store_unpin();
	return atomic_load(&raftstatus_get()->removed_revision) < compacted;
}
