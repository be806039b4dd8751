/*
 * timetext.c
 *    Times and intervals as text.
 */
#include "server.h"

/* system */
#include <strings.h>
#include <time.h>

/* lib and utils */
#include "lib/buf.h"

/* this layer and below */
#include "common/timetext.h"

#define FIRST_MS INT64_C(-62135596800000) /* 0001-01-01 */
#define LAST_MS INT64_C(253402300799999)  /* 9999-12-31 23:59:59.999 */
#define DAY_SECONDS 86400

static bool read_word(Bytes text, int64_t now_ms, int64_t *realtime_ms);
static bool read_number(Cursor *cur, size_t max_digits, int *n);
static bool read_clock(Cursor *cur, int64_t *ms);
static bool read_zone(Cursor *cur, int64_t *ms);
static void skip_blanks(Cursor *cur);
static bool take(Cursor *cur, char c);
static double unit_seconds(Bytes unit);

/*
 * Write a time in UTC with a fixed width, so that texts sort like times.  Times
 * out of range are clamped.
 */
void
timetext_write(int64_t realtime_ms, char text[TIMETEXT_BYTES])
{
	struct tm tm;
	time_t seconds;
	int ms;

	if (realtime_ms < FIRST_MS)
		realtime_ms = FIRST_MS;
	if (realtime_ms > LAST_MS)
		realtime_ms = LAST_MS;
	ms = (int) ((realtime_ms % 1000 + 1000) % 1000);
	seconds = (realtime_ms - ms) / 1000;
	gmtime_r(&seconds, &tm);
	snprintf(text, TIMETEXT_BYTES, "%04u-%02u-%02u %02u:%02u:%02u.%03u+00",
			 (unsigned) (tm.tm_year + 1900) % 10000,
			 (unsigned) (tm.tm_mon + 1) % 100, (unsigned) tm.tm_mday % 100,
			 (unsigned) tm.tm_hour % 100, (unsigned) tm.tm_min % 100,
			 (unsigned) tm.tm_sec % 100, (unsigned) ms % 1000);
}

/*
 * Parse a date with optional time and zone, or a word such as "today".  The
 * default zone is UTC.
 */
bool
timetext_read(Bytes text, int64_t now_ms, int64_t *realtime_ms)
{
	Cursor cur = cursor_make(text);
	struct tm tm = {0};
	int64_t clock_part = 0;
	int64_t zone = 0;
	int day;

	if (read_word(text, now_ms, realtime_ms))
		return true;
	skip_blanks(&cur);
	if (!read_number(&cur, 4, &tm.tm_year) || !take(&cur, '-') ||
		!read_number(&cur, 2, &tm.tm_mon) || !take(&cur, '-') ||
		!read_number(&cur, 2, &tm.tm_mday) || tm.tm_year < 1 || tm.tm_mon < 1 ||
		tm.tm_mon > 12 || tm.tm_mday < 1 || tm.tm_mday > 31)
		return false;
	if (!take(&cur, 'T'))
		skip_blanks(&cur);
	if (cursor_left(&cur) > 0 && !read_clock(&cur, &clock_part))
		return false;
	skip_blanks(&cur);
	if (cursor_left(&cur) > 0 && !read_zone(&cur, &zone))
		return false;
	skip_blanks(&cur);
	tm.tm_year -= 1900;
	tm.tm_mon--;
	day = tm.tm_mday;
	*realtime_ms = (int64_t) timegm(&tm) * 1000 + clock_part - zone;
	/* timegm() turns February 31 into a day of March */
	return cursor_left(&cur) == 0 && tm.tm_mday == day;
}

/* Parse an interval such as "1 day 02:30:00" or "-1.5 hours". */
bool
timetext_read_interval(Bytes text, double *seconds)
{
	Cursor cur = cursor_make(text);
	bool is_any = false;

	*seconds = 0;
	for (skip_blanks(&cur); cursor_left(&cur) > 0; skip_blanks(&cur))
	{
		bool is_negative = take(&cur, '-');
		Cursor clock = cur;
		int64_t ms;
		int n;
		double value;
		Bytes unit;

		if (!is_negative)
			(void) take(&cur, '+');
		clock = cur;
		if (read_clock(&clock, &ms))
		{
			cur = clock;
			value = (double) ms / 1000;
		}
		else
		{
			double part = 0.1;

			if (!read_number(&cur, 9, &n))
				return false;
			value = n;
			if (take(&cur, '.'))
			{
				for (; cursor_left(&cur) > 0 && *cur.pos >= '0' &&
					   *cur.pos <= '9';
					 part /= 10)
					value += part * (*cur.pos++ - '0');
			}
			skip_blanks(&cur);
			unit = bytes_make(cur.pos, 0);
			while (cursor_left(&cur) > 0 &&
				   ((*cur.pos | 0x20) >= 'a' && (*cur.pos | 0x20) <= 'z'))
			{
				cur.pos++;
				unit.len++;
			}
			if (unit_seconds(unit) == 0)
				return false;
			value *= unit_seconds(unit);
		}
		*seconds += is_negative ? -value : value;
		is_any = true;
	}
	return is_any;
}

/* ---- parts ---- */

/* Recognize now, epoch, today, tomorrow and yesterday. */
static bool
read_word(Bytes text, int64_t now_ms, int64_t *realtime_ms)
{
	static const struct
	{
		const char *word;
		int days;
	} words[] = {{"today", 0}, {"tomorrow", 1}, {"yesterday", -1}};
	const int64_t day_ms = DAY_SECONDS * INT64_C(1000);

	if (bytes_equal_nocase(text, "now"))
		*realtime_ms = now_ms;
	else if (bytes_equal_nocase(text, "epoch"))
		*realtime_ms = 0;
	else
	{
		for (size_t i = 0; i < lengthof(words); i++)
		{
			if (!bytes_equal_nocase(text, words[i].word))
				continue;
			*realtime_ms = now_ms - now_ms % day_ms + words[i].days * day_ms;
			return true;
		}
		return false;
	}
	return true;
}

static bool
read_number(Cursor *cur, size_t max_digits, int *n)
{
	size_t digits = 0;

	for (*n = 0; digits < max_digits && cursor_left(cur) > 0 &&
				 *cur->pos >= '0' && *cur->pos <= '9';
		 digits++)
		*n = *n * 10 + (*cur->pos++ - '0');
	return digits > 0;
}

/* 9:30, 09:30:00, 09:30:00.123456 */
static bool
read_clock(Cursor *cur, int64_t *ms)
{
	int hour;
	int minute;
	int second = 0;
	int part = 100;

	if (!read_number(cur, 4, &hour) || !take(cur, ':') ||
		!read_number(cur, 2, &minute) || minute > 59 ||
		(take(cur, ':') && (!read_number(cur, 2, &second) || second > 60)))
		return false;
	*ms = (hour * INT64_C(3600) + minute * 60 + second) * 1000;
	if (take(cur, '.'))
	{
		for (; cursor_left(cur) > 0 && *cur->pos >= '0' && *cur->pos <= '9';
			 part /= 10)
			*ms += part * (*cur->pos++ - '0');
	}
	return true;
}

/* Z, UTC, GMT, +01, -0330, +05:30: how much later the clocks are there */
static bool
read_zone(Cursor *cur, int64_t *ms)
{
	bool is_negative;
	int hours;
	int minutes = 0;

	*ms = 0;
	if (take(cur, 'Z') || take(cur, 'z'))
		return true;
	if (cursor_left(cur) >= 3 &&
		(strncasecmp((const char *) cur->pos, "UTC", 3) == 0 ||
		 strncasecmp((const char *) cur->pos, "GMT", 3) == 0))
	{
		cur->pos += 3;
		return true;
	}
	is_negative = take(cur, '-');
	if ((!is_negative && !take(cur, '+')) || !read_number(cur, 2, &hours))
		return false;
	if ((take(cur, ':') || cursor_left(cur) > 0) &&
		!read_number(cur, 2, &minutes))
		return false;
	*ms = (hours * INT64_C(60) + minutes) * 60000;
	if (is_negative)
		*ms = -*ms;
	return true;
}

static void
skip_blanks(Cursor *cur)
{
	while (cursor_left(cur) > 0 && (*cur->pos == ' ' || *cur->pos == '\t'))
		cur->pos++;
}

static bool
take(Cursor *cur, char c)
{
	if (cursor_left(cur) == 0 || *cur->pos != (uint8_t) c)
		return false;
	cur->pos++;
	return true;
}

/* 0: there is no such unit.  Without one, a number counts seconds. */
static double
unit_seconds(Bytes unit)
{
	static const struct
	{
		const char *name;
		double seconds;
	} units[] = {
		{"", 1},
		{"s", 1},
		{"sec", 1},
		{"secs", 1},
		{"second", 1},
		{"seconds", 1},
		{"ms", 0.001},
		{"millisecond", 0.001},
		{"milliseconds", 0.001},
		{"m", 60},
		{"min", 60},
		{"mins", 60},
		{"minute", 60},
		{"minutes", 60},
		{"h", 3600},
		{"hour", 3600},
		{"hours", 3600},
		{"d", DAY_SECONDS},
		{"day", DAY_SECONDS},
		{"days", DAY_SECONDS},
		{"w", 7 * DAY_SECONDS},
		{"week", 7 * DAY_SECONDS},
		{"weeks", 7 * DAY_SECONDS},
		{"mon", 30 * DAY_SECONDS},
		{"month", 30 * DAY_SECONDS},
		{"months", 30 * DAY_SECONDS},
		{"y", 365.25 * DAY_SECONDS},
		{"year", 365.25 * DAY_SECONDS},
		{"years", 365.25 * DAY_SECONDS},
	};

	for (size_t i = 0; i < lengthof(units); i++)
	{
		if (bytes_equal_nocase(unit, units[i].name))
			return units[i].seconds;
	}
	return 0;
}
