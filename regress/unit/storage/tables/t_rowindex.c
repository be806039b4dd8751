/*
 * t_rowindex.c
 *    The index of a run finds exactly its rows, and takes a few bytes for each.
 */
#include "server.h"

/* this layer and below */
#include "storage/tables/rowindex.h"

/* what the tests share */
#include "unit_auth.h"

#define NKEYS 400

/* A positive number whose varint has a random length. */
static uint64_t
random_step(uint32_t max_bits)
{
	return (UINT64_C(1) << unit_random(max_bits)) + unit_random(2);
}

/* Fill in ascending keys, from the least to the greatest possible one. */
static void
make_keys(RowKey keys[NKEYS])
{
	keys[0] = (RowKey) {0};
	for (int i = 1; i < NKEYS - 1; i++)
	{
		keys[i] = keys[i - 1];
		if (unit_random(2) == 0)
			keys[i] =
				(RowKey) {keys[i].revision + random_step(50), unit_random(3)};
		else
			keys[i].sub_revision += (uint32_t) random_step(23);
	}
	keys[NKEYS - 1] = (RowKey) {UINT64_MAX, UINT32_MAX};
}

/* Add none, some or all keys, and look up each of them. */
static void
test_find(void **state)
{
	unit_seed(1);
	for (uint32_t percent = 0; percent <= 100; percent++)
	{
		RowIndex index = {0};
		RowKey keys[NKEYS];
		uint64_t sizes[NKEYS] = {0};
		uint32_t nfound = 0;

		make_keys(keys);
		for (int i = 1; i < NKEYS; i++)
		{
			if (unit_random(100) < percent)
				rowindex_add(&index, keys[i], sizes[i] = random_step(40));
			if (unit_random(100) == 0)
				rowindex_trim(&index);
		}
		for (int i = 0; i < NKEYS; i++)
		{
			uint32_t number;
			uint64_t bytes;

			assert_int_equal(rowindex_find(&index, keys[i], &number, &bytes),
							 sizes[i] != 0);
			assert_true(sizes[i] == 0 ||
						(number == nfound++ && bytes == sizes[i]));
		}
		assert_int_equal(index.nrows, nfound);
		rowindex_fini(&index);
	}
}

/* The groups add less than half a byte to the entries of three or four. */
static void
test_memory(void **state)
{
	static const struct
	{
		uint32_t rows_per_revision;
		uint64_t row_bytes;
		size_t entry_bytes;
	} cases[] = {{1, 127, 3}, {5000, 127, 3}, {1, 16383, 4}};
	const uint32_t nrows = 10000;

	for (size_t k = 0; k < lengthof(cases); k++)
	{
		const uint32_t n = cases[k].rows_per_revision;
		RowIndex index = {0};

		for (uint32_t i = 0; i < nrows; i++)
			rowindex_add(&index, (RowKey) {INT64_MAX / 2 + i / n, i % n},
						 cases[k].row_bytes);
		rowindex_trim(&index);
		assert_in_range(index.entries.cap + index.groups.cap, nrows,
						nrows * cases[k].entry_bytes + nrows / 2);
		rowindex_fini(&index);
	}
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_find),
		cmocka_unit_test(test_memory),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
