/*
 * t_hba_lint.c
 *    The warnings about valid HBA rules.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "authn/hba/hba.h"

#define ROOT "local root peer\n"
#define MAPPED ROOT "host all all one map=a\nhost all all two map=b"
#define USERS(a, b) ROOT "host " a " all one\nhost " b " all two"
#define CONTESTED "both claim names of the form "
#define SHARED "lines 2 and 3 can yield the same"

static void
test_warnings(void **state)
{
	const struct
	{
		const char *rules;
		const char *maps;
		const char *warnings[3]; /* a part of each, and then NULL */
	} cases[] = {
		{"host all all one", "", {"no rule allows the user root"}},
		{"hostssl all all one map=a clientcert=verify-ca\nhostssl all all cert",
		 "a /^(.*@a)$ \\1",
		 {"no rule allows"}},
		{"host all,root all one", "", {NULL}},
		{"host all all one map=a", "a ann root", {NULL}},
		{"host all all one map=a", "a /(.*) \\1", {"no rule allows"}},
		{"host root,y all one map=a\nhost all all password",
		 "a x y",
		 {"no rule allows"}},
		{"hostssl all all cert\nhostssl all all one",
		 "",
		 {"line 2 has no effect, because line 1"}},
		{"hostssl all 10.0.0.0/8 cert\nhostssl all all one", "", {NULL}},
		{"hostssl root all cert\nhostssl all all one", "", {NULL}},
		{ROOT "host all all one\nhostssl all all cert", "", {SHARED}},
		{ROOT "host /^ci: all one\nhostssl all all cert", "", {NULL}},
		{ROOT "host /^ci: all one\nhostssl ci:a all cert", "", {SHARED}},
		{ROOT "host all all one x=1\nhost all all one x=2", "", {NULL}},
		{ROOT "host all all one map=a\nhostssl all all password",
		 "a x y",
		 {"line 2 also receives the passwords for line 3"}},
		{ROOT "host all 10.0.0.0/8 one map=a\nhost all all password",
		 "a x y",
		 {NULL}},
		{ROOT "host all 10.0.0.0/8 one map=a\nhost all 10.1.0.0/16 password",
		 "a x y",
		 {"line 2 also receives"}},
		{ROOT "hostssl all all one map=a\nconsole all all password",
		 "a x y",
		 {"line 2 also receives"}},
		{USERS("all", "/^a:"), "", {SHARED}},
		{USERS("/^a:", "/^b:"), "", {NULL}},
		{USERS("/^a:", "/b:"), "", {SHARED}},
		{USERS("/^a:", "/^b?a"), "", {SHARED}},
		{USERS("/^a:", "/^b:|x"), "", {SHARED}},
		{USERS("/^a:", "/^b:(x|y)"), "", {NULL}},
		{USERS("/^a:", "/^\\x61:"), "", {SHARED}},
		{USERS("/^a:", "/^b:,+ops"), "", {SHARED}},
		{USERS("/^a:", "/@corp$"), "", {SHARED}},
		{USERS("/@a\\.org$", "/@b\\.org$"), "", {NULL}},
		{USERS("/@a$", "/(?i)@A$"), "", {SHARED}},
		{USERS("ann", "anna"), "", {NULL}},
		{USERS("ann", "/^anna"), "", {NULL}},
		{MAPPED, "a /(.*) a:\\1\nb /(.*) b:\\1", {NULL}},
		{MAPPED, "a /(.*) a:\\1\nb /(.*) a:b:\\1", {CONTESTED "a:b:", SHARED}},
		{MAPPED,
		 "a /(.*) a:\\1\nb /(.*) b:\\1\nb x a:x",
		 {CONTESTED "a:x", SHARED}},
		{MAPPED, "a /(.*) a:\\1\nb /^b:(.*) \\1", {SHARED}},
		{MAPPED, "a /^(.*@a)$ \\1\nb /^([^)]+@b)$ \\1", {NULL}},
		{MAPPED, "a x a\na x +r\nb x b\nb x +r", {NULL}},
	};
	MemContext *mcx = mcx_create(NULL, "test");

	for (size_t i = 0; i < lengthof(cases); i++)
	{
		char error[512];
		const Hba *hba = hba_parse(bytes_from_cstr(cases[i].rules),
								   bytes_from_cstr(cases[i].maps), mcx, error,
								   sizeof(error));
		Buf warnings = {.mcx = mcx};
		Cursor cur;

		assert_non_null(hba);
		hba_lint(hba, &warnings);
		cur = cursor_make(buf_bytes(&warnings));
		for (const char *const *wanted = cases[i].warnings;
			 *wanted != NULL || cursor_left(&cur) > 0; wanted++)
		{
			Bytes got = BYTES_LITERAL("");

			if (!cursor_get_bytes(&cur, &got) || *wanted == NULL ||
				memmem(got.data, got.len, *wanted, strlen(*wanted)) == NULL)
				fail_msg("%s\n%s\n%.*s", cases[i].rules, cases[i].maps,
						 (int) got.len, got.data);
		}
	}
	mcx_destroy(mcx);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_warnings),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
