/*
 * admission.c
 *	  Accepts connections, and decides which of them get a process.
 *
 *	accept --> SILENT --bytes--> READY --fork--> HANDSHAKE --> SERVED --> known
 *	           '----- the lobby ------'
 *
 * A connection is a visitor (pendingconn.h) until its client has proved an
 * identity.  The door asks the kernel how many bytes have come; it reads none.
 *
 * Each kind of listener has a gate with its own lobby and places, so that
 * clients, monitoring and the console cannot keep each other out.
 *
 * One rule holds for all that is scarce (Want).  The oldest visitor of the
 * smallest crowd gets it next.  The oldest visitor of the largest crowd is
 * dismissed for it, but only after a time of grace, because honest clients that
 * come all at once must not displace each other.
 *
 * A backend may lie in its slot.  Its claim of an identity counts only with a
 * record that it cannot write while it serves (authn/sessionauth.h).  Its other claims
 * gain nothing that its client could not get by sending bytes.
 */
#include "server.h"

/* system */
#include <signal.h>
#include <sys/eventfd.h>
#include <sys/ioctl.h>
#include <sys/resource.h>
#include <unistd.h>

/* lib and utils */
#include "lib/waitset.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "authn/sessionauth.h"
#include "pendingconn.h"
#include "postmaster/admission/admission.h"
#include "postmaster/admission/clientaddr.h"
#include "postmaster/heapholes.h"
#include "postmaster/tlsreload.h"
#include "session/backend.h"
#include "session/consoleconn.h"
#include "storage/ipc/control.h"
#include "storage/ipc/wakeup.h"

#define METRICS_CONNECTIONS 32
/* connections that are only told that there is no room, at one time */
#define REFUSED_CONNECTIONS 16
/* sizes of the lobbies, if the limit on open files allows them */
#define CLIENT_LOBBY 1024
#define SIDE_LOBBY 64
#define ALL_LOBBIES (CLIENT_LOBBY + 3 * SIDE_LOBBY)
#define MIN_LOBBY 2
/* descriptors of the postmaster that belong to no client and no listener */
#define OWN_FILES 32
/* descriptors of the raft worker besides one for each connection's slot */
#define WORKER_FILES 60
/* far more accepts than forks, so that a flood does not fill the backlog */
#define ACCEPTS_PER_TURN 256
#define ADMISSIONS_PER_TURN 8
/* the usual grace is this part of handshake_timeout */
#define GRACE_PART 10
#define WAITING_LOOK_MS 5		/* between turns while a visitor waits */
#define IDLE_LOOK_MS 100		/* while only a timeout may come */
#define KILL_AFTER_MS 3000		/* for a dismissed backend that stays */
#define WARNING_MS 10000		/* between two lines about a full server */

/* what a visitor waits for */
typedef enum Want
{
	WANT_NOTHING,
	WANT_SHARE,					/* of max_anonymous_per_address */
	WANT_PLACE,
	WANT_RESERVED_PLACE,
	WANT_HANDSHAKE,				/* one of max_handshakes */
	WANT_PERMIT					/* one of max_anonymous_uploads */
} Want;

typedef struct ListenerPool
{
	ChildKind	kind;
	uint32_t	nplaces;
	uint32_t	lobby_size;
	PendingQueue	pending;
	bool		is_open;		/* its listeners are polled */
	int64_t		paused_until_ms;
	int64_t		besieged_until_ms;	/* a visitor was dismissed lately */
	int64_t		handshake_ms;	/* when one was last finished */
} ListenerPool;

static ListenerPool gates[] = {
	{.kind = CHILD_BACKEND},
	{.kind = CHILD_METRICS,.nplaces = METRICS_CONNECTIONS},
	{.kind = CHILD_CONSOLE,.nplaces = CONSOLE_CONNECTIONS},
	{.kind = CHILD_LOCAL_CONSOLE,.nplaces = LOCAL_CONSOLE_CONNECTIONS},
};
static ListenerPool *const client_gate = &gates[0];

static struct
{
	const Listener *listeners;
	int			nlisteners;
	void		(*on_new_certificates) (void);
	int			waitset;		/* listeners, silent visitors, bell */
	int			bell_fd;		/* backends write it for a permit */
	uint64_t	turn;
	int64_t		now_ms;			/* when this turn began */
	int64_t		next_ms;		/* see admission_next_ms() */
} door;

static ListenerPool *gate_of(const Listener *listener);
static int64_t files_for_clients(void);
static uint32_t spare_files(uint32_t nslots);
static void look_again(int64_t ms);
static void open_gate(ListenerPool *gate, bool open);
static void on_readable(int fd);
static void accept_visitors(const Listener *listener);
static PendingConn *lobby_victim(const ListenerPool *gate);
static bool has_bytes(const PendingConn *conn);
static void end_silence(ListenerPool *gate, PendingConn *conn);
static void review(ListenerPool *gate);
static void review_backend(ListenerPool *gate, PendingConn *conn);
static bool has_identity(int slot);
static void admit_visitors(ListenerPool *gate);
static bool admit(ListenerPool *gate, PendingConn *conn);
static ChildKind choose_kind(const ListenerPool *gate);
static Want find_want(const ListenerPool *gate, const PendingConn *conn, ChildKind kind);
static void give_permits(ListenerPool *gate);
static PendingConn *take_next(const ListenerPool *gate, bool (*waits) (const PendingConn *));
static bool waits_for_place(const PendingConn *conn);
static bool waits_for_permit(const PendingConn *conn);
static bool make_room(ListenerPool *gate, const PendingConn *newcomer, Want want);
static bool holds(const PendingConn *conn, Want want, const PendingConn *newcomer);
static uint32_t count_holders(const ListenerPool *gate, Want want);
static int64_t grace_ms(const ListenerPool *gate, const PendingConn *victim,
						const PendingConn *newcomer, Want want);
static void dismiss(ListenerPool *gate, PendingConn *conn);
static void start_backend(ListenerPool *gate, PendingConn *conn, ChildKind kind);
static pid_t fork_backend(const Listener *listener, int fd, const Child *child);
static void warn_of_lack(void);

uint32_t
admission_max_connections(void)
{
	int64_t		files = files_for_clients();

	return (uint32_t) (files >= guc_max_connections ? guc_max_connections :
					   files > 0 ? files : 1);
}

void
admission_check_files(void)
{
	if (admission_max_connections() < guc_max_connections)
		elog_write(LOG_LEVEL_WARNING, "Each connection needs an open file in the "
				   "raft worker.", "Raise the hard limit on open files (ulimit "
				   "-Hn, or LimitNOFILE in a unit of systemd), or lower "
				   "max_connections.", "the limit on open files allows %u "
				   "connections instead of %lld", admission_max_connections(),
				   (long long) guc_max_connections);
}

bool
admission_has_files_for_console(void)
{
	return files_for_clients() >= guc_max_connections + CONSOLE_CONNECTIONS;
}

uint32_t
admission_count_slots(const Listener *listeners, int n)
{
	uint32_t	nslots = REFUSED_CONNECTIONS + admission_max_connections() +
		(uint32_t) guc_reserved_connections;
	bool		is_counted[lengthof(gates)] = {true};

	for (int i = 0; i < n; i++)
	{
		const ListenerPool *gate = gate_of(&listeners[i]);

		nslots += is_counted[gate - gates] ? 0 : gate->nplaces;
		is_counted[gate - gates] = true;
	}
	return nslots;
}

void
admission_init(const Listener *listeners, int n, void (*on_new_certificates) (void))
{
	uint32_t	nslots = admission_count_slots(listeners, n);

	door.listeners = listeners;
	door.nlisteners = n;
	door.on_new_certificates = on_new_certificates;
	door.waitset = waitset_open();
	door.bell_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	if (door.bell_fd < 0)
		elog_fatal("could not create an event descriptor: %s", strerror(errno));
	waitset_watch(door.waitset, door.bell_fd, EPOLLIN);
	client_gate->nplaces = admission_max_connections();
	for (ListenerPool *gate = gates; gate < gates + lengthof(gates); gate++)
	{
		size_t		size = gate == client_gate ? CLIENT_LOBBY : SIDE_LOBBY;

		gate->lobby_size = (uint32_t)
			size_max(MIN_LOBBY, size * spare_files(nslots) / ALL_LOBBIES);
		TAILQ_INIT(&gate->pending.list);
	}
	pendingconn_init(nslots + ALL_LOBBIES);
}

int
admission_fd(void)
{
	return door.waitset;
}

int64_t
admission_next_ms(void)
{
	return door.next_ms;
}

void
admission_work(bool serves_clients)
{
	int			ready[WAITSET_READY];
	int			n = waitset_wait(door.waitset, 0, ready);

	door.turn++;
	door.now_ms = clock_monotonic_ms();
	door.next_ms = -1;
	/* listeners last, because accept() reuses the numbers of closed sockets */
	for (int i = 0; i < n; i++)
		on_readable(ready[i]);
	for (int i = 0; i < n; i++)
		for (int j = 0; j < door.nlisteners; j++)
			if (door.listeners[j].fd == ready[i])
				accept_visitors(&door.listeners[j]);
	for (ListenerPool *gate = gates; gate < gates + lengthof(gates); gate++)
	{
		if (!serves_clients && gate->kind != CHILD_METRICS)
		{
			open_gate(gate, false);
			continue;
		}
		review(gate);
		admit_visitors(gate);
		open_gate(gate, door.now_ms >= gate->paused_until_ms);
		if (!gate->is_open || gate->pending.count[PENDING_READY] > 0)
			look_again(WAITING_LOOK_MS);
	}
	give_permits(client_gate);
}

void
admission_on_exit(int slot)
{
	PendingConn    *conn;

	for (ListenerPool *gate = gates; gate < gates + lengthof(gates); gate++)
	{
		TAILQ_FOREACH(conn, &gate->pending.list, link)
		{
			if (conn->child.slot != slot)
				continue;
			pendingconn_remove(&gate->pending, conn);
			return;
		}
	}
}

static ListenerPool *
gate_of(const Listener *listener)
{
	return &gates[listener->use == LISTENER_FOR_METRICS ? 1 :
				  listener->use != LISTENER_FOR_CONSOLE ? 0 :
				  listener->unix_path[0] == '\0' ? 2 : 3];
}

/*
 * What the hard limit on open files leaves for max_connections; may be negative.
 * The port of listen_console = auto is not counted, because the server does
 * without it if files are short.
 */
static int64_t
files_for_clients(void)
{
	int64_t		taken = WORKER_FILES + REFUSED_CONNECTIONS + guc_reserved_connections;
	struct rlimit limit;

	if (getrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_max > INT64_MAX)
		return INT64_MAX;
	if (guc_listen_metrics_urls[0] != '\0')
		taken += METRICS_CONNECTIONS;
	if (strcmp(guc_listen_console, "auto") == 0)
		taken += LOCAL_CONSOLE_CONNECTIONS;
	else if (guc_listen_console[0] != '\0')
		taken += LOCAL_CONSOLE_CONNECTIONS + CONSOLE_CONNECTIONS;
	return (int64_t) limit.rlim_max - taken;
}

/* Descriptors for the lobbies, at most ALL_LOBBIES.  Each slot takes one. */
static uint32_t
spare_files(uint32_t nslots)
{
	size_t		taken = nslots + (size_t) door.nlisteners + OWN_FILES;
	struct rlimit limit;

	if (getrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_max < taken)
		return 0;
	return (uint32_t) size_min(limit.rlim_max - taken, ALL_LOBBIES);
}

static void
look_again(int64_t ms)
{
	door.next_ms = clock_earlier(door.next_ms, ms);
}

/* ---- the lobby ---- */

/* While a gate is closed, new connections wait in the kernel's backlog. */
static void
open_gate(ListenerPool *gate, bool open)
{
	if (open == gate->is_open)
		return;
	for (int i = 0; i < door.nlisteners; i++)
		if (gate_of(&door.listeners[i]) == gate)
			waitset_watch(door.waitset, door.listeners[i].fd, open ? EPOLLIN : 0);
	gate->is_open = open;
}

/* Does nothing for a listener. */
static void
on_readable(int fd)
{
	PendingConn    *conn;
	eventfd_t	rings;

	if (fd == door.bell_fd)
		(void) eventfd_read(fd, &rings);
	for (ListenerPool *gate = gates; gate < gates + lengthof(gates); gate++)
	{
		TAILQ_FOREACH(conn, &gate->pending.list, link)
		{
			if (conn->fd != fd)
				continue;
			end_silence(gate, conn);
			return;
		}
	}
}

static void
accept_visitors(const Listener *listener)
{
	ListenerPool	   *gate = gate_of(listener);
	const uint32_t *count = gate->pending.count;

	for (int i = 0; i < ACCEPTS_PER_TURN; i++)
	{
		struct sockaddr_storage peer;
		socklen_t	peer_len = sizeof(peer);
		PendingConn    *victim = NULL;
		PendingConn    *conn;
		HbaOrigin	origin;
		int			fd;

		if (count[PENDING_SILENT] + count[PENDING_READY] >= gate->lobby_size &&
			(victim = lobby_victim(gate)) == NULL)
		{
			gate->paused_until_ms = door.now_ms + WAITING_LOOK_MS;
			return;
		}
		fd = accept4(listener->fd, (struct sockaddr *) &peer, &peer_len,
					 SOCK_CLOEXEC | SOCK_NONBLOCK);
		if (fd < 0 && (errno == EMFILE || errno == ENFILE || errno == ENOMEM ||
					   errno == ENOBUFS))
		{
			elog_error("could not accept a connection: %s", strerror(errno));
			gate->paused_until_ms = door.now_ms + IDLE_LOOK_MS;
		}
		if (fd < 0)
			return;
		if (victim != NULL)
			dismiss(gate, victim);
		counter_add(COUNTER_CONNECTIONS, 1);
		origin = clientaddr_origin(listener, &peer);
		conn = pendingconn_add(&gate->pending, fd, &origin);
		conn->listener = listener;
		conn->since_ms = door.now_ms;
		if (has_bytes(conn))
			pendingconn_advance(&gate->pending, conn);
		else
			waitset_watch(door.waitset, fd, EPOLLIN);
	}
}

/*
 * The visitor that leaves a full lobby for a newcomer, or NULL.  Under siege a
 * crowd gets no grace: it would fill the kernel's backlog, where no other
 * address can overtake it.
 */
static PendingConn *
lobby_victim(const ListenerPool *gate)
{
	PendingConn    *victim = NULL;
	PendingConn    *conn;

	TAILQ_FOREACH(conn, &gate->pending.list, link)
	{
		if (conn->phase > PENDING_READY)
			continue;
		if (victim == NULL || pendingconn_count_address(conn) > pendingconn_count_address(victim) ||
			(pendingconn_count_address(conn) == pendingconn_count_address(victim) &&
			 conn->phase < victim->phase))
			victim = conn;
	}
	Assert(victim != NULL);
	if (pendingconn_count_address(victim) > 0 && door.now_ms < gate->besieged_until_ms)
		return victim;
	return door.now_ms >= victim->since_ms + guc_handshake_timeout / GRACE_PART &&
		!has_bytes(victim) ? victim : NULL;
}

static bool
has_bytes(const PendingConn *conn)
{
	int			n = 0;

	return ioctl(conn->fd, FIONREAD, &n) == 0 && n > 0;
}

/* The visitor has sent bytes, has gone, or is out of time. */
static void
end_silence(ListenerPool *gate, PendingConn *conn)
{
	Assert(conn->phase == PENDING_SILENT);
	waitset_forget(door.waitset, conn->fd);
	if (has_bytes(conn))
		pendingconn_advance(&gate->pending, conn);
	else
		pendingconn_remove(&gate->pending, conn);
}

/* ---- admission ---- */

/* Take note of the progress of all visitors, and of their timeouts. */
static void
review(ListenerPool *gate)
{
	PendingConn    *next = TAILQ_FIRST(&gate->pending.list);
	PendingConn    *conn;

	while ((conn = next) != NULL)
	{
		next = TAILQ_NEXT(conn, link);
		if (conn->phase > PENDING_READY)
			review_backend(gate, conn);
		else if (door.now_ms < conn->since_ms + guc_handshake_timeout)
			look_again(IDLE_LOOK_MS);
		else if (conn->phase == PENDING_SILENT)
			end_silence(gate, conn);
		else if (door.now_ms < gate->besieged_until_ms)
			start_backend(gate, conn, CHILD_DEAD_END);
	}
}

static void
review_backend(ListenerPool *gate, PendingConn *conn)
{
	const ProcSlot *slot = control_slot(conn->child.slot);

	if (conn->dismissed_ms != 0)
	{
		if (door.now_ms >= conn->dismissed_ms + KILL_AFTER_MS)
			pmchild_signal_process(conn->child.pid, SIGKILL);
		look_again(IDLE_LOOK_MS);
		return;
	}
	if (conn->phase == PENDING_HANDSHAKE &&
		atomic_load(&slot->state) > SLOT_HANDSHAKE)
	{
		pendingconn_advance(&gate->pending, conn);
		gate->handshake_ms = door.now_ms;
	}
	/* no connection for metrics keeps its place against a probe */
	if (!atomic_load(&slot->claims_identity) || gate->kind == CHILD_METRICS ||
		!has_identity(conn->child.slot))
		return;
	pendingconn_remove(&gate->pending, conn);
}

/* Does the claim of this slot's backend count? */
static bool
has_identity(int slot)
{
	return !atomic_load(&store_status()->auth_enabled) || sessionauth_has_any(slot);
}

static void
admit_visitors(ListenerPool *gate)
{
	uint32_t	nready = gate->pending.count[PENDING_READY];

	for (int i = 0; i < ADMISSIONS_PER_TURN && nready > 0; i++)
	{
		PendingConn    *conn = take_next(gate, waits_for_place);

		if (conn == NULL || !admit(gate, conn))
			return;
	}
	if (gate->pending.count[PENDING_READY] < nready)
		look_again(0);
}

/* Start a backend, or make room for it.  False if later visitors must wait too. */
static bool
admit(ListenerPool *gate, PendingConn *conn)
{
	ChildKind	kind = choose_kind(gate);
	Want		want = find_want(gate, conn, kind);

	if (want == WANT_NOTHING)
		start_backend(gate, conn, kind);
	else if (!make_room(gate, conn, want))
	{
		if (want != WANT_SHARE)
			return false;
		conn->party->passed_turn = door.turn;
	}
	return true;
}

/* The best kind of place that is free, or that a visitor can be made to leave. */
static ChildKind
choose_kind(const ListenerPool *gate)
{
	if (gate != client_gate || pmchild_count(gate->kind) < gate->nplaces ||
		count_holders(gate, WANT_PLACE) > 0)
		return gate->kind;
	/* without authentication nothing tells an administrator from others */
	if (atomic_load(&store_status()->auth_enabled) &&
		(pmchild_count(CHILD_RESERVED) < guc_reserved_connections ||
		 count_holders(gate, WANT_RESERVED_PLACE) > 0))
		return CHILD_RESERVED;
	return CHILD_DEAD_END;
}

static Want
find_want(const ListenerPool *gate, const PendingConn *conn, ChildKind kind)
{
	if (kind == CHILD_DEAD_END)
		return WANT_NOTHING;
	if (guc_max_anonymous_per_address > 0 && conn->party != NULL &&
		conn->party->ninside >= guc_max_anonymous_per_address)
		return WANT_SHARE;
	if (kind == CHILD_RESERVED)
		return pmchild_count(kind) < guc_reserved_connections ? WANT_NOTHING :
			WANT_RESERVED_PLACE;
	if (pmchild_count(kind) >= gate->nplaces)
		return WANT_PLACE;
	if (gate == client_gate &&
		gate->pending.count[PENDING_HANDSHAKE] >= guc_max_handshakes)
		return WANT_HANDSHAKE;
	return WANT_NOTHING;
}

/* A permit lasts until its visitor is known or has ended; see session/preauth.c. */
static void
give_permits(ListenerPool *gate)
{
	for (int i = 0; i < ADMISSIONS_PER_TURN; i++)
	{
		PendingConn    *conn = take_next(gate, waits_for_permit);

		if (conn == NULL)
			return;
		look_again(WAITING_LOOK_MS);
		if (count_holders(gate, WANT_PERMIT) < guc_max_anonymous_uploads)
		{
			conn->has_permit = true;
			conn->since_ms = door.now_ms;
			atomic_store(&control_slot(conn->child.slot)->has_permit, true);
			wakeup_send(conn->child.slot);
		}
		else if (!make_room(gate, conn, WANT_PERMIT))
			return;
	}
}

/* The oldest of the smallest crowd among those that wait; each once in a turn. */
static PendingConn *
take_next(const ListenerPool *gate, bool (*waits) (const PendingConn *))
{
	PendingConn    *next = NULL;
	PendingConn    *conn;

	TAILQ_FOREACH(conn, &gate->pending.list, link)
	{
		if (conn->turn != door.turn &&
			(next == NULL || pendingconn_count_address(conn) < pendingconn_count_address(next)) &&
			waits(conn))
			next = conn;
	}
	if (next != NULL)
		next->turn = door.turn;
	return next;
}

static bool
waits_for_place(const PendingConn *conn)
{
	return conn->phase == PENDING_READY &&
		(conn->party == NULL || conn->party->passed_turn != door.turn);
}

static bool
waits_for_permit(const PendingConn *conn)
{
	return conn->phase == PENDING_SERVED && !conn->has_permit &&
		conn->dismissed_ms == 0 &&
		atomic_load(&control_slot(conn->child.slot)->wants_permit);
}

/* ---- making room ---- */

/*
 * See to it that one backend ends for this newcomer; it may be one that an
 * earlier turn has dismissed.  False if none may be dismissed yet.
 */
static bool
make_room(ListenerPool *gate, const PendingConn *newcomer, Want want)
{
	PendingConn    *victim = NULL;
	PendingConn    *conn;

	TAILQ_FOREACH(conn, &gate->pending.list, link)
	{
		if (conn->turn == door.turn || !holds(conn, want, newcomer))
			continue;
		if (conn->dismissed_ms != 0)
		{
			conn->turn = door.turn;
			return true;
		}
		if (victim == NULL || pendingconn_count_address(conn) > pendingconn_count_address(victim))
			victim = conn;
	}
	if (victim == NULL ||
		door.now_ms < victim->since_ms + grace_ms(gate, victim, newcomer, want))
		return false;
	victim->turn = door.turn;
	dismiss(gate, victim);
	return true;
}

/* Does the visitor have what is wanted?  newcomer is for WANT_SHARE only. */
static bool
holds(const PendingConn *conn, Want want, const PendingConn *newcomer)
{
	if (conn->phase <= PENDING_READY)
		return false;
	switch (want)
	{
		case WANT_SHARE:
			return newcomer != NULL && conn->party == newcomer->party;
		case WANT_PLACE:
			return conn->child.kind != CHILD_RESERVED;
		case WANT_RESERVED_PLACE:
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
count_holders(const ListenerPool *gate, Want want)
{
	const PendingConn *conn;
	uint32_t	n = 0;

	TAILQ_FOREACH(conn, &gate->pending.list, link)
		n += holds(conn, want, NULL);
	return n;
}

/* How long the victim may keep what this newcomer wants. */
static int64_t
grace_ms(const ListenerPool *gate, const PendingConn *victim, const PendingConn *newcomer,
		 Want want)
{
	int64_t		usual_ms = guc_handshake_timeout / GRACE_PART;
	bool		is_full = want == WANT_PLACE || want == WANT_RESERVED_PLACE;

	if (pendingconn_count_address(victim) == 0 && pendingconn_count_address(newcomer) > 0)
		return guc_handshake_timeout;
	if (pendingconn_count_address(victim) > 0 && pendingconn_count_address(newcomer) == 0 &&
		(is_full || door.now_ms < gate->besieged_until_ms))
		return 0;
	/* an upload takes its time, and so do handshakes that share the processor */
	if (want == WANT_PERMIT ||
		(want == WANT_HANDSHAKE && door.now_ms < gate->handshake_ms + usual_ms))
		return guc_handshake_timeout / 2;
	return usual_ms;
}

/* A visitor in the lobby is gone at once; a backend sends GOAWAY and ends. */
static void
dismiss(ListenerPool *gate, PendingConn *conn)
{
	counter_add(COUNTER_CONNECTIONS_EVICTED, 1);
	warn_of_lack();
	gate->besieged_until_ms = door.now_ms + guc_handshake_timeout;
	if (conn->phase > PENDING_READY)
	{
		conn->dismissed_ms = door.now_ms;
		pmchild_signal_process(conn->child.pid, SIGINT);
		return;
	}
	if (conn->phase == PENDING_SILENT)
		waitset_forget(door.waitset, conn->fd);
	pendingconn_remove(&gate->pending, conn);
}

/* ---- backends ---- */

/*
 * A CHILD_DEAD_END only tells its client that there is no room, and is no visitor.
 * If there are too many of them, the connection is closed.
 */
static void
start_backend(ListenerPool *gate, PendingConn *conn, ChildKind kind)
{
	Child		child = {.kind = kind,.pid = -1,.slot = -1};
	int			fd = conn->fd;

	Assert(conn->phase == PENDING_READY);
	if (conn->listener->is_tls && tlsreload_look())
		door.on_new_certificates();
	pendingconn_advance(&gate->pending, conn);
	if (kind == CHILD_DEAD_END)
		counter_add(COUNTER_CONNECTIONS_REFUSED, 1);
	if (kind != gate->kind)
		warn_of_lack();
	/* admission_count_slots() has as many as there may be of each kind */
	if (kind != CHILD_DEAD_END ||
		(gate == client_gate && pmchild_count(kind) < REFUSED_CONNECTIONS))
		child.slot = control_claim_slot();
	if (child.slot >= 0)
	{
		sessionauth_set_origin(child.slot, &conn->origin);
		child.pid = fork_backend(conn->listener, fd, &child);
	}
	close(fd);
	conn->child = child;
	conn->since_ms = clock_monotonic_ms();
	if (child.pid < 0 || kind == CHILD_DEAD_END)
		pendingconn_remove(&gate->pending, conn);
}

/* If the fork fails, frees the slot and returns -1. */
static pid_t
fork_backend(const Listener *listener, int fd, const Child *child)
{
	/* before the fork, because the child inherits the settings of this moment */
	const BackendStart start = {
		.fd = fd,
		.slot = child->slot,
		.is_refused = child->kind == CHILD_DEAD_END,
		.is_reserved = child->kind == CHILD_RESERVED,
		.bell_fd = door.bell_fd,
		.death_fd = pmchild_death_fd(),
		.tls = listener->is_tls ? tlsreload_context() : NULL,
		.reload_generation = control_reload_generation(),
		.certificate_generation = control_certificate_generation(),
		.is_plain_too = listener->is_plain_too,
		.is_loopback = listen_is_loopback(listener),
		.use = listener->use,
	};
	pid_t		pid;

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

/* Log one line for many connections, so that they cannot fill the disk. */
static void
warn_of_lack(void)
{
	static int64_t next_ms;
	static uint32_t n;

	n++;
	if (door.now_ms < next_ms)
		return;
	elog_write(LOG_LEVEL_WARNING, NULL, "Connections without an identity are "
			   "closed first.  If this is no attack, raise max_connections, "
			   "max_handshakes or the settings max_anonymous_*.",
			   "too many connections: no room for %" PRIu32
			   " since the last such line", n);
	n = 0;
	next_ms = door.now_ms + WARNING_MS;
}
