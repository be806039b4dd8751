/*
 * t_regexp.c
 *	  Regular expressions: what they match, and that no pattern takes long.
 */
/* needs: console/engine/regexp console/engine/fiber */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "console/engine/regexp.h"

/* "match", "no match", or the problem */
static const char *
answer(const char *pattern, const char *text)
{
	const char *problem;
	Regexp	   *regexp = regexp_compile(bytes_from_cstr(pattern), &problem);
	bool		matches;

	if (regexp == NULL)
		return problem;
	matches = regexp_matches(regexp, bytes_from_cstr(text));
	/* again: nothing is left over from the first search */
	assert_int_equal(regexp_matches(regexp, bytes_from_cstr(text)), matches);
	regexp_free(regexp);
	return matches ? "match" : "no match";
}

static void
test_matches(void **state)
{
	static const struct
	{
		const char *pattern;
		const char *yes[4];
		const char *no[4];
	}			cases[] = {
		{"", {"", "a"}, {NULL}},
		{"b", {"abc"}, {"", "ac"}},
		{"^(users)$", {"users"}, {"users2", "user", " users"}},
		{"^(us.*)$", {"us", "users"}, {"u", "bus"}},
		{"r|p", {"r", "xp"}, {"q"}},
		{"^(a|bc|d|ef)$", {"a", "bc", "d", "ef"}, {"b", "c", "abc", "e"}},
		{"^a*$", {"", "aaa"}, {"ab"}},
		{"^a+b?$", {"a", "aab"}, {"", "b", "abb"}},
		{"^(ab)*c$", {"c", "ababc"}, {"abac", "bc"}},
		{"^(a*)*$", {"", "aaaa"}, {"b"}},
		{"^(a|b*)+c$", {"c", "abbac"}, {"abd"}},
		{"^a{2}$", {"aa"}, {"a", "aaa"}},
		{"^a{2,}$", {"aa", "aaaaa"}, {"a"}},
		{"^a{1,3}$", {"a", "aaa"}, {"", "aaaa"}},
		{"^(ab){0,2}$", {"", "ab", "abab"}, {"ababab"}},
		{"^xa{0}y$", {"xy"}, {"xay"}},
		{"^a*?b$", {"b", "aab"}, {"a"}},
		{"[a-c_]", {"xb", "_"}, {"x"}},
		{"^[^a-c]$", {"x", "\xc3\xa9"}, {"a", ""}},
		{"^[]x-]$", {"]", "-", "x"}, {"a"}},
		{"^[[:alpha:]_][[:alnum:]]*$", {"a1", "_"}, {"1a"}},
		{"^\\d+\\.\\d$", {"12.3"}, {"12x3", ".3"}},
		{"^\\w\\W\\s$", {"a- "}, {"a-b"}},
		{"^.$", {"a", "\xc3\xa9"}, {"", "ab"}},
		{"^\xc3\xa9+$", {"\xc3\xa9\xc3\xa9"}, {"\xc3"}},
		{"(?:a)\\(", {"a("}, {"a"}},
		{"^(a|$b*)+c$", {"aac"}, {"abbac"}},
		{"a$b", {NULL}, {"a$b", "ab"}},
	};

	for (size_t i = 0; i < lengthof(cases); i++)
	{
		for (int k = 0; k < 4 && cases[i].yes[k] != NULL; k++)
			if (strcmp(answer(cases[i].pattern, cases[i].yes[k]), "match") != 0)
				fail_msg("%s does not match %s", cases[i].pattern, cases[i].yes[k]);
		for (int k = 0; k < 4 && cases[i].no[k] != NULL; k++)
			if (strcmp(answer(cases[i].pattern, cases[i].no[k]), "no match") != 0)
				fail_msg("%s matches %s", cases[i].pattern, cases[i].no[k]);
	}
}

static void
test_refused(void **state)
{
	static const char *const refused[] = {
		"(", ")", "(a", "a)", "[", "[a", "*", "a|*", "\\", "a{", "a{2", "a{3,2}", "a{256}", "[b-a]", "(a)\\1", "(?=a)",
	};

	for (size_t i = 0; i < lengthof(refused); i++)
		if (strstr(answer(refused[i], ""), "match") != NULL)
			fail_msg("%s is accepted", refused[i]);
}

/* Patterns that take other engines minutes, or all memory. */
static void
test_never_long(void **state)
{
	static char text[100001];
	static char deep[2001];
	static const char *const patterns[] = {
		"^(a*)*b$", "^(a|a)*b$", "^(a|aa)+$b", "^(a?){200}a{200}b$", "((((a{99}){99}){99}){99}){99}",
		"(((((){255}){255}){255}){255}){255}", "((((((((((a*)*)*)*)*)*)*)*)*)*)*b",
	};
	int64_t		begun_ms = clock_monotonic_ms();

	memset(text, 'a', sizeof(text) - 1);
	for (size_t i = 0; i < lengthof(patterns); i++)
		assert_string_not_equal(answer(patterns[i], text), "match");
	memset(deep, '(', sizeof(deep) - 1);
	assert_string_equal(answer(deep, ""), "regular expression is too complex");
	assert_true(clock_monotonic_ms() - begun_ms < 20000);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_matches),
		cmocka_unit_test(test_refused),
		cmocka_unit_test(test_never_long),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
