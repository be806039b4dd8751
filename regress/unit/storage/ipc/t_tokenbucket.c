/*
 * t_tokenbucket.c
 *    The token buckets of rate limits, with a simulated clock.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "storage/ipc/tokenbucket.h"

#define SECOND INT64_C(1000000)
#define NOW (1000 * SECOND)

static const TokenBucketKey ann = {.owner = 7, .rate = 100};
static void *memory;

static int
setup(void **state)
{
	free(memory);
	memory = xcalloc(1, tokenbucket_shmem_size(NULL));
	tokenbucket_shmem_init(memory, NULL);
	return 0;
}

/* A bucket holds the tokens of one second, however long it was idle. */
static void
test_burst_and_rate(void **state)
{
	for (int64_t now = NOW; now <= 2 * NOW; now += NOW)
	{
		for (int i = 0; i < 100; i++)
			assert_true(tokenbucket_take(ann, 1, now) <= now);
		for (int i = 1; i <= 300; i++)
			assert_int_equal(tokenbucket_take(ann, 1, now),
							 now + i * SECOND / 100);
	}
}

/* Taking and returning tokens neither gains nor loses any. */
static void
test_put_back(void **state)
{
	assert_int_equal(tokenbucket_take(ann, 300, NOW), NOW + 2 * SECOND);
	for (int i = 0; i < 1000; i++)
	{
		(void) tokenbucket_take(ann, 1, NOW);
		tokenbucket_put_back(ann, NOW);
	}
	assert_int_equal(tokenbucket_take(ann, 0, NOW), NOW + 2 * SECOND);
}

/* A debt stays with its key, even if other keys have the same position. */
static void
test_separate_keys(void **state)
{
	const TokenBucketKey neighbor = {ann.owner + TOKENBUCKET_COUNT, ann.rate};

	(void) tokenbucket_take(ann, 1100, NOW);
	assert_int_equal(tokenbucket_take(neighbor, 100, NOW), NOW);
	assert_int_equal(tokenbucket_take((TokenBucketKey) {ann.owner, 5}, 5, NOW),
					 NOW);
	assert_int_equal(tokenbucket_take(ann, 0, NOW), NOW + 10 * SECOND);
}

/* A key that finds no bucket is still limited, and gets one later. */
static void
test_full_table(void **state)
{
	const TokenBucketKey late = {UINT64_C(1) << 40, 100};

	for (uint64_t owner = 0; owner < TOKENBUCKET_COUNT; owner++)
		assert_int_equal(
			tokenbucket_take((TokenBucketKey) {owner, 100}, 100, NOW), NOW);
	assert_int_equal(tokenbucket_take(late, 1100, NOW), NOW + 10 * SECOND);
	for (uint64_t owner = 0; owner < TOKENBUCKET_COUNT; owner++)
		assert_int_equal(
			tokenbucket_take((TokenBucketKey) {owner, 100}, 0, NOW), NOW);
	assert_int_equal(tokenbucket_take(late, 100, NOW + SECOND), NOW + SECOND);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup(test_burst_and_rate, setup),
		cmocka_unit_test_setup(test_put_back, setup),
		cmocka_unit_test_setup(test_separate_keys, setup),
		cmocka_unit_test_setup(test_full_table, setup),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
