/*
 * t_datadir.c
 *    An I/O error is never taken for a missing file or the end of a directory.
 *
 * This program replaces lstat() and readdir() with functions that fail.
 */
#include "server.h"

/* system */
#include <dirent.h>
#include <limits.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

/* libraries */
#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "raft/log.h"
#include "raftworker/bootstrap/datadir.h"
#include "raftworker/worker.h"

/* Evaluate the call in a child, which must end with FATAL. */
#define assert_fatal(call) \
	do \
	{ \
		int status; \
		if (fork() == 0) \
			_exit(((void) (call), EXIT_SUCCESS)); \
		assert_true(wait(&status) > 0 && WIFEXITED(status)); \
		assert_int_equal(WEXITSTATUS(status), ELOG_EXIT_FATAL); \
	} while (0)

static char dir[] = "/tmp/t_datadir.XXXXXX";
static int lstat_errno;
static int readdir_errno;

/* Fail with lstat_errno. */
int
lstat(const char *path, struct stat *st)
{
	errno = lstat_errno;
	return -1;
}

/* Fail once with readdir_errno.  Otherwise, the directory is empty. */
struct dirent *
readdir(DIR *stream)
{
	if (readdir_errno != 0)
		errno = readdir_errno;
	readdir_errno = 0;
	return NULL;
}

/* A marker that cannot be examined may still exist. */
static void
test_lstat_fails(void **state UNUSED)
{
	static const int errors[] = {EIO, ENOMEM, ESTALE, EUCLEAN};

	for (size_t i = 0; i < lengthof(errors); i++)
	{
		lstat_errno = errors[i];
		assert_fatal(datadir_has(dir, ROLLBACK_FILE));
	}
}

/* Each child inherits the pending failure, which the last call uses up. */
static void
test_readdir_fails(void **state UNUSED)
{
	char name[NAME_MAX + 1];

	lstat_errno = ENOENT;
	readdir_errno = EIO;
	assert_fatal(datadir_find(dir, datadir_is_data, name));
	assert_fatal(datadir_is_initialised(dir));
	assert_fatal(log_is_encrypted(dir));
	assert_int_equal(datadir_clear(dir, NULL), EIO);
}

/* An errno from an earlier call is not an error of readdir(). */
static void
test_empty_directory(void **state UNUSED)
{
	lstat_errno = ENOENT;
	readdir_errno = 0;
	errno = EIO;
	assert_false(datadir_is_initialised(dir));
	errno = EIO;
	assert_false(log_is_encrypted(dir));
	errno = EIO;
	assert_int_equal(datadir_clear(dir, NULL), 0);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_lstat_fails),
		cmocka_unit_test(test_readdir_fails),
		cmocka_unit_test(test_empty_directory),
	};
	int nfailed;

	if (mkdtemp(dir) == NULL)
		return EXIT_FAILURE;
	nfailed = cmocka_run_group_tests(tests, NULL, NULL);
	rmdir(dir);
	return nfailed;
}
