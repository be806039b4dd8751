/*
 * t_oom.c
 *    Which connections are closed for a request that has waited for memory
 *    while others were served.
 */
#include "server.h"

/* libraries */
#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

/* lib and utils */
#include "utils/budget.h"
#include "utils/clock.h"

/* this layer and below */
#include "postmaster/admission/admission.h"
#include "postmaster/oom.h"
#include "postmaster/pmchild.h"
#include "storage/cow/store.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"
#include "storage/ipc/workmem.h"
#include "subsystem_doubles.h"
#include "unit_auth.h"

#define NSLOTS 32
#define RESERVE_MIB 8
#define ANONYMOUS 0
#define ANN 1
#define BOB 2

static const ControlSizes sizes = {
	.nslots = NSLOTS, .auxiliary_slots = 1, .max_request_bytes = 1024};
static Child children[NSLOTS];
static time_t now_s;

/* ---- doubles for the clock, the raft worker and the postmaster ---- */

int
clock_gettime(clockid_t clock, struct timespec *now)
{
	*now = (struct timespec) {.tv_sec = now_s};
	return 0;
}

RaftStatus *
raftstatus_get(void)
{
	static RaftStatus status;

	return &status;
}

Child *
pmchild_find_client(int slot)
{
	return children[slot].kind == CHILD_NONE ? NULL : &children[slot];
}

void
pmchild_signal_process(pid_t pid, int signo)
{
}

pid_t
pmchild_kill_once(int slot)
{
	return 0;
}

bool
admission_has_identity(int slot)
{
	return control_slot(slot)->counted_user != ANONYMOUS;
}

/* ---- the tests ---- */

/* Begin without connections, long after the previous test. */
static int
setup(void **state)
{
	memset(children, 0, sizeof(children));
	now_s += 60;
	server_budget.pool_bytes = 1024 * BUDGET_MIB;
	server_budget.request_bytes = RESERVE_MIB * BUDGET_MIB;
	unit_store_open();
	store_status()->auth_enabled = true;
	return control_create(&sizes, double_subsystems) ? 0 : -1;
}

static int
teardown(void **state)
{
	control_destroy();
	unit_store_close();
	return 0;
}

/*
 * Add n connections that each hold this much, and have just been served.
 * Returns the claim of the last one.
 */
static WorkMemClaim *
connect_clients(uint64_t user, int n, uint32_t claimed_mib)
{
	WorkMemClaim *claim = NULL;

	while (n-- > 0)
	{
		const int slot = control_claim_slot();

		children[slot] = (Child) {.kind = CHILD_BACKEND, .slot = slot};
		control_slot(slot)->counted_user = user;
		claim = &control_slot(slot)->work_mem;
		claim->claimed_kb = claimed_mib * 1024;
		claim->served_ms = clock_monotonic_ms();
	}
	return claim;
}

/* Add a connection that has waited 5 s for this much memory. */
static void
connect_waiter(uint64_t user, uint32_t wanted_mib)
{
	WorkMemClaim *claim = connect_clients(user, 1, 0);

	claim->served_ms = 0;
	claim->wanted_kb = wanted_mib * 1024;
	claim->waiting_since_ms = clock_monotonic_ms() - 5000;
}

/* Ann waits for more memory than is free.  Let the postmaster look. */
static void
overtake_ann(uint32_t wanted_mib)
{
	connect_waiter(ANN, wanted_mib);
	server_budget.pool_bytes -=
		(size_t) workmem_free_bytes() - (wanted_mib - 1) * BUDGET_MIB;
	oom_evict();
}

static int
count_closed(uint64_t user)
{
	int n = 0;

	for (int slot = 0; slot < NSLOTS; slot++)
		n += children[slot].closed_ms != 0 &&
			 control_slot(slot)->counted_user == user;
	return n;
}

/* The others may be probes, or Ann's own before their tokens are checked. */
static void
test_waiting_behind_own_requests(void **state)
{
	connect_clients(ANN, 10, 3);
	connect_clients(ANONYMOUS, 5, 1);
	overtake_ann(3);
	assert_int_equal(count_closed(ANONYMOUS), 0);
	assert_int_equal(count_closed(ANN), 0);
}

static void
test_waiting_behind_another_user(void **state)
{
	connect_clients(BOB, 10, 3);
	connect_clients(ANONYMOUS, 2, 0);
	overtake_ann(3);
	assert_int_equal(count_closed(ANONYMOUS), 2);
	assert_true(count_closed(BOB) > 0);
}

/* They weigh a little more than Ann, and much less than she would. */
static void
test_waiting_behind_anonymous_clients(void **state)
{
	connect_clients(BOB, 2, 0);
	connect_clients(ANN, 1, 3);
	connect_clients(ANONYMOUS, 20, 0);
	overtake_ann(3);
	assert_true(count_closed(ANONYMOUS) > 0);
	assert_int_equal(count_closed(BOB), 0);
}

static void
test_idle_connections_are_no_queue(void **state)
{
	connect_clients(ANN, 10, 0);
	connect_clients(ANONYMOUS, 5, 0);
	overtake_ann(3);
	assert_int_equal(count_closed(ANONYMOUS), 5);
}

static void
test_own_queue_stands_still(void **state)
{
	connect_clients(ANN, 1, 6)->served_ms = 0;
	connect_clients(BOB, 1, 0);
	connect_clients(ANONYMOUS, 5, 0);
	overtake_ann(3);
	assert_int_equal(count_closed(ANONYMOUS), 5);
}

/* Bob would hold less than Ann, but only waits behind his own requests. */
static void
test_two_waiters(void **state)
{
	connect_clients(BOB, 2, 2);
	connect_waiter(BOB, 1);
	connect_clients(ANONYMOUS, 5, 0);
	overtake_ann(RESERVE_MIB - 1);
	assert_int_equal(count_closed(ANONYMOUS), 5);
}

static void
test_nobody_is_served(void **state)
{
	connect_clients(ANN, 10, 3);
	connect_clients(ANONYMOUS, 1, 0);
	overtake_ann(3);
	now_s += 3;
	oom_evict();
	assert_int_equal(count_closed(ANONYMOUS), 1);
}

/* workmem_can_fit() counts on their memory. */
static void
test_large_request_displaces_anonymous_clients(void **state)
{
	connect_clients(ANN, 10, 3);
	connect_clients(ANONYMOUS, 5, 0);
	overtake_ann(2 * RESERVE_MIB);
	assert_true(count_closed(ANONYMOUS) > 0);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_waiting_behind_own_requests, setup,
										teardown),
		cmocka_unit_test_setup_teardown(test_waiting_behind_another_user, setup,
										teardown),
		cmocka_unit_test_setup_teardown(test_waiting_behind_anonymous_clients,
										setup, teardown),
		cmocka_unit_test_setup_teardown(test_idle_connections_are_no_queue,
										setup, teardown),
		cmocka_unit_test_setup_teardown(test_own_queue_stands_still, setup,
										teardown),
		cmocka_unit_test_setup_teardown(test_two_waiters, setup, teardown),
		cmocka_unit_test_setup_teardown(test_nobody_is_served, setup, teardown),
		cmocka_unit_test_setup_teardown(
			test_large_request_displaces_anonymous_clients, setup, teardown),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
