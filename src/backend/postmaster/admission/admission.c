/*
 * admission.c
 *    Accepts connections, and decides which of them get a process.
 *
 *  accept --> SILENT --bytes--> READY --fork--> HANDSHAKE --> SERVED
 *             '---- pending queue ---'                          |
 *                                            authenticated: no longer pending
 *
 * A connection is pending (pendingconn.h) until its client has authenticated.
 * Until it has a backend, it waits in the pending queue.  The postmaster asks
 * the kernel how many bytes have arrived, but reads none.
 * It reads only a load balancer's PROXY header (doc/design/proxy.md), after
 * which the connection is still SILENT.
 *
 * Each kind of listener has a listener pool with its own pending queue and
 * slots, so that clients, monitoring and the console cannot keep each other
 * out.
 *
 * One rule holds for every scarce resource (Want).  The oldest pending
 * connection with the lowest per-address count gets the resource next.  The
 * oldest one with the highest count is evicted to free it, but only after a
 * grace period, because honest clients that arrive together must not displace
 * each other.
 *
 * A backend may lie in its slot.  Its claim of an identity counts only with a
 * record that it cannot write while it serves (authn/connauth.h).  Its other
 * claims gain nothing that its client could not get by sending bytes.
 */
#include "server.h"

/* system */
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <sys/eventfd.h>
#include <sys/ioctl.h>
#include <sys/resource.h>
#include <unistd.h>

/* lib and utils */
#include "lib/waitset.h"
#include "utils/budget.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/limitlog.h"

/* this layer and below */
#include "authn/connauth.h"
#include "pendingconn.h"
#include "postmaster/admission/admission.h"
#include "postmaster/admission/clientaddr.h"
#include "postmaster/heapholes.h"
#include "postmaster/tlsreload.h"
#include "session/backend.h"
#include "session/consoleconn.h"
#include "storage/ipc/control.h"
#include "storage/ipc/wakeup.h"
#include "storage/ipc/workmem.h"

#define METRICS_CONNECTIONS 32
/* connections that are only told that there is no room, at one time */
#define REFUSED_CONNECTIONS 16
/* backends of each kind that may start however short memory is */
#define GUARANTEED_CONNECTIONS 2
/* a new connection waits this long while memory is short */
#define MEMORY_WAIT_MS 400
/* the greatest default of max_anonymous_uploads */
#define MOST_UPLOADS 64
/* sizes of the pending queues, if open files and memory allow them */
#define CLIENT_QUEUE_SIZE 1024
#define OTHER_QUEUE_SIZE 64
#define ALL_QUEUES_SIZE (CLIENT_QUEUE_SIZE + 3 * OTHER_QUEUE_SIZE)
#define MIN_QUEUE_SIZE 2
/* despite little memory: a queue in which one address can exceed its share */
#define SMALL_QUEUE_SIZE 16
/* descriptors of the postmaster that belong to no client and no listener */
#define OWN_FILES 48
/* far more accepts than forks, so that a flood does not fill the backlog */
#define ACCEPTS_PER_ITERATION 256
#define ADMISSIONS_PER_ITERATION 8
/* the usual grace is this part of handshake_timeout */
#define GRACE_PART 10
/* a client may always take this time before its first request */
#define LEAST_IDLE_MS 50
#define WAITING_POLL_MS 5  /* poll interval while a connection waits */
#define IDLE_POLL_MS 100   /* while only a timeout may come */
#define KILL_AFTER_MS 3000 /* for an evicted backend that does not exit */

/* the resource that a pending connection waits for */
typedef enum Want
{
	WANT_NOTHING,
	WANT_SHARE, /* of max_anonymous_per_address */
	WANT_SLOT,
	WANT_RESERVED_SLOT,
	WANT_HANDSHAKE, /* one of max_handshakes */
	WANT_PERMIT		/* one of max_anonymous_uploads */
} Want;

typedef struct ListenerPool
{
	ChildKind kind;
	uint32_t max_backends;
	uint32_t queue_size;
	PendingQueue pending;
	bool is_open; /* its listeners are polled */
	int64_t paused_until_ms;
	int64_t
		overloaded_until_ms; /* overload lasts until then after an eviction */
	int64_t handshake_ms;	 /* when one was last finished */
} ListenerPool;

static ListenerPool pools[] = {
	{.kind = CHILD_BACKEND},
	{.kind = CHILD_METRICS, .max_backends = METRICS_CONNECTIONS},
	{.kind = CHILD_CONSOLE, .max_backends = CONSOLE_CONNECTIONS},
	{.kind = CHILD_LOCAL_CONSOLE, .max_backends = LOCAL_CONSOLE_CONNECTIONS},
};
static ListenerPool *const client_pool = &pools[0];

static struct
{
	const Listener *listeners;
	int nlisteners;
	void (*on_new_certificates)(void);
	int waitset;   /* listeners, silent connections, permit_fd */
	int permit_fd; /* backends write it when their need for a permit changes */
	uint64_t iteration;
	int64_t now_ms;		/* when this iteration began */
	int64_t next_ms;	/* see admission_next_ms() */
	int64_t free_bytes; /* of workmem_free_bytes(), while connections wait */
} admission;

static ListenerPool *pool_of(const Listener *listener);
static uint32_t spare_files(void);
static void poll_within(int64_t ms);
static void set_pool_open(ListenerPool *pool, bool open);
static void on_readable(int fd);
static void accept_connections(const Listener *listener);
static PendingConn *queue_victim(const ListenerPool *pool);
static void read_header(ListenerPool *pool, PendingConn *conn);
static bool has_bytes(const PendingConn *conn);
static void end_silence(ListenerPool *pool, PendingConn *conn);
static void check_pending(ListenerPool *pool);
static void check_backend(ListenerPool *pool, PendingConn *conn);
static void admit_connections(ListenerPool *pool);
static bool admit(ListenerPool *pool, PendingConn *conn);
static ChildKind choose_kind(const ListenerPool *pool, const PendingConn *conn);
static bool may_wait_for_slot(const ListenerPool *pool,
							  const PendingConn *conn);
static bool is_at_last_slots(const ListenerPool *pool);
static Want find_want(const ListenerPool *pool, const PendingConn *conn,
					  ChildKind kind);
static bool is_full(const ListenerPool *pool);
static uint32_t max_backends(const ListenerPool *pool);
static bool has_memory_for(ChildKind kind);
static uint32_t max_uploads(void);
static void give_permits(ListenerPool *pool);
static PendingConn *take_next(const ListenerPool *pool,
							  bool (*waits)(const PendingConn *));
static bool waits_for_slot(const PendingConn *conn);
static bool waits_for_permit(const PendingConn *conn);
static bool make_room(ListenerPool *pool, const PendingConn *newcomer,
					  Want want);
static bool holds(const PendingConn *conn, Want want,
				  const PendingConn *newcomer);
static uint32_t count_holders(const ListenerPool *pool, Want want);
static int64_t grace_ms(const ListenerPool *pool, const PendingConn *victim,
						const PendingConn *newcomer, Want want);
static bool has_idle_grace(const ListenerPool *pool, Want want);
static int64_t idle_grace_ms(const ListenerPool *pool, Want want);
static void evict(ListenerPool *pool, PendingConn *conn, LimitId limit);
static void start_backend(ListenerPool *pool, PendingConn *conn,
						  ChildKind kind);
static int64_t round_trip_ms(int fd);
static pid_t fork_backend(const PendingConn *conn, int fd, const Child *child);
static LimitId limit_of(const ListenerPool *pool, Want want);
static void report(LimitId limit, const PendingConn *conn);

uint32_t
admission_count_slots(const Listener *listeners, int n,
					  uint32_t max_connections)
{
	uint32_t nslots = REFUSED_CONNECTIONS + max_connections +
					  (uint32_t) guc_reserved_connections;
	bool is_counted[lengthof(pools)] = {true};

	for (int i = 0; i < n; i++)
	{
		const ListenerPool *pool = pool_of(&listeners[i]);

		nslots += is_counted[pool - pools] ? 0 : pool->max_backends;
		is_counted[pool - pools] = true;
	}
	return nslots;
}

void
admission_init(const Listener *listeners, int n, uint32_t max_connections,
			   void (*on_new_certificates)(void))
{
	uint32_t nslots = admission_count_slots(listeners, n, max_connections);

	admission.listeners = listeners;
	admission.nlisteners = n;
	admission.on_new_certificates = on_new_certificates;
	admission.waitset = waitset_open();
	admission.permit_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	if (admission.permit_fd < 0)
		elog_fatal("could not create an event descriptor: %s", strerror(errno));
	waitset_watch(admission.waitset, admission.permit_fd, EPOLLIN);
	client_pool->max_backends = max_connections;
	for (ListenerPool *pool = pools; pool < pools + lengthof(pools); pool++)
	{
		size_t size =
			pool == client_pool ? CLIENT_QUEUE_SIZE : OTHER_QUEUE_SIZE;
		size_t by_files =
			size_max(MIN_QUEUE_SIZE, size * spare_files() / ALL_QUEUES_SIZE);
		size_t by_memory =
			size_max(SMALL_QUEUE_SIZE,
					 size * server_budget.max_pending / ALL_QUEUES_SIZE);

		pool->queue_size = (uint32_t) size_min(by_files, by_memory);
		TAILQ_INIT(&pool->pending.list);
	}
	pendingconn_init(nslots + ALL_QUEUES_SIZE);
}

int
admission_fd(void)
{
	return admission.waitset;
}

/* Only backends ask for permits. */
void
admission_close_permit_fd(void)
{
	close(admission.permit_fd);
	admission.permit_fd = -1;
}

int64_t
admission_next_ms(void)
{
	return admission.next_ms;
}

void
admission_work(bool serves_clients)
{
	int ready[WAITSET_READY];
	int n = waitset_wait(admission.waitset, 0, ready);

	admission.iteration++;
	admission.now_ms = clock_monotonic_ms();
	admission.next_ms = -1;
	/* listeners last, because accept() reuses the numbers of closed sockets */
	for (int i = 0; i < n; i++)
		on_readable(ready[i]);
	for (int i = 0; i < n; i++)
		for (int j = 0; j < admission.nlisteners; j++)
			if (admission.listeners[j].fd == ready[i])
				accept_connections(&admission.listeners[j]);
	for (ListenerPool *pool = pools; pool < pools + lengthof(pools); pool++)
	{
		if (!serves_clients && pool->kind != CHILD_METRICS)
		{
			set_pool_open(pool, false);
			continue;
		}
		if (pool->pending.count[PENDING_READY] > 0)
			admission.free_bytes = workmem_free_bytes();
		check_pending(pool);
		admit_connections(pool);
		set_pool_open(pool, admission.now_ms >= pool->paused_until_ms);
		if (!pool->is_open || pool->pending.count[PENDING_READY] > 0)
			poll_within(WAITING_POLL_MS);
	}
	give_permits(client_pool);
}

void
admission_on_exit(int slot)
{
	PendingConn *conn;

	for (ListenerPool *pool = pools; pool < pools + lengthof(pools); pool++)
	{
		TAILQ_FOREACH (conn, &pool->pending.list, link)
		{
			if (conn->child.slot != slot)
				continue;
			pendingconn_remove(&pool->pending, conn);
			return;
		}
	}
}

/* The backend's claim counts only with a record that it cannot write. */
bool
admission_has_identity(int slot)
{
	return atomic_load(&control_slot(slot)->claims_identity) &&
		   (!atomic_load(&store_status()->auth_enabled) ||
			connauth_has_any(slot));
}

static ListenerPool *
pool_of(const Listener *listener)
{
	return &pools[listener->use == LISTENER_FOR_METRICS ? 1 :
				  !listen_is_console(listener->use)		? 0 :
				  listener->unix_path[0] == '\0'		? 2 :
														  3];
}

/*
 * Raise the soft limit on open files to the hard one.  Returns the descriptors
 * for the pending queues, at most ALL_QUEUES_SIZE.
 */
static uint32_t
spare_files(void)
{
	size_t taken = (size_t) admission.nlisteners + OWN_FILES;
	struct rlimit limit;

	if (getrlimit(RLIMIT_NOFILE, &limit) != 0)
		return 0;
	if (setrlimit(RLIMIT_NOFILE,
				  &(struct rlimit) {limit.rlim_max, limit.rlim_max}) == 0)
		limit.rlim_cur = limit.rlim_max;
	return (uint32_t) size_min(limit.rlim_cur - size_min(limit.rlim_cur, taken),
							   ALL_QUEUES_SIZE);
}

static void
poll_within(int64_t ms)
{
	admission.next_ms = clock_earlier(admission.next_ms, ms);
}

/* ---- the pending queue ---- */

/* While a pool is closed, new connections wait in the kernel's backlog. */
static void
set_pool_open(ListenerPool *pool, bool open)
{
	if (open == pool->is_open)
		return;
	for (int i = 0; i < admission.nlisteners; i++)
		if (pool_of(&admission.listeners[i]) == pool)
			waitset_watch(admission.waitset, admission.listeners[i].fd,
						  open ? EPOLLIN : 0);
	pool->is_open = open;
}

/* Does nothing for a listener. */
static void
on_readable(int fd)
{
	PendingConn *conn;
	eventfd_t nwakeups;

	if (fd == admission.permit_fd)
		(void) eventfd_read(fd, &nwakeups);
	for (ListenerPool *pool = pools; pool < pools + lengthof(pools); pool++)
	{
		TAILQ_FOREACH (conn, &pool->pending.list, link)
		{
			if (conn->fd != fd)
				continue;
			if (conn->awaits_header)
				read_header(pool, conn);
			else
				end_silence(pool, conn);
			return;
		}
	}
}

static void
accept_connections(const Listener *listener)
{
	ListenerPool *pool = pool_of(listener);
	const uint32_t *count = pool->pending.count;

	for (int i = 0; i < ACCEPTS_PER_ITERATION; i++)
	{
		struct sockaddr_storage peer;
		socklen_t peer_len = sizeof(peer);
		PendingConn *victim = NULL;
		PendingConn *conn;
		HbaOrigin origin;
		int fd;

		if (count[PENDING_SILENT] + count[PENDING_READY] >= pool->queue_size &&
			(victim = queue_victim(pool)) == NULL)
		{
			pool->paused_until_ms = admission.now_ms + WAITING_POLL_MS;
			return;
		}
		fd = accept4(listener->fd, (struct sockaddr *) &peer, &peer_len,
					 SOCK_CLOEXEC | SOCK_NONBLOCK);
		if (fd < 0 && (errno == EMFILE || errno == ENFILE || errno == ENOMEM ||
					   errno == ENOBUFS))
		{
			elog_error("could not accept a connection: %s", strerror(errno));
			pool->paused_until_ms = admission.now_ms + IDLE_POLL_MS;
		}
		if (fd < 0)
			return;
		if (victim != NULL)
			evict(pool, victim, LIMIT_PENDING_CONNECTIONS);
		counter_add(COUNTER_CONNECTIONS, 1);
		origin = clientaddr_origin(listener, &peer);
		conn = pendingconn_add(&pool->pending, fd, &origin,
							   clientaddr_needs_header(listener, &origin));
		conn->listener = listener;
		conn->since_ms = admission.now_ms;
		if (has_bytes(conn))
			pendingconn_advance(&pool->pending, conn);
		else
			waitset_watch(admission.waitset, fd, EPOLLIN);
		if (conn->awaits_header)
			read_header(pool, conn);
	}
}

/*
 * Choose the connection to evict from a full pending queue, or return NULL.
 * Under overload, an address with many connections gets no grace period.  It
 * would otherwise fill the kernel's backlog, where no other address can be
 * preferred to it.
 */
static PendingConn *
queue_victim(const ListenerPool *pool)
{
	PendingConn *victim = NULL;
	PendingConn *conn;

	TAILQ_FOREACH (conn, &pool->pending.list, link)
	{
		if (conn->phase > PENDING_READY)
			continue;
		if (victim == NULL ||
			pendingconn_count_address(conn) >
				pendingconn_count_address(victim) ||
			(pendingconn_count_address(conn) ==
				 pendingconn_count_address(victim) &&
			 conn->phase < victim->phase))
			victim = conn;
	}
	Assert(victim != NULL);
	if (pendingconn_count_address(victim) > 0 &&
		admission.now_ms < pool->overloaded_until_ms)
		return victim;
	return admission.now_ms >=
					   victim->since_ms + guc_handshake_timeout / GRACE_PART &&
				   !has_bytes(victim) ?
			   victim :
			   NULL;
}

/* Continue with the PROXY header.  The connection may be removed. */
static void
read_header(ListenerPool *pool, PendingConn *conn)
{
	const bool is_valid = pendingconn_read_header(&pool->pending, conn);

	/* a health check may close without a byte */
	if (!is_valid && conn->header_len > 0)
		report(LIMIT_PROXY_HEADER, conn);
	if (!is_valid || has_bytes(conn))
		end_silence(pool, conn);
}

/* Has the client sent anything?  Never true before a required header. */
static bool
has_bytes(const PendingConn *conn)
{
	int n = 0;

	return !conn->awaits_header && ioctl(conn->fd, FIONREAD, &n) == 0 && n > 0;
}

/* The connection has sent bytes, was closed, or has timed out. */
static void
end_silence(ListenerPool *pool, PendingConn *conn)
{
	Assert(conn->phase == PENDING_SILENT);
	waitset_forget(admission.waitset, conn->fd);
	if (has_bytes(conn))
		pendingconn_advance(&pool->pending, conn);
	else
		pendingconn_remove(&pool->pending, conn);
}

/* ---- admission ---- */

/* Check the progress and the timeouts of all pending connections. */
static void
check_pending(ListenerPool *pool)
{
	PendingConn *next = TAILQ_FIRST(&pool->pending.list);
	PendingConn *conn;

	while ((conn = next) != NULL)
	{
		next = TAILQ_NEXT(conn, link);
		if (conn->phase > PENDING_READY)
			check_backend(pool, conn);
		else if (admission.now_ms < conn->since_ms + guc_handshake_timeout)
			poll_within(IDLE_POLL_MS);
		else if (conn->phase == PENDING_SILENT)
		{
			if (!has_bytes(conn))
				report(LIMIT_HANDSHAKE_TIME, conn);
			end_silence(pool, conn);
		}
		else if (admission.now_ms < pool->overloaded_until_ms)
			start_backend(pool, conn, CHILD_DEAD_END);
	}
}

static void
check_backend(ListenerPool *pool, PendingConn *conn)
{
	const ProcSlot *slot = control_slot(conn->child.slot);
	const uint64_t received = atomic_load(&slot->received);

	if (conn->evicted_ms != 0)
	{
		if (admission.now_ms >= conn->evicted_ms + KILL_AFTER_MS)
			pmchild_signal_process(conn->child.pid, SIGKILL);
		poll_within(IDLE_POLL_MS);
		return;
	}
	if (conn->phase == PENDING_HANDSHAKE || atomic_load(&slot->nstreams) > 0 ||
		received != conn->received_bytes)
		conn->active_ms = admission.now_ms;
	conn->received_bytes = received;
	if (conn->phase == PENDING_HANDSHAKE &&
		atomic_load(&slot->state) > SLOT_HANDSHAKE)
	{
		pendingconn_advance(&pool->pending, conn);
		pool->handshake_ms = admission.now_ms;
	}
	/* connections for metrics stay evictable, so that a probe finds a slot */
	if (pool->kind == CHILD_METRICS ||
		!admission_has_identity(conn->child.slot))
		return;
	pendingconn_remove(&pool->pending, conn);
}

static void
admit_connections(ListenerPool *pool)
{
	uint32_t nready = pool->pending.count[PENDING_READY];

	for (int i = 0; i < ADMISSIONS_PER_ITERATION && nready > 0; i++)
	{
		PendingConn *conn = take_next(pool, waits_for_slot);

		if (conn == NULL || !admit(pool, conn))
			return;
	}
	if (pool->pending.count[PENDING_READY] < nready)
		poll_within(0);
}

/*
 * Start a backend, or make room for it.  Returns false if later connections
 * must wait too.
 */
static bool
admit(ListenerPool *pool, PendingConn *conn)
{
	ChildKind kind = choose_kind(pool, conn);
	Want want = find_want(pool, conn, kind);

	/* large requests usually give their memory back soon */
	if (pmchild_count(pool->kind) < max_backends(pool) &&
		!has_memory_for(pool->kind) &&
		admission.now_ms < conn->since_ms + MEMORY_WAIT_MS)
		return false;
	if (want == WANT_NOTHING)
		start_backend(pool, conn, kind);
	else if (!make_room(pool, conn, want))
	{
		if (want != WANT_SHARE)
			return false;
		conn->per_address->skipped_iteration = admission.iteration;
	}
	return true;
}

/* The best kind of slot that is free, or that an eviction can free. */
static ChildKind
choose_kind(const ListenerPool *pool, const PendingConn *conn)
{
	if (pool != client_pool || !is_full(pool) || may_wait_for_slot(pool, conn))
		return pool->kind;
	/* without authentication these slots still serve health checks */
	if (pmchild_count(CHILD_RESERVED) < guc_reserved_connections ||
		count_holders(pool, WANT_RESERVED_SLOT) > 0)
		return CHILD_RESERVED;
	return CHILD_DEAD_END;
}

/*
 * Will an eviction soon give this connection an ordinary slot?  A long queue
 * for the last few of them must not keep root from the reserved ones.
 */
static bool
may_wait_for_slot(const ListenerPool *pool, const PendingConn *conn)
{
	const int64_t long_ago_ms =
		admission.now_ms - guc_handshake_timeout / GRACE_PART;
	const bool can_wait =
		conn->since_ms > long_ago_ms ||
		pool->pending.count[PENDING_READY] <= guc_reserved_connections ||
		!is_at_last_slots(pool);
	const PendingConn *holder;

	TAILQ_FOREACH (holder, &pool->pending.list, link)
	{
		if (holds(holder, WANT_SLOT, NULL) &&
			(can_wait || holder->since_ms <= long_ago_ms))
			return true;
	}
	return false;
}

/* Are all ordinary slots taken, and all but a few by authenticated clients? */
static bool
is_at_last_slots(const ListenerPool *pool)
{
	return pool == client_pool &&
		   pmchild_count(pool->kind) >= max_backends(pool) &&
		   count_holders(pool, WANT_SLOT) < guc_reserved_connections;
}

static Want
find_want(const ListenerPool *pool, const PendingConn *conn, ChildKind kind)
{
	if (kind == CHILD_DEAD_END)
		return WANT_NOTHING;
	if (guc_max_anonymous_per_address > 0 && conn->per_address != NULL &&
		conn->per_address->nbackends >= guc_max_anonymous_per_address)
		return WANT_SHARE;
	if (kind == CHILD_RESERVED)
		return pmchild_count(kind) < guc_reserved_connections ?
				   WANT_NOTHING :
				   WANT_RESERVED_SLOT;
	if (is_full(pool))
		return WANT_SLOT;
	if (pool == client_pool &&
		pool->pending.count[PENDING_HANDSHAKE] >= guc_max_handshakes)
		return WANT_HANDSHAKE;
	return WANT_NOTHING;
}

/*
 * Does the pool lack a slot or the memory for one more backend?  Clients that
 * hold much memory must not keep others out, so a few connections at a time may
 * authenticate even then.  oom.c closes the largest ones if that is necessary.
 */
static bool
is_full(const ListenerPool *pool)
{
	return pmchild_count(pool->kind) >= max_backends(pool) ||
		   (!has_memory_for(pool->kind) &&
			count_holders(pool, WANT_SLOT) >= GUARANTEED_CONNECTIONS);
}

/* The limit for clients falls as the store grows. */
static uint32_t
max_backends(const ListenerPool *pool)
{
	return pool == client_pool ? workmem_max_connections() : pool->max_backends;
}

/* May another backend of this kind start, without taking the reserve? */
static bool
has_memory_for(ChildKind kind)
{
	return pmchild_count(kind) < GUARANTEED_CONNECTIONS ||
		   admission.free_bytes >= (int64_t) (server_budget.request_bytes +
											  BUDGET_CONNECTION_BYTES);
}

/* By default, unauthenticated uploads may take half of the backends' memory. */
static uint32_t
max_uploads(void)
{
	if (guc_max_anonymous_uploads > 0)
		return (uint32_t) guc_max_anonymous_uploads;
	return (uint32_t) size_min(
		workmem_limit_bytes() / 2 / server_budget.request_bytes, MOST_UPLOADS);
}

/*
 * A permit lasts until its client has authenticated or its backend has ended;
 * see session/preauth.c.
 */
static void
give_permits(ListenerPool *pool)
{
	for (int i = 0; i < ADMISSIONS_PER_ITERATION; i++)
	{
		PendingConn *conn = take_next(pool, waits_for_permit);

		if (conn == NULL)
			return;
		poll_within(WAITING_POLL_MS);
		if (count_holders(pool, WANT_PERMIT) < max_uploads())
		{
			conn->has_permit = true;
			conn->since_ms = admission.now_ms;
			atomic_store(&control_slot(conn->child.slot)->has_permit, true);
			wakeup_send(conn->child.slot);
		}
		else if (!make_room(pool, conn, WANT_PERMIT))
			return;
	}
}

/*
 * Of the waiting connections, return the oldest with the lowest per-address
 * count.  Each connection is returned once in an iteration.
 */
static PendingConn *
take_next(const ListenerPool *pool, bool (*waits)(const PendingConn *))
{
	PendingConn *next = NULL;
	PendingConn *conn;

	TAILQ_FOREACH (conn, &pool->pending.list, link)
	{
		if (conn->iteration != admission.iteration &&
			(next == NULL || pendingconn_count_address(conn) <
								 pendingconn_count_address(next)) &&
			waits(conn))
			next = conn;
	}
	if (next != NULL)
		next->iteration = admission.iteration;
	return next;
}

static bool
waits_for_slot(const PendingConn *conn)
{
	return conn->phase == PENDING_READY &&
		   (conn->per_address == NULL ||
			conn->per_address->skipped_iteration != admission.iteration);
}

static bool
waits_for_permit(const PendingConn *conn)
{
	return conn->phase == PENDING_SERVED && !conn->has_permit &&
		   conn->evicted_ms == 0 &&
		   atomic_load(&control_slot(conn->child.slot)->wants_permit);
}

/* ---- making room ---- */

/*
 * Make sure that one backend ends for this newcomer; it may be one that an
 * earlier iteration has evicted.  Returns false if no backend may be evicted
 * yet.
 */
static bool
make_room(ListenerPool *pool, const PendingConn *newcomer, Want want)
{
	const bool prefers_idle = has_idle_grace(pool, want);
	PendingConn *victim = NULL;
	PendingConn *conn;

	TAILQ_FOREACH (conn, &pool->pending.list, link)
	{
		if (conn->iteration == admission.iteration ||
			!holds(conn, want, newcomer))
			continue;
		if (conn->evicted_ms != 0)
		{
			conn->iteration = admission.iteration;
			return true;
		}
		if (victim == NULL ||
			pendingconn_count_address(conn) >
				pendingconn_count_address(victim) ||
			(prefers_idle &&
			 pendingconn_count_address(conn) ==
				 pendingconn_count_address(victim) &&
			 conn->active_ms < victim->active_ms &&
			 admission.now_ms <
				 victim->since_ms + guc_handshake_timeout / GRACE_PART))
			victim = conn;
	}
	if (victim == NULL ||
		admission.now_ms <
			victim->since_ms + grace_ms(pool, victim, newcomer, want))
		return false;
	victim->iteration = admission.iteration;
	evict(pool, victim, limit_of(pool, want));
	return true;
}

/* Does the connection hold this resource?  newcomer is for WANT_SHARE only. */
static bool
holds(const PendingConn *conn, Want want, const PendingConn *newcomer)
{
	if (conn->phase <= PENDING_READY)
		return false;
	switch (want)
	{
		case WANT_SHARE:
			return newcomer != NULL &&
				   conn->per_address == newcomer->per_address;
		case WANT_SLOT:
			return conn->child.kind != CHILD_RESERVED;
		case WANT_RESERVED_SLOT:
			return conn->child.kind == CHILD_RESERVED;
		case WANT_HANDSHAKE:
			return conn->phase == PENDING_HANDSHAKE;
		case WANT_PERMIT:
			return conn->has_permit;
		case WANT_NOTHING:
			break;
	}
	return false;
}

static uint32_t
count_holders(const ListenerPool *pool, Want want)
{
	const PendingConn *conn;
	uint32_t n = 0;

	TAILQ_FOREACH (conn, &pool->pending.list, link)
		n += holds(conn, want, NULL);
	return n;
}

/* How long the victim may keep what this newcomer wants. */
static int64_t
grace_ms(const ListenerPool *pool, const PendingConn *victim,
		 const PendingConn *newcomer, Want want)
{
	int64_t usual_ms = guc_handshake_timeout / GRACE_PART;
	bool wants_slot = want == WANT_SLOT || want == WANT_RESERVED_SLOT;

	if (pendingconn_count_address(victim) == 0 &&
		pendingconn_count_address(newcomer) > 0)
		return guc_handshake_timeout;
	if (pendingconn_count_address(victim) > 0 &&
		pendingconn_count_address(newcomer) == 0 &&
		(wants_slot || admission.now_ms < pool->overloaded_until_ms))
		return 0;
	/*
	 * an upload takes its time, and so do handshakes that share the processor
	 */
	if (want == WANT_PERMIT ||
		(want == WANT_HANDSHAKE &&
		 admission.now_ms < pool->handshake_ms + usual_ms))
		return guc_handshake_timeout / 2;
	if (has_idle_grace(pool, want))
		return clock_earlier(usual_ms, victim->active_ms - victim->since_ms +
										   2 * victim->round_trip_ms +
										   idle_grace_ms(pool, want));
	return usual_ms;
}

/* Do idle holders of this resource get less than the usual grace? */
static bool
has_idle_grace(const ListenerPool *pool, Want want)
{
	return (want == WANT_SLOT || want == WANT_RESERVED_SLOT) &&
		   is_at_last_slots(pool);
}

/*
 * How long a client may be idle in a slot that others want.  Refused gRPC
 * clients reconnect at once and then send nothing, so the time shrinks as they
 * queue up. Root and health checks then reach a slot in about half the usual
 * grace.
 */
static int64_t
idle_grace_ms(const ListenerPool *pool, Want want)
{
	const int64_t nwaiting = pool->pending.count[PENDING_READY];
	int64_t ms;

	Assert(nwaiting > 0);
	ms = guc_handshake_timeout / GRACE_PART * count_holders(pool, want) /
		 (2 * nwaiting);
	return ms > LEAST_IDLE_MS ? ms : LEAST_IDLE_MS;
}

/*
 * A connection in the pending queue is closed at once; a backend sends GOAWAY
 * and ends.
 */
static void
evict(ListenerPool *pool, PendingConn *conn, LimitId limit)
{
	counter_add(COUNTER_CONNECTIONS_EVICTED, 1);
	report(limit, conn);
	pool->overloaded_until_ms = admission.now_ms + guc_handshake_timeout;
	if (conn->phase > PENDING_READY)
	{
		conn->evicted_ms = admission.now_ms;
		pmchild_signal_process(conn->child.pid, SIGINT);
		return;
	}
	if (conn->phase == PENDING_SILENT)
		waitset_forget(admission.waitset, conn->fd);
	pendingconn_remove(&pool->pending, conn);
}

/* ---- backends ---- */

/*
 * A dead-end backend only tells its client that there is no room, and does not
 * count as pending.  If there are too many dead-end backends, the connection is
 * closed.
 */
static void
start_backend(ListenerPool *pool, PendingConn *conn, ChildKind kind)
{
	Child child = {.kind = kind, .pid = -1, .slot = -1};
	int fd = conn->fd;

	Assert(conn->phase == PENDING_READY && !conn->awaits_header);
	conn->round_trip_ms = round_trip_ms(fd);
	if (conn->listener->is_tls && tlsreload_if_changed())
		admission.on_new_certificates();
	pendingconn_advance(&pool->pending, conn);
	if (kind == CHILD_DEAD_END)
		counter_add(COUNTER_CONNECTIONS_REFUSED, 1);
	if (kind != pool->kind)
		report(limit_of(pool, find_want(pool, conn, pool->kind)), conn);
	/* admission_count_slots() has as many as there may be of each kind */
	if (kind != CHILD_DEAD_END ||
		(pool == client_pool && pmchild_count(kind) < REFUSED_CONNECTIONS &&
		 has_memory_for(kind)))
		child.slot = control_claim_slot();
	if (child.slot >= 0)
	{
		admission.free_bytes -= (int64_t) BUDGET_CONNECTION_BYTES;
		connauth_set_origin(child.slot, &conn->origin);
		child.pid = fork_backend(conn, fd, &child);
	}
	close(fd);
	conn->child = child;
	conn->since_ms = conn->active_ms = clock_monotonic_ms();
	if (child.pid < 0 || kind == CHILD_DEAD_END)
		pendingconn_remove(&pool->pending, conn);
}

/* The kernel's estimate for a TCP connection; 0 for other sockets. */
static int64_t
round_trip_ms(int fd)
{
	struct tcp_info info;
	socklen_t len = sizeof(info);

	return getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len) == 0 ?
			   info.tcpi_rtt / 1000 :
			   0;
}

/* If the fork fails, frees the slot and returns -1. */
static pid_t
fork_backend(const PendingConn *conn, int fd, const Child *child)
{
	const Listener *listener = conn->listener;
	char peer[PEER_TEXT_BYTES];
	/*
	 * before the fork, because the child inherits the settings of this moment
	 */
	const BackendStart start = {
		.fd = fd,
		.peer = hba_peer_text(&conn->origin, peer),
		.slot = child->slot,
		.is_refused = child->kind == CHILD_DEAD_END,
		.is_reserved = child->kind == CHILD_RESERVED,
		.permit_fd = admission.permit_fd,
		.death_fd = pmchild_death_fd(),
		.tls = listener->is_tls ? tlsreload_context() : NULL,
		.reload_generation = control_reload_generation(),
		.certificate_generation = control_certificate_generation(),
		.is_plain_too = listener->is_plain_too,
		.is_loopback = listen_is_loopback(listener),
		.use = listener->use,
	};
	pid_t pid;

	heapholes_fill();
	pid = pmchild_fork();
	if (pid == 0)
		BackendMain(&start);
	if (pid < 0)
	{
		elog_error("could not fork a backend: %s", strerror(errno));
		control_reap_slot(child->slot);
	}
	else
		pmchild_add(child->kind, pid, child->slot);
	return pid;
}

/* The limit that makes a resource scarce. */
static LimitId
limit_of(const ListenerPool *pool, Want want)
{
	switch (want)
	{
		case WANT_SHARE:
			return LIMIT_ANONYMOUS_PER_ADDRESS;
		case WANT_RESERVED_SLOT:
			return LIMIT_RESERVED_CONNECTIONS;
		case WANT_HANDSHAKE:
			return LIMIT_HANDSHAKES;
		case WANT_PERMIT:
			return LIMIT_ANONYMOUS_UPLOADS;
		case WANT_SLOT:
		case WANT_NOTHING:
			break;
	}
	if (want == WANT_SLOT && pmchild_count(pool->kind) < pool->max_backends)
		return LIMIT_CONNECTION_MEMORY;
	return pool == client_pool ? LIMIT_CONNECTIONS : LIMIT_OTHER_CONNECTIONS;
}

/* Log that a limit has acted on this connection. */
static void
report(LimitId limit, const PendingConn *conn)
{
	char address[ADDRESS_TEXT_BYTES];

	(void) hba_address_text(&conn->origin, address);
	limitlog_report_client(limit, address);
}
