/*
 * t_secretline.c
 *    Which lines the tools accept as a password.
 */
#include "server.h"

/* system */
#include <unistd.h>

/* libraries */
#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

/* lib and utils */
#include "lib/bytes.h"
#include "utils/mmgr.h"

#include "frontend/common/secretline.h"

/* A pipe that has these bytes and then ends. */
static int
pipe_with(Bytes contents)
{
	int ends[2];

	assert_int_equal(pipe(ends), 0);
	assert_int_equal(write(ends[1], contents.data, contents.len), contents.len);
	close(ends[1]);
	return ends[0];
}

static void
expect_line(int fd, const char *expected)
{
	const char *why;
	char *line = secretline_read(fd, &why);

	assert_non_null(line);
	assert_string_equal(line, expected);
	secret_free(line);
}

static void
expect_refusal(Bytes contents, const char *words)
{
	int fd = pipe_with(contents);
	const char *why;

	assert_null(secretline_read(fd, &why));
	assert_non_null(strstr(why, words));
	close(fd);
}

static void
test_one_line_at_a_time(void **state UNUSED)
{
	int fd = pipe_with(BYTES_LITERAL(" n\xc3\xb6u \nWindows\r\nlast"));

	expect_line(fd, " n\xc3\xb6u ");
	expect_line(fd, "Windows");
	expect_line(fd, "last");
	close(fd);
}

static void
test_lines_that_nobody_can_type(void **state UNUSED)
{
	expect_refusal(BYTES_LITERAL(""), "empty");
	expect_refusal(BYTES_LITERAL("\nsecond"), "empty");
	expect_refusal(BYTES_LITERAL("a\r\r\n"), "carriage return");
	expect_refusal(BYTES_LITERAL("a\0b\n"), "UTF-8");
	expect_refusal(BYTES_LITERAL("n\xf6u\n"), "UTF-8");
}

static void
test_a_long_line_is_not_cut(void **state UNUSED)
{
	static char text[SECRETLINE_MAX_BYTES + 1];
	int fd;

	memset(text, 'a', sizeof(text));
	expect_refusal(bytes_make(text, sizeof(text)), "too long");
	text[SECRETLINE_MAX_BYTES] = '\n';
	fd = pipe_with(bytes_make(text, sizeof(text)));
	text[SECRETLINE_MAX_BYTES] = '\0';
	expect_line(fd, text);
	close(fd);
}

static void
test_errors_of_the_system(void **state UNUSED)
{
	const char *why;

	assert_null(secretline_read_file("/nonexistent/password", &why));
	assert_string_equal(why, strerror(ENOENT));
	assert_null(secretline_read_file("/", &why));
	assert_string_equal(why, strerror(EISDIR));
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_one_line_at_a_time),
		cmocka_unit_test(test_lines_that_nobody_can_type),
		cmocka_unit_test(test_a_long_line_is_not_cut),
		cmocka_unit_test(test_errors_of_the_system),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
