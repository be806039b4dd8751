/*
 * audit.h
 *    Tells modules with an audit sink what clients ask for, and what is
 *    decided.
 *
 *  request_authorize --> audit_decision ---------+
 *  request_propose ----> audit_before_effect ----+--> auditsend.c
 *                        audit_submitted         |      --> authenticator
 *  request_complete ---> audit_result -----------+        --> modules
 *  request_settle -----> audit_before_response --'
 *
 * For the files of request/.  Without such a module, each call costs one read
 * of shared memory.
 */
#ifndef REQUEST_AUDIT_H
#define REQUEST_AUDIT_H

#include "authz/authorize.h"
#include "request/request.h"

/*
 * The decision about a request, or about a message of a stream.  Returns the
 * decision, or ERR_NOT_AUDITED if audit_required is on and no event can be
 * queued.
 */
extern ErrCode audit_decision(Request *req, const StoreVersion *v,
							  const AccessList *access, ErrCode error);

/*
 * Before audit_decision() permits a request in permissive mode: it would have
 * been refused with this error.
 */
extern void audit_unenforced(Request *req, const StoreVersion *v,
							 const AccessList *access, ErrCode error);

/*
 * The request is about to queue a record or a call that may change something.
 * Returns false if it must fail with ERR_NOT_AUDITED instead.
 */
extern bool audit_before_effect(Request *req);

/*
 * The backend is about to evaluate a transaction that writes.  Returns false if
 * the request must wait for its events first.
 */
extern bool audit_before_prediction(Request *req);

/* After pending_submit_ring(): a change of keys gets an event of its result. */
extern void audit_submitted(Request *req, const LogOp *op);

/* The raft worker has replied to this request. */
extern void audit_result(Request *req, const Completion *done);

/* For every reply: it may be that of a write whose request has given up. */
extern void audit_late_result(const Completion *done);

/* The handler has finished, and req->response.error is its result. */
extern void audit_before_response(Request *req);

/* Did a round begin since the last call?  All watches need a recheck then. */
extern bool audit_has_new_round(void);

/* The request ends. */
extern void audit_forget(Request *req);

#endif /* REQUEST_AUDIT_H */
