/*
 * memguard.c
 *	  The postmaster's part in a shortage of memory.
 *
 * The raft worker decides what gives way (raft/worker/memory.c).  The postmaster
 * sizes the store and does the killing.  Only it knows the process of a slot for
 * certain: a backend can write any process id into its slot.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <sys/resource.h>
#include <unistd.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "children.h"
#include "memguard.h"
#include "memlimit.h"
#include "storage/cow/store.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"

/*
 * Added to the inherited oom_score_adj, in thousandths of the machine's memory.
 * The raft worker's own score counts the whole store.
 */
#define BACKEND_OOM_STEP 900
#define CONSOLE_OOM_STEP 1000
#define OOM_SCORE_MAX 1000

/*
 * A committed entry must be applied even beyond the limit.  So the store gets
 * addresses for all memory of the machine, unless addresses are limited too.
 */
bool
memguard_create_store(void)
{
	size_t		wanted = (size_t) guc_effective_shared_memory();
	size_t		machine = (size_t) memlimit_bytes("");
	struct rlimit addresses;
	bool		may_reserve = machine > wanted &&
		getrlimit(RLIMIT_AS, &addresses) == 0 &&
		addresses.rlim_cur == RLIM_INFINITY;

	store_use_huge_pages(guc_huge_pages);
	if (!(may_reserve && store_create(machine)) && !store_create(wanted))
		return false;
	store_set_limit(size_min(wanted, machine));
	return true;
}

void
memguard_evict(void)
{
	const Eviction *evictions = store_raft_status()->evictions;

	for (int i = 0; i < STATUS_MAX_EVICTIONS; i++)
	{
		int			slot = (int) atomic_load(&evictions[i].slot);
		uint64_t	generation = atomic_load(&evictions[i].generation);
		pid_t		pid;

		/* the worker may be writing the entry; the next look finds it whole */
		if (generation == 0 || slot != (int) atomic_load(&evictions[i].slot) ||
			generation != control_generation(slot))
			continue;
		pid = children_kill_once(slot);
		if (pid != 0)
			elog_warning("killing process %d: it does not give shared memory "
						 "back", (int) pid);
	}
}

/* Raising the score needs no privilege.  Without /proc, size alone decides. */
void
memguard_offer_self(bool is_console)
{
	int			fd = open("/proc/self/oom_score_adj", O_RDWR | O_CLOEXEC);
	long		score = is_console ? CONSOLE_OOM_STEP : BACKEND_OOM_STEP;
	char		text[24] = "";

	if (fd < 0)
		return;
	if (read(fd, text, sizeof(text) - 1) > 0)
		score += strtol(text, NULL, 10);
	snprintf(text, sizeof(text), "%ld",
			 score < OOM_SCORE_MAX ? score : OOM_SCORE_MAX);
	if (write(fd, text, strlen(text)) < 0)
		elog_debug("could not write oom_score_adj: %s", strerror(errno));
	close(fd);
}
