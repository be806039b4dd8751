/*
 * oom.c
 *    The postmaster's part in a shortage of memory.
 *
 * The raft worker decides which processes must release memory
 * (raftworker/mempressure.c).  The postmaster sizes the store and does the
 * killing. Only it knows the process of a slot for certain: a backend can write
 * any process id into its slot.
 *
 * Backends wait for each other's memory (storage/ipc/workmem.c).  The
 * postmaster closes connections only when that cannot help: the store has grown
 * into their memory, no waiting backend has been served for a while, or one
 * user's memory keeps another user waiting.
 */
#include "server.h"

/* system */
#include <signal.h>
#include <sys/resource.h>
#include <unistd.h>

/* lib and utils */
#include "utils/budget.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "machine.h"
#include "oom.h"
#include "postmaster/admission/admission.h"
#include "postmaster/pmchild.h"
#include "storage/cow/store.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"
#include "storage/ipc/workmem.h"

#define POLL_MS 50
/* with this much free memory, one check in a second is enough */
#define PLENTY_BYTES ((int64_t) 1024 * 1024 * 1024)
/* for which waiting backends may make no progress */
#define PATIENCE_MS 2000
/* for which one may wait while others are served; below the request timeout */
#define OVERTAKEN_MS 4000
/* for a backend that was told to end; it may have locks to give up */
#define KILL_AFTER_MS 6000
/* a claim weighs more than idle connections, because it should be short-lived
 */
#define CLAIM_WEIGHT 4
/* a prime; users with the same remainder count as one */
#define USER_BUCKETS 1021

/* what a check has found among the backends */
typedef struct Shortage
{
	int64_t free_bytes; /* once the closed connections are gone */
	int waiter;			/* the slot that needs the least memory, or -1 */
	bool has_progress;	/* a waiting backend was served recently */
} Shortage;

/* what decides the order in which connections are closed */
typedef struct Rank
{
	Child *child;
	size_t user_weight;
	size_t claimed_mib;
	bool has_streams;
} Rank;

static int64_t checked_ms;
static int64_t relieved_ms; /* when connections were closed for a waiter */
static bool has_plenty;

static void kill_store_holders(void);
static void check_backends(void);
static Shortage find_shortage(void);
static int find_overtaken(size_t *weight);
static size_t find_own_queue(const size_t by_user[USER_BUCKETS],
							 size_t anonymous_weight, size_t *bucket);
static bool was_served_recently(int slot);
static void close_connections(int64_t bytes, int waiter, size_t spared_weight);
static Child *choose_victim(int waiter, size_t spared_weight);
static size_t weigh_users(size_t by_user[USER_BUCKETS]);
static bool may_close(const Child *child);
static bool ranks_before(const Rank *a, const Rank *b);
static uint64_t user_of(int slot);
static size_t weight_of(int slot);
static size_t needed_bytes(int slot);

/*
 * A committed entry must be applied even beyond the limit.  So the store gets
 * addresses for all memory of the machine, unless addresses are limited too.
 */
bool
oom_create_store(void)
{
	size_t wanted = (size_t) guc_effective_shared_memory();
	size_t machine = (size_t) machine_memory_bytes("");
	struct rlimit addresses;
	bool may_reserve = machine > wanted &&
					   getrlimit(RLIMIT_AS, &addresses) == 0 &&
					   addresses.rlim_cur == RLIM_INFINITY;

	store_use_huge_pages(guc_huge_pages);
	if (!(may_reserve && store_create(machine)) && !store_create(wanted))
		return false;
	store_set_limit(size_min(wanted, server_budget.pool_bytes));
	return true;
}

void
oom_evict(void)
{
	kill_store_holders();
	if (clock_monotonic_ms() < checked_ms + POLL_MS)
		return;
	checked_ms = clock_monotonic_ms();
	check_backends();
}

int64_t
oom_next_ms(void)
{
	return has_plenty ? -1 : POLL_MS;
}

/* Kill the processes that the raft worker has named. */
static void
kill_store_holders(void)
{
	const Eviction *evictions = raftstatus_get()->evictions;

	for (int i = 0; i < STATUS_MAX_EVICTIONS; i++)
	{
		uint64_t sequence = seqlock_read_begin(&evictions[i].lock);
		int slot = (int) evictions[i].slot;
		uint64_t generation = evictions[i].generation;
		pid_t pid;

		/*
		 * the worker may be writing the entry; the next check finds it complete
		 */
		if (!seqlock_read_end(&evictions[i].lock, sequence) ||
			generation == 0 || generation != control_generation(slot))
			continue;
		pid = pmchild_kill_once(slot);
		if (pid != 0)
			elog_warning(
				"killing process %d: it is not releasing shared memory",
				(int) pid);
	}
}

/*
 * Close connections if the backends have too much memory or are stuck.  The few
 * connections that admission always accepts may overdraw the pool a little.
 */
static void
check_backends(void)
{
	const int64_t reserve = (int64_t) server_budget.request_bytes;
	const Shortage shortage = find_shortage();
	int waiter = shortage.waiter;
	size_t spared_weight = 0;

	has_plenty = shortage.free_bytes > PLENTY_BYTES;
	if (shortage.free_bytes < -reserve / 2)
	{
		close_connections(reserve - shortage.free_bytes, -1, 0);
		return;
	}
	if (waiter < 0 || checked_ms < relieved_ms + PATIENCE_MS)
		return;
	if (shortage.has_progress && (waiter = find_overtaken(&spared_weight)) < 0)
		return;
	relieved_ms = checked_ms;
	if (!workmem_can_fit(needed_bytes(waiter)))
		return;
	close_connections((int64_t) workmem_wanted_bytes(waiter) + reserve / 4 * 5 -
						  shortage.free_bytes,
					  waiter, spared_weight);
}

/*
 * Look at all backends, and kill those that have ignored the order to end.  No
 * connection is closed for the sake of an unauthenticated client.
 */
static Shortage
find_shortage(void)
{
	const int64_t long_ago_ms = checked_ms - PATIENCE_MS;
	Shortage found = {.free_bytes = workmem_free_bytes(), .waiter = -1};

	for (int slot = 0; slot < (int) control_slots_used(); slot++)
	{
		const Child *child = pmchild_find_client(slot);
		const WorkMemClaim *claim = &control_slot(slot)->work_mem;

		if (child == NULL)
			continue;
		if (child->closed_ms != 0)
		{
			found.free_bytes += (int64_t) (BUDGET_CONNECTION_BYTES +
										   workmem_claimed_bytes(slot));
			if (checked_ms >= child->closed_ms + KILL_AFTER_MS)
				(void) pmchild_kill_once(slot);
			continue;
		}
		if (atomic_load(&store_status()->auth_enabled) &&
			!admission_has_identity(slot))
			continue;
		found.has_progress |= was_served_recently(slot);
		if (workmem_wanted_bytes(slot) > 0 &&
			atomic_load(&claim->waiting_since_ms) <= long_ago_ms &&
			(found.waiter < 0 ||
			 needed_bytes(slot) < needed_bytes(found.waiter)))
			found.waiter = slot;
	}
	return found;
}

/*
 * Small requests can take turns forever in what another user leaves, so their
 * progress does not help a larger one.  Returns the slot that has waited too
 * long and whose user would hold the least, and sets *weight to that; or -1.
 *
 * A request that is queued behind those of its own user does not count.  Only
 * unauthenticated connections could be closed for it, which may be probes, or
 * that user's own connections whose tokens have not been checked yet.
 */
static int
find_overtaken(size_t *weight)
{
	size_t by_user[USER_BUCKETS];
	const size_t anonymous_weight = weigh_users(by_user);
	size_t heaviest;
	const size_t queued_bytes =
		find_own_queue(by_user, anonymous_weight, &heaviest);
	int found = -1;

	for (int slot = 0; slot < (int) control_slots_used(); slot++)
	{
		const Child *child = pmchild_find_client(slot);
		const size_t wanted = workmem_wanted_bytes(slot);
		const size_t own =
			by_user[user_of(slot) % USER_BUCKETS] + CLAIM_WEIGHT * wanted;

		if (child == NULL || child->closed_ms != 0 || wanted == 0 ||
			atomic_load(&control_slot(slot)->work_mem.waiting_since_ms) >
				checked_ms - OVERTAKEN_MS ||
			!admission_has_identity(slot) || (found >= 0 && own >= *weight))
			continue;
		if (user_of(slot) % USER_BUCKETS == heaviest &&
			needed_bytes(slot) <= queued_bytes)
			continue;
		found = slot;
		*weight = own;
	}
	return found;
}

/*
 * Set *bucket to that of the user who holds the most.  Returns up to which size
 * that user's requests are only queued behind each other: they must fit into
 * the reserve, and into what the user has claimed already.  Returns 0 if the
 * unauthenticated clients hold more than any user, or if the queue stands
 * still.
 */
static size_t
find_own_queue(const size_t by_user[USER_BUCKETS], size_t anonymous_weight,
			   size_t *bucket)
{
	size_t claimed = 0;
	bool has_progress = false;

	*bucket = 0;
	for (size_t i = 1; i < USER_BUCKETS; i++)
		if (by_user[i] > by_user[*bucket])
			*bucket = i;
	if (anonymous_weight > by_user[*bucket])
		return 0;
	for (int slot = 0; slot < (int) control_slots_used(); slot++)
		if (may_close(pmchild_find_client(slot)) &&
			admission_has_identity(slot) &&
			user_of(slot) % USER_BUCKETS == *bucket)
		{
			claimed += workmem_claimed_bytes(slot);
			has_progress |= was_served_recently(slot);
		}
	return has_progress ? size_min(claimed, server_budget.request_bytes) : 0;
}

/* Has this backend recently returned memory that it had waited for? */
static bool
was_served_recently(int slot)
{
	const int64_t served_ms =
		atomic_load(&control_slot(slot)->work_mem.served_ms);

	return served_ms > checked_ms - PATIENCE_MS && served_ms <= checked_ms;
}

/* Free this many bytes, as far as choose_victim() finds connections. */
static void
close_connections(int64_t bytes, int waiter, size_t spared_weight)
{
	uint32_t n = 0;
	Child *victim;

	while (bytes > 0 && (victim = choose_victim(waiter, spared_weight)) != NULL)
	{
		bytes -= (int64_t) (BUDGET_CONNECTION_BYTES +
							workmem_claimed_bytes(victim->slot));
		victim->closed_ms = checked_ms;
		pmchild_signal_process(victim->pid, SIGINT);
		n++;
	}
	if (n == 0)
		return;
	counter_add(COUNTER_CONNECTIONS_EVICTED, n);
	elog_write(
		LOG_LEVEL_WARNING,
		"Unauthenticated clients are closed first, and then those of the "
		"users who hold the most memory.",
		"Delete keys and compact, or give the server more memory "
		"(memory_limit).",
		"closing %" PRIu32 " connections: the data leaves them only %zu "
		"MiB of memory",
		n, workmem_limit_bytes() / BUDGET_MIB);
}

/*
 * The connection to close next, or NULL: an unauthenticated one, or else the
 * largest one of the user who holds the most.  `waiter` is the slot that is to
 * get the memory, or -1.  Unless spared_weight is 0, users who hold no more
 * than that keep their connections.
 */
static Child *
choose_victim(int waiter, size_t spared_weight)
{
	const size_t needed = waiter < 0 ? 0 : needed_bytes(waiter);
	/* a request of unusual size displaces only users that hold even more */
	const size_t least_claim =
		needed > server_budget.request_bytes ? needed : 0;
	const int nslots = (int) control_slots_used();
	size_t by_user[USER_BUCKETS];
	Rank best = {.child = NULL};

	(void) weigh_users(by_user);
	for (int slot = 0; slot < nslots; slot++)
	{
		Rank rank = {.child = pmchild_find_client(slot)};

		if (slot == waiter || !may_close(rank.child))
			continue;
		rank.has_streams = atomic_load(&control_slot(slot)->nstreams) > 0;
		/* a small claim only shows that the connection is in use */
		rank.claimed_mib = workmem_claimed_bytes(slot) / BUDGET_MIB;
		/* a request of unusual size does not displace logins and probes */
		if (!admission_has_identity(slot) &&
			(least_claim == 0 ||
			 checked_ms >= rank.child->started_ms + PATIENCE_MS))
			rank.user_weight = SIZE_MAX;
		else if (workmem_claimed_bytes(slot) < least_claim)
			continue;
		else if (user_of(slot) != 0)
			rank.user_weight = by_user[user_of(slot) % USER_BUCKETS];
		else
			rank.user_weight = CLAIM_WEIGHT * rank.claimed_mib * BUDGET_MIB;
		if (spared_weight > 0 && rank.user_weight <= spared_weight)
			continue;
		if (best.child == NULL || ranks_before(&rank, &best))
			best = rank;
	}
	return best.child;
}

/*
 * Add up what the connections of each user hold.  Returns the sum for those
 * that have not authenticated.
 */
static size_t
weigh_users(size_t by_user[USER_BUCKETS])
{
	size_t anonymous_weight = 0;

	memset(by_user, 0, USER_BUCKETS * sizeof(*by_user));
	for (int slot = 0; slot < (int) control_slots_used(); slot++)
	{
		if (!may_close(pmchild_find_client(slot)))
			continue;
		if (admission_has_identity(slot))
			by_user[user_of(slot) % USER_BUCKETS] += weight_of(slot);
		else
			anonymous_weight += weight_of(slot);
	}
	return anonymous_weight;
}

/*
 * The metrics port, the console and the reserved slots are spared as long as
 * they hold little.  But anybody can occupy the first two over TCP, so there an
 * unauthenticated client only has time for a probe or a login.  child may be
 * NULL.
 */
static bool
may_close(const Child *child)
{
	if (child == NULL || child->closed_ms != 0)
		return false;
	if ((child->kind == CHILD_METRICS || child->kind == CHILD_CONSOLE) &&
		!admission_has_identity(child->slot) &&
		checked_ms >= child->started_ms + PATIENCE_MS)
		return true;
	return workmem_claimed_bytes(child->slot) >= BUDGET_MIB ||
		   child->kind == CHILD_BACKEND;
}

/*
 * Should connection a be closed before b?  A client of several members usually
 * has its keepalives and watches on only one of its connections.  Among equals,
 * the newer one is closed.
 */
static bool
ranks_before(const Rank *a, const Rank *b)
{
	if (a->user_weight != b->user_weight)
		return a->user_weight > b->user_weight;
	if (a->claimed_mib != b->claimed_mib)
		return a->claimed_mib > b->claimed_mib;
	if (a->has_streams != b->has_streams)
		return b->has_streams;
	return a->child->started_ms > b->child->started_ms;
}

/* A hash of the connection's user; 0 for root, and without authentication. */
static uint64_t
user_of(int slot)
{
	return atomic_load(&control_slot(slot)->counted_user);
}

/* What a connection adds to the memory that its user holds. */
static size_t
weight_of(int slot)
{
	const size_t claimed_mib = workmem_claimed_bytes(slot) / BUDGET_MIB;

	return BUDGET_CONNECTION_BYTES + CLAIM_WEIGHT * claimed_mib * BUDGET_MIB;
}

/* The claim that a waiting backend would like to have. */
static size_t
needed_bytes(int slot)
{
	return workmem_claimed_bytes(slot) + workmem_wanted_bytes(slot);
}
