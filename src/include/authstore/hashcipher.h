/*
 * hashcipher.h
 *    Encrypts password hashes in store memory, which all backends can read.
 *
 * The key is random, made at each start of the server, and never leaves shared
 * memory.  control_seal() hides it from backends, so only the raft worker, the
 * authenticator and the postmaster can use it.  Programs without the control
 * area, such as clav_dump, have no key: their store memory is their own, and
 * the hashes in it are plain.
 */
#ifndef AUTHSTORE_HASHCIPHER_H
#define AUTHSTORE_HASHCIPHER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/buf.h"
#include "storage/ipc/control.h"

/* subsystemlist.h */
extern size_t hashcipher_shmem_size(const ControlSizes *sizes);
extern void hashcipher_shmem_init(void *memory, const ControlSizes *sizes);
extern void hashcipher_seal(int slot);

/* A number for one hash, never given twice with the same key.  Any thread. */
extern uint64_t hashcipher_nonce(void);

/*
 * Encrypt, or decrypt what was encrypted with this nonce.  out has room for
 * in.len bytes.  Any thread.  In a sealed backend this is a fault of memory
 * access.
 */
extern void hashcipher_apply(uint64_t nonce, Bytes in, uint8_t *out);

/*
 * A list of encrypted hashes, with which a backend asks the authenticator for
 * the plain ones.  A user without a hash has an empty one.
 */
extern void hashcipher_list_add(Buf *list, uint64_t nonce, Bytes encrypted);

/*
 * Append the plain hashes, each with its length (buf_put_bytes()).  Returns
 * false if the list is malformed.
 */
extern bool hashcipher_list_decrypt(Bytes list, Buf *out);

#endif /* AUTHSTORE_HASHCIPHER_H */
