/*
 * t_reserve.c
 *    The reserve is given back in steps, and only for a lack of space.  A link
 *    in its place is never changed.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "lib/file_utils.h"

/* this layer and below */
#include "storage/tables/reserve.h"

/* what the tests share */
#include "unit_tables.h"

/* the smallest draw */
#define UNIT_BYTES (64 * KIB)

/* The space that a file takes, in whole units. */
static uint64_t
allocated_bytes(const char *path)
{
	struct stat st;

	assert_int_equal(stat(path, &st), 0);
	return (uint64_t) st.st_blocks * S_BLKSIZE / UNIT_BYTES * UNIT_BYTES;
}

/* The reserve shrinks only when it is asked to, or when a write needs it. */
static void
test_steps(void **state)
{
	VolumeSpace space;

	assert_true(reserve_adjust(".", 5 * MIB, false, &space));
	if (space.error == EOPNOTSUPP)
		skip();
	assert_true(reserve_adjust(".", 0, false, &space));
	assert_false(reserve_draw(".", EIO));
	assert_int_equal(allocated_bytes(RESERVE_NAME), 6 * MIB);
	assert_true(reserve_adjust(".", 4 * MIB, true, &space));
	assert_true(reserve_draw_bytes(".", ENOSPC, 100 * MIB));
	assert_int_equal(allocated_bytes(RESERVE_NAME), 2 * MIB);
	assert_true(reserve_draw_bytes(".", ENOSPC, 0));
	assert_int_equal(allocated_bytes(RESERVE_NAME), 2 * MIB - UNIT_BYTES);
	assert_true(reserve_draw_bytes(".", ENOSPC, 100 * KIB));
	assert_int_equal(allocated_bytes(RESERVE_NAME), 2 * MIB - 3 * UNIT_BYTES);
	assert_true(reserve_draw(".", EDQUOT));
	assert_false(reserve_draw(".", ENOSPC));
}

/* The file behind a link neither grows nor shrinks. */
static void
test_links(void **state)
{
	int (*const kinds[])(const char *, const char *) = {link, symlink};
	VolumeSpace space;

	assert_int_equal(file_create("./other", zeros(5)), 0);
	for (size_t i = 0; i < lengthof(kinds); i++)
	{
		home_remove(RESERVE_NAME);
		assert_int_equal(kinds[i]("other", RESERVE_NAME), 0);
		assert_true(reserve_adjust(".", 4 * MIB, true, &space));
		assert_int_not_equal(space.error, 0);
		assert_true(allocated_bytes("other") < MIB);
		reserve_release(".");
		assert_int_equal(home_bytes("other"), 5);
	}
}

/* The tests run in home. */
static int
setup(void **state)
{
	return home_setup(state) == 0 ? chdir(home) : -1;
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_steps),
		cmocka_unit_test(test_links),
	};

	return cmocka_run_group_tests(tests, setup, home_teardown);
}
