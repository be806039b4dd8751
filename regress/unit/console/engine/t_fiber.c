/*
 * t_fiber.c
 *    The fiber runs with the signal mask of the process.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "console/engine/fiber.h"

static void
read_mask_after_pause(void *mask)
{
	if (fiber_pause())
		sigprocmask(SIG_BLOCK, NULL, mask);
}

/* A backend unblocks the signal of its time limit after fiber_prepare(). */
static void
test_signal_mask(void **state)
{
	sigset_t mask;

	sigemptyset(&mask);
	sigaddset(&mask, SIGPROF);
	sigprocmask(SIG_BLOCK, &mask, NULL);
	assert_true(fiber_prepare());
	sigprocmask(SIG_UNBLOCK, &mask, NULL);

	assert_false(fiber_run(read_mask_after_pause, &mask, 0));
	assert_true(fiber_run(read_mask_after_pause, &mask, 0));
	assert_false(sigismember(&mask, SIGPROF));
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_signal_mask),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
