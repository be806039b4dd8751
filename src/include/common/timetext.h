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
#include <time.h>

#include "lib/bytes.h"

#define TIMETEXT_BYTES 40

#define TIMETEXT_DAY_US (86400 * INT64_C(1000000))
/* the first and the last microsecond of the years 1 to 9999, since 1970 */
#define TIMETEXT_FIRST_US INT64_C(-62135596800000000)
#define TIMETEXT_LAST_US INT64_C(253402300799999999)

/*
 * A time as it was written.  In UTC it is day_us + clock_us - zone_us.
 *
 * An irregular text is one that PostgreSQL would refuse or read differently.
 * Queries refuse it, but UNTIL and RESTORE have always taken it.
 */
typedef struct WrittenTime
{
	int64_t day_us;	  /* midnight, since 1970 */
	int64_t clock_us; /* rounded, as queries need it */
	int64_t clock_ms; /* cut off, so that UNTIL and RESTORE are never late */
	int64_t zone_us;
	bool is_irregular;
} WrittenTime;

/* The parts are kept apart, because months differ in length. */
typedef struct Interval
{
	int64_t months;
	int64_t days;
	int64_t us;
} Interval;

typedef struct WrittenInterval
{
	Interval parts; /* not valid if it is irregular */
	double seconds; /* if each month has 30 days, and each year 365.25 */
	bool is_irregular;
} WrittenInterval;

/* The years 1 to 9999, in ms since 1970.  Others become the nearest of them. */
extern void timetext_write(int64_t realtime_ms, char text[TIMETEXT_BYTES]);
/* A time of these years.  It gets three more digits if it needs them. */
extern void timetext_write_us(int64_t realtime_us, char text[TIMETEXT_BYTES]);

/* Fill in *tm for UTC, and return the remaining microseconds. */
extern int timetext_split(int64_t realtime_us, struct tm *tm);

/*
 * Read a time: a date, with a time of day and a zone perhaps
 * ("2026-12-23T08:00:00Z", "2026-12-23 9:00+01:00"), or now, today, yesterday,
 * tomorrow, epoch.  False: it is none.
 */
extern bool timetext_read(Bytes text, int64_t now_ms, int64_t *realtime_ms);
extern bool timetext_read_parts(Bytes text, int64_t now_ms, WrittenTime *time);

/*
 * Read an interval: "1 day 2 hours", "00:05:00", "-5 min".  Returns false if
 * the text is not an interval.
 */
extern bool timetext_read_interval(Bytes text, WrittenInterval *interval);

/* Its length if a month has 30 days and a year 365.25. */
extern double timetext_interval_seconds(const Interval *interval);

#endif /* COMMON_TIMETEXT_H */
