/*
 * identify.h
 *    Finds out which user sends a request, before the handler runs.
 *
 * For dispatch and the console.
 */
#ifndef REQUEST_IDENTIFY_H
#define REQUEST_IDENTIFY_H

#include "request/request.h"

/*
 * Find out which user sends the request, or the next message of a stream, and
 * call `then`.  Returns PENDING while the authenticator checks a token that is
 * new to this connection.  A bad token does not fail the request here: `then`
 * first checks the fields of the message, and request_authorize() reports the
 * bad token after that, as in etcd.
 */
extern ReqResult request_identify(Request *req, ReqEventFn then);

/*
 * The same for a member that may lag.  If request_authorize() or
 * request_permit() refuses before the handler returns, the handler runs again
 * after a read barrier.
 */
extern ReqResult request_run(Request *req, ReqEventFn handler);

/*
 * For a request that neither apply nor a read barrier will check again: pass an
 * auth barrier first, unless this member is cut off.
 */
extern ReqResult request_run_after_auth_barrier(Request *req,
												ReqEventFn handler);

/*
 * Use the token without a request, so that it does not expire.  Does nothing
 * for a client without a token.
 */
extern void request_renew_credentials(const Credentials *credentials);

#endif /* REQUEST_IDENTIFY_H */
