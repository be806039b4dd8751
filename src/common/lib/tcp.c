/*
 * tcp.c
 *    The options of the TCP connections of the server and its tools.
 *
 * Keepalive probes keep a quiet connection in the tables of firewalls and NAT
 * gateways, and end it if the other host has vanished.
 *
 * TCP_USER_TIMEOUT is not set.  It would end connections that survive an outage
 * with etcd, and those whose reader has only paused.
 */
#include "server.h"

/* system */
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

/* lib and utils */
#include "lib/tcp.h"

/*
 * Set the options of an accepted or dialled socket.  A backend must do so
 * before it enters its sandbox.  Errors are ignored, because a Unix socket
 * neither has these options nor needs them.
 */
void
tcp_set_options(int fd)
{
	static const struct
	{
		int level;
		int name;
		int value;
	} options[] = {
		{IPPROTO_TCP, TCP_NODELAY, 1},
		{IPPROTO_TCP, TCP_KEEPIDLE, TCP_KEEPALIVE_IDLE_SEC},
		{IPPROTO_TCP, TCP_KEEPINTVL, TCP_KEEPALIVE_INTERVAL_SEC},
		{IPPROTO_TCP, TCP_KEEPCNT, TCP_KEEPALIVE_COUNT},
		{SOL_SOCKET, SO_KEEPALIVE, 1},
	};

	Assert(fd >= 0);
	for (size_t i = 0; i < lengthof(options); i++)
		(void) setsockopt(fd, options[i].level, options[i].name,
						  &options[i].value, sizeof(options[i].value));
}
