/*
 * functions_time.c
 *    Times and intervals.
 *
 * A time is a text (timetext.h), and an interval is a number of seconds.
 */
#include "server.h"

/* system */
#include <math.h>
#include <strings.h>
#include <time.h>

/* this layer and below */
#include "common/timetext.h"
#include "functions.h"

/* far beyond the years that a time can have, and no overflow in ms */
#define MAX_SECONDS 1e12

static bool get_time(sqlite3_context *context, sqlite3_value *value,
					 int64_t *realtime_ms);
static void give_time(sqlite3_context *context, int64_t realtime_ms);
static void give_seconds(sqlite3_context *context, double seconds);
static int64_t clip_to_ms(double seconds);
static bool extract_of_time(const char *field, int64_t realtime_ms,
							double *result);
static bool extract_of_interval(const char *field, double seconds,
								double *result);

void
fn_now(sqlite3_context *context, int n, sqlite3_value **args)
{
	give_time(context, fn_view(context)->now_ms);
}

void
fn_pg_timestamptz(sqlite3_context *context, int n, sqlite3_value **args)
{
	int64_t realtime_ms;

	if (get_time(context, args[0], &realtime_ms))
		give_time(context, realtime_ms);
}

void
fn_to_timestamp(sqlite3_context *context, int n, sqlite3_value **args)
{
	if (!fn_is_null(args[0]))
		give_time(context, clip_to_ms(sqlite3_value_double(args[0])));
}

/* The cast to interval.  The result is a number of seconds. */
void
fn_pg_interval(sqlite3_context *context, int n, sqlite3_value **args)
{
	Bytes text = fn_text(args[0]);
	double seconds;

	if (fn_is_null(args[0]))
		return;
	if (timetext_read_interval(text, &seconds))
		give_seconds(context, seconds);
	else
		fn_fail(context, "invalid input syntax for type interval: \"%.*s\"",
				(int) size_min(text.len, 100), (const char *) text.data);
}

void
fn_pg_time_add(sqlite3_context *context, int n, sqlite3_value **args)
{
	int64_t realtime_ms;

	if (!fn_is_null(args[1]) && get_time(context, args[0], &realtime_ms))
		give_time(context,
				  realtime_ms + clip_to_ms(sqlite3_value_double(args[1])));
}

void
fn_pg_time_diff(sqlite3_context *context, int n, sqlite3_value **args)
{
	int64_t a;
	int64_t b;

	if (get_time(context, args[0], &a) && get_time(context, args[1], &b))
		give_seconds(context, (double) (a - b) / 1000);
}

/* extract(field FROM x): x is a time or an interval. */
void
fn_extract(sqlite3_context *context, int n, sqlite3_value **args)
{
	const char *field = (const char *) sqlite3_value_text(args[0]);
	double result = 0;
	int64_t realtime_ms;
	bool is_known;

	if (field == NULL || fn_is_null(args[1]))
		return;
	if (sqlite3_value_type(args[1]) != SQLITE_TEXT)
		is_known =
			extract_of_interval(field, sqlite3_value_double(args[1]), &result);
	else if (get_time(context, args[1], &realtime_ms))
		is_known = extract_of_time(field, realtime_ms, &result);
	else
		return;
	if (is_known)
		give_seconds(context, result);
	else
		fn_fail(context, "invalid input syntax: unrecognized unit \"%.50s\"",
				field);
}

/* date_trunc(unit, time), in UTC. */
void
fn_date_trunc(sqlite3_context *context, int n, sqlite3_value **args)
{
	static const char *const units[] = {"year", "quarter", "month",	 "week",
										"day",	"hour",	   "minute", "second"};
	const char *field = (const char *) sqlite3_value_text(args[0]);
	int64_t realtime_ms;
	time_t seconds;
	struct tm tm;
	size_t unit = 0;

	Assert(n >= 2);
	if (field == NULL || !get_time(context, args[1], &realtime_ms))
		return;
	while (unit < lengthof(units) && strcasecmp(units[unit], field) != 0)
		unit++;
	if (unit == lengthof(units))
	{
		fn_fail(context, "invalid input syntax: unrecognized unit \"%.50s\"",
				field);
		return;
	}
	seconds = (time_t) floor((double) realtime_ms / 1000);
	gmtime_r(&seconds, &tm);
	/* from the smallest unit up to the one that stays */
	if (unit < 7)
		tm.tm_sec = 0;
	if (unit < 6)
		tm.tm_min = 0;
	if (unit < 5)
		tm.tm_hour = 0;
	if (unit == 3)
		/* weeks begin on Monday; timegm() takes days before the first */
		tm.tm_mday -= (tm.tm_wday + 6) % 7;
	if (unit < 3)
		tm.tm_mday = 1;
	if (unit == 1)
		tm.tm_mon -= tm.tm_mon % 3;
	if (unit == 0)
		tm.tm_mon = 0;
	give_time(context, (int64_t) timegm(&tm) * 1000);
}

/* ---- parts ---- */

/* One field of a time in UTC.  Returns false for an unknown field. */
static bool
extract_of_time(const char *field, int64_t realtime_ms, double *result)
{
	time_t seconds = (time_t) floor((double) realtime_ms / 1000);
	struct tm tm;

	gmtime_r(&seconds, &tm);
	{
		const struct
		{
			const char *name;
			double value;
		} fields[] = {
			{"epoch", (double) realtime_ms / 1000},
			{"year", tm.tm_year + 1900},
			{"quarter", tm.tm_mon / 3 + 1},
			{"month", tm.tm_mon + 1},
			{"day", tm.tm_mday},
			{"dow", tm.tm_wday},
			{"isodow", (tm.tm_wday + 6) % 7 + 1},
			{"doy", tm.tm_yday + 1},
			{"hour", tm.tm_hour},
			{"minute", tm.tm_min},
			{"second",
			 tm.tm_sec +
				 (double) (realtime_ms - (int64_t) seconds * 1000) / 1000},
		};

		for (size_t i = 0; i < lengthof(fields); i++)
		{
			if (strcasecmp(fields[i].name, field) != 0)
				continue;
			*result = fields[i].value;
			return true;
		}
	}
	return false;
}

/* Of an interval without days, as a difference of times has it. */
static bool
extract_of_interval(const char *field, double seconds, double *result)
{
	if (strcasecmp(field, "epoch") == 0)
		*result = seconds;
	else if (strcasecmp(field, "day") == 0)
		*result = trunc(seconds / 86400);
	else if (strcasecmp(field, "hour") == 0)
		*result = trunc(fmod(seconds, 86400) / 3600);
	else if (strcasecmp(field, "minute") == 0)
		*result = trunc(fmod(seconds, 3600) / 60);
	else if (strcasecmp(field, "second") == 0)
		*result = fmod(seconds, 60);
	else
		return false;
	return true;
}

/* False: it is NULL, or no time, and then the function fails. */
static bool
get_time(sqlite3_context *context, sqlite3_value *value, int64_t *realtime_ms)
{
	Bytes text = fn_text(value);

	if (fn_is_null(value))
		return false;
	if (timetext_read(text, fn_view(context)->now_ms, realtime_ms))
		return true;
	fn_fail(context,
			"invalid input syntax for type timestamp with time zone: \"%.*s\"",
			(int) size_min(text.len, 100), (const char *) text.data);
	return false;
}

static void
give_time(sqlite3_context *context, int64_t realtime_ms)
{
	char text[TIMETEXT_BYTES];

	timetext_write(realtime_ms, text);
	sqlite3_result_text(context, text, -1, SQLITE_TRANSIENT);
}

/* A whole number stays one, so that it is shown without a fraction. */
static void
give_seconds(sqlite3_context *context, double seconds)
{
	if (seconds == trunc(seconds) && fabs(seconds) < MAX_SECONDS)
		sqlite3_result_int64(context, (int64_t) seconds);
	else
		sqlite3_result_double(context, seconds);
}

static int64_t
clip_to_ms(double seconds)
{
	if (!(fabs(seconds) < MAX_SECONDS))
		seconds = seconds > 0 ? MAX_SECONDS : -MAX_SECONDS;
	return (int64_t) llround(seconds * 1000);
}
