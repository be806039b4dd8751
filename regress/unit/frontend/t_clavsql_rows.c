/*
 * t_clavsql_rows.c
 *    How rows are printed: tables, expanded, JSON, CSV; text that would harm a
 *    terminal.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this program */
#include "frontend/clavsql/rowset.h"
#include "frontend/clavsql/safetext.h"

#define CELL(s) {BYTES_LITERAL(s), false}
#define CELL_NULL {BYTES_EMPTY, true}

static const Column columns[] = {{"key", VALUE_TEXT},
								 {"n", VALUE_NUMBER},
								 {"ok", VALUE_BOOL},
								 {"value", VALUE_TEXT}};

static const Cell cells[] = {
	CELL("/a"),			  CELL("10"),  CELL("t"), CELL("x"),
	CELL("\xe6\xbc\xa2"), CELL("7"),   CELL("f"), CELL("a,\"b\"\n\x1b[2J"),
	CELL("e\xcc\x81"),	  CELL("NaN"), CELL_NULL, CELL("")};

static const Rowset rows = {columns, lengthof(columns), cells, 3};
static const Rowset no_rows = {columns, lengthof(columns), cells, 0};

/* The caller frees the result. */
static char *
print(const Rowset *rowset, Style style)
{
	char *text;
	size_t size;
	FILE *out = open_memstream(&text, &size);

	if (style.null_text == NULL)
		style.null_text = "";
	if (style.format == FORMAT_ALIGNED)
		table_print(out, rowset, &style);
	else if (style.format == FORMAT_EXPANDED)
		table_print_expanded(out, rowset, &style);
	else
	{
		records_begin(out, rowset, &style);
		/* row by row, as from the server */
		for (uint32_t i = 0; i < rowset->nrows; i++)
		{
			Rowset row = {rowset->columns, rowset->ncolumns,
						  rowset->cells + (size_t) i * rowset->ncolumns, 1};

			records_print(out, &row, &style, i);
		}
		records_end(out, &style, rowset->nrows);
	}
	fclose(out);
	return text;
}

static void
expect(const Rowset *rowset, Style style, const char *expected)
{
	char *text = print(rowset, style);

	assert_string_equal(text, expected);
	free(text);
}

static void
test_aligned(void **state UNUSED)
{
	expect(&rows, (Style) {.null_text = "-"},
		   " key | n   | ok | value\n"
		   "-----+-----+----+----------------\n"
		   " /a  |  10 | t  | x\n"
		   " \xe6\xbc\xa2  |   7 | f  | a,\"b\"\\n\\x1b[2J\n"
		   " e\xcc\x81   | NaN | -  | \n"
		   "(3 rows)\n\n");
	expect(&rows, (Style) {.rows_only = true},
		   " /a |  10 | t | x\n"
		   " \xe6\xbc\xa2 |   7 | f | a,\"b\"\\n\\x1b[2J\n"
		   " e\xcc\x81  | NaN |   | \n");
	expect(&no_rows, (Style) {0},
		   " key | n | ok | value\n"
		   "-----+---+----+-------\n"
		   "(0 rows)\n\n");
}

static void
test_expanded(void **state UNUSED)
{
	expect(&rows, (Style) {.format = FORMAT_EXPANDED, .rows_only = true},
		   "key   | /a\nn     | 10\nok    | t\nvalue | x\n"
		   "key   | \xe6\xbc\xa2\nn     | 7\nok    | f\n"
		   "value | a,\"b\"\n      : \\x1b[2J\n"
		   "key   | e\xcc\x81\nn     | NaN\nok    | \nvalue | \n");
	expect(&no_rows, (Style) {.format = FORMAT_EXPANDED}, "(0 rows)\n\n");
}

static void
test_json(void **state UNUSED)
{
	static const Column kinds[] = {
		{"j", VALUE_JSON}, {"a", VALUE_ARRAY}, {"s", VALUE_TEXT}};
	static const Cell values[] = {
		CELL("{\"x\": [1]}"), CELL("{a,\"b \\\"c\\\"\",NULL,\"NULL\"}"),
		/*
		 * U+009B begins a control sequence, U+202E turns the text, a lone byte
		 */
		CELL("\xc2\x9b\xe2\x80\xae\xff\\"), CELL("[]"), CELL("{}"),
		CELL("\xf0\x9f\x98\x80")};
	const Rowset special = {kinds, 3, values, 2};

	expect(
		&rows, (Style) {.format = FORMAT_JSON},
		"[\n"
		"{\"key\": \"/a\", \"n\": 10, \"ok\": true, \"value\": \"x\"},\n"
		"{\"key\": \"\xe6\xbc\xa2\", \"n\": 7, \"ok\": false, "
		"\"value\": \"a,\\\"b\\\"\\n\\u001b[2J\"},\n"
		"{\"key\": \"e\xcc\x81\", \"n\": \"NaN\", \"ok\": null, \"value\": \"\"}\n"
		"]\n");
	expect(
		&special, (Style) {.format = FORMAT_JSON},
		"[\n"
		"{\"j\": {\"x\": [1]}, \"a\": [\"a\", \"b \\\"c\\\"\", null, \"NULL\"], "
		"\"s\": \"\\u009b\\u202e\\ufffd\\\\\"},\n"
		"{\"j\": [], \"a\": [], \"s\": \"\xf0\x9f\x98\x80\"}\n"
		"]\n");
	expect(&no_rows, (Style) {.format = FORMAT_JSON}, "[]\n");
}

static void
test_csv(void **state UNUSED)
{
	expect(&rows, (Style) {.format = FORMAT_CSV},
		   "key,n,ok,value\n"
		   "/a,10,t,x\n"
		   "\xe6\xbc\xa2,7,f,\"a,\"\"b\"\"\n\x1b[2J\"\n"
		   "e\xcc\x81,NaN,,\"\"\n");
	expect(&no_rows, (Style) {.format = FORMAT_CSV}, "key,n,ok,value\n");
}

static void
test_unaligned(void **state UNUSED)
{
	expect(&rows, (Style) {.format = FORMAT_UNALIGNED, .rows_only = true},
		   "/a|10|t|x\n\xe6\xbc\xa2|7|f|a,\"b\"\n\x1b[2J\ne\xcc\x81|NaN||\n");
	expect(&rows, (Style) {.format = FORMAT_UNALIGNED, .for_terminal = true},
		   "key|n|ok|value\n/a|10|t|x\n\xe6\xbc\xa2|7|f|a,\"b\"\n\\x1b[2J\n"
		   "e\xcc\x81|NaN||\n(3 rows)\n");
}

static void
test_escapes(void **state UNUSED)
{
	static const struct
	{
		Bytes text;
		const char *escaped;
		size_t width;
	} cases[] = {
		{BYTES_LITERAL("plain"), "plain", 5},
		{BYTES_LITERAL("\x00\x7f\t\r\n"), "\\x00\\x7f\\t\\r\\n", 14},
		{BYTES_LITERAL("\xff\xc3"), "\\xff\\xc3", 8},
		{BYTES_LITERAL("\xc2\x9b"), "\\u009b", 6},
		{BYTES_LITERAL("\xe2\x80\xae\xe2\x81\xa6"), "\\u202e\\u2066", 12},
		{BYTES_LITERAL("\xe6\xbc\xa2\xc3\xa4"), "\xe6\xbc\xa2\xc3\xa4", 3},
	};

	for (size_t i = 0; i < lengthof(cases); i++)
	{
		Buf out;

		buf_init(&out, NULL);
		assert_int_equal(safetext_put(&out, cases[i].text, SAFE_ONE_LINE),
						 cases[i].width);
		assert_int_equal(safetext_width(cases[i].text), cases[i].width);
		assert_true(bytes_equal_cstr(buf_bytes(&out), cases[i].escaped));
		buf_free(&out);
	}
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_aligned),	  cmocka_unit_test(test_expanded),
		cmocka_unit_test(test_json),	  cmocka_unit_test(test_csv),
		cmocka_unit_test(test_unaligned), cmocka_unit_test(test_escapes),
	};

	safetext_set_locale();
	return cmocka_run_group_tests(tests, NULL, NULL);
}
