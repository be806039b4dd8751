/*
 * servicecall.h
 *    Service calls: the requests of this connection to the authenticator and
 *    the admin worker.
 *
 * For the files of request/.  Each mailbox channel has its own queue, so that a
 * request with a token does not wait until a password is hashed.  The service
 * has the first call of each queue (storage/ipc/mailbox.h); the others wait
 * here.
 */
#ifndef REQUEST_SERVICECALL_H
#define REQUEST_SERVICECALL_H

#include "authn/service.h"
#include "request/request.h"

/*
 * Called with the reply to a service call.  service and reply are valid until
 * this returns.  req is NULL if no request waits for the reply, or if the
 * request has ended.
 */
typedef void (*ServiceCallDoneFn)(Request *req, const ServiceRequest *service,
								  const AuthReply *reply);

/*
 * Copy service and append it to its queue.  It is sent in the name of token,
 * unless that is NULL.  The request becomes pending
 * (request/pending.h); req is NULL if no request waits for the reply.  Returns
 * ERR_SERVICE_REQUEST_TOO_LARGE if the call of a request does not fit into a
 * mailbox. A call without a request must fit.
 */
extern ErrCode servicecall_start(Request *req, SessionToken *token,
								 const ServiceRequest *service,
								 ServiceCallDoneFn done);

/*
 * Do too many calls without a request wait?  Then the caller must leave out
 * each such call that it can make later.
 */
extern bool servicecall_is_backlogged(void);

/* Take the replies that have come, and call the function `done` of each. */
extern void servicecall_on_replies(void);

#endif /* REQUEST_SERVICECALL_H */
