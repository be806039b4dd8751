/*
 * timer.h
 *    Requests that continue at a given time.  For the files of request/.
 *
 * request_wait_until() sets the timer of a request, which has one at most.
 */
#ifndef REQUEST_TIMER_H
#define REQUEST_TIMER_H

#include <stdbool.h>
#include <stdint.h>

#include "request/request.h"

extern void timer_init(void);

/* Unlike request_wait_until(), for a request in any state, which it keeps. */
extern void timer_set(Request *req, int64_t at_ms, ReqTimerFn on_timer);
extern bool timer_has(const Request *req);

/* Has no effect if the request has no timer. */
extern void timer_forget(Request *req);
extern uint32_t timer_count(void);

/* the time of the earliest timer; -1: there is none */
extern int64_t timer_next_ms(void);

/*
 * timer_find_due() returns a request whose timer is due and was set before the
 * last timer_begin_iteration(), or NULL.
 */
extern void timer_begin_iteration(void);
extern Request *timer_find_due(int64_t now_ms);

#endif /* REQUEST_TIMER_H */
