/*
 * t_author.c
 *    Authors of versions: the life of a name, and its share of the quota.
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

#define KEY BYTES_LITERAL("k")

static int
setup(void **state)
{
	store_use_populate_thread(false);
	assert_true(store_create((size_t) 64 * 1024 * 1024));
	store_attach_writer();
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
	w.attribution = attribution_make(&identity, proposed_ms);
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
		TEST(test_long_name_counts),
		TEST(test_names),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
