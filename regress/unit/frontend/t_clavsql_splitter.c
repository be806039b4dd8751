/*
 * t_clavsql_splitter.c
 *    Where statements end, if the text comes at once or line by line.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this program */
#include "frontend/clavsql/splitter.h"

typedef struct Case
{
	const char *text;
	SplitEnd end;
	const char *rest; /* behind the semicolon, or from the backslash */
} Case;

static const Case cases[] = {
	{"SELECT 1;", SPLIT_SEMICOLON, ""},
	{"SELECT 1; SELECT 2;", SPLIT_SEMICOLON, " SELECT 2;"},
	{"SELECT 1", SPLIT_UNFINISHED, ""},
	{";", SPLIT_SEMICOLON, ""},

	/* strings and names */
	{"PUT 'a;b' 'c';x", SPLIT_SEMICOLON, "x"},
	{"PUT 'it''s;' '';x", SPLIT_SEMICOLON, "x"},
	{"PUT 'a\\';x", SPLIT_SEMICOLON, "x"},
	{"PUT E'a\\';b' 'c';x", SPLIT_SEMICOLON, "x"},
	{"PUT e'a'';\\';b';x", SPLIT_SEMICOLON, "x"},
	{"SELECT name'a\\';x", SPLIT_SEMICOLON, "x"},
	{"SELECT \"a;\"\"b\" FROM c;x", SPLIT_SEMICOLON, "x"},
	{"SELECT 'a;\n", SPLIT_UNFINISHED, ""},
	{"PUT '\\d' \\g", SPLIT_BACKSLASH, "\\g"},

	/* dollar quotes; parameters and names are none */
	{"PUT $$a;'$$;x", SPLIT_SEMICOLON, "x"},
	{"PUT $t$a;$$;$T$;$t$;x", SPLIT_SEMICOLON, "x"},
	{"SELECT $1;$1", SPLIT_SEMICOLON, "$1"},
	{"SELECT a$b$c;$b$", SPLIT_SEMICOLON, "$b$"},

	/* comments */
	{"SELECT 1 -- a;b'\n;x", SPLIT_SEMICOLON, "x"},
	{"/* a; /* b; */ c; */ SELECT 1;x", SPLIT_SEMICOLON, "x"},
	{"/* \\d */ \\d keys", SPLIT_BACKSLASH, "\\d keys"},
	{"SELECT 4 / 2 - -1 * 3;x", SPLIT_SEMICOLON, "x"},
};

static void
test_ends(void **state UNUSED)
{
	for (size_t i = 0; i < lengthof(cases); i++)
	{
		Bytes text = bytes_from_cstr(cases[i].text);
		Splitter splitter = {0};

		assert_int_equal(split_next(&splitter, text), cases[i].end);
		assert_string_equal(cases[i].text + splitter.pos, cases[i].rest);
	}
}

/* Each line is added when the one before it has been read. */
static void
test_line_by_line(void **state UNUSED)
{
	static const char text[] =
		"SELECT 'a\n;' /* b\n; */ \"c\n;\" $x$\n$x $x$\n;";
	Splitter splitter = {0};
	size_t len = 0;

	while (len < sizeof(text) - 1)
	{
		const char *end = strchr(text + len, '\n');

		len = end == NULL ? sizeof(text) - 1 : (size_t) (end + 1 - text);
		assert_int_equal(split_next(&splitter, bytes_make(text, len)),
						 end == NULL ? SPLIT_SEMICOLON : SPLIT_UNFINISHED);
	}
	assert_int_equal(splitter.pos, sizeof(text) - 1);
}

static void
test_state(void **state UNUSED)
{
	Splitter splitter = {0};

	(void) split_next(&splitter, BYTES_LITERAL(" -- nothing\n /* here */\n"));
	assert_false(splitter.has_words);
	assert_int_equal(splitter.inside, INSIDE_NOTHING);

	splitter = (Splitter) {0};
	(void) split_next(&splitter, BYTES_LITERAL("x /* /* */\n"));
	assert_true(splitter.has_words);
	assert_int_equal(splitter.inside, INSIDE_COMMENT);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_ends),
		cmocka_unit_test(test_line_by_line),
		cmocka_unit_test(test_state),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
