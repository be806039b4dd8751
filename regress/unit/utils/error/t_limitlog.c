/*
 * t_limitlog.c
 *    Which addresses share their lines of the log, and how they are reported.
 */
#include "server.h"

/* libraries */
#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

/* lib and utils */
#include "utils/limitlog.h"

#include "log_capture.h"

#define LINES_PER_CAUSE 10

static LimitLogState state;

/* What limitlog_flush() logs. */
static const char *
flushed(void)
{
	static char text[32768];

	log_capture_begin();
	limitlog_flush();
	return log_capture_end(text, sizeof(text));
}

static void
test_addresses(void **unused)
{
	static const struct
	{
		const char *first, *same, *other, *shown;
	} cases[] = {
		{"192.0.2.7:1", "192.0.2.7", "192.0.2.8:1", "from 192.0.2.7 were"},
		{"[::ffff:192.0.2.7]:1", "192.0.2.7:2", "::ffff:192.0.2.8",
		 "from 192.0.2.7 were"},
		{"[2001:db8:1:2::1]:1", "2001:db8:1:2:3:4:5:6", "[2001:db8:1:3::1]:1",
		 "from 2001:db8:1:2::/64 were"},
		{"[::1]:1", "::1", "unix", "from ::1 were"},
		{"unix", NULL, "0.0.0.0", "from other addresses were"},
	};

	limitlog_attach(&state);
	for (size_t i = 0; i < lengthof(cases); i++)
	{
		for (int n = 0; n < LINES_PER_CAUSE; n++)
			assert_true(limitlog_admit(LOG_LEVEL_INFO, cases[i].first, "a"));
		assert_false(limitlog_admit(LOG_LEVEL_INFO, cases[i].same, "a"));
		assert_true(limitlog_admit(LOG_LEVEL_INFO, cases[i].other, "a"));
		assert_non_null(strstr(flushed(), cases[i].shown));
	}
}

static void
test_lines_below_the_level_take_no_room(void **unused)
{
	limitlog_attach(&state);
	for (int n = 0; n < 100; n++)
		assert_false(limitlog_admit(LOG_LEVEL_DEBUG, "192.0.2.7", "a"));
	assert_true(limitlog_admit(LOG_LEVEL_INFO, "192.0.2.7", "a"));
	assert_string_equal(flushed(), "");
}

static void
test_a_flush_repairs_a_forged_state(void **unused)
{
	limitlog_attach(&state);
	memset(&state, 0xff, sizeof(state));
	assert_false(limitlog_admit(LOG_LEVEL_INFO, "192.0.2.7", "a"));
	assert_non_null(strstr(flushed(), "from ffff:ffff:ffff:ffff::/64 were"));
	assert_true(limitlog_admit(LOG_LEVEL_INFO, "192.0.2.7", "a"));
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_addresses),
		cmocka_unit_test(test_lines_below_the_level_take_no_room),
		cmocka_unit_test(test_a_flush_repairs_a_forged_state),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
