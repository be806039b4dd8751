/*
 * sqlvalue.c
 *    Booleans, numbers, times and intervals by PostgreSQL's rules.
 *
 * Some ranges are smaller than PostgreSQL's, and there is no NaN or infinity.
 * A value outside its type's range is an error.
 */
#include "server.h"

/* system */
#include <ctype.h>
#include <math.h>
#include <strings.h>

/* this layer and below */
#include "common/keytext.h"
#include "console/arraytext.h"
#include "console/sqltypes.h"
#include "console/sqlvalue.h"

#define MAX_ARRAY_BYTES (4 * 1024 * 1024)

/* Each part of an interval is exact as a double, and no sum overflows. */
#define MAX_INTERVAL_MONTHS 1000000
#define MAX_INTERVAL_DAYS 30000000
#define MAX_INTERVAL_US (INT64_C(1) << 53)

static bool read_bool(const char *text, int64_t *value);
static bool read_number(const char *text, SqlValue *value);
static const char *input_hint(SqlKind kind);
static void write_real(double real, char text[SQLVALUE_BYTES]);
static void write_time(const SqlValue *value, char text[SQLVALUE_BYTES]);
static bool cast_number(SqlValue *value, PgType type);
static bool is_in_range(const SqlValue *value);
static bool operate_integers(int64_t *a, char op, int64_t b);
static bool operate_reals(double *a, char op, double b);
static bool operate_decimals(Decimal *a, char op, Decimal b);
static bool operate_time(SqlValue *a, int sign, const SqlValue *b, PgType type);
static bool operate_interval(Interval *a, char op, const SqlValue *b);
static double round_to_millionths(double real);

bool
sqlvalue_has_type(PgType type)
{
	const SqlKind kind = sqltype_kind(type);

	return (kind >= SQL_KIND_BOOL && kind <= SQL_KIND_INTERVAL) ||
		   type == PG_OID;
}

bool
sqlvalue_read(Bytes text, PgType type, int64_t now_ms, SqlValue *value,
			  ConsoleError *error)
{
	const SqlKind kind = sqltype_kind(type);
	char copy[SQLVALUE_BYTES] = "";
	WrittenInterval interval;
	WrittenTime time;
	bool is_valid;

	Assert(sqlvalue_has_type(type));
	while (text.len > 0 && isspace(text.data[0]))
		text = bytes_make(text.data + 1, text.len - 1);
	while (text.len > 0 && isspace(text.data[text.len - 1]))
		text.len--;
	if (text.len > 0 && text.len < sizeof(copy) && bytes_find(text, 0) == NULL)
		memcpy(copy, text.data, text.len);
	*value = (SqlValue) {.type = type};
	if (kind == SQL_KIND_BOOL)
		is_valid = read_bool(copy, &value->number);
	else if (kind == SQL_KIND_INTERVAL)
	{
		is_valid =
			timetext_read_interval(text, &interval) && !interval.is_irregular;
		value->interval = interval.parts;
	}
	else if (kind == SQL_KIND_TIME)
	{
		/* A type ignores the parts that it does not have. */
		is_valid =
			timetext_read_parts(text, now_ms, &time) && !time.is_irregular;
		value->number = time.day_us + (type == PG_DATE ? 0 : time.clock_us) -
						(type == PG_TIMESTAMPTZ ? time.zone_us : 0);
	}
	else
		is_valid = read_number(copy, value);
	if (is_valid)
		return sqlvalue_cast(value, type, error);
	(void) console_fail(
		error,
		kind == SQL_KIND_TIME || kind == SQL_KIND_INTERVAL ? "22007" : "22P02",
		"invalid input syntax for type %s", sqltype_title(type));
	return console_hint(error, input_hint(kind));
}

/* In PostgreSQL's other form of bytea, a backslash would begin an escape. */
bool
sqlvalue_read_bytea(Bytes text, Buf *out, ConsoleError *error)
{
	Buf buf = {0};
	const Bytes bytes = keytext_bytes(text, &buf);

	keytext_put_hex(out, bytes);
	buf_free(&buf);
	if (bytes.len < text.len || bytes_find(text, '\\') == NULL)
		return true;
	(void) console_fail(error, "22P02", "invalid input syntax for type bytea");
	return console_hint(error,
						"Write bytes in hexadecimal, such as '\\x00ff'.");
}

bool
sqlvalue_read_array(Bytes text, PgType type, int64_t now_ms, Buf *out,
					ConsoleError *error)
{
	const PgType element_type = sqltype_element(type);
	ArrayReader reader;
	Bytes element;
	Buf hex = {0};
	bool is_good = true;

	arraytext_open(&reader, text);
	while (is_good && arraytext_next(&reader, &element))
	{
		char written[SQLVALUE_BYTES] = "";
		SqlValue value;

		if (element.data != NULL && sqlvalue_has_type(element_type))
		{
			is_good =
				sqlvalue_read(element, element_type, now_ms, &value, error);
			if (is_good)
				sqlvalue_write(&value, written);
			element = bytes_from_cstr(written);
		}
		else if (element.data != NULL && element_type == PG_BYTEA)
		{
			hex.len = 0;
			is_good = sqlvalue_read_bytea(element, &hex, error);
			element = buf_bytes(&hex);
		}
		arraytext_add(out, element.data == NULL ? NULL : &element);
		if (out->len > MAX_ARRAY_BYTES)
			is_good = console_fail(error, "54000", "an array is too large");
	}
	arraytext_close(&reader);
	buf_free(&hex);
	arraytext_end(out);
	if (!is_good || !reader.is_malformed)
		return is_good;
	(void) console_fail(error, "22P02", "malformed array literal");
	return console_hint(
		error, "Write an array of one dimension, such as '{a,\"b c\"}'.");
}

void
sqlvalue_write(const SqlValue *value, char text[SQLVALUE_BYTES])
{
	if (value->type == PG_BOOL)
		strcpy(text, value->number != 0 ? "t" : "f");
	else if (value->type == PG_FLOAT8)
		write_real(value->real, text);
	else if (value->type == PG_NUMERIC)
		decimal_write(value->decimal, text);
	else if (value->type == PG_INTERVAL)
		write_real(
			round_to_millionths(timetext_interval_seconds(&value->interval)),
			text);
	else if (sqltype_kind(value->type) == SQL_KIND_TIME)
		write_time(value, text);
	else
		snprintf(text, SQLVALUE_BYTES, "%" PRId64, value->number);
}

bool
sqlvalue_cast(SqlValue *value, PgType type, ConsoleError *error)
{
	if (type == PG_BOOL)
		value->number = value->number != 0;
	else if (type == PG_DATE)
		value->number -= (value->number % TIMETEXT_DAY_US + TIMETEXT_DAY_US) %
						 TIMETEXT_DAY_US;
	else if (type != value->type && !cast_number(value, type))
		return sqlvalue_fail_range(type, error);
	value->type = type;
	return is_in_range(value) || sqlvalue_fail_range(type, error);
}

bool
sqlvalue_operate(SqlValue *a, char op, const SqlValue *b, PgType type,
				 ConsoleError *error)
{
	bool is_good;

	if ((op == '/' || op == '%') &&
		(a->type == PG_FLOAT8 || a->type == PG_INTERVAL ? b->real == 0 :
		 a->type == PG_NUMERIC ? b->decimal.digits == 0 :
								 b->number == 0))
	{
		(void) console_fail(error, "22012", "division by zero");
		return console_hint(error, "Divide by nullif(x, 0) to get NULL.");
	}
	if (a->type == PG_FLOAT8)
		is_good = operate_reals(&a->real, op, b->real);
	else if (a->type == PG_NUMERIC)
		is_good = operate_decimals(&a->decimal, op, b->decimal);
	else if (a->type == PG_INTERVAL)
		is_good = operate_interval(&a->interval, op, b);
	else if (sqltype_kind(a->type) == SQL_KIND_TIME)
		is_good = operate_time(a, op == '-' ? -1 : 1, b, type);
	else
		is_good = operate_integers(&a->number, op, b->number);
	a->type = type;
	return (is_good && is_in_range(a)) || sqlvalue_fail_range(type, error);
}

bool
sqlvalue_fail_range(PgType type, ConsoleError *error)
{
	const SqlKind kind = sqltype_kind(type);

	(void) console_fail(
		error,
		kind == SQL_KIND_TIME || kind == SQL_KIND_INTERVAL ? "22008" : "22003",
		"%s out of range", sqltype_title(type));
	if (type == PG_NUMERIC)
		(void) console_hint(
			error,
			"A numeric value has at most 37 digits here.  Round the operands, or cast them to double precision.");
	return false;
}

/* ---- input and output ---- */

/* PostgreSQL takes each beginning of these words that has one meaning. */
static bool
read_bool(const char *text, int64_t *value)
{
	static const char *const words[] = {"false", "true", "no", "yes",
										"off",	 "on",	 "0",  "1"};
	const size_t len = strlen(text);

	for (size_t i = 0; i < lengthof(words); i++)
	{
		*value = i % 2;
		if (len > (words[i][0] == 'o') && strncasecmp(text, words[i], len) == 0)
			return true;
	}
	return false;
}

/* An integer is read as a numeric, so that the cast checks its range. */
static bool
read_number(const char *text, SqlValue *value)
{
	const bool is_real = sqltype_kind(value->type) == SQL_KIND_REAL;
	char *end;

	if (text[strspn(text, is_real ? "+-0123456789.eE" : "+-0123456789")] != 0)
		return false;
	if (value->type != PG_FLOAT8)
	{
		value->type = PG_NUMERIC;
		return decimal_read(bytes_from_cstr(text), &value->decimal);
	}
	errno = 0;
	value->real = strtod(text, &end);
	return errno == 0 && end != text && *end == '\0';
}

static const char *
input_hint(SqlKind kind)
{
	switch (kind)
	{
		case SQL_KIND_BOOL:
			return "Write true or false.";
		case SQL_KIND_REAL:
			return "Write a finite number of at most 37 digits, such as -1.5.";
		case SQL_KIND_TIME:
			return "Write a time such as '2027-01-31' or '2027-01-31 08:00:00+01', or an interval such as interval '1 day'.";
		case SQL_KIND_INTERVAL:
			return "Write an interval such as '90 minutes' or '1 day 02:30:00'.";
		default:
			return "Write a whole number.";
	}
}

/* The shortest form that is read as the same number. */
static void
write_real(double real, char text[SQLVALUE_BYTES])
{
	for (int digits = isnormal(real) ? 15 : 1; digits <= 17; digits++)
	{
		/* From 1e15 on there is an exponent, whatever the number of digits. */
		if (digits > 15 && fabs(real) >= 1e15)
			snprintf(text, SQLVALUE_BYTES, "%.*e", digits - 1, real);
		else
			snprintf(text, SQLVALUE_BYTES, "%.*g", digits, real);
		if (strtod(text, NULL) == real)
			break;
	}
}

/* The fraction of a second has no zeros at its end. */
static void
write_time(const SqlValue *value, char text[SQLVALUE_BYTES])
{
	char *end;

	timetext_write_us(value->number, text);
	end = strchr(text, value->type == PG_DATE ? ' ' : '+');
	while (value->type != PG_DATE && end[-1] == '0')
		end--;
	strcpy(end - (end[-1] == '.'), value->type == PG_TIMESTAMPTZ ? "+00" : "");
}

/* ---- casts ---- */

/* False: the type cannot hold the value. */
static bool
cast_number(SqlValue *value, PgType type)
{
	const SqlValue old = *value;
	char text[SQLVALUE_BYTES];

	if (old.type == PG_FLOAT8 && type == PG_NUMERIC)
	{
		snprintf(text, sizeof(text), "%.15g", old.real);
		return decimal_read(bytes_from_cstr(text), &value->decimal);
	}
	if (old.type == PG_FLOAT8)
	{
		if (fabs(old.real) >= 0x1p63)
			return false;
		value->number = llrint(old.real);
	}
	else if (old.type == PG_NUMERIC && type == PG_FLOAT8)
	{
		decimal_write(old.decimal, text);
		value->real = strtod(text, NULL);
	}
	else if (old.type == PG_NUMERIC)
	{
		Decimal whole = old.decimal;

		if (!decimal_round(&whole, 0, DECIMAL_NEAREST) ||
			whole.digits < INT64_MIN || whole.digits > INT64_MAX)
			return false;
		value->number = (int64_t) whole.digits;
	}
	else if (type == PG_NUMERIC)
		value->decimal = (Decimal) {old.number, 0};
	else if (type == PG_FLOAT8)
		value->real = (double) old.number;
	return true;
}

static bool
is_in_range(const SqlValue *value)
{
	switch (value->type)
	{
		case PG_INT2:
			return value->number == (int16_t) value->number;
		case PG_INT4:
			return value->number == (int32_t) value->number;
		case PG_OID:
			return value->number == (uint32_t) value->number;
		case PG_FLOAT8:
			return isfinite(value->real);
		case PG_DATE:
		case PG_TIMESTAMP:
		case PG_TIMESTAMPTZ:
			return value->number >= TIMETEXT_FIRST_US &&
				   value->number <= TIMETEXT_LAST_US;
		case PG_INTERVAL:
			return llabs(value->interval.months) < MAX_INTERVAL_MONTHS &&
				   llabs(value->interval.days) < MAX_INTERVAL_DAYS &&
				   llabs(value->interval.us) < MAX_INTERVAL_US;
		default:
			return true;
	}
}

/* ---- arithmetic; each function returns false if it overflows ---- */

static bool
operate_integers(int64_t *a, char op, int64_t b)
{
	if (op == '+')
		return !__builtin_add_overflow(*a, b, a);
	if (op == '-')
		return !__builtin_sub_overflow(*a, b, a);
	/* The processor traps if the lowest number is divided by -1. */
	if (op == '*' || (op == '/' && b == -1))
		return !__builtin_mul_overflow(*a, b, a);
	*a = op == '/' ? *a / b : b == -1 ? 0 : *a % b;
	return true;
}

static bool
operate_reals(double *a, char op, double b)
{
	const bool has_zero = *a == 0 || b == 0;

	if (op == '+' || op == '-')
	{
		*a += op == '+' ? b : -b;
		return true;
	}
	*a = op == '*' ? *a * b : *a / b;
	return *a != 0 || has_zero;
}

static bool
operate_decimals(Decimal *a, char op, Decimal b)
{
	if (op == '*')
		return decimal_multiply(a, b);
	if (op == '/')
		return decimal_divide(a, b);
	if (op == '%')
		return decimal_remainder(a, b);
	return decimal_add(a,
					   (Decimal) {op == '-' ? -b.digits : b.digits, b.scale});
}

/* A month after January 31 is the last day of February. */
static bool
operate_time(SqlValue *a, int sign, const SqlValue *b, PgType type)
{
	if (sqltype_kind(b->type) == SQL_KIND_TIME)
	{
		const int64_t us = a->number - b->number;

		if (type == PG_INTERVAL)
			a->interval =
				(Interval) {0, us / TIMETEXT_DAY_US, us % TIMETEXT_DAY_US};
		else
			a->number = us / TIMETEXT_DAY_US;
		return true;
	}
	if (b->type != PG_INTERVAL)
	{
		if (b->number <= -MAX_INTERVAL_DAYS || b->number >= MAX_INTERVAL_DAYS)
			return false;
		a->number += sign * b->number * TIMETEXT_DAY_US;
		return true;
	}
	if (b->interval.months != 0)
	{
		struct tm tm;
		const int us = timetext_split(a->number, &tm);
		const int day = tm.tm_mday;

		tm.tm_mon += sign * (int) b->interval.months;
		a->number = (int64_t) timegm(&tm) * 1000000 + us;
		/* timegm() has carried the excess days into the next month */
		if (tm.tm_mday != day)
			a->number -= tm.tm_mday * TIMETEXT_DAY_US;
	}
	a->number += sign * (b->interval.days * TIMETEXT_DAY_US + b->interval.us);
	return true;
}

/*
 * When an interval is scaled, a fraction of a month becomes days, and a
 * fraction of a day seconds.  Nothing moves into a larger unit.
 */
static bool
operate_interval(Interval *a, char op, const SqlValue *b)
{
	double months = (double) a->months;
	double days = (double) a->days;
	double us = (double) a->us;
	double more_days;
	double seconds;

	if (b->type == PG_INTERVAL)
	{
		const int sign = op == '-' ? -1 : 1;

		*a = (Interval) {a->months + sign * b->interval.months,
						 a->days + sign * b->interval.days,
						 a->us + sign * b->interval.us};
		return true;
	}
	if (!operate_reals(&months, op, b->real) ||
		!operate_reals(&days, op, b->real) ||
		!operate_reals(&us, op, b->real) ||
		fabs(months) + fabs(days) + fabs(us) >= (double) MAX_INTERVAL_US)
		return false;
	more_days = round_to_millionths((months - trunc(months)) * 30);
	seconds = round_to_millionths(
		(days - trunc(days) + more_days - trunc(more_days)) * 86400);
	a->months = (int64_t) months;
	a->days =
		(int64_t) days + (int64_t) more_days + (int64_t) (seconds / 86400);
	a->us = llrint(us + fmod(seconds, 86400) * 1000000);
	return true;
}

static double
round_to_millionths(double real)
{
	return rint(real * 1000000) / 1000000;
}
