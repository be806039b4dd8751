/*
 * aes.h
 *    AES for short messages and frequently changing keys.
 *
 * One thread at a time may use an Aes.  A failure of OpenSSL is FATAL.
 */
#ifndef STORAGE_ENCRYPTION_AES_H
#define STORAGE_ENCRYPTION_AES_H

#include <stdint.h>

#include "lib/bytes.h"

typedef struct Aes Aes;

/* name is OpenSSL's for a cipher in ECB or CTR mode, such as "AES-128-CTR". */
extern Aes *aes_create(const char *name);
extern void aes_destroy(Aes *aes);

/* Both arguments are copied.  counter has 16 bytes, or is NULL in ECB mode. */
extern void aes_begin(Aes *aes, const uint8_t *key, const uint8_t *counter);

/* out receives in.len bytes, and may be in.data.  ECB needs whole blocks. */
extern void aes_apply(Aes *aes, Bytes in, uint8_t *out);

#endif /* STORAGE_ENCRYPTION_AES_H */
