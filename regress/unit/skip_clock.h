/*
 * skip_clock.h
 *    A running clock that a test can advance, as if the host had been paused.
 */
#ifndef SKIP_CLOCK_H
#define SKIP_CLOCK_H

#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

/* added to all clocks */
static _Atomic int skipped_s;
/* added to skipped_s whenever a clock is read */
static _Atomic int skip_per_reading_s;

/* Replaces the function of the C library. */
int
clock_gettime(clockid_t clock, struct timespec *now)
{
	const int rc = (int) syscall(SYS_clock_gettime, clock, now);

	now->tv_sec += (skipped_s += skip_per_reading_s);
	return rc;
}

#endif /* SKIP_CLOCK_H */
