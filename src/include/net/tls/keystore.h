/*
 * keystore.h
 *    Private keys on their way from key_file to the signer.
 *
 *  key_file --> loader --> memfd --> signer
 *
 * The loader is a child of the postmaster that checks the key and ends.  The
 * postmaster holds the memfd but never reads it, so the key is not in its
 * memory, which backends inherit.  A signer that is started again finds the
 * keys in force there, whatever has become of the files.
 */
#ifndef NET_TLS_KEYSTORE_H
#define NET_TLS_KEYSTORE_H

#include <stdbool.h>
#include <stdint.h>

#include "net/tls/signing.h"

/*
 * Keys that it holds.  Handshakes that began before a reload still need the
 * earlier one.
 */
#define KEYSTORE_SLOTS 4

/* A descriptor, or -1 with errno set. */
extern int keystore_create(void);

/* Replaces the key in a slot.  False with errno set. */
extern bool keystore_put(int fd, uint32_t slot,
						 const uint8_t id[SIGNING_ID_BYTES],
						 struct evp_pkey_st *key);

/* The key with this id, which the caller frees, or NULL. */
extern struct evp_pkey_st *keystore_get(int fd,
										const uint8_t id[SIGNING_ID_BYTES]);

#endif /* NET_TLS_KEYSTORE_H */
