/*
 * t_timesearch.c
 *    The search by time in generated histories, judged by the real times.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "common/timesearch.h"

#define NCHANGES 40
#define NROUNDS 20000
#define DAY_MS INT64_C(86400000)

typedef struct Change
{
	int64_t real_ms; /* when it took effect; ascending */
	int64_t time_ms; /* as recorded */
	bool is_unconfirmed;
} Change;

static Change history[NCHANGES];

/* A random number from low to high, inclusive. */
static int64_t
between(int64_t low, int64_t high)
{
	return low + random() % (high - low + 1);
}

/* Generate bursts and pauses, with times that are off by up to error_ms. */
static void
generate(int64_t error_ms)
{
	int64_t real_ms = 10 * DAY_MS;

	for (Change *c = history; c < history + NCHANGES; c++)
	{
		real_ms += between(0, between(0, 3) == 0 ? 60000 : 5);
		*c = (Change) {real_ms, real_ms + between(-error_ms, error_ms), false};
	}
}

/* A time between two changes. */
static int64_t
any_target(void)
{
	const int64_t i = between(0, NCHANGES - 2);

	return between(history[i].real_ms, history[i + 1].real_ms);
}

/*
 * Search the history as if it were compacted up to `first`.  False if that is
 * refused; otherwise the cut must be right to within error_ms.
 */
static bool
restore(int64_t first, int64_t target_ms, int64_t error_ms)
{
	TimeSearch search = {.target_ms = target_ms};
	int64_t cut = first;

	for (int64_t i = first; i < NCHANGES; i++)
	{
		if (timesearch_add(&search, history[i].time_ms,
						   history[i].is_unconfirmed))
			cut = i + 1;
	}
	if (!timesearch_divides(&search))
		return false;
	assert_true(cut > first &&
				history[cut - 1].real_ms <= target_ms + error_ms);
	assert_true(cut == NCHANGES || history[cut].real_ms > target_ms - error_ms);
	return true;
}

/* Concurrent writes through members whose clocks agree cause no refusal. */
static void
test_small_differences(void **state)
{
	for (int round = 0; round < NROUNDS; round++)
	{
		const int64_t error_ms = between(0, CLOCK_TOLERANCE_MS / 2);
		const int64_t first = between(0, NCHANGES / 2);
		int64_t target_ms;

		generate(error_ms);
		target_ms = any_target();
		assert_int_equal(restore(first, target_ms, error_ms),
						 target_ms >= history[first].time_ms);
	}
}

/* An unconfirmed or missing time costs only the targets next to it. */
static void
test_unconfirmed_times(void **state)
{
	for (int round = 0; round < NROUNDS; round++)
	{
		const int64_t first = between(0, NCHANGES / 2);
		bool is_bad[NCHANGES + 1] = {false};
		int64_t target_ms;
		int cut = 0;

		generate(0);
		for (int n = 0; n < 8; n++)
		{
			const int64_t i = between(0, NCHANGES - 1);

			is_bad[i] = true;
			history[i].is_unconfirmed = n > 0;
			history[i].time_ms = n > 0 ? any_target() : 0;
		}
		target_ms = any_target();
		while (cut < NCHANGES && history[cut].real_ms <= target_ms)
			cut++;
		assert_int_equal(restore(first, target_ms, 0),
						 cut > first && !is_bad[cut - 1] && !is_bad[cut]);
	}
}

/* A single server confirms a wrong time for a while, which the order reveals.
 */
static void
test_wrong_and_corrected(void **state)
{
	int naccepted = 0;

	for (int round = 0; round < NROUNDS; round++)
	{
		const int64_t begin = between(1, NCHANGES - 2);

		generate(3);
		for (int64_t i = between(begin, NCHANGES - 2); i >= begin; i--)
			history[i].time_ms += round % 2 == 0 ? DAY_MS : -DAY_MS;
		naccepted += restore(0, any_target(), 3);
	}
	assert_true(naccepted > NROUNDS / 4);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_small_differences),
		cmocka_unit_test(test_unconfirmed_times),
		cmocka_unit_test(test_wrong_and_corrected),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
