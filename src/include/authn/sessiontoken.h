/*
 * sessiontoken.h
 *    The credentials of this connection that the authenticator has accepted.
 *
 * This table is the backend's side of the session authorizations
 * (authn/sessionauth.h): each entry has the same slot number in both.  The
 * backend keeps the authenticator's reply here, so that later requests need no
 * new validation.  The caller checks an identity with token_is_valid() for each
 * request.
 *
 * An entry is for a token, or for the user of the connection if modules must
 * add their policy to that user (identity_needs_check()).
 *
 * A token may be evicted or revoked, and come again, while its check is queued.
 * The reply to that check says nothing about the new entry, whose slot has no
 * session authorization for the token.  So each new entry gets a number of its
 * own, its incarnation, and a reply counts only for that incarnation.
 *
 * Thread: the event loop.
 */
#ifndef AUTHN_SESSIONTOKEN_H
#define AUTHN_SESSIONTOKEN_H

#include <stdbool.h>
#include <stdint.h>

#include "authn/service.h"
#include "authn/identity.h"

/*
 * Ends the running requests with these credentials, because the authenticator
 * has revoked them or cannot revoke them any more.  It may call the functions
 * below.
 */
typedef void (*SessionTokenEndFn)(const Credentials *credentials);

/*
 * From now on, a user for whom the function returns true keeps one token in the
 * table, and so a session authorization.  That holds for up to 16 users.
 */
extern void sessiontoken_spare_users(bool (*is_spared_fn)(Bytes user));

/* Are both for the same entry?  Compares the texts in constant time. */
extern bool sessiontoken_same_credentials(const Credentials *a,
										  const Credentials *b);

/*
 * Returns NULL if the authenticator has not accepted the credentials, or too
 * long ago.  The identity is valid until the table changes.
 *
 * *is_due is true for one caller each time that the authenticator should check
 * them again in the background.  That check keeps a simple token alive.
 */
extern const Identity *sessiontoken_find(const Credentials *credentials,
										 bool *is_due);

/*
 * The sources of the credentials' policy (common/policy.h), as of their last
 * check.  Empty if there are none.  Valid until the table changes.
 */
extern Bytes sessiontoken_policy_sources(const Credentials *credentials);

/*
 * Set token_slot and incarnation in a request to the authenticator.
 * New credentials may evict the least recently used ones.
 */
extern void sessiontoken_assign(const Credentials *credentials,
								TokenCheck *check, SessionTokenEndFn end);

/*
 * Keep the reply to this check.  After an error the credentials are not found
 * any more.  Returns true if the caller must end the running requests with
 * them: the authenticator would not revoke these later, or their permissions
 * have changed.
 */
extern bool sessiontoken_keep(const TokenCheck *check, const AuthReply *reply);

/* The authenticator has revoked the session authorization in this slot. */
extern void sessiontoken_revoke(uint32_t slot, SessionTokenEndFn end);

/*
 * Hits.  A backend that finds a token in shared memory serves the read at once,
 * and has the authenticator check the token in the background.  Until that
 * check succeeds, the token is provisional: it has no session authorization, so
 * the authenticator cannot revoke it, and sessiontoken_find() does not find it.
 */

/* False if too many checks of other hits are under way. */
extern bool sessiontoken_may_hit(const Credentials *credentials);

/*
 * Note a hit, after sessiontoken_may_hit().  Returns true if the caller must
 * start the check, and call sessiontoken_end_hit() with its result.
 */
extern bool sessiontoken_begin_hit(const Credentials *credentials,
								   const Identity *identity,
								   SessionTokenEndFn end);
extern void sessiontoken_end_hit(const TokenCheck *check, bool is_accepted,
								 SessionTokenEndFn end);

extern bool sessiontoken_is_provisional(const Credentials *credentials);

#endif /* AUTHN_SESSIONTOKEN_H */
