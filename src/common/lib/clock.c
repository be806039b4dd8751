/*
 * clock.c
 *    The time of day, corrected by the clocks of the other members.
 *
 * See doc/internals/design/member-faults.md.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"

ClockBounds *clock_bounds;

/* A system clock that is outside the bounds is replaced by the nearer bound. */
int64_t
clock_realtime_ms(void)
{
	const int64_t system_ms = clock_system_ms();
	int64_t boot_ms;
	int64_t bound_ms;

	if (clock_bounds == NULL || !atomic_load(&clock_bounds->is_set))
		return system_ms;
	boot_ms = clock_ms(CLOCK_BOOTTIME);
	bound_ms = boot_ms + atomic_load(&clock_bounds->earliest_ms);
	if (system_ms < bound_ms)
		return bound_ms;
	bound_ms = boot_ms + atomic_load(&clock_bounds->latest_ms);
	return system_ms > bound_ms ? bound_ms : system_ms;
}

/* Without a control area, there are no other clocks to compare. */
bool
clock_is_confirmed(void)
{
	return clock_bounds == NULL || atomic_load(&clock_bounds->is_confirmed);
}
