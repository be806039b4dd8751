/*
 * t_change.c
 *    The rules for changes of the member table.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "state/membership/change.h"
#include "storage/ipc/raftstatus.h"

#define B(text) bytes_from_cstr(text)
#define EXPECT(error, kind, ...) \
	assert_int_equal(run(LOGOP_MEMBER_##kind, (MemberChangeOp) {__VA_ARGS__}), \
					 error)

static StoreVersion table;

/* The members 1 to n at http://m:1 and so on; the first ones have started. */
static void
make_table(unsigned n, unsigned nstarted)
{
	table = (StoreVersion) {0};
	for (unsigned id = 1; id <= n; id++)
	{
		char url[32];

		snprintf(url, sizeof(url), "http://m:%u", id);
		member_put(&table, &(MemberInfo) {
							   .id = id,
							   .peer_urls = B(url),
							   .client_urls = B(id <= nstarted ? url : ""),
						   });
	}
}

/* Here each active voter is given as one digit. */
static ErrCode
run(LogOpKind kind, MemberChangeOp change)
{
	LogOp op = {.kind = kind, .change = change};
	Buf active_voter_ids;
	ErrCode error;

	buf_init(&active_voter_ids, NULL);
	for (size_t i = 0; i < change.active_voter_ids.len; i++)
		buf_put_u64(&active_voter_ids,
					(uint64_t) (change.active_voter_ids.data[i] - '0'));
	op.change.active_voter_ids = buf_bytes(&active_voter_ids);
	error = member_check_change(&table, &op);
	if (error == ERR_NONE)
		assert_int_equal(member_change(&table, &op)->id, change.id);
	buf_free(&active_voter_ids);
	return error;
}

static void
test_add(void **state)
{
	Bytes a = B("http://a:1");
	Bytes b = B("http://b:1");

	make_table(3, 2);
	EXPECT(ERR_MEMBER_BAD_URLS, ADD, .id = 4, .peer_urls = B("bad"));
	EXPECT(ERR_MEMBER_BAD_URLS, ADD, .id = 4, .peer_urls = B(" http://a:1"));
	EXPECT(ERR_MEMBER_EXIST, ADD, .id = 0, .peer_urls = a);
	EXPECT(ERR_MEMBER_EXIST, ADD, .id = 1, .peer_urls = a);
	EXPECT(ERR_PEER_URL_EXIST, ADD, .id = 4, .peer_urls = B("https://M:1"));
	EXPECT(ERR_MEMBER_NOT_ENOUGH_STARTED, ADD, .id = 4, .peer_urls = a,
		   .is_strict = true);
	EXPECT(ERR_NONE, ADD, .id = 4, .peer_urls = a, .is_learner = true,
		   .max_learners = 1);
	EXPECT(ERR_TOO_MANY_LEARNERS, ADD, .id = 5, .peer_urls = b,
		   .is_learner = true, .max_learners = 1);

	/* the URL of a removed member is free, its id is not */
	EXPECT(ERR_NONE, REMOVE, .id = 4);
	EXPECT(ERR_MEMBER_EXIST, ADD, .id = 4, .peer_urls = a);
	EXPECT(ERR_NONE, ADD, .id = 5, .peer_urls = a, .is_learner = true,
		   .max_learners = 1);
	EXPECT(ERR_NONE, PROMOTE, .id = 5);
	EXPECT(ERR_MEMBER_NOT_LEARNER, PROMOTE, .id = 5);
	EXPECT(ERR_MEMBER_NOT_FOUND, PROMOTE, .id = 4);

	make_table(STATUS_MAX_MEMBERS, 1);
	EXPECT(ERR_TOO_MANY_MEMBERS, ADD, .id = 99, .peer_urls = a);
}

/* The changes of each group were asked for at one time, with the same view. */
static void
test_concurrent_removals(void **state)
{
	make_table(3, 3);
	EXPECT(ERR_UNHEALTHY, REMOVE, .id = 1);
	EXPECT(ERR_NONE, REMOVE, .id = 1, .active_voter_ids = B("23"));
	EXPECT(ERR_NONE, REMOVE, .id = 2, .active_voter_ids = B("13"));
	EXPECT(ERR_MEMBER_NOT_ENOUGH_STARTED, REMOVE, .id = 3,
		   .active_voter_ids = B("12"));

	/* 4 is dead */
	make_table(4, 4);
	EXPECT(ERR_NONE, REMOVE, .id = 1, .active_voter_ids = B("23"),
		   .nsilent = 1);
	EXPECT(ERR_UNHEALTHY, REMOVE, .id = 2, .active_voter_ids = B("13"),
		   .nsilent = 1);
	EXPECT(ERR_UNHEALTHY, REMOVE, .id = 2, .active_voter_ids = B("233"),
		   .nsilent = 1);
	EXPECT(ERR_NONE, REMOVE, .id = 4, .active_voter_ids = B("123"));
}

static void
test_removal_beside_unstarted(void **state)
{
	make_table(3, 2);
	EXPECT(ERR_MEMBER_NOT_ENOUGH_STARTED, REMOVE, .id = 1,
		   .active_voter_ids = B("2"), .is_strict = true);
	EXPECT(ERR_NONE, REMOVE, .id = 3, .active_voter_ids = B("12"),
		   .is_strict = true);
}

static void
test_update(void **state)
{
	make_table(2, 2);
	EXPECT(ERR_MEMBER_BAD_URLS, UPDATE, .id = 1, .peer_urls = B("bad"));
	EXPECT(ERR_PEER_URL_EXIST, UPDATE, .id = 1, .peer_urls = B("http://m:2"));
	EXPECT(ERR_UNHEALTHY, UPDATE, .id = 1, .peer_urls = B("http://a:1"),
		   .is_strict = true, .active_voter_ids = B("2"), .nsilent = 1);
	EXPECT(ERR_NONE, UPDATE, .id = 1, .peer_urls = B("http://a:1,http://m:1"),
		   .is_strict = true);
	EXPECT(ERR_NONE, UPDATE, .id = 1, .peer_urls = B("http://a:1"),
		   .is_strict = true);
	assert_int_equal(member_count(&table, 0).started, 2);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_add),
		cmocka_unit_test(test_concurrent_removals),
		cmocka_unit_test(test_removal_beside_unstarted),
		cmocka_unit_test(test_update),
	};

	store_use_populate_thread(false);
	assert_true(store_create((size_t) 64 * 1024 * 1024));
	store_attach_writer();
	return cmocka_run_group_tests(tests, NULL, NULL);
}
