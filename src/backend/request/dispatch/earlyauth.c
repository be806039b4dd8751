/*
 * earlyauth.c
 *    Checks the token of a request whose body has yet to arrive.
 *
 * The check is a request of its own, so it takes the usual steps, including the
 * auth barrier on a member that lags.  It permits nothing and has no response.
 * The client's request looks the token up again and reports any error.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "request/dispatch/earlyauth.h"
#include "request/handler.h"
#include "request/identify.h"
#include "request/lifecycle.h"
#include "request/request_internal.h"

/* not in the table of RPCs, so no client can call it */
static const RpcInfo check_rpc = {.id = RPC_NONE,
								  .service = "claviger.Auth",
								  .method = "CheckToken",
								  .kind = RPC_UNARY};

/* NULL: none; a process has only one connection */
static Request *check;

static ReqResult on_identified(Request *req);
static void end_check(Request *req);

void
earlyauth_begin(const GrpcHead *head)
{
	static const RequestOps ops = {.finished = end_check};

	if (check != NULL || head->token.len + head->authorization.len == 0)
		return;
	check = request_create(NULL, &check_rpc, &ops, NULL);
	metadata_fill_request(head, BYTES_EMPTY, check);
}

void
earlyauth_work(void)
{
	if (check != NULL && check->state == REQ_RECEIVED)
	{
		check->started_us = clock_monotonic_us();
		request_settle(check, request_run(check, on_identified));
	}
	if (check != NULL && check->stream.is_parked)
		end_check(check);
}

/* Most bodies arrive with their headers, and then one check is enough. */
void
earlyauth_cancel(const Credentials *credentials)
{
	if (unlikely(check != NULL) && check->state == REQ_RECEIVED &&
		bytes_equal(credentials->token, check->protocol.credentials.token))
		end_check(check);
}

/* Try again after the auth barrier, or wait for earlyauth_work(). */
static ReqResult
on_identified(Request *req)
{
	if (req->auth.identity_error != ERR_NONE &&
		req->auth_barrier.state == AUTHBARRIER_TENTATIVE)
	{
		req->auth_barrier.state = AUTHBARRIER_WANTED;
		return request_fail(req, ERR_NO_LEADER);
	}
	req->stream.is_parked = true;
	return REQ_PENDING;
}

/* Also RequestOps.finished, for a check that has timed out. */
static void
end_check(Request *req)
{
	check = NULL;
	request_destroy(req);
}
