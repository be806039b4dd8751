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

/* Set whether requests_are_awaited() counts the request. */
extern void request_set_awaited(Request *req, bool is_awaited);

/* Make the whole response of a unary request that has succeeded. */
extern void request_make_response(Request *req);

/*
 * Act on the result of a handler or a continuation.  After DONE and FAILED the
 * request is answered, and may be destroyed when this returns.
 */
extern void request_settle(Request *req, ReqResult result);

/*
 * End the requests whose tokens the authenticator has revoked since the last
 * call (identify.c).
 */
extern void identify_on_revocations(void);

/*
 * Give an identity to a request that the server itself has made (identify.c).
 */
extern void request_act_as(Request *req, const Identity *identity);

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
 * Requests that may go on for any time: streams, and RPCs with RPC_FLAG_ENDLESS
 * (stream_abort.c).  request_stream_end_token() ends those that were begun with
 * this token.
 */
extern void request_stream_keep(Request *req);
extern void request_stream_forget(Request *req);
/* Has this user such a request? */
extern bool request_stream_has_user(Bytes user);
extern void request_stream_end_token(const Credentials *credentials);

/* End the lasting requests that have a token with such an identity. */
typedef bool (*IdentityTestFn)(const Identity *identity, const void *arg);
extern void request_stream_end_tokens_if(IdentityTestFn must_end,
										 const void *arg);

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
