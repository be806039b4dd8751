/*
 * t_watchdog.c
 *    A raft worker that stands still is noticed, and replaced only if a new one
 *    would help; a pause of the whole machine is not held against the worker.
 */
#include "server.h"

/* libraries */
#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

/* this layer and below */
#include "postmaster/watchdog.h"

#define TIMEOUT_MS 60000

typedef struct Scene
{
	Watchdog watch;
	WorkerProgress progress;
	int64_t now_ms;
	int64_t timeout_ms;
} Scene;

/* so much time, with a look each second; the first event, and when it came */
static StallEvent
pass(Scene *s, int64_t ms, bool has_turns, int64_t *after_ms)
{
	for (int64_t at = STALL_CHECK_MS; at <= ms; at += STALL_CHECK_MS)
	{
		StallEvent event;

		s->now_ms += STALL_CHECK_MS;
		s->progress.consensus_iterations += has_turns;
		event =
			watchdog_check(&s->watch, &s->progress, s->now_ms, s->timeout_ms);
		if (event != STALL_NONE)
		{
			if (after_ms != NULL)
				*after_ms = at;
			return event;
		}
	}
	return STALL_NONE;
}

static Scene
begin(void)
{
	Scene s = {.now_ms = 5000000, .timeout_ms = TIMEOUT_MS};

	assert_int_equal(pass(&s, 3000, true, NULL), STALL_NONE);
	return s;
}

static void
test_stopped(void **state)
{
	Scene s = begin();
	int64_t after_ms = 0;

	assert_int_equal(pass(&s, 100000, false, &after_ms), STALL_STOPPED);
	assert_int_equal(after_ms, STALL_MS);
	assert_int_equal(pass(&s, 100000, false, &after_ms), STALL_END_WORKER);
	assert_int_equal(after_ms, TIMEOUT_MS - STALL_MS);
	/* SIGKILL has no effect on a process that waits in the kernel */
	assert_int_equal(pass(&s, 100000, false, &after_ms), STALL_WORKER_STAYS);
	assert_int_equal(pass(&s, 1000000, false, NULL), STALL_NONE);
}

static void
test_goes_on(void **state)
{
	Scene s = begin();

	assert_int_equal(pass(&s, STALL_MS - 1000, false, NULL), STALL_NONE);
	assert_int_equal(pass(&s, 100000, true, NULL), STALL_NONE);
	assert_int_equal(pass(&s, STALL_MS, false, NULL), STALL_STOPPED);
	assert_int_equal(pass(&s, 1000, true, NULL), STALL_OVER);
	assert_int_equal(pass(&s, 100000, true, NULL), STALL_NONE);
	/* never, and a timeout that is shorter than the time to notice */
	s.timeout_ms = 0;
	assert_int_equal(pass(&s, STALL_MS, false, NULL), STALL_STOPPED);
	assert_int_equal(pass(&s, 10 * TIMEOUT_MS, false, NULL), STALL_NONE);
	assert_int_equal(pass(&s, 1000, true, NULL), STALL_OVER);
	s.timeout_ms = 1;
	assert_int_equal(pass(&s, STALL_MS - 1000, false, NULL), STALL_NONE);
	assert_int_equal(pass(&s, 1000, false, NULL), STALL_STOPPED);
	assert_int_equal(pass(&s, 1000, false, NULL), STALL_END_WORKER);
}

static void
test_disk(void **state)
{
	Scene s = begin();

	s.progress.log_writes = 7;
	assert_int_equal(pass(&s, STALL_MS + 1000, true, NULL), STALL_DISK);
	/* a new worker would wait for the same disk */
	assert_int_equal(pass(&s, 10 * TIMEOUT_MS, true, NULL), STALL_NONE);
	s.progress.log_writes++;
	assert_int_equal(pass(&s, 1000, true, NULL), STALL_OVER);
	s.progress.table_waits = 1;
	assert_int_equal(pass(&s, STALL_MS + 1000, true, NULL), STALL_DISK);
	s.progress.table_waits++;
	assert_int_equal(pass(&s, 1000, true, NULL), STALL_OVER);
	/* slow, but each write comes to its end */
	for (int i = 0; i < 100; i++)
	{
		s.progress.log_writes += 2;
		assert_int_equal(pass(&s, STALL_MS - 1000, true, NULL), STALL_NONE);
	}
}

/* the server or its machine was stopped for an hour */
static void
test_pause_of_all(void **state)
{
	Scene s = begin();

	for (int i = 0; i < 10; i++)
	{
		s.now_ms += 3600000;
		assert_int_equal(
			watchdog_check(&s.watch, &s.progress, s.now_ms, TIMEOUT_MS),
			STALL_NONE);
		assert_int_equal(pass(&s, 1000, true, NULL), STALL_NONE);
	}
}

/* the postmaster looks whenever it is awake */
static void
test_many_looks(void **state)
{
	Scene s = begin();

	for (int i = 0; i < 100000; i++)
		assert_int_equal(
			watchdog_check(&s.watch, &s.progress, s.now_ms, TIMEOUT_MS),
			STALL_NONE);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_stopped),	   cmocka_unit_test(test_goes_on),
		cmocka_unit_test(test_disk),	   cmocka_unit_test(test_pause_of_all),
		cmocka_unit_test(test_many_looks),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
