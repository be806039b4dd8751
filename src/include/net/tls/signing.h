/*
 * signing.h
 *    The request that a backend sends to the signer in a TLS handshake.
 *
 *  key id (32) | digest (1) | padding (1) | message
 *
 * The message is what the server signs in a handshake, and nothing else passes
 * signing_decode():
 *
 *  TLS 1.3     64 blanks | "TLS 1.3, server CertificateVerify" | 0 | hash
 *              (RFC 8446, 4.4.3)
 *  TLS 1.2     client random (32) | server random (32) | ServerECDHParams
 *              (RFC 8422, 5.4)
 *
 * So a backend that an attacker has taken over gets no signature that would be
 * of use elsewhere: on a certificate, a request for one, or a token.
 */
#ifndef NET_TLS_SIGNING_H
#define NET_TLS_SIGNING_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/buf.h"

struct evp_pkey_st;
struct x509_st;

#define SIGNING_ID_BYTES 32
/* two randoms and the greatest ServerECDHParams */
#define SIGNING_MAX_REQUEST_BYTES (SIGNING_ID_BYTES + 2 + 64 + 4 + 255)
/* of a signature: RSA with 16384 bits */
#define SIGNING_MAX_BYTES 2048

typedef enum SigningDigest
{
	SIGNING_NO_DIGEST, /* Ed25519 and Ed448 hash themselves */
	SIGNING_SHA224,
	SIGNING_SHA256,
	SIGNING_SHA384,
	SIGNING_SHA512,
	SIGNING_DIGESTS
} SigningDigest;

typedef enum SigningPadding
{
	SIGNING_NO_PADDING, /* no RSA key */
	SIGNING_PKCS1,
	SIGNING_PSS, /* the salt is as long as the digest */
	SIGNING_PADDINGS
} SigningPadding;

typedef struct SigningRequest
{
	uint8_t key_id[SIGNING_ID_BYTES];
	SigningDigest digest;
	SigningPadding padding;
	Bytes message; /* borrowed */
} SigningRequest;

/* The id of a certificate's key pair.  False if OpenSSL fails. */
extern bool signing_key_id(const struct x509_st *cert,
						   uint8_t id[SIGNING_ID_BYTES]);

/* by OpenSSL's name; false: not one that TLS should use */
extern bool signing_digest_by_name(const char *name, SigningDigest *digest);

extern void signing_encode(const SigningRequest *request, Buf *out);

/*
 * Returns false if the request is malformed, or its message is not that of a
 * handshake.
 */
extern bool signing_decode(Bytes bytes, SigningRequest *request);

/*
 * Sign with the private key.  Returns the length, or 0 if the key does not fit
 * digest and padding or the signature needs more than size bytes.
 */
extern size_t signing_sign(struct evp_pkey_st *key,
						   const SigningRequest *request, uint8_t *signature,
						   size_t size);

#endif /* NET_TLS_SIGNING_H */
