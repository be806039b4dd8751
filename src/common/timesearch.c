/*
 * timesearch.c
 *    Finds the place in a history that corresponds to a time.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "common/timesearch.h"

/*
 * A change takes effect after all that precede it in the log.  So whatever
 * follows the cut was too late for the target, even if its own time is earlier.
 */
bool
timesearch_add(TimeSearch *search, int64_t time_ms, bool is_unconfirmed)
{
	const int64_t known_ms = is_unconfirmed ? 0 : time_ms;

	Assert(time_ms >= 0);
	if (search->first_after_ms == 0 && known_ms > search->target_ms)
		search->first_after_ms = search->min_after_ms = known_ms;
	if (search->first_after_ms != 0)
	{
		if (known_ms != 0 && known_ms < search->min_after_ms)
			search->min_after_ms = known_ms;
		return false;
	}
	search->last_before_ms = known_ms;
	if (known_ms > search->max_before_ms)
		search->max_before_ms = known_ms;
	return true;
}

/* If two confirmed times are out of order, either may be the wrong one. */
bool
timesearch_divides(const TimeSearch *search)
{
	return search->last_before_ms != 0 &&
		   search->max_before_ms - search->last_before_ms <=
			   CLOCK_TOLERANCE_MS &&
		   search->first_after_ms - search->min_after_ms <= CLOCK_TOLERANCE_MS;
}
