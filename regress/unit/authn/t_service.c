/*
 * t_service.c
 *    Requests for services as bytes, and what a hostile backend could send.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "authn/service.h"

static Buf text;
static ServiceRequest got;

/* Encode the request into `text`, and decode that into `got`. */
static bool
round_trip(const ServiceRequest *request)
{
	text.len = 0;
	service_encode(request, &text);
	return service_decode(buf_bytes(&text), &got);
}

/* Each kind is refused if it is cut anywhere, or has a byte too many. */
static void
test_lengths(void **state)
{
	for (ServiceKind kind = 0; kind < SERVICE_COUNT; kind++)
	{
		ServiceRequest request;

		memset(&request, 0, sizeof(request));
		request.kind = kind;
		request.identity.user = BYTES_LITERAL("al\0ice");
		if (kind == SERVICE_EXPLAIN)
			request.explain.user = BYTES_LITERAL("ci");
		if (kind == SERVICE_REFUSED_CERTIFICATE)
			request.refused.reason = CERT_EXPIRED;
		assert_true(round_trip(&request));
		assert_int_equal(got.kind, kind);
		assert_true(bytes_equal(got.identity.user, request.identity.user));
		for (size_t len = 0; len < text.len; len++)
			assert_false(service_decode(bytes_make(text.data, len), &got));
		buf_put_u8(&text, 0);
		assert_false(service_decode(buf_bytes(&text), &got));
	}
	text.len--;
	text.data[0] = SERVICE_COUNT;
	assert_false(service_decode(buf_bytes(&text), &got));
}

/* A call that is sent again gets a new record, and keeps the rest. */
static void
test_set_auth(void **state)
{
	const SessionAuth renewed = {.check_generation = 2, .mac[15] = 7};
	const ServiceRequest request = {
		.kind = SERVICE_TOKEN,
		.auth.check_generation = 1,
		.check = {BYTES_LITERAL("token"), true},
	};

	assert_true(round_trip(&request));
	assert_memory_equal(&got.auth, &request.auth, sizeof(got.auth));
	service_set_auth(&text, &renewed);
	assert_true(service_decode(buf_bytes(&text), &got));
	assert_memory_equal(&got.auth, &renewed, sizeof(got.auth));
	assert_true(bytes_equal_cstr(got.check.credential, "token"));
	assert_true(got.check.is_use);
}

/* Only a part of the origin arrives, and the roles must be a valid list. */
static void
test_explain(void **state)
{
	ServiceRequest request = {
		.kind = SERVICE_EXPLAIN,
		.explain = {BYTES_LITERAL("ci"),
					BYTES_LITERAL("\1\0\0\0r"),
					{.is_console = true, .address = {[15] = 7}}},
	};

	assert_true(round_trip(&request));
	assert_true(bytes_equal(got.explain.roles, request.explain.roles));
	assert_true(got.explain.origin.is_plain && !got.explain.origin.is_console);
	assert_int_equal(got.explain.origin.address[15], 7);
	request.explain.roles = BYTES_LITERAL("\2\0\0\0r");
	assert_false(round_trip(&request));
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_lengths),
		cmocka_unit_test(test_set_auth),
		cmocka_unit_test(test_explain),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
