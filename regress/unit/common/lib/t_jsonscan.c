/*
 * t_jsonscan.c
 *    The borders of the subset of JSON that the scanner accepts.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "lib/buf.h"
#include "lib/jsonscan.h"

static JsonObject object;

/* Scans an object with the member "a". */
static bool
scans_value(const char *value)
{
	Buf text = {0};
	bool result;

	buf_printf(&text, "{\"a\":%s}", value);
	result = jsonscan_object(buf_bytes(&text), &object);
	buf_free(&text);
	return result;
}

static void
test_members(void **state)
{
	const Bytes text =
		BYTES_LITERAL(" { \"a\" : \"x\\\"\" , \"b\":[{\"c\":1}, null] } ");

	assert_true(jsonscan_object(text, &object));
	assert_int_equal(object.n, 2);
	assert_true(bytes_equal_cstr(
		jsonscan_find(&object, BYTES_LITERAL("a"))->value, "\"x\\\"\""));
	assert_true(
		bytes_equal_cstr(jsonscan_find(&object, BYTES_LITERAL("b"))->value,
						 "[{\"c\":1}, null]"));
	assert_null(jsonscan_find(&object, BYTES_LITERAL("c")));
	/* only the final space can be left out */
	for (size_t len = 0; len < text.len - 1; len++)
		assert_false(jsonscan_object(bytes_make(text.data, len), &object));
}

static void
test_accepted_values(void **state)
{
	static const char *const values[] = {"0",
										 "-0",
										 "9223372036854775807",
										 "-9223372036854775808",
										 "true",
										 "false",
										 "null",
										 "[]",
										 "{}",
										 "\"\"",
										 "\"\\u0000\\u007F\\ud7ff\\uE000\"",
										 "\"\\\"\\\\\\/\\b\\f\\n\\r\\t\"",
										 "\"\xf4\x8f\xbf\xbf\"",
										 "{\"a\":{\"a\":1}}",
										 "[[[[[[[]]]]]]]"};

	for (size_t i = 0; i < lengthof(values); i++)
	{
		if (!scans_value(values[i]))
			fail_msg("%s is refused", values[i]);
	}
}

static void
test_refused_values(void **state)
{
	static const char *const values[] = {"",
										 "-",
										 "01",
										 "1.5",
										 "1e3",
										 "9223372036854775808",
										 "-9223372036854775809",
										 "18446744073709551617",
										 "tru",
										 "nulll",
										 "[1,]",
										 "[,1]",
										 "\"\\x\"",
										 "\"\\u12\"",
										 "\"\\ud800\\udc00\"",
										 "\"\\uDFFF\"",
										 "\"\xff\"",
										 "\"\xed\xa0\x80\"",
										 "\"\t\"",
										 "\t1",
										 "\n1",
										 "1,",
										 "1}{\"b\":1",
										 "1,\"a\":2",
										 "{\"b\":1,\"b\":2}",
										 "1,\"\\u0061\":2",
										 "[[[[[[[[]]]]]]]]",
										 "[[[[[[[{}]]]]]]]"};

	for (size_t i = 0; i < lengthof(values); i++)
	{
		if (scans_value(values[i]))
			fail_msg("%s is accepted", values[i]);
	}
}

static void
test_number_of_members(void **state)
{
	Buf members = {0};

	buf_printf(&members, "0");
	for (int n = 2; n <= JSONSCAN_MAX_MEMBERS + 1; n++)
	{
		buf_printf(&members, ",\"%d\":0", n);
		assert_int_equal(scans_value((char *) members.data),
						 n <= JSONSCAN_MAX_MEMBERS);
	}
	buf_free(&members);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_members),
		cmocka_unit_test(test_accepted_values),
		cmocka_unit_test(test_refused_values),
		cmocka_unit_test(test_number_of_members),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
