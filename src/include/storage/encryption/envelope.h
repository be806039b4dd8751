/*
 * envelope.h
 *    Authenticated encryption of one record, for all files.
 *
 *  envelope := key id u32, nonce (24 bytes), ciphertext, tag (16 bytes)
 *
 * The cipher is XAES-256-GCM with a random nonce.  The context says where the
 * record belongs.  It is authenticated but not stored, so an envelope cannot be
 * decrypted at another place.  Each kind of record begins its context with a
 * label of its own.  Any thread; a failure of OpenSSL is FATAL.
 *
 * An envelope can also authenticate the header of its file
 * (doc/internals/design/encryption-at-rest.md). Its nonce is then
 *
 *  nonce := "CLAVHDR1", 8 random bytes, header MAC (8 bytes)
 */
#ifndef STORAGE_ENCRYPTION_ENVELOPE_H
#define STORAGE_ENCRYPTION_ENVELOPE_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/buf.h"
#include "storage/encryption/xaes.h"

/* an envelope is so much longer than its plaintext */
#define ENVELOPE_BYTES (sizeof(uint32_t) + XAES_NONCE_BYTES + XAES_TAG_BYTES)

/* for messages: the id of a key */
#define KEY_ID "%08" PRIx32

typedef struct EnvelopeKey
{
	uint32_t id; /* no secret; never 0 */
	uint8_t secret[XAES_KEY_BYTES];
} EnvelopeKey;

typedef enum HeaderCheck
{
	HEADER_AUTHENTIC,
	HEADER_UNVERIFIED, /* the envelope was made without a header MAC */
	HEADER_FORGED
} HeaderCheck;

/* A random key with a random id. */
extern void envelope_make_key(EnvelopeKey *key);

/* Append the envelope to out.  context and plain must not lie in out. */
extern void envelope_encrypt(const EnvelopeKey *key, Bytes context, Bytes plain,
							 Buf *out);

/*
 * Append the plaintext to out.  Returns false, and appends nothing, unless the
 * envelope was made with this key and this context.  key may be NULL.
 */
extern bool envelope_decrypt(const EnvelopeKey *key, Bytes context,
							 Bytes envelope, Buf *out);

/*
 * envelope_encrypt() with a header MAC.  Only a few envelopes with the same key
 * may have the same context.  header must not lie in out.
 */
extern void envelope_encrypt_with_header(const EnvelopeKey *key, Bytes context,
										 Bytes header, Bytes plain, Buf *out);

/*
 * Was the envelope made for this header?  The result can be trusted only if
 * envelope_decrypt() has accepted the same key, context and envelope.
 */
extern HeaderCheck envelope_check_header(const EnvelopeKey *key, Bytes context,
										 Bytes header, Bytes envelope);

/* The id of the key that an envelope names; 0 if it is too short to be one. */
extern uint32_t envelope_key_id(Bytes envelope);

#endif /* STORAGE_ENCRYPTION_ENVELOPE_H */
