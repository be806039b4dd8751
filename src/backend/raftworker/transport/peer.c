/*
 * peer.c
 *    Starts and stops the transport, and decides where a member may listen.
 *
 * A process that passes for a member can read and change all data.  So a member
 * with peers listens without checking certificates only where other hosts
 * cannot reach it, unless peer_allow_unauthenticated is set.
 *
 * A member that is alone admits no connection, so it may listen anywhere.  It
 * listens to notice members that take it for a part of their cluster.
 */
#include "server.h"

/* lib and utils */
#include "lib/errtext.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "acceptor.h"
#include "admit.h"
#include "dial.h"
#include "links.h"
#include "peererror.h"
#include "peertls.h"
#include "storage/ipc/raftstatus.h"
#include "task.h"

/* of initial_advertise_peer_urls */
#define DEFAULT_URL "http://localhost:2380"

static Listener listeners[ACCEPTOR_MAX_LISTENERS];
static int nlisteners; /* above 0: the acceptor runs */

static bool start_listening(bool has_peers, char *error, size_t error_size);
static bool check_listeners(const Listener *list, int n, bool has_peers,
							char *error, size_t error_size);
static void warn_of_risks(const Listener *list, int n);
static bool authenticates(const Listener *listener);
static bool is_local(const Listener *listener);
static const char *listen_urls(void);

void
peer_init(uint64_t cluster_id, uint64_t own_id, const PeerOps *ops)
{
	Assert(own_id != 0 && nlisteners == 0);
	task_init();
	peertls_take_settings();
	admit_init(cluster_id, own_id, ops);
	links_init(cluster_id, own_id, ops);
}

/*
 * Start listening and, with has_peers, dialling.  May be called again when the
 * first peer is added.  A member that is alone only logs a failure to listen.
 */
bool
peer_start(bool has_peers, char *error, size_t error_size)
{
	PeerStatus *status = &raftstatus_get()->peers;

	if (status->has_peers)
		return true;
	if (!has_peers)
	{
		if (nlisteners == 0 && guc_listen_peer_urls[0] != '\0' &&
			!start_listening(false, error, error_size))
			peererror_report(PEERERROR_UNREACHABLE, NULL,
							 "this member cannot accept other members", error);
		return true;
	}
	if (nlisteners == 0 ?
			!start_listening(true, error, error_size) :
			!check_listeners(listeners, nlisteners, true, error, error_size))
		return false;
	warn_of_risks(listeners, nlisteners);
	status->has_peers = true;
	admit_open();
	links_start();
	return true;
}

void
peer_stop(void)
{
	task_stop_all();
	listen_close(listeners, nlisteners);
	nlisteners = 0;
	links_stop();
	peertls_forget();
	raftstatus_get()->peers.has_peers = false;
}

/* Accept calls from these members, but neither accept nor dial streams. */
bool
peer_start_calls(const PeerAddress *members, uint32_t nmembers, char *error,
				 size_t error_size)
{
	admit_set_members(members, nmembers);
	raftstatus_get()->peers.has_peers = true;
	return start_listening(true, error, error_size);
}

/* Close the peer port again.  This process can still call other members. */
void
peer_stop_calls(void)
{
	peer_stop();
	task_init();
}

/*
 * The acceptor reads the files, and each stream checks itself at its next tick.
 */
void
peer_reload(void)
{
	peertls_take_settings();
}

/*
 * Check the peer settings, their files and the listen URLs, without starting
 * the transport.
 */
bool
peer_check(bool has_peers, char *error, size_t error_size)
{
	Listener probes[ACCEPTOR_MAX_LISTENERS];
	int n;
	bool is_good;

	peertls_take_settings();
	if (!peertls_load(error, error_size))
		return false;
	n = listen_probe(listen_urls(), LISTENER_FOR_ALL, probes, lengthof(probes),
					 error, error_size);
	is_good =
		n >= 0 && check_listeners(probes, n, has_peers, error, error_size);
	if (is_good && has_peers)
		warn_of_risks(probes, n);
	listen_close(probes, n);
	return is_good;
}

bool
peer_check_reload(char *error, size_t error_size)
{
	const PeerStatus *status = &raftstatus_get()->peers;
	PeerRules in_force = {
		.has_tls = status->has_tls,
		.has_ca = status->has_ca,
		.trusts_system = status->trusts_system,
	};

	peertls_take_settings();
	return peertls_load(error, error_size) &&
		   peertls_may_follow(in_force, peertls_rules(), error, error_size);
}

/* Load the credentials, open the listeners and start the acceptor. */
static bool
start_listening(bool has_peers, char *error, size_t error_size)
{
	int n;

	Assert(nlisteners == 0);
	if (!peertls_load(error, error_size))
		return false;
	n = listen_open(listen_urls(), LISTENER_FOR_ALL, listeners,
					lengthof(listeners), error, error_size);
	if (n < 0)
		return false;
	if (!check_listeners(listeners, n, has_peers, error, error_size))
		goto fail;
	/* else a member that dials at once would hear that this one is alone */
	if (has_peers)
		admit_open();
	if (!acceptor_start(listeners, n))
		elog_fatal("could not start the thread that accepts members");
	nlisteners = n;
	for (int i = 0; i < n; i++)
		elog_info("accepting members on %s (%s)", listeners[i].url,
				  listeners[i].address);
	return true;

fail:
	listen_close(listeners, n);
	return false;
}

/*
 * Refuse TLS without a certificate.  With has_peers, also refuse a listener
 * that would admit other hosts unauthenticated, unless the settings allow that.
 */
static bool
check_listeners(const Listener *list, int n, bool has_peers, char *error,
				size_t error_size)
{
	PeerRules rules = peertls_rules();

	Assert(n >= 0 && n <= ACCEPTOR_MAX_LISTENERS);
	for (const Listener *listener = list; listener < list + n; listener++)
	{
		if (listener->is_tls && !rules.has_tls)
			return errtext_fail(
				error, error_size,
				"peer URL %s requires peer_cert_file and peer_key_file, or peer_auto_tls",
				listener->url);
		if (has_peers && !authenticates(listener) && !is_local(listener) &&
			!rules.allows_unauthenticated)
		{
			snprintf(
				error, error_size,
				"members on %s would not be authenticated, so any host could read and change all data; use https with peer_cert_file, peer_key_file and peer_trusted_ca_file, or set peer_allow_unauthenticated",
				listener->url);
			return false;
		}
	}
	return true;
}

static void
warn_of_risks(const Listener *list, int n)
{
	HostAddress source;

	if (guc_set_member_localaddr && !dial_find_source(AF_INET, &source) &&
		!dial_find_source(AF_INET6, &source))
		elog_warning(
			"set_member_localaddr has no effect, because initial_advertise_peer_urls has no IP address other than loopback");
	for (int i = 0; i < n; i++)
	{
		/* one URL may have several addresses */
		if (authenticates(&list[i]) ||
			(i > 0 && strcmp(list[i].url, list[i - 1].url) == 0))
			continue;
		elog_write(
			LOG_LEVEL_WARNING,
			"Any process that can reach this address can read and modify all data.",
			"Use https with peer_cert_file, peer_key_file and peer_trusted_ca_file.",
			"members on %s are not authenticated", list[i].url);
	}
	peertls_warn();
}

static bool
authenticates(const Listener *listener)
{
	return listener->is_tls && !listener->is_plain_too &&
		   peertls_rules().has_ca;
}

/*
 * Judged by the address that the socket is bound to, not by the name in the
 * URL.
 */
static bool
is_local(const Listener *listener)
{
	HostAddress address = {0};
	socklen_t len = sizeof(address);

	return getsockname(listener->fd, &address.any, &len) == 0 &&
		   resolve_is_local(&address);
}

/*
 * Operators leave the initial_* settings out after the first start.  The
 * default URL would then open a port without TLS, which no member dials.
 */
static const char *
listen_urls(void)
{
	if (guc_listen_peer_urls[0] != '\0')
		return guc_listen_peer_urls;
	if (strcmp(guc_initial_advertise_peer_urls, DEFAULT_URL) == 0 &&
		links_own_urls()[0] != '\0')
		return links_own_urls();
	return guc_initial_advertise_peer_urls;
}
