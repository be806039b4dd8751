/*
 * t_label.c
 *    What remains of hostile text in a label.
 */
#include "server.h"

/* this layer and below */
#include "common/label.h"

/* what the tests share */
#include "unit_auth.h"

#define BAD "\xef\xbf\xbd"

static void
assert_label(Bytes text, Bytes expected)
{
	const Label label = label_make(text);

	assert_true(bytes_equal(label_bytes(&label), expected));
}

static void
test_text_is_cleaned(void **state)
{
	assert_label(B(""), B(""));
	assert_label(B("Zo\xc3\xab <z@x>"), B("Zo\xc3\xab <z@x>"));
	assert_label(B("a\0\n\x1b\x7f\xc2\x9b"), B("a" BAD BAD BAD BAD BAD));
	assert_label(B("\xff\xc0\x80z\xe2\x82"), B(BAD BAD BAD "z" BAD BAD));
	assert_label(B("x\xe2\x80\xa8y"), B("x" BAD "y"));
	/* a right-to-left override and its end, and a space of no width */
	assert_label(B("\xe2\x80\xaex\xe2\x80\xac\xe2\x80\x8by"), B("xy"));
	assert_label(B("  x \xc2\xa0 y "), B("x y"));
}

static void
test_a_long_text_is_cut_between_characters(void **state)
{
	const Bytes tail = B(" \xf0\x9f\x98\x80");
	uint8_t text[LABEL_MAX_BYTES + 8];

	for (size_t n = LABEL_MAX_BYTES - 6; n <= LABEL_MAX_BYTES; n++)
	{
		const size_t whole = n + tail.len;

		memset(text, 'x', n);
		memcpy(text + n, tail.data, tail.len);
		assert_label(bytes_make(text, whole),
					 bytes_make(text, whole <= LABEL_MAX_BYTES ? whole : n));
	}
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_text_is_cleaned),
		cmocka_unit_test(test_a_long_text_is_cut_between_characters),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
