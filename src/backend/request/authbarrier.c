/*
 * authbarrier.c
 *    Keeps a member that lags from deciding by outdated users and permissions.
 *
 * Apply checks a write again, and a linearizable read is checked after its read
 * barrier.  Other decisions need a barrier of their own, the auth barrier:
 *
 *  request_run --> TENTATIVE --permitted---------------------------> SETTLED
 *                      |                                              ^  ^
 *                      v refused, or state is stale        barrier    |  |
 *                   WANTED ---------------> WAITING ------------------'  |
 *  request_run_after_auth_barrier -----------^  `--no leader--> CUT_OFF -'
 *
 * The handler runs in TENTATIVE, and again after WAITING.  So a handler must
 * change nothing before its permissions are checked, and must fail if the check
 * fails.  A permitted write pays for no barrier unless precheck.c keeps it out
 * of the log, and an unauthenticated client causes one.  A write that has
 * waited for its audit event starts over with request_run().
 *
 * A member that is cut off serves what its own state permits, but keys only
 * within auth_max_staleness.  It cannot know that a refusal is right, so it
 * answers "no leader" instead, and the client takes its reads and streams to
 * another member (see must_hide_no_leader() in settle.c).
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/guc.h"

/* this layer and below */
#include "authbarrier.h"
#include "authn/staleness.h"
#include "request/handler.h"
#include "request/identify.h"
#include "request/pending.h"
#include "request/request_internal.h"
#include "storage/ipc/raftstatus.h"

/* how often a waiting request checks whether the member is cut off */
#define POLL_MS 100

static ReqResult run_tentatively(Request *req);
static ReqResult begin_wait(Request *req);
static ReqResult on_barrier(Request *req, const Completion *done);
static ReqResult run_cut_off(Request *req);
static bool is_cut_off(void);

ReqResult
request_run(Request *req, ReqEventFn handler)
{
	if (!authbarrier_may_lag())
		return request_identify(req, handler);
	req->auth_barrier.handler = handler;
	req->auth_barrier.state = AUTHBARRIER_TENTATIVE;
	return request_identify(req, run_tentatively);
}

ReqResult
request_run_after_auth_barrier(Request *req, ReqEventFn handler)
{
	if (!authbarrier_may_lag())
		return request_identify(req, handler);
	if (req->state == REQ_RECEIVED)
		request_move(req, REQ_IDENTIFYING);
	req->auth_barrier.handler = handler;
	return begin_wait(req);
}

ReqResult
authbarrier_on_expiry(Request *req, int64_t now_ms)
{
	Assert(req->auth_barrier.state == AUTHBARRIER_WAITING);
	if (is_cut_off())
	{
		pending_give_up(req);
		return run_cut_off(req);
	}
	if (now_ms >= req->auth_barrier.until_ms)
		return request_fail(req, req->auth_barrier.until_ms ==
										 req->protocol.deadline_ms ?
									 ERR_DEADLINE_EXCEEDED :
									 ERR_TIMEOUT);
	pending_set_expiry(
		req, clock_earlier(now_ms + POLL_MS, req->auth_barrier.until_ms));
	return REQ_PENDING;
}

/* Run the handler on the state that this member has. */
static ReqResult
run_tentatively(Request *req)
{
	ReqResult result = req->auth_barrier.handler(req);

	if (req->auth_barrier.state != AUTHBARRIER_WANTED)
	{
		req->auth_barrier.state = AUTHBARRIER_SETTLED;
		return result;
	}
	Assert(result == REQ_FAILED && req->response.body.len == 0);
	req->response.error = ERR_NONE;
	return begin_wait(req);
}

static ReqResult
begin_wait(Request *req)
{
	if (is_cut_off())
		return run_cut_off(req);
	req->auth_barrier.state = AUTHBARRIER_WAITING;
	req->wait.on_read = NULL;
	req->wait.on_completion = on_barrier;
	pending_submit_ring(req, SUBMIT_READ, BYTES_EMPTY);
	req->auth_barrier.until_ms = req->pending.expires_ms;
	pending_set_expiry(req, clock_earlier(clock_coarse_ms() + POLL_MS,
										  req->pending.expires_ms));
	return REQ_PENDING;
}

static ReqResult
on_barrier(Request *req, const Completion *done)
{
	if (done->error != ERR_NONE)
		return is_cut_off() ? run_cut_off(req) : request_fail(req, done->error);
	req->auth_barrier.state = AUTHBARRIER_SETTLED;
	return request_identify(req, req->auth_barrier.handler);
}

static ReqResult
run_cut_off(Request *req)
{
	if (guc_auth_max_staleness == 0)
		return request_fail(req, ERR_NO_LEADER);
	req->auth_barrier.state = AUTHBARRIER_CUT_OFF;
	return request_identify(req, run_tentatively);
}

/* Is the leader missing for longer than an election takes? */
static bool
is_cut_off(void)
{
	return atomic_load(&raftstatus_get()->leader_id) == 0 &&
		   staleness_silence_ms() >
			   STALENESS_INTERVAL_MS + 3 * guc_election_timeout;
}
