/*
 * handler.h
 *    The functions that a handler calls for its request: fail, check
 *    permissions, propose, read, wait, send.
 *
 * Backends only; thread: the event loop.  A function that returns a ReqResult
 * has dealt with the request, and the handler returns this result.
 */
#ifndef REQUEST_HANDLER_H
#define REQUEST_HANDLER_H

#include "authn/service.h"
#include "request/request.h"

extern ReqResult request_fail(Request *req, ErrCode error);
/*
 * The same with another text than that of errlist.h.  grpc_code -1: errlist.h's
 * code.
 */
extern ReqResult request_fail_text(Request *req, ErrCode error, int grpc_code,
								   const char *fmt, ...)
	__attribute__((format(printf, 4, 5)));

/*
 * Is the client permitted to do everything in the list, on a version that the
 * caller has pinned?  On ERR_NONE the request is PERMITTED.  This also returns
 * the errors of the credentials, such as a bad token.
 */
extern ErrCode request_authorize(Request *req, const StoreVersion *v,
								 const AccessList *access);

/*
 * May the client have this log operation executed?  Checks its permissions on
 * the current version, then alarms, quota and storage limits.
 * request_propose() does this too.  A handler calls it first only if a check
 * must come before the operation is complete: no password is hashed for a
 * client that may not set it.
 */
extern ErrCode request_permit(Request *req, const LogOp *op);

/*
 * Check the operation as request_permit() does, then its size, and propose it.
 * op->identity is filled in here.  If the quota is reached, this raises the
 * alarm NOSPACE.  on_completion gets the result, also an error of apply; NULL:
 * error, revision and body of the result become the response.
 *
 * An operation that would change nothing may get no log entry (precheck.c).  An
 * error then fails the request directly.  Otherwise on_completion gets a result
 * without a body, possibly before this function returns.
 */
extern ReqResult request_propose(Request *req, LogOp *op,
								 ReqCompletionFn on_completion);

/*
 * Call on_read when the published version is recent enough for a linearizable
 * read; at once if this member knows that it is, or if the token is invalid
 * even after an auth barrier.  If the raft worker reports an error, the request
 * fails and on_read is not called.
 */
extern ReqResult request_read_barrier(Request *req, ReqReadFn on_read);
/*
 * The same, but always goes through the raft worker, to test that it replies.
 */
extern ReqResult request_worker_barrier(Request *req, ReqReadFn on_read);

/*
 * Wait while request_awaits_audit(), check the credential again, and call
 * resume.  Only a handler whose work could be observed needs this.  If the
 * audit fails or takes too long, the request fails instead.
 */
extern ReqResult request_await_audit(Request *req, ReqEventFn resume);

/* ---- for the handlers of streams ---- */

/*
 * Permit a stream to be open; every client may open one.  The handler calls
 * request_authorize() for each message on it.
 */
extern void request_permit_stream(Request *req);

/*
 * Send one message of the response: a header with
 * req->response.header_revision, and the fields.  Never blocks.  The fields are
 * copied; afterwards the Buf is empty and may be used again.  The request must
 * be PERMITTED.
 */
extern void request_send(Request *req, Buf *fields);

/*
 * Has the client received enough of the earlier messages?  If not, the handler
 * stops sending until on_writable is called; a few more small messages do no
 * harm.
 */
extern bool request_may_send(const Request *req);

/*
 * Append the response header to *out, as field 1.  Only for responses that have
 * the header in a nested message (RPC_FLAG_NO_HEADER); the others get it
 * without this call.
 */
extern void request_put_header(const Request *req, Buf *out);

/* End the stream, without an error unless request_fail() has been called. */
extern ReqResult request_end(Request *req);

/*
 * Memory for the current message.  A stream frees it when the next message
 * comes, so that a stream does not grow in days.  For a unary request it is
 * req->mcx.
 */
extern MemContext *request_scratch(Request *req);

/*
 * May a watch on this stream go on?  Like request_authorize(), but does not
 * change the state.  A token that was valid when the watch began is enough,
 * even if it has expired since; it ends with its user, and when the user gets a
 * new password.  The watch also ends if its range was not readable for a while
 * since the version whose nread_perm_changes was `since`.
 */
extern ErrCode request_recheck(Request *req, const StoreVersion *v,
							   const KeyRange *range, uint64_t since);
/* The same for other needs, and only on this version. */
extern ErrCode request_recheck_access(Request *req, const StoreVersion *v,
									  const AccessList *access);
/*
 * A request that keeps reading repeats its audit event from time to time, which
 * request_recheck_access() sees to.  If it has several watches, it must ask
 * first whether that is due, and pass the ranges of them all, as NEED_READ.
 */
extern bool request_audit_is_due(const Request *req);
extern void request_repeat_audit(Request *req, const AccessList *access);
/* After watch_start(): have the watch checked again when time requires that. */
extern void request_schedule_recheck(const Request *req, const StoreVersion *v);

/* ---- to wait ---- */

/*
 * Wait for an event that request/ does not know, such as the change of a
 * watched key.  There is no timeout except the client's deadline.
 *
 * When the event has come, the handler's callback calls request_resume() with
 * the result that a continuation would return; this may destroy the request.
 * If the request is cancelled earlier, the handler learns it from a callback on
 * req->mcx (mcx_on_reset).
 *
 * A callback may also call request_resume() for a stream that is not parked, in
 * order to end it.
 */
extern ReqResult request_park(Request *req);
extern void request_resume(Request *req, ReqResult result);

/*
 * Make a service call: the authenticator checks or hashes a password.  The
 * request must be PERMITTED, because a hash costs much processor time.  service
 * is copied.  If it does not fit into a mailbox, the request fails with
 * ERR_REQUEST_TOO_LARGE.
 */
extern ReqResult request_call_service(Request *req,
									  const ServiceRequest *service,
									  ReqReplyFn on_reply);

/*
 * Send the raft worker a record that is not a log operation (SubmitKind in
 * storage/ipc/ring.h).  The payload is the client's identity, then `rest`.  The
 * request must be PERMITTED.
 */
extern ReqResult request_submit(Request *req, SubmitKind kind, Bytes rest,
								ReqCompletionFn on_completion);

/*
 * Call on_timer at at_ms (CLOCK_MONOTONIC), or in the next iteration of the
 * event loop if that time has passed.  For long work, which is done in slices,
 * and for events that nothing reports.  Replaces an earlier call for the same
 * request.  The request must be PERMITTED.  If the client's deadline comes
 * first, the request fails.
 */
extern ReqResult request_wait_until(Request *req, int64_t at_ms,
									ReqTimerFn on_timer);

#endif /* REQUEST_HANDLER_H */
