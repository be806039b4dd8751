/*
 * pgtypes.c
 *    Binary forms of PostgreSQL's types, from and to their texts.
 *
 * The rest of the console knows values as text only.  Drivers that ask for
 * binary columns, or send binary parameters, get them here.  All numbers are
 * big-endian.
 *
 *  bool         1 byte
 *  int2, int4, int8, oid, float8
 *  date         int4: days since 2000-01-01
 *  timestamp    int8: microseconds since 2000-01-01 00:00; for timestamptz, in UTC
 *  interval     int8: microseconds, int4: days, int4: months
 *  bytea, text and the like: the bytes
 *  text[]       dimensions (0 or 1), has nulls, type of the elements; for the dimension: number of elements, first
 *               index; for each element: length (-1: null) and bytes
 *  numeric      number of digits, weight of the first, sign, digits behind the point as shown; then the digits, to
 *               the base of 10000
 */
#include "server.h"

/* system */
#include <math.h>

/* this layer and below */
#include "common/timetext.h"
#include "console/arraytext.h"
#include "console/sqlvalue.h"
#include "pgtypes.h"

#define USEC_PER_SEC INT64_C(1000000)
/* 2000-01-01 in seconds since 1970 */
#define EPOCH_SEC INT64_C(946684800)

/* the most decimal digits of a binary numeric that is converted */
#define NUMERIC_MAX_DIGITS 60
/* the longest text of a number that is converted: "-0." and those digits */
#define NUMBER_MAX_CHARS (NUMERIC_MAX_DIGITS + 3)
#define NUMERIC_POSITIVE 0x0000
#define NUMERIC_NEGATIVE 0x4000
#define NUMERIC_NAN 0xc000
#define NUMERIC_BASE 10000
#define NUMERIC_BASE_DIGITS 4

typedef struct TypeForm
{
	PgType type;
	int size;
	bool (*to_binary)(Bytes text, Buf *out); /* NULL: only for parameters */
	bool (*to_text)(Bytes binary, Buf *out);
} TypeForm;

static bool bool_to_binary(Bytes text, Buf *out);
static bool bool_to_text(Bytes binary, Buf *out);
static bool int2_to_binary(Bytes text, Buf *out);
static bool int4_to_binary(Bytes text, Buf *out);
static bool int8_to_binary(Bytes text, Buf *out);
static bool oid_to_binary(Bytes text, Buf *out);
static bool int_to_text(Bytes binary, Buf *out);
static bool oid_to_text(Bytes binary, Buf *out);
static bool float8_to_binary(Bytes text, Buf *out);
static bool float8_to_text(Bytes binary, Buf *out);
static bool date_to_binary(Bytes text, Buf *out);
static bool date_to_text(Bytes binary, Buf *out);
static bool timestamp_to_binary(Bytes text, Buf *out);
static bool timestamp_to_text(Bytes binary, Buf *out);
static bool interval_to_text(Bytes binary, Buf *out);
static bool bytea_to_binary(Bytes text, Buf *out);
static bool bytea_to_text(Bytes binary, Buf *out);
static bool same(Bytes value, Buf *out);
static bool array_to_binary(Bytes text, Buf *out);
static bool array_to_text(Bytes binary, Buf *out);
static bool numeric_to_binary(Bytes text, Buf *out);
static bool numeric_to_text(Bytes binary, Buf *out);

static const TypeForm forms[] = {
	{PG_UNKNOWN, -1, same, same},
	{PG_BOOL, 1, bool_to_binary, bool_to_text},
	{PG_BYTEA, -1, bytea_to_binary, bytea_to_text},
	{PG_CHAR, 1, same, same},
	{PG_NAME, 64, same, same},
	{PG_INT8, 8, int8_to_binary, int_to_text},
	{PG_INT2, 2, int2_to_binary, int_to_text},
	{PG_INT4, 4, int4_to_binary, int_to_text},
	{PG_TEXT, -1, same, same},
	{PG_OID, 4, oid_to_binary, oid_to_text},
	{PG_FLOAT8, 8, float8_to_binary, float8_to_text},
	{PG_TEXT_ARRAY, -1, array_to_binary, array_to_text},
	{PG_VARCHAR, -1, same, same},
	{PG_DATE, 4, date_to_binary, date_to_text},
	{PG_TIMESTAMP, 8, timestamp_to_binary, timestamp_to_text},
	{PG_TIMESTAMPTZ, 8, timestamp_to_binary, timestamp_to_text},
	{PG_INTERVAL, 16, NULL, interval_to_text},
	{PG_NUMERIC, -1, numeric_to_binary, numeric_to_text},
	{PG_REGCLASS, 4, oid_to_binary, oid_to_text},
};

static const TypeForm *find_form(PgType type);
static bool number_text(Bytes text, char *copy);
static bool parse_int(Bytes text, int64_t min, int64_t max, int64_t *value);
static bool put_time(PgType type, int64_t count, int64_t unit_usec, Buf *out);
static bool is_zero(const char *group);
static bool are_groups(Cursor cur);
static int next_group(Cursor *cur);

int
pgtypes_size(PgType type)
{
	const TypeForm *form = find_form(type);

	return form == NULL ? -1 : form->size;
}

bool
pgtypes_to_binary(PgType type, Bytes text, Buf *out)
{
	const TypeForm *form = find_form(type);

	return form != NULL && form->to_binary != NULL &&
		   form->to_binary(text, out);
}

bool
pgtypes_to_text(PgType type, Bytes binary, Buf *out)
{
	const TypeForm *form = find_form(type);

	return form != NULL && form->to_text(binary, out);
}

static const TypeForm *
find_form(PgType type)
{
	for (size_t i = 0; i < lengthof(forms); i++)
		if (forms[i].type == type)
			return &forms[i];
	return NULL;
}

static bool
same(Bytes value, Buf *out)
{
	buf_append(out, value.data, value.len);
	return true;
}

/* ---- numbers ---- */

static bool
bool_to_binary(Bytes text, Buf *out)
{
	bool is_true = bytes_equal_cstr(text, "t");

	buf_put_u8(out, is_true);
	return is_true || bytes_equal_cstr(text, "f");
}

static bool
bool_to_text(Bytes binary, Buf *out)
{
	if (binary.len != 1)
		return false;
	buf_put_u8(out, binary.data[0] != 0 ? 't' : 'f');
	return true;
}

static bool
int2_to_binary(Bytes text, Buf *out)
{
	int64_t value;

	if (!parse_int(text, INT16_MIN, INT16_MAX, &value))
		return false;
	buf_put_u16be(out, (uint16_t) value);
	return true;
}

static bool
int4_to_binary(Bytes text, Buf *out)
{
	int64_t value;

	if (!parse_int(text, INT32_MIN, INT32_MAX, &value))
		return false;
	buf_put_u32be(out, (uint32_t) value);
	return true;
}

static bool
int8_to_binary(Bytes text, Buf *out)
{
	int64_t value;

	if (!parse_int(text, INT64_MIN, INT64_MAX, &value))
		return false;
	buf_put_u64be(out, (uint64_t) value);
	return true;
}

static bool
oid_to_binary(Bytes text, Buf *out)
{
	int64_t value;

	if (!parse_int(text, 0, UINT32_MAX, &value))
		return false;
	buf_put_u32be(out, (uint32_t) value);
	return true;
}

/*
 * The length tells which of the three it is: clients send the smallest type
 * that will do.
 */
static bool
int_to_text(Bytes binary, Buf *out)
{
	Cursor cur = cursor_make(binary);
	uint16_t v2;
	uint32_t v4;
	uint64_t v8;

	if (binary.len == 2 && cursor_get_u16be(&cur, &v2))
		buf_printf(out, "%d", (int16_t) v2);
	else if (binary.len == 4 && cursor_get_u32be(&cur, &v4))
		buf_printf(out, "%" PRId32, (int32_t) v4);
	else if (binary.len == 8 && cursor_get_u64be(&cur, &v8))
		buf_printf(out, "%" PRId64, (int64_t) v8);
	else
		return false;
	return true;
}

static bool
oid_to_text(Bytes binary, Buf *out)
{
	Cursor cur = cursor_make(binary);
	uint32_t value;

	if (binary.len != 4 || !cursor_get_u32be(&cur, &value))
		return false;
	buf_printf(out, "%" PRIu32, value);
	return true;
}

static bool
float8_to_binary(Bytes text, Buf *out)
{
	char copy[NUMBER_MAX_CHARS + 1];
	char *end;
	double value;
	uint64_t bits;

	if (!number_text(text, copy))
		return false;
	value = strtod(copy, &end);
	/* strtod() keeps the sign and the payload of a NaN; SQL has only one NaN */
	if (isnan(value))
		value = NAN;
	memcpy(&bits, &value, sizeof(bits));
	buf_put_u64be(out, bits);
	return *end == '\0';
}

/* The shortest text that gives the same number again. */
static bool
float8_to_text(Bytes binary, Buf *out)
{
	Cursor cur = cursor_make(binary);
	char text[SQLVALUE_BYTES];
	uint64_t bits;
	double value;

	if (binary.len != 8 || !cursor_get_u64be(&cur, &bits))
		return false;
	memcpy(&value, &bits, sizeof(value));
	if (isnan(value))
		strcpy(text, "NaN");
	else if (isinf(value))
		strcpy(text, value < 0 ? "-Infinity" : "Infinity");
	else
		sqlvalue_write(&(SqlValue) {PG_FLOAT8, .real = value}, text);
	buf_append(out, text, strlen(text));
	return true;
}

/*
 * Copy the text of a number and end it with a zero byte.  False if it is too
 * long, or empty.
 */
static bool
number_text(Bytes text, char *copy)
{
	if (text.len == 0 || text.len > NUMBER_MAX_CHARS ||
		bytes_find(text, '\0') != NULL)
		return false;
	memcpy(copy, text.data, text.len);
	copy[text.len] = '\0';
	return true;
}

static bool
parse_int(Bytes text, int64_t min, int64_t max, int64_t *value)
{
	char copy[NUMBER_MAX_CHARS + 1];
	char *end;

	if (!number_text(text, copy))
		return false;
	errno = 0;
	*value = strtoll(copy, &end, 10);
	return errno == 0 && *end == '\0' && *value >= min && *value <= max;
}

/* ---- times ---- */

static bool
date_to_binary(Bytes text, Buf *out)
{
	WrittenTime time;

	if (!timetext_read_parts(text, 0, &time))
		return false;
	buf_put_u32be(out, (uint32_t) ((time.day_us - EPOCH_SEC * USEC_PER_SEC) /
								   TIMETEXT_DAY_US));
	return true;
}

static bool
date_to_text(Bytes binary, Buf *out)
{
	Cursor cur = cursor_make(binary);
	uint32_t days;

	return binary.len == 4 && cursor_get_u32be(&cur, &days) &&
		   put_time(PG_DATE, (int32_t) days, TIMETEXT_DAY_US, out);
}

static bool
timestamp_to_binary(Bytes text, Buf *out)
{
	WrittenTime time;

	if (!timetext_read_parts(text, 0, &time))
		return false;
	buf_put_u64be(out, (uint64_t) (time.day_us + time.clock_us - time.zone_us -
								   EPOCH_SEC * USEC_PER_SEC));
	return true;
}

static bool
timestamp_to_text(Bytes binary, Buf *out)
{
	Cursor cur = cursor_make(binary);
	uint64_t usec;

	return binary.len == 8 && cursor_get_u64be(&cur, &usec) &&
		   put_time(PG_TIMESTAMPTZ, (int64_t) usec, 1, out);
}

/*
 * Append the time that is count units after 2000-01-01.  Only the years 1 to
 * 9999 are accepted.
 */
static bool
put_time(PgType type, int64_t count, int64_t unit_usec, Buf *out)
{
	const int64_t epoch_usec = EPOCH_SEC * USEC_PER_SEC;
	char text[SQLVALUE_BYTES];

	if (count < (TIMETEXT_FIRST_US - epoch_usec) / unit_usec ||
		count > (TIMETEXT_LAST_US - epoch_usec) / unit_usec)
		return false;
	sqlvalue_write(&(SqlValue) {type, .number = epoch_usec + count * unit_usec},
				   text);
	buf_append(out, text, strlen(text));
	return true;
}

static bool
interval_to_text(Bytes binary, Buf *out)
{
	Cursor cur = cursor_make(binary);
	uint64_t usec;
	uint32_t days;
	uint32_t months;
	bool is_negative;

	if (binary.len != 16 || !cursor_get_u64be(&cur, &usec) ||
		!cursor_get_u32be(&cur, &days) || !cursor_get_u32be(&cur, &months))
		return false;
	is_negative = (int64_t) usec < 0;
	usec = is_negative ? -usec : usec;
	buf_printf(out, "%d mons %d days %s%" PRIu64 ".%06" PRIu64 " secs",
			   (int32_t) months, (int32_t) days, is_negative ? "-" : "",
			   usec / USEC_PER_SEC, usec % USEC_PER_SEC);
	return true;
}

/* ---- bytea ---- */

static bool
bytea_to_binary(Bytes text, Buf *out)
{
	return text.len >= 2 && memcmp(text.data, "\\x", 2) == 0 &&
		   buf_put_unhex(out, bytes_make(text.data + 2, text.len - 2));
}

static bool
bytea_to_text(Bytes binary, Buf *out)
{
	buf_append(out, "\\x", 2);
	buf_put_hex(out, binary);
	return true;
}

/* ---- text[] ---- */

/*
 * Convert a text array of one dimension.  After a failure the caller discards
 * the output.
 */
static bool
array_to_binary(Bytes text, Buf *out)
{
	ArrayReader reader;
	Bytes element;
	size_t head = out->len;
	uint32_t n = 0;
	bool has_nulls = false;

	/* the head is written when the elements are counted */
	(void) buf_reserve(out, 20);
	out->len += 20;
	arraytext_open(&reader, text);
	for (; arraytext_next(&reader, &element); n++)
	{
		has_nulls |= element.data == NULL;
		buf_put_u32be(out, element.data == NULL ? UINT32_MAX :
												  (uint32_t) element.len);
		buf_append(out, element.data, element.len);
	}
	arraytext_close(&reader);
	buf_set_u32be(out, head, n > 0);
	buf_set_u32be(out, head + 4, has_nulls);
	buf_set_u32be(out, head + 8, PG_TEXT);
	buf_set_u32be(out, head + 12, n);
	buf_set_u32be(out, head + 16, 1);
	/* an empty array has no dimension */
	if (n == 0)
		out->len = head + 12;
	return !reader.is_malformed;
}

/* Convert an array of strings with at most one dimension. */
static bool
array_to_text(Bytes binary, Buf *out)
{
	Cursor cur = cursor_make(binary);
	uint32_t dimensions;
	uint32_t has_nulls;
	uint32_t type;
	uint32_t n;
	uint32_t first;

	if (!cursor_get_u32be(&cur, &dimensions) ||
		!cursor_get_u32be(&cur, &has_nulls) || !cursor_get_u32be(&cur, &type) ||
		dimensions > 1 ||
		(type != PG_TEXT && type != PG_VARCHAR && type != PG_NAME &&
		 type != PG_UNKNOWN))
		return false;
	if (dimensions == 0)
		n = 0;
	else if (!cursor_get_u32be(&cur, &n) || !cursor_get_u32be(&cur, &first))
		return false;
	buf_put_u8(out, '{');
	for (uint32_t i = 0; i < n; i++)
	{
		uint32_t len;
		Bytes element;

		if (i > 0)
			buf_put_u8(out, ',');
		if (!cursor_get_u32be(&cur, &len))
			return false;
		if (len == UINT32_MAX)
			buf_append(out, "NULL", 4);
		else if (cursor_get_raw(&cur, len, &element))
			buf_put_quoted(out, element, '"', '\\');
		else
			return false;
	}
	buf_put_u8(out, '}');
	return cursor_left(&cur) == 0;
}

/* ---- numeric ---- */

/*
 * The digits go into groups of four, counted from the point: 12345.678 is 1
 * 2345 . 6780.  Zeros are put before and behind to fill the first and the last
 * group.
 */
static bool
numeric_to_binary(Bytes text, Buf *out)
{
	char digits[NUMBER_MAX_CHARS + 2 * NUMERIC_BASE_DIGITS];
	char copy[NUMBER_MAX_CHARS + 1];
	const char *number = copy;
	const char *group;
	int weight;
	size_t whole;
	size_t behind = 0;
	size_t n;
	bool is_negative;

	if (!number_text(text, copy))
		return false;
	if (strcmp(copy, "NaN") == 0)
	{
		buf_put_u32be(out, 0);
		buf_put_u32be(out, (uint32_t) NUMERIC_NAN << 16);
		return true;
	}
	is_negative = *number == '-';
	if (is_negative)
		number++;
	whole = strspn(number, "0123456789");
	n = (NUMERIC_BASE_DIGITS - whole % NUMERIC_BASE_DIGITS) %
		NUMERIC_BASE_DIGITS;
	memset(digits, '0', sizeof(digits));
	memcpy(digits + n, number, whole);
	n += whole;
	if (number[whole] == '.')
	{
		behind = strspn(number + whole + 1, "0123456789");
		memcpy(digits + n, number + whole + 1, behind);
	}
	if (whole + behind == 0 ||
		number[whole + (number[whole] == '.') + behind] != '\0')
		return false;
	weight = (int) (n / NUMERIC_BASE_DIGITS) - 1;
	n = (n + behind + NUMERIC_BASE_DIGITS - 1) / NUMERIC_BASE_DIGITS;
	/* PostgreSQL sends no groups of zeros at the begin and at the end */
	for (group = digits; n > 0 && is_zero(group); n--, weight--)
		group += NUMERIC_BASE_DIGITS;
	while (n > 0 && is_zero(group + (n - 1) * NUMERIC_BASE_DIGITS))
		n--;
	buf_put_u16be(out, (uint16_t) n);
	buf_put_u16be(out, n == 0 ? 0 : (uint16_t) weight);
	buf_put_u16be(out,
				  is_negative && n > 0 ? NUMERIC_NEGATIVE : NUMERIC_POSITIVE);
	buf_put_u16be(out, (uint16_t) behind);
	for (; n > 0; n--, group += NUMERIC_BASE_DIGITS)
		buf_put_u16be(out, (uint16_t) ((group[0] - '0') * 1000 +
									   (group[1] - '0') * 100 +
									   (group[2] - '0') * 10 + group[3] - '0'));
	return true;
}

static bool
is_zero(const char *group)
{
	return memcmp(group, "0000", NUMERIC_BASE_DIGITS) == 0;
}

/*
 * The binary form has a count, a weight, a sign and a scale, then groups of
 * four decimal digits.
 */
static bool
numeric_to_text(Bytes binary, Buf *out)
{
	Cursor cur = cursor_make(binary);
	uint16_t n;
	uint16_t first;
	uint16_t sign;
	uint16_t behind;
	int weight;
	size_t whole;
	size_t point;

	if (!cursor_get_u16be(&cur, &n) || !cursor_get_u16be(&cur, &first) ||
		!cursor_get_u16be(&cur, &sign) || !cursor_get_u16be(&cur, &behind))
		return false;
	if (sign == NUMERIC_NAN)
		return same(BYTES_LITERAL("NaN"), out);
	weight = (int16_t) first;
	if ((sign != NUMERIC_POSITIVE && sign != NUMERIC_NEGATIVE) ||
		cursor_left(&cur) != n * 2u || weight < -NUMERIC_MAX_DIGITS ||
		behind > NUMERIC_MAX_DIGITS ||
		(weight + 1) * NUMERIC_BASE_DIGITS + behind > NUMERIC_MAX_DIGITS ||
		!are_groups(cur))
		return false;
	if (sign == NUMERIC_NEGATIVE)
		buf_put_u8(out, '-');
	whole = out->len;
	for (int group = weight; group >= 0; group--)
	{
		int value = next_group(&cur);

		if (value > 0 || out->len > whole)
			buf_printf(out, out->len > whole ? "%04d" : "%d", value);
	}
	if (out->len == whole)
		buf_put_u8(out, '0');
	if (behind > 0)
		buf_put_u8(out, '.');
	point = out->len;
	for (int group = -1; out->len - point < behind; group--)
		buf_printf(out, "%04d", group > weight ? 0 : next_group(&cur));
	out->len = point + behind;
	return true;
}

/* Does each of the remaining groups have at most four decimal digits? */
static bool
are_groups(Cursor cur)
{
	while (cursor_left(&cur) > 0)
		if (next_group(&cur) >= NUMERIC_BASE)
			return false;
	return true;
}

/* Groups of zeros at the end are not sent. */
static int
next_group(Cursor *cur)
{
	uint16_t value;

	return cursor_get_u16be(cur, &value) ? value : 0;
}
