/*
 * t_wakeup.c
 *	  Waking many slots at once, and eventfds that a backend has filled.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>
#include <sys/eventfd.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "storage/ipc/control.h"
#include "storage/ipc/ring.h"
#include "storage/ipc/wakeup.h"
#include "subsystem_doubles.h"

#define FULL_COUNTER (UINT64_MAX - 1)

static const ControlSizes sizes = {.nslots = WAKEUP_BATCH,.max_request_bytes = 1024};

static int
setup(void **state)
{
	return control_create(&sizes, double_subsystems) && ring_create_fds() ? 0 : -1;
}

static uint64_t
take_wakeups(int slot)
{
	eventfd_t	count;

	return eventfd_read(wakeup_fd(slot), &count) == 0 ? count : 0;
}

/* How often this process has called write(); -1 if the kernel does not count. */
static long
count_writes(void)
{
	FILE	   *file = fopen("/proc/self/io", "r");
	long		n = -1;

	if (file != NULL)
	{
		assert_int_equal(fscanf(file, "rchar: %*d wchar: %*d syscr: %*d syscw: %ld", &n), 1);
		fclose(file);
	}
	return n;
}

/* Each batch must wake its slots once, and no other slot. */
static void
wake_batches_from(int smallest)
{
	int			slots[WAKEUP_BATCH];

	for (int i = 0; i < WAKEUP_BATCH; i++)
		slots[i] = WAKEUP_BATCH - 1 - i;
	for (int n = smallest; n <= WAKEUP_BATCH; n++)
	{
		wakeup_send_many(slots, (uint32_t) n);
		for (int i = 0; i < WAKEUP_BATCH; i++)
			assert_int_equal(take_wakeups(slots[i]), i < n);
	}
}

static void
test_without_a_context(void **state)
{
	wake_batches_from(0);
}

static void
test_batches_need_no_write(void **state)
{
	long		before = count_writes();

	if (before < 0 || !wakeup_prepare_batches())
		skip();
	/* requests for a full counter must not stay in the context and fill it */
	assert_int_equal(eventfd_write(wakeup_fd(0), FULL_COUNTER), 0);
	for (int i = 0; i < 5000; i++)
		wakeup_send_many((int[]) {0, 1, 0}, 3);
	assert_int_equal(take_wakeups(1), 5000);
	wakeup_clear(0);
	wake_batches_from(3);
	assert_int_equal(count_writes(), before + 1);
}

static void
test_next_owner_can_be_woken(void **state)
{
	int			slot = control_claim_slot();

	assert_int_equal(eventfd_write(wakeup_fd(slot), FULL_COUNTER), 0);
	control_reap_slot(slot);
	wakeup_send(slot);
	assert_int_equal(take_wakeups(slot), 1);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_without_a_context),
		cmocka_unit_test(test_batches_need_no_write),
		cmocka_unit_test(test_next_owner_can_be_woken),
	};

	return cmocka_run_group_tests(tests, setup, NULL);
}
