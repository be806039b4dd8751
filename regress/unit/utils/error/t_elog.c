/*
 * t_elog.c
 *    The log: one line an event, nothing forged; the error table complete.
 */
#include "server.h"

/* system */
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

/* libraries */
#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>
#include <jansson.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/errcodes.h"

#include "log_capture.h"

static char text[16384];

/* What is logged by fn, read back from a pipe. */
static const char *
logged(void (*fn)(void))
{
	log_capture_begin();
	fn();
	return log_capture_end(text, sizeof(text));
}

static void
say_forged(void)
{
	elog_warning("user \"%s\" failed", "x\n2026-01-01 LOG: forged\x7f");
}

static void
say_hint(void)
{
	elog_write(LOG_LEVEL_ERROR, "Facts.", "Do this.", "it failed");
}

static void
say_debug(void)
{
	elog_debug("not shown");
}

static void
say_long(void)
{
	static char big[9000];

	memset(big, 'x', sizeof(big) - 1);
	elog_info("%s", big);
}

static int given_errnum;
static int observed_errnum;

/* The ElogObserver of test_errno(). */
static void
observe(LogLevel level, int errnum, int64_t at_ms, const char *process,
		const char *message)
{
	observed_errnum = errnum;
}

/* Report the error through errno. */
static void
say_errno(void)
{
	errno = given_errnum;
	elog_error("failed: %m, twice");
}

/* Report the error as a result code, while errno has another value. */
static void
say_result(void)
{
	errno = EIO;
	elog_write_errno(given_errnum, LOG_LEVEL_ERROR, NULL, NULL, "failed: %m");
	assert_int_equal(errno, EIO);
}

/* Report the error as text, like a line from a module. */
static void
say_text(void)
{
	errno = EIO;
	elog_error("failed: %s", strerror(given_errnum));
}

/* Every form has the text, but a text never yields a number or a hint. */
static void
test_errno(void **state UNUSED)
{
	void (*const forms[])(void) = {say_errno, say_result, say_text};

	elog_set_observer(observe);
	for (given_errnum = 1; given_errnum <= EHWPOISON; given_errnum++)
	{
		const char *hint = elog_errno_hint(given_errnum);

		for (size_t i = 0; i < lengthof(forms); i++)
		{
			const char *line = logged(forms[i]);

			assert_non_null(strstr(line, strerror(given_errnum)));
			assert_true(hint != NULL && forms[i] != say_text ?
							strstr(line, hint) != NULL :
							strstr(line, "HINT") == NULL);
			assert_int_equal(observed_errnum,
							 forms[i] == say_text ? 0 : given_errnum);
		}
	}
	elog_set_observer(NULL);
}

static void
test_a_line_cannot_be_forged(void **state UNUSED)
{
	const char *line = logged(say_forged);

	assert_non_null(strstr(line, "WARNING: user \"x\\x0a2026-01-01 LOG: "
								 "forged\\x7f\" failed\n"));
	assert_ptr_equal(strchr(line, '\n'), line + strlen(line) - 1);
}

static void
test_detail_and_hint(void **state UNUSED)
{
	assert_non_null(
		strstr(logged(say_hint),
			   "ERROR: it failed; DETAIL: Facts.; HINT: Do this.\n"));
}

static void
test_levels(void **state UNUSED)
{
	assert_string_equal(logged(say_debug), "");
	elog_set_level(LOG_LEVEL_DEBUG);
	assert_non_null(strstr(logged(say_debug), "DEBUG: not shown\n"));
	elog_set_level(LOG_LEVEL_INFO);
}

static void
test_a_long_line_is_cut(void **state UNUSED)
{
	const char *line = logged(say_long);

	assert_true(strlen(line) <= 4097);
	assert_int_equal(line[strlen(line) - 1], '\n');
}

static void
say_any_bytes(void)
{
	char bytes[256];

	for (int i = 0; i < 255; i++)
		bytes[i] = (char) (i + 1);
	bytes[255] = '\0';
	elog_write(LOG_LEVEL_WARNING, bytes, "Quote \" and \\.", "caf\xc3\xa9 %s",
			   "\xe2\x82");
}

static void
say_all_long(void)
{
	static char quotes[9000];
	static char euros[9000];

	memset(quotes, '\x01', sizeof(quotes) - 1);
	for (size_t i = 0; i + 3 < sizeof(euros); i += 3)
		memcpy(euros + i, "\xe2\x82\xac", 4);
	elog_write(LOG_LEVEL_ERROR, euros, quotes, "%s", quotes);
}

/* The one object on the one line that fn logs; the caller frees it. */
static json_t *
logged_object(void (*fn)(void))
{
	const char *line;
	json_t *object;

	elog_set_format(LOG_FORMAT_JSON);
	line = logged(fn);
	elog_set_format(LOG_FORMAT_CONSOLE);
	assert_in_range(strlen(line), 1, 4096);
	assert_ptr_equal(strchr(line, '\n'), line + strlen(line) - 1);
	object = json_loads(line, JSON_REJECT_DUPLICATES, NULL);
	assert_non_null(object);
	return object;
}

static const char *
field(const json_t *object, const char *name)
{
	const char *value = json_string_value(json_object_get(object, name));

	assert_non_null(value);
	return value;
}

static void
test_json_has_the_fields_of_etcd(void **state UNUSED)
{
	json_t *object = logged_object(say_hint);
	char end;
	int micros;

	assert_string_equal(field(object, "level"), "error");
	assert_int_equal(sscanf(field(object, "ts"),
							"%*4d-%*2d-%*2dT%*2d:%*2d:"
							"%*2d.%6d%c",
							&micros, &end),
					 2);
	assert_int_equal(end, 'Z');
	assert_int_equal(strncmp(field(object, "caller"), "error/t_elog.c:", 15),
					 0);
	assert_string_equal(field(object, "msg"), "it failed");
	assert_string_equal(field(object, "detail"), "Facts.");
	assert_string_equal(field(object, "hint"), "Do this.");
	assert_string_equal(field(object, "process"), "claviger");
	assert_int_equal(json_integer_value(json_object_get(object, "pid")),
					 getpid());
	json_decref(object);
}

static void
test_json_is_valid_for_any_bytes(void **state UNUSED)
{
	json_t *object = logged_object(say_any_bytes);

	assert_string_equal(field(object, "msg"), "caf\xc3\xa9 "
											  "\xef\xbf\xbd\xef\xbf\xbd");
	assert_string_equal(field(object, "hint"), "Quote \" and \\.");
	assert_int_equal(strncmp(field(object, "detail"), "\x01\x02", 2), 0);
	json_decref(object);
}

static void
test_json_is_cut_between_characters(void **state UNUSED)
{
	json_t *object = logged_object(say_all_long);

	assert_true(strlen(field(object, "msg")) > 300);
	assert_true(strlen(field(object, "detail")) > 300);
	assert_int_equal(strlen(field(object, "detail")) % 3, 0);
	assert_true(strlen(field(object, "hint")) > 50);
	json_decref(object);
}

static void
test_the_journal_is_told_the_priority(void **state UNUSED)
{
	char stream[64];
	struct stat st;
	int fds[2];
	ssize_t n;

	assert_int_equal(pipe(fds), 0);
	assert_int_equal(fstat(fds[1], &st), 0);
	snprintf(stream, sizeof(stream), "%llu:%llu",
			 (unsigned long long) st.st_dev, (unsigned long long) st.st_ino);
	setenv("JOURNAL_STREAM", stream, 1);
	elog_set_fd(fds[1]);
	say_hint();
	/* inherited by a program that writes somewhere else */
	assert_int_equal(strncmp(logged(say_hint), "20", 2), 0);
	unsetenv("JOURNAL_STREAM");
	n = read(fds[0], text, sizeof(text) - 1);
	text[n > 0 ? n : 0] = '\0';
	assert_int_equal(strncmp(text, "<3>20", 5), 0);
	close(fds[0]);
	close(fds[1]);
}

static void
read_file(const char *path)
{
	FILE *file = fopen(path, "r");
	size_t n;

	assert_non_null(file);
	n = fread(text, 1, sizeof(text) - 1, file);
	text[n] = '\0';
	fclose(file);
}

static void
test_files_are_opened_again(void **state UNUSED)
{
	char dir[] = "/tmp/t_elog-XXXXXX";
	char path[64];
	char moved[64];
	char outputs[200];
	char error[200];

	assert_non_null(mkdtemp(dir));
	snprintf(path, sizeof(path), "%s/log", dir);
	snprintf(moved, sizeof(moved), "%s/log.1", dir);
	snprintf(outputs, sizeof(outputs), "%s,/dev/null", path);
	elog_hold();
	elog_info("before the settings are known");
	assert_true(elog_open(outputs, error, sizeof(error)));
	elog_info("first");
	assert_int_equal(rename(path, moved), 0);
	assert_true(elog_reopen());
	elog_info("second");
	read_file(moved);
	assert_non_null(strstr(text, "before the settings are known\n"));
	assert_non_null(strstr(text, "first\n"));
	assert_null(strstr(text, "second"));
	read_file(path);
	assert_non_null(strstr(text, "second\n"));
	assert_null(strstr(text, "first"));

	/* what cannot be opened leaves all as it was */
	snprintf(outputs, sizeof(outputs), "stderr,%s/none/log", dir);
	assert_false(elog_open(outputs, error, sizeof(error)));
	assert_non_null(strstr(error, "none/log\": No such file or directory"));
	elog_info("third");
	read_file(path);
	assert_non_null(strstr(text, "third\n"));
	elog_set_fd(STDERR_FILENO);
	unlink(path);
	unlink(moved);
	rmdir(dir);
}

/* A process that has closed the files writes through one that has them. */
static void
test_lines_through_the_pipe(void **state UNUSED)
{
	char dir[] = "/tmp/t_elog-XXXXXX";
	char path[64];
	char moved[64];
	char outputs[200];
	char error[200];
	int status;
	pid_t pid;

	assert_non_null(mkdtemp(dir));
	snprintf(path, sizeof(path), "%s/log", dir);
	snprintf(moved, sizeof(moved), "%s/log.1", dir);
	snprintf(outputs, sizeof(outputs), "/dev/null,%s", path);
	assert_true(elog_make_pipe());
	assert_int_equal(elog_pipe_end(), -1); /* no file needs it */
	assert_true(elog_open(outputs, error, sizeof(error)));
	assert_true(elog_make_pipe());
	assert_false(elog_copy_lines(elog_pipe_end()));
	pid = fork();
	if (pid == 0)
	{
		elog_use_pipe();
		elog_info("first");
		/* none of this concerns it any more */
		_exit(rename(path, moved) == 0 && elog_reopen() &&
					  access(path, F_OK) != 0 ?
				  0 :
				  1);
	}
	waitpid(pid, &status, 0);
	assert_int_equal(status, 0);
	assert_true(elog_reopen());
	assert_true(elog_copy_lines(elog_pipe_end()));
	assert_false(elog_copy_lines(elog_pipe_end()));
	read_file(moved);
	assert_string_equal(text, "");
	read_file(path);
	assert_non_null(strstr(text, "first\n"));

	/* nobody copies: the writer goes on without its lines */
	pid = fork();
	if (pid == 0)
	{
		alarm(60);
		elog_use_pipe();
		for (int i = 0; i < 10000; i++)
			say_long();
		_exit(0);
	}
	waitpid(pid, &status, 0);
	assert_int_equal(status, 0);
	while (elog_copy_lines(elog_pipe_end()))
		continue;
	read_file(path);
	assert_non_null(strstr(text, "xxx\n"));
	elog_close_pipe_end();
	elog_set_fd(STDERR_FILENO);
	unlink(path);
	unlink(moved);
	rmdir(dir);
}

static int
exit_status_of(bool panic)
{
	int status;
	pid_t pid = fork();

	if (pid == 0)
	{
		close(STDERR_FILENO);
		if (panic)
			elog_panic("on purpose");
		elog_fatal("on purpose");
	}
	waitpid(pid, &status, 0);
	return WIFEXITED(status) ? WEXITSTATUS(status) : -1;
}

static void
test_fatal_and_panic_end_the_process(void **state UNUSED)
{
	assert_int_equal(exit_status_of(false), ELOG_EXIT_FATAL);
	assert_int_equal(exit_status_of(true), ELOG_EXIT_PANIC);
}

static void
test_error_table_is_valid(void **state UNUSED)
{
	for (int code = 1; code < ERR_COUNT; code++)
	{
		const ErrInfo *info = err_info((ErrCode) code);

		assert_in_range(info->grpc_code, 1, 16);
		assert_in_range(info->http_status, 400, 599);
		assert_int_equal(strlen(info->sqlstate), 5);
		assert_true(strlen(info->text) > 0);
	}
	assert_ptr_equal(err_info((ErrCode) 9999), err_info(ERR_INTERNAL));
	assert_string_equal(err_info(ERR_PERMISSION_DENIED)->text,
						"etcdserver: permission denied");
	assert_int_equal(err_info(ERR_PERMISSION_DENIED)->grpc_code, 7);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_line_cannot_be_forged),
		cmocka_unit_test(test_detail_and_hint),
		cmocka_unit_test(test_errno),
		cmocka_unit_test(test_levels),
		cmocka_unit_test(test_a_long_line_is_cut),
		cmocka_unit_test(test_json_has_the_fields_of_etcd),
		cmocka_unit_test(test_json_is_valid_for_any_bytes),
		cmocka_unit_test(test_json_is_cut_between_characters),
		cmocka_unit_test(test_the_journal_is_told_the_priority),
		cmocka_unit_test(test_files_are_opened_again),
		cmocka_unit_test(test_lines_through_the_pipe),
		cmocka_unit_test(test_fatal_and_panic_end_the_process),
		cmocka_unit_test(test_error_table_is_valid),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
