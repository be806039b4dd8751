/*
 * t_author.c
 *    Times and authors of versions: the search by time, and the life of a name.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "state/mvcc/author.h"
#include "state/mvcc/mvcc.h"
#include "state/mvcc/timehorizon.h"

#define KEY BYTES_LITERAL("k")
#define FAR_MS (10 * ATTRIBUTION_MAX_SKEW_MS)

static int
setup(void **state)
{
	store_use_populate_thread(false);
	assert_true(store_create((size_t) 64 * 1024 * 1024));
	store_attach_writer();
	store_set_wipe_freed(true);
	mvcc_compact_resume(store_draft());
	return 0;
}

static int
teardown(void **state)
{
	store_destroy();
	return 0;
}

/* Put the key as apply would, and return what was recorded. */
static Attribution
put_as(IdentityKind kind, const char *user, int64_t proposed_ms)
{
	const Identity identity = {.kind = kind, .user = bytes_from_cstr(user)};
	MvccWrite w;

	mvcc_write_begin(&w, store_draft(), NULL, NULL);
	w.attribution = attribution_make(
		&identity, author_next_time_ms(store_draft(), proposed_ms));
	assert_int_equal(mvcc_put(&w, &(PutOp) {.key = KEY}, NULL), ERR_NONE);
	mvcc_write_end(&w);
	return author_get(mvcc_get(store_draft(), KEY, 0));
}

static int64_t
put_at(int64_t proposed_ms)
{
	return put_as(IDENTITY_TOKEN, "ann", proposed_ms).time_ms;
}

static void
compact(int64_t revision)
{
	assert_int_equal(mvcc_compact_begin(store_draft(), revision), ERR_NONE);
	while (!mvcc_compact_step(store_draft(), 2, NULL))
		store_publish();
	store_publish();
	store_reclaim();
}

static int64_t
revision_at(int64_t time_ms)
{
	return timehorizon_revision_at(store_draft(), time_ms);
}

static void
test_search_against_a_scan(void **state)
{
	int64_t times[100] = {0};

	assert_int_equal(revision_at(5), 0);
	for (int i = 2; i < 100; i++)
		times[i] = put_at(10 * i + i * 37 % 41);
	for (int compacted = 1; compacted < 100; compacted += 49)
	{
		compact(compacted);
		for (int64_t time_ms = 1; time_ms < 1100; time_ms++)
		{
			int want = 99;

			while (times[want] > time_ms)
				want--;
			assert_int_equal(revision_at(time_ms),
							 want < compacted || want == 1 ? 0 : want);
		}
	}
}

static void
test_revisions_without_a_time(void **state)
{
	assert_int_equal(put_at(0), 0);
	assert_int_equal(revision_at(50), 0);
	assert_int_equal(put_at(100), 100);
	assert_int_equal(revision_at(50), 0);
	assert_int_equal(revision_at(100), 3);
	/* an entry without a time */
	assert_int_equal(put_at(0), 100);
}

static void
test_horizon(void **state)
{
	put_at(100);
	put_at(FAR_MS);
	assert_false(timehorizon_sees_future(store_draft(),
										 FAR_MS - ATTRIBUTION_TOLERANCE_MS));
	assert_true(timehorizon_sees_future(store_draft(),
										FAR_MS - ATTRIBUTION_TOLERANCE_MS - 1));
	assert_true(timehorizon_advance(store_draft(), 3));
	assert_false(timehorizon_advance(store_draft(), 3));
	assert_int_equal(revision_at(FAR_MS), 0);

	/* a revision with a clock error neither causes nor ends a doubt */
	assert_int_equal(put_at(2 * FAR_MS), 2 * FAR_MS);
	assert_true(timehorizon_advance(store_draft(), 3));
	assert_true(timehorizon_sees_future(store_draft(), 200));
	assert_false(timehorizon_sees_future(store_draft(), FAR_MS));
	compact(3);
	assert_true(timehorizon_sees_future(store_draft(), 200));
	compact(4);
	assert_false(timehorizon_sees_future(store_draft(), 200));

	assert_int_equal(put_at(300), 300);
	assert_int_equal(put_at(200), 300);
	assert_int_equal(put_at(400), 400);
	assert_int_equal(revision_at(299), 0);
	assert_int_equal(revision_at(399), 6);
	assert_int_equal(revision_at(3 * FAR_MS), 7);
}

static void
test_horizon_row(void **state)
{
	const StoreVersion v = {.time_horizon = {9, 4}};
	StoreVersion loaded = {.kv_revision = 8};
	Buf row = {0};

	timehorizon_encode(&v, &row);
	assert_non_null(
		timehorizon_load(&loaded, TIME_HORIZON_KEY, buf_bytes(&row)));
	loaded.kv_revision = 9;
	for (size_t n = 0; n < row.len; n++)
		assert_non_null(timehorizon_load(&loaded, TIME_HORIZON_KEY,
										 bytes_make(row.data, n)));
	assert_null(timehorizon_load(&loaded, TIME_HORIZON_KEY, buf_bytes(&row)));
	assert_memory_equal(&loaded.time_horizon, &v.time_horizon,
						sizeof(TimeHorizon));
	buf_free(&row);
}

static void
test_long_name_counts(void **state)
{
	put_as(IDENTITY_TOKEN, "system:serviceaccount:shop", 1);
	assert_int_equal(store_draft()->live_bytes, KVVERSION_QUOTA_BYTES + 1 + 10);
	put_at(1);
	compact(3);
	assert_int_equal(store_draft()->live_bytes, KVVERSION_QUOTA_BYTES + 1);
}

static void
test_names(void **state)
{
	assert_int_equal(put_as(IDENTITY_NONE, "root", 1).user.len, 0);
	assert_int_equal(put_as(IDENTITY_MODULE, "ann", 1).kind, AUTHOR_MODULE);
	assert_int_equal(put_as(IDENTITY_CN, "ann", 1).kind, AUTHOR_USER);
	put_at(1);
	assert_int_equal(store_draft()->authors.nitems, 3);
	compact(store_draft()->kv_revision);
	assert_int_equal(store_draft()->authors.nitems, 1);
	assert_true(bytes_equal_cstr(
		author_get(mvcc_get(store_draft(), KEY, 0)).user, "ann"));
}

int
main(void)
{
#define TEST(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
	const struct CMUnitTest tests[] = {
		TEST(test_search_against_a_scan),
		TEST(test_revisions_without_a_time),
		TEST(test_horizon),
		TEST(test_horizon_row),
		TEST(test_long_name_counts),
		TEST(test_names),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
