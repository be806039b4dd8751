/*
 * budget.c
 *    Divides the server's memory among its parts.
 *
 * Queues only buy speed, so they get a small fraction of the limit,
 * up to the size beyond which they gain nothing.  The remainder is the pool for
 * data and connections.  The constants come from measurements in a cgroup
 * (doc/results/reliability.md).
 */
#include "server.h"

/* lib and utils */
#include "utils/budget.h"

/* the postmaster, its permanent children, and the pages of the program */
#define FIXED_BYTES (24 * BUDGET_MIB)
/* for what is not counted: page cache, sockets without a backend, modules */
#define MARGIN_PART 16

#define HASH_PART 16
/* for the row index, which takes this much if all keys and values are tiny */
#define TABLE_INDEX_PART 64
#define QUEUE_PART 192
#define WATCH_RANGE_PART 128
/* needed only for a moment, and so taken from the margin */
#define ENTRY_PART 48
/* the range of each queue */
#define LEAST_BYTES BUDGET_MIB
#define MOST_BYTES (64 * BUDGET_MIB)
/* a queued entry also passes the buffers of the log, the peers and the tables
 */
#define QUEUE_COPIES 3
#define WORKER_BUFFER_BYTES (13 * BUDGET_MIB)

#define LEAST_REQUEST_BYTES (4 * BUDGET_MIB)
/* a few large puts; a server with a wide margin allows more */
#define OVERDRAFT_BYTES (8 * BUDGET_MIB)
/* a full store leaves room for this many connections */
#define LEAST_CONNECTIONS 12
#define LEAST_STORE_BYTES (16 * BUDGET_MIB)

/* a process slot keeps some pages and page tables once it has been used */
#define SLOT_BYTES ((size_t) 32 * 1024)
/* one slot may keep its buffers for each this many bytes of the limit */
#define KEPT_SLOT_BYTES (16 * BUDGET_MIB)

/* small enough for sums in an int64_t */
#define UNLIMITED (SIZE_MAX / 16)

Budget server_budget = {
	.limit_bytes = UNLIMITED,
	.hash_slots = 1,
	.hash_bytes = UNLIMITED,
	.table_index_bytes = UNLIMITED,
	.table_change_bytes = MOST_BYTES,
	.replay_bytes = UNLIMITED,
	.log_queue_bytes = MOST_BYTES,
	.persist_queue_bytes = MOST_BYTES,
	.watch_range_bytes = UNLIMITED,
	.entry_bytes = UNLIMITED,
	.pool_bytes = UNLIMITED,
	.store_bytes = UNLIMITED,
	.data_bytes = UNLIMITED,
	.request_bytes = LEAST_REQUEST_BYTES,
	.max_connections = BUDGET_MOST_CONNECTIONS,
	.socket_bytes = UNLIMITED,
	.kept_slots = UINT32_MAX,
};

static size_t size_services(const BudgetInput *input, Budget *budget);
static void divide_pool(const BudgetInput *input, size_t left, Budget *budget);
static size_t clamp(size_t n, size_t least, size_t most);

/* The services come first, and the pool gets what they leave. */
Budget
budget_divide(const BudgetInput *input)
{
	Budget budget = {.input = *input,
					 .limit_bytes = size_min(input->limit_bytes, UNLIMITED)};
	size_t taken;

	Assert(input->ncpus > 0 && input->hash_bytes > 0);
	taken = FIXED_BYTES + budget.limit_bytes / MARGIN_PART +
			size_services(input, &budget);
	divide_pool(input, size_less(budget.limit_bytes, taken), &budget);
	/* a start has no other use for the margin */
	budget.replay_bytes = budget.limit_bytes / MARGIN_PART;
	budget.socket_bytes = budget.limit_bytes / MARGIN_PART;
	/* also from the margin; see doc/internals/design/overload.md */
	budget.overdraft_bytes =
		clamp(OVERDRAFT_BYTES, budget.limit_bytes / MARGIN_PART / 2,
			  budget.limit_bytes / MARGIN_PART);
	budget.kept_slots =
		(uint32_t) size_min(budget.limit_bytes / KEPT_SLOT_BYTES, UINT32_MAX);
	Assert(budget.data_bytes < budget.store_bytes &&
		   budget.store_bytes < budget.pool_bytes);
	return budget;
}

/* Idle connections leave room for one request, and for the login slots. */
uint32_t
budget_count_connections(const Budget *budget, size_t bytes)
{
	return (uint32_t) size_min(size_less(bytes, 2 * budget->request_bytes) /
								   BUDGET_CONNECTION_BYTES,
							   UINT32_MAX);
}

/* Size the hashes, the tables and the queues.  Returns the bytes they take. */
static size_t
size_services(const BudgetInput *input, Budget *budget)
{
	const size_t limit = budget->limit_bytes;

	budget->hash_slots =
		input->hash_slots > 0 ?
			input->hash_slots :
			(uint32_t) clamp(limit / HASH_PART / input->hash_bytes, 1,
							 input->ncpus);
	/* a large machine has room for a reload that raises argon2_memory */
	budget->hash_bytes =
		size_max(budget->hash_slots * input->hash_bytes, limit / HASH_PART / 2);
	budget->table_index_bytes = limit / TABLE_INDEX_PART;
	budget->table_change_bytes = budget->log_queue_bytes =
		clamp(limit / QUEUE_PART, LEAST_BYTES, MOST_BYTES);
	budget->persist_queue_bytes =
		input->persist_queue_bytes > 0 ?
			size_min(input->persist_queue_bytes, limit / 8) :
			budget->log_queue_bytes;
	budget->watch_range_bytes = limit / WATCH_RANGE_PART;
	budget->entry_bytes =
		size_max(limit / ENTRY_PART, input->max_request_bytes);

	return budget->hash_bytes + budget->table_index_bytes +
		   budget->table_change_bytes + QUEUE_COPIES * budget->log_queue_bytes +
		   budget->persist_queue_bytes + budget->watch_range_bytes +
		   WORKER_BUFFER_BYTES;
}

/* Make a pool of the `left` bytes, and set the limits of its two users. */
static void
divide_pool(const BudgetInput *input, size_t left, Budget *budget)
{
	size_t for_backends;
	size_t nslots;

	budget->request_bytes = size_max(
		size_min(BUDGET_REQUEST_COPIES * input->max_request_bytes, left / 6),
		LEAST_REQUEST_BYTES);
	for_backends =
		2 * budget->request_bytes + LEAST_CONNECTIONS * BUDGET_CONNECTION_BYTES;

	budget->max_connections =
		input->max_connections > 0 ?
			input->max_connections :
			(uint32_t) size_min(input->max_processes, BUDGET_MOST_CONNECTIONS);
	nslots = size_min(budget->max_connections,
					  budget_count_connections(budget, left));
	left -= nslots * SLOT_BYTES;

	budget->pool_bytes = size_max(left, for_backends + LEAST_STORE_BYTES);
	budget->is_overcommitted = budget->pool_bytes > left;
	budget->store_bytes = budget->pool_bytes - for_backends;
	/* gaps between the pieces of the store must not stop puts before this does
	 */
	budget->data_bytes =
		size_min(budget->pool_bytes / 4 * 3, budget->store_bytes / 8 * 7);
	if (input->max_connections == 0)
		budget->max_connections = (uint32_t) size_min(
			budget->max_connections,
			budget_count_connections(budget, budget->pool_bytes));
}

/* The number in this range that is closest to n. */
static size_t
clamp(size_t n, size_t least, size_t most)
{
	Assert(least <= most);
	return size_max(least, size_min(n, most));
}
