/*
 * ledger.h
 *    The policy for overload: which connections get a backend, a slot and
 *    memory, and which are closed.
 *
 * The caller reports what has happened, calls ledger_decide(), and carries out
 * the actions.  The ledger does no I/O, allocates nothing and reads no clock,
 * so a simulator can drive it.  All times are milliseconds of one monotonic
 * clock, and not negative.  doc/internals/design/overload.md explains the
 * policy.
 */
#ifndef POSTMASTER_ADMISSION_LEDGER_H
#define POSTMASTER_ADMISSION_LEDGER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/queue.h>

#include "storage/ipc/workmem.h"

/* a request within its share waits this long before others are closed for it */
#define LEDGER_PATIENCE_MS 2000
/* a backend is killed if it has not exited this long after it was closed */
#define LEDGER_KILL_AFTER_MS 3000

/* the bits of LedgerConn.actions, in the order in which to carry them out */
#define LEDGER_START 1u	 /* fork a backend */
#define LEDGER_UPDATE 2u /* reply to the backend, or tell it of a change */
#define LEDGER_CLOSE 4u	 /* end the connection; see LedgerConn.reason */
#define LEDGER_KILL 8u	 /* kill its backend */

/* why a connection was closed */
typedef enum LedgerReason
{
	LEDGER_OPEN,		 /* it was not */
	LEDGER_FOR_SLOT,	 /* its account has the most slots */
	LEDGER_FOR_MEMORY,	 /* its account has the most memory */
	LEDGER_FOR_DEADLOCK, /* it is beyond its share, and all wait for each other
						  */
	LEDGER_FOR_USERS,	 /* it has no account, and users need its memory */
	LEDGER_FOR_LOGIN,	 /* another connection without an account needs room */
	LEDGER_FOR_ADDRESS,	 /* the same, at max_per_address */
	LEDGER_FOR_QUEUE	 /* it has no backend, and the queue is full */
} LedgerReason;

/* All zero for a pool without a listener. */
typedef struct LedgerPoolLimits
{
	uint32_t slots;			  /* for connections that have an account */
	uint32_t login_slots;	  /* in addition, for those without one */
	int64_t login_work_bytes; /* reserved for the work memory of the latter */
	uint32_t max_handshakes;  /* within their grace period; 0: start nothing */
	uint32_t queue_size;	  /* connections without a backend, */
	int64_t queue_bytes;	  /* and the memory of their sockets */
} LedgerPoolLimits;

/* The limits may differ from one call of ledger_decide() to the next. */
typedef struct LedgerLimits
{
	int64_t bytes;			/* for all backends together */
	int64_t headroom_bytes; /* of these: enough to finish one large request */
	/* running requests may exceed `bytes` by this, for LEDGER_PATIENCE_MS */
	int64_t overdraft_bytes;
	int64_t max_login_work_bytes; /* of all connections without an account */
	int64_t grace_ms;			  /* for a new backend to authenticate */
	uint32_t max_per_address;	  /* login slots in one pool; 0: no limit */
	LedgerPoolLimits pools[POOL_COUNT];
} LedgerLimits;

/* A user, or an address in one pool.  Closed connections do not count. */
typedef struct LedgerAccount
{
	uint64_t key;
	PoolId pool;		/* of an address; POOL_COUNT for a user */
	uint32_t nrefs;		/* connections that point here */
	int64_t started_ms; /* when the address last got a backend */

	/* as of the last ledger_decide(); an address counts login slots only */
	uint32_t nslots[POOL_COUNT];
	int64_t bytes;
	uint32_t nnew; /* an address's logins within their grace or with a slot */
	int64_t queue_bytes; /* the sockets of an address */
	uint32_t nmoving;	 /* a user's connections that wait in login slots */
	bool is_skipped;	 /* a user gets no more memory in this call */
} LedgerAccount;

typedef struct LedgerConn
{
	/* The caller writes these at any time. */
	int id;				  /* the socket, and later the process slot */
	int64_t socket_bytes; /* above 0, while it has no backend */
	bool has_input;		  /* the client has sent bytes, and wants a backend */
	bool is_shared;		  /* max_per_address does not apply */
	bool is_handshaking;  /* set with LEDGER_START; the caller clears it */
	bool is_checking; /* the server is behind, which extends the grace period */
	bool has_streams; /* a request is running */
	bool may_withdraw; /* it waits for wanted_bytes only if they are promised */

	/* The caller may read these. */
	PoolId pool;
	LedgerAccount *address;
	LedgerAccount *user; /* NULL: the client has not authenticated */
	bool has_backend;
	bool is_used;	 /* see ledger_set_used() */
	bool has_slot;	 /* it is charged to `user` */
	bool is_refused; /* `user` may have no further slot at present */
	/* It occupies a login slot: a reserved one, or room that users leave. */
	bool is_in_login;
	bool is_promised;	  /* wanted_bytes are being freed for it */
	int64_t work_bytes;	  /* granted, beyond BUDGET_CONNECTION_BYTES */
	int64_t wanted_bytes; /* it waits for this much more */
	int64_t since_ms; /* when it was added, started, given a slot or refused */
	LedgerReason reason;
	unsigned actions;

	/* private */
	TAILQ_ENTRY(LedgerConn) link;
	STAILQ_ENTRY(LedgerConn) action_link;
	int64_t promised_bytes; /* within ledger_decide() */
	int64_t added_ms;		/* when it was queued, or changed its user */
	int64_t peak_bytes;		/* of work_bytes, during the present request */
	int64_t waiting_ms;		/* when that request first had to wait */
	int64_t asked_ms;		/* when the connection last wanted memory */
	int64_t unfair_ms;		/* when it last waited beyond its share */
	int64_t kill_ms;		/* when to kill a closed backend */
} LedgerConn;

typedef struct Ledger Ledger;

/*
 * Create a ledger for up to max_conns connections in ledger_size() bytes of
 * zeroed memory.  Pages are touched only as connections need them.
 */
extern size_t ledger_size(uint32_t max_conns);
extern Ledger *ledger_init(void *memory, uint32_t max_conns);

/* Add a connection to the queue.  Equal keys stand for one address. */
extern LedgerConn *ledger_add(Ledger *ledger, PoolId pool, uint64_t address_key,
							  int64_t now_ms);
/* The socket is closed, or the backend has exited.  conn has no actions. */
extern void ledger_remove(Ledger *ledger, LedgerConn *conn);

/* A PROXY header has named the client. */
extern void ledger_set_address(Ledger *ledger, LedgerConn *conn, uint64_t key);

/*
 * The backend's client belongs to this account from now on; 0: to none.  The
 * connection gives up its slot, if it has one, and asks for a new one.
 */
extern void ledger_set_user(Ledger *ledger, LedgerConn *conn, uint64_t key);

/*
 * The connection has carried a request of its user, and not just a login or a
 * handshake.  If it was refused a slot, it asks again.
 */
extern void ledger_set_used(LedgerConn *conn);

/*
 * The backend keeps at most kept_bytes of its work memory, and would like to
 * have total_bytes.  This replaces its earlier request.  Both are between 0 and
 * 2^48, and need not be true or reasonable.
 */
extern void ledger_ask(Ledger *ledger, LedgerConn *conn, int64_t kept_bytes,
					   int64_t total_bytes, int64_t now_ms);

/*
 * Grant, promise and close.  Call it after each change, and regularly while
 * ledger_totals() shows waiting connections or little free memory.  It starts
 * only a few backends at a time, and returns true if it should be called again
 * at once.
 */
extern bool ledger_decide(Ledger *ledger, const LedgerLimits *limits,
						  int64_t now_ms);

/*
 * The next connection for which ledger_decide() has left actions, or NULL.  The
 * caller takes all of them before it calls the ledger for other connections.
 */
extern LedgerConn *ledger_next_action(Ledger *ledger, unsigned *actions);

/* The sums after the last ledger_decide(). */
extern const WorkMemTotals *ledger_totals(const Ledger *ledger);

/* The memory that users share under these limits, which may be negative. */
extern int64_t ledger_shared_bytes(const LedgerLimits *limits);

#endif /* POSTMASTER_ADMISSION_LEDGER_H */
