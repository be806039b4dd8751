/*
 * handshake.h
 *    Passes the transcript of a TLS handshake from a backend to the verifier.
 *
 *  backend                                       verifier
 *  handshake_prepare()
 *  control_seal(), handshake_allow_send()
 *  ... reads from its client ...
 *  handshake_send()  ----- transcript, wake -->  handshake_next()
 *                                                handshake_get()
 *                    <-- authn/connauth.h --
 *
 * This is no channel of the mailboxes, because the verifier must not read those
 * (they hold passwords), and because it reads a transcript again after a
 * reload.  Transcripts contain no secret, and all processes can read them.
 */
#ifndef AUTHN_HANDSHAKE_H
#define AUTHN_HANDSHAKE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/buf.h"
#include "net/tls/transcript.h"
#include "storage/ipc/control.h"

/*
 * What a backend finds out before it reads from its client.  It cannot change
 * that afterwards, so other processes believe it.
 */
typedef struct HandshakeStart
{
	/* the client may show a certificate, or chooses between TLS and plain */
	bool may_send;
	bool may_lack_certificate; /* by client_cert_optional */
	TranscriptBinding binding; /* if the listener has trusted CAs */
	/* "OS:" and the user who has opened a Unix socket; empty: not known */
	char os_user[260];
} HandshakeStart;

/* subsystemlist.h */
extern size_t handshake_shmem_size(const ControlSizes *sizes);
extern void handshake_shmem_init(void *memory, const ControlSizes *sizes);
extern void handshake_reap(int slot);

/* Of the slot's present owner; all zeros if it has prepared none. */
extern const HandshakeStart *handshake_start(int slot);

/* ---- backend ---- */

/* Before control_seal(): record a copy of start. */
extern void handshake_prepare(const HandshakeStart *start);

/*
 * Before control_seal(): have the verifier check all connections again, because
 * its last check may have missed this one.
 */
extern void handshake_request_recheck(void);

/* After control_seal(), with may_send: keep the access that sending needs. */
extern void handshake_allow_send(void);

/*
 * Send at most TRANSCRIPT_MAX_BYTES, once.  An empty transcript means that the
 * client uses TLS without a certificate.  If there is no verifier, the next one
 * finds the transcript.
 */
extern void handshake_send(Bytes transcript);

/* ---- verifier ---- */

/* After control_seal(): this process is the verifier from now on. */
extern void handshake_serve(void);

/* A slot that may have sent a transcript, or -1.  The slots take turns. */
extern int handshake_next(void);

/* Append a copy of the slot's transcript.  False if it has sent none. */
extern bool handshake_get(int slot, Buf *transcript);

/* The number of calls of handshake_request_recheck(). */
extern uint64_t handshake_recheck_requests(void);

/*
 * The connection that the verifier is checking; generation 0: none.  It
 * outlives the process, so the next verifier knows which one may have ended it.
 */
extern void handshake_set_current(int slot, uint64_t generation);
extern uint64_t handshake_current(int *slot);

#endif /* AUTHN_HANDSHAKE_H */
