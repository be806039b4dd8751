/*
 * t_usageset.c
 *    A set of uses has bounds, forgets nothing, and respects permissions when
 *    it merges.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"

/* what the tests share */
#include "unit_usage.h"

/* the largest encoding of an item */
#define ITEM_MAX_BYTES (2 * USAGE_KEY_BYTES + 20)

static UsageSet set;
static UsageEdges edges;

/* Take the present permissions of the user "u". */
static void
renew_edges(void)
{
	usageedges_free(&edges);
	edges = usage_edges(store_draft(), B("u"), BYTES_EMPTY);
}

static int
setup(void **state)
{
	(void) setup_store(state);
	add_user("u");
	add_role("r");
	give_role("u", "r");
	renew_edges();
	return 0;
}

static int
teardown(void **state)
{
	usageset_free(&set);
	usageedges_free(&edges);
	return teardown_store(state);
}

static const UsageItem *
add(UsageItem use)
{
	const UsageItem *item = usageset_add(&set, &use, &edges);

	assert_int_equal(item->kind, use.kind);
	assert_true(keyrange_covers(&item->keys, &use.keys));
	return item;
}

static void
write_keys(const char *prefix, int n, int64_t time_s)
{
	for (int i = 0; i < n; i++)
		(void) add(use_of(USAGE_WRITE,
						  key_of(mcx_printf(mcx, "%s%d", prefix, i)), time_s));
}

static Bytes
encoded(const UsageSet *from)
{
	Buf out = {.mcx = mcx};

	usageset_encode(from, &out);
	assert_true(usageset_is_valid(buf_bytes(&out)));
	assert_true(out.len <= from->n * ITEM_MAX_BYTES);
	return buf_bytes(&out);
}

/* Each use lies in an item of the set whose time is late enough. */
static void
check_remembered(const UsageSet *in, const UsageItem *uses, uint32_t nuses)
{
	UsageItem items[2 * USAGE_MAX_RANGES + 1];
	Cursor cur = cursor_make(encoded(in));
	uint32_t n = 0;

	while (usageitem_next(&cur, &items[n]))
		assert_true(++n < lengthof(items));
	for (uint32_t i = 0; i < nuses; i++)
	{
		uint32_t j = 0;

		while (j < n && (items[j].kind != uses[i].kind ||
						 items[j].last_s + USAGE_REFRESH_S <= uses[i].last_s ||
						 !keyrange_covers(&items[j].keys, &uses[i].keys)))
			j++;
		if (j == n)
			fail_msg("use %u of %u is forgotten", i, nuses);
	}
}

/* Move what has changed to another set, in reports of a random size. */
static void
report_to(UsageSet *receiver)
{
	while (set.nchanged > 0)
	{
		const size_t max_bytes = ITEM_MAX_BYTES + unit_random(1000);
		Buf out = {.mcx = mcx};
		UsageItem item;

		usageset_take_changed(&set, &out, max_bytes);
		assert_in_range(out.len, 1, max_bytes);
		for (Cursor cur = cursor_make(buf_bytes(&out));
			 usageitem_next(&cur, &item);)
			(void) usageset_add(receiver, &item, &edges);
	}
}

/* Permissions change meanwhile, so that merged ranges become stale. */
static void
test_no_hostile_use_is_forgotten(void **state)
{
	static UsageItem uses[1500];

	for (uint64_t seed = 1; seed <= 10; seed++)
	{
		UsageSet receiver = {0};
		UsageSet decoded = {0};

		unit_seed(seed);
		for (uint32_t i = 0; i < lengthof(uses); i++)
		{
			if (unit_random(300) == 0)
			{
				give_range("r", unit_random(3), hostile_range());
				renew_edges();
			}
			uses[i] = use_of(unit_random(2), hostile_range(), T0 + 10 * i);
			(void) add(uses[i]);
			if (i % 100 == 0)
				check_remembered(&set, uses, i + 1);
			if (unit_random(20) == 0)
				report_to(&receiver);
		}
		check_remembered(&set, uses, lengthof(uses));

		/* each of the two sets may keep a time that is a little old */
		report_to(&receiver);
		for (uint32_t i = 0; i < lengthof(uses); i++)
			uses[i].last_s -= USAGE_REFRESH_S;
		check_remembered(&receiver, uses, lengthof(uses));

		usageset_decode(&decoded, encoded(&set));
		assert_int_equal(decoded.nchanged, 0);
		assert_true(bytes_equal(encoded(&decoded), encoded(&set)));
		usageset_free(&decoded);
		usageset_free(&receiver);
		usageset_free(&set);
		mcx_reset(mcx);
	}
}

static void
test_a_flood_of_keys_leaves_rare_keys_exact(void **state)
{
	const uint32_t n = 300000;
	UsageItem *uses = mcx_alloc(mcx, n * sizeof(*uses));

	unit_seed(1);
	(void) add(use_of(USAGE_WRITE, key_of("/rare/key"), T0));
	for (uint32_t i = 0; i < n; i++)
	{
		const char *key = mcx_printf(mcx, "/flood/%u/%u/%u", unit_random(40),
									 unit_random(40), i);

		uses[i] = use_of(USAGE_WRITE, key_of(key), T0);
		(void) add(uses[i]);
		assert_true(set.n <= USAGE_MAX_RANGES);
	}
	check_remembered(&set, uses, n);
	assert_false(add(use_of(USAGE_WRITE, key_of("/rare/key"), T0))->is_merged);
}

static void
test_odd_ranges(void **state)
{
	const UsageItem inverted =
		use_of(USAGE_READ, keyrange_make(B("b"), B("a")), T0);
	const UsageItem all =
		use_of(USAGE_READ, keyrange_make(BYTES_EMPTY, OPEN_END), T0);
	const KeyRange b = key_of("b");

	assert_int_equal(
		keyrange_compare(&usageset_add(&set, &inverted, &edges)->keys, &b), 0);
	assert_int_equal(keyrange_compare(&usageset_add(&set, &all, &edges)->keys,
									  &KEYRANGE_ALL),
					 0);
	/* a read of all keys hides no other use */
	(void) add(use_of(USAGE_READ, key_of("c"), T0));
	assert_int_equal(set.n, 3);
	(void) encoded(&set);
}

/* The time of the last write that touches the keys; 0: there is none. */
static int64_t
last_write_s(KeyRange keys)
{
	return usage_last_s(&(UsageEntry) {.items = encoded(&set)}, USAGE_WRITE,
						&keys);
}

static void
test_no_merge_crosses_an_edge(void **state)
{
	for (char c = 'a'; c <= 'z'; c++)
		give_range("r", PERM_WRITE, prefix_of(mcx_printf(mcx, "/app/%c", c)));
	renew_edges();
	for (char c = 'a'; c <= 'z'; c += 2)
		write_keys(mcx_printf(mcx, "/app/%c", c), 100, T0);
	for (char c = 'a'; c <= 'z'; c++)
		assert_int_equal(last_write_s(prefix_of(mcx_printf(mcx, "/app/%c", c))),
						 (c - 'a') % 2 == 0 ? T0 : 0);
}

static void
test_the_bound_holds_with_more_cells_than_ranges(void **state)
{
	for (int i = 0; i < 3 * USAGE_MAX_RANGES; i++)
		give_range("r", PERM_WRITE, key_of(mcx_printf(mcx, "/k/%d", i)));
	renew_edges();
	write_keys("/k/", 3 * USAGE_MAX_RANGES, T0);
	assert_true(set.n <= USAGE_MAX_RANGES);
	assert_int_equal(last_write_s(prefix_of("/l")), 0);
}

static void
test_a_repeated_use_changes_the_time_seldom(void **state)
{
	const int64_t later_s = T0 + USAGE_REFRESH_S;
	Buf out = {.mcx = mcx};

	write_keys("/app/", 100, T0);
	usageset_take_changed(&set, &out, SIZE_MAX);
	write_keys("/app/", 100, later_s - 1);
	write_keys("/app/", 100, 1);
	assert_int_equal(set.nchanged, 0);
	write_keys("/app/", 100, later_s);
	assert_int_equal(set.nchanged, 1);
	assert_int_equal(last_write_s(prefix_of("/app/")), later_s);
	assert_int_equal(add(use_of(USAGE_WRITE, key_of("/app/x"), T0))->first_s,
					 T0);
}

static void
test_a_stale_range_gets_no_new_time(void **state)
{
	const int64_t later_s = T0 + 10 * USAGE_REFRESH_S;

	write_keys("/app/", 100, T0);
	assert_int_equal(set.n, 1);
	give_range("r", PERM_WRITE, prefix_of("/app/a"));
	give_range("r", PERM_WRITE, prefix_of("/app/b"));
	renew_edges();
	write_keys("/app/a", 100, later_s);
	assert_int_equal(last_write_s(prefix_of("/app/a")), later_s);
	assert_int_equal(last_write_s(prefix_of("/app/b")), T0);
}

static void
test_invalid_encodings(void **state)
{
	/* kind, is_merged, key, range_end, first_s, last_s - first_s */
	const Bytes good = B("\0\0\1a\1b\5\0");
	const Bytes bad[] = {
		B("\77\0\1a\0\5\0"),
		B("\0\2\1a\0\5\0"),
		B("\0\0\0\1b\5\0"),
		B("\0\0\1b\1a\5\0"),
		B("\0\0\1a\0\377\377\377\377\377\177\0"),
		B("\0\0\1a\0\5\377\377\377\377\377\177"),
		/* twice, and in the wrong order */
		B("\0\0\1a\0\5\0\0\0\1a\0\5\0"),
		B("\0\0\1b\0\5\0\0\0\1a\0\5\0"),
		B("\1\0\1a\0\5\0\0\0\1b\0\5\0"),
	};
	UsageItem item;
	Buf out = {.mcx = mcx};

	assert_true(usageset_is_valid(good));
	for (size_t len = 1; len < good.len; len++)
		assert_false(usageset_is_valid(bytes_make(good.data, len)));
	for (size_t i = 0; i < lengthof(bad); i++)
		assert_false(usageset_is_valid(bad[i]));
	for (int i = 0; i <= USAGE_MAX_RANGES; i++)
	{
		item = use_of(USAGE_READ, key_of(mcx_printf(mcx, "%03d", i)), T0);
		usageitem_put(&out, &item);
		assert_int_equal(usageset_is_valid(buf_bytes(&out)),
						 i < USAGE_MAX_RANGES);
	}
	for (int len = USAGE_KEY_BYTES; len <= USAGE_KEY_BYTES + 1; len++)
	{
		item = use_of(USAGE_READ, key_of(mcx_printf(mcx, "%*s", len, "")),
					  CLOCK_MAX_S);
		out.len = 0;
		usageitem_put(&out, &item);
		assert_int_equal(usageset_is_valid(buf_bytes(&out)),
						 len == USAGE_KEY_BYTES);
	}
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown)
		TEST(test_no_hostile_use_is_forgotten),
		TEST(test_a_flood_of_keys_leaves_rare_keys_exact),
		TEST(test_odd_ranges),
		TEST(test_no_merge_crosses_an_edge),
		TEST(test_the_bound_holds_with_more_cells_than_ranges),
		TEST(test_a_repeated_use_changes_the_time_seldom),
		TEST(test_a_stale_range_gets_no_new_time),
		TEST(test_invalid_encodings),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
