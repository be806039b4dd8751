/*
 * t_jsontext.c
 *    Jansson reads back every code point and random bytes, in every mode.
 */
#include "server.h"

/* libraries */
#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>
#include <jansson.h>

/* lib and utils */
#include "lib/jsontext.h"
#include "lib/utf8.h"

/* Parse a JSON string, which must be valid.  The caller owns the result. */
static json_t *
parse(const Buf *text)
{
	json_t *string = json_loadb((const char *) text->data, text->len,
								JSON_DECODE_ANY | JSON_ALLOW_NUL, NULL);

	assert_true(json_is_string(string));
	return string;
}

/* The contents of a parsed string. */
static Bytes
contents(const json_t *string)
{
	return bytes_make(json_string_value(string), json_string_length(string));
}

/* Each mode must encode `expected`, and contain only what it promises. */
static void
check(Bytes input, Bytes expected)
{
	for (JsonEscape mode = 0; mode <= JSON_ESCAPE_NON_ASCII; mode++)
	{
		Buf out = {0};
		json_t *string;
		size_t n;

		jsontext_put_string_as(&out, input, mode);
		string = parse(&out);
		assert_true(bytes_equal(contents(string), expected));
		for (size_t i = 0; i < out.len; i += n)
		{
			n = utf8_sequence(out.data + i, out.len - i);
			assert_true(out.data[i] != 0x7f);
			assert_true(mode != JSON_ESCAPE_NON_ASCII || n == 1);
			assert_true(mode == JSON_ESCAPE_MINIMAL ||
						utf8_control(out.data + i, n) == 0);
		}
		json_decref(string);
		buf_free(&out);
	}
}

/* Jansson also produces the UTF-8, from escapes. */
static void
test_every_code_point(void **state UNUSED)
{
	Buf text = {0};
	json_t *all;

	buf_put_u8(&text, '"');
	for (uint32_t unit = 0; unit <= 0xffff; unit++)
	{
		if (unit < 0xd800 || unit > 0xdfff)
			buf_printf(&text, "\\u%04x", unit);
		else if (unit < 0xdc00)
			for (uint32_t low = 0xdc00; low <= 0xdfff; low++)
				buf_printf(&text, "\\u%04x\\u%04x", unit, low);
	}
	buf_put_u8(&text, '"');
	all = parse(&text);
	check(contents(all), contents(all));
	json_decref(all);
	buf_free(&text);
}

/* Append the character at p as Jansson sees it, and return its length. */
static size_t
expect_character(Buf *expected, const char *p, size_t left)
{
	for (size_t n = 1; n <= size_min(left, 4); n++)
	{
		json_t *valid = json_stringn(p, n);

		if (valid == NULL)
			continue;
		json_decref(valid);
		buf_append(expected, p, n);
		return n;
	}
	buf_printf(expected, "\xef\xbf\xbd");
	return 1;
}

/* The bytes lie at the boundaries of the syntax of JSON and UTF-8. */
static void
test_random_bytes(void **state UNUSED)
{
	static const char edges[] =
		"\"\\u\n\x1f \x7f\x80\x8f\x90\x9f\xa0\xae\xbf"
		"\xc0\xc1\xc2\xdf\xe0\xe2\xed\xef\xf0\xf4\xf5\xff";
	unsigned int seed = 1;

	for (size_t round = 0; round < 20000; round++)
	{
		char input[16];
		size_t len = round % sizeof(input);
		Buf expected = {0};

		for (size_t i = 0; i < sizeof(input); i++)
			input[i] = edges[(size_t) rand_r(&seed) % sizeof(edges)];
		for (size_t i = 0; i < len;)
			i += expect_character(&expected, input + i, len - i);
		check(bytes_make(input, len), buf_bytes(&expected));
		buf_free(&expected);
	}
}

/* The gateway and the audit log use this spelling. */
static void
test_minimal_spelling(void **state UNUSED)
{
	Buf out = {0};

	jsontext_put_string(&out, BYTES_LITERAL("<&>/\n\r\t\b\x7f\xc2\x9b\xff"));
	assert_true(bytes_equal_cstr(
		buf_bytes(&out),
		"\"<&>/\\n\\r\\t\\u0008\\u007f\xc2\x9b\xef\xbf\xbd\""));
	buf_free(&out);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_every_code_point),
		cmocka_unit_test(test_random_bytes),
		cmocka_unit_test(test_minimal_spelling),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
