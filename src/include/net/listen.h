/*
 * listen.h
 *    Listening sockets from a list of URLs.
 *
 * http://HOST:PORT, https://HOST:PORT, unix://PATH, unixs://PATH.  HOST is an
 * IPv4 address, an IPv6 address in brackets, or a name.  0.0.0.0 and [::] both
 * accept IPv4 and, where there is IPv6, that too.  One URL may give several
 * listeners (localhost is 127.0.0.1 and, where there is IPv6, ::1).  The
 * console's URLs are postgresql://HOST:PORT, postgresqls://HOST:PORT (with TLS
 * only) and unix://PATH.  The web console takes https://, and http:// on a
 * loopback address.
 *
 * An address that is listed twice is opened once.  If it is listed with TLS and
 * without, it accepts both; the first byte of a connection shows which.
 */
#ifndef NET_LISTEN_H
#define NET_LISTEN_H

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

/* the protocols that a listener serves */
typedef enum ListenerUse
{
	LISTENER_FOR_ALL,	  /* gRPC and HTTP */
	LISTENER_FOR_GRPC,	  /* HTTP has listeners of its own */
	LISTENER_FOR_HTTP,	  /* the same pages and JSON, but no gRPC */
	LISTENER_FOR_METRICS, /* metrics and health pages */
	LISTENER_FOR_CONSOLE, /* PostgreSQL's protocol */
	LISTENER_FOR_WEB	  /* the console for browsers, over HTTP/1.1 */
} ListenerUse;

/* Do the slots, limits and HBA rules of the console apply? */
static inline bool
listen_is_console(ListenerUse use)
{
	return use == LISTENER_FOR_CONSOLE || use == LISTENER_FOR_WEB;
}

typedef struct Listener
{
	int fd;
	bool is_tls;	   /* https, unixs */
	bool is_plain_too; /* is_tls, but also listed without TLS */
	ListenerUse use;
	char url[256];	/* as given */
	char host[256]; /* host of the URL, without brackets; empty for Unix sockets
					 */
	char address[256];	 /* the bound address: "127.0.0.1:2379" */
	char unix_path[108]; /* to unlink at the end; empty for TCP */
	pid_t owner;		 /* the process that opened it */
} Listener;

/* a parsed URL */
typedef struct ListenUrl
{
	char text[256];
	bool is_tls;
	bool is_unix;
	char host[256]; /* without brackets; empty for unix */
	char port[8];
	const char *path; /* unix: points into text */
} ListenUrl;

/* False unless the text is one valid URL for a listener of this use. */
extern bool listen_parse_url(const char *text, size_t len, ListenerUse use,
							 ListenUrl *url);

/*
 * Open all URLs of a comma-separated list.  Returns the number of listeners,
 * or -1 with one line in error: the URL, the reason, and what to do.
 */
extern int listen_open(const char *urls, ListenerUse use, Listener *listeners,
					   int max, char *error, size_t error_size);

/*
 * Check that each URL of the list is well formed, and that its host is an
 * address of this machine.  The ports are not tried, because a server may be
 * running there.
 */
extern bool listen_check(const char *urls, ListenerUse use, char *error,
						 size_t error_size);

/* Like listen_open(), but on any free ports, and without the Unix sockets. */
extern int listen_probe(const char *urls, ListenerUse use, Listener *listeners,
						int max, char *error, size_t error_size);

/*
 * Copy a list of advertised URLs, and replace port 0 by the port that the
 * system chose for the listeners.  The caller frees the copy.
 */
extern char *listen_fill_in_ports(const char *urls, const Listener *listeners,
								  int n);

/* Is the listener bound to a loopback address?  False for a Unix socket. */
extern bool listen_is_loopback(const Listener *listener);

/*
 * Close all listeners.  Only the process that opened a Unix socket removes its
 * file, so a child may call this for its copies.
 */
extern void listen_close(Listener *listeners, int n);

#endif /* NET_LISTEN_H */
