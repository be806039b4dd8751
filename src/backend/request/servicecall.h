/*
 * servicecall.h
 *	  Inquiries of this connection to the authenticator, one after the other.
 *
 * For the files of request/.  There is one line for passwords and one for
 * tokens, so that a request with a token does not wait until a password is
 * hashed.  The authenticator has the first inquiry of each line
 * (storage/ipc/mailbox.h); the others wait here.
 */
#ifndef REQUEST_SERVICECALL_H
#define REQUEST_SERVICECALL_H

#include "authn/authmsg.h"
#include "request/request.h"

/*
 * Called with the verdict on an inquiry.  Both are valid until this returns.
 * req is NULL if no request waits for the verdict, or if the request has ended.
 */
typedef void (*ServiceCallDoneFn) (Request *req, const AuthRequest *authreq,
							   const AuthReply *reply);

/*
 * Copy the inquiry and put it into its line.  The request becomes pending
 * (request/pending.h); req is NULL if no request waits for the verdict.  Returns
 * ERR_TOO_MANY_LOGINS if too many passwords of this connection wait already.
 */
extern ErrCode servicecall_start(Request *req, const AuthRequest *authreq,
					   ServiceCallDoneFn done);

/*
 * The same for an AUTHREQ_USAGE that the authenticator must not get before the
 * tokens that wait now.
 */
extern void servicecall_start_after_tokens(const AuthRequest *authreq, ServiceCallDoneFn done);

/* Take the verdicts that have come, and call the function `done` of each. */
extern void servicecall_on_replies(void);

#endif							/* REQUEST_SERVICECALL_H */
