/*
 * claviger/clock.h
 *    A clock for time limits and ages.
 */
#ifndef CLAVIGER_CLOCK_H
#define CLAVIGER_CLOCK_H

#include <stdint.h>
#include <time.h>

/*
 * Milliseconds since the machine was started.  The clock goes on while the
 * machine sleeps, and does not jump when somebody sets the time.
 */
static inline int64_t
clock_now_ms(void)
{
	struct timespec now;

	clock_gettime(CLOCK_BOOTTIME, &now);
	return now.tv_sec * INT64_C(1000) + now.tv_nsec / 1000000;
}

#endif /* CLAVIGER_CLOCK_H */
