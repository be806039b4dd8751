/*
 * t_pgtypes.c
 *    Binary forms of PostgreSQL's types, and the lines of COPY.
 *
 * The bytes are those of PostgreSQL 15 (int8send() and its like, COPY).
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "console/pgwire/pgcopy.h"
#include "console/pgwire/pgtypes.h"

typedef struct Pair
{
	PgType type;
	const char *text;
	Bytes binary;
} Pair;

static const Pair pairs[] = {
	{PG_BOOL, "t", BYTES_LITERAL("\1")},
	{PG_BOOL, "f", BYTES_LITERAL("\0")},
	{PG_INT2, "-2", BYTES_LITERAL("\xff\xfe")},
	{PG_INT4, "66051", BYTES_LITERAL("\0\1\2\3")},
	{PG_INT8, "-9223372036854775808", BYTES_LITERAL("\x80\0\0\0\0\0\0\0")},
	{PG_OID, "4294967295", BYTES_LITERAL("\xff\xff\xff\xff")},
	{PG_FLOAT8, "1.5", BYTES_LITERAL("\x3f\xf8\0\0\0\0\0\0")},
	{PG_FLOAT8, "0.1", BYTES_LITERAL("\x3f\xb9\x99\x99\x99\x99\x99\x9a")},
	{PG_FLOAT8, "-Infinity", BYTES_LITERAL("\xff\xf0\0\0\0\0\0\0")},
	{PG_FLOAT8, "NaN", BYTES_LITERAL("\x7f\xf8\0\0\0\0\0\0")},
	{PG_BYTEA, "\\x00ff0a", BYTES_LITERAL("\0\xff\n")},
	{PG_BYTEA, "\\x", BYTES_LITERAL("")},
	{PG_TEXT, "k\xc3\xa4se", BYTES_LITERAL("k\xc3\xa4se")},
	{PG_DATE, "1999-12-31", BYTES_LITERAL("\xff\xff\xff\xff")},
	{PG_DATE, "2000-02-01", BYTES_LITERAL("\0\0\0\x1f")},
	{PG_TIMESTAMPTZ, "2000-01-01 00:00:00+00",
	 BYTES_LITERAL("\0\0\0\0\0\0\0\0")},
	{PG_TIMESTAMPTZ, "1999-12-31 23:59:59.999999+00",
	 BYTES_LITERAL("\xff\xff\xff\xff\xff\xff\xff\xff")},
	{PG_TIMESTAMPTZ, "2024-02-29 12:34:56.5+00",
	 BYTES_LITERAL("\0\2\xb5\x83\x41\x6e\x1d\x20")},
	{PG_TEXT_ARRAY, "{}", BYTES_LITERAL("\0\0\0\0\0\0\0\0\0\0\0\x19")},
	{PG_TEXT_ARRAY, "{\"a\",\"b \\\"c\",NULL,\"\"}",
	 BYTES_LITERAL("\0\0\0\1\0\0\0\1\0\0\0\x19\0\0\0\4\0\0\0\1"
				   "\0\0\0\1a\0\0\0\4b \"c\xff\xff\xff\xff\0\0\0\0")},
	{PG_NUMERIC, "12345.678",
	 BYTES_LITERAL("\0\3\0\1\0\0\0\3\0\1\x09\x29\x1a\x7c")},
	{PG_NUMERIC, "-0.05", BYTES_LITERAL("\0\1\xff\xff\x40\0\0\2\1\xf4")},
	{PG_NUMERIC, "0", BYTES_LITERAL("\0\0\0\0\0\0\0\0")},
	{PG_NUMERIC, "10000", BYTES_LITERAL("\0\1\0\1\0\0\0\0\0\1")},
	{PG_NUMERIC, "0.00001", BYTES_LITERAL("\0\1\xff\xfe\0\0\0\5\3\xe8")},
	/* the longest text: a sign, a zero, the point and 60 digits */
	{PG_NUMERIC,
	 "-0.000000000000000000000000000000000000000000000000000000000007",
	 BYTES_LITERAL("\0\1\xff\xf1\x40\0\0\x3c\0\7")},
	{PG_NUMERIC, "NaN", BYTES_LITERAL("\0\0\0\0\xc0\0\0\0")},
};

static void
test_both_ways(void **state)
{
	for (size_t i = 0; i < lengthof(pairs); i++)
	{
		const Pair *pair = &pairs[i];
		Buf out;

		buf_init(&out, NULL);
		assert_true(
			pgtypes_to_binary(pair->type, bytes_from_cstr(pair->text), &out));
		assert_int_equal(out.len, pair->binary.len);
		assert_memory_equal(out.data, pair->binary.data, out.len);
		out.len = 0;
		assert_true(pgtypes_to_text(pair->type, pair->binary, &out));
		assert_true(out.len <= PGTYPES_MAX_TEXT(pair->binary.len));
		buf_put_u8(&out, 0);
		assert_string_equal((char *) out.data, pair->text);
		buf_free(&out);
	}
}

/* Forms that are read, but not written. */
static void
test_other_forms(void **state)
{
	static const Pair others[] = {
		{PG_TEXT_ARRAY, "{a}",
		 BYTES_LITERAL("\0\0\0\1\0\0\0\0\0\0\0\x19\0\0\0\1\0\0\0\1\0\0\0\1a")},
		{PG_TIMESTAMPTZ, "2000-01-01 05:30:00+05:30",
		 BYTES_LITERAL("\0\0\0\0\0\0\0\0")},
		{PG_TIMESTAMPTZ, "1999-12-31 22:00:00-02",
		 BYTES_LITERAL("\0\0\0\0\0\0\0\0")},
		{PG_NUMERIC, "7", BYTES_LITERAL("\0\1\0\0\0\0\0\0\0\7")},
		{PG_FLOAT8, "-NaN", BYTES_LITERAL("\x7f\xf8\0\0\0\0\0\0")},
		{PG_FLOAT8, "nan(7)", BYTES_LITERAL("\x7f\xf8\0\0\0\0\0\0")},
	};

	for (size_t i = 0; i < lengthof(others); i++)
	{
		Buf out;

		buf_init(&out, NULL);
		assert_true(pgtypes_to_binary(others[i].type,
									  bytes_from_cstr(others[i].text), &out));
		assert_true(bytes_equal(buf_bytes(&out), others[i].binary));
		buf_free(&out);
	}
}

/* Each day from 1600 to 2400 goes there and back. */
static void
test_days(void **state)
{
	for (int64_t day = -146097; day < 146097; day++)
	{
		Buf binary;
		Buf text;
		Buf again;

		buf_init(&binary, NULL);
		buf_init(&text, NULL);
		buf_init(&again, NULL);
		buf_put_u64be(&binary, (uint64_t) (day * INT64_C(86400000000)));
		assert_true(pgtypes_to_text(PG_TIMESTAMPTZ, buf_bytes(&binary), &text));
		assert_true(
			pgtypes_to_binary(PG_TIMESTAMPTZ, buf_bytes(&text), &again));
		assert_true(bytes_equal(buf_bytes(&binary), buf_bytes(&again)));
		buf_free(&binary);
		buf_free(&text);
		buf_free(&again);
	}
}

static void
test_refused(void **state)
{
	static const Pair texts[] = {
		{PG_BOOL, "yes", BYTES_LITERAL("\1\1")},
		{PG_INT2, "32768", BYTES_LITERAL("\1")},
		{PG_INT4, "1 ", BYTES_LITERAL("\1\2\3")},
		{PG_INT8, "", BYTES_LITERAL("")},
		{PG_OID, "-1", BYTES_LITERAL("\1\2")},
		{PG_FLOAT8, "1,5", BYTES_LITERAL("1234567")},
		{PG_BYTEA, "\\x0", BYTES_EMPTY},
		{PG_BYTEA, "\\x0g", BYTES_EMPTY},
		{PG_TIMESTAMPTZ, "2024-13-01 00:00:00+00",
		 BYTES_LITERAL("\x7f\xff\xff\xff\xff\xff\xff\xff")},
		{PG_DATE, "2024-02-30", BYTES_LITERAL("\x7f\xff\xff\xff")},
		{PG_TIMESTAMPTZ, "2024-01", BYTES_LITERAL("\x80\0\0\0\0\0\0\0")},
		{PG_TEXT_ARRAY, "{a", BYTES_LITERAL("\0\0\0\2\0\0\0\0\0\0\0\x19")},
		{PG_TEXT_ARRAY, "{{a},{b}}",
		 BYTES_LITERAL("\0\0\0\1\0\0\0\0\0\0\0\x17\0\0\0\0\0\0\0\1")},
		{PG_TEXT_ARRAY, "{a}b",
		 BYTES_LITERAL("\0\0\0\1\0\0\0\0\0\0\0\x19\xff\xff\xff\xff\0\0\0\1")},
		{PG_NUMERIC, "1e5", BYTES_LITERAL("\0\1\0\0\0\0\0\0")},
		{PG_NUMERIC, ".", BYTES_LITERAL("\0\1\x7f\xff\0\0\0\0\0\1")},
		{PG_NUMERIC, "1.2.3", BYTES_LITERAL("\0\1\0\0\0\0\0\0\x27\x10")},
		{(PgType) 1083, "08:00:00", BYTES_LITERAL("\0\0\0\0")},
	};

	for (size_t i = 0; i < lengthof(texts); i++)
	{
		Buf out;

		buf_init(&out, NULL);
		assert_false(pgtypes_to_binary(texts[i].type,
									   bytes_from_cstr(texts[i].text), &out));
		if (texts[i].binary.data != NULL)
			assert_false(pgtypes_to_text(texts[i].type, texts[i].binary, &out));
		buf_free(&out);
	}
}

static void
test_copy(void **state)
{
	static const ConsoleColumn columns[] = {
		{"key", PG_TEXT}, {"a,b", PG_TEXT}, {"n", PG_INT8}};
	const ConsoleValue values[] = {{.text = BYTES_LITERAL("a\tb\\c\n\"d\"")},
								   {.is_null = true},
								   {.text = BYTES_EMPTY}};
	const ConsoleValue dot = {.text = BYTES_LITERAL("\\.")};
	Buf out;

	buf_init(&out, NULL);
	pgcopy_put_header(&out, columns, 3, false);
	pgcopy_put_row(&out, values, 3, false);
	pgcopy_put_header(&out, columns, 3, true);
	pgcopy_put_row(&out, values, 3, true);
	pgcopy_put_row(&out, &dot, 1, true);
	buf_put_u8(&out, 0);
	assert_string_equal(
		(char *) out.data,
		"key\ta,b\tn\na\\tb\\\\c\\n\"d\"\t\\N\t\n"
		"key,\"a,b\",n\n\"a\tb\\c\n\"\"d\"\"\",,\"\"\n\"\\.\"\n");
	buf_free(&out);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_both_ways), cmocka_unit_test(test_other_forms),
		cmocka_unit_test(test_days),	  cmocka_unit_test(test_refused),
		cmocka_unit_test(test_copy),
	};

	return cmocka_run_group_tests_name("pgtypes", tests, NULL, NULL);
}
