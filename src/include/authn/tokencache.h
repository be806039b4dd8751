/*
 * tokencache.h
 *    The JWTs whose signatures this member has verified, in shared memory.
 *
 * The authenticator is the only writer.  Backends map the cache read-only and
 * take no lock.  An entry only replaces the verification of the signature:
 * authn/tokenlookup.h checks its claims against the store for each use.
 *
 * An entry has the SHA-256 of its token, never the token.  No process accepts
 * that digest in place of the token.
 */
#ifndef AUTHN_TOKENCACHE_H
#define AUTHN_TOKENCACHE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "authn/jwt/token_jwt.h"
#include "storage/ipc/control.h"

#define TOKENCACHE_ENTRIES 16384
/* the token of a user with a longer name is verified for each connection */
#define TOKENCACHE_MAX_USER_BYTES 136

/* subsystemlist.h */
extern size_t tokencache_shmem_size(const ControlSizes *sizes);
extern void tokencache_shmem_init(void *memory, const ControlSizes *sizes);

/*
 * Any process: the claims of a token that was verified with the keys in force,
 * and has not expired at now_s (seconds since 1970).  False says nothing about
 * the token.
 */
extern bool tokencache_find(Bytes token, int64_t now_s, JwtClaims *claims);

/*
 * Authenticator: drop all entries, before it reads the keys.  The entries that
 * it adds then count until control_reload_generation() differs from this one.
 */
extern void tokencache_reset(uint64_t reload_generation);

/* Authenticator: it has verified this token at now_s. */
extern void tokencache_add(Bytes token, int64_t now_s, const JwtClaims *claims);

#endif /* AUTHN_TOKENCACHE_H */
