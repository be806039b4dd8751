/*
 * t_rangeset.c
 *    Sets of keys and prefixes, against a test of each short key.
 */
#include "unit_auth.h"

/* this layer and below */
#include "common/rangeset.h"

/* Bounds have up to two bytes, so keys of three show each difference. */
static const uint8_t alphabet[] = {0x00, 0x01, 'a', 'b', 'c', 0xfe, 0xff};
#define NLETTERS lengthof(alphabet)
#define NKEYS (NLETTERS * (1 + NLETTERS * (1 + NLETTERS)))

static uint8_t key_bytes[NKEYS][3];
static Bytes keys[NKEYS]; /* the shorter ones first */

static void
make_keys(void)
{
	for (size_t i = 0; i < NKEYS; i++)
	{
		Bytes stem = i < NLETTERS ? BYTES_EMPTY : keys[i / NLETTERS - 1];

		if (stem.len > 0)
			memcpy(key_bytes[i], stem.data, stem.len);
		key_bytes[i][stem.len] = alphabet[i % NLETTERS];
		keys[i] = bytes_make(key_bytes[i], stem.len + 1);
	}
}

static KeyRange
random_range(void)
{
	const uint32_t nbounds = NLETTERS * (1 + NLETTERS);
	KeyRange range = {
		.kind = unit_random(8) == 0 ? KEYRANGE_FROM : unit_random(2),
		.begin = keys[unit_random(nbounds)],
		.end = keys[unit_random(nbounds)],
	};

	return keyrange_is_empty(&range) ? random_range() : range;
}

/* has[i] becomes true if the set has keys[i]. */
static RangeSet
random_set(MemContext *mcx, bool has[NKEYS])
{
	RangeSet set = {.mcx = mcx};

	memset(has, 0, NKEYS);
	for (uint32_t n = unit_random(6); n > 0; n--)
	{
		KeyRange range = random_range();

		rangeset_add(&set, &range);
		for (size_t i = 0; i < NKEYS; i++)
			has[i] |= keyrange_contains(&range, keys[i]);
	}
	rangeset_normalize(&set);
	return set;
}

static void
test_difference_covers_and_overlaps(void **state)
{
	for (int round = 0; round < 3000; round++)
	{
		MemContext *mcx = mcx_create(NULL, "test");
		bool in_a[NKEYS];
		bool in_b[NKEYS];
		const RangeSet a = random_set(mcx, in_a);
		const RangeSet b = random_set(mcx, in_b);
		const RangeSet rest = rangeset_subtract(&a, &b);
		const KeyRange asked = random_range();
		bool has_all = true;
		bool has_any = false;

		for (size_t i = 0; i < NKEYS; i++)
		{
			const KeyRange key = {.begin = keys[i]};
			bool has = in_a[i] && !in_b[i];

			assert_int_equal(rangeset_covers(&rest, &key), has);
			has_all &= has || !keyrange_contains(&asked, keys[i]);
			has_any |= has && keyrange_contains(&asked, keys[i]);
		}
		assert_int_equal(rangeset_covers(&rest, &asked), has_all);
		assert_int_equal(rangeset_overlaps(&rest, &asked), has_any);
		mcx_destroy(mcx);
	}
}

static void
test_single_key_comes_back(void **state)
{
	RangeSet set = {.mcx = mcx_create(NULL, "test")};

	rangeset_add(&set, &(KeyRange) {.begin = B("k")});
	rangeset_add(&set, &(KeyRange) {KEYRANGE_SPAN, B("m"), B("m\1")});
	rangeset_normalize(&set);
	assert_int_equal(rangeset_get(&set, 0).kind, KEYRANGE_POINT);
	assert_int_equal(rangeset_get(&set, 1).kind, KEYRANGE_SPAN);
	mcx_destroy(set.mcx);
}

static void
test_prefixes(void **state)
{
	uint8_t end[3];

	for (size_t i = 0; i < NKEYS; i++)
	{
		const KeyRange range = keyrange_prefix(keys[i], end);

		assert_true(bytes_equal(keyrange_common_prefix(&range), keys[i]));
		for (size_t j = 0; j < NKEYS; j++)
			assert_int_equal(keyrange_contains(&range, keys[j]),
							 bytes_begin_with(keys[j], keys[i]));
	}
	for (int round = 0; round < 3000; round++)
	{
		const KeyRange range = random_range();
		const KeyRange prefix =
			keyrange_prefix(keyrange_common_prefix(&range), end);

		assert_true(keyrange_covers(&prefix, &range));
	}
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_difference_covers_and_overlaps),
		cmocka_unit_test(test_single_key_comes_back),
		cmocka_unit_test(test_prefixes),
	};

	unit_seed(1);
	make_keys();
	return cmocka_run_group_tests(tests, NULL, NULL);
}
