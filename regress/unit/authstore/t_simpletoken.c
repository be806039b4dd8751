/*
 * t_simpletoken.c
 *    Logins in the store: limits, uses, expiry, revocation, and their rows.
 */
#include "server.h"

/* this layer and below */
#include "authstore/entry.h"
#include "authstore/simpletoken.h"
#include "authstore/tokenvalid.h"
#include "state/snapshot/walk.h"

/* what the tests share */
#include "unit_auth.h"

#define TOKEN_KINDS (STATE_BIT(STATE_TOKENS) | STATE_BIT(STATE_TOKEN_CUTOFF))

static uint32_t max_logins;
static uint32_t max_per_user;
static int64_t now_ms;

static int
setup(void **state)
{
	unit_store_open();
	max_logins = max_per_user = 100;
	now_ms = 1000;
	return 0;
}

static int
teardown(void **state)
{
	unit_store_close();
	return 0;
}

static void
on_row(void *arg, Bytes key, Bytes record)
{
	assert_true(TOKEN_KINDS & STATE_BIT(statekind_by_table(TABLE_AUTH, key)));
}

static const SimpleTokenChange *
next_entry(void)
{
	static SimpleTokenChange change;

	change = (SimpleTokenChange) {store_draft(), ++store_draft()->applied_index,
								  now_ms, on_row, NULL};
	return &change;
}

/* The hash of the token is its index. */
static uint64_t
add(const char *user, Bytes roles)
{
	const SimpleTokenChange *change = next_entry();
	LogOp op = {
		.authenticate.user = bytes_from_cstr(user),
		.authenticate.is_stored = roles.len == 0,
		.authenticate.roles = roles,
		.authenticate.ttl_sec = 300,
		.authenticate.max_logins = max_logins,
		.authenticate.max_per_user = max_per_user,
	};

	memcpy(op.authenticate.token_hash, &change->index, sizeof(change->index));
	simpletoken_add(change, &op, false);
	return change->index;
}

static uint64_t
log_in(const char *user)
{
	return add(user, BYTES_EMPTY);
}

static void
report(void (*apply)(const SimpleTokenChange *, Bytes), uint64_t index,
	   int64_t age_ms)
{
	Buf uses;

	buf_init(&uses, NULL);
	login_uses_add(&uses, UINT32_MAX, 1);
	login_uses_add(&uses, index, age_ms);
	apply(next_entry(), buf_bytes(&uses));
	buf_free(&uses);
}

static void
remove_login(uint64_t index)
{
	uint8_t hash[TOKEN_HASH_BYTES] = {0};

	memcpy(hash, &index, sizeof(index));
	simpletoken_remove(next_entry(), hash);
}

static bool
exists(uint64_t index)
{
	return simpletoken_find(store_draft(), index) != NULL;
}

static void
test_least_recently_used_gives_way(void **state)
{
	uint64_t other = log_in("al");
	uint64_t used = log_in("alice");
	uint64_t idle = log_in("alice");

	report(simpletoken_note_uses, used, 5);
	assert_int_equal(simpletoken_count_newer(
						 store_draft(), simpletoken_find(store_draft(), idle)),
					 1);
	max_per_user = 2;
	log_in("alice");
	assert_true(exists(other) && exists(used) && !exists(idle));
	max_logins = 3;
	log_in("bob");
	/* alice has the most tokens */
	assert_true(exists(other) && !exists(used));
	max_logins = 1;
	log_in("bob");
	assert_int_equal(store_draft()->logins.by_index.nitems, 1);
}

/* a token of the model */
typedef struct ModelToken
{
	uint64_t index;
	uint32_t owner;
} ModelToken;

#define MODEL_OWNERS 60
#define MODEL_MAX 40

/* least recently used first */
static ModelToken model[MODEL_MAX + 1];
static uint32_t nmodel;

static ModelToken
model_take(uint32_t i)
{
	const ModelToken token = model[i];

	memmove(&model[i], &model[i + 1], (--nmodel - i) * sizeof(*model));
	return token;
}

static uint32_t
model_count(uint32_t owner)
{
	uint32_t n = 0;

	for (uint32_t i = 0; i < nmodel; i++)
		n += model[i].owner == owner;
	return n;
}

static void
model_log_in(ModelToken token)
{
	uint32_t victim = 0;

	model[nmodel++] = token;
	if (model_count(token.owner) > max_per_user)
	{
		while (model[victim].owner != token.owner)
			victim++;
		(void) model_take(victim);
	}
	if (nmodel <= max_logins)
		return;
	for (uint32_t i = 0; i < nmodel; i++)
	{
		if (model_count(model[i].owner) > model_count(model[victim].owner))
			victim = i;
	}
	(void) model_take(victim);
}

/* A SnapRecordFn that loads a record into a StoreVersion. */
static int
load_record(void *draft, const SnapRecord *record)
{
	assert_null(statekind_load(draft, record));
	return 0;
}

/* The same, after trying the record with each byte changed, and truncated. */
static int
load_after_damage(void *draft, const SnapRecord *record)
{
	Buf value = {0};
	SnapRecord damaged = *record;

	buf_append(&value, record->value.data, record->value.len);
	for (size_t i = 0; i < value.len; i++)
	{
		damaged.value = bytes_make(value.data, i);
		assert_non_null(statekind_load(draft, &damaged));
		value.data[i] ^= 1;
		damaged.value = buf_bytes(&value);
		assert_non_null(statekind_load(draft, &damaged));
		value.data[i] ^= 1;
	}
	buf_free(&value);
	return load_record(draft, record);
}

/* A SnapRecordFn that appends the value to a Buf. */
static int
append_value(void *out, const SnapRecord *record)
{
	buf_put_bytes(out, record->value);
	return 0;
}

/* Replace the tokens by what a restart would load from their rows. */
static void
restart(void)
{
	const StoreVersion old = *store_draft();

	store_draft()->logins = (SimpleTokenTable) {0};
	(void) snapshot_scan(&old, TOKEN_KINDS, load_record, store_draft());
}

/*
 * Logins, uses, expiry and restarts.  In some phases a few users flood the
 * table, and in others many have one token each.
 */
static void
test_eviction_against_model(void **state)
{
	max_logins = MODEL_MAX;
	max_per_user = 15;
	unit_seed(1);
	for (int64_t step = 1; step <= 20000; step++)
	{
		const bool is_flood = step / 500 % 2 == 0 && unit_random(4) > 0;
		const uint32_t owner = unit_random(is_flood ? 3 : MODEL_OWNERS);
		const uint32_t action = nmodel == 0 ? 0 : unit_random(100);
		char user[16];

		snprintf(user, sizeof(user), "%u", owner);
		if (action < 60)
			model_log_in((ModelToken) {log_in(user), owner});
		else if (action < 90)
		{
			const ModelToken used = model_take(unit_random(nmodel));

			model[nmodel++] = used;
			report(simpletoken_note_uses, used.index, step);
		}
		else if (action < 99)
			report(simpletoken_expire, model_take(unit_random(nmodel)).index,
				   step);
		else
			restart();
		assert_int_equal(store_draft()->logins.by_index.nitems, nmodel);
		for (uint32_t i = 0; i < nmodel; i++)
			assert_true(exists(model[i].index));
	}
	simpletoken_invalidate_all(next_entry(), BYTES_EMPTY);
	assert_int_equal(store_draft()->logins.by_count.nitems, 0);
}

static void
test_flood_spares_other_users(void **state)
{
	const uint64_t other = log_in("bystander");

	for (int i = 0; i < 1000; i++)
		log_in(i % 2 == 0 ? "one" : "two");
	assert_true(exists(other));
}

static void
test_use_and_expiry_in_any_order(void **state)
{
	uint64_t index = log_in("alice");

	report(simpletoken_note_uses, index, 700);
	report(simpletoken_note_uses, index, 600);
	assert_int_equal(simpletoken_find(store_draft(), index)->born_ms,
					 now_ms - 700);
	report(simpletoken_expire, index, 600);
	assert_true(exists(index));
	report(simpletoken_expire, index, 700);
	report(simpletoken_note_uses, index, 800);
	assert_false(exists(index));
}

static void
test_void(void **state)
{
	uint64_t stored = log_in("alice");
	uint64_t granted = add("alice", B("\1\0\0\0r"));
	uint64_t other = log_in("alice2");

	simpletoken_invalidate_all(next_entry(), B("alice"));
	assert_true(!exists(stored) && !exists(granted) && exists(other));
	simpletoken_invalidate_all(next_entry(), BYTES_EMPTY);
	assert_null(simpletoken_after(store_draft(), 0));
	assert_true(store_draft()->logins.invalid_up_to > other);
}

static void
test_rows_give_the_same_state(void **state)
{
	StoreVersion copy = {.applied_index = 100};
	Buf record = {0};
	Buf same = {0};
	uint64_t granted;

	simpletoken_invalidate_all(next_entry(), BYTES_EMPTY);
	granted = add("eve", B("\1\0\0\0r"));
	report(simpletoken_note_uses, granted, 70);
	log_in("alice");
	remove_login(log_in("bob"));
	(void) snapshot_scan(store_draft(), TOKEN_KINDS, load_after_damage, &copy);
	(void) snapshot_scan(store_draft(), TOKEN_KINDS, append_value, &record);
	(void) snapshot_scan(&copy, TOKEN_KINDS, append_value, &same);
	assert_true(bytes_equal(buf_bytes(&record), buf_bytes(&same)));
	assert_int_equal(copy.logins.by_index.nitems, 2);
	assert_true(
		bytes_equal(simpletoken_find(&copy, granted)->owner.user, B("eve")));
	assert_true(bytes_equal(simpletoken_find(&copy, granted)->owner.roles,
							B("\1\0\0\0r")));
	assert_int_equal(copy.logins.invalid_up_to, 1);
	buf_free(&record);
	buf_free(&same);
}

static void
test_invalidated_token(void **state)
{
	const Identity identity = {.kind = IDENTITY_MODULE,
							   .user = B("eve"),
							   .login_index = add("eve", B("\1\0\0\0r"))};

	assert_true(token_is_valid(store_draft(), &identity, NULL));
	simpletoken_invalidate_all(next_entry(), BYTES_EMPTY);
	assert_false(token_is_valid(store_draft(), &identity, NULL));
}

int
main(void)
{
#define WITH_STORE(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
	const struct CMUnitTest tests[] = {
		WITH_STORE(test_least_recently_used_gives_way),
		WITH_STORE(test_eviction_against_model),
		WITH_STORE(test_flood_spares_other_users),
		WITH_STORE(test_use_and_expiry_in_any_order),
		WITH_STORE(test_void),
		WITH_STORE(test_rows_give_the_same_state),
		WITH_STORE(test_invalidated_token),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
