/*
 * t_errcodes.c
 *    The rules of errlist.h, for each of its lines.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "utils/errcodes.h"

#define FOREACH_ERROR(code) \
	for (ErrCode code = ERR_NONE + 1; code < ERR_COUNT; code++)

static const char *const limit_settings[] = {
#define LIMIT(symbol, level, setting, message) setting,
#include "utils/limitlist.h"
#undef LIMIT
};

static void
expect(bool holds, ErrCode code, const char *rule)
{
	if (!holds)
		fail_msg("%s: %s", err_info(code)->symbol, rule);
}

static void
test_shared_texts(void **state)
{
	FOREACH_ERROR(code)
	{
		const ErrInfo *sent = err_info(code);
		const ErrInfo *received = err_info(err_as_received(code));

		expect(strcmp(sent->text, received->text) == 0, code,
			   "its text is not recognized");
		expect(sent->grpc_code == received->grpc_code &&
				   sent->http_status == received->http_status &&
				   strcmp(sent->sqlstate, received->sqlstate) == 0,
			   code, "the first line with its text has other codes");
		expect(received->effect == sent->effect ||
				   received->effect == EFFECT_UNKNOWN,
			   code, "a tool would be wrong about its effect");
	}
}

/* A message may quote an error, as that of ERR_PARTLY_DONE does. */
static void
test_lookup_is_exact(void **state)
{
	char text[512];

	assert_int_equal(err_from_text(""), ERR_UNKNOWN);
	assert_true(err_may_have_effect(ERR_UNKNOWN));
	FOREACH_ERROR(code)
	{
		const char *own = err_info(code)->text;

		snprintf(text, sizeof(text), "%s; but more", own);
		expect(err_from_text(text) == ERR_UNKNOWN, code, "a prefix matches");
		snprintf(text, sizeof(text), "more: %s", own);
		expect(err_from_text(text) == ERR_UNKNOWN, code, "a suffix matches");
		snprintf(text, sizeof(text), "%.*s", (int) strlen(own) - 1, own);
		expect(err_from_text(text) == ERR_UNKNOWN, code, "a part matches");
	}
}

static void
test_effects_fit_texts(void **state)
{
	FOREACH_ERROR(code)
	{
		const char *text = err_info(code)->text;

		expect((strstr(text, "was carried out") != NULL) ==
				   (err_info(code)->effect == EFFECT_APPLIED),
			   code, "text and effect disagree on whether it was carried out");
		if (strstr(text, "timed out") != NULL ||
			strstr(text, "deadline") != NULL ||
			strstr(text, "carried out") != NULL)
			expect(err_may_have_effect(err_as_received(code)), code,
				   "a tool would take it for a refusal");
	}
}

static void
test_limits_fit_texts(void **state)
{
	FOREACH_ERROR(code)
	{
		const ErrInfo *info = err_info(code);
		const char *own =
			info->limit == LIMIT_NONE ? NULL : limit_settings[info->limit];

		for (LimitId id = 0; id < LIMIT_COUNT; id++)
		{
			char named[64];

			if (limit_settings[id] == NULL)
				continue;
			snprintf(named, sizeof(named), "(%s)", limit_settings[id]);
			if (strstr(info->text, named) != NULL)
				expect(own != NULL && strcmp(own, limit_settings[id]) == 0,
					   code, "its text and its limit name different settings");
		}
	}
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_shared_texts),
		cmocka_unit_test(test_lookup_is_exact),
		cmocka_unit_test(test_effects_fit_texts),
		cmocka_unit_test(test_limits_fit_texts),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
