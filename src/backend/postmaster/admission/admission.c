/*
 * admission.c
 *    Accepts connections, tells the ledger what happens to them, and carries
 *    out its decisions.
 *
 * Nothing is decided here; see ledger.c.  A connection waits in the queue until
 * it has sent bytes and the ledger gives it a backend.  The postmaster reads
 * none of these bytes, except for a load balancer's PROXY header
 * (doc/internals/design/proxy-protocol.md).
 *
 * A backend may lie in its slot.  Its user comes from a record that it cannot
 * write (authn/connauth.h), and whatever it says about memory is only a
 * request.
 */
#include "server.h"

/* system */
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <sys/eventfd.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

/* lib and utils */
#include "lib/tcp.h"
#include "lib/waitset.h"
#include "utils/budget.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/limitlog.h"

/* this layer and below */
#include "authn/connauth.h"
#include "postmaster/admission/admission.h"
#include "postmaster/admission/clientaddr.h"
#include "postmaster/admission/ledger.h"
#include "postmaster/heapholes.h"
#include "postmaster/pmchild.h"
#include "postmaster/tlsreload.h"
#include "session/backend.h"
#include "storage/ipc/published.h"
#include "storage/ipc/traffic.h"
#include "storage/ipc/wakeup.h"

/* connections without a backend, if open files and memory allow so many */
#define MAX_QUEUED 5120
/* descriptors of the postmaster that belong to no client and no listener */
#define OWN_FILES 48
/* leaves room for descriptors that the server has inherited */
#define MAX_FD (2 * MAX_QUEUED)
/* far more accepts than forks, so that a flood does not fill the backlog */
#define ACCEPTS_PER_ITERATION 256
/* the least that a socket in the queue is charged */
#define SOCKET_BYTES (16 * 1024)
/* between two looks at all connections, unless there is plenty of memory */
#define POLL_MS 50
#define PLENTY_BYTES ((int64_t) 1024 * 1024 * 1024)
/* a backend that lies cannot extend its grace period further */
#define MOST_GRACE_PERIODS 60

/* a connection in the queue */
typedef struct PendingConn
{
	LedgerConn *conn; /* NULL: the descriptor is no such connection */
	const Listener *listener;
	ClientAddr client;
} PendingConn;

/*
 * The clients' slots come from the settings.  /metrics needs work memory, on
 * both ports, even while the users hold all that is shared.
 */
static const struct
{
	uint32_t slots;
	uint32_t login_slots;
	size_t login_work_bytes;
	uint32_t queue_part; /* sixteenths of all that the queues may hold */
} pool_sizes[POOL_COUNT] = {
	[POOL_CLIENT] = {0, 0, BUDGET_MIB, 13},
	[POOL_METRICS] = {30, 2, BUDGET_MIB, 1},
	[POOL_CONSOLE] = {64, 2, 0, 1},
	[POOL_LOCAL_CONSOLE] = {16, 2, 0, 1},
};

static struct
{
	const Listener *listeners;
	int nlisteners;
	void (*on_new_certificates)(void);
	int waitset; /* listeners, the queue and wakeup_fd */
	int wakeup_fd;
	uint32_t max_queued;
	bool is_open[POOL_COUNT]; /* its listeners are polled */
	bool is_paused; /* until the next poll, because the system has refused */

	Ledger *ledger;
	LedgerLimits limits;
	LedgerConn **backends; /* by slot */
	PendingConn *pending;  /* by descriptor; NULL in a child */
	int nfds;			   /* no higher descriptor is in the queue */

	int64_t now_ms;		  /* when this iteration began */
	int64_t polled_ms;	  /* when poll_all() last ran */
	int64_t collected_ms; /* when update_traffic() last ran */
	int64_t next_ms;	  /* see admission_next_ms() */
} admission;

static PoolId pool_of(const Listener *listener);
static bool has_pool(const Listener *listeners, int n, PoolId pool);
static uint32_t spare_files(void);
static void *allocate(size_t bytes, int advice);
static void forget_in_child(void);
static void set_limits(AdmissionMode mode);
static void set_pool_open(PoolId pool, bool open);
static void poll_all(void);
static void accept_connections(const Listener *listener);
static void check_pending(int fd, bool may_have_ended);
static bool is_abandoned(int fd);
static void drop_pending(int fd);
static void check_backend(int slot);
static void check_account(LedgerConn *conn);
static void carry_out(LedgerConn *conn, unsigned actions);
static bool start_backend(LedgerConn *conn);
static pid_t fork_backend(const PendingConn *pending, int fd, int slot);
static void publish(const LedgerConn *conn);
static void log_closing(const LedgerConn *conn);
static void report(LimitId limit, const HbaOrigin *origin);
static void update_traffic(void);
static void collect_traffic(int slot);

uint32_t
admission_count_slots(const Listener *listeners, int n)
{
	uint32_t nslots = server_budget.max_connections +
					  (uint32_t) size_max((size_t) guc_reserved_connections, 1);

	for (PoolId pool = 0; pool < POOL_COUNT; pool++)
		if (has_pool(listeners, n, pool))
			nslots += pool_sizes[pool].slots + pool_sizes[pool].login_slots;
	return nslots;
}

void
admission_init(const Listener *listeners, int n, uint32_t nslots,
			   void (*on_new_certificates)(void))
{
	const uint32_t max_conns = nslots + MAX_FD;

	admission.listeners = listeners;
	admission.nlisteners = n;
	admission.on_new_certificates = on_new_certificates;
	admission.max_queued = spare_files();
	admission.waitset = waitset_open();
	admission.wakeup_fd = workmem_create_fd();
	waitset_watch(admission.waitset, admission.wakeup_fd, EPOLLIN);
	admission.ledger =
		ledger_init(allocate(ledger_size(max_conns), MADV_DONTFORK), max_conns);
	admission.backends = allocate(nslots * sizeof(LedgerConn *), MADV_DONTFORK);
	admission.pending = allocate(MAX_FD * sizeof(PendingConn), MADV_NORMAL);
	if (pthread_atfork(NULL, NULL, forget_in_child) != 0)
		elog_fatal_errno(ENOMEM,
						 "out of memory: cannot register a handler for forks");
}

int
admission_fd(void)
{
	return admission.waitset;
}

int64_t
admission_next_ms(void)
{
	return admission.next_ms;
}

void
admission_work(AdmissionMode mode)
{
	const WorkMemTotals *totals = ledger_totals(admission.ledger);
	int ready[WAITSET_READY];
	int n = waitset_wait(admission.waitset, 0, ready);
	LedgerConn *conn;
	unsigned actions;
	eventfd_t nwakeups;
	bool has_more;

	admission.now_ms = clock_monotonic_ms();
	if (admission.now_ms >= admission.polled_ms + POLL_MS)
		poll_all();
	if (admission.now_ms >= admission.collected_ms + TRAFFIC_INTERVAL_MS)
		update_traffic();
	set_limits(mode);
	/* listeners last, because accept() reuses the numbers of closed sockets */
	for (int i = 0; i < n; i++)
		if (ready[i] == admission.wakeup_fd)
			(void) eventfd_read(ready[i], &nwakeups);
		else if (ready[i] < MAX_FD && admission.pending[ready[i]].conn != NULL)
			check_pending(ready[i], true);
	for (int i = 0; i < n; i++)
		for (int j = 0; j < admission.nlisteners; j++)
			if (admission.listeners[j].fd == ready[i])
				accept_connections(&admission.listeners[j]);
	for (int slot = -1; (slot = workmem_next_notified(slot + 1)) >= 0;)
		check_backend(slot);

	has_more =
		ledger_decide(admission.ledger, &admission.limits, admission.now_ms);
	*workmem_totals() = *totals;
	while ((conn = ledger_next_action(admission.ledger, &actions)) != NULL)
		carry_out(conn, actions);

	for (PoolId pool = 0; pool < POOL_COUNT; pool++)
		set_pool_open(pool, admission.limits.pools[pool].max_handshakes > 0 &&
								!admission.is_paused);
	if (has_more)
		admission.next_ms = 0;
	else if (admission.nfds > 0 || admission.is_paused ||
			 totals->nwaiting + totals->nclosing > 0 ||
			 admission.limits.bytes - totals->used_bytes < PLENTY_BYTES)
		admission.next_ms = POLL_MS;
	else
		admission.next_ms = -1;
}

void
admission_on_exit(int slot)
{
	collect_traffic(slot);
	ledger_remove(admission.ledger, admission.backends[slot]);
	admission.backends[slot] = NULL;
}

/* ---- setup and limits ---- */

static PoolId
pool_of(const Listener *listener)
{
	if (listener->use == LISTENER_FOR_METRICS)
		return POOL_METRICS;
	if (!listen_is_console(listener->use))
		return POOL_CLIENT;
	return listener->unix_path[0] == '\0' ? POOL_CONSOLE : POOL_LOCAL_CONSOLE;
}

/* Does one of the listeners belong to this pool? */
static bool
has_pool(const Listener *listeners, int n, PoolId pool)
{
	for (int i = 0; i < n; i++)
		if (pool_of(&listeners[i]) == pool)
			return true;
	return false;
}

/*
 * Raise the soft limit on open files to the hard one.  Returns the descriptors
 * for the queues, at most MAX_QUEUED.
 */
static uint32_t
spare_files(void)
{
	struct rlimit limit;

	if (getrlimit(RLIMIT_NOFILE, &limit) != 0)
		return 0;
	if (setrlimit(RLIMIT_NOFILE,
				  &(struct rlimit) {limit.rlim_max, limit.rlim_max}) == 0)
		limit.rlim_cur = limit.rlim_max;
	return (uint32_t) size_min(
		size_less(limit.rlim_cur, (size_t) admission.nlisteners + OWN_FILES),
		MAX_QUEUED);
}

/* Zeroed pages outside the heap, so that children need not keep a copy. */
static void *
allocate(size_t bytes, int advice)
{
	void *memory = mmap(NULL, bytes, PROT_READ | PROT_WRITE,
						MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

	if (memory == MAP_FAILED || madvise(memory, bytes, advice) != 0)
		elog_fatal_errno(ENOMEM,
						 "out of memory: cannot allocate the connection list");
	return memory;
}

/* Runs after every fork(): no child may reach the connections of others. */
static void
forget_in_child(void)
{
	if (admission.pending == NULL)
		return;
	for (int fd = 0; fd < admission.nfds; fd++)
		if (admission.pending[fd].conn != NULL)
			close(fd);
	munmap(admission.pending, MAX_FD * sizeof(PendingConn));
	admission.pending = NULL;
}

/* The limits follow the settings and the size of the store. */
static void
set_limits(AdmissionMode mode)
{
	const size_t bytes = workmem_limit_bytes();
	const size_t request_bytes = server_budget.request_bytes;
	LedgerLimits *limits = &admission.limits;
	LedgerPoolLimits *clients = &limits->pools[POOL_CLIENT];

	*limits = (LedgerLimits) {
		.bytes = (int64_t) bytes,
		.headroom_bytes = (int64_t) request_bytes,
		.overdraft_bytes = (int64_t) server_budget.overdraft_bytes,
		.max_login_work_bytes = (int64_t) size_max(
			size_min(bytes / 4, 16 * request_bytes), request_bytes),
		.grace_ms = guc_grace_period_ms(),
		.max_per_address = (uint32_t) guc_max_anonymous_per_address,
	};
	for (PoolId pool = 0; pool < POOL_COUNT; pool++)
	{
		const uint32_t part = pool_sizes[pool].queue_part;
		const bool is_open = mode == ADMIT_ALL ||
							 (mode == ADMIT_METRICS && pool == POOL_METRICS);

		if (!has_pool(admission.listeners, admission.nlisteners, pool))
			continue;
		limits->pools[pool] = (LedgerPoolLimits) {
			.slots = pool_sizes[pool].slots,
			.login_slots = pool_sizes[pool].login_slots,
			.login_work_bytes = (int64_t) pool_sizes[pool].login_work_bytes,
			.max_handshakes = is_open && !admission.is_paused ?
								  (uint32_t) guc_max_handshakes :
								  0,
			/* accept_connections() may add a quarter */
			.queue_size = 1 + admission.max_queued * part / 20,
			.queue_bytes = (int64_t) (server_budget.socket_bytes / 16 * part),
		};
		/* the budget's margin pays for these few login slots and reserves */
		limits->bytes +=
			(int64_t) (pool_sizes[pool].login_slots * BUDGET_CONNECTION_BYTES +
					   pool_sizes[pool].login_work_bytes);
	}
	clients->login_slots =
		(uint32_t) size_max(size_min((size_t) guc_reserved_connections,
									 bytes / 4 / BUDGET_CONNECTION_BYTES),
							1);
	clients->slots = (uint32_t) size_min(
		size_min(server_budget.max_connections,
				 budget_count_connections(&server_budget, bytes)),
		(size_t) ledger_shared_bytes(limits) / BUDGET_CONNECTION_BYTES);
}

/* While a pool is closed, new connections wait in the kernel's backlog. */
static void
set_pool_open(PoolId pool, bool open)
{
	if (open == admission.is_open[pool])
		return;
	for (int i = 0; i < admission.nlisteners; i++)
		if (pool_of(&admission.listeners[i]) == pool)
			waitset_watch(admission.waitset, admission.listeners[i].fd,
						  open ? EPOLLIN : 0);
	admission.is_open[pool] = open;
}

/* ---- what the ledger is told ---- */

/* Look at every connection, for the changes that wake nobody. */
static void
poll_all(void)
{
	admission.polled_ms = admission.now_ms;
	admission.is_paused = false;
	for (int fd = 0; fd < admission.nfds; fd++)
		if (admission.pending[fd].conn != NULL)
			check_pending(fd, false);
	for (int slot = 0; slot < (int) control_slots_used(); slot++)
		check_backend(slot);
}

/*
 * Accept even if the queue is full.  The ledger then chooses what to drop,
 * whereas the kernel's backlog cannot prefer one address to another.  The
 * input of a socket counts toward the cgroup's memory once it is accepted.
 */
static void
accept_connections(const Listener *listener)
{
	const PoolId pool = pool_of(listener);
	const uint32_t size = admission.limits.pools[pool].queue_size;
	const uint32_t *nqueued = &ledger_totals(admission.ledger)->nqueued[pool];
	int64_t room_bytes = admission.limits.pools[pool].queue_bytes / 4;

	for (int i = 0; i < ACCEPTS_PER_ITERATION && *nqueued <= size + size / 4 &&
					room_bytes > 0;
		 i++)
	{
		struct sockaddr_storage peer;
		socklen_t peer_len = sizeof(peer);
		PendingConn *pending;
		int fd = accept4(listener->fd, (struct sockaddr *) &peer, &peer_len,
						 SOCK_CLOEXEC | SOCK_NONBLOCK);

		if (fd >= MAX_FD)
		{
			close(fd);
			errno = EMFILE;
		}
		if (fd < 0 || fd >= MAX_FD)
		{
			if (errno != EMFILE && errno != ENFILE && errno != ENOMEM &&
				errno != ENOBUFS)
				return;
			elog_error("could not accept a connection: %m");
			admission.is_paused = true;
			return;
		}
		counter_add(COUNTER_CONNECTIONS, 1);
		for (TcpBuffer which = 0; which < TCP_BUFFER_COUNT; which++)
			tcp_set_buffer(fd, which, BUDGET_SOCKET_BUFFER_BYTES);
		if (fd >= admission.nfds)
			admission.nfds = fd + 1;
		pending = &admission.pending[fd];
		pending->listener = listener;
		clientaddr_init(&pending->client, listener, &peer);
		pending->conn = ledger_add(admission.ledger, pool,
								   clientaddr_key(&pending->client.origin),
								   admission.now_ms);
		pending->conn->id = fd;
		waitset_watch(admission.waitset, fd, EPOLLIN | EPOLLET);
		check_pending(fd, true);
		if (pending->conn != NULL)
			room_bytes -= pending->conn->socket_bytes;
	}
}

/*
 * Note what a connection in the queue has sent.  Drops it if it has ended.  The
 * end of a connection is an event of the waitset, so may_have_ended is true
 * only after an event or accept().
 */
static void
check_pending(int fd, bool may_have_ended)
{
	ClientAddr *client = &admission.pending[fd].client;
	LedgerConn *conn = admission.pending[fd].conn;
	size_t input_bytes;
	bool is_open = true;
	int nbytes = 0;

	if (client->awaits_header)
	{
		is_open = clientaddr_read_header(client, fd);
		/* a health check may close without a byte */
		if (!is_open && client->header_len > 0)
			report(LIMIT_PROXY_HEADER, &client->origin);
		if (!client->awaits_header)
			ledger_set_address(admission.ledger, conn,
							   clientaddr_key(&client->origin));
	}
	conn->is_shared = client->origin.is_shared;
	input_bytes = tcp_buffered_bytes(fd, TCP_RECEIVE);
	if (!conn->has_input && !client->awaits_header &&
		(may_have_ended || input_bytes > 0))
		conn->has_input = ioctl(fd, FIONREAD, &nbytes) == 0 && nbytes > 0;
	if (may_have_ended && !client->awaits_header && is_abandoned(fd))
		is_open = false;
	if (is_open && !conn->has_input &&
		admission.now_ms >= conn->since_ms + guc_handshake_timeout)
	{
		report(LIMIT_HANDSHAKE_TIME, &client->origin);
		is_open = false;
	}
	conn->socket_bytes = (int64_t) size_max(input_bytes, SOCKET_BYTES);
	if (is_open)
		return;
	ledger_remove(admission.ledger, conn);
	drop_pending(fd);
	close(fd);
}

/*
 * Has the client of this queued connection left, so that a backend could do
 * nothing for it?
 *
 * A client that has closed its socket looks like one that has only finished
 * sending.  The latter may still wait for the response to a plain request, but
 * cannot complete a TLS handshake.  After a reset (POLLHUP), no response can be
 * delivered.  The console's CancelRequest needs no response, and is sent in
 * clear even to a listener that requires TLS.
 */
static bool
is_abandoned(int fd)
{
	const PendingConn *pending = &admission.pending[fd];
	struct pollfd state = {.fd = fd, .events = POLLRDHUP};
	int nbytes = 0;

	Assert(pending->conn != NULL && !pending->client.awaits_header);
	if (poll(&state, 1, 0) <= 0)
		return false;
	/* after poll(), because a request and its end may have just arrived */
	if (ioctl(fd, FIONREAD, &nbytes) != 0 || nbytes == 0)
		return true;
	return pending->listener->use != LISTENER_FOR_CONSOLE &&
		   (pending->client.origin.is_tls || (state.revents & POLLHUP) != 0);
}

/* Take a socket out of the queue.  The caller closes it. */
static void
drop_pending(int fd)
{
	waitset_forget(admission.waitset, fd);
	admission.pending[fd].conn = NULL;
	while (admission.nfds > 0 &&
		   admission.pending[admission.nfds - 1].conn == NULL)
		admission.nfds--;
}

/* Note what the backend in this slot is doing and wants, if there is one. */
static void
check_backend(int slot)
{
	LedgerConn *conn = admission.backends[slot];
	int64_t kept_bytes;
	int64_t total_bytes;

	if (conn == NULL || conn->reason != LEDGER_OPEN)
		return;
	conn->is_handshaking &=
		atomic_load(&control_slot(slot)->state) <= SLOT_HANDSHAKE;
	conn->has_streams = atomic_load(&control_slot(slot)->nstreams) > 0;
	/* before the account, because the user is recorded before a check ends */
	conn->is_checking =
		!atomic_load(&control_slot(slot)->is_past_grace) &&
		conn->user == NULL && conn->wanted_bytes == 0 &&
		admission.now_ms <
			conn->since_ms + MOST_GRACE_PERIODS * admission.limits.grace_ms;
	check_account(conn);
	if (atomic_load(&control_slot(slot)->needs_slot))
		ledger_set_used(conn);
	if (workmem_take_request(slot, &kept_bytes, &total_bytes))
	{
		conn->may_withdraw =
			atomic_load(&control_slot(slot)->work_mem.may_withdraw);
		ledger_ask(admission.ledger, conn, kept_bytes, total_bytes,
				   admission.now_ms);
	}
}

/*
 * The account is the recorded user, or else the address if no user is needed.
 * The console also demands a role, so there the backend must confirm the login.
 */
static void
check_account(LedgerConn *conn)
{
	const int slot = conn->id;
	const bool is_claimed = atomic_load(&control_slot(slot)->claims_identity);
	AccountKind kind = ACCOUNT_USER;
	uint64_t key = 0;
	HbaOrigin origin;
	WorkMemEntry *entry = workmem_entry(slot);

	if (conn->pool == POOL_METRICS ||
		(conn->pool != POOL_CLIENT && !is_claimed))
		return;
	if ((key = connauth_user_key(slot)) == 0)
	{
		kind = is_claimed && !atomic_load(&store_status()->auth_enabled) ?
				   ACCOUNT_ADDRESS :
				   ACCOUNT_NONE;
		key = kind == ACCOUNT_ADDRESS ? conn->address->key : 0;
	}
	if (key == (conn->user == NULL ? 0 : conn->user->key))
		return;
	ledger_set_user(admission.ledger, conn, key);
	/* first, so that the old account's slot is not taken for the new one's */
	entry->grant.has_slot = entry->grant.is_refused = false;
	entry->account.kind = kind;
	entry->account.key = key;
	origin = connauth_origin(slot);
	if (kind == ACCOUNT_USER)
		connauth_user_name(slot, entry->account.name);
	else
		(void) hba_address_text(&origin, entry->account.name);
}

/* ---- what the ledger has decided ---- */

/* Carry out the actions for one connection.  It may leave the ledger. */
static void
carry_out(LedgerConn *conn, unsigned actions)
{
	if ((actions & LEDGER_START) != 0 && !start_backend(conn))
	{
		ledger_remove(admission.ledger, conn);
		return;
	}
	if ((actions & LEDGER_UPDATE) != 0)
		publish(conn);
	if ((actions & LEDGER_KILL) != 0)
		pmchild_kill_once(conn->id, "it has not exited since its eviction");
	if ((actions & LEDGER_CLOSE) == 0)
		return;
	counter_add(COUNTER_CONNECTIONS_EVICTED, 1);
	counter_add(COUNTER_ACCOUNT_EVICTIONS, conn->has_slot);
	if (conn->has_backend)
	{
		const WorkMemAccount *account = &workmem_entry(conn->id)->account;

		traffic_note_eviction(account->kind == ACCOUNT_USER, account->name);
		log_closing(conn);
		pmchild_signal_process(pmchild_pid(conn->id), SIGINT);
		/* it may be waiting for memory */
		wakeup_send(conn->id);
	}
	else
	{
		report(LIMIT_PENDING_CONNECTIONS,
			   &admission.pending[conn->id].client.origin);
		drop_pending(conn->id);
		close(conn->id);
		ledger_remove(admission.ledger, conn);
	}
}

/* Hand the socket to a new backend.  Returns false if the fork has failed. */
static bool
start_backend(LedgerConn *conn)
{
	const int fd = conn->id;
	const PendingConn pending = admission.pending[fd];
	const int slot = control_claim_slot();
	WorkMemEntry *entry;
	pid_t pid;

	/* admission_count_slots() has as many as the limits allow */
	Assert(slot >= 0 && !pending.client.awaits_header);
	if (pending.listener->is_tls && tlsreload_if_changed())
		admission.on_new_certificates();
	drop_pending(fd);
	connauth_set_origin(slot, &pending.client.origin);
	entry = workmem_begin(slot);
	(void) hba_address_text(&pending.client.origin, entry->account.name);
	entry->account.pool = conn->pool;
	pid = fork_backend(&pending, fd, slot);
	if (pid < 0)
	{
		elog_error("could not fork a backend: %m");
		control_reap_slot(slot);
		admission.is_paused = true;
	}
	else
	{
		pmchild_add(CHILD_BACKEND, pid, slot);
		admission.backends[slot] = conn;
		conn->id = slot;
	}
	close(fd);
	return pid > 0;
}

/* Returns only in the postmaster, like fork(). */
static pid_t
fork_backend(const PendingConn *pending, int fd, int slot)
{
	const Listener *listener = pending->listener;
	char peer[PEER_TEXT_BYTES];
	/* before the fork, because the child inherits this moment's settings */
	const BackendStart start = {
		.fd = fd,
		.peer = hba_peer_text(&pending->client.origin, peer),
		.slot = slot,
		.death_fd = pmchild_death_fd(),
		.tls = listener->is_tls ? tlsreload_context() : NULL,
		.reload_generation = control_reload_generation(),
		.certificate_generation = control_certificate_generation(),
		.trust_version = published_version(PUBLISHED_TRUST),
		.is_plain_too = listener->is_plain_too,
		.is_loopback = listen_is_loopback(listener),
		.use = listener->use,
	};
	pid_t pid;

	heapholes_fill();
	if ((pid = pmchild_fork()) == 0)
		BackendMain(&start);
	return pid;
}

/* Show the connection's state to its backend and to the console. */
static void
publish(const LedgerConn *conn)
{
	WorkMemGrant *grant = &workmem_entry(conn->id)->grant;

	/* first, because a grant ends the promise */
	grant->work_bytes = conn->work_bytes;
	grant->wanted_bytes = conn->wanted_bytes;
	grant->is_promised = conn->is_promised;
	grant->is_in_login = conn->is_in_login;
	grant->has_slot = conn->has_slot;
	/* until its first request, a refusal is not final */
	grant->is_refused = conn->is_refused && conn->is_used;
	workmem_reply(conn->id);
}

/*
 * Say whose connection is closed, and why.  Anybody can cause any number of the
 * cases without a slot, so those are logged like other limits.
 */
static void
log_closing(const LedgerConn *conn)
{
	static const LimitId limits[] = {
		[LEDGER_FOR_USERS] = LIMIT_ANONYMOUS_MEMORY,
		[LEDGER_FOR_LOGIN] = LIMIT_LOGIN_SLOTS,
		[LEDGER_FOR_ADDRESS] = LIMIT_ANONYMOUS_PER_ADDRESS,
	};
	const WorkMemAccount *account = &workmem_entry(conn->id)->account;
	const char *kind = account->kind == ACCOUNT_USER ? "user" : "address";
	const HbaOrigin origin = connauth_origin(conn->id);
	const bool lacks_slots =
		conn->reason == LEDGER_FOR_SLOT &&
		workmem_slot_limit(conn->pool) != LIMIT_CONNECTION_MEMORY;
	char peer[PEER_TEXT_BYTES];

	if (!conn->has_slot)
		workmem_report(conn->id, conn->user == NULL ?
									 limits[conn->reason] :
									 workmem_slot_limit(conn->pool));
	else
		elog_write(
			LOG_LEVEL_WARNING, NULL,
			conn->reason == LEDGER_FOR_DEADLOCK ?
				"Its request could not finish.  Send smaller or fewer requests at once, or raise memory_limit." :
			!lacks_slots ? "Delete keys and compact, or raise memory_limit." :
			conn->pool == POOL_CLIENT ?
						   "See the table accounts, or raise max_connections." :
						   NULL,
			"closing the connection of %s \"%s\" from %s: the %s exceeds its share of %s",
			kind, account->name, hba_peer_text(&origin, peer), kind,
			lacks_slots ? "connections" : "memory");
}

/* Log that a limit has acted on a connection from this origin. */
static void
report(LimitId limit, const HbaOrigin *origin)
{
	char address[ADDRESS_TEXT_BYTES];

	(void) hba_address_text(origin, address);
	limitlog_report_client(limit, address);
}

/* ---- statistics ---- */

/* Collect the counts of all backends, and derive the rates. */
static void
update_traffic(void)
{
	for (int slot = 0; slot < (int) control_slots_used(); slot++)
		if (admission.backends[slot] != NULL)
			collect_traffic(slot);
	traffic_update_rates(admission.now_ms - admission.collected_ms);
	admission.collected_ms = admission.now_ms;
}

/* Collect the counts of one backend, which may have ended. */
static void
collect_traffic(int slot)
{
	const HbaOrigin origin = connauth_origin(slot);
	char address[ADDRESS_TEXT_BYTES];

	(void) hba_address_text(&origin, address);
	traffic_collect(slot, address);
}
