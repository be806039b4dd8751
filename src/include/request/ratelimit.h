/*
 * ratelimit.h
 *    Delays the calls of users who have a RATE LIMIT.
 */
#ifndef REQUEST_RATELIMIT_H
#define REQUEST_RATELIMIT_H

#include "request/request.h"

/*
 * Call the handler of an identified request, unless the request must wait or is
 * refused.  After a wait it continues with `restart`, which must identify it
 * again.  A request waits at most once.
 */
extern ReqResult ratelimit_run(Request *req, ReqEventFn restart);

/* Make the user's later calls pay for bytes that this one has caused. */
extern void ratelimit_charge(Request *req, size_t bytes);

/* Remove a request from its queue, if it is in one. */
extern void ratelimit_forget(Request *req);

/* Has any call of this connection had to wait? */
extern bool ratelimit_has_delayed(void);

#endif /* REQUEST_RATELIMIT_H */
