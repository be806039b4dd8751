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
#include <linux/sock_diag.h>
#include <linux/tcp.h>
#include <netinet/in.h>
#include <sys/socket.h>

/* lib and utils */
#include "lib/tcp.h"

/* the bits of SO_BUF_LOCK */
#define SEND_LOCK 1
#define RECEIVE_LOCK 2

static void set_option(int fd, int level, int name, int value);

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
		set_option(fd, options[i].level, options[i].name, options[i].value);
}

/*
 * Give a buffer a fixed size, which includes the kernel's overhead.  The system
 * may grant less, and lets one packet exceed the size.
 */
void
tcp_set_buffer(int fd, TcpBuffer which, size_t bytes)
{
	Assert(bytes <= INT32_MAX);
	/* the kernel doubles the value */
	set_option(fd, SOL_SOCKET, which == TCP_SEND ? SO_SNDBUF : SO_RCVBUF,
			   (int) bytes / 2);
	/* otherwise the window keeps the limit of the initial size */
	if (which == TCP_RECEIVE)
		set_option(fd, IPPROTO_TCP, TCP_WINDOW_CLAMP, (int) bytes);
}

/*
 * Say which buffers the kernel may enlarge by itself.  This has no effect
 * before Linux 5.14.
 */
void
tcp_set_autotuning(int fd, bool of_send, bool of_receive)
{
	set_option(fd, SOL_SOCKET, SO_BUF_LOCK,
			   (of_send ? 0 : SEND_LOCK) | (of_receive ? 0 : RECEIVE_LOCK));
}

/* Say whether closing the socket discards its output and sends a reset. */
void
tcp_set_reset_on_close(int fd, bool resets)
{
	const struct linger linger = {.l_onoff = resets};

	(void) setsockopt(fd, SOL_SOCKET, SO_LINGER, &linger, sizeof(linger));
}

/* The memory of the data that is in a buffer now. */
size_t
tcp_buffered_bytes(int fd, TcpBuffer which)
{
	uint32_t memory[SK_MEMINFO_VARS] = {0};
	socklen_t len = sizeof(memory);

	(void) getsockopt(fd, SOL_SOCKET, SO_MEMINFO, memory, &len);
	return memory[which == TCP_SEND ? SK_MEMINFO_WMEM_QUEUED :
									  SK_MEMINFO_RMEM_ALLOC];
}

/* The shortest recent round-trip time; 0 for a Unix socket. */
size_t
tcp_min_rtt_us(int fd)
{
	struct tcp_info info = {0};
	socklen_t len = sizeof(info);

	(void) getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len);
	return info.tcpi_min_rtt;
}

/* Set an integer option, and ignore errors. */
static void
set_option(int fd, int level, int name, int value)
{
	(void) setsockopt(fd, level, name, &value, sizeof(value));
}
