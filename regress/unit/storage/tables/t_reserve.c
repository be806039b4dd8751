/*
 * t_reserve.c
 *    An old file becomes the reserve only if it is needed and may be changed,
 *    and it then has none of its contents.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>
#include <unistd.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "lib/buf.h"
#include "lib/file_utils.h"

/* this layer and below */
#include "storage/tables/reserve.h"

#define CONTENTS BYTES_LITERAL("value")
/* the size of a file for which any volume has room, or none has */
#define SMALL_BYTES ((uint64_t) 2 * 1024 * 1024)
#define HUGE_BYTES ((uint64_t) 1 << 60)

/* the working directory of the tests */
static char dir[] = "/tmp/t_reserve.XXXXXX";

static void
assert_contents(const char *path, Bytes expected)
{
	Buf found = {0};

	assert_int_equal(file_read(path, 100, &found), 0);
	assert_true(bytes_equal(buf_bytes(&found), expected));
	buf_free(&found);
}

static void
test_erased(void **state)
{
	assert_int_equal(reserve_recycle_file(".", "./old", HUGE_BYTES), 0);
	assert_int_equal(access("old", F_OK), -1);
	assert_contents(RESERVE_NAME, BYTES_LITERAL("\0\0\0\0\0"));
}

static void
test_not_needed(void **state)
{
	assert_int_equal(reserve_recycle_file(".", "./old", SMALL_BYTES), 0);
	assert_int_equal(access(RESERVE_NAME, F_OK), -1);
	assert_contents("old", CONTENTS);
}

/* Such a reserve could neither be erased nor grow again. */
static void
test_links(void **state)
{
	int (*const kinds[])(const char *, const char *) = {link, symlink};

	for (size_t i = 0; i < lengthof(kinds); i++)
	{
		assert_int_equal(kinds[i]("old", "link"), 0);
		assert_int_equal(reserve_recycle_file(".", "./link", HUGE_BYTES), 0);
		assert_int_equal(unlink("link"), 0);
		assert_int_equal(access(RESERVE_NAME, F_OK), -1);
		assert_contents("old", CONTENTS);
	}
}

static int
create_file(void **state)
{
	return file_create("./old", CONTENTS);
}

static int
remove_files(void **state)
{
	unlink("old");
	unlink(RESERVE_NAME);
	return 0;
}

static int
setup(void **state)
{
	return mkdtemp(dir) == NULL ? -1 : chdir(dir);
}

static int
teardown(void **state)
{
	return rmdir(dir);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_erased, create_file, remove_files),
		cmocka_unit_test_setup_teardown(test_not_needed, create_file,
										remove_files),
		cmocka_unit_test_setup_teardown(test_links, create_file, remove_files),
	};

	return cmocka_run_group_tests(tests, setup, teardown);
}
