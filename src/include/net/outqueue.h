/*
 * outqueue.h
 *    What a connection has still to send, and the one limit on it.
 *
 * A connection has one Outbox.  Each of its HTTP/2 streams has an OutQueue, and
 * so has an HTTP/1.1 session; the Outbox adds up their bytes.  Without a limit
 * a client that sends requests and reads no responses would fill the memory:
 *
 *  unsent bytes              what the connection may do
 *  below OUTBOX_MAX_BYTES    everything
 *  from there on             no request begins; a stream sends only when the
 *                            client has taken all that it sent before
 *  from twice that on        no stream sends
 *
 * Requests that have begun still add their responses.  Only the server's budget
 * of memory limits those (session/heaplimit.c).
 *
 * While the server is short of memory, requests and streams wait much earlier.
 *
 * gRPC calls with short responses may begin a little longer
 * (protocol/grpc/priority.c).
 *
 * Nothing that is written is refused here: senders call outqueue_backlog()
 * first.
 */
#ifndef NET_OUTQUEUE_H
#define NET_OUTQUEUE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/queue.h>

#include "lib/buf.h"

#define OUTBOX_MAX_BYTES ((size_t) 64 * 1024 * 1024)

/* of a connection; all zero at the start */
typedef struct Outbox
{
	size_t bytes;	  /* unsent, of all queues */
	uint32_t nmoving; /* queues with must_move that are not empty */
	int64_t moved_ms; /* when one of those last moved */
	bool is_short;	  /* a sender was told to wait for room */
} Outbox;

typedef struct OutBlock OutBlock;

/* of a stream */
typedef struct OutQueue
{
	Outbox *box;
	TAILQ_HEAD(OutBlocks, OutBlock) blocks;
	size_t sent;	/* of the first block */
	size_t bytes;	/* unsent */
	bool must_move; /* see nmoving; set while it is empty */
} OutQueue;

/* box must outlive the queue, and the queue must not be moved */
extern void outqueue_init(OutQueue *queue, Outbox *box);
/* throw away what is unsent and free it; the queue can be used again */
extern void outqueue_clear(OutQueue *queue);

/*
 * Add one message: prefix, which is copied, and message, which is emptied.  The
 * memory of a large message is taken over, so it must be on the heap.
 */
extern void outqueue_add(OutQueue *queue, Bytes prefix, Buf *message);
/* add more of the last message, or the first bytes; copies */
extern void outqueue_write(OutQueue *queue, Bytes data);
/* throw away the messages of which no byte is sent */
extern void outqueue_cut(OutQueue *queue);

/* the next bytes to send; empty only if the queue is.  Good until taken */
extern Bytes outqueue_next(const OutQueue *queue);
/* the client has taken n bytes of what outqueue_next() gave */
extern void outqueue_take(OutQueue *queue, size_t n);
/* copy and take up to size bytes; returns how many */
extern size_t outqueue_read(OutQueue *queue, uint8_t *out, size_t size);

/* unsent bytes, or SIZE_MAX if the connection has no room for more of them */
extern size_t outqueue_backlog(const OutQueue *queue);

/* may a request begin?  If not, outbox_has_relief() says when to check again */
extern bool outbox_has_room(Outbox *box);
/* true once when there is room again for senders that were told to wait */
extern bool outbox_has_relief(Outbox *box);
/* for all of this process: no request begins from so many unsent bytes on */
extern void outbox_set_room(size_t bytes);

#endif /* NET_OUTQUEUE_H */
