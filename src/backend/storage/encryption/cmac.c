/*
 * cmac.c
 *    AES-CMAC, built on OpenSSL's AES.
 *
 * OpenSSL has a CMAC too, but 3.0 looks several parameters up by name for each
 * message.  That takes longer than the cipher, and a range needs one CMAC for
 * each value.  The unit test compares the two.
 */
#include "server.h"

/* lib and utils */
#include "utils/mmgr.h"

/* this layer and below */
#include "storage/encryption/cmac.h"

static void encrypt_block(Cmac *cmac, uint8_t *block);
static void add_to_block(uint8_t *restrict block, const uint8_t *bytes,
						 size_t n);
static void double_block(const uint8_t *block, uint8_t *out);

/*
 * Prepare for AES-128 or AES-256.  Call cmac_set_key() before the first
 * message.
 */
void
cmac_init(Cmac *cmac, size_t key_bytes)
{
	Assert(key_bytes == 16 || key_bytes == 32);
	*cmac = (Cmac) {
		.aes = aes_create(key_bytes == 16 ? "AES-128-ECB" : "AES-256-ECB")};
}

void
cmac_fini(Cmac *cmac)
{
	aes_destroy(cmac->aes);
	secret_wipe(cmac, sizeof(*cmac));
}

/* Set the key and derive the subkeys K1 and K2 (RFC 4493, 2.3). */
void
cmac_set_key(Cmac *cmac, const uint8_t *key)
{
	uint8_t l[CMAC_BYTES] = {0};

	aes_begin(cmac->aes, key, NULL);
	encrypt_block(cmac, l);
	double_block(l, cmac->k1);
	double_block(cmac->k1, cmac->k2);
	secret_wipe(l, sizeof(l));
}

/*
 * Compute the MAC of a message, which may be empty (RFC 4493, 2.4).  out is
 * cleared before the message is read, so the two must not overlap.
 */
void
cmac_compute(Cmac *cmac, Bytes message, uint8_t out[CMAC_BYTES])
{
	memset(out, 0, CMAC_BYTES);
	for (; message.len > CMAC_BYTES; message.len -= CMAC_BYTES)
	{
		add_to_block(out, message.data, CMAC_BYTES);
		encrypt_block(cmac, out);
		message.data += CMAC_BYTES;
	}
	add_to_block(out, message.data, message.len);
	if (message.len < CMAC_BYTES)
		out[message.len] ^= 0x80;
	add_to_block(out, message.len < CMAC_BYTES ? cmac->k2 : cmac->k1,
				 CMAC_BYTES);
	encrypt_block(cmac, out);
}

static void
encrypt_block(Cmac *cmac, uint8_t *block)
{
	aes_apply(cmac->aes, bytes_make(block, CMAC_BYTES), block);
}

/* Addition in GF(2^128) is an exclusive or. */
static void
add_to_block(uint8_t *restrict block, const uint8_t *bytes, size_t n)
{
	for (size_t i = 0; i < n; i++)
		block[i] ^= bytes[i];
}

/* Multiply by x in GF(2^128), without a branch that depends on the key. */
static void
double_block(const uint8_t *block, uint8_t *out)
{
	for (int i = 0; i < CMAC_BYTES - 1; i++)
		out[i] = (uint8_t) (block[i] << 1 | block[i + 1] >> 7);
	out[CMAC_BYTES - 1] =
		(uint8_t) (block[CMAC_BYTES - 1] << 1 ^ 0x87 * (block[0] >> 7));
}
