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
#include <openssl/rand.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "storage/encryption/envelope.h"

#define NONCES_AT_ONCE 32

static _Thread_local uint8_t nonces[NONCES_AT_ONCE][XAES_NONCE_BYTES];
static _Thread_local int nnonces; /* unused ones */
static pthread_once_t once = PTHREAD_ONCE_INIT;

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
	size_t size = XAES_NONCE_BYTES + plain.len + XAES_TAG_BYTES;
	uint8_t *nonce;

	Assert(key->id != 0);
	buf_put_u32(out, key->id);
	nonce = buf_reserve(out, size);
	take_nonce(nonce);
	xaes_encrypt(key->secret, nonce, context, plain, nonce + XAES_NONCE_BYTES);
	out->len += size;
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
		elog_fatal("out of memory");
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
