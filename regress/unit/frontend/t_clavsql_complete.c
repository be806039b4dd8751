/*
 * t_clavsql_complete.c
 *    What the Tab key offers, and which name is meant by a mistyped one.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this program */
#include "frontend/clavsql/complete.h"
#include "frontend/clavsql/nearest.h"

static const struct
{
	const char *text;
	const char *word;  /* that is being typed */
	const char *offer; /* one of the offers, or "" if there is none */
} cases[] = {
	{"", "", "SELECT"},
	{"gr", "gr", "GRANT"},
	{"select * from ", "", "@tables"},
	{"select * from ke", "ke", "@tables"},
	{"select * from keys ", "", "WHERE"},
	{"select * from keys where ver", "ver", "@columns"},
	{"select * from keys where key like '/a", "'/a", "@keys"},
	{"select * from keys where key >= '", "'", "@keys"},
	{"select * from keys where key='/a'", "", "@columns"},
	{"grant read on prefix '/a b/", "'/a b/", "@keys"},
	{"grant read on prefix '/a/' ", "", "TO"},
	{"grant read on prefix '/a/' to ", "", "@roles"},
	{"grant read on range 'a' to '", "'", "@keys"},
	{"grant app to al", "al", "@users"},
	{"revoke read on from key 'a' from ", "", "@roles"},
	{"revoke app from ", "", "@users"},
	{"explain access \"my user\" r", "r", "READ"},
	{"get ", "", "PREFIX"},
	{"restore prefix '/a", "'/a", "@keys"},
	{"restore prefix '/a' to ", "", "TIME"},
	{"explain restore range 'a' to ", "", "@keys"},
	{"explain restore range 'a' to 'b' to ", "", "REVISION"},
	{"explain undo ", "", "REVISION"},
	{"explain verbose undo ", "", "REVISION"},
	{"explain verbose restore range 'a' to 'b' to ", "", "REVISION"},
	{"alter user alice\n", "", "PASSWORD"},
	{"alter user alice password ", "", ""},
	{"\\d ke", "ke", "@tables"},
	{"\\password ", "", "@users"},
	{"\\timing ", "", ""},
};

static bool
has_word(const char *offers, const char *word)
{
	size_t len = strlen(word);
	const char *at = strstr(offers, word);

	if (len == 0)
		return offers[0] == '\0';
	return at != NULL && (at == offers || at[-1] == ' ') &&
		   (at[len] == ' ' || at[len] == '\0');
}

static void
test_offers(void **state UNUSED)
{
	for (size_t i = 0; i < lengthof(cases); i++)
	{
		Bytes text = bytes_from_cstr(cases[i].text);
		size_t begin;
		const char *offers = complete_offers(text, &begin);

		if (!has_word(offers, cases[i].offer))
			fail_msg("\"%s\" offers \"%s\"", cases[i].text, offers);
		assert_string_equal(cases[i].text + begin, cases[i].word);
	}
}

/* The beginning of a statement decides, however long it is. */
static void
test_long_statement(void **state UNUSED)
{
	char text[10000] = "GRANT ";
	size_t begin;

	while (strlen(text) < sizeof(text) - 20)
		strcat(text, "role, ");
	strcat(text, "x TO ");
	assert_string_equal(complete_offers(bytes_from_cstr(text), &begin),
						"@users");
}

static void
test_nearest(void **state UNUSED)
{
	static const char *const names[] = {"\\dt", "\\timing", "\\watch", "\\q",
										NULL};

	assert_string_equal(nearest_name("\\wacth", names), "\\watch");
	assert_string_equal(nearest_name("\\TIMING", names), "\\timing");
	assert_string_equal(nearest_name("\\time", names), "\\timing");
	assert_string_equal(nearest_name("\\quit", names), "\\q");
	assert_non_null(
		nearest_name("\\a_very_long_word_that_nobody_has_as_a_name", names));
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_offers),
		cmocka_unit_test(test_long_statement),
		cmocka_unit_test(test_nearest),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
