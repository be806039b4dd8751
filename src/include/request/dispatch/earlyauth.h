/*
 * earlyauth.h
 *    Checks the token of a request whose body has yet to arrive.
 *
 * For a backend whose client has not authenticated.  If the token is valid, the
 * authenticator records its user for the connection (authn/connauth.h).
 */
#ifndef REQUEST_DISPATCH_EARLYAUTH_H
#define REQUEST_DISPATCH_EARLYAUTH_H

#include "request/dispatch/metadata.h"

/* Keep a copy of the headers' token, unless another is being checked. */
extern void earlyauth_begin(const GrpcHead *head);
/* Start that check, or clean up after it.  Call after each piece of input. */
extern void earlyauth_work(void);
/* A request is about to check these credentials itself. */
extern void earlyauth_cancel(const Credentials *credentials);

#endif /* REQUEST_DISPATCH_EARLYAUTH_H */
