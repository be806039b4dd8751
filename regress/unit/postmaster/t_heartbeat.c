/*
 * t_heartbeat.c
 *    What a missing heartbeat costs a process that is blocked, busy or starved.
 */
#include "server.h"

/* system */
#include <pthread.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

/* libraries */
#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

/* this layer and below */
#include "postmaster/heartbeat.h"
#include "postmaster/watchdog.h"

/* Use the CPU for ever. */
static void *
spin(void *unused)
{
	for (;;)
		continue;
	return NULL;
}

/* Start a child whose main thread sleeps. */
static pid_t
start_child(bool has_busy_thread)
{
	pthread_t thread;
	pid_t pid = fork();

	assert_true(pid >= 0);
	if (pid > 0)
		return pid;
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	prctl(PR_SET_NAME, "a) R (b");
	if (has_busy_thread)
		pthread_create(&thread, NULL, spin, NULL);
	for (;;)
		pause();
}

/* Wait for the state, and fail after a minute. */
static void
expect_state(pid_t pid, RunState state)
{
	for (int ms = 0; heartbeat_run_state(pid) != state; ms++)
	{
		assert_true(ms < 60000);
		usleep(1000);
	}
}

/* A process is blocked only if none of its threads can run. */
static void
test_states(void **state)
{
	pid_t sleeping = start_child(false);
	pid_t busy = start_child(true);

	expect_state(sleeping, RUN_BLOCKED);
	while (heartbeat_cpu_ms(busy) < 50)
		usleep(1000);
	expect_state(busy, RUN_RUNNABLE);
	kill(busy, SIGSTOP);
	expect_state(busy, RUN_BLOCKED);
	kill(busy, SIGKILL);
	kill(sleeping, SIGKILL);
	while (wait(NULL) > 0)
		continue;
	expect_state(busy, RUN_UNKNOWN);
}

/* Waiting for a CPU is free, and many busy threads count like one. */
static void
test_lost_time(void **state)
{
	const int64_t slow_ms = STALL_CHECK_MS / HEARTBEAT_OVERLOAD_FACTOR;

	assert_int_equal(heartbeat_lost_ms(RUN_BLOCKED, 0), STALL_CHECK_MS);
	assert_int_equal(heartbeat_lost_ms(RUN_UNKNOWN, 0), slow_ms);
	assert_int_equal(heartbeat_lost_ms(RUN_RUNNABLE, 0), 0);
	assert_int_equal(heartbeat_lost_ms(RUN_RUNNABLE, -5000), 0);
	assert_int_equal(heartbeat_lost_ms(RUN_RUNNABLE, STALL_CHECK_MS / 2),
					 slow_ms / 2);
	assert_int_equal(heartbeat_lost_ms(RUN_RUNNABLE, 64 * STALL_CHECK_MS),
					 slow_ms);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_states),
		cmocka_unit_test(test_lost_time),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
