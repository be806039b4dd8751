/*
 * t_waitset.c
 *    A set of descriptors: who is ready, which events count, and signals.
 */
#include "server.h"

/* system */
#include <unistd.h>

/* libraries */
#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

/* lib and utils */
#include "lib/waitset.h"
#include "utils/clock.h"

static void
test_events(void **state UNUSED)
{
	int set = waitset_open();
	int ready[WAITSET_READY];
	int a[2];
	int b[2];

	assert_int_equal(pipe(a), 0);
	assert_int_equal(pipe(b), 0);
	waitset_watch(set, a[0], EPOLLIN);
	waitset_watch(set, b[0], EPOLLIN);
	assert_int_equal(waitset_wait(set, 0, ready), 0);
	assert_int_equal(write(b[1], "x", 1), 1);
	assert_int_equal(waitset_wait(set, -1, ready), 1);
	assert_int_equal(ready[0], b[0]);

	/* not asked for any more, and asked for again */
	waitset_watch(set, b[0], 0);
	assert_int_equal(waitset_wait(set, 10, ready), 0);
	waitset_watch(set, b[0], EPOLLIN);
	assert_int_equal(waitset_wait(set, INT64_MAX, ready), 1);

	/* the end of the other side comes unasked */
	waitset_watch(set, a[0], 0);
	waitset_watch(set, b[0], 0);
	close(a[1]);
	assert_int_equal(waitset_wait(set, -1, ready), 1);
	assert_int_equal(ready[0], a[0]);
	close(a[0]);
	close(b[0]);
	close(b[1]);
	close(set);
}

static void
test_signals(void **state UNUSED)
{
	int set = waitset_open();
	int ready[WAITSET_READY];
	sigset_t signals;
	int fd;

	sigemptyset(&signals);
	sigaddset(&signals, SIGUSR1);
	sigprocmask(SIG_BLOCK, &signals, NULL);
	fd = waitset_watch_signals(set, &signals);
	assert_int_equal(waitset_wait(set, 0, ready), 0);
	raise(SIGUSR1);
	assert_int_equal(waitset_wait(set, -1, ready), 1);
	assert_int_equal(ready[0], fd);
	close(fd);
	close(set);
}

/* Returns how many sleeps it took. */
static int
sleep_until(int set, WaitTimer *timer, int64_t until_ms)
{
	int ready[WAITSET_READY];
	int n = 0;

	for (; clock_coarse_ms() < until_ms; n++)
		(void) waitset_wait_until(set, timer, until_ms, ready);
	return n;
}

static void
test_timer(void **state UNUSED)
{
	int set = waitset_open();
	WaitTimer timer = waitset_add_timer(set);
	int64_t late_ms = clock_coarse_ms() + 3600 * 1000;
	int ready[WAITSET_READY];
	int busy[2];

	alarm(60); /* a lost timeout would hang the test */
	assert_int_equal(pipe(busy), 0);
	waitset_watch(set, busy[1], EPOLLOUT);
	assert_int_equal(waitset_wait_until(set, &timer, late_ms, ready), 1);
	/* a later time, or none, leaves the timer alone */
	assert_int_equal(waitset_wait_until(set, &timer, late_ms + 1, ready), 1);
	assert_int_equal(waitset_wait_until(set, &timer, -1, ready), 1);
	assert_int_equal(timer.due_ms, late_ms);

	/* an earlier time counts, also after the timer has expired once */
	waitset_forget(set, busy[1]);
	assert_int_equal(waitset_wait_until(set, &timer, 0, ready), 0);
	for (int i = 0; i < 3; i++)
		assert_in_range(sleep_until(set, &timer, clock_coarse_ms() + 30), 0,
						100);
	assert_int_equal(waitset_wait(set, 0, ready), 0);
	alarm(0);
	close(busy[0]);
	close(busy[1]);
	close(timer.fd);
	close(set);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_events),
		cmocka_unit_test(test_signals),
		cmocka_unit_test(test_timer),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
