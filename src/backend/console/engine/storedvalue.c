/*
 * storedvalue.c
 *    SqlValue in the forms that it has inside SQLite.
 *
 * The grammar passes only such values here.  Any other text is still read as
 * some value within the range of its type.
 */
#include "server.h"

/* this layer and below */
#include "common/keytext.h"
#include "console/sqltypes.h"
#include "storedvalue.h"

/* the first byte of a numeric or an interval */
#define MARK 0xff

static bool is_marked(Bytes text);
static Decimal next_number(Bytes *text);

bool
storedvalue_get(sqlite3_value *stored, SqlValue *value)
{
	const int form = sqlite3_value_type(stored);

	if (form == SQLITE_INTEGER)
		*value = (SqlValue) {PG_INT8, .number = sqlite3_value_int64(stored)};
	else if (form == SQLITE_FLOAT)
		*value = (SqlValue) {PG_FLOAT8, .real = sqlite3_value_double(stored)};
	else if (form != SQLITE_NULL)
	{
		const void *text = sqlite3_value_text(stored);

		storedvalue_read(bytes_make(text, (size_t) sqlite3_value_bytes(stored)),
						 value);
	}
	return form != SQLITE_NULL;
}

void
storedvalue_read(Bytes text, SqlValue *value)
{
	ConsoleError error;

	if (!is_marked(text))
	{
		if (!sqlvalue_read(text, PG_TIMESTAMPTZ, 0, value, &error))
			*value = (SqlValue) {.type = PG_TIMESTAMPTZ};
		return;
	}
	*value = (SqlValue) {PG_NUMERIC, .decimal = next_number(&text)};
	if (text.len == 0)
		return;
	value->type = PG_INTERVAL;
	value->interval.months = (int32_t) next_number(&text).digits;
	value->interval.days = (int32_t) next_number(&text).digits;
	value->interval.us = (int64_t) (next_number(&text).digits % INT64_MAX);
	if (!sqlvalue_cast(value, PG_INTERVAL, &error))
		value->interval = (Interval) {0};
}

void
storedvalue_give(sqlite3_context *context, const SqlValue *value)
{
	const Interval *interval = &value->interval;
	char text[1 + SQLVALUE_BYTES] = {(char) MARK};

	if (value->type == PG_FLOAT8)
	{
		sqlite3_result_double(context, value->real);
		return;
	}
	if (value->type == PG_NUMERIC)
		decimal_write(value->decimal, text + 1);
	else if (value->type == PG_INTERVAL)
	{
		/* PostgreSQL compares intervals as if each month had 30 days. */
		const DecimalDigits days = interval->months * 30 + interval->days;
		size_t len;

		decimal_write((Decimal) {days * TIMETEXT_DAY_US + interval->us, 0},
					  text + 1);
		len = strlen(text);
		snprintf(text + len, sizeof(text) - len,
				 " %" PRId64 " %" PRId64 " %" PRId64, interval->months,
				 interval->days, interval->us);
	}
	else if (sqltype_kind(value->type) == SQL_KIND_TIME)
		timetext_write_us(value->number, text);
	else
	{
		sqlite3_result_int64(context, value->number);
		return;
	}
	sqlite3_result_text(context, text, -1, SQLITE_TRANSIENT);
}

int
storedvalue_compare(void *unused, int a_bytes, const void *a, int b_bytes,
					const void *b)
{
	Bytes left = bytes_make(a, (size_t) a_bytes);
	Bytes right = bytes_make(b, (size_t) b_bytes);

	if (is_marked(left) && is_marked(right))
		return decimal_compare(next_number(&left), next_number(&right));
	return keytext_compare(unused, a_bytes, a, b_bytes, b);
}

static bool
is_marked(Bytes text)
{
	return text.len > 0 && text.data[0] == MARK;
}

/* Take the mark or a blank, and the number that follows it, from the text. */
static Decimal
next_number(Bytes *text)
{
	size_t end = size_min(1, text->len);
	Decimal number;

	while (end < text->len && text->data[end] != ' ')
		end++;
	if (end == 0 || !decimal_read(bytes_make(text->data + 1, end - 1), &number))
		number = (Decimal) {0, 0};
	*text = bytes_make(text->data + end, text->len - end);
	return number;
}
