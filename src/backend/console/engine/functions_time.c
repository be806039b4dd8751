/*
 * functions_time.c
 *    Functions of times and intervals.  The time zone is always UTC.
 */
#include "server.h"

/* system */
#include <math.h>

/* this layer and below */
#include "functions.h"
#include "storedvalue.h"

#define SECOND_US INT64_C(1000000)

/* what extract() can give */
typedef struct Field
{
	const char *name;
	Decimal value;
} Field;

static void extract_of_time(sqlite3_context *context, Bytes name,
							int64_t realtime_us, bool is_date);
static struct tm thursday_of(int64_t realtime_us, int weekday);
static void extract_of_interval(sqlite3_context *context, Bytes name,
								const Interval *interval);
static void give_field(sqlite3_context *context, Bytes name,
					   const Field *fields, size_t n);
static void give_time(sqlite3_context *context, int64_t realtime_us);
static void fail_unit(sqlite3_context *context);

void
fn_now(sqlite3_context *context, int n, sqlite3_value **args)
{
	give_time(context, fn_view(context)->now_ms * 1000);
}

void
fn_to_timestamp(sqlite3_context *context, int n, sqlite3_value **args)
{
	ConsoleError error;
	SqlValue seconds;

	if (!storedvalue_get(args[0], &seconds) ||
		!sqlvalue_cast(&seconds, PG_FLOAT8, &error))
		return;
	/* PostgreSQL rounds the time since 2000. */
	seconds.real = fmax(fmin(seconds.real - 946684800, 1e12), -1e12);
	give_time(context,
			  llrint(seconds.real * SECOND_US) + 946684800 * SECOND_US);
}

/* extract(field FROM x): x is a time or an interval. */
void
fn_extract(sqlite3_context *context, int n, sqlite3_value **args)
{
	SqlValue x;

	if (fn_is_null(args[0]) || !storedvalue_get(args[1], &x))
		return;
	if (x.type == PG_INTERVAL)
		extract_of_interval(context, fn_text(args[0]), &x.interval);
	else
		extract_of_time(context, fn_text(args[0]), x.number, false);
}

void
fn_pg_extract_date(sqlite3_context *context, int n, sqlite3_value **args)
{
	SqlValue x;

	if (!fn_is_null(args[0]) && storedvalue_get(args[1], &x))
		extract_of_time(context, fn_text(args[0]), x.number, true);
}

/* date_trunc(unit, time) */
void
fn_date_trunc(sqlite3_context *context, int n, sqlite3_value **args)
{
	static const char *const units[] = {"year", "quarter", "month",	 "week",
										"day",	"hour",	   "minute", "second"};
	SqlValue time;
	struct tm tm;
	size_t unit = 0;

	Assert(n >= 2);
	if (fn_is_null(args[0]) || !storedvalue_get(args[1], &time))
		return;
	while (unit < lengthof(units) &&
		   !bytes_equal_nocase(fn_text(args[0]), units[unit]))
		unit++;
	if (unit == lengthof(units))
	{
		fail_unit(context);
		return;
	}
	(void) timetext_split(time.number, &tm);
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
	give_time(context, (int64_t) timegm(&tm) * SECOND_US);
}

/* ---- parts ---- */

/* A date lacks the last three fields, and its epoch has no fraction. */
static void
extract_of_time(sqlite3_context *context, Bytes name, int64_t realtime_us,
				bool is_date)
{
	struct tm tm;
	const int us = timetext_split(realtime_us, &tm);
	const struct tm thursday = thursday_of(realtime_us, tm.tm_wday);
	const Field fields[] = {
		{"epoch", is_date ? (Decimal) {realtime_us / SECOND_US, 0} :
							(Decimal) {realtime_us, 6}},
		{"year", {tm.tm_year + 1900, 0}},
		{"quarter", {tm.tm_mon / 3 + 1, 0}},
		{"month", {tm.tm_mon + 1, 0}},
		{"isoyear", {thursday.tm_year + 1900, 0}},
		{"week", {thursday.tm_yday / 7 + 1, 0}},
		{"day", {tm.tm_mday, 0}},
		{"dow", {tm.tm_wday, 0}},
		{"isodow", {(tm.tm_wday + 6) % 7 + 1, 0}},
		{"doy", {tm.tm_yday + 1, 0}},
		{"hour", {tm.tm_hour, 0}},
		{"minute", {tm.tm_min, 0}},
		{"second", {tm.tm_sec * SECOND_US + us, 6}},
	};

	give_field(context, name, fields, lengthof(fields) - (is_date ? 3 : 0));
}

/* A week of ISO 8601 belongs to the year of its Thursday. */
static struct tm
thursday_of(int64_t realtime_us, int weekday)
{
	struct tm tm;

	(void) timetext_split(
		realtime_us + (3 - (weekday + 6) % 7) * TIMETEXT_DAY_US, &tm);
	return tm;
}

static void
extract_of_interval(sqlite3_context *context, Bytes name,
					const Interval *interval)
{
	/* for the epoch, a year has 365.25 days and a month 30 */
	const DecimalDigits quarter_days =
		interval->months / 12 * 1461 +
		(interval->months % 12 * 30 + interval->days) * 4;
	const Field fields[] = {
		{"epoch", {quarter_days * (TIMETEXT_DAY_US / 4) + interval->us, 6}},
		{"year", {interval->months / 12, 0}},
		{"month", {interval->months % 12, 0}},
		{"day", {interval->days, 0}},
		{"hour", {interval->us / (3600 * SECOND_US), 0}},
		{"minute", {interval->us / (60 * SECOND_US) % 60, 0}},
		{"second", {interval->us % (60 * SECOND_US), 6}},
	};

	give_field(context, name, fields, lengthof(fields));
}

static void
give_field(sqlite3_context *context, Bytes name, const Field *fields, size_t n)
{
	size_t i = 0;

	while (i < n && !bytes_equal_nocase(name, fields[i].name))
		i++;
	if (i == n)
		fail_unit(context);
	else
		storedvalue_give(context,
						 &(SqlValue) {PG_NUMERIC, .decimal = fields[i].value});
}

static void
give_time(sqlite3_context *context, int64_t realtime_us)
{
	SqlValue time = {PG_TIMESTAMPTZ, .number = realtime_us};
	ConsoleError error;

	if (sqlvalue_cast(&time, PG_TIMESTAMPTZ, &error))
		storedvalue_give(context, &time);
	else
		fn_raise(context, &error);
}

static void
fail_unit(sqlite3_context *context)
{
	ConsoleError error;

	(void) console_fail(&error, "22023", "unit is not supported for this type");
	(void) console_hint(
		&error,
		"The units of a timestamp are year, quarter, month, week, day, hour, minute and second; extract() also has epoch, isoyear, dow, isodow and doy.");
	fn_raise(context, &error);
}
