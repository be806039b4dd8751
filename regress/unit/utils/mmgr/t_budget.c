/*
 * t_budget.c
 *    The division of memory, for machines of all sizes.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "utils/budget.h"

/* The default settings on a node with 32 CPUs. */
static BudgetInput
defaults(size_t mib)
{
	return (BudgetInput) {
		.limit_bytes = mib * BUDGET_MIB,
		.ncpus = 32,
		.max_processes = 30000,
		.hash_bytes = 19 * BUDGET_MIB,
		.max_request_bytes = 1536 * 1024,
	};
}

static void
the_parts_fit_into_every_limit(void **state UNUSED)
{
	for (size_t mib = 128; mib < 4000000; mib += mib / 50)
	{
		const BudgetInput input = defaults(mib);
		const Budget b = budget_divide(&input);

		assert_false(b.is_overcommitted);
		assert_true(b.hash_bytes + b.table_index_bytes + b.table_change_bytes +
						b.log_queue_bytes + b.persist_queue_bytes +
						b.pool_bytes <
					input.limit_bytes - 32 * BUDGET_MIB);
		assert_in_range(b.hash_slots, 1, input.ncpus);
		assert_true(b.hash_slots * input.hash_bytes <= b.hash_bytes);
		assert_true(b.max_connections * BUDGET_CONNECTION_BYTES < b.pool_bytes);
		assert_true(
			budget_count_connections(&b, b.pool_bytes - b.store_bytes) >= 12);
	}
}

static void
a_pod_of_384_mib_holds_200_mib(void **state UNUSED)
{
	const BudgetInput input = defaults(384);
	const Budget b = budget_divide(&input);

	assert_true(b.data_bytes >= 200 * BUDGET_MIB);
	assert_int_equal(b.hash_slots, 1);
}

static void
a_large_machine_is_not_restricted(void **state UNUSED)
{
	const BudgetInput input = defaults(16384);
	const Budget b = budget_divide(&input);

	assert_int_equal(b.hash_slots, 32);
	assert_int_equal(b.max_connections, 10000);
	assert_int_equal(b.table_change_bytes, 64 * BUDGET_MIB);
	assert_true(b.replay_bytes >= 64 * BUDGET_MIB);
	assert_int_equal(b.log_queue_bytes, 64 * BUDGET_MIB);
}

static void
settings_are_taken_from_the_pool(void **state UNUSED)
{
	BudgetInput input = defaults(384);
	const Budget before = budget_divide(&input);

	input.hash_slots = 4;
	assert_int_equal(budget_divide(&input).hash_slots, 4);
	assert_true(budget_divide(&input).pool_bytes <
				before.pool_bytes - 50 * BUDGET_MIB);
	input.hash_slots = 32;
	assert_true(budget_divide(&input).is_overcommitted);
}

static void
absurd_limits_leave_a_usable_server(void **state UNUSED)
{
	const size_t limits[] = {1, 32 * BUDGET_MIB, INT64_MAX};

	for (size_t i = 0; i < lengthof(limits); i++)
	{
		BudgetInput input = defaults(0);

		input.limit_bytes = limits[i];
		input.max_request_bytes = 100 * BUDGET_MIB;
		assert_true(budget_divide(&input).max_connections >= 16);
		assert_true(budget_divide(&input).data_bytes >= 8 * BUDGET_MIB);
	}
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_parts_fit_into_every_limit),
		cmocka_unit_test(a_pod_of_384_mib_holds_200_mib),
		cmocka_unit_test(a_large_machine_is_not_restricted),
		cmocka_unit_test(settings_are_taken_from_the_pool),
		cmocka_unit_test(absurd_limits_leave_a_usable_server),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
