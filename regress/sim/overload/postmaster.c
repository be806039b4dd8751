/*
 * postmaster.c
 *    Drives the real ledger as postmaster/admission/admission.c does.
 *
 * Only this file sees the ledger's entries.  It copies from them what a backend
 * would be told, and only when an action says so.
 */
#include "server.h"

/* this layer and below */
#include "sim.h"

#define SOCKET_BYTES (16 * 1024)

static Ledger *ledger;
static int naccepted;
static int64_t store_bytes;

static void resize_store(void);
static void set_limits(void);
static bool run_round(void);
static void carry_out(SimConn *conn, unsigned actions);
static void publish(SimConn *conn);

/* Start with an empty ledger. */
void
postmaster_begin(void)
{
	void *memory = calloc(1, ledger_size(MAX_CONNS));

	Assert(memory != NULL && sim.nconns == 0);
	ledger = ledger_init(memory, MAX_CONNS);
	naccepted = 0;
	store_bytes = 0;
}

/* Reap the backends that have exited, and let the ledger decide. */
void
postmaster_tick(void)
{
	for (int i = sim.nconns - 1; i >= 0; i--)
	{
		SimConn *conn = sim.conns[i];

		conn->entry->is_handshaking &=
			conn->is_handshaking || !conn->has_backend;
		conn->entry->is_checking = conn->is_checking;
		conn->entry->has_streams = conn->asked_bytes > 0;
		if (conn->reason != LEDGER_OPEN && sim.now_ms >= conn->exit_ms)
			postmaster_remove(conn);
	}
	resize_store();
	set_limits();
	while (run_round())
		continue;
}

/* End all connections.  The oracle then expects totals of zero. */
void
postmaster_end(void)
{
	while (sim.nconns > 0)
		postmaster_remove(sim.conns[0]);
	(void) run_round();
	free(ledger);
}

/* Put a new connection into the queue, as if it came through a balancer. */
SimConn *
postmaster_accept(const ClientGroup *group, int address)
{
	SimConn *conn;

	if (sim.nconns == MAX_CONNS)
		return NULL;
	conn = malloc(sizeof(*conn));
	Assert(conn != NULL);
	*conn = (SimConn) {
		.entry = ledger_add(ledger, group->pool, SHARED_ADDRESS, sim.now_ms),
		.id = ++naccepted,
		.group = group,
		.pool = group->pool,
		.address = address,
		.socket_bytes =
			SOCKET_BYTES * (group->is_hostile && sim_random(16) == 0 ? 8 : 1),
		.has_input = group->login != LOGIN_SILENT,
		.added_ms = sim.now_ms,
	};
	ledger_set_address(ledger, conn->entry, (uint64_t) address);
	conn->entry->socket_bytes = conn->socket_bytes;
	conn->entry->id = sim.nconns;
	conn->entry->has_input = conn->has_input;
	conn->entry->is_shared = address == SHARED_ADDRESS;
	sim.conns[sim.nconns++] = conn;
	return conn;
}

/* The last connection takes the place of this one in sim.conns. */
void
postmaster_remove(SimConn *conn)
{
	const int index = conn->entry->id;

	sim_trace(conn, "gone");
	sim.conns[index] = sim.conns[--sim.nconns];
	sim.conns[index]->entry->id = index;
	ledger_remove(ledger, conn->entry);
	free(conn);
}

/* The backend's client has proved to be this user; 0: it is nobody. */
void
postmaster_set_user(SimConn *conn, int user)
{
	if (user == conn->user)
		return;
	conn->user = user;
	conn->has_slot = conn->is_refused = false;
	conn->is_in_login = true;
	conn->slot_wait_ms = conn->step_wait_ms = conn->request_wait_ms = 0;
	ledger_set_user(ledger, conn->entry, (uint64_t) user);
	sim_trace(conn, "authenticated");
}

/* The client has sent a request as its user. */
void
postmaster_set_used(SimConn *conn)
{
	ledger_set_used(conn->entry);
}

/*
 * Pass on a request for work memory.  Steps in quick succession are one wait.
 */
void
postmaster_ask(SimConn *conn, int64_t kept_bytes, int64_t total_bytes)
{
	if (kept_bytes == 0 || conn->group->work == WORK_LYING ||
		conn->group->step_ms >= LEDGER_PATIENCE_MS)
		conn->request_wait_ms = 0;
	conn->step_wait_ms = conn->borrower_wait_ms = 0;
	if (kept_bytes < conn->work_bytes)
		conn->work_bytes = kept_bytes;
	conn->asked_bytes = total_bytes;
	conn->entry->may_withdraw =
		conn->group->work == WORK_POLLING && total_bytes == conn->group->bytes;
	ledger_ask(ledger, conn->entry, kept_bytes, total_bytes, sim.now_ms);
	sim_trace(conn, "asks");
}

/* Let the store grow or shrink. */
static void
resize_store(void)
{
	const Workload *workload = sim.workload;
	const int64_t most = workload->store_bytes;

	switch (workload->store)
	{
		case STORE_CONSTANT:
			store_bytes = most;
			break;
		case STORE_GROWING:
			store_bytes = most * sim.now_ms / workload->duration_ms;
			break;
		case STORE_SAWTOOTH:
			store_bytes = most * (sim.now_ms % 6000 / 500) / 11;
			break;
		case STORE_JUMPING:
			if (sim_random(3000 / TICK_MS) == 0)
				store_bytes = sim_random(most + 1);
			break;
	}
}

/* Derive the limits from the size of the store, like admission.c. */
static void
set_limits(void)
{
	const Workload *workload = sim.workload;
	const size_t bytes = (size_t) (workload->pool_bytes - store_bytes);
	const size_t headroom = (size_t) workload->headroom_bytes;
	LedgerPoolLimits *clients = &sim.limits.pools[POOL_CLIENT];

	sim.limits = (LedgerLimits) {
		.bytes = (int64_t) bytes,
		.headroom_bytes = workload->headroom_bytes,
		.overdraft_bytes = workload->overdraft_bytes,
		.max_login_work_bytes =
			(int64_t) size_max(size_min(bytes / 4, 16 * headroom), headroom),
		.grace_ms = workload->grace_ms,
		.max_per_address = workload->max_per_address,
	};
	for (PoolId pool = 0; pool < POOL_COUNT; pool++)
	{
		LedgerPoolLimits *limits = &sim.limits.pools[pool];

		limits->max_handshakes = workload->max_handshakes;
		limits->queue_size = workload->queue_size;
		if (pool != POOL_CLIENT)
		{
			limits->queue_size = 1 + workload->queue_size / 13;
			limits->slots = pool == POOL_METRICS ? 30 : workload->console_slots;
			limits->login_slots = 2;
		}
		if (pool == POOL_CLIENT || pool == POOL_METRICS)
			limits->login_work_bytes = MIB;
		sim.limits.bytes +=
			limits->login_slots * CONN_BYTES + limits->login_work_bytes;
		limits->queue_bytes =
			(int64_t) limits->queue_size * SOCKET_BYTES * 5 / 4;
	}
	clients->login_slots =
		(uint32_t) size_min(workload->login_slots, bytes / 4 / CONN_BYTES);
	clients->slots = (uint32_t) size_min(
		workload->max_connections,
		size_min(bytes - 2 * headroom,
				 (size_t) ledger_shared_bytes(&sim.limits)) /
			CONN_BYTES);
}

/* One call of ledger_decide() and its actions.  Returns what that returns. */
static bool
run_round(void)
{
	LedgerConn *entry;
	unsigned actions;
	bool has_more;

	oracle_before_round();
	has_more = ledger_decide(ledger, &sim.limits, sim.now_ms);
	while ((entry = ledger_next_action(ledger, &actions)) != NULL)
		carry_out(sim.conns[entry->id], actions);
	oracle_after_round(ledger_totals(ledger));
	for (int i = sim.nconns - 1; i >= 0; i--)
		if (sim.conns[i]->reason != LEDGER_OPEN && !sim.conns[i]->has_backend)
			postmaster_remove(sim.conns[i]);
	return has_more;
}

/* Carry out the actions for one connection. */
static void
carry_out(SimConn *conn, unsigned actions)
{
	const int64_t exit_ms = sim.workload->exit_ms;

	if ((actions & LEDGER_START) != 0)
	{
		if (conn->has_backend || !conn->has_input)
			sim_fail(CHECK_LIMITS, conn, "a needless backend was started");
		conn->has_backend = conn->is_in_login = conn->is_handshaking = true;
		conn->is_new = true;
		conn->started_ms = sim.now_ms;
		sim_trace(conn, "started");
	}
	if ((actions & LEDGER_UPDATE) != 0)
		publish(conn);
	if ((actions & LEDGER_KILL) != 0)
	{
		if (conn->reason == LEDGER_OPEN ||
			sim.now_ms < conn->closed_ms + LEDGER_KILL_AFTER_MS)
			sim_fail(CHECK_KILL, conn, "a backend was killed too early");
		conn->exit_ms = sim.now_ms;
	}
	if ((actions & LEDGER_CLOSE) == 0)
		return;
	Assert(conn->reason == LEDGER_OPEN && conn->entry->reason != LEDGER_OPEN);
	conn->reason = conn->entry->reason;
	conn->is_newly_closed = true;
	conn->closed_ms = sim.now_ms;
	conn->exit_ms = conn->group->is_stuck ?
						FOREVER_MS :
						sim.now_ms + sim_random(exit_ms + 1);
	sim_trace(conn, "closed");
	client_on_close(conn->client);
	conn->client = NULL;
}

/* Tell the backend what it has. */
static void
publish(SimConn *conn)
{
	const LedgerConn *entry = conn->entry;

	conn->is_newly_granted = entry->work_bytes != conn->work_bytes;
	if (conn->is_newly_granted && (entry->work_bytes < conn->work_bytes ||
								   entry->work_bytes != conn->asked_bytes))
		sim_fail(CHECK_LIMITS, conn, "a grant differs from the request");
	conn->work_bytes = entry->work_bytes;
	conn->has_slot = entry->has_slot;
	conn->is_refused = entry->is_refused && entry->is_used;
	conn->has_left_login = conn->is_in_login && !entry->is_in_login;
	conn->is_in_login = entry->is_in_login;
	conn->is_promised = entry->is_promised;
	sim_trace(conn, "updated");
}
