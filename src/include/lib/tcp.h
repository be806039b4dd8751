/*
 * tcp.h
 *    The options of the TCP connections of the server and its tools.
 */
#ifndef LIB_TCP_H
#define LIB_TCP_H

#include <stdbool.h>
#include <stddef.h>
#include <sys/socket.h>

/*
 * As in etcd, the first probe follows 30 s of silence.  Depending on the Go
 * release that built it, etcd then sends 9 probes at intervals of 15 or 30 s.
 * We probe as often as the former, and for as long as the latter.
 */
#define TCP_KEEPALIVE_IDLE_SEC 30
#define TCP_KEEPALIVE_INTERVAL_SEC 15
#define TCP_KEEPALIVE_COUNT 18

/* the headers of Linux before 5.14 lack it */
#ifndef SO_BUF_LOCK
#define SO_BUF_LOCK 72
#endif

/* the kernel's buffers of a socket */
typedef enum TcpBuffer
{
	TCP_SEND,
	TCP_RECEIVE,
	TCP_BUFFER_COUNT
} TcpBuffer;

extern void tcp_set_options(int fd);
extern void tcp_set_buffer(int fd, TcpBuffer which, size_t bytes);
extern void tcp_set_autotuning(int fd, bool of_send, bool of_receive);
extern void tcp_set_reset_on_close(int fd, bool resets);
extern size_t tcp_buffered_bytes(int fd, TcpBuffer which);
extern size_t tcp_min_rtt_us(int fd);

#endif /* LIB_TCP_H */
