/*
 * altercheck.c
 *    Refuses values of ALTER SYSTEM with which this member could not work.
 *
 * An administrator may have no access to the machine, and then cannot repair a
 * server that does not start.  This file compares the settings of the next
 * start with the present data and with the resources of the machine.
 *
 * A check runs only if the changed setting affects it, so that one shortage
 * does not prevent the remedy for another.
 */
#include "server.h"

/* system */
#include <sys/mman.h>

/* lib and utils */
#include "lib/errtext.h"
#include "utils/budget.h"
#include "utils/guc.h"

/* this layer and below */
#include "altercheck.h"
#include "storage/cow/store.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"

#define MB ((uint64_t) 1024 * 1024)
/* room for further writes */
#define SPARE_DATA_BYTES (4 * MB)
#define SPARE_MEMORY_BYTES (64 * MB)
/* the threads of the raft worker need more addresses than this process */
#define WORKER_ADDRESS_BYTES (1024 * MB)
/* the default of max_connections if addresses are limited */
#define DEFAULT_CONNECTIONS 1000
/* full, current and preallocated segments of the log, and of the archive */
#define SEGMENTS_ON_DISK 4

static uint64_t with_root_reserve(uint64_t bytes);
static bool data_fits_quota(char *error, size_t error_size);
static bool data_fits_memory(char *error, size_t error_size);
static bool data_fits_budget(char *error, size_t error_size);
static bool memory_is_mappable(char *error, size_t error_size);
static bool can_map(size_t bytes, int flags);
static bool segments_fit_disk(char *error, size_t error_size);

/* The variables have the values of the next start, and `variable` is new. */
bool
altercheck_run(const void *variable, char *error, size_t error_size)
{
	const bool is_quota = variable == &guc_quota_backend_bytes;
	const bool sizes_store = variable == &guc_shared_memory_size ||
							 (is_quota && guc_shared_memory_size == 0);
	const bool sizes_slots =
		variable == &guc_max_connections || variable == &guc_max_request_bytes;

	if (is_quota && !data_fits_quota(error, error_size))
		return false;
	if (sizes_store && !data_fits_memory(error, error_size))
		return false;
	if ((sizes_slots || variable == &guc_persist_queue_bytes) &&
		!data_fits_budget(error, error_size))
		return false;
	if (sizes_store || sizes_slots)
		return memory_is_mappable(error, error_size);
	return variable != &guc_raft_log_segment_bytes ||
		   segments_fit_disk(error, error_size);
}

/* The least memory with which ordinary users can add to so many bytes. */
static uint64_t
with_root_reserve(uint64_t bytes)
{
	return bytes + bytes / (CAPACITY_ROOT_PART - 1) + SPARE_DATA_BYTES;
}

/* Could ordinary users write? */
static bool
data_fits_quota(char *error, size_t error_size)
{
	const uint64_t needed = store_bytes_in_use(store_pin()) + SPARE_DATA_BYTES;

	store_unpin();
	return (uint64_t) guc_effective_quota() >= needed ||
		   errtext_fail(error, error_size,
						"quota_backend_bytes must be at least %" PRIu64
						" for the existing data, or writes would be refused",
						needed);
}

/* Data may take three quarters of the store, and is not densely packed. */
static bool
data_fits_memory(char *error, size_t error_size)
{
	const uint64_t needed =
		atomic_load(&store_status()->used_bytes) / 2 * 3 + SPARE_MEMORY_BYTES;

	return (uint64_t) guc_effective_shared_memory() >= needed ||
		   errtext_fail(error, error_size,
						"shared_memory_size must be at least %" PRIu64
						" for the existing data, or writes would be refused",
						needed);
}

/*
 * Buffers and process slots are paid for with memory for data.  A change that
 * leaves the data no less than it has now is accepted even if the store is
 * full.
 */
static bool
data_fits_budget(char *error, size_t error_size)
{
	const uint64_t used = atomic_load(&store_status()->used_bytes);
	const uint64_t pooled = atomic_load(&raftstatus_get()->store_pool_bytes);
	BudgetInput input = server_budget.input;
	Budget next;

	if (guc_memory_limit > 0)
		input.limit_bytes = (size_t) guc_memory_limit;
	input.max_request_bytes = (size_t) guc_max_request_bytes;
	input.max_connections = (uint32_t) guc_max_connections;
	input.persist_queue_bytes = (size_t) guc_persist_queue_bytes;
	next = budget_divide(&input);
	if (next.data_bytes >=
			size_min(with_root_reserve(used), server_budget.data_bytes) &&
		next.store_bytes >=
			size_min(pooled + SPARE_DATA_BYTES, server_budget.store_bytes))
		return true;
	return errtext_fail(
		error, error_size,
		"max_connections, max_request_bytes and persist_queue_bytes would leave only %zu bytes of memory for the existing data, and writes would be refused",
		next.data_bytes);
}

/*
 * Does the system grant what shared memory would grow by?  Both areas count for
 * RLIMIT_AS, and the control area also for a strict vm.overcommit_memory.  The
 * store also counts for RLIMIT_FSIZE, which only the budget knows.
 */
static bool
memory_is_mappable(char *error, size_t error_size)
{
	ControlSizes sizes = *control_sizes();
	const size_t old_control = control_bytes(&sizes);
	const size_t old_total = old_control + store_reserved_bytes();
	const size_t mappable = server_budget.input.mappable_bytes;
	const size_t store = size_max((size_t) guc_effective_shared_memory(),
								  store_reserved_bytes());
	size_t control;
	size_t total;

	sizes.nslots -= sizes.max_connections;
	sizes.max_connections =
		guc_max_connections > 0 ?
			(uint32_t) guc_max_connections :
			(uint32_t) size_min(DEFAULT_CONNECTIONS,
								server_budget.input.max_processes);
	sizes.nslots += sizes.max_connections;
	sizes.max_request_bytes = (uint32_t) guc_max_request_bytes;
	control = control_bytes(&sizes);
	total = control + store;
	if ((mappable == 0 ||
		 store <= size_max(mappable, store_reserved_bytes())) &&
		(control <= old_control ||
		 can_map(control - old_control, MAP_SHARED)) &&
		(total <= old_total ||
		 can_map(total - old_total + WORKER_ADDRESS_BYTES, MAP_PRIVATE)))
		return true;
	return errtext_fail(
		error, error_size,
		"the next start could not reserve %zu bytes of shared memory for shared_memory_size, max_connections and max_request_bytes",
		total);
}

/* Try to reserve addresses.  This uses no memory. */
static bool
can_map(size_t bytes, int flags)
{
	void *base = mmap(NULL, bytes, PROT_NONE,
					  flags | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);

	return base != MAP_FAILED && munmap(base, bytes) == 0;
}

/* Segments are allocated in full before they are used. */
static bool
segments_fit_disk(char *error, size_t error_size)
{
	const uint64_t most =
		atomic_load(&raftstatus_get()->resources.disk_free_bytes) /
		SEGMENTS_ON_DISK;

	return (uint64_t) guc_raft_log_segment_bytes <= most ||
		   errtext_fail(error, error_size,
						"raft_log_segment_bytes must be at most %" PRIu64
						" to fit into the free disk space",
						most);
}
