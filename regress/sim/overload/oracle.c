/*
 * oracle.c
 *    Checks each decision of the ledger against the guarantee.
 *
 * The oracle knows only what the clients want and what the actions have given
 * them.  It adds that up anew before and after each round, and computes the
 * fair shares by water filling, which the ledger never does.  README explains
 * the bounds on time.
 */
#include "server.h"

/* this layer and below */
#include "sim.h"

/* for the ticks in which a request is noticed and a grant is seen */
#define SLACK_MS (4 * TICK_MS)
/* for the request itself, for a smaller one, and for leaving the login slot */
#define MAX_RECALLS 3

/* what a set of connections holds or wants */
typedef struct Sums
{
	int64_t user_bytes;
	int64_t login_work_bytes[POOL_COUNT];
	int64_t nlogins[POOL_COUNT];
	int64_t nslots[POOL_COUNT];
	int64_t nbackends[POOL_COUNT];
} Sums;

/* Before the round: what the open connections want, and the fair shares. */
static struct
{
	Sums sums;
	int64_t bytes[MAX_KEYS]; /* by user */
	int64_t nslots[POOL_COUNT][MAX_KEYS];
	int64_t share_bytes;
	int64_t share_slots[POOL_COUNT];
	int64_t nqueued[POOL_COUNT];
	int64_t queue_bytes[POOL_COUNT];
	bool has_grown;		   /* the users want more than in the previous round */
	bool is_memory_enough; /* for all of it */
	int waiting_user;	   /* 0: no user waits for memory; -1: several do */
} demand;

/* After the round: what the connections hold. */
static struct
{
	Sums all;
	Sums open;
	int64_t nlogins[POOL_COUNT][MAX_KEYS]; /* open ones, by address */
	int64_t ncontenders[POOL_COUNT];	   /* for the login slots */
	int64_t nhandshakes[POOL_COUNT];	   /* within their grace period */
	int64_t promised_bytes;		/* to users, and for leaving a login slot */
	int64_t bytes[MAX_KEYS];	/* of open connections, by user */
	int64_t least_served_bytes; /* of the users that have just got memory */
	WorkMemTotals totals;
} held;

static int64_t shared_bytes;
static bool has_shrunk;		/* in this round */
static int64_t elapsed_ms;	/* since the previous round */
static int64_t previous_ms; /* the time of the previous round */
static int64_t previous_total_bytes;
static int64_t charged_before; /* charged_bytes() of all, before the round */
static int64_t users_before;   /* the memory of the open users at that time */
static int64_t exit_ms;		   /* the longest from closing to exit */
static bool is_cooperative;	   /* a deadlock must not occur; see README */
static bool has_brought;	   /* brought_bytes(), in any round so far */
static int64_t overdrawn_ms; /* since when, before this round; or FOREVER_MS */
static int64_t stalled_ms;
static int64_t stalemate_ms;

static void count_demand(const SimConn *conn);
static int64_t water_level(const int64_t *demands, int64_t capacity);
static void count_held(void);
static void add_held(Sums *sums, const SimConn *conn);
static void check_limits(void);
static void check_overdraft(void);
static void check_grant(const SimConn *conn);
static void check_closed_user(const SimConn *conn);
static void check_closed_login(const SimConn *conn);
static void check_user_wait(SimConn *conn);
static void check_overdue(const SimConn *conn, int64_t wait_ms, int64_t bytes);
static void check_queue_wait(SimConn *conn);
static void check_progress(void);
static void check_stalemate(void);
static bool waits_for_logins(const SimConn *conn);
static void check_totals(const WorkMemTotals *totals);
static bool is_within_share(const SimConn *conn);
static bool everything_fits(const SimConn *conn);
static bool is_overdraft_due(void);
static bool is_in_grace(const SimConn *conn);
static int64_t demanded_bytes(const SimConn *conn);
static int64_t wanted_bytes(const SimConn *conn);
static int64_t borrowed_bytes(const Sums *sums);
static int64_t charged_bytes(const Sums *sums);
static int64_t login_work_bytes(const Sums *sums);
static int64_t brought_bytes(void);
static int64_t used_bytes(const Sums *sums);
static int64_t least(int64_t a, int64_t b);

/* Note what the workload allows the oracle to expect. */
void
oracle_begin(void)
{
	const Workload *workload = sim.workload;

	previous_ms = previous_total_bytes = stalled_ms = stalemate_ms = 0;
	overdrawn_ms = FOREVER_MS;
	has_brought = false;
	exit_ms = workload->exit_ms + TICK_MS;
	is_cooperative = workload->store == STORE_CONSTANT ||
					 workload->store_bytes <= workload->overdraft_bytes;
	for (int g = 0; g < MAX_GROUPS; g++)
	{
		const ClientGroup *group = &workload->groups[g];

		if (group->is_stuck)
			exit_ms = LEDGER_KILL_AFTER_MS + TICK_MS;
		if (group->work == WORK_LYING ||
			(group->bytes > 0 &&
			 (group->hold_ms == FOREVER_MS ||
			  (group->nsteps > 1 && (group->bytes > workload->headroom_bytes ||
									 group->step_ms >= LEDGER_PATIENCE_MS)))))
			is_cooperative = false;
	}
}

/* Add up what the clients want, and divide the slots and the memory. */
void
oracle_before_round(void)
{
	const size_t array_bytes = (size_t) sim.nkeys * sizeof(int64_t);
	const int64_t previous_user_bytes = demand.sums.user_bytes;
	Sums all = {0};
	Sums open = {0};

	shared_bytes = ledger_shared_bytes(&sim.limits);
	has_shrunk = sim.limits.bytes < previous_total_bytes ||
				 shared_bytes < held.totals.shared_bytes;
	previous_total_bytes = sim.limits.bytes;
	elapsed_ms = sim.now_ms - previous_ms;
	previous_ms = sim.now_ms;

	demand.sums = all;
	demand.waiting_user = 0;
	memset(demand.bytes, 0, array_bytes);
	for (PoolId pool = 0; pool < POOL_COUNT; pool++)
	{
		memset(demand.nslots[pool], 0, array_bytes);
		demand.nqueued[pool] = demand.queue_bytes[pool] = 0;
	}
	for (int i = 0; i < sim.nconns; i++)
	{
		SimConn *conn = sim.conns[i];

		conn->is_new = conn->is_newly_closed = conn->is_newly_granted = false;
		conn->has_left_login = false;
		conn->had_work_memory = conn->work_bytes > 0;
		conn->login_bytes = conn->has_slot ? 0 : conn->work_bytes;
		add_held(&all, conn);
		if (conn->reason != LEDGER_OPEN)
			continue;
		add_held(&open, conn);
		count_demand(conn);
	}
	if (charged_bytes(&open) <= shared_bytes + sim.limits.headroom_bytes)
		overdrawn_ms = FOREVER_MS;
	charged_before = charged_bytes(&all);
	users_before = open.user_bytes;
	demand.has_grown = demand.sums.user_bytes > previous_user_bytes;
	demand.is_memory_enough =
		charged_bytes(&demand.sums) <= shared_bytes &&
		login_work_bytes(&demand.sums) <= sim.limits.max_login_work_bytes;
	demand.share_bytes = demand.sums.user_bytes <= shared_bytes ?
							 INT64_MAX :
							 water_level(demand.bytes, shared_bytes);
	for (PoolId pool = 0; pool < POOL_COUNT; pool++)
	{
		const int64_t slots = sim.limits.pools[pool].slots;

		demand.share_slots[pool] = demand.sums.nslots[pool] <= slots ?
									   INT64_MAX :
									   water_level(demand.nslots[pool], slots);
	}
}

/* Check the actions of the round, and the waits that they have left. */
void
oracle_after_round(const WorkMemTotals *totals)
{
	count_held();
	/* only an overdraft makes up for what a login brings into the headroom */
	if (sim.limits.overdraft_bytes == 0 && brought_bytes() > 0 &&
		charged_bytes(&held.open) > shared_bytes)
		is_cooperative = false;
	check_limits();
	for (int i = 0; i < sim.nconns; i++)
	{
		SimConn *conn = sim.conns[i];

		if (conn->is_new || conn->is_newly_granted)
			check_grant(conn);
		if (conn->is_newly_closed && conn->user != 0)
			check_closed_user(conn);
		else if (conn->is_newly_closed)
			check_closed_login(conn);
		else if (conn->reason != LEDGER_OPEN)
		{
			if (sim.now_ms > conn->closed_ms + LEDGER_KILL_AFTER_MS)
				sim_fail(CHECK_KILL, conn, "a stuck backend was not killed");
		}
		else if (conn->user != 0)
			check_user_wait(conn);
		else if (!conn->has_backend && conn->has_input)
			check_queue_wait(conn);
	}
	check_overdraft();
	check_progress();
	check_stalemate();
	check_totals(totals);
}

/* ---- sums ---- */

/* A user's connection needs its login slot too, until it has left that. */
static void
count_demand(const SimConn *conn)
{
	const PoolId pool = conn->pool;

	if (!conn->has_backend)
	{
		demand.nqueued[pool]++;
		demand.queue_bytes[pool] += conn->socket_bytes;
	}
	if (!conn->has_input)
		return;
	demand.sums.nbackends[pool]++;
	demand.sums.nlogins[pool] += conn->is_in_login || !conn->has_backend;
	if (!conn->has_slot)
		demand.sums.login_work_bytes[pool] += demanded_bytes(conn) - CONN_BYTES;
	if (conn->user == 0)
		return;
	demand.sums.user_bytes += demanded_bytes(conn);
	demand.sums.nslots[pool]++;
	demand.bytes[conn->user] += demanded_bytes(conn);
	demand.nslots[pool][conn->user]++;
	if ((conn->is_in_login || wanted_bytes(conn) > 0) &&
		demand.waiting_user != conn->user)
		demand.waiting_user = demand.waiting_user == 0 ? conn->user : -1;
}

/*
 * The max-min fair share: the most that each user can have, if the users that
 * want less get all they want.  The demands exceed the capacity.
 */
static int64_t
water_level(const int64_t *demands, int64_t capacity)
{
	for (int64_t level = 0;;)
	{
		int64_t left = capacity;
		int64_t nlarger = 0;

		for (int user = 0; user < sim.nkeys; user++)
			if (demands[user] <= level)
				left -= demands[user];
			else
				nlarger++;
		Assert(nlarger > 0);
		if (left / nlarger <= level)
			return level;
		level = left / nlarger;
	}
}

/*
 * Fill `held`.  The contenders for login slots are the addresses, and also each
 * connection that may keep its login slot while memory is freed for it.
 */
static void
count_held(void)
{
	static uint8_t seen[MAX_KEYS]; /* a bit for each pool, and one for users */
	WorkMemTotals *totals = &held.totals;

	held.all = held.open = (Sums) {0};
	held.promised_bytes = 0;
	memset(held.bytes, 0, (size_t) sim.nkeys * sizeof(int64_t));
	*totals = (WorkMemTotals) {.shared_bytes = shared_bytes};
	memset(seen, 0, (size_t) sim.nkeys);
	for (PoolId pool = 0; pool < POOL_COUNT; pool++)
	{
		memset(held.nlogins[pool], 0, (size_t) sim.nkeys * sizeof(int64_t));
		held.ncontenders[pool] = held.nhandshakes[pool] = 0;
	}
	for (int i = 0; i < sim.nconns; i++)
	{
		const SimConn *conn = sim.conns[i];
		const PoolId pool = conn->pool;

		add_held(&held.all, conn);
		totals->naccounts +=
			conn->user != 0 && (seen[conn->user] & 1 << POOL_COUNT) == 0;
		seen[conn->user] |= 1 << POOL_COUNT;
		if (conn->reason != LEDGER_OPEN)
		{
			totals->nclosing += conn->has_backend;
			continue;
		}
		add_held(&held.open, conn);
		if (conn->has_slot)
			held.bytes[conn->user] +=
				conn->work_bytes + (conn->is_in_login ? 0 : CONN_BYTES);
		if (conn->has_slot)
			held.promised_bytes += conn->is_in_login ?
									   CONN_BYTES :
									   conn->is_promised * wanted_bytes(conn);
		totals->nqueued[pool] += !conn->has_backend;
		totals->nwaiting +=
			wanted_bytes(conn) > 0 || (conn->user != 0 && conn->is_in_login);
		held.nlogins[pool][conn->address] += conn->is_in_login;
		held.nhandshakes[pool] += conn->is_handshaking && is_in_grace(conn);
		if (conn->has_backend ? !conn->is_in_login : !conn->has_input)
			continue;
		held.ncontenders[pool] += (seen[conn->address] & 1 << pool) == 0;
		held.ncontenders[pool] += conn->has_slot || conn->is_promised;
		seen[conn->address] |= 1 << pool;
	}
	held.least_served_bytes = INT64_MAX;
	for (int i = 0; i < sim.nconns; i++)
	{
		const SimConn *conn = sim.conns[i];

		if (conn->has_slot && (conn->is_newly_granted || conn->has_left_login))
			held.least_served_bytes =
				least(held.least_served_bytes, held.bytes[conn->user]);
	}
}

/* Add what the connection was given. */
static void
add_held(Sums *sums, const SimConn *conn)
{
	sums->nbackends[conn->pool] += conn->has_backend;
	sums->nlogins[conn->pool] += conn->is_in_login;
	sums->nslots[conn->pool] += conn->has_slot;
	if (conn->has_slot)
		sums->user_bytes +=
			conn->work_bytes + (conn->is_in_login ? 0 : CONN_BYTES);
	else
		sums->login_work_bytes[conn->pool] += conn->work_bytes;
}

/* ---- limits ---- */

/*
 * Closed backends may exceed limits that have shrunk, and open ones by no more
 * than the overdraft.  Of that, only a request that has begun may get any.
 */
static void
check_limits(void)
{
	const int64_t charged = charged_bytes(&held.all);
	int64_t overdraft_bytes = 0;

	for (int i = 0; i < sim.nconns; i++)
		if (sim.conns[i]->is_newly_granted && sim.conns[i]->had_work_memory)
			overdraft_bytes = sim.limits.overdraft_bytes;
	if (charged > charged_before + brought_bytes() &&
		charged > shared_bytes + sim.limits.headroom_bytes + overdraft_bytes)
		sim_fail(CHECK_LIMITS, NULL, "more memory was granted than there is");
	if (used_bytes(&held.open) > sim.limits.bytes + sim.limits.overdraft_bytes)
		sim_fail(CHECK_STORE, NULL, "the backends keep the store's memory");
	for (PoolId pool = 0; pool < POOL_COUNT; pool++)
	{
		if (held.open.nslots[pool] > sim.limits.pools[pool].slots)
			sim_fail(CHECK_LIMITS, NULL, "too many connections have a slot");
		if (held.totals.nqueued[pool] > sim.limits.pools[pool].queue_size)
			sim_fail(CHECK_LIMITS, NULL, "the queue is too long");
	}
}

/*
 * An overdraft ends in time.  Requests that fit into the headroom need none
 * beside a constant store, unless a login has brought memory along.
 */
static void
check_overdraft(void)
{
	has_brought |= brought_bytes() > 0;
	if (charged_bytes(&held.open) <= shared_bytes + sim.limits.headroom_bytes)
	{
		overdrawn_ms = FOREVER_MS;
		return;
	}
	overdrawn_ms = least(overdrawn_ms, sim.now_ms);
	if (sim.now_ms > overdrawn_ms + LEDGER_PATIENCE_MS + SLACK_MS)
		sim_fail(CHECK_STORE, NULL, "the overdraft is not recalled");
	if (is_cooperative && sim.workload->store == STORE_CONSTANT && !has_brought)
		sim_fail(CHECK_LIMITS, NULL, "the overdraft was lent without need");
}

/* The connection has got a backend or work memory in this round. */
static void
check_grant(const SimConn *conn)
{
	const PoolId pool = conn->pool;
	const LedgerPoolLimits *limits = &sim.limits.pools[pool];
	const bool is_borrowed =
		conn->is_new ?
			held.all.nlogins[pool] > limits->login_slots :
			held.all.login_work_bytes[pool] > limits->login_work_bytes;
	/* the reserve of another pool is granted regardless of the limit */
	const int64_t reserved_bytes =
		sim.limits.pools[POOL_CLIENT].login_work_bytes +
		sim.limits.pools[POOL_METRICS].login_work_bytes -
		limits->login_work_bytes;

	if (conn->is_new &&
		(held.all.nbackends[pool] > limits->slots + limits->login_slots ||
		 held.nhandshakes[pool] > limits->max_handshakes ||
		 (sim.limits.max_per_address > 0 && conn->address != SHARED_ADDRESS &&
		  held.nlogins[pool][conn->address] > sim.limits.max_per_address)))
		sim_fail(CHECK_LIMITS, conn, "too many backends were started");
	if (conn->has_slot || !is_borrowed)
		return;
	if (charged_bytes(&held.all) > shared_bytes ||
		(!conn->is_new && login_work_bytes(&held.all) >
							  sim.limits.max_login_work_bytes + reserved_bytes))
		sim_fail(CHECK_LIMITS, conn, "a login has borrowed too much");
	for (int i = 0; i < sim.nconns; i++)
	{
		const SimConn *other = sim.conns[i];

		if (other->reason == LEDGER_OPEN && other->user != 0 &&
			(other->is_in_login || wanted_bytes(other) > 0) &&
			is_within_share(other))
			sim_fail(CHECK_BORROWERS, other,
					 "a login has borrowed the memory that a user waits for");
	}
}

/* ---- closed connections ---- */

/*
 * The user must be beyond its share, even without the other connections that it
 * has lost for the same reason in this round.
 */
static void
check_closed_user(const SimConn *conn)
{
	int64_t bytes = demand.bytes[conn->user];
	int64_t nslots = demand.nslots[conn->pool][conn->user];
	int64_t largest = 0;

	for (int i = 0; i < sim.nconns; i++)
	{
		const SimConn *other = sim.conns[i];

		if (!other->is_newly_closed || other->user != conn->user ||
			other->reason != conn->reason)
			continue;
		bytes -= demanded_bytes(other);
		nslots -= other->pool == conn->pool;
		if (demanded_bytes(other) > largest)
			largest = demanded_bytes(other);
	}
	if (is_within_share(conn) ||
		(conn->reason == LEDGER_FOR_SLOT &&
		 nslots + 1 <= demand.share_slots[conn->pool]) ||
		(conn->reason == LEDGER_FOR_MEMORY &&
		 bytes + largest <= demand.share_bytes))
		sim_fail(CHECK_SHARE, conn, "a user within its share was closed");
	if (conn->reason == LEDGER_FOR_DEADLOCK &&
		(is_cooperative || conn->group->work == WORK_POLLING))
		sim_fail(CHECK_OWN_REQUESTS, conn,
				 "a request was closed that would have ended by itself");
	if (conn->reason != LEDGER_FOR_MEMORY)
		return;
	if (borrowed_bytes(&held.open) > 0)
		sim_fail(CHECK_BORROWERS, conn,
				 "a user was closed before the borrowers");
	if ((!has_shrunk || is_cooperative) && !is_overdraft_due() &&
		brought_bytes() == 0 &&
		(demand.waiting_user == 0 || demand.waiting_user == conn->user))
		sim_fail(CHECK_OWN_REQUESTS, conn,
				 "a user was closed although no other user waits");
}

/*
 * Within its grace period, a login gives way only to users or other addresses.
 */
static void
check_closed_login(const SimConn *conn)
{
	const LedgerPoolLimits *limits = &sim.limits.pools[conn->pool];

	if (!conn->has_backend)
	{
		if (demand.nqueued[conn->pool] <= limits->queue_size &&
			demand.queue_bytes[conn->pool] <= limits->queue_bytes)
			sim_fail(CHECK_FITS, conn,
					 "a queue with room dropped a connection");
		return;
	}
	if (everything_fits(conn))
		sim_fail(CHECK_FITS, conn, "a login was closed although all fit");
	if (!is_in_grace(conn) ||
		(conn->reason == LEDGER_FOR_USERS &&
		 (has_shrunk || is_overdraft_due() || demand.waiting_user != 0)))
		return;
	for (int i = 0; i < sim.nconns; i++)
	{
		const SimConn *other = sim.conns[i];

		if ((!other->has_backend || other->is_new) && other->has_input &&
			other->address != conn->address && other->pool == conn->pool &&
			sim.now_ms >= other->added_ms + sim.limits.grace_ms)
			return;
	}
	sim_fail(CHECK_GRACE, conn, "a login was displaced in its grace period");
}

/* ---- waits ---- */

/* The clocks of a connection run only while its user is within its share. */
static void
check_user_wait(SimConn *conn)
{
	const int64_t bytes = wanted_bytes(conn);
	const int64_t longest_ms =
		LEDGER_PATIENCE_MS + MAX_RECALLS * exit_ms + SLACK_MS;
	/* until a user was closed in this round, that user was in the way too */
	const int64_t user_bytes = users_before > held.open.user_bytes ?
								   users_before :
								   held.open.user_bytes;
	const bool is_kept_by_borrowers =
		!conn->is_in_login && bytes > 0 && borrowed_bytes(&held.open) > 0 &&
		user_bytes + held.promised_bytes + (conn->is_promised ? 0 : bytes) <=
			shared_bytes &&
		charged_bytes(&held.open) + bytes > shared_bytes;

	conn->borrower_wait_ms =
		is_kept_by_borrowers ? conn->borrower_wait_ms + elapsed_ms : 0;
	if (conn->borrower_wait_ms > LEDGER_PATIENCE_MS + SLACK_MS)
		sim_fail(CHECK_BORROWERS, conn, "logins keep memory that a user wants");
	if (!conn->has_slot &&
		demand.nslots[conn->pool][conn->user] <= demand.share_slots[conn->pool])
		sim_fail(CHECK_SHARE, conn, "a user within its share got no slot");
	if (!is_within_share(conn))
	{
		conn->slot_wait_ms = conn->step_wait_ms = conn->request_wait_ms = 0;
		return;
	}
	/* the store and smaller users come first, and take what was freed */
	if (has_shrunk || held.least_served_bytes <= demand.bytes[conn->user])
	{
		conn->slot_wait_ms = least(conn->slot_wait_ms, LEDGER_PATIENCE_MS);
		conn->step_wait_ms = least(conn->step_wait_ms, LEDGER_PATIENCE_MS);
	}
	if (conn->is_in_login)
		check_overdue(conn, conn->slot_wait_ms += elapsed_ms, CONN_BYTES);
	if (bytes > 0)
	{
		conn->step_wait_ms += elapsed_ms;
		conn->request_wait_ms += elapsed_ms;
		/* a connection gets its own memory first, and then its work memory */
		check_overdue(conn, conn->request_wait_ms,
					  conn->is_in_login ? CONN_BYTES : bytes);
		if (!conn->is_promised)
			sim_fail(CHECK_SHARE, conn,
					 "a user within its share has no promise");
	}
	if (conn->slot_wait_ms > longest_ms || conn->step_wait_ms > longest_ms)
		sim_fail(CHECK_WAIT, conn, "a user within its share waits too long");
}

/* After the patience, a request may wait only for closed backends to exit. */
static void
check_overdue(const SimConn *conn, int64_t wait_ms, int64_t bytes)
{
	if (wait_ms > LEDGER_PATIENCE_MS + SLACK_MS &&
		(held.totals.nclosing == 0 ||
		 charged_bytes(&held.open) + bytes > shared_bytes))
		sim_fail(CHECK_WAIT, conn,
				 "too little is closed for an overdue request");
}

/*
 * A connection is due for a backend if everything fits, or if its address has
 * no login slot although there is one for each contender.
 */
static void
check_queue_wait(SimConn *conn)
{
	const PoolId pool = conn->pool;
	const LedgerPoolLimits *limits = &sim.limits.pools[pool];
	const bool is_newcomer =
		held.nlogins[pool][conn->address] == 0 &&
		held.ncontenders[pool] <=
			least(limits->login_slots, limits->max_handshakes);
	const bool has_room = held.nhandshakes[pool] < limits->max_handshakes &&
						  held.totals.nclosing == 0 && everything_fits(conn);

	/* the store and the users come first, and take what exits have freed */
	if (((has_shrunk || demand.has_grown) &&
		 held.all.nlogins[pool] > limits->login_slots) ||
		(has_shrunk &&
		 held.all.nslots[pool] >= limits->slots + limits->login_slots))
		conn->backend_wait_ms =
			least(conn->backend_wait_ms, sim.limits.grace_ms);
	conn->backend_wait_ms =
		is_newcomer ? conn->backend_wait_ms + elapsed_ms : 0;
	if (conn->backend_wait_ms > sim.limits.grace_ms + 2 * exit_ms + SLACK_MS)
		sim_fail(CHECK_NEWCOMER, conn, "a new address gets no backend");
	/* a round starts only a few backends, but a tick has enough rounds */
	conn->room_wait_ms = has_room ? conn->room_wait_ms + elapsed_ms : 0;
	if (conn->room_wait_ms > SLACK_MS)
		sim_fail(CHECK_FITS, conn, "a login waits although all fit");
}

/*
 * If backends wait for memory that fits into the headroom, one that holds work
 * memory must be running, or a closed one must be about to exit.  But a growing
 * store can push logins and idle connections into the headroom.
 */
static void
check_progress(void)
{
	const SimConn *blocked = NULL;
	bool is_running = held.totals.nclosing > 0 || !is_cooperative ||
					  sim.workload->store != STORE_CONSTANT;

	for (int i = 0; i < sim.nconns && !is_running; i++)
	{
		const SimConn *conn = sim.conns[i];

		is_running = conn->work_bytes > 0 && wanted_bytes(conn) == 0;
		if (conn->has_slot && wanted_bytes(conn) > 0 &&
			conn->group->bytes <= sim.limits.headroom_bytes)
			blocked = conn;
	}
	stalled_ms = is_running || blocked == NULL ? 0 : stalled_ms + elapsed_ms;
	if (stalled_ms > LEDGER_PATIENCE_MS + SLACK_MS)
		sim_fail(CHECK_DEADLOCK, blocked, "all requests wait for each other");
}

/* Whatever their size, requests that hold memory must not all wait for long. */
static void
check_stalemate(void)
{
	const SimConn *blocked = NULL;
	bool is_running = held.totals.nclosing > 0;

	for (int i = 0; i < sim.nconns && !is_running; i++)
	{
		const SimConn *conn = sim.conns[i];

		is_running = conn->is_newly_granted ||
					 (conn->work_bytes > 0 &&
					  (wanted_bytes(conn) == 0 || !conn->has_slot ||
					   conn->group->work != WORK_BLOCKING)) ||
					 waits_for_logins(conn);
		if (conn->work_bytes > 0)
			blocked = conn;
	}
	stalemate_ms =
		is_running || blocked == NULL ? 0 : stalemate_ms + elapsed_ms;
	if (stalemate_ms > 2 * LEDGER_PATIENCE_MS + SLACK_MS)
		sim_fail(CHECK_DEADLOCK, blocked, "no waiting request is closed");
}

/*
 * Would a request fit into the headroom without what logins have borrowed, and
 * is any login still in its grace period?  That wait ends, because no new login
 * can borrow meanwhile.
 */
static bool
waits_for_logins(const SimConn *conn)
{
	const int64_t bytes = wanted_bytes(conn);
	const int64_t room = shared_bytes + sim.limits.headroom_bytes - bytes;

	if (!conn->has_slot || bytes == 0 || bytes > sim.limits.headroom_bytes ||
		held.open.user_bytes > room || charged_bytes(&held.open) <= room)
		return false;
	for (int i = 0; i < sim.nconns; i++)
		if (sim.conns[i]->is_in_login && is_in_grace(sim.conns[i]))
			return true;
	return false;
}

/* The ledger's totals must equal the oracle's own. */
static void
check_totals(const WorkMemTotals *totals)
{
	const WorkMemTotals *own = &held.totals;
	bool is_equal = totals->used_bytes == used_bytes(&held.all) &&
					totals->user_bytes == held.all.user_bytes &&
					totals->shared_bytes == shared_bytes &&
					totals->naccounts == own->naccounts &&
					totals->nwaiting == own->nwaiting &&
					totals->nclosing == own->nclosing &&
					(totals->promised_bytes == 0 || own->nwaiting > 0);

	for (PoolId pool = 0; pool < POOL_COUNT; pool++)
		is_equal &= totals->nslots[pool] == held.open.nslots[pool] &&
					totals->nlogins[pool] == held.open.nlogins[pool] &&
					totals->nqueued[pool] == own->nqueued[pool];
	if (!is_equal)
		sim_fail(CHECK_TOTALS, NULL, "the ledger's totals are wrong");
}

/* ---- definitions ---- */

/* Does the user want no more than its share of memory, and of this pool? */
static bool
is_within_share(const SimConn *conn)
{
	return demand.bytes[conn->user] <= demand.share_bytes &&
		   demand.nslots[conn->pool][conn->user] <=
			   demand.share_slots[conn->pool];
}

/* Could all connections have what they want, including this one's address? */
static bool
everything_fits(const SimConn *conn)
{
	const LedgerPoolLimits *limits = &sim.limits.pools[conn->pool];
	const bool fits = demand.sums.nbackends[conn->pool] <=
						  limits->slots + limits->login_slots &&
					  demand.is_memory_enough;
	uint32_t nlogins = 0;

	if (!fits || sim.limits.max_per_address == 0 ||
		conn->address == SHARED_ADDRESS)
		return fits;
	for (int i = 0; i < sim.nconns; i++)
		nlogins += sim.conns[i]->pool == conn->pool &&
				   sim.conns[i]->address == conn->address &&
				   (sim.conns[i]->is_in_login || !sim.conns[i]->has_backend);
	return nlogins <= sim.limits.max_per_address;
}

/* Have the running requests had their time to return the overdraft? */
static bool
is_overdraft_due(void)
{
	return sim.now_ms >= overdrawn_ms + LEDGER_PATIENCE_MS;
}

/* Is the backend new, or waiting for the check of its first credential? */
static bool
is_in_grace(const SimConn *conn)
{
	return conn->is_checking ||
		   sim.now_ms < conn->started_ms + sim.limits.grace_ms;
}

/* All that the connection has or wants, including its backend. */
static int64_t
demanded_bytes(const SimConn *conn)
{
	return CONN_BYTES + conn->work_bytes + wanted_bytes(conn);
}

/* The work memory that the backend waits for. */
static int64_t
wanted_bytes(const SimConn *conn)
{
	return conn->asked_bytes - least(conn->asked_bytes, conn->work_bytes);
}

/* What connections without a slot use beyond the reserves of their pools. */
static int64_t
borrowed_bytes(const Sums *sums)
{
	int64_t bytes = 0;

	for (PoolId pool = 0; pool < POOL_COUNT; pool++)
	{
		const LedgerPoolLimits *limits = &sim.limits.pools[pool];

		bytes -=
			least(limits->login_slots - sums->nlogins[pool], 0) * CONN_BYTES;
		bytes -=
			least(limits->login_work_bytes - sums->login_work_bytes[pool], 0);
	}
	return bytes;
}

/* What comes out of the shared memory and the headroom. */
static int64_t
charged_bytes(const Sums *sums)
{
	return sums->user_bytes + borrowed_bytes(sums);
}

/* The work memory of the connections without a slot, in all pools. */
static int64_t
login_work_bytes(const Sums *sums)
{
	int64_t bytes = 0;

	for (PoolId pool = 0; pool < POOL_COUNT; pool++)
		bytes += sums->login_work_bytes[pool];
	return bytes;
}

/* What the logins that have just got a slot may have had from a reserve. */
static int64_t
brought_bytes(void)
{
	int64_t bytes = 0;

	for (int i = 0; i < sim.nconns; i++)
	{
		const SimConn *conn = sim.conns[i];

		if (conn->has_slot)
			bytes += least(conn->login_bytes,
						   sim.limits.pools[conn->pool].login_work_bytes);
	}
	return bytes;
}

/* All memory of these backends. */
static int64_t
used_bytes(const Sums *sums)
{
	int64_t bytes = sums->user_bytes + login_work_bytes(sums);

	for (PoolId pool = 0; pool < POOL_COUNT; pool++)
		bytes += sums->nlogins[pool] * CONN_BYTES;
	return bytes;
}

/* The smaller of two numbers. */
static int64_t
least(int64_t a, int64_t b)
{
	return a < b ? a : b;
}
