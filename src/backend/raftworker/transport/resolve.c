/*
 * resolve.c
 *    Names and addresses of hosts, with a limit on the time.
 *
 * The resolver of the C library cannot be interrupted.  So each lookup runs in
 * a thread that shares no memory with the requester and replies through a
 * socket.  The requester can leave at its deadline, or when the server stops.
 */
#include "server.h"

/* system */
#include <arpa/inet.h>
#include <netdb.h>
#include <poll.h>
#include <pthread.h>
#include <unistd.h>

/* lib and utils */
#include "utils/mmgr.h"

/* this layer and below */
#include "resolve.h"
#include "task.h"

typedef struct Lookup
{
	char host[RESOLVE_NAME_BYTES]; /* empty: find the name of address */
	char port[8];
	HostAddress address;
	int reply_fd;
} Lookup;

static bool run_lookup(const Lookup *request, int64_t deadline_ms,
					   Resolved *found);
static void *look_up(void *arg);
static int add_addresses(const char *host, const char *port, int flags,
						 Resolved *found);

/*
 * Find the addresses of a host.  Blocks until the deadline at most;
 * found->error tells why a lookup failed.
 */
bool
resolve_host(const char *host, const char *port, int64_t deadline_ms,
			 Resolved *found)
{
	Lookup request = {0};

	memset(found, 0, sizeof(*found));
	/* as in net/listen.c, localhost does not depend on /etc/hosts */
	if (strcmp(host, "localhost") == 0)
	{
		(void) add_addresses("127.0.0.1", port, AI_NUMERICHOST, found);
		(void) add_addresses("::1", port, AI_NUMERICHOST, found);
	}
	else
		(void) add_addresses(host, port, AI_NUMERICHOST, found);
	if (found->naddresses > 0)
		return true;
	snprintf(request.host, sizeof(request.host), "%s", host);
	snprintf(request.port, sizeof(request.port), "%s", port);
	return run_lookup(&request, deadline_ms, found);
}

bool
resolve_address(const HostAddress *address, int64_t deadline_ms,
				Resolved *found)
{
	return run_lookup(&(Lookup) {.address = *address}, deadline_ms, found);
}

/*
 * Write an address without its port.  An IPv4 address that is mapped to IPv6
 * appears as IPv4.
 */
void
resolve_format(const HostAddress *address, char text[INET6_ADDRSTRLEN])
{
	const struct in6_addr *v6 = &address->v6.sin6_addr;

	if (address->any.sa_family == AF_INET)
		inet_ntop(AF_INET, &address->v4.sin_addr, text, INET6_ADDRSTRLEN);
	else if (address->any.sa_family != AF_INET6)
		strcpy(text, "unix");
	else if (IN6_IS_ADDR_V4MAPPED(v6))
		inet_ntop(AF_INET, &v6->s6_addr[12], text, INET6_ADDRSTRLEN);
	else
		inet_ntop(AF_INET6, v6, text, INET6_ADDRSTRLEN);
}

bool
resolve_is_local(const HostAddress *address)
{
	char text[INET6_ADDRSTRLEN];

	resolve_format(address, text);
	return address->any.sa_family == AF_UNIX || strncmp(text, "127.", 4) == 0 ||
		   strcmp(text, "::1") == 0;
}

/*
 * Run a lookup in a thread of its own, because the resolver takes no deadline.
 * The thread may outlive this call.
 */
static bool
run_lookup(const Lookup *request, int64_t deadline_ms, Resolved *found)
{
	Lookup *copy;
	pthread_t thread;
	int fds[2];

	found->error = EAI_AGAIN;
	if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, fds) != 0)
		return false;
	copy = xmalloc(sizeof(*copy));
	*copy = *request;
	copy->reply_fd = fds[1];
	if (pthread_create(&thread, NULL, look_up, copy) != 0)
	{
		close(fds[1]);
		free(copy);
	}
	else if (task_wait(fds[0], POLLIN, deadline_ms))
		(void) recv(fds[0], found, sizeof(*found), 0);
	close(fds[0]);
	return found->error == 0;
}

/* Thread: one for each lookup.  Frees arg. */
static void *
look_up(void *arg)
{
	Lookup *lookup = arg;
	Resolved found = {0};

	pthread_detach(pthread_self());
	if (lookup->host[0] != '\0')
		found.error = add_addresses(lookup->host, lookup->port, 0, &found);
	else
		found.error =
			getnameinfo(&lookup->address.any, sizeof(lookup->address),
						found.name, sizeof(found.name), NULL, 0, NI_NAMEREQD);
	(void) send(lookup->reply_fd, &found, sizeof(found), MSG_NOSIGNAL);
	close(lookup->reply_fd);
	free(lookup);
	return NULL;
}

/* Returns the result of getaddrinfo(). */
static int
add_addresses(const char *host, const char *port, int flags, Resolved *found)
{
	struct addrinfo hints = {
		.ai_flags = flags | AI_NUMERICSERV,
		.ai_socktype = SOCK_STREAM,
	};
	struct addrinfo *first;
	int rc = getaddrinfo(host, port, &hints, &first);

	if (rc != 0)
		return rc;
	for (struct addrinfo *ai = first;
		 ai != NULL && found->naddresses < RESOLVE_MAX_ADDRESSES;
		 ai = ai->ai_next)
	{
		Assert(ai->ai_addrlen <= sizeof(HostAddress));
		memcpy(&found->addresses[found->naddresses++], ai->ai_addr,
			   ai->ai_addrlen);
	}
	freeaddrinfo(first);
	return 0;
}
