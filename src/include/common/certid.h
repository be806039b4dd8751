/*
 * certid.h
 *    Identifies a certificate by its issuer and serial number.
 *
 * The functions keep no state, and may run in any thread.
 */
#ifndef COMMON_CERTID_H
#define COMMON_CERTID_H

#include <stdbool.h>
#include <stdint.h>

#include "common/identity.h"
#include "lib/buf.h"

/* of a verified chain, including the trusted CA; a longer one is refused */
#define CERT_MAX_CHAIN 20
/* RFC 5280 allows 40 digits */
#define CERT_SERIAL_BYTES 64

/* A certificate as people see it.  The texts are cut and NUL-terminated. */
typedef struct CertSummary
{
	char serial[CERT_SERIAL_BYTES]; /* hexadecimal */
	char issuer[256];				/* as in RFC 4514 */
	char subject[128];				/* the same */
} CertSummary;

/* What decides whether a chain that was verified once is still valid. */
typedef struct CertChain
{
	uint32_t n;		   /* 0: the client has no certificate */
	int64_t expires_s; /* the earliest notAfter, since 1970 */
	/* see certid_fingerprint(); the client's own certificate comes first */
	uint8_t fingerprints[CERT_MAX_CHAIN][CREDENTIAL_FINGERPRINT_BYTES];
} CertChain;

/* Why a client's certificate was refused. */
typedef enum CertRefusal
{
	CERT_ACCEPTED,
	CERT_EXPIRED,
	CERT_NOT_YET_VALID,
	CERT_REVOKED,
	CERT_UNKNOWN_CA,
	CERT_INVALID /* any other reason; must be last */
} CertRefusal;

typedef struct RefusedCertificate
{
	uint32_t reason; /* CertRefusal */
	CertSummary summary;
} RefusedCertificate;

typedef enum SerialResult
{
	SERIAL_VALID,
	SERIAL_MALFORMED,
	SERIAL_AMBIGUOUS /* it would be another number if it were decimal */
} SerialResult;

/*
 * Append a serial number in the form of `openssl x509 -serial`, without its
 * label.  The text is hexadecimal, as any option of that command prints it.
 * After SERIAL_AMBIGUOUS, the hexadecimal reading has been appended.
 */
extern SerialResult certid_read_serial(Bytes text, Buf *serial);

/*
 * Append a result of certid_read_serial() so that it can be read again: with
 * "0x" if it would be ambiguous.
 */
extern void certid_put_serial(Buf *out, Bytes serial);

/*
 * Return the distinguished name in a line that openssl has printed, without its
 * label.  The result borrows from text, and is empty if text is not a name.
 */
extern Bytes certid_read_issuer(Bytes text);

/*
 * Compute the digest by which a certificate is revoked, from a result of
 * certid_read_serial() and any spelling of the issuer.  Fingerprints are
 * stored, so the computation must never change.  With an empty serial number,
 * the digest identifies the name alone.
 */
extern void certid_fingerprint(
	Bytes serial, Bytes issuer,
	uint8_t fingerprint[CREDENTIAL_FINGERPRINT_BYTES]);

/*
 * Would the chain "recorded" be invalid whenever "current" has expired or has
 * been revoked?  A connection is judged by the chain of its handshake, so it
 * may survive a change of the trusted CAs only if that chain covers the new
 * one.
 */
extern bool certid_chain_covers(const CertChain *recorded,
								const CertChain *current);

/* Terminate the texts of a summary that another process has written. */
extern void certid_terminate(CertSummary *summary);

/* A static text for the audit and the table denials; any number is accepted. */
extern const char *certid_refusal_text(CertRefusal refusal);

#endif /* COMMON_CERTID_H */
