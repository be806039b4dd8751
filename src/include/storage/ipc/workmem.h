/*
 * workmem.h
 *    Carries the backends' requests for memory to the postmaster, and shows the
 *    postmaster's ledger to all processes.
 *
 *  backend                                  postmaster
 *  workmem_ask()    --- request, wake --->  workmem_take_request()
 *  workmem_poll()   <--- grant, wake -----  workmem_reply()
 *
 * Each backend costs BUDGET_CONNECTION_BYTES.  Anything more is its work
 * memory, which it must be granted before it allocates (session/heaplimit.c).
 * postmaster/admission/ledger.c decides.
 */
#ifndef STORAGE_IPC_WORKMEM_H
#define STORAGE_IPC_WORKMEM_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "storage/ipc/control.h"
#include "utils/errcodes.h"

/* Each kind of listener has its own queue, slots and login slots. */
typedef enum PoolId
{
	POOL_CLIENT,
	POOL_METRICS,
	POOL_CONSOLE,		/* listen_console and listen_web, by TCP */
	POOL_LOCAL_CONSOLE, /* the same, by a Unix socket */
	POOL_COUNT
} PoolId;

/* The pool's name in the console and in metrics. */
static inline const char *
workmem_pool_name(PoolId pool)
{
	static const char *const names[POOL_COUNT] = {
		[POOL_CLIENT] = "client",
		[POOL_METRICS] = "metrics",
		[POOL_CONSOLE] = "console",
		[POOL_LOCAL_CONSOLE] = "local_console",
	};

	return names[pool];
}

/* The sums of the ledger.  Other processes may see them half updated. */
typedef struct WorkMemTotals
{
	int64_t used_bytes;		 /* by all backends */
	int64_t shared_bytes;	 /* what the users divide among themselves */
	int64_t user_bytes;		 /* what they hold, including any headroom */
	int64_t login_bytes;	 /* of workmem_limit_bytes(): kept for logins */
	int64_t promised_bytes;	 /* to requests within their share that wait */
	int64_t largest_bytes;	 /* the most that one account holds */
	uint32_t largest_nslots; /* the same for slots of POOL_CLIENT */
	uint32_t naccounts;
	uint32_t nwaiting; /* backends that wait for memory or a slot */
	uint32_t nclosing; /* backends that were closed and have yet to exit */
	uint32_t max_slots[POOL_COUNT];
	uint32_t nslots[POOL_COUNT];  /* connections that are charged to accounts */
	uint32_t nlogins[POOL_COUNT]; /* connections in login slots */
	uint32_t nqueued[POOL_COUNT]; /* connections without a backend */
} WorkMemTotals;

typedef enum AccountKind
{
	ACCOUNT_NONE, /* the client has not authenticated */
	ACCOUNT_USER,
	ACCOUNT_ADDRESS /* authentication is not enforced */
} AccountKind;

typedef struct WorkMemAccount
{
	PoolId pool;
	AccountKind kind;
	uint64_t key;				/* equal for the connections of one account */
	char name[SLOT_USER_BYTES]; /* user, or else address; cut, NUL-terminated */
} WorkMemAccount;

typedef struct WorkMemGrant
{
	_Atomic int64_t work_bytes;	  /* beyond BUDGET_CONNECTION_BYTES */
	_Atomic int64_t wanted_bytes; /* the backend waits for this much more */
	_Atomic bool is_promised;	  /* others are giving way for that */
	_Atomic bool is_in_login;	  /* a login slot pays for the backend itself */
	_Atomic bool has_slot;		  /* the connection is charged to its account */
	_Atomic bool is_refused;	  /* the account may have no further slot */
} WorkMemGrant;

/* One connection in the ledger.  Other processes may see it half updated. */
typedef struct WorkMemEntry
{
	WorkMemAccount account;
	WorkMemGrant grant;
} WorkMemEntry;

/* subsystemlist.h */
extern size_t workmem_shmem_size(const ControlSizes *sizes);
extern void workmem_shmem_init(void *memory, const ControlSizes *sizes);
extern void workmem_seal(int slot);

/* ---- for any process ---- */

/* The part of the pool that the store currently leaves to the backends. */
extern size_t workmem_limit_bytes(void);

/* Only the postmaster writes these.  An entry lasts as long as its backend. */
extern WorkMemTotals *workmem_totals(void);
extern WorkMemEntry *workmem_entry(int slot);

/* Could a backend allocate this much if it were the only one? */
extern bool workmem_can_fit(size_t bytes);

/* Should backends give back memory that they can do without? */
extern bool workmem_is_short(void);

/* The limit from which the pool's present number of slots comes. */
extern LimitId workmem_slot_limit(PoolId pool);
/*
 * Log that a limit has acted on a backend, with its user or else its address.
 */
extern void workmem_report(int slot, LimitId limit);

/* ---- for a backend ---- */

/* Have the postmaster look at this backend's slot. */
extern void workmem_notify(void);

/*
 * A message of this length is on its way; negative: it has been served.  A
 * backend that needs work memory meanwhile claims workmem_least_claim() bytes
 * in one step.  Otherwise many backends would each hold a part of their need,
 * and be closed for the first small steps of the others.  If the store has
 * grown into granted memory, a message does not inherit the claim of finished
 * ones.
 */
extern void workmem_announce(int64_t message_bytes);
extern size_t workmem_least_claim(void);

/*
 * The announced messages will exceed one of the greatest size by this much. The
 * ledger's headroom does not cover that, so an increase is claimed at once.
 * Returns false, and changes nothing, if the memory is not available.
 */
extern bool workmem_set_surplus(size_t message_bytes);

/*
 * Keep kept_bytes of the work memory that was granted, and ask for total_bytes
 * in all.  This replaces the previous request, and does not wait.  With
 * may_withdraw, the caller will do without unless the memory is promised.
 */
extern void workmem_ask(size_t kept_bytes, size_t total_bytes,
						bool may_withdraw);

/*
 * The reply to the last request, or NULL if there is none yet.  Its work_bytes
 * may grow later.  The backend is woken (wakeup.h) at each change.
 */
extern const WorkMemGrant *workmem_poll(void);

/* ---- for the postmaster ---- */

/* Create the eventfd that workmem_notify() writes.  FATAL on failure. */
extern int workmem_create_fd(void);
/* Call in a new child that is not a backend. */
extern void workmem_close_fd(void);

/* The next slot from `first` on that has called workmem_notify(), or -1. */
extern int workmem_next_notified(int first);

/* Copy the slot's request if it is new.  Both sizes are below 2^48. */
extern bool workmem_take_request(int slot, int64_t *kept_bytes,
								 int64_t *total_bytes);

/* Before the fork: start a new entry, and return it. */
extern WorkMemEntry *workmem_begin(int slot);

/* The entry now answers the request that was taken last: wake the backend. */
extern void workmem_reply(int slot);

#endif /* STORAGE_IPC_WORKMEM_H */
