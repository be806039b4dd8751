/*
 * t_usage.c
 *    The record of use: its rows, its bounds, and discarding.
 */
#include "server.h"

/* what the tests share */
#include "unit_usage.h"
#include "usage_rows.h"

static UsageRows rows;

static int
setup(void **state)
{
	(void) setup_store(state);
	rows = (UsageRows) {.mcx = mcx};
	return 0;
}

static void
apply(Bytes reports)
{
	const UsageChange change = usage_rows_change(&rows);

	usage_apply(&change, reports);
}

static void
discard(Bytes subjects, int64_t now_s)
{
	const UsageChange change = usage_rows_change(&rows);

	usage_discard(&change, subjects, now_s);
}

static Bytes
report_of(char kind, const char *name, int64_t time_s)
{
	Buf reports = {.mcx = mcx};

	put_use(&reports, kind, bytes_from_cstr(name), BYTES_EMPTY,
			use_of(USAGE_READ, key_of("k"), time_s));
	return buf_bytes(&reports);
}

static void
record(const char *user, int64_t time_s)
{
	apply(report_of(USAGE_OF_USER, user, time_s));
}

static const UsageEntry *
entry_of(const char *user)
{
	return usage_of_user(store_draft(), bytes_from_cstr(user));
}

static int64_t
since_of(const char *user)
{
	return usage_since_s(store_draft(), entry_of(user));
}

static void
test_rows_give_the_same_state(void **state)
{
	const Bytes subjects[] = {B("ua"), B("uab"), B("ub"), B("aa"),
							  B("a"),  B("u"),	 B("")};
	size_t used;

	add_user("a");
	add_role("r");
	give_role("a", "r");
	give_range("r", PERM_READ, prefix_of("/a"));
	used = settled_bytes();
	unit_seed(1);
	for (int step = 1; step <= 3000; step++)
	{
		const Bytes subject = subjects[unit_random(4)];
		const UsageKind kind = unit_random(step % 8 == 0 ? USAGE_KINDS : 2);
		Buf reports = {.mcx = mcx};
		Buf roles = {.mcx = mcx};

		if (unit_random(8) == 0)
			role_names_add(&roles, B("r"));
		put_use(
			&reports, (char) subject.data[0],
			bytes_make(subject.data + 1, subject.len - 1), buf_bytes(&roles),
			use_of(kind, kind <= USAGE_WRITE ? hostile_range() : KEYRANGE_ALL,
				   T0 + 10 * step));
		apply(buf_bytes(&reports));
		if (unit_random(200) == 0)
			discard(subjects[unit_random(lengthof(subjects))],
					unit_random(2) * (T0 + 10 * step));
		if (unit_random(4) == 0)
			(void) settled_bytes();
		if (step % 100 == 0)
			assert_true(usage_rows_reload(&rows));
	}
	discard(BYTES_EMPTY, 0);
	assert_true(usage_rows_reload(&rows));
	assert_int_equal(store_draft()->usage.bytes, 0);
	assert_int_equal(settled_bytes(), used);
}

static void
test_a_repeated_report_writes_no_row(void **state)
{
	assert_int_equal(since_of("a"), 0);
	record("a", T0);
	assert_int_equal(since_of("a"), T0);
	assert_int_equal(since_of("b"), T0);
	rows.n = 0;
	record("a", T0);
	record("a", T0 + USAGE_REFRESH_S - 1);
	assert_int_equal(rows.n, 0);
	record("a", T0 + USAGE_REFRESH_S);
	assert_int_equal(entry_of("a")->last_s, T0 + USAGE_REFRESH_S);
}

/* The record must not claim that an evicted user has done nothing. */
static void
check_evicted(const char *user, int64_t last_s)
{
	assert_null(entry_of(user));
	assert_true(since_of(user) >= last_s + USAGE_LAG_S);
}

static void
test_users_who_are_not_stored_are_evicted_first(void **state)
{
	const int nevicted = 20;

	add_user("stored");
	record("stored", T0);
	/* an address is no stored user, whatever it looks like */
	apply(report_of(USAGE_OF_ADDRESS, "stored", T0));
	for (int i = 1; i < USAGE_MAX_ENTRIES + nevicted; i++)
		record(mcx_printf(mcx, "%d", i), T0 + i);
	assert_int_equal(store_draft()->usage.entries.nitems, USAGE_MAX_ENTRIES);
	assert_null(cowtree_get(&store_draft()->usage.entries, B("astored")));
	for (int i = 1; i <= nevicted; i++)
		check_evicted(mcx_printf(mcx, "%d", i), T0 + i);
	assert_non_null(entry_of(mcx_printf(mcx, "%d", nevicted + 1)));
	assert_non_null(entry_of("stored"));
	assert_int_equal(since_of("stored"), T0);

	/* the new entry of an evicted user lacks the earlier use */
	record("1", T0 + 100000);
	assert_true(entry_of("1")->since_s > T0 + 1);
	assert_true(usage_rows_reload(&rows));
}

static void
test_the_oldest_stored_user_is_evicted(void **state)
{
	for (int i = 0; i <= USAGE_MAX_ENTRIES; i++)
	{
		add_user(mcx_printf(mcx, "%d", i));
		record(mcx_printf(mcx, "%d", i), i == 77 ? T0 : T0 + 1 + i);
	}
	check_evicted("77", T0);
	assert_int_equal(store_draft()->usage.entries.nitems, USAGE_MAX_ENTRIES);

	/* an entry without use has still told from when on it is complete */
	discard(B("u5"), T0 + 100000);
	record("77", T0 + 100001);
	assert_null(entry_of("5"));
	assert_true(since_of("5") >= T0 + 100000);
}

static void
test_eviction_by_bytes(void **state)
{
	Buf roles = {.mcx = mcx};
	int n;

	for (int i = 0; i < 256; i++)
		role_names_add(&roles, bytes_from_cstr(mcx_printf(mcx, "%01000d", i)));
	n = (int) (USAGE_MAX_BYTES / roles.len) + 3;
	record("root", T0);
	for (int i = 1; i <= n; i++)
	{
		Buf reports = {.mcx = mcx};

		put_use(&reports, USAGE_OF_USER,
				bytes_from_cstr(mcx_printf(mcx, "%d", i)), buf_bytes(&roles),
				use_of(USAGE_LOGIN, KEYRANGE_ALL, T0 + i));
		apply(buf_bytes(&reports));
		assert_true(store_draft()->usage.bytes <= USAGE_MAX_BYTES);
	}
	check_evicted("3", T0 + 3);
	assert_non_null(entry_of("4"));
	assert_non_null(entry_of("root"));
}

static void
test_trim(void **state)
{
	const UsageChange change = usage_rows_change(&rows);
	uint64_t bytes;

	record("old", T0);
	record("new", T0 + 1);
	bytes = store_draft()->usage.bytes;
	usage_trim(&change, 0);
	usage_trim(&change, bytes);
	assert_int_equal(store_draft()->usage.bytes, bytes);
	usage_trim(&change, bytes - 1);
	check_evicted("old", T0);
	assert_non_null(entry_of("new"));
}

static void
test_discard(void **state)
{
	const UsageTable *table = &store_draft()->usage;

	record("a", T0);
	record("ab", T0);
	apply(report_of(USAGE_OF_ADDRESS, "10.0.0.1", T0));
	apply(report_of(USAGE_OF_ADDRESS, "10.0.0.2", T0));

	discard(B("ua"), T0 + 5);
	assert_int_equal(usage_last_s(entry_of("a"), USAGE_READ, NULL), 0);
	assert_int_equal(usage_last_s(entry_of("ab"), USAGE_READ, NULL), T0);
	record("a", T0 + 6);
	assert_int_equal(since_of("a"), T0 + 5);
	assert_int_equal(since_of("ab"), T0);

	discard(B("a"), T0 + 7);
	assert_int_equal(table->entries.nitems, 2);
	assert_int_equal(table->since_s, T0 + 7);
	assert_int_equal(since_of("ab"), T0);
	discard(B("ua"), 0);
	assert_null(entry_of("a"));
	discard(BYTES_EMPTY, T0 + 8);
	assert_int_equal(table->entries.nitems, 0);
	assert_int_equal(since_of("ab"), T0 + 8);
	assert_true(usage_rows_reload(&rows));
}

static void
test_a_malformed_report_ends_the_entry(void **state)
{
	/* subject, roles, items */
	const Bytes bad[] = {B("\0\0\0"), B("\1u\0\0"), B("\2xb\0\0"),
						 B("\2ub\1r\0"), B("\2ub\0\177")};
	const Bytes first = report_of(USAGE_OF_USER, "a", T0);
	const Bytes last = report_of(USAGE_OF_USER, "c", T0);

	for (size_t i = 0; i < lengthof(bad); i++)
	{
		Buf reports = {.mcx = mcx};

		buf_append(&reports, first.data, first.len);
		buf_append(&reports, bad[i].data, bad[i].len);
		buf_append(&reports, last.data, last.len);
		apply(buf_bytes(&reports));
		assert_non_null(entry_of("a"));
		assert_int_equal(store_draft()->usage.entries.nitems, 1);
		discard(BYTES_EMPTY, 0);
	}

	/* a report without a valid item makes no entry */
	apply(B("\2ub\0\2\77\77"));
	assert_null(entry_of("b"));
}

static void
test_damaged_rows_are_refused(void **state)
{
	Buf key = {.mcx = mcx};
	Buf row = {.mcx = mcx};

	record("a", T0);
	usage_encode_row(store_draft(), entry_of("a"), &key, &row);
	assert_null(usage_load(NULL, buf_bytes(&key), buf_bytes(&row)));
	for (size_t len = 0; len < row.len; len++)
		assert_non_null(
			usage_load(NULL, buf_bytes(&key), bytes_make(row.data, len)));
	assert_non_null(usage_load(NULL, B("usage"), buf_bytes(&row)));
	assert_non_null(usage_load(NULL, B("usageu"), buf_bytes(&row)));
	assert_non_null(usage_load(NULL, B("usagexa"), buf_bytes(&row)));
	buf_put_u8(&row, 0);
	assert_non_null(usage_load(NULL, buf_bytes(&key), buf_bytes(&row)));
}

static void
report_profile(const char *user, UsageProfile profile)
{
	const UsageChange change = usage_rows_change(&rows);
	uint8_t subject[USAGE_SUBJECT_BYTES];
	Buf profiles = {.mcx = mcx};

	usage_put_profile(
		&profiles, usage_subject(USAGE_OF_USER, bytes_from_cstr(user), subject),
		BYTES_EMPTY, &profile);
	usage_apply_profiles(&change, buf_bytes(&profiles));
}

/* The row and its counted size are those of release 3.0.0. */
static void
test_an_entry_without_a_profile_is_as_in_format_8(void **state)
{
	Buf row = {.mcx = mcx};

	record("a", 100);
	usage_save(store_draft(), &entry_of("a")->item, &row);
	assert_true(bytes_equal(bytes_make(row.data + 1, row.len - 1),
							B("\144\0\7\0\0\1k\0\144\0")));
	assert_int_equal(store_draft()->usage.bytes, 9);
}

static void
test_a_label_stays_until_the_name_changes_hands(void **state)
{
	report_profile("a", (UsageProfile) {true, T0, label_make(B("Ann"))});
	record("a", T0);
	report_profile("a", (UsageProfile) {.is_module_user = true});
	assert_true(usage_rows_reload(&rows));
	assert_true(bytes_equal(usage_label(entry_of("a")), B("Ann")));
	report_profile("a", (UsageProfile) {0});
	assert_true(usage_rows_reload(&rows));
	assert_int_equal(usage_label(entry_of("a")).len, 0);
	assert_false(usage_is_of_module_user(entry_of("a")));
}

static void
test_a_person_without_use_is_evicted_by_age(void **state)
{
	const UsageChange change = usage_rows_change(&rows);

	record("old", T0);
	report_profile("new", (UsageProfile) {true, T0 + 1, label_make(B("New"))});
	usage_trim(&change, store_draft()->usage.bytes - 1);
	assert_null(entry_of("old"));
	assert_non_null(entry_of("new"));
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown_store)
		TEST(test_rows_give_the_same_state),
		TEST(test_a_repeated_report_writes_no_row),
		TEST(test_users_who_are_not_stored_are_evicted_first),
		TEST(test_the_oldest_stored_user_is_evicted),
		TEST(test_eviction_by_bytes),
		TEST(test_trim),
		TEST(test_discard),
		TEST(test_a_malformed_report_ends_the_entry),
		TEST(test_damaged_rows_are_refused),
		TEST(test_an_entry_without_a_profile_is_as_in_format_8),
		TEST(test_a_label_stays_until_the_name_changes_hands),
		TEST(test_a_person_without_use_is_evicted_by_age),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
