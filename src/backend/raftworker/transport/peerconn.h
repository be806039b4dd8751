/*
 * peerconn.h
 *    One connection to another member, as frames in and frames out.
 */
#ifndef RAFTWORKER_TRANSPORT_PEERCONN_H
#define RAFTWORKER_TRANSPORT_PEERCONN_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "net/tls/tls.h"
#include "wire.h"

/* from the first byte of a connection to the reply to its hello */
#define PEERCONN_HANDSHAKE_MS 10000

/* A connection belongs to one thread at a time. */
typedef struct PeerConn
{
	/* for its owner */
	Conn *conn;
	Buf out;				/* append frames with wire.h */
	size_t max_frame_bytes; /* at first that of a hello */
	char error[256];		/* after a failure */

	/* for peerconn.c */
	TlsRole role;
	size_t sent; /* of out */
	Buf in;
	size_t taken;		   /* of in */
	uint64_t generation;   /* of the credentials that last accepted it */
	int64_t valid_until_s; /* 0: not known yet */
} PeerConn;

/* Takes over fd.  NULL if TLS is wanted and this member has no certificate. */
extern PeerConn *peerconn_create(int fd, bool is_tls, TlsRole role);
extern void peerconn_destroy(PeerConn *peerconn);

/* ---- without waiting ---- */

/* Read once.  Frames that were taken before become invalid. */
extern ConnResult peerconn_fill(PeerConn *peerconn, size_t *got);
/* The next frame among the bytes read; CONN_WANT_READ if it is incomplete. */
extern ConnResult peerconn_take(PeerConn *peerconn, WireFrame *frame);
/* Read until there is a frame, or no more to read. */
extern ConnResult peerconn_read(PeerConn *peerconn, WireFrame *frame);
/* Write what the socket takes.  CONN_OK: all is written. */
extern ConnResult peerconn_flush(PeerConn *peerconn);
/* Free large buffers that are empty. */
extern void peerconn_shrink(PeerConn *peerconn);
/*
 * After the handshake: false if the certificate has expired or is now refused.
 */
extern bool peerconn_is_still_trusted(PeerConn *peerconn);

static inline size_t
peerconn_unsent_bytes(const PeerConn *peerconn)
{
	return peerconn->out.len - peerconn->sent;
}

/* ---- waiting; not for the consensus thread ---- */

extern bool peerconn_flush_until(PeerConn *peerconn, int64_t deadline_ms);
extern bool peerconn_read_until(PeerConn *peerconn, WireFrame *frame,
								int64_t deadline_ms);

/* The same after the hello, when a peer may be as slow as its link. */
extern bool peerconn_flush_all(PeerConn *peerconn, int idle_ms);
extern bool peerconn_read_next(PeerConn *peerconn, WireFrame *frame,
							   int idle_ms);

/* Set the error.  Returns false, so that a caller can return the result. */
extern bool peerconn_fail(PeerConn *peerconn, const char *reason);

#endif /* RAFTWORKER_TRANSPORT_PEERCONN_H */
