/*
 * stalltimer.h
 *    Measures how long another party has made no progress.
 *
 * A deadline on the clock also passes while this process or its host is paused,
 * and then blames a party that has had no chance to act.  A stall timer counts
 * only the time during which its owner keeps checking it.
 */
#ifndef UTILS_STALLTIMER_H
#define UTILS_STALLTIMER_H

#include <stdint.h>

#include "utils/clock.h"

/* the owner checks at least this often; a longer gap counts only this much */
#define STALLTIMER_STEP_MS 1000

typedef struct StallTimer
{
	int64_t checked_ms; /* CLOCK_MONOTONIC */
	int64_t stalled_ms;
} StallTimer;

/* Start from zero, at the beginning of a wait or after progress. */
static inline void
stalltimer_restart(StallTimer *timer)
{
	*timer = (StallTimer) {.checked_ms = clock_monotonic_ms()};
}

/* Return the time since the last restart, without this process's own pauses. */
static inline int64_t
stalltimer_check_ms(StallTimer *timer)
{
	const int64_t now_ms = clock_monotonic_ms();

	timer->stalled_ms +=
		clock_earlier(now_ms - timer->checked_ms, STALLTIMER_STEP_MS);
	timer->checked_ms = now_ms;
	return timer->stalled_ms;
}

#endif /* UTILS_STALLTIMER_H */
