/*
 * request_internal.h
 *    How a request moves from state to state: for request/ and its dispatch/.
 */
#ifndef REQUEST_REQUEST_INTERNAL_H
#define REQUEST_REQUEST_INTERNAL_H

#include "request/request.h"

/*
 * The request has reached dispatch: start its clock, count it, and show its RPC
 * in the process slot.
 */
extern void request_begin(Request *req);

/*
 * Go to the next state, which must be one that reqstate.c allows after this
 * one.
 */
extern void request_move(Request *req, ReqState next);

/* Make the whole response of a unary request that has succeeded. */
extern void request_make_response(Request *req);

/*
 * Act on the result of a handler or a continuation.  After DONE and FAILED the
 * request is answered, and may be destroyed when this returns.
 */
extern void request_settle(Request *req, ReqResult result);

/* The audit is done with a stream.  False if it has held no message. */
extern bool request_send_held(Request *req);

/* Switch to the successor of the request's credential, if it has one. */
extern bool identify_move_to_successor(Request *req);

/* The credential that the request waits for has changed to this state. */
extern void identify_end_wait(Request *req, CredentialState state);

/* Is this a stream, lock or campaign that runs in the name of a user? */
extern bool identify_is_lasting(const Request *req);

/*
 * Replace the credential of a request, and clear its identity.  Takes over a
 * reference; token may be NULL (identify.c).
 */
extern void identify_set_token(Request *req, SessionToken *token);

/* Continue a request with the reply to its record in the ring (lifecycle.c). */
extern void request_complete(Request *req, const Completion *done);

/*
 * Streams whose client requires a leader (stream_abort.c).
 * request_stream_check_leader() ends them when there has been no leader for
 * some time; it is due at request_stream_next_check_ms() (-1: there are no such
 * streams).
 */
extern void request_stream_guard(Request *req);
extern void request_stream_unguard(Request *req);
extern int64_t request_stream_next_check_ms(void);
extern void request_stream_check_leader(int64_t now_ms);

/*
 * Has request_authorize() permitted the request, and has it not been answered
 * yet?
 */
static inline bool
request_is_permitted(const Request *req)
{
	return req->state == REQ_PERMITTED || req->state == REQ_WAITING;
}

static inline bool
request_is_stream(const Request *req)
{
	return req->rpc->kind != RPC_UNARY;
}

#endif /* REQUEST_REQUEST_INTERNAL_H */
