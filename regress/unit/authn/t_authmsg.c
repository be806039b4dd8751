/*
 * t_authmsg.c
 *    The replies of services as bytes.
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
test_reply(void **state)
{
	AuthReply reply = {ERR_TIMEOUT,
					   BYTES_LITERAL("text"),
					   BYTES_LITERAL("attribution"),
					   1,
					   {IDENTITY_MODULE, BYTES_LITERAL("alice"), 2,
						BYTES_LITERAL("\1\0\0\0r"), .is_qualified = true,
						.login_index = 3},
					   .auth = {.check_generation = 5, .mac[15] = 6},
					   .idle_ms = 4};
	AuthReply got;
	Buf text;

	buf_init(&text, NULL);
	authmsg_encode_reply(&reply, &text);
	assert_true(authmsg_decode_reply(buf_bytes(&text), &got));
	assert_int_equal(got.error, ERR_TIMEOUT);
	assert_true(bytes_equal(got.text, reply.text));
	assert_true(bytes_equal(got.attribution, reply.attribution));
	assert_int_equal(got.revision, 1);
	assert_int_equal(got.identity.kind, IDENTITY_MODULE);
	assert_int_equal(got.identity.cred_rev, 2);
	assert_true(bytes_equal(got.identity.user, reply.identity.user));
	assert_true(bytes_equal(got.identity.roles, reply.identity.roles));
	assert_int_equal(got.identity.login_index, 3);
	assert_int_equal(got.idle_ms, 4);
	assert_memory_equal(&got.auth, &reply.auth, sizeof(got.auth));
	for (size_t len = 0; len < text.len; len++)
		assert_false(authmsg_decode_reply(bytes_make(text.data, len), &got));
	/* an error that does not exist */
	text.data[0] = text.data[1] = 0xff;
	assert_false(authmsg_decode_reply(buf_bytes(&text), &got));
	buf_free(&text);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_reply),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
