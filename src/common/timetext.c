/*
 * timetext.c
 *    Times and intervals as text.
 */
#include "server.h"

/* system */
#include <ctype.h>
#include <math.h>
#include <strings.h>

/* lib and utils */
#include "lib/buf.h"

/* this layer and below */
#include "common/timetext.h"

/* what a unit of an interval counts */
typedef struct Unit
{
	const char *names; /* each between blanks */
	Interval length;
} Unit;

/* fractions are read to 15 digits */
#define FRACTION_UNIT INT64_C(1000000000000000)

/* A time of day such as 02:30 stands for the first four units. */
#define CLOCK_UNITS 0xf

static const Unit units[] = {
	{" s sec secs second seconds ", {0, 0, 1000000}},
	{" m min mins minute minutes ", {0, 0, 60 * 1000000}},
	{" h hour hours ", {0, 0, 3600 * INT64_C(1000000)}},
	{" ms millisecond milliseconds ", {0, 0, 1000}},
	{" d day days ", {0, 1, 0}},
	{" w week weeks ", {0, 7, 0}},
	{" mon mons month months ", {1, 0, 0}},
	{" y year years ", {12, 0, 0}},
};

static bool read_word(Bytes text, int64_t now_ms, int64_t *realtime_ms);
static bool read_quantity(Cursor *cur, WrittenInterval *part,
						  uint32_t *unit_bit);
static bool read_number(Cursor *cur, size_t max_digits, int *n);
static int64_t read_fraction(Cursor *cur);
static bool read_clock(Cursor *cur, WrittenTime *time);
static bool read_zone(Cursor *cur, WrittenTime *time);
static bool skip_blanks(Cursor *cur);
static bool take(Cursor *cur, char c);
static bool is_digit_next(const Cursor *cur);

void
timetext_write(int64_t realtime_ms, char text[TIMETEXT_BYTES])
{
	if (realtime_ms < TIMETEXT_FIRST_US / 1000)
		realtime_ms = TIMETEXT_FIRST_US / 1000;
	if (realtime_ms > TIMETEXT_LAST_US / 1000)
		realtime_ms = TIMETEXT_LAST_US / 1000;
	timetext_write_us(realtime_ms * 1000, text);
}

/* "+" sorts before the digits, so both widths sort like the times. */
void
timetext_write_us(int64_t realtime_us, char text[TIMETEXT_BYTES])
{
	struct tm tm;
	const unsigned us = (unsigned) timetext_split(realtime_us, &tm);
	const bool is_short = us % 1000 == 0;

	Assert(realtime_us >= TIMETEXT_FIRST_US && realtime_us <= TIMETEXT_LAST_US);
	snprintf(text, TIMETEXT_BYTES, "%04u-%02u-%02u %02u:%02u:%02u.%0*u+00",
			 (unsigned) (tm.tm_year + 1900) % 10000,
			 (unsigned) (tm.tm_mon + 1) % 100, (unsigned) tm.tm_mday % 100,
			 (unsigned) tm.tm_hour % 100, (unsigned) tm.tm_min % 100,
			 (unsigned) tm.tm_sec % 100, is_short ? 3 : 6,
			 (is_short ? us / 1000 : us) % 1000000);
}

int
timetext_split(int64_t realtime_us, struct tm *tm)
{
	const int us = (int) ((realtime_us % 1000000 + 1000000) % 1000000);
	const time_t seconds = (realtime_us - us) / 1000000;

	gmtime_r(&seconds, tm);
	return us;
}

bool
timetext_read(Bytes text, int64_t now_ms, int64_t *realtime_ms)
{
	WrittenTime time;

	if (!timetext_read_parts(text, now_ms, &time))
		return false;
	*realtime_ms = (time.day_us - time.zone_us) / 1000 + time.clock_ms;
	return true;
}

bool
timetext_read_parts(Bytes text, int64_t now_ms, WrittenTime *time)
{
	Cursor cur = cursor_make(text);
	struct tm tm = {0};
	const uint8_t *year;
	int64_t ms;
	int day;

	*time = (WrittenTime) {0};
	if (read_word(text, now_ms, &ms))
	{
		time->clock_us = ms * 1000 % TIMETEXT_DAY_US;
		time->clock_ms = time->clock_us / 1000;
		time->day_us = ms * 1000 - time->clock_us;
		return true;
	}
	(void) skip_blanks(&cur);
	year = cur.pos;
	if (!read_number(&cur, 4, &tm.tm_year))
		return false;
	/* With fewer digits, PostgreSQL would take the year for a month. */
	time->is_irregular = cur.pos - year < 4;
	if (!take(&cur, '-') || !read_number(&cur, 2, &tm.tm_mon) ||
		!take(&cur, '-') || !read_number(&cur, 2, &day) || tm.tm_year < 1 ||
		tm.tm_mon < 1 || tm.tm_mon > 12 || day < 1)
		return false;
	time->is_irregular |= is_digit_next(&cur);
	if (take(&cur, 'T'))
		time->is_irregular |= !is_digit_next(&cur);
	else if (!skip_blanks(&cur) && cursor_left(&cur) > 0 &&
			 !is_digit_next(&cur))
		return false;
	if (is_digit_next(&cur) && !read_clock(&cur, time))
		return false;
	time->is_irregular |= time->clock_us > TIMETEXT_DAY_US;
	(void) skip_blanks(&cur);
	if (cursor_left(&cur) > 0 && !read_zone(&cur, time))
		return false;
	(void) skip_blanks(&cur);
	tm.tm_year -= 1900;
	tm.tm_mon--;
	tm.tm_mday = day;
	time->day_us = (int64_t) timegm(&tm) * 1000000;
	/* timegm() turns February 31 into a day of March */
	return cursor_left(&cur) == 0 && tm.tm_mday == day;
}

bool
timetext_read_interval(Bytes text, WrittenInterval *interval)
{
	Cursor cur = cursor_make(text);
	uint32_t used = 0; /* a bit for each of units[] */

	*interval = (WrittenInterval) {0};
	for ((void) skip_blanks(&cur); cursor_left(&cur) > 0;
		 (void) skip_blanks(&cur))
	{
		const int sign = take(&cur, '-') ? -1 : 1;
		WrittenInterval part = {0};
		uint32_t bits = CLOCK_UNITS;
		WrittenTime time = {0};
		Cursor clock;

		if (sign > 0)
			(void) take(&cur, '+');
		clock = cur;
		if (read_clock(&clock, &time))
		{
			cur = clock;
			part.parts.us = time.clock_us;
			part.seconds = (double) time.clock_ms / 1000;
			part.is_irregular = time.is_irregular || cursor_left(&cur) > 0;
		}
		else if (!read_quantity(&cur, &part, &bits))
			return false;
		interval->seconds += sign * part.seconds;
		interval->is_irregular |= part.is_irregular || (used & bits) != 0;
		used |= bits;
		/* the sum of many parts could overflow */
		if (interval->is_irregular)
			continue;
		interval->parts.months += sign * part.parts.months;
		interval->parts.days += sign * part.parts.days;
		interval->parts.us += sign * part.parts.us;
	}
	return used != 0;
}

double
timetext_interval_seconds(const Interval *interval)
{
	const double days = (double) (interval->months / 12) * 365.25 +
						(double) (interval->months % 12 * 30 + interval->days);

	return days * 86400 + (double) interval->us / 1000000;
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
	const int64_t day_ms = TIMETEXT_DAY_US / 1000;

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

/*
 * "1.5 days", or a number without a unit, which counts seconds.  As in
 * PostgreSQL, the fraction of a year becomes whole months, that of a month
 * days, and that of a day microseconds.
 */
static bool
read_quantity(Cursor *cur, WrittenInterval *part, uint32_t *unit_bit)
{
	char name[16] = " ";
	size_t len = 1;
	const Unit *unit = units;
	double fraction;
	double days;
	int n;

	if (!read_number(cur, 9, &n))
		return false;
	fraction = (double) read_fraction(cur) / FRACTION_UNIT;
	(void) skip_blanks(cur);
	while (cursor_left(cur) > 0 && isalpha(*cur->pos) && len < sizeof(name) - 2)
		name[len++] = (char) tolower(*cur->pos++);
	/* In PostgreSQL, only a few units need no blank behind them: 1h30m. */
	part->is_irregular =
		cursor_left(cur) > 0 &&
		(len == 1 || (*cur->pos != ' ' &&
					  (len > 2 || name[1] == 'w' || !is_digit_next(cur))));
	if (len > 1)
		name[len] = ' ';
	while (strstr(unit->names, name) == NULL)
		if (++unit == units + lengthof(units))
			return false;
	days = fraction * (unit->length.months == 1 ? 30 : unit->length.days);
	part->parts.months =
		(int64_t) n * unit->length.months +
		(unit->length.months > 1 ? llrint(fraction * unit->length.months) : 0);
	part->parts.days = (int64_t) n * unit->length.days + (int64_t) days;
	part->parts.us =
		n * unit->length.us + llrint(fraction * (double) unit->length.us +
									 (days - trunc(days)) * TIMETEXT_DAY_US);
	/* 0.7 days must not become a little less than 60480 seconds */
	part->seconds =
		rint((n + fraction) * timetext_interval_seconds(&unit->length) * 1e6) /
		1e6;
	*unit_bit = 1u << (unit - units);
	/* A fraction of a second counts as milliseconds, too. */
	if (unit == units && fraction != 0)
		*unit_bit |= 1u << 3;
	return true;
}

static bool
read_number(Cursor *cur, size_t max_digits, int *n)
{
	size_t digits = 0;

	for (*n = 0; digits < max_digits && is_digit_next(cur); digits++)
		*n = *n * 10 + (*cur->pos++ - '0');
	return digits > 0;
}

/* The point and the digits after it, in parts of FRACTION_UNIT; else 0. */
static int64_t
read_fraction(Cursor *cur)
{
	int64_t fraction = 0;

	if (!take(cur, '.'))
		return 0;
	for (int64_t unit = FRACTION_UNIT / 10; is_digit_next(cur); unit /= 10)
		fraction += unit * (*cur->pos++ - '0');
	return fraction;
}

/* 9:30, 09:30:00, 09:30:00.123456 */
static bool
read_clock(Cursor *cur, WrittenTime *time)
{
	int hour;
	int minute;
	int second = 0;
	bool has_seconds;
	int64_t fraction;

	if (!read_number(cur, 4, &hour) || !take(cur, ':') ||
		!read_number(cur, 2, &minute) || minute > 59)
		return false;
	has_seconds = take(cur, ':');
	if (has_seconds && (!read_number(cur, 2, &second) || second > 60))
		return false;
	/* For PostgreSQL, 1:30.5 is minutes and seconds. */
	time->is_irregular |=
		!has_seconds && cursor_left(cur) > 0 && *cur->pos == '.';
	second += hour * 3600 + minute * 60;
	fraction = read_fraction(cur);
	time->clock_ms = second * INT64_C(1000) + fraction / (FRACTION_UNIT / 1000);
	time->clock_us = second * INT64_C(1000000) +
					 llrint((double) fraction / FRACTION_UNIT * 1000000);
	return true;
}

/* Z, UTC, GMT, +01, -0330, +05:30: how much later the clocks are there */
static bool
read_zone(Cursor *cur, WrittenTime *time)
{
	const uint8_t *sign = cur->pos;
	bool is_negative;
	int hours;
	int minutes = 0;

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
	if ((take(cur, ':') || is_digit_next(cur)) &&
		!read_number(cur, 2, &minutes))
		return false;
	time->zone_us =
		(hours * INT64_C(60) + minutes) * 60000000 * (is_negative ? -1 : 1);
	/* For PostgreSQL, +130 is +01:30. */
	time->is_irregular |=
		hours > 15 || minutes > 59 || (cur->pos - sign == 4 && sign[2] != ':');
	return true;
}

/* Returns whether there were any. */
static bool
skip_blanks(Cursor *cur)
{
	const uint8_t *begin = cur->pos;

	while (cursor_left(cur) > 0 && (*cur->pos == ' ' || *cur->pos == '\t'))
		cur->pos++;
	return cur->pos != begin;
}

static bool
take(Cursor *cur, char c)
{
	if (cursor_left(cur) == 0 || *cur->pos != (uint8_t) c)
		return false;
	cur->pos++;
	return true;
}

static bool
is_digit_next(const Cursor *cur)
{
	return cursor_left(cur) > 0 && isdigit(*cur->pos);
}
