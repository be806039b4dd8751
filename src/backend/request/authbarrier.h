/*
 * authbarrier.h
 *    Decisions on a member that may lag behind: for the files of request/.
 */
#ifndef REQUEST_AUTHBARRIER_H
#define REQUEST_AUTHBARRIER_H

#include "request/request.h"

/* ---- authbarrier_check.c ---- */

/* Could another member have applied a change that this one lacks? */
extern bool authbarrier_may_lag(void);

/*
 * This member's state refuses the request with `error`.  Returns the error for
 * the handler.  If req->auth_barrier.state is AUTHBARRIER_WANTED afterwards,
 * the handler will run again, and the refusal must leave no trace.
 */
extern ErrCode authbarrier_refusal(Request *req, ErrCode error);

/* The same for the result of authorize(), which may also be ERR_NONE. */
extern ErrCode authbarrier_decision(Request *req, const StoreVersion *v,
									const AccessList *access, ErrCode error);

/* The identity for the log entry of a request; borrows from the request. */
extern Identity authbarrier_proposer(Request *req);

/* ---- authbarrier.c ---- */

/* A request in AUTHBARRIER_WAITING has reached its expires_ms. */
extern ReqResult authbarrier_on_expiry(Request *req, int64_t now_ms);

#endif /* REQUEST_AUTHBARRIER_H */
