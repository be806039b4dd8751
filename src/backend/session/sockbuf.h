/*
 * sockbuf.h
 *    Keeps the buffers of a backend's socket within the server's budget.
 */
#ifndef SESSION_SOCKBUF_H
#define SESSION_SOCKBUF_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/tcp.h"

/* the most that one write may pass to the socket */
#define SOCKBUF_WRITE_BYTES ((size_t) 128 * 1024)

/* Both buffers of this socket have the size BUDGET_SOCKET_BUFFER_BYTES. */
extern void sockbuf_begin(int fd);

/* Call after each read and write.  It may ask the postmaster for memory. */
extern void sockbuf_count(TcpBuffer which, size_t bytes);

/*
 * Call before the event loop sleeps, and before heaplimit_work().  Returns when
 * to call again (clock_coarse_ms()), or -1.
 */
extern int64_t sockbuf_work(void);

/*
 * Call after the last write.  Returns false while the socket holds so much
 * output that closing it would reset the connection.
 */
extern bool sockbuf_end(void);

#endif /* SESSION_SOCKBUF_H */
