/*
 * t_digest.c
 *    Each change of the state shows in the hash of its table, and nothing else
 *    does.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "authstore/authstore.h"
#include "authstore/simpletoken.h"
#include "raftworker/corrupt/digest.h"
#include "state/alarm/alarm.h"
#include "state/lease/lease.h"
#include "state/membership/member.h"
#include "state/mvcc/mvcc.h"

#define B(s) BYTES_LITERAL(s)
#define T(table) (1u << DIGEST_##table)

static MemContext *scratch;
static Digest last;
static int requests_left;

static bool
always(void)
{
	return true;
}

/* The tables whose hashes have changed since the last call, as bits. */
static unsigned
changed(void)
{
	Digest before = last;
	unsigned tables = 0;

	store_publish();
	assert_true(digest_compute(store_draft(), always, &last));
	for (DigestTable t = 0; t < DIGEST_TABLES; t++)
		tables |= (unsigned) (before.hashes[t] != last.hashes[t]) << t;
	return tables;
}

static int
setup(void **state)
{
	store_use_populate_thread(false);
	assert_true(store_create((size_t) 64 * 1024 * 1024));
	store_attach_writer();
	mvcc_compact_resume(store_draft());
	scratch = mcx_create(NULL, "test");
	(void) changed();
	return 0;
}

static int
teardown(void **state)
{
	store_destroy();
	mcx_destroy(scratch);
	return 0;
}

/* An empty value deletes the key. */
static void
set(Bytes key, Bytes value)
{
	MvccSink sink = {0};
	MvccWrite w;

	mvcc_write_begin(&w, store_draft(), &sink, scratch);
	if (value.len > 0)
		assert_int_equal(
			mvcc_put(&w, &(PutOp) {.key = key, .value = value}, NULL),
			ERR_NONE);
	else
		mvcc_delete_range(
			&w, &(DeleteOp) {.range = keyrange_make(key, BYTES_EMPTY)}, NULL);
	mvcc_write_end(&w);
}

static unsigned
changed_by(const LogOp *op)
{
	assert_int_equal(auth_apply(store_draft(), op, &(AuthSink) {0}), ERR_NONE);
	return changed();
}

static void
ignore_row(void *arg, Bytes key, Bytes record)
{
}

static void
change_permissions(void)
{
	LogOp user = {.kind = LOGOP_USER_ADD, .user = {B("u"), B("$one")}};
	LogOp role = {
		.kind = LOGOP_ROLE_ADD,
		.role = {B("r"), PERM_READ, keyrange_make(B("k"), BYTES_EMPTY)},
	};
	LogOp login = {
		.kind = LOGOP_LOGIN,
		.authenticate = {.user = B("u"),
						 .is_stored = true,
						 .max_logins = 9,
						 .max_per_user = 9},
	};

	assert_int_equal(changed_by(&user), T(USERS) | T(AUTH));
	assert_int_equal(changed_by(&role), T(ROLES) | T(AUTH));
	role.kind = LOGOP_ROLE_GRANT_PERMISSION;
	assert_int_equal(changed_by(&role), T(ROLES) | T(AUTH));

	/* these records keep their lengths */
	role.role.perm_type = PERM_READWRITE;
	assert_int_equal(changed_by(&role), T(ROLES) | T(AUTH));
	user.kind = LOGOP_USER_REHASH;
	user.rehash.cred_rev = auth_user(store_draft(), B("u"))->cred_rev;
	user.rehash.phc = B("$two");
	assert_int_equal(changed_by(&user), T(USERS));

	store_draft()->auth_enabled = true;
	assert_int_equal(changed(), T(AUTH));
	simpletoken_add(&(SimpleTokenChange) {.draft = store_draft(),
										  .index = 5,
										  .on_row = ignore_row},
					&login, false);
	assert_int_equal(changed(), T(SIMPLE_TOKENS));
}

static void
test_each_table(void **state)
{
	uint64_t all = 0;

	set(B("k"), B("v"));
	assert_int_equal(changed(), T(KEYS));
	assert_int_equal(mvcc_compact_begin(store_draft(), 2), ERR_NONE);
	assert_int_equal(changed(), T(KEYS));
	assert_int_equal(lease_grant(store_draft(), 17, 60), ERR_NONE);
	assert_int_equal(changed(), T(LEASES));
	alarm_raise(store_draft(), 1, ALARM_NO_SPACE);
	assert_int_equal(changed(), T(ALARMS));
	member_put(store_draft(), &(MemberInfo) {.id = 1, .name = B("m")});
	assert_int_equal(changed(), T(MEMBERS));
	member_remove(store_draft(), 1);
	assert_int_equal(changed(), T(MEMBERS));
	change_permissions();

	/*
	 * If this hash changes in a data format that has been released,
	 * DIGEST_DEFINITION must change with it.  Otherwise just update it.
	 */
	for (DigestTable t = 0; t < DIGEST_TABLES; t++)
		all = all * 31 + last.hashes[t];
	assert_int_equal(DIGEST_DEFINITION, 1);
	assert_int_equal(all, UINT64_C(0xb4ea904fd343a95b));
}

/* Members remove old versions at their own speeds, also across compactions. */
static void
test_removal_does_not_count(void **state)
{
	unsigned seed = 14;

	for (int round = 0; round < 200; round++)
	{
		for (int i = 0; i < 12; i++)
			set(bytes_make(&"abcde"[rand_r(&seed) % 5], 1),
				rand_r(&seed) % 2 ? B("v") : BYTES_EMPTY);
		(void) mvcc_compact_begin(store_draft(), store_draft()->kv_revision -
													 rand_r(&seed) % 4);
		(void) changed();
		for (int steps = rand_r(&seed) % 40; steps > 0; steps--)
		{
			(void) mvcc_compact_step(store_draft(), 1, NULL);
			assert_int_equal(changed(), 0);
			store_reclaim();
		}
	}
}

static bool
for_a_while(void)
{
	return --requests_left > 0;
}

static void
test_giving_up(void **state)
{
	for (int i = 0; i < 10000; i++)
		set(B("k"), B("v"));
	requests_left = 2;
	assert_false(digest_compute(store_draft(), for_a_while, &last));
	assert_int_equal(requests_left, 0);
}

int
main(void)
{
#define TEST(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
	const struct CMUnitTest tests[] = {
		TEST(test_each_table),
		TEST(test_removal_does_not_count),
		TEST(test_giving_up),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
