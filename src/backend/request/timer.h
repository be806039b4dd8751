/*
 * timer.h
 *	  Requests that continue at a given time.  For the files of request/.
 *
 * A request has one timer at most.
 */
#ifndef REQUEST_TIMER_H
#define REQUEST_TIMER_H

#include <stdbool.h>
#include <stdint.h>

#include "request/request.h"

extern void timer_init(void);

/*
 * Call on_timer at at_ms (CLOCK_MONOTONIC).  Replaces an earlier timer of the
 * request.  If the client's deadline comes first, the request fails then.
 */
extern void timer_set(Request *req, int64_t at_ms, ReqTimerFn on_timer);
extern bool timer_has(const Request *req);

/* Has no effect if the request has no timer. */
extern void timer_forget(Request *req);
extern uint32_t timer_count(void);

/* the time of the earliest timer; -1: there is none */
extern int64_t timer_next_ms(void);

/* Call the functions of all timers that are due. */
extern void timer_run(int64_t now_ms);

#endif							/* REQUEST_TIMER_H */
