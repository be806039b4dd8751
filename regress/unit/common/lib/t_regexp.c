/*
 * t_regexp.c
 *    Regular expressions: what they match, what is refused, and the limits.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "lib/regexp.h"

static char problem[REGEXP_PROBLEM_BYTES];
static int checks_left;

static RegexpResult
search(const char *pattern, RegexpUnit unit, Bytes subject, Bytes *group)
{
	Regexp *regexp = regexp_compile(bytes_from_cstr(pattern), unit, problem);
	RegexpResult result;

	if (regexp == NULL)
		fail_msg("%s: %s", pattern, problem);
	result = regexp_search(regexp, subject, group, NULL);
	regexp_free(regexp);
	return result;
}

static RegexpResult
search_text(const char *pattern, const char *text)
{
	return search(pattern, REGEXP_UTF8, bytes_from_cstr(text), NULL);
}

/* The forms that psql and drivers send, which were written for PostgreSQL. */
static void
test_matches(void **state)
{
	static const struct
	{
		const char *pattern;
		const char *yes[4];
		const char *no[4];
	} cases[] = {
		{"", {"", "a"}, {NULL}},
		{"b", {"abc"}, {"", "ac"}},
		{"^(users)$", {"users"}, {"users2", "user", " users"}},
		{"^(us.*)$", {"us", "users"}, {"u", "bus"}},
		{"r|p", {"r", "xp"}, {"q"}},
		{"^(a|bc|d|ef)$", {"a", "bc", "d", "ef"}, {"b", "c", "abc", "e"}},
		{"^(a\\$b\\[]\\-)$", {"a$b[]-"}, {"ab"}},
		{"^pg_(toast|temp_[0-9]{1,3})",
		 {"pg_toast", "pg_temp_1"},
		 {"pg_temp_"}},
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
			if (search_text(cases[i].pattern, cases[i].yes[k]) != REGEXP_MATCH)
				fail_msg("%s does not match %s", cases[i].pattern,
						 cases[i].yes[k]);
		for (int k = 0; k < 4 && cases[i].no[k] != NULL; k++)
			if (search_text(cases[i].pattern, cases[i].no[k]) !=
				REGEXP_NO_MATCH)
				fail_msg("%s matches %s", cases[i].pattern, cases[i].no[k]);
	}
}

static void
assert_refused(const char *pattern, const char *reason)
{
	for (RegexpUnit unit = REGEXP_BYTES; unit <= REGEXP_UTF8; unit++)
		if (regexp_compile(bytes_from_cstr(pattern), unit, problem) != NULL ||
			strstr(problem, reason) == NULL)
			fail_msg("%s is not refused for \"%s\"", pattern, reason);
}

static void
test_refused(void **state)
{
	static char pattern[4098];

	assert_refused("(a", "missing closing");
	assert_refused("(*UTF)a", "not supported");
	assert_refused("(*UCP)a", "not supported");
	assert_refused("(*LIMIT_MATCH=999999999)a", "not supported");
	assert_refused("(?i)(*UTF)a", "not recognized");
	assert_refused("a\\C", "\\C");
	assert_refused("a{,3}", "{0,n}");
	assert_refused("((((a{99}){99}){99}){99}){99}", "too large");
	memset(pattern, '(', 51);
	memset(pattern + 51, ')', 51);
	assert_refused(pattern, "nested");
	memset(pattern, 'a', sizeof(pattern) - 1);
	assert_refused(pattern, "too long");
	pattern[4096] = '\0';
	assert_int_equal(search_text(pattern, pattern), REGEXP_MATCH);
}

#define NAME_MATCHES(pattern, name) \
	(search(pattern, REGEXP_BYTES, BYTES_LITERAL(name), NULL) == REGEXP_MATCH)

/* No byte of a name gets into a rule, or round one. */
static void
test_special_bytes(void **state)
{
	assert_false(NAME_MATCHES("^root$", "root\n"));
	assert_false(NAME_MATCHES("^root$", "x\nroot"));
	assert_false(NAME_MATCHES("^root$", "root\0x"));
	assert_true(NAME_MATCHES("^ci-.*$", "ci-\n\r\0\xff\xc3x"));
	assert_true(NAME_MATCHES("^..$", "\xc3\xa9"));
	assert_false(NAME_MATCHES("\\w|[[:alpha:]]", "\xc3\xa9"));
	assert_int_equal(search_text("b$", "a\xff"
									   "b"),
					 REGEXP_MATCH);
	assert_int_equal(search("^$", REGEXP_BYTES, BYTES_EMPTY, NULL),
					 REGEXP_MATCH);
}

static void
test_group(void **state)
{
	static const char *const cases[][3] = {
		{"^ci-(.*)$", "ci-7", "7"},
		{"(a)(b)(c)", "abc", "a"},
		{"a", "a", ""},
		{"^(x)?y", "y", ""},
		{"^(x)?(y)(z)", "yz", ""},
		{"(a)x|b", "ab", ""},
	};

	for (size_t i = 0; i < lengthof(cases); i++)
	{
		Bytes group = BYTES_LITERAL("stale");

		assert_int_equal(search(cases[i][0], REGEXP_BYTES,
								bytes_from_cstr(cases[i][1]), &group),
						 REGEXP_MATCH);
		assert_true(bytes_equal_cstr(group, cases[i][2]));
	}
}

static void
test_limits(void **state)
{
	static char text[200001];

	memset(text, 'a', 60);
	assert_int_equal(search_text("^(a|aa)+\\d", text), REGEXP_FAILED);
	/* few steps from each position, but too many in all */
	memset(text, 'a', 1000);
	assert_int_equal(search_text("(a|b){9}(a|a){9}\\d", text), REGEXP_FAILED);
	memset(text, 'a', sizeof(text) - 1);
	assert_int_equal(search_text("^(a|b)*$", text), REGEXP_FAILED);
	assert_int_equal(search_text("^[ab]*$", text), REGEXP_MATCH);
}

static RegexpResult
search_name(const char *pattern, const char *name)
{
	return search(pattern, REGEXP_BYTES, bytes_from_cstr(name), NULL);
}

/* Any client can choose the name, and nobody can cancel the search. */
static void
test_budget_of_names(void **state)
{
	static const char *const patterns[] = {
		"^.*-.*-[a-z-]+[0-9]$",
		".*-.*-prod$",
		"^(.+)@corp\\.com$",
		"([a-z0-9.-]+)@corp\\.com$",
		"^spiffe://.*/ns/(.*)/sa/.*-prod$",
		"^([a-z]|[0-9]|[-:/.])*@",
	};
	static char name[1026];

	for (size_t i = 0; i < lengthof(patterns); i++)
		assert_int_equal(
			search_name(patterns[i],
						"spiffe://prod-eu-west-1.example-corp.com/ns/"
						"team-payments-backend-staging/sa/"
						"payment-gateway-service-account/pod/"
						"123e4567-e89b-12d3-a456-426614174000/node/"
						"ip-10-20-30-40.eu-west-1.compute.internal/container/"
						"payment-gateway-sidecar-proxy-envoy-main"),
			REGEXP_NO_MATCH);
	memset(name, '-', 200);
	assert_int_equal(search_name(patterns[0], name), REGEXP_FAILED);
	memset(name, 'a', sizeof(name) - 1);
	assert_int_equal(search_name("^(a|b)*$", name), REGEXP_MATCH);
	/* few steps, but each of them reads the rest of the name */
	assert_int_equal(search_name("[a-z]*[0-9]", name), REGEXP_FAILED);
}

static bool
count_check(void)
{
	return --checks_left > 0;
}

/* This search has few steps, but each of them reads the rest of the text. */
static void
test_cancel(void **state)
{
	static char text[1000001];
	Regexp *regexp =
		regexp_compile(BYTES_LITERAL("[a-z]*[0-9]"), REGEXP_UTF8, problem);

	memset(text, 'a', sizeof(text) - 1);
	checks_left = 3;
	assert_int_equal(
		regexp_search(regexp, bytes_from_cstr(text), NULL, count_check),
		REGEXP_FAILED);
	assert_int_equal(checks_left, 0);
	regexp_free(regexp);
}

static RegexpResult
search_with_checks(const char *pattern, const char *text, int checks)
{
	Regexp *regexp =
		regexp_compile(bytes_from_cstr(pattern), REGEXP_UTF8, problem);
	RegexpResult result;

	checks_left = checks;
	result = regexp_search(regexp, bytes_from_cstr(text), NULL, count_check);
	regexp_free(regexp);
	return result;
}

/* A search that can be cancelled has a limit on memory, but none on steps. */
static void
test_cancellable_search(void **state)
{
	static char text[200001];

	memset(text, 'a', 1200);
	assert_int_equal(search_with_checks("(.*)foo|bar", text, INT32_MAX),
					 REGEXP_NO_MATCH);
	memset(text, 'a', sizeof(text) - 1);
	assert_int_equal(search_with_checks("(a|b)(c|d)", text, INT32_MAX),
					 REGEXP_NO_MATCH);
	assert_int_equal(search_with_checks("^(a|b)*$", text, INT32_MAX),
					 REGEXP_FAILED);
	/* in a long text, even a few steps may take seconds */
	assert_int_equal(search_with_checks("^[ab]*$", text, 3), REGEXP_FAILED);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_matches),
		cmocka_unit_test(test_refused),
		cmocka_unit_test(test_special_bytes),
		cmocka_unit_test(test_group),
		cmocka_unit_test(test_budget_of_names),
		cmocka_unit_test(test_limits),
		cmocka_unit_test(test_cancel),
		cmocka_unit_test(test_cancellable_search),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
