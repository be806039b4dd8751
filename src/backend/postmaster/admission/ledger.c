/*
 * ledger.c
 *    The policy for overload: max-min fairness between accounts.
 *
 *  queue --backend--> login slot --authenticated--> slot of an account
 *
 *  memory:  | reserved for logins | shared among users       | headroom |
 *                                 | users -->   <-- logins   |
 *
 * A request is fair if it would fit once all larger accounts were cut down to
 * the size that its own account would reach.  Only a fair request closes
 * another user's connection, and only one of a larger account.  Memory that is
 * being freed for a request is promised to it, and counts as used.  Accounts
 * beyond their share also lose connections in a deadlock, or if even the
 * headroom is overdrawn, by too much or for too long.
 *
 * Each call of ledger_decide() forgets the promises and adds up all connections
 * anew.  Within the call, a connection is changed by taking it out of the sums
 * with count(), and putting it back afterwards.
 */
#include "server.h"

/* lib and utils */
#include "utils/budget.h"

/* this layer and below */
#include "postmaster/admission/ledger.h"

#define CONN_BYTES ((int64_t) BUDGET_CONNECTION_BYTES)
/* in each pool, so that grants do not wait for a long series of forks */
#define STARTS_PER_CALL 8

/* the sums over a set of connections */
typedef struct Usage
{
	int64_t user_bytes;
	int64_t promised_bytes;
	struct
	{
		int64_t login_work_bytes;
		int64_t queue_bytes;
		int32_t nqueued;
		int32_t nbackends;
		int32_t nhandshakes;
		int32_t nlogins;
		int32_t nslots;
	} pools[POOL_COUNT];
} Usage;

struct Ledger
{
	/* arrays behind this struct; the later elements were never used */
	LedgerConn *cells;
	LedgerAccount *accounts;
	LedgerConn **askers; /* the backends that want a slot or memory */
	uint32_t ncells;
	uint32_t naccounts;

	TAILQ_HEAD(, LedgerConn) conns; /* the oldest first */
	TAILQ_HEAD(, LedgerConn) unused;
	STAILQ_HEAD(, LedgerConn) changed; /* those that have actions */
	LedgerConn *headroom_holder;	   /* NULL: none */
	int64_t headroom_ms;			   /* when it last asked for some of it */
	int64_t overdue_ms;				   /* when a login was last overdue */
	int64_t overdraft_due_ms;		/* when it is recalled; 0: none is used */
	int64_t started_ms[POOL_COUNT]; /* when a backend was last started */

	/* of the latest call of ledger_decide() */
	LedgerLimits limits;
	int64_t now_ms;
	Usage all;
	Usage staying; /* without the closed backends that have yet to exit */
	WorkMemTotals totals;
};

static void add_up(Ledger *ledger);
static void divide_slots(Ledger *ledger);
static void time_overdraft(Ledger *ledger);
static void limit_overdraft(Ledger *ledger);
static bool divide_memory(Ledger *ledger);
static LedgerConn *next_request(const Ledger *ledger);
static bool is_fair(const Ledger *ledger, const LedgerConn *conn);
static void recall(Ledger *ledger, int64_t spare, bool is_overdue);
static void lend_headroom(Ledger *ledger);
static bool fits_headroom(const Ledger *ledger, const LedgerConn *conn,
						  int64_t spare, bool may_overdraw);
static bool is_deadlocked(const Ledger *ledger, bool may_overdraw);
static void break_deadlock(Ledger *ledger);
static void serve_login_work(Ledger *ledger);
static void trim_addresses(Ledger *ledger);
static bool admit_all(Ledger *ledger);
static bool admit(Ledger *ledger, PoolId pool);
static bool make_room(Ledger *ledger, LedgerConn *asker);
static void trim_queue(Ledger *ledger, PoolId pool);
static void end_round(Ledger *ledger);
static LedgerConn *find_user_victim(const Ledger *ledger, PoolId pool);
static LedgerConn *find_slot_victim(const Ledger *ledger,
									const LedgerConn *asker);
static LedgerConn *find_login_victim(const Ledger *ledger,
									 const LedgerConn *asker, bool is_overdue);
static bool is_expired(const Ledger *ledger, const LedgerConn *conn);
static int64_t lacking_bytes(const Ledger *ledger, Usage usage,
							 const LedgerConn *asker, const LedgerConn *victim);
static int64_t spare_bytes(const Ledger *ledger, const Usage *usage);
static void grant(Ledger *ledger, LedgerConn *conn, bool is_move);
static void promise(Ledger *ledger, LedgerConn *conn, int64_t bytes);
static void close_conn(Ledger *ledger, LedgerConn *conn, LedgerReason reason);
static void add_action(Ledger *ledger, LedgerConn *conn, unsigned action);
static void count(Ledger *ledger, const LedgerConn *conn, int sign);
static void add_usage(const Ledger *ledger, Usage *usage,
					  const LedgerConn *conn, int sign);
static LedgerAccount *acquire_account(Ledger *ledger, PoolId pool,
									  uint64_t key);

/* -1, 0 or 1, as for qsort() */
static inline int
order(int64_t a, int64_t b)
{
	return (a > b) - (a < b);
}

static inline int64_t
positive(int64_t n)
{
	return n > 0 ? n : 0;
}

/*
 * What a connection with a slot asks for next: first, to leave its login slot.
 */
static inline int64_t
request_bytes(const LedgerConn *conn)
{
	return conn->is_in_login ? CONN_BYTES : conn->wanted_bytes;
}

/* What a connection with a slot costs its user. */
static inline int64_t
charged_bytes(const LedgerConn *conn)
{
	return conn->work_bytes + conn->promised_bytes +
		   (conn->is_in_login ? 0 : CONN_BYTES);
}

/* Order two connections by their users' memory, and then by their own. */
static inline int
compare_memory(const LedgerConn *conn, const LedgerConn *victim)
{
	const int rank = order(conn->user->bytes, victim->user->bytes);

	return rank != 0 ? rank : order(charged_bytes(conn), charged_bytes(victim));
}

/* Addresses with equally many take turns, however long their queues are. */
static inline int64_t
turn_ms(const LedgerConn *conn)
{
	return conn->since_ms +
		   positive(conn->address->started_ms - conn->since_ms);
}

/* Does a connection without a slot wait for work memory that it may have? */
static inline bool
may_borrow(const Ledger *ledger, const LedgerConn *conn)
{
	return !conn->has_slot && conn->reason == LEDGER_OPEN &&
		   conn->wanted_bytes > 0 && conn->promised_bytes == 0 &&
		   conn->work_bytes + conn->wanted_bytes <=
			   ledger->limits.max_login_work_bytes;
}

/* Will a connection with a slot wait for its work memory, come what may? */
static inline bool
is_blocked(const LedgerConn *conn)
{
	return conn->has_slot && conn->wanted_bytes > 0 && !conn->may_withdraw;
}

static inline bool
is_at_address_limit(const Ledger *ledger, const LedgerConn *conn)
{
	return ledger->limits.max_per_address > 0 && !conn->is_shared &&
		   conn->address->nslots[conn->pool] >= ledger->limits.max_per_address;
}

/* A connection has at most two accounts. */
size_t
ledger_size(uint32_t max_conns)
{
	return sizeof(Ledger) + max_conns * (sizeof(LedgerConn) + sizeof(void *) +
										 2 * sizeof(LedgerAccount));
}

Ledger *
ledger_init(void *memory, uint32_t max_conns)
{
	Ledger *ledger = memory;

	ledger->cells = (LedgerConn *) (ledger + 1);
	ledger->accounts = (LedgerAccount *) (ledger->cells + max_conns);
	ledger->askers = (LedgerConn **) (ledger->accounts + 2 * max_conns);
	TAILQ_INIT(&ledger->conns);
	TAILQ_INIT(&ledger->unused);
	STAILQ_INIT(&ledger->changed);
	return ledger;
}

LedgerConn *
ledger_add(Ledger *ledger, PoolId pool, uint64_t address_key, int64_t now_ms)
{
	LedgerConn *conn = TAILQ_FIRST(&ledger->unused);

	if (conn != NULL)
		TAILQ_REMOVE(&ledger->unused, conn, link);
	else
		conn = &ledger->cells[ledger->ncells++];
	Assert(pool < POOL_COUNT && (void *) conn < (void *) ledger->accounts);
	*conn = (LedgerConn) {.pool = pool,
						  .address = acquire_account(ledger, pool, address_key),
						  .added_ms = now_ms,
						  .since_ms = now_ms,
						  .waiting_ms = INT64_MAX};
	TAILQ_INSERT_TAIL(&ledger->conns, conn, link);
	ledger->totals.nqueued[pool]++;
	return conn;
}

void
ledger_remove(Ledger *ledger, LedgerConn *conn)
{
	Assert(conn->actions == 0);
	conn->address->nrefs--;
	if (conn->user != NULL)
		conn->user->nrefs--;
	if (ledger->headroom_holder == conn)
		ledger->headroom_holder = NULL;
	TAILQ_REMOVE(&ledger->conns, conn, link);
	TAILQ_INSERT_HEAD(&ledger->unused, conn, link);
}

void
ledger_set_address(Ledger *ledger, LedgerConn *conn, uint64_t key)
{
	conn->address->nrefs--;
	conn->address = acquire_account(ledger, conn->pool, key);
}

void
ledger_set_user(Ledger *ledger, LedgerConn *conn, uint64_t key)
{
	Assert(conn->has_backend);
	if (conn->user != NULL)
	{
		conn->user->nrefs--;
		conn->added_ms = ledger->now_ms;
	}
	conn->user = key == 0 ? NULL : acquire_account(ledger, POOL_COUNT, key);
	conn->has_slot = conn->is_refused = false;
	conn->is_in_login = true;
	add_action(ledger, conn, LEDGER_UPDATE);
}

void
ledger_set_used(LedgerConn *conn)
{
	conn->is_refused &= conn->is_used;
	conn->is_used = true;
}

/*
 * A client's request takes its memory in many steps, whose waits must not add
 * up.  So they count as one wait, until the backend has given back half of its
 * memory or has stopped asking.
 */
void
ledger_ask(Ledger *ledger, LedgerConn *conn, int64_t kept_bytes,
		   int64_t total_bytes, int64_t now_ms)
{
	const bool has_paused = now_ms >= conn->asked_ms + LEDGER_PATIENCE_MS;

	Assert(conn->has_backend && kept_bytes >= 0 && total_bytes >= 0);
	if (conn->work_bytes > conn->peak_bytes)
		conn->peak_bytes = conn->work_bytes;
	if (kept_bytes < conn->work_bytes)
		conn->work_bytes = kept_bytes;
	conn->wanted_bytes = positive(total_bytes - conn->work_bytes);
	add_action(ledger, conn, LEDGER_UPDATE);
	if (conn->work_bytes > conn->peak_bytes / 2 && !has_paused)
		return;
	conn->peak_bytes = 0;
	if (ledger->headroom_holder == conn)
		ledger->headroom_holder = NULL;
	if (conn->wanted_bytes == 0 || has_paused)
		conn->waiting_ms = INT64_MAX;
}

/* The store comes first, then the users, and then the logins. */
bool
ledger_decide(Ledger *ledger, const LedgerLimits *limits, int64_t now_ms)
{
	bool has_more;

	ledger->limits = *limits;
	ledger->now_ms = now_ms;
	add_up(ledger);
	time_overdraft(ledger);
	divide_slots(ledger);
	limit_overdraft(ledger);
	if (!divide_memory(ledger))
		lend_headroom(ledger);
	recall(ledger, 0, false);
	break_deadlock(ledger);
	serve_login_work(ledger);
	trim_addresses(ledger);
	has_more = admit_all(ledger);
	for (PoolId pool = 0; pool < POOL_COUNT; pool++)
		trim_queue(ledger, pool);
	end_round(ledger);
	return has_more;
}

LedgerConn *
ledger_next_action(Ledger *ledger, unsigned *actions)
{
	LedgerConn *conn = STAILQ_FIRST(&ledger->changed);

	if (conn == NULL)
		return NULL;
	STAILQ_REMOVE_HEAD(&ledger->changed, action_link);
	*actions = conn->actions;
	conn->actions = 0;
	return conn;
}

const WorkMemTotals *
ledger_totals(const Ledger *ledger)
{
	return &ledger->totals;
}

int64_t
ledger_shared_bytes(const LedgerLimits *limits)
{
	int64_t bytes = limits->bytes - limits->headroom_bytes;

	for (PoolId pool = 0; pool < POOL_COUNT; pool++)
		bytes -= limits->pools[pool].login_slots * CONN_BYTES +
				 limits->pools[pool].login_work_bytes;
	return bytes;
}

/* Compute all sums without promises, list the askers, and kill what is due. */
static void
add_up(Ledger *ledger)
{
	WorkMemTotals *totals = &ledger->totals;
	LedgerConn *conn;

	ledger->all = ledger->staying = (Usage) {0};
	*totals =
		(WorkMemTotals) {.shared_bytes = ledger_shared_bytes(&ledger->limits)};
	for (uint32_t i = 0; i < ledger->naccounts; i++)
	{
		LedgerAccount *a = &ledger->accounts[i];

		*a = (LedgerAccount) {.key = a->key,
							  .pool = a->pool,
							  .nrefs = a->nrefs,
							  .started_ms = a->started_ms};
		totals->naccounts += a->pool == POOL_COUNT && a->nrefs > 0;
	}
	TAILQ_FOREACH (conn, &ledger->conns, link)
	{
		conn->promised_bytes = 0;
		count(ledger, conn, 1);
		if (conn->reason != LEDGER_OPEN && ledger->now_ms >= conn->kill_ms)
		{
			conn->kill_ms = INT64_MAX;
			add_action(ledger, conn, LEDGER_KILL);
		}
		if (conn->reason == LEDGER_OPEN &&
			(conn->wanted_bytes > 0 ||
			 (conn->user != NULL && conn->is_in_login)))
			ledger->askers[totals->nwaiting++] = conn;
	}
}

/* ---- connections that have an account ---- */

/*
 * Give a slot to each connection that has authenticated, unless that is unfair.
 * There is no need to wait for a victim's exit, because both backends exist
 * already.  A borrowed login slot is paid for, and so is left at once.
 */
static void
divide_slots(Ledger *ledger)
{
	const LedgerPoolLimits *limits = ledger->limits.pools;

	for (PoolId p = 0; p < POOL_COUNT; p++)
		while (ledger->staying.pools[p].nslots > (int64_t) limits[p].slots)
			close_conn(ledger, find_user_victim(ledger, p), LEDGER_FOR_SLOT);
	for (uint32_t i = 0; i < ledger->totals.nwaiting; i++)
	{
		LedgerConn *conn = ledger->askers[i];
		const PoolId p = conn->pool;
		LedgerConn *victim;

		if (conn->user == NULL || conn->reason != LEDGER_OPEN)
			continue;
		if (!conn->has_slot &&
			ledger->staying.pools[p].nslots == (int64_t) limits[p].slots &&
			(victim = find_slot_victim(ledger, conn)) != NULL)
			close_conn(ledger, victim, LEDGER_FOR_SLOT);
		if (!conn->has_slot)
		{
			const bool is_full =
				ledger->staying.pools[p].nslots == (int64_t) limits[p].slots;

			if (is_full && conn->is_refused)
				continue;
			count(ledger, conn, -1);
			conn->has_slot = !is_full;
			conn->is_refused = is_full;
			/* a new grace period, so that a refusal reaches the client too */
			conn->since_ms = ledger->now_ms;
			count(ledger, conn, 1);
			add_action(ledger, conn, LEDGER_UPDATE);
		}
		if (conn->has_slot && conn->is_in_login &&
			ledger->staying.pools[p].nlogins > (int64_t) limits[p].login_slots)
			grant(ledger, conn, true);
	}
}

/*
 * Note whether an overdraft has begun or ended.  This is done before and after
 * the decisions, so that a new loan does not inherit an old deadline.
 */
static void
time_overdraft(Ledger *ledger)
{
	if (spare_bytes(ledger, &ledger->staying) >= -ledger->limits.headroom_bytes)
		ledger->overdraft_due_ms = 0;
	else if (ledger->overdraft_due_ms == 0)
		ledger->overdraft_due_ms = ledger->now_ms + LEDGER_PATIENCE_MS;
}

/*
 * The store may have grown into memory that is in use.  Within the overdraft,
 * the running requests have LEDGER_PATIENCE_MS to finish and return it.
 */
static void
limit_overdraft(Ledger *ledger)
{
	int64_t spare = -ledger->limits.headroom_bytes;

	if (ledger->overdraft_due_ms == 0 ||
		ledger->now_ms < ledger->overdraft_due_ms)
		spare -= ledger->limits.overdraft_bytes;
	recall(ledger, spare, true);
}

/*
 * Grant the users' requests that fit, and promise memory to the other fair
 * ones.  Returns true if one of those is overdue: it has been waiting, and
 * fair, since begin_ms.  Once a connection has waited that long in a login
 * slot, those that were queued behind it do not wait again.
 */
static bool
divide_memory(Ledger *ledger)
{
	const int64_t begin_ms = ledger->now_ms - LEDGER_PATIENCE_MS;
	bool is_recalling = false;
	LedgerConn *conn;

	while ((conn = next_request(ledger)) != NULL)
	{
		if (request_bytes(conn) <= spare_bytes(ledger, &ledger->all))
			grant(ledger, conn, conn->is_in_login);
		else if (!is_fair(ledger, conn))
			conn->user->is_skipped = true;
		else
		{
			promise(ledger, conn, request_bytes(conn));
			if (conn->unfair_ms > begin_ms)
				continue;
			if (conn->is_in_login && conn->since_ms <= begin_ms)
				ledger->overdue_ms = ledger->now_ms;
			if (conn->is_in_login ? conn->added_ms >= ledger->overdue_ms :
									conn->waiting_ms > begin_ms)
				continue;
			recall(ledger, 0, true);
			is_recalling = true;
		}
	}
	return is_recalling;
}

/*
 * The request after which its account would hold the least, or NULL.  A user's
 * connections leave their login slots before the user gets more work memory.
 */
static LedgerConn *
next_request(const Ledger *ledger)
{
	LedgerConn *next = NULL;

	for (uint32_t i = 0; i < ledger->totals.nwaiting; i++)
	{
		LedgerConn *conn = ledger->askers[i];

		if (!conn->has_slot || conn->reason != LEDGER_OPEN ||
			conn->promised_bytes > 0 || request_bytes(conn) == 0 ||
			conn->user->is_skipped ||
			(conn->user->nmoving > 0 && !conn->is_in_login))
			continue;
		if (next == NULL || conn->user->bytes + request_bytes(conn) <
								next->user->bytes + request_bytes(next))
			next = conn;
	}
	return next;
}

/* Would the request fit if no account were larger than its own would be? */
static bool
is_fair(const Ledger *ledger, const LedgerConn *conn)
{
	const int64_t level = conn->user->bytes + request_bytes(conn);
	int64_t sum = request_bytes(conn);

	for (uint32_t i = 0; i < ledger->naccounts; i++)
		if (ledger->accounts[i].pool == POOL_COUNT)
			sum += level - positive(level - ledger->accounts[i].bytes);
	return sum <= ledger->totals.shared_bytes;
}

/*
 * Close borrowers whose grace period is over, until so much memory will be
 * spare.  With is_overdue, go on to the others, and then to the largest
 * account.
 */
static void
recall(Ledger *ledger, int64_t spare, bool is_overdue)
{
	while (spare_bytes(ledger, &ledger->staying) < spare)
	{
		LedgerConn *victim = find_login_victim(ledger, NULL, is_overdue);

		if (victim == NULL && is_overdue)
			victim = find_user_victim(ledger, POOL_COUNT);
		if (victim == NULL)
			return;
		/* its account shrinks, and would come before those that were served */
		if (victim->has_slot)
			victim->user->is_skipped = true;
		close_conn(ledger, victim,
				   victim->has_slot ? LEDGER_FOR_MEMORY : LEDGER_FOR_USERS);
	}
}

/*
 * Backends that each hold a part of what they need would wait for each other
 * forever.  So the headroom is lent to one connection at a time, which can then
 * finish.  The connection that has waited longest is next, also if the holder
 * has stopped asking but keeps its part.  If nobody could finish otherwise, as
 * when the store has taken a part of the headroom, the overdraft is lent too.
 */
static void
lend_headroom(Ledger *ledger)
{
	const int64_t spare =
		spare_bytes(ledger, &ledger->all) + ledger->all.promised_bytes;
	const bool may_overdraw = is_deadlocked(ledger, false);
	const LedgerConn *holder = ledger->headroom_holder;
	LedgerConn *next = NULL;

	if (holder != NULL && is_blocked(holder) &&
		holder->wanted_bytes <= ledger->limits.headroom_bytes)
		ledger->headroom_ms = ledger->now_ms;
	if (ledger->now_ms >= ledger->headroom_ms + LEDGER_PATIENCE_MS)
		ledger->headroom_holder = NULL;
	for (uint32_t i = 0; i < ledger->totals.nwaiting; i++)
	{
		LedgerConn *conn = ledger->askers[i];

		if (conn->has_slot && conn->reason == LEDGER_OPEN &&
			conn->wanted_bytes > 0 &&
			fits_headroom(ledger, conn, spare, may_overdraw) &&
			(ledger->headroom_holder == NULL ||
			 ledger->headroom_holder == conn) &&
			(next == NULL || conn->waiting_ms < next->waiting_ms))
			next = conn;
	}
	if (next == NULL)
		return;
	grant(ledger, next, false);
	ledger->headroom_holder = next;
	ledger->headroom_ms = ledger->now_ms;
}

/*
 * Could the headroom serve the connection, if so much shared memory were spare?
 * The overdraft is only for requests that hold memory and cannot turn back.
 */
static bool
fits_headroom(const Ledger *ledger, const LedgerConn *conn, int64_t spare,
			  bool may_overdraw)
{
	if (may_overdraw && is_blocked(conn) && conn->work_bytes > 0)
		spare += ledger->limits.overdraft_bytes;
	return conn->wanted_bytes <=
		   ledger->limits.headroom_bytes - positive(-spare);
}

/*
 * Could no blocked request go on, even after all running ones had ended?  As in
 * lend_headroom(), promises do not count, because they may still lapse.
 */
static bool
is_deadlocked(const Ledger *ledger, bool may_overdraw)
{
	const LedgerConn *holder = ledger->headroom_holder;
	int64_t spare = ledger->totals.shared_bytes;
	const LedgerConn *conn;

	if (ledger->totals.nwaiting == 0 ||
		ledger->all.user_bytes > ledger->staying.user_bytes)
		return false;
	TAILQ_FOREACH (conn, &ledger->conns, link)
		if (conn->has_slot)
			spare -= charged_bytes(conn) - conn->promised_bytes -
					 (is_blocked(conn) ? 0 : conn->work_bytes);
	TAILQ_FOREACH (conn, &ledger->conns, link)
		if (is_blocked(conn) &&
			(conn->wanted_bytes <= spare ||
			 (fits_headroom(ledger, conn, spare, may_overdraw) &&
			  (holder == NULL || holder == conn || !is_blocked(holder)))))
			return false;
	return true;
}

/*
 * Requests that outgrow the headroom and the overdraft can still wait for each
 * other.  Close the largest of the largest account, among those that have
 * waited for LEDGER_PATIENCE_MS and have no promise, and so are beyond their
 * share.
 */
static void
break_deadlock(Ledger *ledger)
{
	LedgerConn *victim = NULL;
	LedgerConn *conn;

	if (!is_deadlocked(ledger, true))
		return;
	TAILQ_FOREACH (conn, &ledger->conns, link)
		if (is_blocked(conn) && conn->work_bytes > 0 &&
			conn->promised_bytes == 0 &&
			conn->waiting_ms <= ledger->now_ms - LEDGER_PATIENCE_MS &&
			(victim == NULL || compare_memory(conn, victim) > 0))
			victim = conn;
	if (victim != NULL)
		close_conn(ledger, victim, LEDGER_FOR_DEADLOCK);
}

/* ---- connections without an account ---- */

/*
 * Lend work memory to the connections that have no slot.  Room is made only for
 * one of the address that holds the least, which can displace the most.
 */
static void
serve_login_work(Ledger *ledger)
{
	LedgerConn *first = NULL;

	for (uint32_t i = 0; i < ledger->totals.nwaiting; i++)
		if (may_borrow(ledger, ledger->askers[i]) &&
			(first == NULL ||
			 ledger->askers[i]->address->bytes < first->address->bytes))
			first = ledger->askers[i];
	if (first != NULL && lacking_bytes(ledger, ledger->all, first, NULL) > 0)
		(void) make_room(ledger, first);
	else if (first != NULL)
		grant(ledger, first, false);
	for (uint32_t i = 0; i < ledger->totals.nwaiting; i++)
		if (may_borrow(ledger, ledger->askers[i]) &&
			lacking_bytes(ledger, ledger->all, ledger->askers[i], NULL) == 0)
			grant(ledger, ledger->askers[i], false);
}

/* At max_per_address, expired logins give way to their own address's queue. */
static void
trim_addresses(Ledger *ledger)
{
	LedgerConn *conn;

	if (ledger->limits.max_per_address == 0)
		return;
	TAILQ_FOREACH (conn, &ledger->conns, link)
	{
		if (conn->is_in_login && conn->reason == LEDGER_OPEN &&
			conn->promised_bytes == 0 && is_expired(ledger, conn) &&
			is_at_address_limit(ledger, conn) && conn->address->queue_bytes > 0)
			close_conn(ledger, conn, LEDGER_FOR_ADDRESS);
	}
}

/*
 * Call admit() for each pool.  The pools share the memory that logins borrow,
 * so they take turns: the one that least recently started a backend is first.
 * In a fixed order, one pool could take all the room that another has made.
 */
static bool
admit_all(Ledger *ledger)
{
	bool is_done[POOL_COUNT] = {0};
	bool has_more = false;

	for (int i = 0; i < POOL_COUNT; i++)
	{
		PoolId next = POOL_COUNT;

		for (PoolId p = 0; p < POOL_COUNT; p++)
			if (!is_done[p] &&
				(next == POOL_COUNT ||
				 ledger->started_ms[p] < ledger->started_ms[next]))
				next = p;
		is_done[next] = true;
		has_more |= admit(ledger, next);
	}
	return has_more;
}

/*
 * Start backends, or make room for them.  The oldest connection of the address
 * with the lowest LedgerAccount.nnew is next.  Returns true if more could be
 * started now.
 */
static bool
admit(Ledger *ledger, PoolId pool)
{
	int nstarted = 0;

	for (int i = 0;
		 i < STARTS_PER_CALL && ledger->staying.pools[pool].nqueued > 0 &&
		 ledger->staying.pools[pool].nhandshakes <
			 (int64_t) ledger->limits.pools[pool].max_handshakes;
		 i++)
	{
		LedgerConn *next = NULL;
		LedgerConn *conn;

		TAILQ_FOREACH (conn, &ledger->conns, link)
		{
			int rank = -1;

			if (conn->has_backend || conn->pool != pool || !conn->has_input ||
				conn->promised_bytes > 0 || is_at_address_limit(ledger, conn))
				continue;
			if (next != NULL &&
				(rank = order(conn->address->nnew, next->address->nnew)) == 0)
				rank = order(turn_ms(conn), turn_ms(next));
			if (rank < 0)
				next = conn;
		}
		if (next == NULL)
			break;
		if (lacking_bytes(ledger, ledger->all, next, NULL) > 0)
		{
			if (!make_room(ledger, next))
				break;
			continue;
		}
		count(ledger, next, -1);
		next->has_backend = next->is_in_login = next->is_handshaking = true;
		next->since_ms = next->address->started_ms = ledger->now_ms;
		ledger->started_ms[pool] = ledger->now_ms;
		count(ledger, next, 1);
		add_action(ledger, next, LEDGER_START);
		nstarted++;
	}
	return nstarted == STARTS_PER_CALL;
}

/*
 * Close other connections in login slots, and promise the room to the asker.
 * Returns false if there are too few that it may displace.
 */
static bool
make_room(Ledger *ledger, LedgerConn *asker)
{
	while (lacking_bytes(ledger, ledger->staying, asker, NULL) > 0)
	{
		LedgerConn *victim = find_login_victim(ledger, asker, false);

		if (victim == NULL)
			return false;
		close_conn(ledger, victim, LEDGER_FOR_LOGIN);
	}
	promise(ledger, asker,
			asker->has_backend ? asker->wanted_bytes : CONN_BYTES);
	return true;
}

/*
 * A full queue drops connections of the address that holds the most: the
 * fullest socket, or else the oldest silent one, or else the newest.
 */
static void
trim_queue(Ledger *ledger, PoolId pool)
{
	const LedgerPoolLimits *limits = &ledger->limits.pools[pool];

	while (ledger->staying.pools[pool].nqueued > (int64_t) limits->queue_size ||
		   ledger->staying.pools[pool].queue_bytes > limits->queue_bytes)
	{
		LedgerConn *victim = NULL;
		LedgerConn *conn;

		TAILQ_FOREACH (conn, &ledger->conns, link)
		{
			int rank = 1;

			if (conn->has_backend || conn->pool != pool ||
				conn->reason != LEDGER_OPEN)
				continue;
			if (victim != NULL &&
				(rank = order(conn->address->queue_bytes,
							  victim->address->queue_bytes)) == 0)
				rank = order(conn->socket_bytes, victim->socket_bytes);
			if (rank > 0 || (rank == 0 && victim->has_input))
				victim = conn;
		}
		close_conn(ledger, victim, LEDGER_FOR_QUEUE);
	}
}

/* Tell the askers about their promises, and update the timers and totals. */
static void
end_round(Ledger *ledger)
{
	WorkMemTotals *totals = &ledger->totals;
	int64_t promised_bytes = 0;

	for (uint32_t i = 0; i < totals->nwaiting; i++)
	{
		LedgerConn *conn = ledger->askers[i];

		if (conn->is_promised != (conn->promised_bytes > 0))
			add_action(ledger, conn, LEDGER_UPDATE);
		conn->is_promised = conn->promised_bytes > 0;
		promised_bytes += conn->has_slot ? conn->promised_bytes : 0;
		conn->asked_ms = ledger->now_ms;
		if (conn->has_slot && conn->user->is_skipped && !conn->is_promised)
			conn->unfair_ms = ledger->now_ms;
		if (conn->wanted_bytes > 0 && conn->waiting_ms > ledger->now_ms)
			conn->waiting_ms = ledger->now_ms;
	}
	if (totals->nwaiting > 0 || ledger->all.promised_bytes > 0)
		add_up(ledger);
	time_overdraft(ledger);
	totals->promised_bytes = promised_bytes;
	totals->user_bytes = ledger->all.user_bytes;
	totals->used_bytes = totals->user_bytes;
	totals->login_bytes =
		ledger->limits.pools[POOL_CLIENT].login_slots * CONN_BYTES;
	for (PoolId p = 0; p < POOL_COUNT; p++)
	{
		totals->used_bytes += ledger->all.pools[p].nlogins * CONN_BYTES +
							  ledger->all.pools[p].login_work_bytes;
		totals->nclosing +=
			ledger->all.pools[p].nbackends - ledger->staying.pools[p].nbackends;
		totals->max_slots[p] = ledger->limits.pools[p].slots;
		totals->nslots[p] = ledger->staying.pools[p].nslots;
		totals->nlogins[p] = ledger->staying.pools[p].nlogins;
		totals->nqueued[p] = ledger->staying.pools[p].nqueued;
	}
	for (uint32_t i = 0; i < ledger->naccounts; i++)
	{
		const LedgerAccount *a = &ledger->accounts[i];

		if (a->pool != POOL_COUNT)
			continue;
		if (a->bytes > totals->largest_bytes)
			totals->largest_bytes = a->bytes;
		if (a->nslots[POOL_CLIENT] > totals->largest_nslots)
			totals->largest_nslots = a->nslots[POOL_CLIENT];
	}
}

/* ---- victims ---- */

/*
 * A connection of the account with the most slots in this pool, or with the
 * most memory if pool is POOL_COUNT; NULL if there is none.  For memory, its
 * largest connection goes.  A client of several members usually has its streams
 * on only one connection, so idle ones go first, and then the newest.
 */
static LedgerConn *
find_user_victim(const Ledger *ledger, PoolId pool)
{
	LedgerConn *victim = NULL;
	LedgerConn *conn;

	TAILQ_FOREACH (conn, &ledger->conns, link)
	{
		int rank;

		if (!conn->has_slot || conn->reason != LEDGER_OPEN ||
			(pool == POOL_COUNT ? charged_bytes(conn) == 0 :
								  conn->pool != pool))
			continue;
		if (victim == NULL)
			rank = 1;
		else if (pool != POOL_COUNT)
			rank = order(conn->user->nslots[pool], victim->user->nslots[pool]);
		else
			rank = compare_memory(conn, victim);
		if (rank > 0 || (rank == 0 && conn->has_streams <= victim->has_streams))
			victim = conn;
	}
	return victim;
}

/*
 * A connection that must give its slot to the asker, or NULL: one of a larger
 * account, or else one that the asker's own user has never used.  A client of
 * several members often logs in at one, and then watches at another.
 */
static LedgerConn *
find_slot_victim(const Ledger *ledger, const LedgerConn *asker)
{
	const PoolId p = asker->pool;
	LedgerConn *victim = find_user_victim(ledger, p);

	if (victim != NULL && victim->user->nslots[p] > asker->user->nslots[p] + 1)
		return victim;
	TAILQ_FOREACH (victim, &ledger->conns, link)
		if (asker->is_used && !victim->is_used && !victim->has_streams &&
			victim->user == asker->user && victim->pool == p &&
			victim->has_slot && victim->reason == LEDGER_OPEN &&
			is_expired(ledger, victim))
			break;
	return victim;
}

/*
 * A connection in a login slot whose end would help the asker, or the users if
 * asker is NULL; NULL if there is none that may be closed.  Expired ones go
 * first, and among them the largest and then the oldest of the address that
 * holds the most.
 *
 * Within its grace period, a connection gives way only to a newcomer whose
 * address would still hold less, and which has waited as long.  So honest
 * clients that arrive together do not displace each other.  A newcomer
 * displaces only within its pool, because another pool's queue could take the
 * room first.
 */
static LedgerConn *
find_login_victim(const Ledger *ledger, const LedgerConn *asker,
				  bool is_overdue)
{
	const int64_t lacking = lacking_bytes(ledger, ledger->staying, asker, NULL);
	LedgerConn *victim = NULL;
	LedgerConn *conn;

	TAILQ_FOREACH (conn, &ledger->conns, link)
	{
		const bool has_expired = is_expired(ledger, conn);
		const int64_t lead =
			asker == NULL ? 0 : conn->address->bytes - asker->address->bytes;
		int rank = 1;

		if (!conn->is_in_login || conn->reason != LEDGER_OPEN ||
			conn == asker || conn->promised_bytes > 0 || lead < 0)
			continue;
		if (asker == NULL ? conn->has_slot || !(has_expired || is_overdue) :
			asker->has_backend ?
							!has_expired :
							conn->pool != asker->pool ||
								!(has_expired || (lead > CONN_BYTES &&
												  is_expired(ledger, asker))))
			continue;
		if (victim != NULL &&
			(rank = order(has_expired, is_expired(ledger, victim))) == 0 &&
			(rank = order(conn->address->bytes, victim->address->bytes)) == 0)
			rank = order(conn->work_bytes, victim->work_bytes);
		if (rank > 0 &&
			lacking_bytes(ledger, ledger->staying, asker, conn) < lacking)
			victim = conn;
	}
	return victim;
}

/* Is the grace period over, with nothing left for the server to check? */
static bool
is_expired(const Ledger *ledger, const LedgerConn *conn)
{
	return !conn->is_checking &&
		   ledger->now_ms >= conn->since_ms + ledger->limits.grace_ms;
}

/* ---- sums ---- */

/*
 * How much is missing for a connection without a slot to get its backend or its
 * work memory; 0 if it fits.  With a NULL asker: how much the users are
 * missing. A victim that is not NULL counts as gone.
 */
static int64_t
lacking_bytes(const Ledger *ledger, Usage usage, const LedgerConn *asker,
			  const LedgerConn *victim)
{
	const LedgerLimits *limits = &ledger->limits;
	int64_t lacking = 0;
	int64_t spare;
	int64_t left;
	PoolId p;

	if (victim != NULL)
		add_usage(ledger, &usage, victim, -1);
	spare = spare_bytes(ledger, &usage);
	if (asker == NULL)
		return positive(-spare);
	p = asker->pool;
	usage.pools[p].login_work_bytes += asker->wanted_bytes;
	usage.pools[p].nlogins += !asker->has_backend;
	/* what the pool's reserve covers does not depend on anybody else */
	if ((left = spare_bytes(ledger, &usage)) == spare)
		left = 0;
	else if (asker->has_backend)
	{
		for (PoolId i = 0; i < POOL_COUNT; i++)
			lacking += usage.pools[i].login_work_bytes;
		lacking = positive(lacking - limits->max_login_work_bytes);
	}
	if (!asker->has_backend)
		lacking += CONN_BYTES * positive((int64_t) usage.pools[p].nbackends +
										 1 - limits->pools[p].slots -
										 limits->pools[p].login_slots);
	return lacking + positive(-left);
}

/*
 * The shared memory that is neither used, lent nor promised; may be negative.
 */
static int64_t
spare_bytes(const Ledger *ledger, const Usage *usage)
{
	const LedgerPoolLimits *limits = ledger->limits.pools;
	int64_t bytes = ledger->totals.shared_bytes - usage->user_bytes;

	for (PoolId p = 0; p < POOL_COUNT; p++)
		bytes -= CONN_BYTES * positive((int64_t) usage->pools[p].nlogins -
									   limits[p].login_slots) +
				 positive(usage->pools[p].login_work_bytes -
						  limits[p].login_work_bytes);
	return bytes;
}

/* Move a connection out of its login slot, or give it its work memory. */
static void
grant(Ledger *ledger, LedgerConn *conn, bool is_move)
{
	count(ledger, conn, -1);
	if (is_move)
		conn->is_in_login = false;
	else
	{
		conn->work_bytes += conn->wanted_bytes;
		conn->wanted_bytes = 0;
	}
	/* in a login slot, the promise is for the move */
	if (!conn->is_in_login)
		conn->promised_bytes = 0;
	count(ledger, conn, 1);
	add_action(ledger, conn, LEDGER_UPDATE);
}

static void
promise(Ledger *ledger, LedgerConn *conn, int64_t bytes)
{
	count(ledger, conn, -1);
	conn->promised_bytes = bytes;
	count(ledger, conn, 1);
}

/* From now on, the connection counts only for the memory that it still uses. */
static void
close_conn(Ledger *ledger, LedgerConn *conn, LedgerReason reason)
{
	Assert(conn != NULL && conn->reason == LEDGER_OPEN);
	count(ledger, conn, -1);
	conn->reason = reason;
	conn->promised_bytes = 0;
	conn->kill_ms = ledger->now_ms + LEDGER_KILL_AFTER_MS;
	count(ledger, conn, 1);
	if (ledger->headroom_holder == conn)
		ledger->headroom_holder = NULL;
	add_action(ledger, conn, LEDGER_CLOSE);
}

static void
add_action(Ledger *ledger, LedgerConn *conn, unsigned action)
{
	if (conn->actions == 0)
		STAILQ_INSERT_TAIL(&ledger->changed, conn, action_link);
	conn->actions |= action;
}

/* Add a connection to all sums (sign 1), or take it out of them (sign -1). */
static void
count(Ledger *ledger, const LedgerConn *conn, int sign)
{
	add_usage(ledger, &ledger->all, conn, sign);
	if (conn->reason != LEDGER_OPEN)
		return;
	add_usage(ledger, &ledger->staying, conn, sign);
	if (!conn->has_backend)
		conn->address->queue_bytes += sign * conn->socket_bytes;
	if (conn->is_in_login || (!conn->has_backend && conn->promised_bytes > 0))
	{
		conn->address->nslots[conn->pool] += sign;
		conn->address->nnew += sign * (!conn->has_backend || conn->has_slot ||
									   !is_expired(ledger, conn));
		conn->address->bytes +=
			sign * (conn->has_slot ?
						CONN_BYTES :
						conn->has_backend * CONN_BYTES + conn->work_bytes +
							conn->promised_bytes);
	}
	if (conn->has_slot)
	{
		conn->user->nslots[conn->pool] += sign;
		conn->user->nmoving +=
			sign * (conn->is_in_login && conn->promised_bytes == 0);
		conn->user->bytes += sign * charged_bytes(conn);
	}
}

/* A stalled handshake uses no CPU, so it counts only for its grace period. */
static void
add_usage(const Ledger *ledger, Usage *usage, const LedgerConn *conn, int sign)
{
	const bool is_starting = !conn->has_backend && conn->promised_bytes > 0;
	const PoolId p = conn->pool;

	usage->promised_bytes += sign * conn->promised_bytes;
	usage->pools[p].nbackends += sign * (conn->has_backend || is_starting);
	usage->pools[p].nlogins += sign * (conn->is_in_login || is_starting);
	usage->pools[p].nhandshakes +=
		sign * (conn->is_handshaking && !is_expired(ledger, conn));
	usage->pools[p].nslots += sign * conn->has_slot;
	usage->pools[p].nqueued += sign * !conn->has_backend;
	if (conn->has_slot)
		usage->user_bytes += sign * charged_bytes(conn);
	else if (conn->has_backend)
		usage->pools[p].login_work_bytes +=
			sign * (conn->work_bytes + conn->promised_bytes);
	else
		usage->pools[p].queue_bytes += sign * conn->socket_bytes;
}

/* Find an account, or reuse one.  The scan costs less than a fork. */
static LedgerAccount *
acquire_account(Ledger *ledger, PoolId pool, uint64_t key)
{
	LedgerAccount *end = ledger->accounts + ledger->naccounts;
	LedgerAccount *account = end;

	for (LedgerAccount *a = ledger->accounts; a < end; a++)
	{
		if (a->key == key && a->pool == pool)
		{
			account = a;
			break;
		}
		if (a->nrefs == 0 && account == end)
			account = a;
	}
	ledger->naccounts += account == end;
	account->key = key;
	account->pool = pool;
	account->nrefs++;
	return account;
}
