/*
 * envelope.c
 *    Authenticated encryption of one record, for all files.
 *
 * Nonces are random, so there is no counter that a crash or a cloned volume
 * could repeat.  Requesting random bytes takes twice as long as encrypting a
 * small record, so each thread fetches several nonces at once.  A forked child
 * discards the nonces that it has inherited.
 */
#include "server.h"

/* system */
#include <pthread.h>

/* libraries */
#include <openssl/crypto.h>
#include <openssl/rand.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "storage/encryption/envelope.h"

#define NONCES_AT_ONCE 32

/* the parts of a nonce that has a header MAC */
#define MARKER "CLAVHDR1"
#define MARKER_BYTES (sizeof(MARKER) - 1)
#define MAC_BYTES 8
#define MAC_OFFSET (XAES_NONCE_BYTES - MAC_BYTES)

static _Thread_local uint8_t nonces[NONCES_AT_ONCE][XAES_NONCE_BYTES];
static _Thread_local int nnonces; /* unused ones */
static pthread_once_t once = PTHREAD_ONCE_INIT;

static void put_envelope(const EnvelopeKey *key, const uint8_t *nonce,
						 Bytes context, Bytes plain, Buf *out);
static void header_mac(const EnvelopeKey *key, const uint8_t *nonce,
					   Bytes context, Bytes header, uint8_t *mac);
static void take_nonce(uint8_t *nonce);
static void watch_forks(void);
static void drop_nonces(void);
static void fill_random(void *out, size_t size);

/* Generate a random key.  The id is never 0, which stands for "no key". */
void
envelope_make_key(EnvelopeKey *key)
{
	do
		fill_random(key, sizeof(*key));
	while (key->id == 0);
}

/*
 * Append an envelope of plain.len + ENVELOPE_BYTES bytes to out.  The buffer
 * may move as it grows, so context and plain must not point into it.
 */
void
envelope_encrypt(const EnvelopeKey *key, Bytes context, Bytes plain, Buf *out)
{
	uint8_t nonce[XAES_NONCE_BYTES];

	take_nonce(nonce);
	put_envelope(key, nonce, context, plain, out);
}

/*
 * The MAC covers the context, so the nonces of two different contexts still
 * differ in 128 unpredictable bits.
 */
void
envelope_encrypt_with_header(const EnvelopeKey *key, Bytes context,
							 Bytes header, Bytes plain, Buf *out)
{
	uint8_t nonce[XAES_NONCE_BYTES];

	take_nonce(nonce);
	memcpy(nonce, MARKER, MARKER_BYTES);
	header_mac(key, nonce, context, header, nonce + MAC_OFFSET);
	put_envelope(key, nonce, context, plain, out);
}

/*
 * Verify an untrusted envelope and append its plaintext to out.  After a
 * failure out->len is unchanged, but the spare capacity of out may contain
 * unauthenticated bytes.
 */
bool
envelope_decrypt(const EnvelopeKey *key, Bytes context, Bytes envelope,
				 Buf *out)
{
	const uint8_t *nonce;
	size_t size;

	if (key == NULL || envelope.len < ENVELOPE_BYTES ||
		envelope_key_id(envelope) != key->id)
		return false;
	nonce = envelope.data + sizeof(key->id);
	size = envelope.len - ENVELOPE_BYTES;
	/* one more byte, so that an empty plaintext has an address too */
	if (!xaes_decrypt(
			key->secret, nonce, context,
			bytes_make(nonce + XAES_NONCE_BYTES, size + XAES_TAG_BYTES),
			buf_reserve(out, size + 1)))
		return false;
	out->len += size;
	return true;
}

/*
 * The envelope's tag depends on its nonce, so nobody without the key can remove
 * the marker from an envelope that decrypts.
 */
HeaderCheck
envelope_check_header(const EnvelopeKey *key, Bytes context, Bytes header,
					  Bytes envelope)
{
	const uint8_t *nonce;
	uint8_t mac[MAC_BYTES];

	Assert(envelope_key_id(envelope) == key->id);
	nonce = envelope.data + sizeof(key->id);
	if (memcmp(nonce, MARKER, MARKER_BYTES) != 0)
		return HEADER_UNVERIFIED;
	header_mac(key, nonce, context, header, mac);
	return CRYPTO_memcmp(mac, nonce + MAC_OFFSET, MAC_BYTES) == 0 ?
			   HEADER_AUTHENTIC :
			   HEADER_FORGED;
}

/*
 * Return the id for looking up the key.  Nothing is authenticated at this
 * point.
 */
uint32_t
envelope_key_id(Bytes envelope)
{
	Cursor cur = cursor_make(envelope);
	uint32_t id;

	return envelope.len >= ENVELOPE_BYTES && cursor_get_u32(&cur, &id) ? id : 0;
}

/* Append an envelope with this nonce. */
static void
put_envelope(const EnvelopeKey *key, const uint8_t *nonce, Bytes context,
			 Bytes plain, Buf *out)
{
	const size_t size = plain.len + XAES_TAG_BYTES;

	Assert(key->id != 0);
	buf_put_u32(out, key->id);
	buf_append(out, nonce, XAES_NONCE_BYTES);
	xaes_encrypt(key->secret, nonce, context, plain, buf_reserve(out, size));
	out->len += size;
}

/* Compute MAC_BYTES over the front of the nonce, the context and the header. */
static void
header_mac(const EnvelopeKey *key, const uint8_t *nonce, Bytes context,
		   Bytes header, uint8_t *mac)
{
	uint8_t whole[XAES_TAG_BYTES];
	Buf message = {0};

	buf_append(&message, nonce, MAC_OFFSET);
	buf_put_bytes(&message, context);
	buf_append(&message, header.data, header.len);
	xaes_mac(key->secret, buf_bytes(&message), whole);
	memcpy(mac, whole, MAC_BYTES);
	buf_free(&message);
}

/* Copy a nonce that has not been used before from this thread's supply. */
static void
take_nonce(uint8_t *nonce)
{
	if (nnonces == 0)
	{
		(void) pthread_once(&once, watch_forks);
		fill_random(nonces, sizeof(nonces));
		nnonces = NONCES_AT_ONCE;
	}
	memcpy(nonce, nonces[--nnonces], XAES_NONCE_BYTES);
}

/* Make sure that a parent and its child never use the same nonce. */
static void
watch_forks(void)
{
	if (pthread_atfork(NULL, NULL, drop_nonces) != 0)
		elog_fatal_errno(ENOMEM, "out of memory");
}

/* Runs in a forked child, where only the forking thread's supply survives. */
static void
drop_nonces(void)
{
	nnonces = 0;
}

static void
fill_random(void *out, size_t size)
{
	if (RAND_bytes(out, (int) size) != 1)
		elog_fatal("could not get random bytes");
}
