/*
 * envelope.c
 *    Authenticated encryption of one record, for all files.
 *
 * Nonces are random, so there is no counter that a crash, a fork or a cloned
 * volume could repeat.
 */
#include "server.h"

/* libraries */
#include <openssl/rand.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "storage/encryption/envelope.h"

static void fill_random(void *out, size_t size);

void
envelope_make_key(EnvelopeKey *key)
{
	do
		fill_random(key, sizeof(*key));
	while (key->id == 0);
}

void
envelope_encrypt(const EnvelopeKey *key, Bytes context, Bytes plain, Buf *out)
{
	size_t size = XAES_NONCE_BYTES + plain.len + XAES_TAG_BYTES;
	uint8_t *nonce;

	buf_put_u32(out, key->id);
	nonce = buf_reserve(out, size);
	fill_random(nonce, XAES_NONCE_BYTES);
	xaes_encrypt(key->secret, nonce, context, plain, nonce + XAES_NONCE_BYTES);
	out->len += size;
}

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

uint32_t
envelope_key_id(Bytes envelope)
{
	Cursor cur = cursor_make(envelope);
	uint32_t id;

	return envelope.len >= ENVELOPE_BYTES && cursor_get_u32(&cur, &id) ? id : 0;
}

static void
fill_random(void *out, size_t size)
{
	if (RAND_bytes(out, (int) size) != 1)
		elog_fatal("could not get random bytes");
}
