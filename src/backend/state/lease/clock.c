/*
 * clock.c
 *    The clocks of leases: renewing, expiring, starting over.
 *
 * The leader's consensus thread both renews and expires, so the two cannot
 * race.  Apply sets the clock of a new lease, and those of a cluster that
 * follows an etcd, in which leases are neither renewed nor expired.
 *
 * Times are CLOCK_MONOTONIC, which does not change when an administrator sets
 * the time.  It stops while the machine is suspended, and so do leases.
 */
#include "server.h"

/* this layer and below */
#include "state/lease/lease.h"

static void set_remaining_ms(const LeaseEntry *lease, int64_t now_ms,
							 int64_t remaining_ms);

/* The result is meaningful only on the leader. */
int64_t
lease_remaining_ms(const LeaseEntry *lease, int64_t now_ms)
{
	int64_t deadline_ms = atomic_load(&lease->clock->deadline_ms);

	return deadline_ms <= now_ms ? 0 : deadline_ms - now_ms;
}

/* A recorded time of 0 means that none is recorded. */
int64_t
lease_restart_sec(const LeaseEntry *lease)
{
	Assert(lease->remaining_sec < lease->granted_sec);
	return lease->remaining_sec > 0 ? lease->remaining_sec : lease->granted_sec;
}

/* Move the deadline to the full granted time from now on. */
void
lease_renew(const LeaseEntry *lease, int64_t now_ms)
{
	set_remaining_ms(lease, now_ms, lease->granted_sec * 1000);
}

/* LEASE_OVER is earlier than any time, so a marked lease stays expired. */
bool
lease_expire(const LeaseEntry *lease, int64_t now_ms)
{
	if (lease_remaining_ms(lease, now_ms) > 0)
		return false;
	atomic_store(&lease->clock->deadline_ms, LEASE_OVER);
	return true;
}

/* Has lease_expire() marked the lease? */
bool
lease_is_expired(const LeaseEntry *lease)
{
	return atomic_load(&lease->clock->deadline_ms) == LEASE_OVER;
}

/* The previous deadlines are meaningless, so they may also move back. */
void
lease_restart_all(const StoreVersion *v, int64_t now_ms, int64_t grace_ms)
{
	COWTREE_FOREACH (item, &v->leases)
	{
		const LeaseEntry *lease = lease_from_item(item);
		const int64_t restart_ms = lease_restart_sec(lease) * 1000;

		lease->clock->checkpoint_index = 0;
		set_remaining_ms(lease, now_ms,
						 restart_ms > grace_ms ? restart_ms : grace_ms);
	}
}

/* A lease that had run out before the outage stays as it is. */
void
lease_postpone_all(const StoreVersion *v, int64_t now_ms, int64_t outage_ms)
{
	Assert(outage_ms > 0);
	COWTREE_FOREACH (item, &v->leases)
	{
		const LeaseEntry *lease = lease_from_item(item);
		const int64_t before_ms = lease_remaining_ms(lease, now_ms - outage_ms);

		if (before_ms > 0)
			set_remaining_ms(lease, now_ms, before_ms);
	}
}

/* Set the deadline.  No lease gets more than its granted time. */
static void
set_remaining_ms(const LeaseEntry *lease, int64_t now_ms, int64_t remaining_ms)
{
	Assert(lease->granted_sec > 0 && lease->granted_sec <= LEASE_MAX_TTL_SEC);
	if (remaining_ms > lease->granted_sec * 1000)
		remaining_ms = lease->granted_sec * 1000;
	atomic_store(&lease->clock->deadline_ms, now_ms + remaining_ms);
}
