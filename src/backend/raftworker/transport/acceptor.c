/*
 * acceptor.c
 *	  The thread that accepts connections and reads their hellos.
 *
 * All handshakes share this thread and never block it.  So strangers get one
 * processor at most, and MAX_VISITORS descriptors for a limited time.  When all
 * places are taken, the host with the most visitors loses its oldest one.  A
 * flood from one host therefore does not displace a member on another.
 *
 * The thread also looks for changed certificates.
 */
#include "server.h"

/* system */
#include <poll.h>

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "acceptor.h"
#include "admit.h"
#include "credentials.h"
#include "peererror.h"
#include "storage/ipc/raftstatus.h"
#include "task.h"

#define MAX_VISITORS 64
#define LOOK_MS 500
/* a listener stays readable while the process has no descriptor left */
#define ACCEPT_PAUSE_MS 50

typedef struct Place
{
	Visitor    *visitor;		/* NULL: free */
	short		events;			/* that its handshake waits for */
	char		host[INET6_ADDRSTRLEN];
} Place;

/* belongs to the thread */
static struct
{
	const Listener *listeners;
	int			nlisteners;
	Place		places[MAX_VISITORS];
	uint64_t	last_serial;
} me;

static void run(void *arg);
static void publish_rules(void);
static bool serve_events(void);
static void accept_one(const Listener *listener);
static Place *make_place(void);
static void read_hello(Place *place);
static void dismiss(Place *place, const char *reason);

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
 * The acceptor's main loop.  Every LOOK_MS it drops late visitors and refreshes
 * the credentials.
 */
static void
run(void *arg)
{
	int64_t		next_look_ms = 0;

	while (serve_events())
	{
		int64_t		now_ms = clock_monotonic_ms();

		if (now_ms < next_look_ms)
			continue;
		next_look_ms = now_ms + LOOK_MS;
		for (Place *place = me.places; place < me.places + MAX_VISITORS; place++)
		{
			if (place->visitor != NULL && place->visitor->deadline_ms <= now_ms)
				dismiss(place, "it sent no hello in time");
		}
		credentials_refresh();
		publish_rules();
		peererror_expire();
	}
	for (Place *place = me.places; place < me.places + MAX_VISITORS; place++)
	{
		if (place->visitor != NULL)
			dismiss(place, NULL);
	}
}

static void
publish_rules(void)
{
	PeerStatus *status = &raftstatus_get()->peers;
	PeerRules	rules = credentials_rules();

	status->has_tls = rules.has_tls;
	status->has_ca = rules.has_ca;
	status->valid_until_s = rules.valid_until_s;
}

/* Wait for LOOK_MS at most.  False if the server stops. */
static bool
serve_events(void)
{
	struct pollfd fds[MAX_VISITORS + ACCEPTOR_MAX_LISTENERS + 1];
	Place	   *taken[MAX_VISITORS];
	int			ntaken = 0;
	nfds_t		n = 0;

	for (Place *place = me.places; place < me.places + MAX_VISITORS; place++)
	{
		if (place->visitor == NULL)
			continue;
		taken[ntaken++] = place;
		fds[n++] = (struct pollfd) {conn_fd(place->visitor->channel->conn), place->events, 0};
	}
	for (int i = 0; i < me.nlisteners; i++)
		fds[n++] = (struct pollfd) {me.listeners[i].fd, POLLIN, 0};
	fds[n] = (struct pollfd) {task_stop_fd(), POLLIN, 0};
	if (poll(fds, n + 1, LOOK_MS) <= 0)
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
 * Accept a connection, which then has CHANNEL_HANDSHAKE_MS for TLS and its
 * hello.
 */
static void
accept_one(const Listener *listener)
{
	HostAddress address = {0};
	socklen_t	len = sizeof(address);
	int			fd = accept4(listener->fd, &address.any, &len, SOCK_CLOEXEC);
	Channel    *channel;
	Place	   *place;

	Assert(listener->fd >= 0);
	if (fd < 0)
	{
		if (errno == EAGAIN || errno == ECONNABORTED)
			return;
		peererror_report(PEERERROR_UNREACHABLE, "could not accept a peer connection",
					   strerror(errno));
		(void) poll(NULL, 0, ACCEPT_PAUSE_MS);
		return;
	}
	channel = channel_create(fd, listener->is_tls, TLS_ACCEPTS_PEERS);
	if (channel == NULL)
		return;
	if (listener->is_plain_too)
		conn_allow_plain(channel->conn);
	place = make_place();
	place->events = POLLIN;
	resolve_format(&address, place->host);
	place->visitor = xmalloc(sizeof(Visitor));
	*place->visitor = (Visitor) {
		.channel = channel,
		.address = address,
		.serial = ++me.last_serial,
		.deadline_ms = clock_monotonic_ms() + CHANNEL_HANDSHAKE_MS,
	};
}

/* Returns a free place. */
static Place *
make_place(void)
{
	Place	   *victim = me.places;
	int			most = 0;

	for (Place *place = me.places; place < me.places + MAX_VISITORS; place++)
	{
		int			nsame = 0;

		if (place->visitor == NULL)
			return place;
		for (int i = 0; i < MAX_VISITORS; i++)
			nsame += strcmp(me.places[i].host, place->host) == 0;
		if (nsame > most ||
			(nsame == most && place->visitor->serial < victim->visitor->serial))
		{
			victim = place;
			most = nsame;
		}
	}
	dismiss(victim, "too many connections are in their handshake");
	return victim;
}

/*
 * Continue reading a hello without blocking.  A visitor with a valid hello
 * passes to admit.c.
 */
static void
read_hello(Place *place)
{
	Visitor    *visitor = place->visitor;
	WireFrame	frame;
	ConnResult	result = channel_read(visitor->channel, &frame);

	Assert(visitor != NULL);
	if (result == CONN_WANT_READ || result == CONN_WANT_WRITE)
		place->events = result == CONN_WANT_READ ? POLLIN : POLLOUT;
	else if (result == CONN_CLOSED)
		dismiss(place, NULL);	/* as a check of the port does */
	else if (result == CONN_FAILED)
		dismiss(place, visitor->channel->error);
	else if (!wire_get_hello(&frame, &visitor->hello))
		dismiss(place, "its hello is not valid");
	else
	{
		place->visitor = NULL;
		admit_visitor(visitor);
	}
}

static void
dismiss(Place *place, const char *reason)
{
	admit_dismiss(place->visitor, reason);
	place->visitor = NULL;
}
