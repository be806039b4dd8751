/*
 * raftstatus.c
 *    The location of the raft worker's status.
 *
 * The status lies in store memory, and not in the control area, which every
 * process can write.  A backend that could set reads_are_local or is_ready
 * would make all backends serve stale data and stale permissions.
 */
#include "server.h"

/* lib and utils */
#include "utils/guc.h"

/* this layer and below */
#include "common/attribution.h"
#include "storage/cow/store.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"

static_assert(sizeof(RaftStatus) <= STORE_FIXED_AREA_BYTES,
			  "RaftStatus must fit into the fixed area of the store");

static RaftStatus *substitute;

/* Give a status to a process that runs before the store exists. */
void
raftstatus_substitute(RaftStatus *status)
{
	substitute = status;
}

RaftStatus *
raftstatus_get(void)
{
	return substitute != NULL ? substitute : store_fixed_area();
}

/* Steps within the tolerance add up, because the reference stays as it is. */
bool
raftstatus_clock_was_set(int64_t origin_ms)
{
	return llabs(origin_ms - atomic_load(&raftstatus_get()->clock_origin_ms)) >
		   ATTRIBUTION_TOLERANCE_MS;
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
