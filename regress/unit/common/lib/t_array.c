/*
 * t_array.c
 *    Growing arrays: items keep their values while the array moves, on the heap
 *    and in a memory context, and the room doubles.
 */
#include "server.h"

/* libraries */
#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

/* lib and utils */
#include "lib/array.h"

static void
fill(MemContext *mcx, uint64_t **items, uint32_t *cap, uint32_t n)
{
	uint32_t moves = 0;

	for (uint32_t i = 0; i < n; i++)
	{
		uint32_t before = *cap;

		array_reserve(mcx, *items, *cap, i + 1);
		assert_true(*cap > i);
		moves += *cap != before;
		(*items)[i] = i;
	}
	for (uint32_t i = 0; i < n; i++)
		assert_int_equal((*items)[i], i);
	/* 8, 16, ... 16384 */
	assert_int_equal(moves, 12);
}

static void
test_items_stay(void **state UNUSED)
{
	MemContext *mcx = mcx_create(NULL, "test");
	uint64_t *items = NULL;
	uint32_t cap = 0;

	fill(NULL, &items, &cap, 10000);
	free(items);
	items = NULL;
	cap = 0;
	fill(mcx, &items, &cap, 10000);
	mcx_destroy(mcx);
}

static void
test_many_at_once(void **state UNUSED)
{
	uint16_t *items = NULL;
	uint32_t cap = 0;

	array_reserve(NULL, items, cap, 1000);
	assert_int_equal(cap, 1000);
	array_reserve(NULL, items, cap, 1000);
	assert_int_equal(cap, 1000);
	array_reserve(NULL, items, cap, 1001);
	assert_int_equal(cap, 2000);
	free(items);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_items_stay),
		cmocka_unit_test(test_many_at_once),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
