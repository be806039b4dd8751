/*
 * t_urls.c
 *    Lists of URLs, and the form of a peer URL.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "state/membership/urls.h"

#define B(text) bytes_from_cstr(text)

static void
test_form(void **state)
{
	static const char *const malformed[] = {
		"",
		"bad",
		"a:1",
		"http://",
		"http://a",
		"http://a:",
		"http://:1",
		"ftp://a:1",
		"http://a:1/",
		"http://a:1?x",
		"http://u@a:1",
		"http://a:65536",
		"http://a:-1",
		"http://a:4294967297",
		"http://::1:1",
		"http://[]:1",
		"http://[a]:1",
		"http://[::1]",
		"http://[10.0.0.1]:1",
		"http://[fe80::1%eth0]:1",
		"http://[fe80::1%25]:1",
		"http://[fe80::1%25a/b]:1",
		"http://[%25eth0]:1",
		"http://a b:1",
		"http://a\n:1",
		"http://a:1,http://b:1",
	};
	Url url;

	for (size_t i = 0; i < lengthof(malformed); i++)
		assert_false(urls_parse_peer(B(malformed[i]), &url));
	assert_false(urls_parse_peer(BYTES_LITERAL("http://[::1\0]:1"), &url));
	assert_true(urls_parse_peer(B("https://[::1]:65535"), &url));
	assert_true(url.is_tls && !url.is_unix && url.port == 65535);
	assert_true(bytes_equal(url.host, B("::1")));
}

static void
test_normal_form(void **state)
{
	Buf list;
	Buf out;

	buf_init(&list, NULL);
	buf_init(&out, NULL);
	for (int i = 0; i <= URLS_MAX; i++)
		buf_append(&list, "http://a:1,", 11);
	assert_false(urls_normalize(buf_bytes(&list), &out));
	assert_false(urls_normalize(B(" , "), &out));
	assert_false(urls_normalize(B("http://a:1,b"), &out));
	assert_true(urls_normalize(B(" http://b:1,,http://a:1 ,http://b:1"), &out));
	assert_true(bytes_equal(buf_bytes(&out), B("http://a:1,http://b:1")));
	buf_free(&out);
	buf_free(&list);
}

static void
test_overlap(void **state)
{
	Bytes list = B("http://a:1,http://b:2");

	assert_true(urls_overlap(list, B("http://c:1,https://B:02")));
	assert_false(urls_overlap(list, B("http://a:2,http://bb:2,unix://a:1")));
	assert_false(urls_overlap(list, BYTES_EMPTY));

	list = B("http://[fd00::1]:1,http://10.0.0.1:1,http://[fe80::1%25a]:1");
	assert_true(urls_overlap(list, B("http://[FD00:0::0001]:1")));
	assert_true(urls_overlap(list, B("http://[::ffff:10.0.0.1]:1")));
	assert_true(urls_overlap(list, B("http://[fe80::01%25a]:1")));
	assert_false(
		urls_overlap(list, B("http://[fd00::10]:1,http://[::10.0.0.1]:1")));
	assert_false(
		urls_overlap(list, B("http://[fe80::1%25b]:1,http://[fe80::1]:1")));
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_form),
		cmocka_unit_test(test_normal_form),
		cmocka_unit_test(test_overlap),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
