/*
 * t_authmsg.c
 *    Requests and replies as bytes; what a broken backend could send.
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
test_authreq(void **state)
{
	AuthRequest authreq = {AUTHREQ_LOGIN, BYTES_LITERAL("al\0ice"),
						   BYTES_LITERAL("secret"), 5, 0};
	AuthRequest got;
	Buf text;

	buf_init(&text, NULL);
	authmsg_encode_request(&authreq, &text);
	assert_true(authmsg_decode_request(buf_bytes(&text), &got));
	assert_int_equal(got.kind, AUTHREQ_LOGIN);
	assert_int_equal(got.token_slot, 5);
	assert_true(bytes_equal(got.user, authreq.user));
	assert_true(bytes_equal(got.secret, authreq.secret));
	/* cut anywhere, or with something behind it */
	for (size_t len = 0; len < text.len; len++)
		assert_false(authmsg_decode_request(bytes_make(text.data, len), &got));
	buf_put_u8(&text, 0);
	assert_false(authmsg_decode_request(buf_bytes(&text), &got));
	/* kinds that do not exist */
	text.len--;
	for (int kind = 0; kind < 256; kind++)
	{
		text.data[0] = (uint8_t) kind;
		assert_int_equal(authmsg_decode_request(buf_bytes(&text), &got),
						 kind >= AUTHREQ_LOGIN && kind <= AUTHREQ_FILE_KEY);
	}
	/* a token slot that does not exist */
	text.data[0] = AUTHREQ_TOKEN;
	text.data[1] = 32;
	assert_false(authmsg_decode_request(buf_bytes(&text), &got));
	buf_free(&text);
}

static void
test_reply(void **state)
{
	AuthReply reply = {ERR_TIMEOUT,
					   BYTES_LITERAL("text"),
					   1,
					   {IDENTITY_MODULE, BYTES_LITERAL("alice"), 2,
						BYTES_LITERAL("\1\0\0\0r"), BYTES_EMPTY, 3},
					   4,
					   true,
					   0};
	AuthReply got;
	Buf text;

	buf_init(&text, NULL);
	authmsg_encode_reply(&reply, &text);
	assert_true(authmsg_decode_reply(buf_bytes(&text), &got));
	assert_int_equal(got.error, ERR_TIMEOUT);
	assert_true(bytes_equal(got.text, reply.text));
	assert_int_equal(got.revision, 1);
	assert_int_equal(got.identity.kind, IDENTITY_MODULE);
	assert_int_equal(got.identity.cred_rev, 2);
	assert_true(bytes_equal(got.identity.user, reply.identity.user));
	assert_true(bytes_equal(got.identity.roles, reply.identity.roles));
	assert_int_equal(got.identity.login_index, 3);
	assert_int_equal(got.good_ms, 4);
	assert_true(got.is_revocable);
	for (size_t len = 0; len < text.len; len++)
		assert_false(authmsg_decode_reply(bytes_make(text.data, len), &got));
	/* an error that does not exist */
	text.data[0] = text.data[1] = 0xff;
	assert_false(authmsg_decode_reply(buf_bytes(&text), &got));
	buf_free(&text);
}

static void
test_explain(void **state)
{
	ExplainRequest request = {BYTES_LITERAL("ci"),
							  BYTES_LITERAL("\1\0\0\0r"),
							  {.is_console = true, .address = {[15] = 7}}};
	ExplainRequest got;
	Buf text = {0};

	authmsg_encode_explain(&request, &text);
	assert_true(authmsg_decode_explain(buf_bytes(&text), &got));
	assert_true(bytes_equal(got.user, request.user));
	assert_true(bytes_equal(got.roles, request.roles));
	assert_true(got.origin.is_plain && !got.origin.is_console);
	assert_int_equal(got.origin.address[15], 7);
	for (size_t len = 0; len < text.len; len++)
		assert_false(authmsg_decode_explain(bytes_make(text.data, len), &got));
	buf_put_u8(&text, 0);
	assert_false(authmsg_decode_explain(buf_bytes(&text), &got));
	/* a role that is longer than the list */
	text.len = 0;
	request.roles = BYTES_LITERAL("\2\0\0\0r");
	authmsg_encode_explain(&request, &text);
	assert_false(authmsg_decode_explain(buf_bytes(&text), &got));
	buf_free(&text);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_authreq),
		cmocka_unit_test(test_reply),
		cmocka_unit_test(test_explain),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
