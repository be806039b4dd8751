/*
 * listen.c
 *    Listening sockets from a list of URLs.
 *
 * Mistakes in an address are found here, at start.  The message has the URL as
 * the administrator wrote it.  If one URL of a list fails, the listeners of the
 * earlier ones are closed again.
 *
 * A server that was killed leaves the file of its Unix socket behind.  The
 * file is removed if no process accepts connections on it.  Two servers that
 * start at the same time cannot both remove it, because each has locked the
 * data directory before.
 */
#include "server.h"

/* system */
#include <arpa/inet.h>
#include <fcntl.h>
#include <netdb.h>
#include <netinet/in.h>
#include <stdarg.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

/* lib and utils */
#include "lib/url.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "net/listen.h"

#define BACKLOG_DEFAULT 4096
/* most addresses that a list may have in listen_check() */
#define MAX_ADDRESSES 64
/* how often to look for a port that is free on both addresses of localhost */
#define SAME_PORT_TRIES 20

/* the state of one call of listen_open() */
typedef struct ListenJob
{
	ListenerUse use;
	Listener *listeners;
	int max;
	int n;
	char *error;
	size_t error_size;
} ListenJob;

static bool read_url(ListenJob *job, const char *text, size_t len,
					 ListenUrl *url);
static bool is_scheme_for(ListenerUse use, const Url *url);
static bool complain_of_syntax(ListenJob *job, const ListenUrl *url,
							   UrlError error, bool has_brackets);
static bool open_tcp(ListenJob *job, const ListenUrl *url);
static bool open_addresses(ListenJob *job, const ListenUrl *url,
						   struct addrinfo *first);
static bool open_address(ListenJob *job, const ListenUrl *url,
						 const struct addrinfo *ai, int port);
static bool open_localhost_any_port(ListenJob *job, const ListenUrl *url,
									struct addrinfo *first);
static bool open_unix(ListenJob *job, const ListenUrl *url);
static bool unix_file_is_stale(ListenJob *job, const ListenUrl *url,
							   const struct sockaddr_un *addr);
static bool start_listening(ListenJob *job, const ListenUrl *url, int fd,
							const char *address);
static bool join_listener(ListenJob *job, const ListenUrl *url,
						  const char *address);
static socklen_t address_to_bind(const struct addrinfo *ai,
								 struct sockaddr_storage *addr);
static bool has_dual_stack(void);
static void set_port(struct sockaddr_storage *addr, int port);
static int get_port(const struct sockaddr_storage *addr);
static void format_address(char *out, size_t size, const struct sockaddr *addr,
						   socklen_t len);
static bool is_loopback(const char *address);
static bool cannot_listen(ListenJob *job, const ListenUrl *url,
						  const char *address, int error);
static bool complain(ListenJob *job, const char *fmt, ...)
	__attribute__((format(printf, 2, 3)));

/* After a failure, none of the listeners of this list stays open. */
int
listen_open(const char *urls, ListenerUse use, Listener *listeners, int max,
			char *error, size_t error_size)
{
	ListenJob job = {use, listeners, max, 0, error, error_size};
	const char *pos = urls;

	Assert(max > 0 && error_size > 0);
	for (;;)
	{
		const char *comma = strchrnul(pos, ',');
		ListenUrl url;
		bool is_open;

		if (!read_url(&job, pos, (size_t) (comma - pos), &url))
			goto fail;
		is_open = url.is_unix ? open_unix(&job, &url) : open_tcp(&job, &url);
		if (!is_open)
			goto fail;
		if (*comma == '\0')
			return job.n;
		pos = comma + 1;
	}

fail:
	listen_close(listeners, job.n);
	return -1;
}

bool
listen_check(const char *urls, ListenerUse use, char *error, size_t error_size)
{
	Listener found[MAX_ADDRESSES];
	int n = listen_probe(urls, use, found, MAX_ADDRESSES, error, error_size);

	listen_close(found, n);
	return n >= 0;
}

int
listen_probe(const char *urls, ListenerUse use, Listener *listeners, int max,
			 char *error, size_t error_size)
{
	ListenJob job = {use, listeners, max, 0, error, error_size};

	while (*urls != '\0')
	{
		const char *comma = strchrnul(urls, ',');
		ListenUrl url;
		bool is_good = read_url(&job, urls, (size_t) (comma - urls), &url);

		/* any port that is free */
		strcpy(url.port, "0");
		if (!is_good || (!url.is_unix && !open_tcp(&job, &url)))
		{
			listen_close(listeners, job.n);
			return -1;
		}
		urls = *comma == '\0' ? comma : comma + 1;
	}
	return job.n;
}

bool
listen_parse_url(const char *text, size_t len, ListenerUse use, ListenUrl *url)
{
	char unused[1];
	ListenJob job = {.use = use, .error = unused, .error_size = sizeof(unused)};

	return read_url(&job, text, len, url);
}

bool
listen_is_loopback(const Listener *listener)
{
	return listener->unix_path[0] == '\0' && is_loopback(listener->address);
}

void
listen_close(Listener *listeners, int n)
{
	for (int i = 0; i < n; i++)
	{
		Listener *listener = &listeners[i];

		if (listener->fd < 0)
			continue;
		if (listener->unix_path[0] != '\0' && listener->owner == getpid())
			unlink(listener->unix_path);
		close(listener->fd);
		listener->fd = -1;
	}
}

char *
listen_fill_in_ports(const char *urls, const Listener *listeners, int n)
{
	/* ":0" grows to ":65535" */
	char *filled = xmalloc(strlen(urls) * 3 + 1);
	char *end = filled;
	int port = 0;

	for (int i = 0; i < n && port == 0; i++)
	{
		if (listeners[i].unix_path[0] == '\0')
			port = atoi(strrchr(listeners[i].address, ':') + 1);
	}
	while (*urls != '\0')
	{
		const char *url = urls;

		urls = strchrnul(url, ',');
		if (strncmp(url, "http", 4) == 0 && memcmp(urls - 2, ":0", 2) == 0)
			end += sprintf(end, "%.*s:%d", (int) (urls - url) - 2, url, port);
		else
			end += sprintf(end, "%.*s", (int) (urls - url), url);
		if (*urls == ',')
			*end++ = *urls++;
	}
	*end = '\0';
	return filled;
}

/* Blanks around the URL are ignored. */
static bool
read_url(ListenJob *job, const char *text, size_t len, ListenUrl *url)
{
	Url parts;
	UrlError error;

	while (len > 0 && *text == ' ')
	{
		text++;
		len--;
	}
	while (len > 0 && text[len - 1] == ' ')
		len--;
	if (len == 0)
		return complain(
			job, "the list of listen URLs is empty or has an empty part");
	if (len >= sizeof(url->text))
		return complain(job, "listen URL \"%.60s...\" is too long", text);
	memset(url, 0, sizeof(*url));
	memcpy(url->text, text, len);
	error = url_parse(bytes_from_cstr(url->text), &parts);
	if (error == URL_NO_SCHEME || error == URL_UNKNOWN_SCHEME ||
		!is_scheme_for(job->use, &parts))
		return complain(job, "listen URL \"%s\" must begin with %s", url->text,
						job->use == LISTENER_FOR_CONSOLE ?
							"postgresql://, postgresqls:// or unix://" :
						job->use == LISTENER_FOR_WEB ?
							"http:// or https://" :
							"http://, https://, unix:// or unixs://");
	if (parts.tail.len > 0 && !bytes_equal(parts.tail, BYTES_LITERAL("/")))
		return complain(job, "listen URL \"%s\" must not have a path",
						url->text);
	if (error != URL_OK)
		return complain_of_syntax(job, url, error, parts.has_brackets);

	url->is_tls = parts.is_tls;
	url->is_unix = parts.is_unix;
	if (url->is_unix)
	{
		url->path = (const char *) parts.rest.data;
		return true;
	}
	/* getaddrinfo() takes a zone in the form fe80::1%eth0 */
	memcpy(url->host, parts.host.data, parts.host.len);
	if (parts.zone.len > 0)
	{
		url->host[parts.host.len] = '%';
		memcpy(url->host + parts.host.len + 1, parts.zone.data, parts.zone.len);
	}
	snprintf(url->port, sizeof(url->port), "%u", (unsigned) parts.port);
	return true;
}

static bool
is_scheme_for(ListenerUse use, const Url *url)
{
	if (use == LISTENER_FOR_CONSOLE)
		return url->is_postgresql || (url->is_unix && !url->is_tls);
	return !url->is_postgresql && !(use == LISTENER_FOR_WEB && url->is_unix);
}

/* Report an error in the part of a URL that follows its scheme. */
static bool
complain_of_syntax(ListenJob *job, const ListenUrl *url, UrlError error,
				   bool has_brackets)
{
	if (error == URL_NO_SOCKET)
		return complain(job, "listen URL \"%s\" has no path", url->text);
	if (error == URL_NO_HOST)
		return complain(
			job,
			"listen URL \"%s\" has no host; use 0.0.0.0 or [::] for all addresses",
			url->text);
	if (error == URL_BAD_PORT)
		return complain(
			job, "listen URL \"%s\": the port must be a number from 0 to 65535",
			url->text);
	if (has_brackets)
		return complain(job,
						"listen URL \"%s\" must be SCHEME://[ADDRESS]:PORT",
						url->text);
	if (error == URL_NO_PORT)
		return complain(job, "listen URL \"%s\" has no port", url->text);
	return complain(job,
					"listen URL \"%s\": an IPv6 address must be in brackets",
					url->text);
}

/* Resolve the host, and open a listener for each of its addresses. */
static bool
open_tcp(ListenJob *job, const ListenUrl *url)
{
	struct addrinfo hints = {
		.ai_flags = AI_PASSIVE | AI_NUMERICSERV,
		.ai_family = AF_UNSPEC,
		.ai_socktype = SOCK_STREAM,
	};
	struct addrinfo *found = NULL;
	bool is_open;
	int rc;

	/* localhost does not depend on /etc/hosts */
	if (strcmp(url->host, "localhost") == 0)
	{
		struct addrinfo *v6 = NULL;

		hints.ai_flags |= AI_NUMERICHOST;
		rc = getaddrinfo("127.0.0.1", url->port, &hints, &found);
		if (rc == 0 && getaddrinfo("::1", url->port, &hints, &v6) == 0)
			found->ai_next = v6;
	}
	else
		rc = getaddrinfo(url->host, url->port, &hints, &found);
	if (rc != 0)
		return complain(job, "could not listen on %s: %s", url->text,
						rc == EAI_SYSTEM ? strerror(errno) : gai_strerror(rc));
	is_open = open_addresses(job, url, found);
	freeaddrinfo(found);
	return is_open;
}

static bool
open_addresses(ListenJob *job, const ListenUrl *url, struct addrinfo *first)
{
	if (first->ai_next != NULL && strcmp(url->port, "0") == 0)
		return open_localhost_any_port(job, url, first);
	for (struct addrinfo *ai = first; ai != NULL; ai = ai->ai_next)
		if (!open_address(job, url, ai, -1))
			return false;
	return true;
}

/*
 * Port 0 for a name with several addresses: the kernel chooses a port for the
 * first address, and the others use the same one.  So clients need only one
 * port.
 */
static bool
open_localhost_any_port(ListenJob *job, const ListenUrl *url,
						struct addrinfo *first)
{
	int before = job->n;

	for (int try = 0; try < SAME_PORT_TRIES; try++)
	{
		struct sockaddr_storage bound;
		socklen_t len = sizeof(bound);
		struct addrinfo *ai;

		if (!open_address(job, url, first, 0))
			return false;
		if (getsockname(job->listeners[before].fd, (struct sockaddr *) &bound,
						&len) < 0)
			return cannot_listen(job, url, url->host, errno);
		for (ai = first->ai_next; ai != NULL; ai = ai->ai_next)
			if (!open_address(job, url, ai, get_port(&bound)))
				break;
		if (ai == NULL)
			return true;
		listen_close(job->listeners + before, job->n - before);
		job->n = before;
	}
	return false;
}

/* port is -1 to use the one in ai. */
static bool
open_address(ListenJob *job, const ListenUrl *url, const struct addrinfo *ai,
			 int port)
{
	struct sockaddr_storage addr;
	socklen_t len = address_to_bind(ai, &addr);
	char text[256];
	const int on = 1;
	int v6only;
	int fd;

	if (port >= 0)
		set_port(&addr, port);
	format_address(text, sizeof(text), (struct sockaddr *) &addr, len);
	if (job->use == LISTENER_FOR_WEB && !url->is_tls && !is_loopback(text))
		return complain(
			job,
			"could not listen on %s: passwords would cross the network in clear text; use https://, or a loopback address",
			url->text);
	if (join_listener(job, url, text))
		return true;

	fd = socket(addr.ss_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (fd < 0)
	{
		/* without IPv6 in the kernel, localhost has only its IPv4 address */
		if (ai->ai_family == AF_INET6 && strcmp(url->host, "localhost") == 0)
			return true;
		return cannot_listen(job, url, text, errno);
	}
	setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on));
	if (addr.ss_family == AF_INET6)
	{
		v6only = !IN6_IS_ADDR_UNSPECIFIED(
			&((struct sockaddr_in6 *) &addr)->sin6_addr);
		setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &v6only, sizeof(v6only));
	}
	if (bind(fd, (struct sockaddr *) &addr, len) < 0)
	{
		int error = errno;

		close(fd);
		if (error == EADDRNOTAVAIL && ai->ai_family == AF_INET6 &&
			strcmp(url->host, "localhost") == 0)
			return true;
		return cannot_listen(job, url, text, error);
	}
	return start_listening(job, url, fd, text);
}

/*
 * Listen on a Unix socket that only the server's user can open.  A stale socket
 * file is replaced.
 */
static bool
open_unix(ListenJob *job, const ListenUrl *url)
{
	struct sockaddr_un addr = {.sun_family = AF_UNIX};
	mode_t old_umask;
	int fd;
	int rc;
	int error;

	if (strlen(url->path) >= sizeof(addr.sun_path))
		return complain(
			job, "could not listen on %s: the path is longer than %zu bytes",
			url->text, sizeof(addr.sun_path) - 1);
	strcpy(addr.sun_path, url->path);
	if (join_listener(job, url, url->path))
		return true;

	fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (fd < 0)
		return cannot_listen(job, url, url->path, errno);

	/*
	 * umask sets the mode at creation, so that other users can never connect
	 */
	old_umask = umask(0177);
	rc = bind(fd, (struct sockaddr *) &addr, sizeof(addr));
	error = errno;
	if (rc < 0 && error == EADDRINUSE)
	{
		if (!unix_file_is_stale(job, url, &addr))
		{
			umask(old_umask);
			close(fd);
			return false;
		}
		unlink(addr.sun_path);
		rc = bind(fd, (struct sockaddr *) &addr, sizeof(addr));
		error = errno;
	}
	umask(old_umask);
	if (rc < 0)
	{
		close(fd);
		return cannot_listen(job, url, url->path, error);
	}
	if (!start_listening(job, url, fd, url->path))
	{
		unlink(addr.sun_path);
		return false;
	}
	strcpy(job->listeners[job->n - 1].unix_path, addr.sun_path);
	return true;
}

/*
 * Is the file left over from a dead server?  If a process accepts connections
 * there, or the file is no socket, returns false with the error set.
 */
static bool
unix_file_is_stale(ListenJob *job, const ListenUrl *url,
				   const struct sockaddr_un *addr)
{
	struct stat st;
	int fd;
	int rc;
	int error;

	if (lstat(addr->sun_path, &st) < 0)
		return errno == ENOENT || cannot_listen(job, url, url->path, errno);
	if (!S_ISSOCK(st.st_mode))
		return complain(
			job,
			"could not listen on %s: a file with that name exists and is not a socket; remove it or choose another path",
			url->text);
	fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (fd < 0)
		return cannot_listen(job, url, url->path, errno);
	rc = connect(fd, (const struct sockaddr *) addr, sizeof(*addr));
	error = errno;
	close(fd);
	/* EAGAIN means that a process listens there and its queue is full */
	if (rc < 0 && (error == ECONNREFUSED || error == ENOENT))
		return true;
	return cannot_listen(job, url, url->path, EADDRINUSE);
}

/* Takes over fd, which is closed on failure. */
static bool
start_listening(ListenJob *job, const ListenUrl *url, int fd,
				const char *address)
{
	struct sockaddr_storage bound;
	socklen_t len = sizeof(bound);
	Listener *listener;
	FILE *file = fopen("/proc/sys/net/core/somaxconn", "re");
	int backlog = BACKLOG_DEFAULT;

	Assert(fd >= 0);
	if (file != NULL)
	{
		if (fscanf(file, "%d", &backlog) != 1 || backlog <= 0)
			backlog = BACKLOG_DEFAULT;
		fclose(file);
	}
	if (listen(fd, backlog) < 0 ||
		getsockname(fd, (struct sockaddr *) &bound, &len) < 0)
	{
		int error = errno;

		close(fd);
		return cannot_listen(job, url, address, error);
	}
	if (job->n >= job->max)
	{
		close(fd);
		return complain(
			job,
			"could not listen on %s: there are more than %d addresses in the list",
			url->text, job->max);
	}
	listener = &job->listeners[job->n++];
	memset(listener, 0, sizeof(*listener));
	listener->fd = fd;
	listener->is_tls = url->is_tls;
	listener->use = job->use;
	listener->owner = getpid();
	snprintf(listener->url, sizeof(listener->url), "%s", url->text);
	snprintf(listener->host, sizeof(listener->host), "%s", url->host);
	if (url->is_unix)
		snprintf(listener->address, sizeof(listener->address), "%s", address);
	else
		format_address(listener->address, sizeof(listener->address),
					   (struct sockaddr *) &bound, len);
	return true;
}

/*
 * If an earlier URL has the same address, let its listener serve this URL too.
 */
static bool
join_listener(ListenJob *job, const ListenUrl *url, const char *address)
{
	for (int i = 0; i < job->n; i++)
	{
		Listener *listener = &job->listeners[i];

		if (strcmp(listener->address, address) != 0)
			continue;
		listener->is_plain_too |= listener->is_tls != url->is_tls;
		listener->is_tls |= url->is_tls;
		return true;
	}
	return false;
}

/*
 * Copy an address for bind(), and return its length.  As in Go, 0.0.0.0 and ::
 * both mean all addresses of the families that the kernel has, and an IPv4
 * address in IPv6 form means that IPv4 address.
 */
static socklen_t
address_to_bind(const struct addrinfo *ai, struct sockaddr_storage *addr)
{
	struct sockaddr_in *v4 = (struct sockaddr_in *) addr;
	struct sockaddr_in6 *v6 = (struct sockaddr_in6 *) addr;

	memcpy(addr, ai->ai_addr, ai->ai_addrlen);
	if (ai->ai_family == AF_INET6)
	{
		struct sockaddr_in6 given = *v6;

		if (!IN6_IS_ADDR_V4MAPPED(&given.sin6_addr) &&
			!IN6_IS_ADDR_UNSPECIFIED(&given.sin6_addr))
			return sizeof(*v6);
		*v4 = (struct sockaddr_in) {.sin_family = AF_INET,
									.sin_port = given.sin6_port};
		memcpy(&v4->sin_addr, &given.sin6_addr.s6_addr[12], 4);
	}
	if (v4->sin_addr.s_addr != htonl(INADDR_ANY) || !has_dual_stack())
		return sizeof(*v4);
	*v6 = (struct sockaddr_in6) {.sin6_family = AF_INET6,
								 .sin6_port = v4->sin_port};
	return sizeof(*v6);
}

/* Can one socket accept IPv6 and IPv4?  A sandbox may forbid that, too. */
static bool
has_dual_stack(void)
{
	int fd = socket(AF_INET6, SOCK_STREAM | SOCK_CLOEXEC, 0);
	const int off = 0;
	bool has_both;

	if (fd < 0)
		return false;
	has_both =
		setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &off, sizeof(off)) == 0;
	close(fd);
	return has_both;
}

static void
set_port(struct sockaddr_storage *addr, int port)
{
	if (addr->ss_family == AF_INET6)
		((struct sockaddr_in6 *) addr)->sin6_port = htons((uint16_t) port);
	else
		((struct sockaddr_in *) addr)->sin_port = htons((uint16_t) port);
}

static int
get_port(const struct sockaddr_storage *addr)
{
	if (addr->ss_family == AF_INET6)
		return ntohs(((const struct sockaddr_in6 *) addr)->sin6_port);
	return ntohs(((const struct sockaddr_in *) addr)->sin_port);
}

static void
format_address(char *out, size_t size, const struct sockaddr *addr,
			   socklen_t len)
{
	char host[INET6_ADDRSTRLEN + 32];
	char port[8];

	if (getnameinfo(addr, len, host, sizeof(host), port, sizeof(port),
					NI_NUMERICHOST | NI_NUMERICSERV) != 0)
		snprintf(out, size, "unknown");
	else
		snprintf(out, size, addr->sa_family == AF_INET6 ? "[%s]:%s" : "%s:%s",
				 host, port);
}

/* address: as format_address() writes it */
static bool
is_loopback(const char *address)
{
	return strncmp(address, "127.", 4) == 0 ||
		   strncmp(address, "[::1]", 5) == 0;
}

/* Set the job's error, with advice for this errno.  Returns false. */
static bool
cannot_listen(ListenJob *job, const ListenUrl *url, const char *address,
			  int error)
{
	const char *hint = "";

	switch (error)
	{
		case EADDRINUSE:
			hint = url->is_unix ?
					   "; stop the other server or choose another path" :
					   "; stop the other server or choose another port";
			break;
		case EACCES:
			hint = url->is_unix ? "; check the permissions of the directory" :
								  "; ports below 1024 require privileges";
			break;
		case EADDRNOTAVAIL:
			hint = "; no interface of this machine has this address";
			break;
		default:
			break;
	}
	return complain(job, "could not listen on %s: %s (%s)%s", url->text,
					strerror(error), address, hint);
}

/* Set the error.  Returns false, so that a caller can return the result. */
static bool
complain(ListenJob *job, const char *fmt, ...)
{
	va_list args;

	va_start(args, fmt);
	vsnprintf(job->error, job->error_size, fmt, args);
	va_end(args);
	return false;
}
