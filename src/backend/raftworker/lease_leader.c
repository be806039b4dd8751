/*
 * lease_leader.c
 *    Executes the keepalives of all members on the leader.
 *
 * A batch is treated like a linearizable read.  It waits until a round that
 * began after its arrival has confirmed the leadership, and the read index has
 * been applied.  Then its permissions are checked, and its leases are renewed
 * on the published version.  doc/internals/design/leases.md explains why that
 * is safe.
 *
 *  arrived --confirmed--> execute --> reply
 *                          |   ^
 *                          v   | the log has been applied
 *                         deferred
 *
 * A reply is deferred while the log could contradict it: the lease has a
 * recorded time, or an entry that records or expires it is not yet applied. The
 * clocks are reset nevertheless, and a long wait is an outage (leases.c).
 *
 * The queues belong to one term.  The members send their batches to the next
 * leader again.  They also limit the memory of the queues (submission.c),
 * except that a batch that waits for long arrives a few times
 * (lease_forward.c).
 *
 * Thread: consensus.
 */
#include "server.h"

/* system */
#include <sys/queue.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/guc.h"
#include "utils/injection.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authz/authorize.h"
#include "raftworker/worker_internal.h"
#include "state/lease/lease.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"

typedef struct Queued
{
	STAILQ_ENTRY(Queued) link;
	uint64_t from;		/* the member that waits for the reply */
	uint64_t seq;		/* that member's number for the batch */
	int64_t arrived_ms; /* CLOCK_MONOTONIC */
	uint64_t round;		/* the first one that began after the arrival */
	uint64_t index;		/* once deferred, it waits until this is applied */
	size_t len;
	uint8_t encoded[];
} Queued;

typedef STAILQ_HEAD(Queue, Queued) Queue;

/* After this time in one iteration, heartbeats and writes get their turn. */
#define SLICE_US 5000
/* A result covers no further lease after so many keys: about 1 ms of checks. */
#define RESULT_KEYS 5000
/* the work for a batch and for each lease, apart from the permissions */
#define BATCH_STEPS 128
#define LEASE_STEPS 8

static Queue arrived = STAILQ_HEAD_INITIALIZER(arrived);
static Queue deferred = STAILQ_HEAD_INITIALIZER(deferred);
static uint64_t queue_term;
static LeaseReplyFn send_reply;

static uint64_t last_round;
static int64_t last_round_ms;
static bool needs_round; /* a batch has arrived since the last one began */

static bool follow_term(void);
static void drop_arrived_before(Queue *queue, int64_t time_ms);
static Queued *take_next(const StoreVersion *v);
static bool execute(const StoreVersion *v, const Queued *queued);
static bool renew(const StoreVersion *v, const LeaseBatch *batch,
				  LeaseReply *reply);
static bool renew_one(const StoreVersion *v, const LeaseEntry *lease);
static AccessList list_needs(const StoreVersion *v, const LeaseBatch *batch,
							 AccessOp needs[LEASEBATCH_MAX_LEASES]);
static LeaseResult time_to_live(const StoreVersion *v, int64_t id);

/* Set the function that delivers the replies. */
void
lease_leader_init(LeaseReplyFn fn)
{
	send_reply = fn;
}

/* Copy a batch into the queue.  A member that does not lead ignores it. */
void
lease_leader_add(uint64_t from, uint64_t seq, Bytes encoded)
{
	Queued *queued;

	if (!follow_term())
		return;
	queued = xmalloc(sizeof(*queued) + encoded.len);
	queued->from = from;
	queued->seq = seq;
	queued->arrived_ms = clock_monotonic_ms();
	queued->round = last_round + 1;
	queued->len = encoded.len;
	memcpy(queued->encoded, encoded.data, encoded.len);
	STAILQ_INSERT_TAIL(&arrived, queued, link);
	needs_round = true;
}

/* Estimate the work of executing a batch, in the steps of fairqueue.h. */
uint64_t
lease_leader_estimate(const StoreVersion *v, const LeaseBatch *batch)
{
	AccessOp needs[LEASEBATCH_MAX_LEASES];
	AccessList list;

	if (batch->kind != LEASEBATCH_RENEW)
		return BATCH_STEPS;
	list = list_needs(v, batch, needs);
	return BATCH_STEPS + LEASE_STEPS * batch->n +
		   authorize_estimate_steps(v, &batch->identity, &list);
}

/*
 * Begin one round for all batches that have arrived.  Without batches, regular
 * rounds prove that leases could have been renewed (leases.c), provided that
 * this member takes submissions.
 */
void
lease_leader_begin_round(bool takes_submissions)
{
	const int64_t now_ms = clock_coarse_ms();

	needs_round |=
		takes_submissions && now_ms - last_round_ms >= LEASES_ROUND_INTERVAL_MS;
	if (!needs_round || !consensus->is_ready)
		return;
	needs_round = false;
	last_round++;
	last_round_ms = now_ms;
	if (atomic_load(&raftstatus_get()->reads_are_local) ||
		INJECTION_POINT("lease-skip-round") != 0)
		leases_note_confirmed(last_round);
	else
		consensus_step(&(NodeEvent) {
			.kind = NODE_READ,
			.read = {.slot = LEASES_ROUND_SLOT, .request_id = last_round},
		});
}

/* Execute the batches that no longer have to wait, and reply. */
void
lease_leader_work(void)
{
	Queue unanswered = STAILQ_HEAD_INITIALIZER(unanswered);
	const StoreVersion *v;
	int64_t until_us;
	Queued *queued;

	if ((STAILQ_EMPTY(&arrived) && STAILQ_EMPTY(&deferred)) || !follow_term())
		return;
	/* on first: apply publishes its version before it looks */
	if (lease_leader_awaits_apply())
		applythread_want_wakeups(true);
	until_us = clock_monotonic_us() + SLICE_US;
	v = store_pin();
	while ((queued = take_next(v)) != NULL)
	{
		if (execute(v, queued))
			free(queued);
		else
			STAILQ_INSERT_TAIL(&unanswered, queued, link);
		if (clock_monotonic_us() >= until_us)
			break;
	}
	store_unpin();
	lease_checkpoint_flush();
	if (queued != NULL || !STAILQ_EMPTY(&unanswered))
		consensus_wake();
	STAILQ_FOREACH (queued, &unanswered, link)
		queued->index = consensus->last_index;
	STAILQ_CONCAT(&deferred, &unanswered);
	if (!STAILQ_EMPTY(&deferred))
		leases_note_deferral(STAILQ_FIRST(&deferred)->index);

	/* their members have given these batches up */
	drop_arrived_before(&arrived, clock_coarse_ms() - guc_request_timeout_ms());
	drop_arrived_before(&deferred,
						clock_coarse_ms() - guc_request_timeout_ms());
}

/* Does a reply depend on the progress of apply? */
bool
lease_leader_awaits_apply(void)
{
	return !STAILQ_EMPTY(&deferred);
}

/* Drop the batches of a leadership that has ended.  Does this member lead? */
static bool
follow_term(void)
{
	if (consensus->role != ENGINE_LEADER || consensus->term != queue_term)
	{
		drop_arrived_before(&arrived, INT64_MAX);
		drop_arrived_before(&deferred, INT64_MAX);
		queue_term = consensus->term;
	}
	return consensus->role == ENGINE_LEADER;
}

/* Free the batches at the front of a queue that arrived before this time. */
static void
drop_arrived_before(Queue *queue, int64_t time_ms)
{
	Queued *queued;

	while ((queued = STAILQ_FIRST(queue)) != NULL &&
		   queued->arrived_ms < time_ms)
	{
		STAILQ_REMOVE_HEAD(queue, link);
		free(queued);
	}
}

/* Dequeue a batch that can be executed on this version; NULL: there is none. */
static Queued *
take_next(const StoreVersion *v)
{
	Queued *queued = STAILQ_FIRST(&deferred);

	/* no recorded time can be removed during a transfer of leadership */
	if (queued != NULL && queued->index <= v->applied_index &&
		engine_may_submit(node_engine(consensus->node)))
	{
		STAILQ_REMOVE_HEAD(&deferred, link);
		return queued;
	}
	queued = STAILQ_FIRST(&arrived);
	if (queued == NULL || queued->round > leases_confirmed_round())
		return NULL;
	STAILQ_REMOVE_HEAD(&arrived, link);
	return queued;
}

/* Execute a batch and reply.  Returns false if the reply has to be deferred. */
static bool
execute(const StoreVersion *v, const Queued *queued)
{
	LeaseReply reply = {.seq = queued->seq, .revision = v->kv_revision};
	LeaseBatch batch;

	Assert(consensus->is_ready && consensus->term == queue_term);
	if (!leasebatch_decode(bytes_make(queued->encoded, queued->len), &batch))
		reply.error = ERR_INTERNAL;
	else if (follow_is_active(&v->follow))
		reply.error = ERR_FOLLOWING;
	else if (batch.kind == LEASEBATCH_BARRIER)
		leases_note_barrier(queued->arrived_ms);
	else if (batch.kind == LEASEBATCH_TIME_TO_LIVE)
		reply.result = time_to_live(v, batch.items[0].id);
	else if (!renew(v, &batch, &reply))
		return false;
	send_reply(queued->from, &reply);
	return true;
}

/*
 * Renew as many leases of the batch as one result can describe.  Returns false
 * if the reply must wait for the log.
 */
static bool
renew(const StoreVersion *v, const LeaseBatch *batch, LeaseReply *reply)
{
	AccessOp needs[LEASEBATCH_MAX_LEASES];
	AccessList list = list_needs(v, batch, needs);
	uint64_t nrenewed = 0;
	bool is_final = true;

	/*
	 * The backend has checked this too, but it may lag or be compromised.  The
	 * leases before a denied one are still renewed.
	 */
	while (list.n > 0 && INJECTION_POINT("lease-skip-authorization") == 0 &&
		   (reply->error = authorize_request(v, &batch->identity, &list)) !=
			   ERR_NONE)
		list.n /= 2;
	for (uint32_t i = 0; i < list.n; i++)
	{
		const LeaseEntry *lease = lease_find(v, needs[i].lease);

		reply->result = (LeaseResult) {.n = i + 1};
		if (lease == NULL)
			continue;
		reply->result.ttl_sec = lease->granted_sec;
		is_final &= renew_one(v, lease);
		nrenewed++;
	}
	Assert((reply->error == ERR_NONE) == (reply->result.n > 0));
	(void) INJECTION_POINT("consensus-lease-renewed");
	if (is_final)
		counter_add(COUNTER_LEASES_RENEWED, nrenewed);
	return is_final;
}

/*
 * Reset the clock of a lease, unless its expiry is in the log.  Returns true if
 * any later leader would honor the renewal.
 */
static bool
renew_one(const StoreVersion *v, const LeaseEntry *lease)
{
	if (lease_is_expired(lease) && leases_may_be_revoked(v, lease->id))
		return false;
	lease_renew(lease, clock_monotonic_ms());
	return lease_checkpoint_remove(v, lease);
}

/* List the permissions for as many leases as one result can describe. */
static AccessList
list_needs(const StoreVersion *v, const LeaseBatch *batch,
		   AccessOp needs[LEASEBATCH_MAX_LEASES])
{
	AccessList list = {.ops = needs};
	uint64_t nkeys = 0;

	while (list.n < batch->n && nkeys < RESULT_KEYS)
	{
		const LeaseBatchItem *item = &batch->items[list.n];
		const LeaseEntry *lease = lease_find(v, item->id);

		needs[list.n++] =
			(AccessOp) {.need = NEED_LEASE_WRITE, .lease = item->id};
		if (item->expected_sec != (lease != NULL ? lease->granted_sec : 0))
			break;
		nkeys += lease != NULL ? lease_nkeys(lease) : 0;
	}
	return list;
}

/* The remaining time of a lease in whole seconds.  Any user may know it. */
static LeaseResult
time_to_live(const StoreVersion *v, int64_t id)
{
	const LeaseEntry *lease = lease_find(v, id);

	if (lease == NULL)
		return (LeaseResult) {.n = 0};
	return (LeaseResult) {
		.n = 1,
		.ttl_sec = lease_remaining_ms(lease, clock_monotonic_ms()) / 1000};
}
