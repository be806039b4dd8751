/*
 * t_condition.c
 *    The rules of conditionlist.h, for every combination of up to three rows.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "common/condition.h"

#define ANY_LOSS (EFFECT_NO_SERVICE | EFFECT_PARTIAL_SERVICE)

static const ConditionSet all[] = {
#define CONDITION(symbol, bit, state, effects, reason, runbook) symbol,
#include "common/conditionlist.h"
#undef CONDITION
	MAJORITY_IS_WELL, 0};

static bool
has(ConditionSet set, unsigned effects)
{
	return (member_condition(set).effects & effects) != 0;
}

/* The single condition whose reason a set shows. */
static ConditionSet
shown(ConditionSet set)
{
	size_t i = 0;

	while (member_condition(all[i]).reason != member_condition(set).reason)
		i++;
	return all[i];
}

static void
check_set(ConditionSet set)
{
	const MemberCondition result = member_condition(set);
	const bool has_fault = (set & ~(ConditionSet) MAJORITY_IS_WELL) != 0;

	assert_int_equal(result.reason != NULL, has_fault);
	assert_int_equal(result.runbook != NULL, has_fault);
	assert_int_equal(strcmp(result.state, "ready") != 0, has_fault);
	assert_int_equal(strcmp(result.service, "none") == 0,
					 has(set, EFFECT_NO_SERVICE));
	assert_int_equal(strcmp(result.service, "partial") == 0,
					 has(set, EFFECT_PARTIAL_SERVICE));

	/* a member that turns clients away says so on every screen */
	if (has(set, EFFECT_CLOSES_GRPC | EFFECT_REFUSES_ALL | EFFECT_FAILS_LIVEZ))
		assert_true(has(set, EFFECT_FAILS_READYZ));
	if (has(set, EFFECT_FAILS_READYZ))
		assert_true(has(set, EFFECT_NO_SERVICE));
	if (has(set, EFFECT_WAITS | EFFECT_SET_ASIDE))
		assert_true(has(set, EFFECT_REFUSES_ALL));
	assert_int_equal(has(set, EFFECT_REFUSES_ALL),
					 (set & conditions_with(EFFECT_REFUSES_ALL)) != 0);

	/* clients are sent away only if there is a place for them to go */
	if (has(set, EFFECT_CLOSES_GRPC | EFFECT_FAILS_LINEARIZABLE))
		assert_true(set & MAJORITY_IS_WELL);

	/* a lesser fault does not hide the reason for a loss of service */
	if (has(set, ANY_LOSS))
		assert_true(has(shown(set), ANY_LOSS));
	if (has(set, EFFECT_NO_SERVICE))
		assert_true(has(shown(set) | MAJORITY_IS_WELL, EFFECT_NO_SERVICE));
	/* under this alarm no majority is well, so a failing state is partial */
	if (set & CONDITION_ALARM_CORRUPT)
		assert_true(has(shown(set), EFFECT_NO_SERVICE));
}

static void
test_combinations(void **state)
{
	for (size_t a = 0; a < lengthof(all); a++)
		for (size_t b = a; b < lengthof(all); b++)
			for (size_t c = b; c < lengthof(all); c++)
				check_set(all[a] | all[b] | all[c]);
}

static void
test_rows(void **state)
{
	ConditionSet seen = 0;

	for (size_t i = 0; all[i] != 0; i++)
	{
		const MemberCondition row = member_condition(all[i]);

		assert_false(seen & all[i]);
		seen |= all[i];
		assert_true(row.reason == NULL ||
					strpbrk(row.reason, "\"\\\n") == NULL);
	}
	assert_string_equal(member_condition((ConditionSet) 1 << 62).service,
						"none");
}

/* The tolerance is the number of failures that always leave a majority well. */
static void
test_tolerance(void **state)
{
	static const ConditionSet kinds[] = {
		0, CONDITION_ALARM_NO_SPACE, CONDITION_MODULE_FAILING,
		CONDITION_MODULE_FAILING | MAJORITY_IS_WELL, CONDITION_UNREACHABLE};
	size_t ncases = 1;

	for (uint32_t n = 0; n <= 7; n++, ncases *= lengthof(kinds))
	{
		for (size_t number = 0; number < ncases; number++)
		{
			ConditionSet voters[7] = {0};
			uint32_t counts[lengthof(kinds)] = {0};
			ClusterCondition result;
			uint32_t failures = 0;

			for (size_t i = 0, rest = number; i < n;
				 i++, rest /= lengthof(kinds))
			{
				voters[i] = kinds[rest % lengthof(kinds)];
				counts[rest % lengthof(kinds)]++;
			}
			while (2 * (counts[0] + counts[1]) > n + 2 * (failures + 1))
				failures++;
			result = cluster_condition(voters, n);
			assert_int_equal(result.failure_tolerance, failures);
			assert_int_equal(result.nserving,
							 counts[0] + counts[1] + counts[2]);
			assert_int_equal(result.npartial, counts[1] + counts[2]);
			assert_int_equal(result.nunreachable, counts[4]);
		}
	}
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_combinations),
		cmocka_unit_test(test_rows),
		cmocka_unit_test(test_tolerance),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
