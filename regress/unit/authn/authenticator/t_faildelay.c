/*
 * t_faildelay.c
 *    The delay of failed logins follows slow hashes, but not a paused host.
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
#include "authn/authenticator/authenticator.h"
#include "authn/authenticator/hashpool.h"
#include "skip_clock.h"
#include "unit_auth.h"

static HashJob *measurements[8];
static size_t nmeasurements;

/* Replaces hashpool.c: the job waits for finish_measurements(). */
void
hashpool_submit(HashJob *job)
{
	assert_true(nmeasurements < lengthof(measurements));
	measurements[nmeasurements++] = job;
}

/* Run the submitted jobs, and return the delay of a refusal afterwards. */
static int64_t
finish_measurements(int64_t took_ms)
{
	while (nmeasurements > 0)
	{
		HashJob *job = measurements[--nmeasurements];

		assert_int_equal(faildelay_refusal_ms(0, 0, 0), -1);
		job->begun_ms = clock_monotonic_ms();
		job->took_ms = took_ms;
		faildelay_note(job);
	}
	return faildelay_refusal_ms(0, 0, 0);
}

/* Two logins, on two threads, take this long. */
static void
log_in_twice(int seconds)
{
	HashJob job = {.owner = &job,
				   .phc = "slow",
				   .begun_ms = clock_monotonic_ms(),
				   .took_ms = seconds * 1000};

	skipped_s += seconds;
	faildelay_note(&job);
	strcpy(job.phc, "slower");
	faildelay_note(&job);
}

static void
only_a_confirmed_outlier_counts(void **state)
{
	faildelay_measure();
	assert_int_equal(finish_measurements(40), 51);
	for (int i = 0; i < 2; i++)
	{
		log_in_twice(40);
		assert_int_equal(finish_measurements(40), 51);
	}
	log_in_twice(4);
	assert_string_equal(measurements[0]->phc, "slow");
	assert_string_equal(measurements[1]->phc, "slower");
	assert_int_equal(finish_measurements(4000), 5001);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(only_a_confirmed_outlier_counts),
	};

	unit_store_open();
	store_publish();
	return cmocka_run_group_tests(tests, NULL, NULL);
}
