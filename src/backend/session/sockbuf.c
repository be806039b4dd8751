/*
 * sockbuf.c
 *    Keeps the buffers of a backend's socket within the server's budget.
 *
 * The kernel would let a client grow each buffer to many megabytes.  So both
 * have a fixed size, which is part of the charge for a connection and is enough
 * for a local network.  While a user transfers much data over a longer
 * distance, a buffer is enlarged with memory that nobody else wants.  See
 * "Socket buffers" in doc/internals/design/memory.md.
 *
 * A socket that is closed normally keeps its output for minutes, although it is
 * no longer charged to anybody.  A socket with much output is therefore reset,
 * even if the backend is killed.
 */
#include "server.h"

/* lib and utils */
#include "utils/budget.h"
#include "utils/clock.h"

/* this layer and below */
#include "heaplimit.h"
#include "sockbuf.h"
#include "storage/ipc/workmem.h"

#define LEAST_BYTES BUDGET_SOCKET_BUFFER_BYTES
#define MOST_BYTES (4 * BUDGET_MIB)
/* for 2 Gbit/s, because the kernel may use half of a buffer as overhead */
#define BYTES_PER_RTT_US 512
#define PERIOD_MS 1000
/* a closed socket may keep this much, which is about its own size */
#define ORPHAN_BYTES 4096

typedef struct Buffer
{
	size_t extra_bytes;	  /* its size beyond LEAST_BYTES */
	size_t charged_bytes; /* no less; a buffer that shrinks keeps its data */
	size_t period_bytes;  /* that have passed through it in this period */
} Buffer;

/*
 * A buffer is busy if so much passes through it within one period.  A receive
 * buffer must grow early, because the client may still have the window from
 * before it shrank, and the kernel drops what does not fit.
 */
static const size_t busy_bytes[TCP_BUFFER_COUNT] = {
	[TCP_SEND] = LEAST_BYTES,
	[TCP_RECEIVE] = LEAST_BYTES / 4,
};

/* a backend is one process with one connection */
static struct
{
	int fd;
	Buffer buffers[TCP_BUFFER_COUNT];
	int64_t period_end_ms;
	size_t sent_bytes; /* beyond ORPHAN_BYTES, close() resets the connection */
} sock;

static bool add_reaches(size_t *sum, size_t bytes, size_t limit);
static void enlarge(TcpBuffer which);
static void shrink(TcpBuffer which);
static void tune_send_buffer(void);

/* Makes no system call, so that short connections stay cheap. */
void
sockbuf_begin(int fd)
{
	Assert(fd >= 0);
	sock.fd = fd;
}

/* A buffer tries to grow at most once in each period. */
void
sockbuf_count(TcpBuffer which, size_t bytes)
{
	Buffer *buffer = &sock.buffers[which];

	if (which == TCP_SEND && add_reaches(&sock.sent_bytes, bytes, ORPHAN_BYTES))
		tcp_set_reset_on_close(sock.fd, true);
	if (add_reaches(&buffer->period_bytes, bytes, busy_bytes[which]) &&
		buffer->extra_bytes == 0)
		enlarge(which);
	if (which == TCP_SEND && buffer->extra_bytes > 0)
		tune_send_buffer();
}

/* Shrink the buffers that were idle for a period, or all if memory is short. */
int64_t
sockbuf_work(void)
{
	const int64_t now_ms = clock_coarse_ms();
	const bool is_over = now_ms >= sock.period_end_ms;
	bool is_charged = false;

	for (TcpBuffer which = 0; which < TCP_BUFFER_COUNT; which++)
	{
		Buffer *buffer = &sock.buffers[which];

		if (unlikely(buffer->charged_bytes > 0) &&
			(buffer->extra_bytes == 0 || workmem_is_short() ||
			 (is_over && buffer->period_bytes < busy_bytes[which])))
			shrink(which);
		if (is_over)
			buffer->period_bytes = 0;
		is_charged |= buffer->charged_bytes > 0;
	}
	if (is_over)
		sock.period_end_ms = now_ms + PERIOD_MS;
	return is_charged ? sock.period_end_ms : -1;
}

/* Allow a normal close once the client has acknowledged nearly everything. */
bool
sockbuf_end(void)
{
	if (sock.sent_bytes < ORPHAN_BYTES)
		return true;
	if (tcp_buffered_bytes(sock.fd, TCP_SEND) > ORPHAN_BYTES)
		return false;
	tcp_set_reset_on_close(sock.fd, false);
	return true;
}

/* Add to *sum.  Returns true if the sum has just reached the limit. */
static bool
add_reaches(size_t *sum, size_t bytes, size_t limit)
{
	*sum += bytes;
	return *sum >= limit && *sum - bytes < limit;
}

/* Size a user's buffer for the round-trip time, if there is spare memory. */
static void
enlarge(TcpBuffer which)
{
	Buffer *buffer = &sock.buffers[which];
	const size_t extra_bytes = size_less(
		size_min(tcp_min_rtt_us(sock.fd) * BYTES_PER_RTT_US, MOST_BYTES),
		LEAST_BYTES);

	if (extra_bytes <= buffer->charged_bytes ||
		!heaplimit_acquire_spare(extra_bytes - buffer->charged_bytes))
		return;
	buffer->extra_bytes = buffer->charged_bytes = extra_bytes;
	tcp_set_buffer(sock.fd, which, LEAST_BYTES + extra_bytes);
}

/* Return to the fixed size, and release the memory that holds no data. */
static void
shrink(TcpBuffer which)
{
	Buffer *buffer = &sock.buffers[which];
	size_t unused_bytes;

	Assert(buffer->extra_bytes <= buffer->charged_bytes);
	if (buffer->extra_bytes > 0)
		tcp_set_buffer(sock.fd, which, LEAST_BYTES);
	buffer->extra_bytes = 0;
	unused_bytes =
		size_less(buffer->charged_bytes,
				  size_less(tcp_buffered_bytes(sock.fd, which), LEAST_BYTES));
	buffer->charged_bytes -= unused_bytes;
	heaplimit_release_spare(unused_bytes);
}

/*
 * net.core.wmem_max limits a fixed size, usually to 416 kB.  So the kernel may
 * choose the size as long as the next write cannot exceed what is charged.
 */
static void
tune_send_buffer(void)
{
	const size_t size = LEAST_BYTES + sock.buffers[TCP_SEND].extra_bytes;

	if (tcp_buffered_bytes(sock.fd, TCP_SEND) + SOCKBUF_WRITE_BYTES > size)
		tcp_set_buffer(sock.fd, TCP_SEND, size);
	else
		tcp_set_autotuning(sock.fd, true, false);
}
