/*
 * identity.h
 *    Finds the user of a request from its token or the connection's
 *    certificate.
 *
 * If the request has a token, the token alone decides: with a bad or empty one
 * the request is refused, whatever the certificate says.  Without a token, the
 * common name (CN) of the certificate is the user's name.  With an empty CN,
 * the request has no user.  A CN that no user has still makes an identity, as
 * in etcd, but it is only permitted what needs NEED_ANY_NAME
 * (authz/authorize.h).  See doc/reference/etcd-auth.md 3.
 */
#ifndef AUTHN_IDENTITY_H
#define AUTHN_IDENTITY_H

#include <stdbool.h>

#include "common/identity.h"
#include "storage/cow/store.h"
#include "utils/errcodes.h"
#include "utils/mmgr.h"

typedef struct Credentials
{
	bool has_token;	   /* a token was sent, even an empty one */
	Bytes token;	   /* without "Bearer " */
	Bytes common_name; /* of the verified certificate; empty: none */
} Credentials;

/*
 * Find the identity on a pinned version.  Returns false if the authenticator
 * must check the token first; then *identity and *error mean nothing.
 *
 * *error is ERR_INVALID_AUTH_TOKEN for a bad token.  While authentication is
 * off, the result is IDENTITY_NONE, whatever the token.  The texts of the
 * identity are allocated in mcx, so they outlive the pin.  If *is_due is true,
 * the caller has the token checked again in the background.
 */
extern bool identity_resolve(const StoreVersion *v,
							 const Credentials *credentials, MemContext *mcx,
							 Identity *identity, ErrCode *error, bool *is_due);

/*
 * For a request that only reads, if identity_resolve() has returned false: find
 * its token in shared memory.  The texts of the identity are allocated in mcx.
 *
 * Returns false if the authenticator must decide.  This function refuses no
 * token.  The raft worker accepts nothing in the name of the identity until the
 * authenticator has checked the token too.
 */
extern bool identity_resolve_shared(const StoreVersion *v, Bytes token,
									MemContext *mcx, Identity *identity);

/* Do this backend's HBA rules permit a token of this user on its connection? */
extern bool identity_passes_rules(const Identity *identity);

/*
 * Must the authenticator accept these credentials first?  That is so for a
 * token, and for the user of the connection if a module may add a policy.
 */
extern bool identity_needs_check(const Credentials *credentials);

/* The part that decides: the token if there is one, else the name. */
static inline Bytes
credentials_text(const Credentials *credentials)
{
	return credentials->has_token ? credentials->token :
									credentials->common_name;
}

/* The reverse.  The result borrows from text. */
static inline Credentials
credentials_make(bool has_token, Bytes text)
{
	return has_token ? (Credentials) {.has_token = true, .token = text} :
					   (Credentials) {.common_name = text};
}

#endif /* AUTHN_IDENTITY_H */
