/*
 * timetext.h
 *    Times and intervals as text.
 *
 * In SQLite, a time is a text of one form, "2026-12-23 08:00:00.123+00", always
 * in UTC.  So texts are sorted by time, and two texts of the same time are
 * equal.
 */
#ifndef COMMON_TIMETEXT_H
#define COMMON_TIMETEXT_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/bytes.h"

#define TIMETEXT_BYTES 40

/* The years 1 to 9999, in ms since 1970.  Others become the nearest of them. */
extern void timetext_write(int64_t realtime_ms, char text[TIMETEXT_BYTES]);

/*
 * Read a time: a date, with a time of day and a zone perhaps
 * ("2026-12-23T08:00:00Z", "2026-12-23 9:00+01:00"), or now, today, yesterday,
 * tomorrow, epoch.  False: it is none.
 */
extern bool timetext_read(Bytes text, int64_t now_ms, int64_t *realtime_ms);

/*
 * Read an interval: "1 day 2 hours", "00:05:00", "-5 min".  A month has 30
 * days, as in PostgreSQL's comparisons, and a year 365.25.  False: it is none.
 */
extern bool timetext_read_interval(Bytes text, double *seconds);

#endif /* COMMON_TIMETEXT_H */
