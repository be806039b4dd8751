/*
 * t_callhistory.c
 *    What each period counts, and which periods are kept.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "request/callhistory.h"
#include "subsystem_doubles.h"

#define PERIOD CALLHISTORY_PERIOD_MS

static int64_t now_ms;
static RpcSums totals[RPC_COUNT];

static int
setup(void **state)
{
	static const ControlSizes sizes = {.nslots = 4, .max_request_bytes = 4096};
	Subsystem subsystems[SUBSYSTEM_COUNT];

	memcpy(subsystems, double_subsystems, sizeof(subsystems));
	subsystems[SUBSYSTEM_CALL_HISTORY] = (Subsystem) {
		callhistory_shmem_size, callhistory_shmem_init, NULL, NULL};
	if (!control_create(&sizes, subsystems))
		return -1;
	now_ms = 3 * PERIOD;
	assert_int_equal(callhistory_time_left(now_ms), 0);
	callhistory_end_period(totals, now_ms, 0);
	assert_int_equal(callhistory_time_left(now_ms), PERIOD);
	return 0;
}

static int
teardown(void **state)
{
	control_destroy();
	return 0;
}

static void
end_puts(uint64_t n, uint64_t nfailed)
{
	totals[RPC_KV_PUT].ended += n;
	totals[RPC_KV_PUT].failed += nfailed;
	totals[RPC_KV_PUT].took_us += n * 500;
}

static void
test_a_period_has_its_own_calls(void **state)
{
	CallPeriod period;

	end_puts(3, 0);
	assert_int_equal(callhistory_time_left(now_ms += PERIOD - 100), 100);
	end_puts(2, 2);
	assert_int_equal(callhistory_time_left(now_ms += 300), 0);
	callhistory_end_period(totals, now_ms, 80000);
	assert_int_equal(callhistory_time_left(now_ms), PERIOD - 200);
	end_puts(1, 0);
	callhistory_end_period(totals, now_ms += PERIOD - 200, 90000);

	assert_int_equal(callhistory_current(), 2);
	assert_true(callhistory_get(0, &period));
	assert_int_equal(period.end_ms, 80000);
	assert_int_equal(period.length_ms, PERIOD + 200);
	assert_int_equal(period.calls[RPC_KV_PUT].ended, 5);
	assert_int_equal(period.calls[RPC_KV_PUT].failed, 2);
	assert_int_equal(period.calls[RPC_KV_PUT].took_us, 5 * 500);
	assert_int_equal(period.calls[RPC_KV_RANGE].ended, 0);
	assert_true(callhistory_get(1, &period));
	assert_int_equal(period.length_ms, PERIOD - 200);
	assert_int_equal(period.calls[RPC_KV_PUT].ended, 1);
	assert_int_equal(period.calls[RPC_KV_PUT].failed, 0);
}

static void
test_old_periods_go(void **state)
{
	CallPeriod period;

	for (int i = 0; i < CALLHISTORY_PERIODS; i++)
		callhistory_end_period(totals, now_ms += PERIOD, i);
	/* the next period takes the place of period 0 */
	assert_int_equal(callhistory_first(), 1);
	assert_false(callhistory_get(0, &period));
	assert_true(callhistory_get(1, &period));
	assert_int_equal(period.end_ms, 1);
	callhistory_end_period(totals, now_ms += PERIOD, 0);
	assert_int_equal(callhistory_first(), 2);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_a_period_has_its_own_calls, setup,
										teardown),
		cmocka_unit_test_setup_teardown(test_old_periods_go, setup, teardown),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
