/*
 * timesearch.h
 *    Finds the place in a history that corresponds to a time.
 *
 * The caller passes the times of all changes in the order of the log.  The
 * history is cut before the first confirmed time that is later than the target.
 * The times *divide* the history there if
 *
 *  - the last change before the cut has a confirmed time, and
 *  - the two times next to the cut are in order with all other confirmed times,
 *    give or take CLOCK_TOLERANCE_MS.
 *
 * RESTORE and clav_restore share this rule.  See
 * doc/internals/design/history.md.
 */
#ifndef COMMON_TIMESEARCH_H
#define COMMON_TIMESEARCH_H

#include <stdbool.h>
#include <stdint.h>

/* Set target_ms, and zero the rest.  In the other fields, 0 means none. */
typedef struct TimeSearch
{
	int64_t target_ms; /* since 1970 */

	int64_t max_before_ms;
	int64_t last_before_ms; /* also 0 if that time is unconfirmed */
	int64_t first_after_ms;
	int64_t min_after_ms;
} TimeSearch;

/*
 * Take the next change, and return whether it lies before the cut.  A time of 0
 * is unknown, and counts as unconfirmed.
 */
extern bool timesearch_add(TimeSearch *search, int64_t time_ms,
						   bool is_unconfirmed);

/* After the last change: may a restore use the cut? */
extern bool timesearch_divides(const TimeSearch *search);

#endif /* COMMON_TIMESEARCH_H */
