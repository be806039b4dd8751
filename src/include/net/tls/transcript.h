/*
 * transcript.h
 *    Verifies a client's certificate from the messages of its TLS handshake, in
 *    a process that has not taken part in that handshake.
 *
 * A transcript is the handshake messages of both sides in their order, each
 * with its header, and without the record layer.  The client has signed them.
 * "The verifier" in doc/internals/design/tls.md says why that signature is of
 * no use for another connection or another server.
 */
#ifndef NET_TLS_TRANSCRIPT_H
#define NET_TLS_TRANSCRIPT_H

#include <stdbool.h>
#include <stdint.h>

#include "common/certid.h"
#include "lib/buf.h"
#include "net/conn.h"

#define TRANSCRIPT_MAX_BYTES (252 * 1024)
/* 128 bits, as hexadecimal digits */
#define TRANSCRIPT_NONCE_BYTES 32
#define TRANSCRIPT_DIGEST_BYTES 32

/* What the transcript of one connection must contain. */
typedef struct TranscriptBinding
{
	uint8_t nonce[TRANSCRIPT_NONCE_BYTES];
	/* SHA-256 of the server's certificate */
	uint8_t server_digest[TRANSCRIPT_DIGEST_BYTES];
} TranscriptBinding;

/* What a transcript proves about the client. */
typedef struct TranscriptClient
{
	Buf names; /* see conn_certificate_names(); the caller frees it */
	CertSummary summary;
	CertChain chain;
} TranscriptClient;

/*
 * Choose a nonce, which the context sends in its CertificateRequest from now
 * on.  This changes the context, so it is for a process that serves one
 * connection.  The context must have trusted CAs.  FATAL if OpenSSL fails.
 */
extern void transcript_bind(TlsContext *tls, TranscriptBinding *binding);

/*
 * Check that the transcript has the binding, that trust accepts the client's
 * chain, and that the key of the client's certificate has signed the
 * transcript.  The bytes may be hostile.  On success returns NULL and fills in
 * *client, which the caller has zeroed.  Otherwise returns
 * the reason, a static text.
 */
extern const char *transcript_verify(Bytes transcript,
									 const TranscriptBinding *binding,
									 const TlsContext *trust,
									 TranscriptClient *client);

#endif /* NET_TLS_TRANSCRIPT_H */
