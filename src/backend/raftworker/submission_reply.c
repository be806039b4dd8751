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
