/*
 * dial.c
 *    From a list of URLs to a connection whose hello was accepted.
 *
 * Streams and calls both begin here.  Names are looked up for each attempt,
 * because a member may come back at another address.
 *
 * Only settings that cannot change are read here, so any thread may dial.
 */
#include "server.h"

/* system */
#include <netdb.h>
#include <poll.h>
#include <unistd.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/guc.h"

/* this layer and below */
#include "binding.h"
#include "common/dataformat.h"
#include "dial.h"
#include "net/listen.h"
#include "peertls.h"
#include "raftworker/transport/peer.h"
#include "resolve.h"
#include "state/membership/urls.h"
#include "task.h"

/* how often a dial without a reply looks at Dial.is_urgent */
#define URGENT_POLL_MS 50

static _Atomic uint16_t oldest_format = DATA_FORMAT_OLDEST;

static PeerConn *try_url(Dial *dial, const ListenUrl *url);
static PeerConn *try_address(Dial *dial, const ListenUrl *url,
							 const HostAddress *address);
static int open_socket(const HostAddress *address, const HostAddress *source,
					   int timeout_ms);
static bool wait_first_byte(const Dial *dial, PeerConn *peerconn);
static bool say_hello(Dial *dial, const ListenUrl *url, PeerConn *peerconn);
static void note_failure(Dial *dial, const char *url, PeerErrorKind error_kind,
						 const char *reason);

void
peer_set_format(uint32_t format)
{
	Assert(dataformat_is_supported(format));
	oldest_format = (uint16_t) format;
}

uint16_t
dial_oldest_format(void)
{
	return oldest_format;
}

/*
 * Try the URLs in their order.  Blocks.  Returns NULL with dial->reason set if
 * none accepts the hello.
 */
PeerConn *
dial_run(Dial *dial)
{
	PeerConn *peerconn = NULL;
	const char *next = dial->urls;

	dial->hello.oldest_format = dial_oldest_format();
	dial->hello.newest_format = dataformat_newest();
	dial->reason[0] = '\0';
	while (peerconn == NULL && *next != '\0')
	{
		size_t len = strcspn(next, ",");
		ListenUrl url;

		if (listen_parse_url(next, len, LISTENER_FOR_ALL, &url))
			peerconn = try_url(dial, &url);
		next += len + (next[len] == ',');
	}
	if (peerconn == NULL)
		note_failure(dial, dial->urls, PEERERROR_UNREACHABLE,
					 "there is no valid URL");
	return peerconn;
}

bool
dial_find_source(int family, HostAddress *source)
{
	Bytes urls = bytes_from_cstr(guc_initial_advertise_peer_urls);
	Bytes item;

	while (guc_set_member_localaddr && urls_next(&urls, &item))
	{
		ListenUrl url;
		Resolved found;
		char text[INET6_ADDRSTRLEN];

		if (!listen_parse_url((const char *) item.data, item.len,
							  LISTENER_FOR_ALL, &url) ||
			!resolve_numeric(url.host, "0", &found))
			continue;
		*source = found.addresses[0];
		resolve_format(source, text);
		if (source->any.sa_family == family && !resolve_is_local(source) &&
			strcmp(text, "0.0.0.0") != 0 && strcmp(text, "::") != 0)
			return true;
	}
	return false;
}

/* Try each address of one URL.  Returns NULL if all fail. */
static PeerConn *
try_url(Dial *dial, const ListenUrl *url)
{
	PeerConn *peerconn = NULL;
	Resolved found;

	if (url->is_unix)
	{
		HostAddress address = {.local.sun_family = AF_UNIX};

		if (strlen(url->path) >= sizeof(address.local.sun_path))
			return NULL;
		strcpy(address.local.sun_path, url->path);
		return try_address(dial, url, &address);
	}
	if (!resolve_host(url->host, url->port,
					  clock_monotonic_ms() + dial->handshake_ms, &found))
	{
		note_failure(dial, url->text, PEERERROR_UNREACHABLE,
					 gai_strerror(found.error));
		return NULL;
	}
	for (uint32_t i = 0; i < found.naddresses && peerconn == NULL; i++)
		peerconn = try_address(dial, url, &found.addresses[i]);
	return peerconn;
}

/*
 * Connect and say hello.  A member on another host must be authenticated,
 * unless peer_allow_unauthenticated is set.
 */
static PeerConn *
try_address(Dial *dial, const ListenUrl *url, const HostAddress *address)
{
	PeerRules rules = peertls_rules();
	HostAddress source;
	bool has_source = dial_find_source(address->any.sa_family, &source);
	PeerConn *peerconn;
	int fd;

	if (!(url->is_tls && rules.has_ca) && !resolve_is_local(address) &&
		!rules.allows_unauthenticated)
	{
		note_failure(
			dial, url->text, PEERERROR_HANDSHAKE,
			"the member would not be authenticated; use https with peer_trusted_ca_file, or set peer_allow_unauthenticated");
		return NULL;
	}
	fd = open_socket(address, has_source ? &source : NULL, dial->connect_ms);
	if (fd < 0)
	{
		/* only a connection that was established can be reset */
		note_failure(
			dial, url->text,
			errno == ECONNRESET ? PEERERROR_HANDSHAKE : PEERERROR_UNREACHABLE,
			has_source && errno == EADDRNOTAVAIL ?
				"set_member_localaddr is on, but no interface has the advertised address" :
				strerror(errno));
		return NULL;
	}
	peerconn = peerconn_create(fd, url->is_tls, TLS_DIALS_PEERS);
	if (peerconn == NULL)
	{
		note_failure(
			dial, url->text, PEERERROR_HANDSHAKE,
			"TLS requires peer_cert_file and peer_key_file, or peer_auto_tls");
		return NULL;
	}
	if (url->is_tls && !url->is_unix)
		conn_expect_host(peerconn->conn, url->host);
	if (say_hello(dial, url, peerconn))
		return peerconn;
	peerconn_destroy(peerconn);
	return NULL;
}

/* A connected socket, or -1 with errno set.  source may be NULL. */
static int
open_socket(const HostAddress *address, const HostAddress *source,
			int timeout_ms)
{
	int fd = socket(address->any.sa_family,
					SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	const int on = 1;
	int error = 0;
	socklen_t len = sizeof(error);

	if (fd < 0)
		return -1;
	/* the kernel may choose the port on which a stopped member will listen */
	(void) setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on));
	/* connect() chooses the port, because it knows the destination */
	if (source != NULL)
		(void) setsockopt(fd, IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, &on,
						  sizeof(on));
	if (source != NULL && bind(fd, &source->any, sizeof(source->v6)) != 0)
		error = errno;
	else if (connect(fd, &address->any,
					 address->any.sa_family == AF_UNIX ?
						 sizeof(address->local) :
						 sizeof(address->v6)) != 0 &&
			 (errno != EINPROGRESS ||
			  !task_wait(fd, POLLOUT, clock_monotonic_ms() + timeout_ms) ||
			  getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &len) != 0))
		error = errno;
	if (error == 0)
		return fd;
	close(fd);
	errno = error;
	return -1;
}

/*
 * Send the hello and wait for the reply.  Returns true if the other member
 * accepts it.
 */
static bool
say_hello(Dial *dial, const ListenUrl *url, PeerConn *peerconn)
{
	int64_t deadline_ms = clock_monotonic_ms() + dial->handshake_ms;
	WireFrame frame;
	WireReply reply;
	char reason[sizeof(dial->reason)];

	wire_put_hello(&peerconn->out, &dial->hello);
	if (!wait_first_byte(dial, peerconn) ||
		!peerconn_flush_until(peerconn, deadline_ms) ||
		!peerconn_read_until(peerconn, &frame, deadline_ms) ||
		!peerconn_is_still_trusted(peerconn))
	{
		note_failure(dial, url->text, PEERERROR_HANDSHAKE, peerconn->error);
		return false;
	}
	/* TLS has compared the host, which several members may share */
	if (binding_has_peer_uri(peerconn->conn) &&
		!binding_names_member(peerconn->conn, url->text))
	{
		note_failure(dial, url->text, PEERERROR_HANDSHAKE,
					 "the certificate presented is for a different peer URL");
		return false;
	}
	if (!wire_get_reply(&frame, &reply))
	{
		note_failure(dial, url->text, PEERERROR_HANDSHAKE,
					 "the reply is not valid");
		return false;
	}
	if (reply.result == WIRE_ACCEPTED)
		return true;
	if (dial->error_kind != PEERERROR_WAS_REFUSED)
		dial->reply = reply;
	peererror_explain(&dial->hello, &reply, reason, sizeof(reason));
	note_failure(dial, url->text, PEERERROR_WAS_REFUSED, reason);
	return false;
}

/*
 * Begin to send, and wait until the other side sends something.  False with the
 * connection's error set.  A TCP proxy accepts a connection while its member is
 * down, and may never pass it on.  So this step has a shorter limit than the
 * rest of the handshake, in which the other member may have to wait for DNS.
 */
static bool
wait_first_byte(const Dial *dial, PeerConn *peerconn)
{
	int64_t start_ms = clock_monotonic_ms();
	int64_t waited_ms = dial->connect_ms;
	ConnResult result = peerconn_flush(peerconn);

	if (result == CONN_FAILED || result == CONN_CLOSED)
		return false;
	if (dial->silence_ms == 0 ||
		result != (conn_is_tls(peerconn->conn) ? CONN_WANT_READ : CONN_OK))
		return true;
	while (!task_wait(conn_fd(peerconn->conn), POLLIN, start_ms + waited_ms) &&
		   errno == ETIMEDOUT)
	{
		if (*dial->is_urgent || waited_ms >= dial->silence_ms)
			return peerconn_fail(peerconn,
								 "the other side did not reply in time");
		waited_ms += URGENT_POLL_MS;
	}
	return true;
}

/* Keeps the first of the failures that came furthest. */
static void
note_failure(Dial *dial, const char *url, PeerErrorKind error_kind,
			 const char *reason)
{
	if (dial->reason[0] != '\0' && error_kind <= dial->error_kind)
		return;
	dial->error_kind = error_kind;
	snprintf(dial->url, sizeof(dial->url), "%.255s", url);
	snprintf(dial->reason, sizeof(dial->reason), "%s", reason);
}
