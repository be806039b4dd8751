/*
 * machine.c
 *    Reads the limits of the machine or container, once at the start.
 *
 * utils/mmgr/budget.c divides the memory; this file gathers its input and logs
 * the result.  The limit of a cgroup also applies to its children, so every
 * level up to the top is read.
 */
#include "server.h"

/* system */
#include <malloc.h>
#include <signal.h>
#include <sys/resource.h>
#include <unistd.h>

/* lib and utils */
#include "lib/cgroup.h"
#include "lib/thread.h"
#include "utils/budget.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "machine.h"
#include "storage/cow/store.h"

#define LEAST_LIMIT_MIB 64
/* the default of max_connections where reserved addresses count */
#define FEW_CONNECTIONS 1000
/* the value of vm.overcommit_memory at which they do */
#define OVERCOMMIT_NEVER 2
/*
 * The address space for libraries, stacks, heaps, the published files, and the
 * slots of the console and of metrics.
 */
#define FIXED_ADDRESS_MIB 1536
#define THREAD_STACK_BYTES (8 * BUDGET_MIB)

/*
 * Under a resource limit below `least`, the server may fail in many places, and
 * not all of them can tell why.
 */
static const struct
{
	int resource;
	const char *name;
	int64_t unit; /* of the message, in those of getrlimit() */
	int64_t least;
} minimums[] = {
	{RLIMIT_AS, "MiB of address space (ulimit -v)", BUDGET_MIB, 2048},
	{RLIMIT_DATA, "MiB of private memory (ulimit -d)", BUDGET_MIB, 512},
	{RLIMIT_FSIZE, "MiB for each file (ulimit -f)", BUDGET_MIB, 256},
	{RLIMIT_STACK, "KiB of stack (ulimit -s)", 1024, 1024},
	{RLIMIT_NPROC, "processes and threads (ulimit -u)", 1, 64},
};

/* a kind of limit that cgroups have */
typedef struct Controller
{
	const char *name;
	/* returns the limit in this directory, of either version, or INT64_MAX */
	int64_t (*read)(const char *dir);
} Controller;

static size_t mappable_bytes(void);
static int64_t usable_addresses(void);
static uint32_t count_processes(const char *root);
static void log_budget(const BudgetInput *input);
static int64_t cgroups_limit(const char *root, const Controller *controller);
static int64_t read_memory_limit(const char *dir);
static int64_t read_cpu_limit(const char *dir);
static int64_t read_pids_limit(const char *dir);
static int64_t read_number(const char *dir, const char *name, int index);
static int64_t resource_limit(int resource);
static int64_t least(int64_t a, int64_t b);

static const Controller memory = {"memory", read_memory_limit};
static const Controller cpu = {"cpu", read_cpu_limit};
static const Controller pids = {"pids", read_pids_limit};

int64_t
machine_memory_bytes(const char *root)
{
	return least((int64_t) sysconf(_SC_PHYS_PAGES) * sysconf(_SC_PAGESIZE),
				 cgroups_limit(root, &memory));
}

uint32_t
machine_count_cpus(const char *root)
{
	return (uint32_t) least(thread_count_cores(), cgroups_limit(root, &cpu));
}

void
machine_adapt_to_limits(void)
{
	pthread_attr_t threads;

	/* a write then fails with EFBIG, instead of killing the process silently */
	signal(SIGXFSZ, SIG_IGN);
	/* glibc would give each thread the whole limit on the stack */
	if (pthread_attr_init(&threads) != 0 ||
		pthread_attr_setstacksize(&threads, THREAD_STACK_BYTES) != 0 ||
		pthread_setattr_default_np(&threads) != 0)
		elog_fatal("could not set the stack size of threads");
	pthread_attr_destroy(&threads);
	/* each arena reserves 64 MiB of addresses */
	if (resource_limit(RLIMIT_AS) != INT64_MAX)
		(void) mallopt(M_ARENA_MAX, 2);

	for (size_t i = 0; i < lengthof(minimums); i++)
	{
		int64_t limit = resource_limit(minimums[i].resource) / minimums[i].unit;

		if (limit < minimums[i].least)
			elog_warning("the server may need %" PRId64
						 " %s, but the limit is %" PRId64,
						 minimums[i].least, minimums[i].name, limit);
	}
}

/* memory_limit may exceed what was found, for a machine that has swap. */
void
machine_set_budget(const char *root)
{
	const BudgetInput input = {
		.limit_bytes =
			(size_t) (guc_memory_limit > 0 ? guc_memory_limit :
											 least(machine_memory_bytes(root),
												   usable_addresses())),
		.mappable_bytes = mappable_bytes(),
		.ncpus = machine_count_cpus(root),
		.max_processes = count_processes(root),
		.hash_bytes = (size_t) guc_argon2_memory * 1024,
		.max_request_bytes = (size_t) guc_max_request_bytes,
		.hash_slots = (uint32_t) guc_auth_hash_slots,
		.max_connections = (uint32_t) guc_max_connections,
		.persist_queue_bytes = (size_t) guc_persist_queue_bytes,
	};

	if (guc_memory_limit > 0 &&
		input.limit_bytes < LEAST_LIMIT_MIB * BUDGET_MIB)
		elog_fatal_hint(NULL, "A number without a unit means bytes.",
						"memory_limit must be at least %d MiB",
						LEAST_LIMIT_MIB);
	server_budget = budget_divide(&input);
	log_budget(&input);
	if (guc_memory_limit > machine_memory_bytes(root))
		elog_write(
			LOG_LEVEL_WARNING,
			"The kernel may kill server processes under load.", NULL,
			"memory_limit exceeds the memory of the machine or its cgroup");
}

/*
 * The largest store that the resource limits allow; 0 if there are none.  The
 * store would round any other size up to whole extents, beyond the limit.
 */
static size_t
mappable_bytes(void)
{
	const int64_t limit =
		least(usable_addresses(), resource_limit(RLIMIT_FSIZE));

	if (limit == INT64_MAX)
		return 0;
	return size_max((size_t) limit / STORE_EXTENT_BYTES, 1) *
		   STORE_EXTENT_BYTES;
}

/*
 * The address space for the budget, in bytes; INT64_MAX if it is unlimited.
 * The slots of the backends get the same amount again.
 */
static int64_t
usable_addresses(void)
{
	const int64_t limit = resource_limit(RLIMIT_AS);

	if (limit == INT64_MAX)
		return INT64_MAX;
	return (int64_t) size_max(
		size_less((size_t) limit, FIXED_ADDRESS_MIB * BUDGET_MIB) / 2,
		LEAST_LIMIT_MIB * BUDGET_MIB);
}

/*
 * How many backends may there be?  A quarter of the limit remains for the
 * server's threads and for other programs.  Each slot also reserves some
 * megabytes of addresses, which matters only where they count.
 */
static uint32_t
count_processes(const char *root)
{
	const int64_t slot_addresses =
		BUDGET_REQUEST_COPIES * guc_max_request_bytes + (int64_t) BUDGET_MIB;
	int64_t limit =
		least(cgroups_limit(root, &pids), resource_limit(RLIMIT_NPROC));

	limit = least(limit, read_number(root, "proc/sys/kernel/pid_max", 0));
	limit = least(limit, read_number(root, "proc/sys/kernel/threads-max", 0));
	limit -= limit / 4;
	if (resource_limit(RLIMIT_AS) != INT64_MAX ||
		read_number(root, "proc/sys/vm/overcommit_memory", 0) ==
			OVERCOMMIT_NEVER)
		limit = least(limit, FEW_CONNECTIONS);
	limit = least(limit, usable_addresses() / slot_addresses + 1);
	return (uint32_t) least(limit, UINT32_MAX);
}

/* Tell the operator what fits, and warn of settings that do not. */
static void
log_budget(const BudgetInput *input)
{
	const Budget *budget = &server_budget;
	const size_t nempty = budget_count_connections(budget, budget->pool_bytes);
	const size_t store_bytes = (size_t) guc_effective_shared_memory();
	const bool is_mapping_limited = store_bytes == input->mappable_bytes / 2 &&
									store_bytes / 4 * 3 <= budget->data_bytes;
	char detail[256];

	snprintf(
		detail, sizeof(detail),
		"Data and connections share %zu MiB. Password hashes have %zu MiB "
		"(%" PRIu32 " at a time), the tables %zu MiB, and the write "
		"queues %zu MiB.",
		budget->pool_bytes / BUDGET_MIB, budget->hash_bytes / BUDGET_MIB,
		budget->hash_slots,
		(budget->table_index_bytes + budget->table_change_bytes) / BUDGET_MIB,
		(budget->log_queue_bytes + budget->persist_queue_bytes) / BUDGET_MIB);
	elog_write(LOG_LEVEL_INFO, detail, NULL,
			   "memory budget of %zu MiB: up to %zu MiB of data, and up to %zu "
			   "connections",
			   budget->limit_bytes / BUDGET_MIB,
			   (is_mapping_limited ? store_bytes / 4 * 3 : budget->data_bytes) /
				   BUDGET_MIB,
			   size_min(nempty, budget->max_connections));
	if (guc_max_connections == 0 &&
		budget->max_connections == input->max_processes)
		elog_info("max_connections is %" PRIu32 ", because of the limits on "
				  "processes or address space",
				  budget->max_connections);
	if (is_mapping_limited)
		elog_info(
			"the room for data is reduced by the limit on address space or file size (ulimit -v, -f)");
	if ((size_t) guc_max_connections > nempty)
		elog_warning("max_connections is %" PRId64
					 ", but only %zu connections fit into memory",
					 guc_max_connections, nempty);
	if (budget->is_overcommitted)
		elog_write(LOG_LEVEL_WARNING,
				   "The kernel may kill server processes under load.",
				   "Give the server more memory, or lower argon2_memory or "
				   "auth_hash_slots.",
				   "%zu MiB of memory is not enough for these settings",
				   budget->limit_bytes / BUDGET_MIB);
	if (guc_quota_backend_bytes > (int64_t) budget->data_bytes)
		elog_write(LOG_LEVEL_WARNING,
				   "Puts will be refused before the quota is reached.",
				   "Lower quota_backend_bytes or give the server more memory.",
				   "the quota does not fit into memory");
}

/* The least limit of this process's cgroup and its parents, or INT64_MAX. */
static int64_t
cgroups_limit(const char *root, const Controller *controller)
{
	int64_t limit = INT64_MAX;
	char dir[PATH_MAX];

	if (!cgroup_find(root, controller->name, dir))
		return limit;
	for (char *slash; (slash = strrchr(dir, '/')) != NULL; *slash = '\0')
		limit = least(limit, controller->read(dir));
	return limit;
}

/* In bytes.  Above memory.high, the kernel all but stops a server without swap.
 */
static int64_t
read_memory_limit(const char *dir)
{
	return least(least(read_number(dir, "memory.max", 0),
					   read_number(dir, "memory.high", 0)),
				 read_number(dir, "memory.limit_in_bytes", 0));
}

/* In CPUs, rounded up. */
static int64_t
read_cpu_limit(const char *dir)
{
	const int64_t quota = least(read_number(dir, "cpu.max", 0),
								read_number(dir, "cpu.cfs_quota_us", 0));
	const int64_t period = least(read_number(dir, "cpu.max", 1),
								 read_number(dir, "cpu.cfs_period_us", 0));

	if (quota == INT64_MAX || period == INT64_MAX)
		return INT64_MAX;
	return (quota - 1) / period + 1;
}

/* In processes and threads. */
static int64_t
read_pids_limit(const char *dir)
{
	return read_number(dir, "pids.max", 0);
}

/*
 * The first (index 0) or second number of a file.  INT64_MAX if the file is
 * missing or has no positive number there, as in "max" and "-1".
 */
static int64_t
read_number(const char *dir, const char *name, int index)
{
	char path[PATH_MAX];
	long long numbers[2];
	FILE *file;
	int n;

	Assert(index == 0 || index == 1);
	if (snprintf(path, sizeof(path), "%s/%s", dir, name) >=
			(int) sizeof(path) ||
		(file = fopen(path, "re")) == NULL)
		return INT64_MAX;
	n = fscanf(file, "%lld %lld", &numbers[0], &numbers[1]);
	fclose(file);
	return n > index && numbers[index] > 0 ? numbers[index] : INT64_MAX;
}

/* The soft limit; INT64_MAX: none. */
static int64_t
resource_limit(int resource)
{
	struct rlimit limit;

	if (getrlimit(resource, &limit) != 0 || limit.rlim_cur == 0 ||
		limit.rlim_cur > INT64_MAX)
		return INT64_MAX;
	return (int64_t) limit.rlim_cur;
}

static int64_t
least(int64_t a, int64_t b)
{
	return a < b ? a : b;
}
