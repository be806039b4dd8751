/*
 * oom.c
 *    The postmaster's part when the store is short of memory.
 *
 * The raft worker decides which processes must release memory
 * (raftworker/health/mempressure.c).  The postmaster sizes the store and does
 * the killing. Only it knows the process of a slot for certain: a backend can
 * write any process id into its slot.
 */
#include "server.h"

/* lib and utils */
#include "utils/budget.h"
#include "utils/guc.h"

/* this layer and below */
#include "machine.h"
#include "oom.h"
#include "postmaster/pmchild.h"
#include "storage/cow/store.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"

/*
 * A committed entry must be applied even beyond the limit.  So the store gets
 * addresses for all memory of the machine, as far as resource limits allow.
 */
bool
oom_create_store(void)
{
	size_t wanted = (size_t) guc_effective_shared_memory();
	size_t mappable = server_budget.input.mappable_bytes;
	size_t most = size_min((size_t) machine_memory_bytes(""),
						   mappable > 0 ? mappable : SIZE_MAX);

	store_use_huge_pages(guc_huge_pages);
	if (!(most > wanted && store_create(most)) && !store_create(wanted))
		return false;
	store_set_limit(size_min(wanted, server_budget.pool_bytes));
	return true;
}

/* Kill the processes that the raft worker has named. */
void
oom_evict(void)
{
	const Eviction *evictions = raftstatus_get()->evictions;

	for (int i = 0; i < STATUS_MAX_EVICTIONS; i++)
	{
		uint64_t sequence = seqlock_read_begin(&evictions[i].lock);
		int slot = (int) evictions[i].slot;
		uint64_t generation = evictions[i].generation;

		/*
		 * the worker may be writing the entry; the next check finds it complete
		 */
		if (!seqlock_read_end(&evictions[i].lock, sequence) ||
			generation == 0 || generation != control_generation(slot))
			continue;
		pmchild_kill_once(slot, "it is not releasing shared memory");
	}
}
