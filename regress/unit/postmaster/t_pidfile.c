/*
 * t_pidfile.c
 *    The text of a reload cannot disturb the other fields of the pid file.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>
#include <unistd.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "postmaster/pidfile.h"

/* Write a pid file with this text, and read it back. */
static void
check_text(const char *text)
{
	char dir[] = "/tmp/t_pidfile.XXXXXX";
	PidFile written = {.pid = 7, .socket_name = "abcde"};
	PidFile found;
	bool is_valid;

	snprintf(written.reload_text, sizeof(written.reload_text), "%s", text);
	assert_non_null(mkdtemp(dir));
	is_valid = pidfile_write(dir, &written) && pidfile_read(dir, &found);
	pidfile_remove(dir);
	assert_int_equal(rmdir(dir), 0);
	assert_true(is_valid);
	assert_int_equal(found.conditions, 0);
	assert_string_equal(found.socket_name, written.socket_name);
	assert_int_equal(found.reload_text[0], text[0]);
}

/* An error may quote a setting or a module. */
static void
test_newline(void **state)
{
	check_text("invalid value \"x\nbad\"");
}

/* A text that was truncated fills its array. */
static void
test_longest(void **state)
{
	PidFile full = {0};

	memset(full.reload_text, 'x', sizeof(full.reload_text) - 1);
	check_text(full.reload_text);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_newline),
		cmocka_unit_test(test_longest),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
