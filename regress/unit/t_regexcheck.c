/*
 * t_regexcheck.c
 *	  Which regular expressions are kept from the C library.
 */
/* needs: lib */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "lib/regexcheck.h"

static void
test_accepted(void **state)
{
	static const char *const expressions[] = {
		"", "^ci-", "^(.*)@example\\.org$", "(^|-)ci(-|$)", "(^ci-)?x", "\\<ci\\>", "^bot[0-9]{,3}$",
		"^([a-z0-9]+[._-]?)+@example\\.org$", "^([a-z]+\\.){2}[a-z]+$", "(a{1,2})*", "(a*b)+", "a*?", "a)+",
		/* these are characters */
		"([^a$])+", "([]^])+", "([^]$])+", "([[:alpha:]$])+", "([[.].]$])+", "(\\^\\$)+", "[\\1]", "([*])*",
	};

	for (size_t i = 0; i < lengthof(expressions); i++)
		if (regexcheck(expressions[i]) != NULL)
			fail_msg("%s: %s", expressions[i], regexcheck(expressions[i]));
}

static void
test_refused(void **state)
{
	static const char *const cases[][2] = {
		{"(^ci-)+", "anchor"},
		{"^([a-z]+(\\.|$)){3}$", "anchor"},
		{"^(a|$b*)+c$", "anchor"},
		{"(\\<a)*", "anchor"},
		{"a)(a\\b)+", "anchor"},
		{"([\\]$)+", "anchor"},
		{"((b{0,2}|b+a)?)*", "empty"},
		{"(a|)+", "empty"},
		{"(|a)+", "empty"},
		{"(a{,2})*", "empty"},
		{"(a*b?){2}", "empty"},
		{"a?+", "empty"},
		{"(a)\\1", "back references"},
	};

	for (size_t i = 0; i < lengthof(cases); i++)
	{
		const char *problem = regexcheck(cases[i][0]);

		if (problem == NULL || strstr(problem, cases[i][1]) == NULL)
			fail_msg("%s: %s", cases[i][0], problem == NULL ? "accepted" : problem);
	}
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_accepted),
		cmocka_unit_test(test_refused),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
