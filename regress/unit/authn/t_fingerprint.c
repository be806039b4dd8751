/*
 * t_fingerprint.c
 *    Which spellings of a token have the same fingerprint.
 */
#include "server.h"

/* this layer and below */
#include "authn/fingerprint.h"

/* what the tests share */
#include "unit_auth.h"

#define HEADER "eyJhbGciOiJFUzI1NiJ9." /* {"alg":"ES256"} */
#define ISSUED HEADER "eyJpYXQiOjd9."  /* {"iat":7} */
#define EXPIRES HEADER "eyJleHAiOjd9." /* {"exp":7} */

/* Two texts have the same fingerprint exactly if they are the same token. */
static void
test_spellings(void **state)
{
	static const struct
	{
		int token;
		TokenOrder order;
		const char *text;
	} rows[] = {
		{1, TOKEN_BY_ISSUE_TIME, ISSUED "AAAA"},
		{1, TOKEN_BY_ISSUE_TIME, ISSUED "B+/ =="},
		{1, TOKEN_BY_ISSUE_TIME, " " ISSUED "AAAA\r\n"},
		{2, TOKEN_BY_EXPIRY, EXPIRES "AAAA"},
		{3, TOKEN_UNORDERED, "v4.public.one"},
		{3, TOKEN_UNORDERED, "v4.public.one\n"},
		{4, TOKEN_UNORDERED, "v4.public.two"},
		{5, TOKEN_UNORDERED, ""},
	};

	for (size_t i = 0; i < lengthof(rows); i++)
	{
		const CredentialInfo a =
			fingerprint_token(bytes_from_cstr(rows[i].text));

		assert_int_equal(a.order, rows[i].order);
		assert_int_equal(a.position, a.order == TOKEN_UNORDERED ? 0 : 7);
		for (size_t j = 0; j < i; j++)
		{
			const CredentialInfo b =
				fingerprint_token(bytes_from_cstr(rows[j].text));

			assert_int_equal(memcmp(a.fingerprint, b.fingerprint,
									sizeof(a.fingerprint)) == 0,
							 rows[i].token == rows[j].token);
		}
	}
}

int
main(void)
{
	const struct CMUnitTest tests[] = {cmocka_unit_test(test_spellings)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
