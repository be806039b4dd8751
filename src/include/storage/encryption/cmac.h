/*
 * cmac.h
 *    AES-CMAC (NIST SP 800-38B, RFC 4493), for deriving keys.
 *
 * One thread at a time may use a Cmac.  A failure of OpenSSL is FATAL.
 */
#ifndef STORAGE_ENCRYPTION_CMAC_H
#define STORAGE_ENCRYPTION_CMAC_H

#include <stddef.h>
#include <stdint.h>

#include "lib/bytes.h"
#include "storage/encryption/aes.h"

#define CMAC_BYTES 16

typedef struct Cmac
{
	Aes *aes;
	uint8_t k1[CMAC_BYTES];
	uint8_t k2[CMAC_BYTES];
} Cmac;

/* key_bytes is 16 or 32.  The Cmac has no key yet. */
extern void cmac_init(Cmac *cmac, size_t key_bytes);
/* Also wipes the key. */
extern void cmac_fini(Cmac *cmac);

/* The key is copied, and serves all messages until the next call. */
extern void cmac_set_key(Cmac *cmac, const uint8_t *key);
/* out must not overlap the message. */
extern void cmac_compute(Cmac *cmac, Bytes message, uint8_t out[CMAC_BYTES]);

#endif /* STORAGE_ENCRYPTION_CMAC_H */
