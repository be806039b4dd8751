/*
 * clock.c
 *    The clocks of leases: renewing, expiring, starting over.
 *
 * A keepalive and the expiry of the same lease may happen at the same time.
 * Each changes the deadline by compare-and-swap.  The first one wins; the other
 * reads the new deadline and decides again.
 *
 * Times are CLOCK_MONOTONIC, which does not change when an administrator sets
 * the time.  It stops while the machine is suspended, and so do leases.
 */
#include "server.h"

/* this layer and below */
#include "state/lease/lease.h"
#include "storage/ipc/raftstatus.h"

static void postpone(const LeaseEntry *lease, int64_t until_ms);
static int64_t full_ms(const LeaseEntry *lease);

int64_t
lease_remaining_ms(const LeaseEntry *lease, int64_t now_ms)
{
	int64_t deadline_ms = atomic_load(&lease->clock->deadline_ms);

	return deadline_ms <= now_ms ? 0 : deadline_ms - now_ms;
}

/*
 * Move the deadline to a full granted time from now on, unless the lease has
 * expired or has a checkpoint.
 */
int64_t
lease_renew(const LeaseEntry *lease, int64_t now_ms)
{
	int64_t deadline_ms = atomic_load(&lease->clock->deadline_ms);
	int64_t renewed_ms = now_ms + lease->granted_sec * 1000;

	Assert(lease->granted_sec > 0 && lease->granted_sec <= LEASE_MAX_TTL_SEC);
	do
	{
		if (deadline_ms <= now_ms)
			return 0;
		if (lease->remaining_sec > 0)
			return LEASE_NEEDS_LOG;
		/* another thread has read the clock later and renewed already */
		if (renewed_ms <= deadline_ms)
			break;
	} while (!atomic_compare_exchange_weak(&lease->clock->deadline_ms,
										   &deadline_ms, renewed_ms));
	return lease->granted_sec;
}

/*
 * Mark the lease as expired if its deadline has passed.  Returns whether it is
 * marked.
 */
bool
lease_expire(const LeaseEntry *lease, int64_t now_ms)
{
	int64_t deadline_ms = atomic_load(&lease->clock->deadline_ms);

	do
	{
		if (deadline_ms == LEASE_OVER)
			return true;
		if (deadline_ms > now_ms)
			return false;
	} while (!atomic_compare_exchange_weak(&lease->clock->deadline_ms,
										   &deadline_ms, LEASE_OVER));
	return true;
}

/*
 * The table has a new member before raft has it, and raft has a removed member
 * longer than the table.
 */
bool
lease_clocks_are_many(const StoreVersion *v)
{
	return v->members.nitems > 1 ||
		   !atomic_load(&raftstatus_get()->reads_are_local);
}

/*
 * Another member may acknowledge this renewal, so this one must not refuse it.
 */
void
lease_extend(const LeaseEntry *lease, int64_t now_ms)
{
	postpone(lease, now_ms + lease->granted_sec * 1000);
}

/* This corrects the clock of a member that started after the last renewal. */
void
lease_limit(const LeaseEntry *lease, int64_t now_ms)
{
	int64_t limit_ms = now_ms + full_ms(lease);
	int64_t deadline_ms = atomic_load(&lease->clock->deadline_ms);

	while (deadline_ms > limit_ms &&
		   !atomic_compare_exchange_weak(&lease->clock->deadline_ms,
										 &deadline_ms, limit_ms))
		continue;
}

/* Start the clocks of all leases anew.  Thread: consensus or apply. */
void
lease_restart_all(const StoreVersion *v, int64_t now_ms)
{
	COWTREE_FOREACH (item, &v->leases)
	{
		const LeaseEntry *lease = lease_from_item(item);

		postpone(lease, now_ms + full_ms(lease));
	}
}

/* No lease gets more than its granted time.  Thread: consensus. */
void
lease_promote(const StoreVersion *v, int64_t now_ms, int64_t grace_ms)
{
	COWTREE_FOREACH (item, &v->leases)
	{
		const LeaseEntry *lease = lease_from_item(item);
		int64_t granted_ms = lease->granted_sec * 1000;

		postpone(lease,
				 now_ms + (grace_ms < granted_ms ? grace_ms : granted_ms));
	}
}

/* Move the deadline to until_ms unless it is later.  LEASE_OVER is earlier. */
static void
postpone(const LeaseEntry *lease, int64_t until_ms)
{
	int64_t deadline_ms = atomic_load(&lease->clock->deadline_ms);

	while (deadline_ms < until_ms &&
		   !atomic_compare_exchange_weak(&lease->clock->deadline_ms,
										 &deadline_ms, until_ms))
		continue;
}

/*
 * The time that the lease has after a start: what the last checkpoint left, or
 * all.
 */
static int64_t
full_ms(const LeaseEntry *lease)
{
	Assert(lease->remaining_sec < lease->granted_sec);
	return (lease->remaining_sec > 0 ? lease->remaining_sec :
									   lease->granted_sec) *
		   1000;
}
