/*
 * raftstatus.c
 *    The location of the raft worker's status.
 *
 * The status lies in store memory, and not in the control area, which every
 * process can write.  A backend that could set reads_are_local or conditions
 * would make all backends serve stale data and stale permissions.
 */
#include "server.h"

/* this layer and below */
#include "storage/cow/store.h"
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

/* Every request reads this cache line, so it is written only for a change. */
bool
raftstatus_note(ConditionSet conditions, bool are_present)
{
	const ConditionSet old = raftstatus_worker_conditions();
	const ConditionSet changed = conditions & (are_present ? ~old : old);

	if (changed != 0)
		atomic_fetch_xor(&raftstatus_get()->conditions, changed);
	return changed != 0;
}
