/*
 * sessiontoken.h
 *	  The credentials of this connection that the authenticator has accepted.
 *
 * This table is the backend's side of the session authorizations
 * (auth/proof.h): each entry has the same slot number in both.  The backend
 * keeps the authenticator's reply here, so that later requests need not ask
 * again.  The caller checks an identity with token_is_valid() for each request.
 *
 * An entry is for a token, or for the user of the connection if modules must
 * add their policy to that user (credentials_need_check()).
 *
 * Thread: the event loop.
 */
#ifndef AUTH_SESSIONTOKEN_H
#define AUTH_SESSIONTOKEN_H

#include <stdbool.h>
#include <stdint.h>

#include "auth/identity.h"
#include "auth/inquiry.h"

/*
 * Ends the running requests with these credentials, because the authenticator
 * has revoked them or cannot revoke them any more.  It may call the functions
 * below.
 */
typedef void (*SessionTokenEndFn) (const Credentials *credentials);

/*
 * Returns NULL if the authenticator has not accepted the credentials, or too
 * long ago.  The identity is valid until the table changes.
 *
 * *is_due is true for one caller each time that the authenticator should check
 * them again in the background.  That check keeps a simple token alive, and
 * finds out if the key of a JWT was removed.
 */
extern const Identity *sessiontoken_find(const Credentials *credentials,
										 bool *is_due);

/*
 * The slot for a request to the authenticator, 0 to PROOF_TOKENS - 1.  New
 * credentials may evict the least recently used ones.
 */
extern uint32_t sessiontoken_assign(const Credentials *credentials,
									SessionTokenEndFn end);

/*
 * Keep the authenticator's reply.  After an error the credentials are not found
 * any more.  Returns true if the caller must end the running requests with
 * them: nobody would revoke these later, or their permissions have changed.
 */
extern bool sessiontoken_keep(const Credentials *credentials,
							  const Verdict *reply);

/* The authenticator has revoked the session authorization in this slot. */
extern void sessiontoken_revoke(uint32_t slot, SessionTokenEndFn end);

#endif							/* AUTH_SESSIONTOKEN_H */
