/*
 * t_revokedtoken.c
 *    The list of withdrawn tokens: random logouts against a model, and limits.
 */
#include "server.h"

/* this layer and below */
#include "authstore/revokedtoken.h"

/* what the tests share */
#include "unit_auth.h"

#define NTOKENS 6000

static SimpleTokenChange change;

/* Each row that is written must be readable, and no shorter one. */
static void
on_row(void *arg, Bytes key, Bytes record)
{
	assert_true(revokedtoken_owns_row(key));
	if (record.len == 0)
		return;
	assert_null(revokedtoken_load(NULL, key, record));
	assert_non_null(
		revokedtoken_load(NULL, bytes_make(key.data, key.len - 1), record));
	assert_non_null(
		revokedtoken_load(NULL, key, bytes_make(record.data, record.len - 1)));
}

static int
setup(void **state)
{
	unit_store_open();
	change = (SimpleTokenChange) {.draft = store_draft(), .on_row = on_row};
	return 0;
}

static int
teardown(void **state)
{
	unit_store_close();
	return 0;
}

/* The token with this number, which is also its position. */
static Identity
token(const char *user, TokenOrder order, uint32_t number)
{
	Identity identity = {
		.kind = IDENTITY_TOKEN,
		.user = bytes_from_cstr(user),
		.credential = {.is_known = true, .order = order, .position = number},
	};

	memcpy(identity.credential.fingerprint, &number, sizeof(number));
	return identity;
}

/*
 * A token is withdrawn exactly if it was logged out, or if more newer tokens of
 * its user and order were logged out than the list keeps.
 */
static void
test_logouts_against_model(void **state)
{
	static const char *const users[] = {"a", "a\xff"};
	static Identity tokens[NTOKENS];
	static bool is_out[NTOKENS];
	unsigned seed = 1;

	for (uint32_t i = 0; i < NTOKENS; i++)
		tokens[i] = token(users[i % 8 / 4], (TokenOrder) (i % 4), i);
	for (int step = 1; step <= NTOKENS; step++)
	{
		const int chosen = rand_r(&seed) % NTOKENS;
		uint32_t nnewer[8] = {0};

		if (revokedtoken_log_out(&change, &tokens[chosen]) == ERR_NONE)
			is_out[chosen] = true;
		else
			assert_true(chosen % 4 == TOKEN_UNORDERED ||
						revokedtoken_contains(change.draft, &tokens[chosen]));
		for (int i = NTOKENS - 1; step % 500 == 0 && i >= 0; i--)
		{
			assert_int_equal(revokedtoken_contains(change.draft, &tokens[i]),
							 is_out[i] ||
								 nnewer[i % 8] > REVOKEDTOKEN_MAX_PER_USER);
			nnewer[i % 8] += is_out[i];
		}
	}
	/* two entries for each logout, and the horizons */
	assert_int_equal(change.draft->revoked_tokens.nitems,
					 8 * 2 * REVOKEDTOKEN_MAX_PER_USER + 6);
	revokedtoken_forget_user(&change, B("a"));
	assert_int_equal(change.draft->revoked_tokens.nitems,
					 7 * 2 * REVOKEDTOKEN_MAX_PER_USER + 5);
}

/*
 * Revocations and logouts fill up separately, and a full list forgets nothing.
 */
static void
test_full_lists(void **state)
{
	Identity identity;
	char user[16];

	for (uint32_t i = 0; i <= REVOKEDTOKEN_MAX; i++)
	{
		const ErrCode expected =
			i < REVOKEDTOKEN_MAX ? ERR_NONE : ERR_TOO_MANY_REVOKED_TOKENS;

		snprintf(user, sizeof(user), "%u", i / 100);
		identity = token(user, TOKEN_BY_REVISION, 2 * i);
		assert_int_equal(revokedtoken_log_out(&change, &identity), expected);
		identity = token(user, TOKEN_BY_REVISION, 2 * i + 1);
		assert_int_equal(
			revokedtoken_revoke(&change, identity.credential.fingerprint),
			expected);
	}
	identity = token("0", TOKEN_BY_REVISION, UINT32_MAX);
	assert_int_equal(revokedtoken_log_out(&change, &identity), ERR_NONE);
	for (uint32_t i = 0; i < 2; i++)
	{
		identity = token("0", TOKEN_BY_REVISION, i);
		assert_true(revokedtoken_contains(change.draft, &identity));
	}
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_logouts_against_model, setup,
										teardown),
		cmocka_unit_test_setup_teardown(test_full_lists, setup, teardown),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
