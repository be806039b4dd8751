/*
 * raftstatus_derived.c
 *    What follows from the raft worker's status together with the settings and
 *    the control area.
 *
 * This is not in raftstatus.c, which is also linked without those two.
 */
#include "server.h"

/* lib and utils */
#include "utils/budget.h"
#include "utils/guc.h"

/* this layer and below */
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"

/* A raft worker that is stopped cannot report that itself. */
const char *
raftstatus_impairment(void)
{
	const RaftStatus *status = raftstatus_get();

	if (atomic_load(&status->peers.has_peers) &&
		control_reports()->worker_is_stopped)
		return "the raft worker makes no progress";
	return atomic_load(&status->impairment);
}

/*
 * A member has to store what the others accept, so a lower quota would not
 * protect it, and would only raise the alarm NOSPACE for all.
 */
int64_t
raftstatus_quota_bytes(void)
{
	const int64_t own = guc_effective_quota();
	const int64_t median = atomic_load(&raftstatus_get()->median_quota_bytes);

	return median > own ? median : own;
}

/* Data is limited by the budget, and by three quarters of the store's size. */
uint64_t
raftstatus_memory_bytes(void)
{
	const uint64_t voters = atomic_load(&raftstatus_get()->voters_memory_bytes);

	return voters > 0 ?
			   voters :
			   size_min(server_budget.data_bytes,
						(size_t) guc_effective_shared_memory() / 4 * 3);
}

/* The two units are close enough for shares; submission.c needs each. */
uint64_t
raftstatus_capacity_bytes(void)
{
	return size_min((size_t) raftstatus_quota_bytes(),
					raftstatus_memory_bytes());
}
