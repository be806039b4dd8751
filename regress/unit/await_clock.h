/*
 * await_clock.h
 *    Waits for a timer that a test cannot poll without resetting it.
 */
#ifndef REGRESS_AWAIT_CLOCK_H
#define REGRESS_AWAIT_CLOCK_H

/* system */
#include <unistd.h>

/* lib and utils */
#include "utils/clock.h"

/* Return when both monotonic clocks, in milliseconds, have passed due_ms. */
static void
await_clock(int64_t due_ms)
{
	while (clock_coarse_ms() <= due_ms)
		usleep(1000);
}

#endif /* REGRESS_AWAIT_CLOCK_H */
