/*
 * t_published.c
 *    One process replaces texts while others copy them: no copy is a mixture.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <sys/wait.h>
#include <unistd.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "storage/ipc/published.h"
#include "subsystem_doubles.h"

#define READERS 3
#define TEXTS 2000
#define DEADLINE_S 60

static int
setup(void **state)
{
	static const ControlSizes sizes = {.nslots = 4, .max_request_bytes = 4096};

	return control_create(&sizes, double_subsystems) ? 0 : -1;
}

static int
teardown(void **state)
{
	control_destroy();
	return 0;
}

static void
assert_published(PublishedText which, const char *text)
{
	Buf copy;

	buf_init(&copy, NULL);
	buf_put_u8(&copy, '>');
	assert_true(published_get(which, &copy));
	assert_int_equal(copy.len, strlen(text) + 1);
	assert_memory_equal(copy.data + 1, text, strlen(text));
	buf_free(&copy);
}

static void
test_texts_are_separate(void **state)
{
	Buf copy;

	buf_init(&copy, NULL);
	assert_false(published_get(PUBLISHED_SETTINGS, &copy));
	assert_true(published_set(PUBLISHED_SETTINGS, BYTES_LITERAL("a=1")));
	assert_false(published_get(PUBLISHED_TRUST, &copy));
	assert_int_equal(copy.len, 0);
	buf_free(&copy);
	assert_true(published_set(PUBLISHED_TRUST, BYTES_LITERAL("CAs")));
	assert_published(PUBLISHED_SETTINGS, "a=1");
	assert_published(PUBLISHED_TRUST, "CAs");
	assert_true(published_set(PUBLISHED_SETTINGS, BYTES_EMPTY));
	assert_published(PUBLISHED_SETTINGS, "");
	assert_published(PUBLISHED_TRUST, "CAs");
}

static void
test_too_large(void **state)
{
	size_t len = 4 * 1024 * 1024;
	void *large = calloc(1, len);
	char line[1024];
	int fds[2];
	ssize_t n;

	assert_true(published_set(PUBLISHED_SETTINGS, BYTES_LITERAL("a=1")));
	assert_int_equal(pipe(fds), 0);
	elog_set_fd(fds[1]);
	assert_false(published_set(PUBLISHED_SETTINGS, bytes_make(large, len)));
	elog_set_fd(STDERR_FILENO);
	n = read(fds[0], line, sizeof(line) - 1);
	assert_true(n > 0);
	line[n] = '\0';
	assert_non_null(strstr(line, "the settings are too large"));
	assert_published(PUBLISHED_SETTINGS, "a=1");
	close(fds[0]);
	close(fds[1]);
	free(large);
}

/* Text i has as many bytes as its number says, all of one value. */
static Bytes
text_number(uint8_t *memory, uint32_t i)
{
	size_t len = 1 + i * 7919 % 50000;

	memset(memory, (int) (len % 251), len);
	return bytes_make(memory, len);
}

/*
 * In a child.  Returns how many different texts it saw, 0 after a mixture.
 * Closes fd when it has seen two.
 */
static uint32_t
read_until_end(int fd)
{
	size_t last = 0;
	uint32_t nseen = 0;
	Buf copy;

	buf_init(&copy, NULL);
	for (;;)
	{
		copy.len = 0;
		if (!published_get(PUBLISHED_TRUST, &copy))
			continue;
		if (copy.len == 0)
			return nseen;
		for (size_t i = 0; i < copy.len; i++)
		{
			if (copy.data[i] != copy.len % 251)
				return 0;
		}
		if (copy.len != last && ++nseen == 2)
			close(fd);
		last = copy.len;
	}
}

static void
test_no_reader_gets_a_mixture(void **state)
{
	static uint8_t memory[50000];
	pid_t pids[READERS];
	int fds[2];

	assert_int_equal(pipe2(fds, O_NONBLOCK), 0);
	assert_true(published_set(PUBLISHED_TRUST, text_number(memory, 0)));
	for (int i = 0; i < READERS; i++)
	{
		pids[i] = fork();
		assert_true(pids[i] >= 0);
		if (pids[i] == 0)
		{
			alarm(DEADLINE_S);
			_exit(read_until_end(fds[1]) > 1 ? 0 : 1);
		}
	}
	close(fds[1]);
	/* continue until each reader has seen a change, however late it runs */
	for (uint32_t i = 0; i < TEXTS || read(fds[0], memory, 1) != 0; i++)
	{
		assert_true(published_set(PUBLISHED_TRUST, text_number(memory, i)));
		/* now and then the readers get the processor */
		if (i % 50 == 0)
			usleep(1000);
	}
	close(fds[0]);
	assert_true(published_set(PUBLISHED_TRUST, BYTES_EMPTY));
	for (int i = 0; i < READERS; i++)
	{
		int status;

		assert_int_equal(waitpid(pids[i], &status, 0), pids[i]);
		assert_int_equal(status, 0);
	}
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_texts_are_separate, setup,
										teardown),
		cmocka_unit_test_setup_teardown(test_too_large, setup, teardown),
		cmocka_unit_test_setup_teardown(test_no_reader_gets_a_mixture, setup,
										teardown),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
