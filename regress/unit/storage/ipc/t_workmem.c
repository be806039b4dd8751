/*
 * t_workmem.c
 *    Requests for memory and their replies.  One process plays both sides.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "storage/ipc/wakeup.h"
#include "storage/ipc/workmem.h"

/* more than one word of the bitmap */
#define NSLOTS 70

static const ControlSizes sizes = {.nslots = NSLOTS};

static ProcSlot slots[NSLOTS];
static int own_slot;
static _Atomic uint64_t *memory; /* begins with the bitmap */
static int64_t kept_bytes;
static int64_t total_bytes;

/* ---- doubles of control.c and wakeup.c ---- */

ProcSlot *
control_slot(int slot)
{
	return &slots[slot];
}

ProcSlot *
control_self(void)
{
	return &slots[own_slot];
}

int
control_own_slot(void)
{
	return own_slot;
}

uint32_t
control_slots_used(void)
{
	return NSLOTS;
}

const ControlSizes *
control_sizes(void)
{
	return &sizes;
}

void
control_allow_write(void *at, size_t bytes)
{
}

void
wakeup_send(int slot)
{
}

/* ---- tests ---- */

/* As the postmaster: answer the request that was taken last. */
static void
reply(int64_t work_bytes)
{
	workmem_entry(0)->grant.work_bytes = work_bytes;
	workmem_reply(0);
}

static int
setup(void **state)
{
	memset(slots, 0, sizeof(slots));
	own_slot = 0;
	memory = calloc(1, workmem_shmem_size(&sizes));
	workmem_shmem_init(memory, &sizes);
	(void) workmem_begin(0);
	return workmem_create_fd() < 0;
}

static int
teardown(void **state)
{
	workmem_close_fd();
	free(memory);
	return 0;
}

/* The postmaster reads the request of slot 0. */
static bool
take(void)
{
	return workmem_take_request(0, &kept_bytes, &total_bytes);
}

static void
a_request_is_taken_once(void **state)
{
	assert_false(take());
	workmem_ask(10, 30, false);
	assert_true(take());
	assert_int_equal(kept_bytes, 10);
	assert_int_equal(total_bytes, 30);
	assert_false(take());
	assert_null(workmem_poll());
	reply(30);
	assert_int_equal(workmem_poll()->work_bytes, 30);
}

static void
an_earlier_grant_is_no_reply(void **state)
{
	workmem_ask(0, 30, false);
	assert_true(take());
	/* the backend gives up and asks again, while the grant is on its way */
	workmem_ask(0, 0, false);
	workmem_ask(0, 20, false);
	reply(30);
	assert_null(workmem_poll());
	assert_true(take());
	assert_int_equal(total_bytes, 20);
	assert_null(workmem_poll());
	reply(0);
	assert_int_equal(workmem_poll()->work_bytes, 0);
}

static void
absurd_sizes_are_cut(void **state)
{
	workmem_ask(SIZE_MAX / 2 + 1, SIZE_MAX, false);
	assert_true(take());
	assert_in_range(kept_bytes, 1, (UINT64_C(1) << 48) - 1);
	assert_in_range(total_bytes, 1, (UINT64_C(1) << 48) - 1);
}

static void
a_new_owner_inherits_nothing(void **state)
{
	const WorkMemGrant *grant = &workmem_entry(0)->grant;

	reply(30);
	workmem_entry(0)->account.key = 1;
	(void) workmem_begin(0);
	assert_int_equal(grant->work_bytes, 0);
	assert_int_equal(workmem_entry(0)->account.key, 0);
}

static void
each_notification_is_seen_once(void **state)
{
	static const int notifiers[] = {0, 5, 63, 64, NSLOTS - 1};
	int slot = -1;

	for (size_t i = 0; i < lengthof(notifiers); i++)
	{
		own_slot = notifiers[i];
		workmem_notify();
	}
	for (size_t i = 0; i < lengthof(notifiers); i++)
		assert_int_equal(slot = workmem_next_notified(slot + 1), notifiers[i]);
	assert_int_equal(workmem_next_notified(0), -1);
}

static void
forged_notifications_name_no_slot_beyond_the_last(void **state)
{
	int n = 0;

	memory[0] = memory[1] = UINT64_MAX;
	for (int slot = -1; (slot = workmem_next_notified(slot + 1)) >= 0;)
		assert_int_equal(slot, n++);
	assert_int_equal(n, NSLOTS);
	assert_int_equal(workmem_next_notified(0), -1);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int
main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(a_request_is_taken_once),
		TEST(an_earlier_grant_is_no_reply),
		TEST(absurd_sizes_are_cut),
		TEST(a_new_owner_inherits_nothing),
		TEST(each_notification_is_seen_once),
		TEST(forged_notifications_name_no_slot_beyond_the_last),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
