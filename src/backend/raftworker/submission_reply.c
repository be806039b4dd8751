/*
 * submission_reply.c
 *    Responds to a submission whose result does not come from apply.
 *
 * Each response gives the submission's charge back to its user (fairqueue.c).
 *
 * Thread: consensus.
 */
#include "server.h"

/* this layer and below */
#include "fairqueue.h"
#include "raftworker/worker_internal.h"
#include "storage/cow/store.h"
#include "storage/ipc/ring.h"

void
submission_response(const RaftWaiter *who, ErrCode error)
{
	fairqueue_refund(who);
	ring_complete(who->slot, who->generation,
				  &(Completion) {
					  .request_id = who->request_id,
					  .error = error,
				  });
}

/* A success without a body, at this member's revision. */
void
submission_response_count(const RaftWaiter *who, int64_t count)
{
	Completion done = {
		.request_id = who->request_id,
		.revision = store_pin()->kv_revision,
		.count = count,
	};

	store_unpin();
	fairqueue_refund(who);
	ring_complete(who->slot, who->generation, &done);
}
