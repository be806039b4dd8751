/*
 * t_authmsg.c
 *	  Inquiries and verdicts as bytes; what a broken backend could send.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "authn/authmsg.h"

static void
test_inquiry(void **state)
{
	Inquiry		inquiry = {INQUIRY_LOGIN, BYTES_LITERAL("al\0ice"),
	BYTES_LITERAL("secret"), 5};
	Inquiry		got;
	Buf			text;

	buf_init(&text, NULL);
	inquiry_encode(&inquiry, &text);
	assert_true(inquiry_decode(buf_bytes(&text), &got));
	assert_int_equal(got.kind, INQUIRY_LOGIN);
	assert_int_equal(got.place, 5);
	assert_true(bytes_equal(got.user, inquiry.user));
	assert_true(bytes_equal(got.secret, inquiry.secret));
	/* cut anywhere, or with something behind it */
	for (size_t len = 0; len < text.len; len++)
		assert_false(inquiry_decode(bytes_make(text.data, len), &got));
	buf_put_u8(&text, 0);
	assert_false(inquiry_decode(buf_bytes(&text), &got));
	/* kinds that do not exist */
	text.len--;
	for (int kind = 0; kind < 256; kind++)
	{
		text.data[0] = (uint8_t) kind;
		assert_int_equal(inquiry_decode(buf_bytes(&text), &got),
						 kind >= INQUIRY_LOGIN && kind <= INQUIRY_CONNECTION_USER);
	}
	/* a place that does not exist */
	text.data[0] = INQUIRY_TOKEN;
	text.data[1] = 32;
	assert_false(inquiry_decode(buf_bytes(&text), &got));
	buf_free(&text);
}

static void
test_verdict(void **state)
{
	Verdict		verdict = {
		ERR_TIMEOUT, BYTES_LITERAL("text"), 1,
		{IDENTITY_GRANT, BYTES_LITERAL("alice"), 2, BYTES_LITERAL("\1\0\0\0r"), BYTES_EMPTY, 3}, 4, true, 0};
	Verdict		got;
	Buf			text;

	buf_init(&text, NULL);
	verdict_encode(&verdict, &text);
	assert_true(verdict_decode(buf_bytes(&text), &got));
	assert_int_equal(got.error, ERR_TIMEOUT);
	assert_true(bytes_equal(got.text, verdict.text));
	assert_int_equal(got.revision, 1);
	assert_int_equal(got.identity.kind, IDENTITY_GRANT);
	assert_int_equal(got.identity.cred_rev, 2);
	assert_true(bytes_equal(got.identity.user, verdict.identity.user));
	assert_true(bytes_equal(got.identity.roles, verdict.identity.roles));
	assert_int_equal(got.identity.login_index, 3);
	assert_int_equal(got.good_ms, 4);
	assert_true(got.is_revocable);
	for (size_t len = 0; len < text.len; len++)
		assert_false(verdict_decode(bytes_make(text.data, len), &got));
	/* an error that does not exist */
	text.data[0] = text.data[1] = 0xff;
	assert_false(verdict_decode(buf_bytes(&text), &got));
	buf_free(&text);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_inquiry),
		cmocka_unit_test(test_verdict),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
