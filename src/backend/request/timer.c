/*
 * timer.c
 *    Requests that continue at a given time, or in the next iteration of the
 *    event loop.
 *
 * A request that takes long does a slice of its work in each iteration, so that
 * it does not delay the other requests of the connection.  A request that waits
 * for an event which nothing reports polls.  There are few such requests, so a
 * list is enough.  Timers that are due run in the order in which they were set.
 *
 * A timer that is set during an iteration runs in the next one at the earliest.
 * Otherwise a request that always continues at once would never let the loop go
 * on.
 */
#include "server.h"

/* system */
#include <sys/queue.h>

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "request/handler.h"
#include "request/request_internal.h"
#include "timer.h"

static TAILQ_HEAD(, Request) timers = TAILQ_HEAD_INITIALIZER(timers);
static uint32_t ntimers;
static uint64_t iteration;

void
timer_init(void)
{
	TAILQ_INIT(&timers);
	ntimers = 0;
}

ReqResult
request_wait_until(Request *req, int64_t at_ms, ReqTimerFn on_timer)
{
	Assert(request_is_permitted(req));
	timer_set(req, at_ms, on_timer);
	request_move(req, REQ_WAITING);
	return REQ_PENDING;
}

bool
timer_has(const Request *req)
{
	return req->timer.on_timer != NULL;
}

void
timer_forget(Request *req)
{
	if (!timer_has(req))
		return;
	req->timer.on_timer = NULL;
	TAILQ_REMOVE(&timers, req, timer.link);
	ntimers--;
}

uint32_t
timer_count(void)
{
	return ntimers;
}

int64_t
timer_next_ms(void)
{
	int64_t next = -1;
	Request *req;

	TAILQ_FOREACH (req, &timers, timer.link)
	{
		if (next < 0 || req->timer.at_ms < next)
			next = req->timer.at_ms;
	}
	return next;
}

void
timer_begin_iteration(void)
{
	iteration++;
}

/*
 * Searches from the front each time, because a timer function may end other
 * requests.
 */
Request *
timer_find_due(int64_t now_ms)
{
	Request *req;

	TAILQ_FOREACH (req, &timers, timer.link)
	{
		if (req->timer.at_ms <= now_ms && req->timer.iteration < iteration)
			return req;
	}
	return NULL;
}

/* Replaces an earlier timer of the request. */
void
timer_set(Request *req, int64_t at_ms, ReqTimerFn on_timer)
{
	ReqTimer *timer = &req->timer;

	Assert(on_timer != NULL);
	timer_forget(req);
	/* fail the request at the client's deadline, not later */
	if (req->protocol.deadline_ms > 0 && req->protocol.deadline_ms < at_ms)
		at_ms = req->protocol.deadline_ms;
	timer->at_ms = at_ms;
	timer->iteration = iteration;
	timer->on_timer = on_timer;
	TAILQ_INSERT_TAIL(&timers, req, timer.link);
	ntimers++;
}
