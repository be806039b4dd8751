/*
 * renewals.c
 *    The leader tells a follower the results of its clients' keepalives.
 *
 * A member applies only entries that are on its own disk.  While that disk
 * hangs, its clients would get no responses and give their leases up, although
 * the leader has renewed them.  So the leader's apply notes the result of each
 * forwarded renewal, and the consensus thread sends it unless the follower has
 * stored the entry by then.  If the message is lost, the follower's own apply
 * responds.
 *
 * A refusal is not sent, because no lease depends on it.
 */
#include "server.h"

/* system */
#include <pthread.h>

/* lib and utils */
#include "lib/array.h"

/* this layer and below */
#include "raftworker/worker_internal.h"

typedef struct Renewal
{
	uint64_t follower_id;
	uint64_t index; /* of the entry */
	ForwardResult result;
} Renewal;

/* protected by lock */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static Renewal *queue;
static uint32_t nqueued;
static uint32_t cap_queue;

/* Thread: apply.  To be called for each entry, after it has been published. */
void
renewals_note_applied(const RaftEntry *entry, const ApplyResult *result)
{
	Renewal renewal = {.follower_id = entry->forwarded_by,
					   .index = entry->log.index};
	bool is_first;

	if (entry->forwarded_by == 0 ||
		logop_peek_kind(raft_entry_command(&entry->log)) != LOGOP_LEASE_RENEW ||
		(result->error != ERR_NONE && result->error != ERR_LEASE_NOT_FOUND) ||
		!raft_entry_is_forwarded(&entry->log, &renewal.result.origin,
								 &renewal.result.seq))
		return;
	/* the granted time, or 0 */
	renewal.result.count = (uint64_t) result->count;
	pthread_mutex_lock(&lock);
	is_first = nqueued == 0;
	array_reserve(NULL, queue, cap_queue, nqueued + 1);
	queue[nqueued++] = renewal;
	pthread_mutex_unlock(&lock);
	if (is_first)
		consensus_wake();
}

/* Thread: consensus. */
void
renewals_work(void)
{
	Renewal *taken;
	uint32_t n;

	pthread_mutex_lock(&lock);
	taken = queue;
	n = nqueued;
	queue = NULL;
	nqueued = cap_queue = 0;
	pthread_mutex_unlock(&lock);

	for (uint32_t i = 0; i < n; i++)
	{
		if (engine_match_index(node_engine(consensus->node),
							   taken[i].follower_id) < taken[i].index)
			replicate_send(&(EngineMessage) {
				.kind = MESSAGE_FORWARD_RESULT,
				.from = consensus->own_id,
				.to = taken[i].follower_id,
				.term = consensus->term,
				.forward_result = taken[i].result,
			});
	}
	free(taken);
}
