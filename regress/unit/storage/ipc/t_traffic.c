/*
 * t_traffic.c
 *    Counts reach the right row, rates follow them, and busy users keep a row.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>
#include <sys/wait.h>
#include <unistd.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "storage/ipc/traffic.h"
#include "subsystem_doubles.h"

#define ADDRESS "10.0.0.1"

static int slot;

static int
setup(void **state)
{
	static const ControlSizes sizes = {.nslots = 4, .max_request_bytes = 4096};
	static Subsystem subsystems[SUBSYSTEM_COUNT];

	memcpy(subsystems, double_subsystems, sizeof(subsystems));
	subsystems[SUBSYSTEM_TRAFFIC] =
		(Subsystem) {traffic_shmem_size, traffic_shmem_init, NULL, NULL};
	if (!control_create(&sizes, subsystems))
		return -1;
	slot = control_claim_slot();
	control_attach_slot(slot);
	return 0;
}

static int
teardown(void **state)
{
	control_destroy();
	return 0;
}

/* The name of user i, valid until the next call. */
static Bytes
user(int i)
{
	static char name[16];

	snprintf(name, sizeof(name), "u%d", i);
	return bytes_from_cstr(name);
}

/* All zero if there is no such row. */
static TrafficRow
row_of(bool is_user, Bytes name)
{
	TrafficRow row;

	for (uint32_t position = 0; traffic_next(&position, &row);)
		if (row.is_user == is_user && bytes_equal_cstr(name, row.name))
			return row;
	return (TrafficRow) {0};
}

static void
test_rates_follow_the_traffic_at_any_interval(void **state)
{
	for (int i = 0; i < 40; i++)
	{
		const int seconds = 1 + i % 2;

		traffic_add(user(0), TRAFFIC_REQUESTS, (uint64_t) (100 * seconds));
		traffic_collect(slot, ADDRESS);
		traffic_update_rates(1000 * seconds);
	}
	assert_in_range((int) row_of(true, user(0)).rates[TRAFFIC_REQUESTS], 99,
					100);
	traffic_update_rates(30000);
	assert_true(row_of(true, user(0)).rates[TRAFFIC_REQUESTS] < 1);
	assert_int_equal(row_of(true, user(0)).totals[TRAFFIC_REQUESTS], 6000);
}

/* Each name of the flood arrives with more than the busy user has at a time. */
static void
test_a_flood_of_names_does_not_hide_a_busy_user(void **state)
{
	for (int i = 1; i <= 5 * TRAFFIC_ROWS; i++)
	{
		if (i > TRAFFIC_ROWS && i % 4 == 0)
			traffic_add(user(0), TRAFFIC_REQUESTS, 1);
		traffic_add(user(i), TRAFFIC_REQUESTS, 5);
		traffic_collect(slot, ADDRESS);
	}
	assert_in_range(row_of(true, user(0)).totals[TRAFFIC_REQUESTS],
					TRAFFIC_ROWS / 2, TRAFFIC_ROWS);
	assert_int_equal(
		row_of(true, user(5 * TRAFFIC_ROWS)).totals[TRAFFIC_REQUESTS], 5);
}

/* User i adds only to counter i, and there are more users than records. */
static void
test_concurrent_collection_neither_loses_nor_moves_counts(void **state)
{
	const int rounds = 20000;
	const pid_t pid = fork();

	static_assert(TRAFFIC_COUNTERS > TRAFFIC_SLOT_USERS, "too few users");
	if (pid == 0)
	{
		for (int i = 0; i < rounds * TRAFFIC_COUNTERS; i++)
			traffic_add(user(i % TRAFFIC_COUNTERS),
						(TrafficCounter) (i % TRAFFIC_COUNTERS), 1);
		_exit(0);
	}
	while (waitpid(pid, NULL, WNOHANG) == 0)
		traffic_collect(slot, ADDRESS);
	traffic_collect(slot, ADDRESS);
	for (int i = 0; i < TRAFFIC_COUNTERS; i++)
		assert_int_equal(row_of(true, user(i)).totals[i] +
							 row_of(false, BYTES_LITERAL(ADDRESS)).totals[i],
						 rounds);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(
			test_rates_follow_the_traffic_at_any_interval, setup, teardown),
		cmocka_unit_test_setup_teardown(
			test_a_flood_of_names_does_not_hide_a_busy_user, setup, teardown),
		cmocka_unit_test_setup_teardown(
			test_concurrent_collection_neither_loses_nor_moves_counts, setup,
			teardown),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
