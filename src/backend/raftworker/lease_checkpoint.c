/*
 * lease_checkpoint.c
 *    Records the remaining time of leases in the log, for the next leader.
 *
 * A new leader gives each lease its full time unless a shorter one is recorded.
 * So that restarts and elections cannot keep a lease alive forever, the leader
 * records the leases that have gone without a keepalive for
 * lease_checkpoint_interval, and all leases before it hands over or stops.  The
 * next keepalive removes the recorded time again (lease_leader.c).
 *
 * The thread that renews leases also reads their clocks here and appends the
 * entry at once, so no acknowledged keepalive can fall between the two steps.
 *
 * Thread: consensus.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "utils/clock.h"
#include "utils/guc.h"
#include "utils/injection.h"

/* this layer and below */
#include "raftworker/worker_internal.h"
#include "state/lease/lease.h"

/* leases in one log entry */
#define ENTRY_LEASES 1000

/* not yet proposed */
static LeaseCheckpoint *pending;
static uint32_t npending;
static uint32_t cap_pending;

/* the last entry with which this member has recorded times */
static uint64_t recorded_term;
static uint64_t recorded_index;

static int64_t last_periodic_ms;

static void record(int64_t min_gain_sec);
static void collect(const StoreVersion *v, int64_t min_gain_sec);
static void add(int64_t id, int64_t remaining_sec);
static bool may_append(void);

/* Record the leases that are no longer renewed, once in each interval. */
void
lease_checkpoint_work(void)
{
	if (clock_coarse_ms() - last_periodic_ms < guc_lease_checkpoint_interval)
		return;
	last_periodic_ms = clock_coarse_ms();
	record(guc_lease_checkpoint_interval / 1000);
}

/* Record all leases, if this member leads. */
void
lease_checkpoint_all(void)
{
	record(1);
}

/* Could the log contain a recorded time that this version does not show? */
bool
lease_checkpoint_is_unapplied(const StoreVersion *v)
{
	return recorded_term == consensus->term &&
		   recorded_index > v->applied_index;
}

/* Have the next lease_checkpoint_flush() remove a lease's recorded time. */
void
lease_checkpoint_remove(int64_t id)
{
	add(id, 0);
}

/*
 * Append the pending changes to this member's log.  If that is not possible
 * now, they are dropped, because they must never reach another leader.
 */
void
lease_checkpoint_flush(void)
{
	for (uint32_t i = 0; i < npending && may_append(); i += ENTRY_LEASES)
		consensus_propose(&(LogOp) {
			.kind = LOGOP_LEASE_CHECKPOINT,
			.checkpoint.leases = &pending[i],
			.checkpoint.n = (uint32_t) size_min(npending - i, ENTRY_LEASES),
		});
	free(pending);
	pending = NULL;
	npending = cap_pending = 0;
}

/* Record the leases that a new leader would extend by min_gain_sec or more. */
static void
record(int64_t min_gain_sec)
{
	Assert(npending == 0 && min_gain_sec > 0);
	if (!may_append())
		return;
	collect(store_pin(), min_gain_sec);
	store_unpin();
	if (npending == 0)
		return;
	lease_checkpoint_flush();
	recorded_term = consensus->term;
	recorded_index = consensus->last_index;
	(void) INJECTION_POINT("consensus-lease-checkpointed");
}

/* Find the times for record().  They are rounded up, so none ends early. */
static void
collect(const StoreVersion *v, int64_t min_gain_sec)
{
	const int64_t now_ms = clock_monotonic_ms() - leases_outage_ms();

	/* repeated attempts to hand over must not fill the log of a stalled member
	 */
	if (follow_is_active(&v->follow) || lease_checkpoint_is_unapplied(v))
		return;
	COWTREE_FOREACH (item, &v->leases)
	{
		const LeaseEntry *lease = lease_from_item(item);
		const int64_t remaining_sec =
			lease_remaining_ms(lease, now_ms) / 1000 + 1;

		if (lease_restart_sec(lease) - remaining_sec >= min_gain_sec &&
			!leases_may_be_revoked(v, lease->id))
			add(lease->id, remaining_sec);
	}
}

/* Add a change to the pending ones. */
static void
add(int64_t id, int64_t remaining_sec)
{
	array_reserve(NULL, pending, cap_pending, npending + 1);
	pending[npending++] =
		(LeaseCheckpoint) {.id = id, .remaining_sec = remaining_sec};
}

/* Would a proposal enter this member's own log within the same step? */
static bool
may_append(void)
{
	return consensus->is_ready &&
		   engine_may_submit(node_engine(consensus->node));
}
