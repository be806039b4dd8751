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

static int64_t last_periodic_ms;

static void record(int64_t error_sec);
static void collect(const StoreVersion *v, int64_t error_sec);
static void add(const LeaseEntry *lease, int64_t remaining_sec);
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

/*
 * Returns true if the lease has no recorded time, and the log will not give it
 * one.  Otherwise the caller has to call lease_checkpoint_flush(), and ask
 * again when the log has been applied.
 */
bool
lease_checkpoint_remove(const StoreVersion *v, const LeaseEntry *lease)
{
	if (lease->clock->checkpoint_index > v->applied_index)
		return false;
	if (lease->remaining_sec == 0 ||
		INJECTION_POINT("lease-keep-recorded") != 0)
		return true;
	add(lease, 0);
	return false;
}

/*
 * Append the pending changes to this member's log.  If that is not possible
 * now, they are dropped, because they must never reach another leader.
 */
void
lease_checkpoint_flush(void)
{
	const StoreVersion *v;

	if (npending == 0)
		return;
	for (uint32_t i = 0; i < npending && may_append(); i += ENTRY_LEASES)
		consensus_propose(&(LogOp) {
			.kind = LOGOP_LEASE_CHECKPOINT,
			.checkpoint.leases = &pending[i],
			.checkpoint.n = (uint32_t) size_min(npending - i, ENTRY_LEASES),
		});
	v = store_pin();
	for (uint32_t i = 0; i < npending; i++)
	{
		const LeaseEntry *lease = lease_find(v, pending[i].id);

		if (lease != NULL)
			lease->clock->checkpoint_index = consensus->last_index;
	}
	store_unpin();
	free(pending);
	pending = NULL;
	npending = cap_pending = 0;
}

/* Record the leases whose time a new leader would misjudge by error_sec. */
static void
record(int64_t error_sec)
{
	Assert(npending == 0 && error_sec > 0);
	if (!may_append())
		return;
	collect(store_pin(), error_sec);
	store_unpin();
	if (npending == 0)
		return;
	lease_checkpoint_flush();
	(void) INJECTION_POINT("consensus-lease-checkpointed");
}

/* Find the times for record().  They are rounded up, so none ends early. */
static void
collect(const StoreVersion *v, int64_t error_sec)
{
	const int64_t now_ms = clock_monotonic_ms() - leases_outage_ms();
	/* some clients know only this member, and have to wait for its restart */
	const int64_t least_ms = consensus->is_stopping ? LEASES_RECONNECT_MS : 1;

	if (follow_is_active(&v->follow))
		return;
	COWTREE_FOREACH (item, &v->leases)
	{
		const LeaseEntry *lease = lease_from_item(item);
		const int64_t remaining_ms = lease_remaining_ms(lease, now_ms);
		const int64_t remaining_sec = clock_earlier(
			((remaining_ms > least_ms ? remaining_ms : least_ms) + 999) / 1000,
			lease->granted_sec);

		/* a stalled leader that keeps handing over must not fill its log */
		if (lease->clock->checkpoint_index > v->applied_index)
			continue;
		/* after an outage, a lease can have more than its recorded time */
		if (llabs(lease_restart_sec(lease) - remaining_sec) >= error_sec &&
			!leases_may_be_revoked(v, lease->id))
			add(lease, remaining_sec);
	}
}

/* Add a change to the pending ones.  Its index is not known yet. */
static void
add(const LeaseEntry *lease, int64_t remaining_sec)
{
	lease->clock->checkpoint_index = UINT64_MAX;
	array_reserve(NULL, pending, cap_pending, npending + 1);
	pending[npending++] =
		(LeaseCheckpoint) {.id = lease->id, .remaining_sec = remaining_sec};
}

/* Would a proposal enter this member's own log within the same step? */
static bool
may_append(void)
{
	return consensus->is_ready &&
		   engine_may_submit(node_engine(consensus->node));
}
