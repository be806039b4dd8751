/*
 * audit.h
 *    Tells modules with an audit sink what clients ask for, and what is
 *    decided.
 *
 *  request_identify ---> audit_throttle
 *  request_authorize --> audit_decision --> authenticator --> modules
 *  request_propose ----> audit_submitted
 *  request_complete ---> audit_result ----> authenticator --> modules
 *  request_settle  ----> audit_is_awaited
 *
 * With audit_required, no response is sent before its event is kept.
 *
 * For the files of request/.  Without such a module, each call costs one read
 * of shared memory.
 */
#ifndef REQUEST_AUDIT_H
#define REQUEST_AUDIT_H

#include "authz/authorize.h"
#include "request/request.h"

/*
 * request_settle(), which is in a higher layer.  The audit calls it for a
 * request that has waited for its events, and for a stream that has lost one.
 */
typedef void (*AuditSettleFn)(Request *req, ReqResult result);

extern void audit_init(AuditSettleFn fn);

/*
 * Returns true if the request must wait, because its connection is too far
 * ahead of the audit.  It is then pending, and continues with `resume`.
 */
extern bool audit_throttle(Request *req, ReqEventFn resume);

/*
 * The decision about a request, or about a message of a stream.  Returns the
 * decision, or ERR_NOT_AUDITED if audit_required is on and no event can be
 * queued.
 */
extern ErrCode audit_decision(Request *req, const StoreVersion *v,
							  const AccessList *access, ErrCode error);

/*
 * Before audit_decision() permits a request in permissive mode: it would have
 * been refused with this error.  Returns ERR_NONE or ERR_NOT_AUDITED.
 */
extern ErrCode audit_unenforced(Request *req, const StoreVersion *v,
								const AccessList *access, ErrCode error);

/* After pending_submit_ring(): a change of keys gets an event of its result. */
extern void audit_submitted(Request *req, const LogOp *op);

/* The raft worker has replied to this request. */
extern void audit_result(Request *req, const Completion *done);

/* For every reply: it may be that of a write whose request has given up. */
extern void audit_late_result(const Completion *done);

/*
 * Must the response to this request wait for the audit?  request_settle() is
 * called again when the wait is over; *error is then set if the event could not
 * be kept.
 */
extern bool audit_is_awaited(Request *req, ErrCode *error);

/* The request ends. */
extern void audit_forget(Request *req);

/* Events that are not yet made or kept, for the end of the process. */
extern uint32_t audit_pending(void);

#endif /* REQUEST_AUDIT_H */
