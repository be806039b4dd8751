/*
 * t_nameregex.c
 *	  Regular expressions for names: the forms that are refused, and the faults that a search avoids.
 */
/* needs: lib */
#include "server.h"

/* system */
#include <malloc.h>
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "lib/nameregex.h"

#ifdef __SANITIZE_ADDRESS__
extern size_t __sanitizer_get_current_allocated_bytes(void);
#define ALLOCATED_BYTES() __sanitizer_get_current_allocated_bytes()
#else
#define ALLOCATED_BYTES() mallinfo2().uordblks
#endif

static char problem[NAMEREGEX_PROBLEM_BYTES];

static void
test_accepted(void **state)
{
	static const char *const expressions[] = {
		"", "^ci-", "^(.*)@example\\.org$", "(^|-)ci(-|$)", "(^ci-)?x", "^bot[0-9]{,3}$",
		"^([a-z0-9]+[._-]?)+@example\\.org$", "^([a-z]+\\.){2}[a-z]+$", "(a{1,2})*", "(a*b)+", "a*?", "a)+",
		/* these are characters */
		"([^a$])+", "([]^])+", "([^]$])+", "([[:alpha:]$])+", "([[.].]$])+", "(\\^\\$)+", "[\\1]", "([*])*",
	};

	for (size_t i = 0; i < lengthof(expressions); i++)
		if (!nameregex_check(expressions[i], problem))
			fail_msg("%s: %s", expressions[i], problem);
}

static void
test_refused(void **state)
{
	static const char *const cases[][2] = {
		{"(^ci-)+", "^ and $"},
		{"^([a-z]+(\\.|$)){3}$", "^ and $"},
		{"^(a|$b*)+c$", "^ and $"},
		{"a)(a$)*", "^ and $"},
		{"([\\]$)+", "^ and $"},
		/* regcomp() would not return */
		{"((a*|^)*){30}", "^ and $"},
		{"\\<ci\\>", "only anchors"},
		{"^xa*\\B", "only anchors"},
		{"(a", "Unmatched"},
		{"((b{0,2}|b+a)?)*", "empty"},
		{"(a|)+", "empty"},
		{"(|a)+", "empty"},
		{"(a{,2})*", "empty"},
		{"(a*b?){2}", "empty"},
		{"a?+", "empty"},
		{"(a)\\1", "back references"},
	};
	static char deep[1000001];

	for (size_t i = 0; i < lengthof(cases); i++)
		if (nameregex_check(cases[i][0], problem) || strstr(problem, cases[i][1]) == NULL)
			fail_msg("%s is not refused for \"%s\"", cases[i][0], cases[i][1]);
	memset(deep, '(', sizeof(deep) - 1);
	assert_false(nameregex_check(deep, problem));
}

static void
test_special_bytes(void **state)
{
	Bytes		part;

	assert_false(nameregex_search("^.*(^|\\.)corp$", BYTES_LITERAL("evil\ncorp"), NULL));
	assert_false(nameregex_search("^root$", BYTES_LITERAL("root\n"), NULL));
	assert_false(nameregex_search("^root$", BYTES_LITERAL("root\0x"), NULL));
	assert_true(nameregex_search("a[[:space:]]b", BYTES_LITERAL("a\nb"), NULL));
	assert_true(nameregex_search("^ci-(.*)$", BYTES_LITERAL("ci-\0\nx"), &part));
	assert_true(bytes_equal(part, BYTES_LITERAL("\0\nx")));
	assert_true(nameregex_search("^(x)?y", BYTES_LITERAL("y"), &part));
	assert_int_equal(part.len, 0);
}

/* A regex_t that lasts would keep megabytes for each of these names. */
static void
test_searches_leave_no_memory(void **state)
{
	size_t		before = ALLOCATED_BYTES();
	char		name[1024];

	for (int round = 0; round < 10; round++)
	{
		for (size_t i = 0; i < sizeof(name); i++)
			name[i] = random() % 2 ? 'a' : '-';
		name[sizeof(name) - 1] = '!';
		assert_false(nameregex_search("^.*-[a-z-]{20}$", bytes_make(name, sizeof(name)), NULL));
	}
	assert_true(ALLOCATED_BYTES() < before + 1024 * 1024);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_accepted),
		cmocka_unit_test(test_refused),
		cmocka_unit_test(test_special_bytes),
		cmocka_unit_test(test_searches_leave_no_memory),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
