/*
 * reqstate.c
 *    The states of a request, and the transitions that are allowed.
 */
#include "server.h"

/* this layer and below */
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

void
request_move(Request *req, ReqState next)
{
	Assert((next_states[req->state] & BIT(next)) != 0);
	req->state = next;
}
