/*
 * t_revokedtoken.c
 *    The list of withdrawn tokens: random histories against a model, and limits.
 */
#include "server.h"

/* this layer and below */
#include "authstore/revokedtoken.h"

/* what the tests share */
#include "unit_auth.h"

/* an owner is one of two names with one of the four TokenOrders */
#define NOWNERS 8
#define TOKENS_EACH 600
#define NSTEPS 5000

/* what should be known about the tokens of one owner, by their numbers */
typedef struct ModelOwner
{
	bool is_listed[TOKENS_EACH];
	bool is_revoked[TOKENS_EACH];
	uint32_t nlisted;
	uint64_t horizon; /* 0: none */
} ModelOwner;

static SimpleTokenChange change;
static StoreVersion table; /* has the rows that were written */

/* Each row that is written must be readable, and no shorter one. */
static void
on_row(void *arg, Bytes key, Bytes record)
{
	assert_true(bytes_has_prefix(key, "withdrawn/"));
	if (record.len == 0)
	{
		assert_non_null(cowtree_delete(&table.revoked_tokens, key));
		return;
	}
	assert_null(revokedtoken_load(&table, key, record));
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
	table = (StoreVersion) {0};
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

/* A token of the model.  Two neighbors share a position. */
static Identity
model_token(uint32_t owner, uint32_t i)
{
	Identity identity = token(owner < 4 ? "a" : "a\xff",
							  (TokenOrder) (owner % 4), i * NOWNERS + owner);

	identity.credential.position = owner % 4 == TOKEN_UNORDERED ? 0 : i / 2 + 1;
	return identity;
}

static bool
model_is_withdrawn(const ModelOwner *model, uint32_t i)
{
	return model->is_listed[i] || model->is_revoked[i] ||
		   i / 2 + 1 <= model->horizon;
}

/* The result depends on no other owner, which is the point of the model. */
static ErrCode
model_log_out(ModelOwner *model, bool is_ordered, uint32_t i)
{
	const uint32_t nkept = is_ordered ? 32 : 10000;

	if (model_is_withdrawn(model, i))
		return ERR_INVALID_AUTH_TOKEN;
	if (!is_ordered && model->nlisted >= nkept)
		return ERR_TOO_MANY_REVOKED_TOKENS;
	model->is_listed[i] = true;
	model->nlisted++;
	for (uint32_t oldest = 0; model->nlisted > nkept; oldest++)
	{
		if (!model->is_listed[oldest])
			continue;
		model->is_listed[oldest] = false;
		model->nlisted--;
		model->horizon = oldest / 2 + 1;
	}
	return ERR_NONE;
}

/* Replace the list by what a restart would load from the rows. */
static void
restart(void)
{
	const uint64_t bytes = change.draft->logout_bytes;
	Buf record = {0};

	change.draft->revoked_tokens = (CowTree) {0};
	change.draft->logout_bytes = 0;
	COWTREE_FOREACH (item, &table.revoked_tokens)
	{
		record.len = 0;
		revokedtoken_save(&table, item, &record);
		assert_null(revokedtoken_load(change.draft, cowitem_key(item),
									  buf_bytes(&record)));
	}
	assert_int_equal(change.draft->logout_bytes, bytes);
	buf_free(&record);
}

/*
 * The list must agree with the model, and hold nothing else.  No token that was
 * withdrawn at an earlier call may be valid.
 */
static void
compare_with_model(const ModelOwner *models, bool was_withdrawn[][TOKENS_EACH])
{
	uint64_t nentries = 0;

	for (uint32_t owner = 0; owner < NOWNERS; owner++)
	{
		const ModelOwner *model = &models[owner];

		nentries += 2 * model->nlisted + (model->horizon != 0);
		for (uint32_t i = 0; i < TOKENS_EACH; i++)
		{
			const Identity identity = model_token(owner, i);
			const bool is_withdrawn =
				revokedtoken_contains(change.draft, &identity);

			assert_int_equal(is_withdrawn, model_is_withdrawn(model, i));
			assert_true(is_withdrawn || !was_withdrawn[owner][i]);
			was_withdrawn[owner][i] = is_withdrawn;
			nentries += model->is_revoked[i];
		}
	}
	assert_int_equal(change.draft->revoked_tokens.nitems, nentries);
}

/* Logouts, revocations and restarts. */
static void
run_history(void)
{
	ModelOwner models[NOWNERS] = {0};
	bool was_withdrawn[NOWNERS][TOKENS_EACH] = {0};

	for (uint32_t step = 0; step < NSTEPS; step++)
	{
		const uint32_t owner = unit_random(NOWNERS);
		/* mostly a recent token, and sometimes any that was issued so far */
		const uint32_t newest = step * TOKENS_EACH / NSTEPS;
		const uint32_t i =
			newest -
			unit_random(unit_random(8) == 0 || newest < 16 ? newest + 1 : 16);
		const Identity identity = model_token(owner, i);

		if (unit_random(30) == 0)
		{
			revokedtoken_revoke(&change, identity.credential.fingerprint);
			models[owner].is_revoked[i] = true;
		}
		else
			assert_int_equal(
				revokedtoken_log_out(&change, &identity),
				model_log_out(&models[owner], owner % 4 != TOKEN_UNORDERED, i));
		if (unit_random(1000) == 0)
			restart();
		if (step % 250 == 249)
			compare_with_model(models, was_withdrawn);
	}
	assert_true(models[0].nlisted >= 256 && models[1].horizon != 0);

	/* only the server's own tokens stay invalid without the list */
	revokedtoken_forget_user(&change, B("a"));
	memset(models[TOKEN_BY_REVISION].is_listed, 0, TOKENS_EACH);
	memset(was_withdrawn[TOKEN_BY_REVISION], 0, TOKENS_EACH);
	models[TOKEN_BY_REVISION].nlisted = 0;
	models[TOKEN_BY_REVISION].horizon = 0;
	restart();
	compare_with_model(models, was_withdrawn);
}

static void
test_histories_against_model(void **state)
{
	for (uint32_t i = 0; i <= 10; i++)
	{
		unit_seed(i);
		setup(state);
		run_history();
		teardown(state);
	}
}

static ErrCode
log_out(const char *user, TokenOrder order, uint32_t number)
{
	const Identity identity = token(user, order, number);

	return revokedtoken_log_out(&change, &identity);
}

static bool
is_withdrawn(const char *user, TokenOrder order, uint32_t number)
{
	const Identity identity = token(user, order, number);

	return revokedtoken_contains(change.draft, &identity);
}

/* A snapshot may contain more logouts of a user than are kept. */
static void
test_surplus_logouts(void **state)
{
	StoreVersion *draft = change.draft;

	/* each list has one logout, and the table gets the rows of all */
	for (uint32_t i = 0; i < 100; i++)
	{
		draft->revoked_tokens = (CowTree) {0};
		assert_int_equal(log_out("a", TOKEN_BY_REVISION, i), ERR_NONE);
	}
	restart();
	assert_int_equal(log_out("a", TOKEN_BY_REVISION, 100), ERR_NONE);
	assert_int_equal(draft->revoked_tokens.nitems, 2 * REVOKEDTOKEN_KEPT + 1);
	for (uint32_t i = 0; i <= 101; i++)
		assert_int_equal(is_withdrawn("a", TOKEN_BY_REVISION, i), i <= 100);
}

static void
test_opaque_tokens_stop_only_their_user(void **state)
{
	uint32_t n = 0;

	while (n < REVOKEDTOKEN_MAX_UNORDERED)
		assert_int_equal(log_out("a", TOKEN_UNORDERED, n++), ERR_NONE);
	assert_int_equal(log_out("a", TOKEN_UNORDERED, n),
					 ERR_TOO_MANY_REVOKED_TOKENS);
	assert_int_equal(log_out("b", TOKEN_UNORDERED, n + 1), ERR_NONE);
	assert_int_equal(log_out("a", TOKEN_BY_EXPIRY, n + 2), ERR_NONE);
	assert_true(is_withdrawn("a", TOKEN_UNORDERED, 0));
	assert_false(is_withdrawn("a", TOKEN_UNORDERED, n));
}

/* A module may begin or cease to map its tokens to a stored user. */
static void
test_horizon_follows_the_name(void **state)
{
	Identity own = token("a", TOKEN_BY_REVISION, 100);
	Identity foreign = token("a", TOKEN_BY_ISSUE_TIME, 200);

	own.kind = foreign.kind = IDENTITY_MODULE;
	for (uint32_t i = 0; i <= REVOKEDTOKEN_KEPT; i++)
	{
		assert_int_equal(log_out("a", TOKEN_BY_REVISION, 100 + i), ERR_NONE);
		assert_int_equal(log_out("a", TOKEN_BY_ISSUE_TIME, 200 + i), ERR_NONE);
	}
	assert_true(revokedtoken_contains(change.draft, &foreign));
	assert_false(revokedtoken_contains(change.draft, &own));
}

/*
 * However many names a module supplies, the list stays within its memory, and
 * stored users can log out.
 */
static void
test_memory_limit(void **state)
{
	static const uint8_t long_name[2 * AUTH_MAX_NAME_BYTES];
	const uint64_t max_bytes = 100000;
	uint32_t nrefused = 0;
	uint32_t nreplaced = 0;
	Identity identity;
	char user[16];

	unit_seed(1);
	for (uint32_t i = 1; i < 5000; i++)
	{
		const bool is_full = change.draft->logout_bytes >= max_bytes;

		snprintf(user, sizeof(user), "%u", unit_random(2) * i);
		identity = token(user, (TokenOrder) unit_random(4), i);
		identity.kind = IDENTITY_MODULE;
		if (!revokedtoken_has_room(change.draft, &identity, max_bytes))
		{
			/* only the user "0" has earlier logouts */
			assert_true(is_full || strcmp(user, "0") == 0);
			nrefused++;
			continue;
		}
		assert_int_equal(revokedtoken_log_out(&change, &identity), ERR_NONE);
		assert_true(change.draft->logout_bytes < max_bytes + 500);
		nreplaced += is_full;
	}
	assert_true(nrefused > 0 && nreplaced > 0);
	/* apply rejects a name that is too long */
	identity.user = bytes_make(long_name, sizeof(long_name));
	assert_true(revokedtoken_has_room(change.draft, &identity, max_bytes));
	identity.user = B("new");
	assert_false(revokedtoken_has_room(change.draft, &identity, max_bytes));
	for (uint32_t i = 0; i < 4 * 2 * REVOKEDTOKEN_KEPT; i++)
	{
		const bool has_room =
			i % 4 != TOKEN_UNORDERED || i / 4 < REVOKEDTOKEN_KEPT;

		identity = token("stored", (TokenOrder) (i % 4), 5000 + i);
		assert_int_equal(
			revokedtoken_has_room(change.draft, &identity, max_bytes),
			has_room);
		assert_int_equal(revokedtoken_log_out(&change, &identity), ERR_NONE);
	}
}

/* One user's opaque tokens leave room for the first logouts of other users. */
static void
test_largest_user_is_refused_first(void **state)
{
	const uint64_t max_bytes = 100000;
	Identity identity;
	uint32_t i = 0;

	for (;; i++)
	{
		identity = token("greedy", TOKEN_UNORDERED, i);
		identity.kind = IDENTITY_MODULE;
		if (!revokedtoken_has_room(change.draft, &identity, max_bytes))
			break;
		assert_int_equal(revokedtoken_log_out(&change, &identity), ERR_NONE);
	}
	assert_in_range(change.draft->logout_bytes, max_bytes / 4, max_bytes / 2);
	identity = token("modest", TOKEN_BY_REVISION, i);
	identity.kind = IDENTITY_MODULE;
	assert_true(revokedtoken_has_room(change.draft, &identity, max_bytes));
}

int
main(void)
{
#define WITH_STORE(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_histories_against_model),
		WITH_STORE(test_surplus_logouts),
		WITH_STORE(test_opaque_tokens_stop_only_their_user),
		WITH_STORE(test_horizon_follows_the_name),
		WITH_STORE(test_memory_limit),
		WITH_STORE(test_largest_user_is_refused_first),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
