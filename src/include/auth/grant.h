/*
 * grant.h
 *	  The valid tokens that clients have sent on this connection, with their users.
 *
 * The authenticator checks a token once for each connection.  The backend keeps
 * the verdict here, in its own memory, so that later requests need not ask
 * again.  For each request identity_resolve() checks that the user still has
 * the credentials of that time.
 *
 * Thread: the event loop.
 */
#ifndef AUTH_GRANT_H
#define AUTH_GRANT_H

#include <stdbool.h>
#include <stdint.h>

#include "auth/inquiry.h"

typedef struct Grant
{
	Identity	identity;		/* valid until the next grant_keep() */
	uint64_t	login_index;	/* log index of the login; 0: a JWT */
	bool		is_due;			/* the authenticator should check the token again
								 * in the background: that renews a simple token,
								 * and finds out if the key of a JWT was removed */
} Grant;

/*
 * Find a token.  Returns false if the authenticator has not checked it, or too
 * long ago.  is_due is true for one caller each time that a new check is due.
 */
extern bool grant_find(Bytes token, Grant *grant);

/*
 * Choose the place where auth/proof.h records the user of this token, 0 to
 * PROOF_TOKENS - 1; for the inquiry.  Removes the token that was there.  If its
 * revocation could not reach this process any more, it is appended to `lost`,
 * and the caller ends what runs with it.
 */
extern uint32_t grant_place(Bytes token, Buf *lost);

/*
 * Forget the token at this place, and append it to `token`; nothing if there is
 * none.
 */
extern void grant_revoke(uint32_t place, Buf *token);

/*
 * Keep the authenticator's verdict on a token; if it is an error, the token is not found any more.  Returns
 * true if the caller must end what runs with the token: nobody will revoke it any more, or it has other rights now.
 */
extern bool grant_keep(Bytes token, const Verdict *verdict);

#endif							/* AUTH_GRANT_H */
