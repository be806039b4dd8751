/*
 * tokenlookup.h
 *    Finds the user of one of the server's own tokens in shared memory.
 *
 * A simple token is in the store (authstore/simpletoken.h), a verified JWT in
 * the token cache (authn/tokencache.h).  The authenticator and the backends run
 * the same lookup.  The authenticator adds what only that process has, so it
 * accepts every token that a backend accepts.
 *
 * HBA rules and the policy of modules are left to the caller.
 */
#ifndef AUTHN_TOKENLOOKUP_H
#define AUTHN_TOKENLOOKUP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "authn/authmsg.h"
#include "authn/jwt/token_jwt.h"
#include "authstore/simpletoken.h"
#include "storage/ipc/control.h"

/* what the authenticator adds */
typedef struct TokenLookupOps
{
	/* Verify a token that is neither simple nor in the token cache. */
	bool (*verify_jwt)(Bytes token, int64_t now_s, JwtClaims *claims);
	/* Its age at a use that the store does not have yet; 0: there is none. */
	int64_t (*unreported_use_ms)(const SimpleToken *token);
} TokenLookupOps;

/* subsystemlist.h */
extern size_t tokenlookup_shmem_size(const ControlSizes *sizes);
extern void tokenlookup_shmem_init(void *memory, const ControlSizes *sizes);

/*
 * Find the user of a token on a pinned version.  ops is NULL in a backend.
 * reply->error is ERR_INVALID_AUTH_TOKEN unless the token is found, has not
 * expired, and passes token_is_valid().  The reply borrows from the version,
 * and is valid until the next call.
 *
 * Returns false if the token claims to be newer than the version: this member
 * may lag, so the reply may be wrong either way.
 */
extern bool tokenlookup_find(const StoreVersion *v, Bytes token,
							 const TokenLookupOps *ops, AuthReply *reply);

/* The age of a simple token, as this member measures it. */
extern int64_t tokenlookup_age_ms(const StoreVersion *v,
								  const SimpleToken *token);

/*
 * The time until a simple token expires without use; 0 or less: it has expired.
 * unreported_use_ms: as in TokenLookupOps.
 */
extern int64_t tokenlookup_left_ms(const StoreVersion *v,
								   const SimpleToken *token,
								   int64_t unreported_use_ms);

/*
 * Authenticator, at its start.  No simple token is found before this call, or
 * if the setting auth_token names no provider.
 */
extern void tokenlookup_begin(bool has_provider);

#endif /* AUTHN_TOKENLOOKUP_H */
