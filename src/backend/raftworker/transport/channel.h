/*
 * channel.h
 *    One connection to another member, as frames in and frames out.
 */
#ifndef RAFTWORKER_TRANSPORT_CHANNEL_H
#define RAFTWORKER_TRANSPORT_CHANNEL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "net/tls/tls.h"
#include "wire.h"

/* from the first byte of a connection to the reply to its hello */
#define CHANNEL_HANDSHAKE_MS 10000

/* A channel belongs to one thread at a time. */
typedef struct Channel
{
	/* for its owner */
	Conn *conn;
	Buf out;				/* append frames with wire.h */
	size_t max_frame_bytes; /* at first that of a hello */
	char error[256];		/* after a failure */

	/* for channel.c */
	TlsRole role;
	size_t sent; /* of out */
	Buf in;
	size_t taken;		   /* of in */
	uint64_t generation;   /* of the credentials that last accepted it */
	int64_t valid_until_s; /* 0: not known yet */
} Channel;

/* Takes over fd.  NULL if TLS is wanted and this member has no certificate. */
extern Channel *channel_create(int fd, bool is_tls, TlsRole role);
extern void channel_destroy(Channel *channel);

/* ---- without waiting ---- */

/* Read once.  Frames that were taken before become invalid. */
extern ConnResult channel_fill(Channel *channel, size_t *got);
/* The next frame among the bytes read; CONN_WANT_READ if it is incomplete. */
extern ConnResult channel_take(Channel *channel, WireFrame *frame);
/* Read until there is a frame, or no more to read. */
extern ConnResult channel_read(Channel *channel, WireFrame *frame);
/* Write what the socket takes.  CONN_OK: all is written. */
extern ConnResult channel_flush(Channel *channel);
/* Free large buffers that are empty. */
extern void channel_shrink(Channel *channel);
/*
 * After the handshake: false if the certificate has expired or is now refused.
 */
extern bool channel_is_still_trusted(Channel *channel);

static inline size_t
channel_unsent_bytes(const Channel *channel)
{
	return channel->out.len - channel->sent;
}

/* ---- waiting; not for the consensus thread ---- */

extern bool channel_flush_until(Channel *channel, int64_t deadline_ms);
extern bool channel_read_until(Channel *channel, WireFrame *frame,
							   int64_t deadline_ms);

/* Set the error.  Returns false, so that a caller can return the result. */
extern bool channel_fail(Channel *channel, const char *reason);

#endif /* RAFTWORKER_TRANSPORT_CHANNEL_H */
