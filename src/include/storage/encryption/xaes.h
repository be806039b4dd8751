/*
 * xaes.h
 *    XAES-256-GCM (https://c2sp.org/XAES-256-GCM).
 *
 * Its nonce is long enough to be chosen at random for any number of messages.
 * A message has less than 2 GiB.  Any thread; a failure of OpenSSL is FATAL.
 */
#ifndef STORAGE_ENCRYPTION_XAES_H
#define STORAGE_ENCRYPTION_XAES_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/bytes.h"

#define XAES_KEY_BYTES 32
#define XAES_NONCE_BYTES 24
#define XAES_TAG_BYTES 16

/* out gets plain.len bytes of ciphertext, and then the tag. */
extern void xaes_encrypt(const uint8_t key[XAES_KEY_BYTES],
						 const uint8_t nonce[XAES_NONCE_BYTES], Bytes aad,
						 Bytes plain, uint8_t *out);

/*
 * The reverse; encrypted ends with the tag.  After false, out has no meaning.
 */
extern bool xaes_decrypt(const uint8_t key[XAES_KEY_BYTES],
						 const uint8_t nonce[XAES_NONCE_BYTES], Bytes aad,
						 Bytes encrypted, uint8_t *out);

/*
 * AES-256-CMAC with the same key.  XAES derives its keys with this function
 * from messages of one block, so the message must be longer than that.
 */
extern void xaes_mac(const uint8_t key[XAES_KEY_BYTES], Bytes message,
					 uint8_t out[XAES_TAG_BYTES]);

#endif /* STORAGE_ENCRYPTION_XAES_H */
