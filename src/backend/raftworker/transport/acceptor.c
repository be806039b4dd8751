/*
 * acceptor.c
 *    The thread that accepts connections and reads their hellos.
 *
 * All handshakes share this thread and never block it.  So non-members get one
 * processor at most, and MAX_INCOMING descriptors for a limited time.  When all
 * slots are taken, the oldest connection of the host with the most connections
 * is evicted.  A flood from one host therefore does not displace a member on
 * another.
 *
 * The thread also looks for changed certificates.
 */
#include "server.h"

/* system */
#include <poll.h>

/* lib and utils */
#include "lib/tcp.h"
#include "utils/clock.h"

/* this layer and below */
#include "acceptor.h"
#include "admit.h"
#include "peererror.h"
#include "peertls.h"
#include "storage/ipc/raftstatus.h"
#include "task.h"

#define MAX_INCOMING 64
#define POLL_MS 500
/* a listener stays readable while the process has no descriptor left */
#define ACCEPT_PAUSE_MS 50

typedef struct Slot
{
	IncomingConn *incoming; /* NULL: free */
	short events;			/* that its handshake waits for */
	char host[INET6_ADDRSTRLEN];
} Slot;

/* belongs to the thread */
static struct
{
	const Listener *listeners;
	int nlisteners;
	Slot slots[MAX_INCOMING];
	uint64_t last_serial;
} me;

static void run(void *arg);
static void publish_rules(void);
static bool serve_events(void);
static void accept_one(const Listener *listener);
static Slot *make_slot(void);
static void read_hello(Slot *slot);
static void close_slot(Slot *slot, const char *reason);

bool
acceptor_start(const Listener *listeners, int nlisteners)
{
	Assert(nlisteners > 0 && nlisteners <= ACCEPTOR_MAX_LISTENERS);
	me.listeners = listeners;
	me.nlisteners = nlisteners;
	publish_rules();
	return task_start(run, NULL);
}

/*
 * The acceptor's main loop.  Every POLL_MS it closes connections that have
 * timed out and refreshes the credentials.
 */
static void
run(void *arg)
{
	int64_t next_look_ms = 0;

	while (serve_events())
	{
		int64_t now_ms = clock_monotonic_ms();

		if (now_ms < next_look_ms)
			continue;
		next_look_ms = now_ms + POLL_MS;
		for (Slot *slot = me.slots; slot < me.slots + MAX_INCOMING; slot++)
		{
			if (slot->incoming != NULL && slot->incoming->deadline_ms <= now_ms)
				close_slot(slot, "it sent no hello in time");
		}
		peertls_refresh();
		publish_rules();
		peererror_expire();
	}
	for (Slot *slot = me.slots; slot < me.slots + MAX_INCOMING; slot++)
	{
		if (slot->incoming != NULL)
			close_slot(slot, NULL);
	}
}

static void
publish_rules(void)
{
	PeerStatus *status = &raftstatus_get()->peers;
	PeerRules rules = peertls_rules();

	status->has_tls = rules.has_tls;
	status->has_ca = rules.has_ca;
	status->trusts_system = rules.trusts_system;
	status->valid_until_s = rules.valid_until_s;
}

/* Wait for POLL_MS at most.  False if the server stops. */
static bool
serve_events(void)
{
	struct pollfd fds[MAX_INCOMING + ACCEPTOR_MAX_LISTENERS + 1];
	Slot *taken[MAX_INCOMING];
	int ntaken = 0;
	nfds_t n = 0;

	for (Slot *slot = me.slots; slot < me.slots + MAX_INCOMING; slot++)
	{
		if (slot->incoming == NULL)
			continue;
		taken[ntaken++] = slot;
		fds[n++] = (struct pollfd) {conn_fd(slot->incoming->peerconn->conn),
									slot->events, 0};
	}
	for (int i = 0; i < me.nlisteners; i++)
		fds[n++] = (struct pollfd) {me.listeners[i].fd, POLLIN, 0};
	fds[n] = (struct pollfd) {task_stop_fd(), POLLIN, 0};
	if (poll(fds, n + 1, POLL_MS) <= 0)
		return true;

	for (int i = 0; i < ntaken; i++)
	{
		if (fds[i].revents != 0)
			read_hello(taken[i]);
	}
	for (int i = 0; i < me.nlisteners; i++)
	{
		if (fds[ntaken + i].revents != 0)
			accept_one(&me.listeners[i]);
	}
	return fds[n].revents == 0;
}

/*
 * Accept a connection, which then has PEERCONN_HANDSHAKE_MS for TLS and its
 * hello.
 */
static void
accept_one(const Listener *listener)
{
	HostAddress address = {0};
	socklen_t len = sizeof(address);
	int fd = accept4(listener->fd, &address.any, &len, SOCK_CLOEXEC);
	PeerConn *peerconn;
	Slot *slot;

	Assert(listener->fd >= 0);
	if (fd < 0)
	{
		if (errno == EAGAIN || errno == ECONNABORTED)
			return;
		peererror_report(PEERERROR_UNREACHABLE, NULL,
						 "could not accept a peer connection", strerror(errno));
		(void) poll(NULL, 0, ACCEPT_PAUSE_MS);
		return;
	}
	/* until admit.c has accepted it */
	tcp_set_autotuning(fd, false, false);
	peerconn = peerconn_create(fd, listener->is_tls, TLS_ACCEPTS_PEERS);
	if (peerconn == NULL)
		return;
	if (listener->is_plain_too)
		conn_allow_plain(peerconn->conn);
	slot = make_slot();
	slot->events = POLLIN;
	resolve_format(&address, slot->host);
	slot->incoming = xmalloc(sizeof(IncomingConn));
	*slot->incoming = (IncomingConn) {
		.peerconn = peerconn,
		.address = address,
		.serial = ++me.last_serial,
		.deadline_ms = clock_monotonic_ms() + PEERCONN_HANDSHAKE_MS,
	};
}

/* Returns a free slot; evicts a connection if there is none. */
static Slot *
make_slot(void)
{
	Slot *victim = me.slots;
	int most = 0;

	for (Slot *slot = me.slots; slot < me.slots + MAX_INCOMING; slot++)
	{
		int nsame = 0;

		if (slot->incoming == NULL)
			return slot;
		for (int i = 0; i < MAX_INCOMING; i++)
			nsame += strcmp(me.slots[i].host, slot->host) == 0;
		if (nsame > most || (nsame == most &&
							 slot->incoming->serial < victim->incoming->serial))
		{
			victim = slot;
			most = nsame;
		}
	}
	close_slot(victim, "too many connections are in their handshake");
	return victim;
}

/*
 * Continue reading a hello without blocking.  A connection with a valid hello
 * passes to admit.c.
 */
static void
read_hello(Slot *slot)
{
	IncomingConn *incoming = slot->incoming;
	WireFrame frame;
	ConnResult result = peerconn_read(incoming->peerconn, &frame);

	Assert(incoming != NULL);
	if (result == CONN_WANT_READ || result == CONN_WANT_WRITE)
		slot->events = result == CONN_WANT_READ ? POLLIN : POLLOUT;
	else if (result == CONN_CLOSED)
		close_slot(slot, NULL); /* as a check of the port does */
	else if (result == CONN_FAILED)
		close_slot(slot, incoming->peerconn->error);
	else if (!wire_get_hello(&frame, &incoming->hello))
		close_slot(slot, "its hello is not valid");
	else
	{
		slot->incoming = NULL;
		admit_incoming(incoming);
	}
}

static void
close_slot(Slot *slot, const char *reason)
{
	admit_close(slot->incoming, reason);
	slot->incoming = NULL;
}
