/*
 * reqstate.c
 *    The states of a request, and the transitions that are allowed.
 */
#include "server.h"

/* this layer and below */
#include "request/lifecycle.h"
#include "request/request_internal.h"

#define BIT(state) (1u << (state))

/* the states that may follow each state */
static const uint8_t next_states[] = {
	[REQ_RECEIVED] =
		BIT(REQ_IDENTIFYING) | BIT(REQ_PERMITTED) | BIT(REQ_FINISHED),
	[REQ_IDENTIFYING] =
		BIT(REQ_BARRIER) | BIT(REQ_PERMITTED) | BIT(REQ_FINISHED),
	[REQ_BARRIER] = BIT(REQ_PERMITTED) | BIT(REQ_FINISHED),
	[REQ_PERMITTED] = BIT(REQ_WAITING) | BIT(REQ_FINISHED),
	[REQ_WAITING] = BIT(REQ_WAITING) | BIT(REQ_FINISHED),
	[REQ_FINISHED] = 0,
};

/* requests with is_awaited set */
static uint32_t nawaited;

void
request_move(Request *req, ReqState next)
{
	Assert((next_states[req->state] & BIT(next)) != 0);
	req->state = next;
	request_set_awaited(req, next == REQ_WAITING && req->auth.was_permitted &&
								 (req->rpc->flags & RPC_FLAG_ENDLESS) != 0);
}

/* Set req->is_awaited, and keep the number of requests that have it set. */
void
request_set_awaited(Request *req, bool is_awaited)
{
	Assert(nawaited >= req->is_awaited);
	nawaited += is_awaited;
	nawaited -= req->is_awaited;
	req->is_awaited = is_awaited;
}

bool
requests_are_awaited(void)
{
	return nawaited > 0;
}
