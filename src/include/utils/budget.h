/*
 * budget.h
 *    The division of the server's memory among its parts.
 *
 *  | fixed | hashes |   tables    | queues |            pool             |
 *                                          | store -->    <-- backends   |
 *
 * The store and the backends share the pool, and the store has precedence.  See
 * doc/internals/design/memory.md.
 */
#ifndef UTILS_BUDGET_H
#define UTILS_BUDGET_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define BUDGET_MIB ((size_t) 1024 * 1024)

/* the usual size of each of the two buffers of a client's socket */
#define BUDGET_SOCKET_BUFFER_BYTES ((size_t) 128 * 1024)
/*
 * A backend with TLS and the kernel's memory for it, after thousands of small
 * requests (regress/trials/soak), and with a full socket.  A new one needs
 * half.
 */
#define BUDGET_CONNECTION_BYTES (1000 * 1024 + 2 * BUDGET_SOCKET_BUFFER_BYTES)
/* a request is received, decoded, encoded for the log, and put into a ring */
#define BUDGET_REQUEST_COPIES 5

/* the greatest default of max_connections */
#define BUDGET_MOST_CONNECTIONS 10000

/* what the machine has, and the settings that affect the division */
typedef struct BudgetInput
{
	size_t limit_bytes;
	uint32_t ncpus;			/* at least 1 */
	uint32_t max_processes; /* that backends may use */
	size_t mappable_bytes;	/* the largest store that rlimits allow; 0: any */

	size_t hash_bytes; /* of one password hash */
	size_t max_request_bytes;
	uint32_t hash_slots;		/* 0: automatic */
	uint32_t max_connections;	/* 0: automatic */
	size_t persist_queue_bytes; /* 0: automatic */
} BudgetInput;

typedef struct Budget
{
	BudgetInput input;
	size_t limit_bytes;
	/* the parts have their minimum sizes, and still exceed the limit */
	bool is_overcommitted;

	uint32_t hash_slots; /* password hashes at one time, */
	size_t hash_bytes;	 /* and the memory for all of them */

	size_t table_index_bytes;  /* storage/tables/rowindex.c */
	size_t table_change_bytes; /* of the small tables, until a checkpoint */
	size_t replay_bytes;	   /* log entries since a checkpoint, at a start */
	size_t log_queue_bytes;	   /* entries that wait for the log and for apply */
	size_t persist_queue_bytes; /* changes that wait for the tables */
	size_t watch_range_bytes;	/* the raft worker's index of watched keys */
	/* of stored data, which one log entry may copy, sort or list in its
	 * response */
	size_t entry_bytes;

	size_t pool_bytes;
	size_t store_bytes; /* of the pool; the rest always remains for backends */
	size_t data_bytes;	/* of the store; puts are refused from here on */

	/* enough for a backend to complete one request of the greatest size */
	size_t request_bytes;
	/* how far the store may grow into memory that backends have yet to free */
	size_t overdraft_bytes;
	uint32_t max_connections;
	size_t socket_bytes; /* of accepted connections without a backend */
	/* process slots below this number may keep their pages; see control.c */
	uint32_t kept_slots;
} Budget;

/*
 * The postmaster sets it before the first fork, and it never changes.  In tools
 * it describes a machine with unlimited memory.
 */
extern Budget server_budget;

/* Depends on its input only, so equal members get equal limits on data. */
extern Budget budget_divide(const BudgetInput *input);

/* How many connections fit into this part of the pool, with room to work? */
extern uint32_t budget_count_connections(const Budget *budget, size_t bytes);

#endif /* UTILS_BUDGET_H */
