/*
 * t_capacity.c
 *    The promises of capacity.c, for random limits and random requests.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "storage/ipc/capacity.h"
#include "unit_auth.h"

#define ROUNDS 20000
#define MAX_MEMBERS 7
#define MAX_ENTRIES 4096

/* A number of bytes from 2^least to 2^(most + 1), of any order of magnitude. */
static uint64_t
random_bytes(uint32_t least, uint32_t most)
{
	const uint64_t base = UINT64_C(1)
						  << (least + unit_random(most - least + 1));

	return base + base * unit_random(1 << 20) / (1 << 20);
}

/* An empty store, which sometimes has no quota. */
static StoreSize
random_limits(void)
{
	return (StoreSize) {
		.quota_bytes = unit_random(10) == 0 ? INT64_MAX : random_bytes(16, 38),
		.memory_limit_bytes = random_bytes(22, 40),
	};
}

/* A number up to 1.25 times the limit, and often within a byte of the limit. */
static uint64_t
random_near(uint64_t limit)
{
	return unit_random(4) == 0 ? limit - 1 + unit_random(3) :
								 limit * unit_random(1250) / 1000;
}

/* The oracle: what users may have of the memory. */
static uint64_t
memory_for_users(const StoreSize *size)
{
	return size->memory_limit_bytes - size->memory_limit_bytes / 20;
}

/* The reported figures say "full" exactly if the smallest put is refused. */
static void
test_full_means_refused(void **state)
{
	unit_seed(1);
	for (int i = 0; i < ROUNDS; i++)
	{
		StoreSize size = random_limits();
		bool is_full;

		size.memory_bytes = random_near(memory_for_users(&size));
		size.stored_bytes =
			size_min(random_near(capacity_bytes(&size)), size.memory_bytes);
		is_full = size.stored_bytes >= size.quota_bytes ||
				  size.memory_bytes >= memory_for_users(&size);
		assert_int_equal(capacity_bytes(&size),
						 size_min(size.quota_bytes, memory_for_users(&size)));
		assert_int_equal(capacity_used_bytes(&size) >= capacity_bytes(&size),
						 is_full);
		assert_int_equal(capacity_is_reached(&size), is_full);
		assert_int_equal(capacity_admit(&size, 1),
						 !is_full ? ERR_NONE :
						 size.stored_bytes >= size.quota_bytes ?
									ERR_USER_QUOTA_EXCEEDED :
									ERR_USER_STORE_FULL);
	}
}

/* Twice the data is twice the used size, so that a forecast holds. */
static void
test_used_is_linear(void **state)
{
	unit_seed(2);
	for (int i = 0; i < ROUNDS; i++)
	{
		StoreSize size = random_limits();
		uint64_t half;

		size.stored_bytes = random_near(capacity_bytes(&size)) / 2;
		size.memory_bytes = size.stored_bytes * (1 + unit_random(4));
		half = capacity_used_bytes(&size);
		size.stored_bytes *= 2;
		size.memory_bytes *= 2;
		assert_in_range(capacity_used_bytes(&size), 2 * half, 2 * half + 1);
	}
}

/* A claim takes once or twice its size in memory. */
static void
apply_claim(StoreSize *size, uint64_t claim)
{
	size->stored_bytes += claim;
	size->memory_bytes += claim * (1 + unit_random(2));
}

/*
 * Users send requests of any size, one at a time.  They always fill the
 * capacity, and never take more than half of root's reserve.
 */
static void
test_users_fill_but_spare_root(void **state)
{
	unit_seed(3);
	for (int i = 0; i < ROUNDS / 10; i++)
	{
		StoreSize size = random_limits();
		const uint64_t capacity = capacity_bytes(&size);

		while (!capacity_is_reached(&size))
		{
			const uint64_t claim = 1 + (2 * capacity >> unit_random(12));

			if (capacity_admit(&size, claim) == ERR_NONE)
				apply_claim(&size, claim);
			else
				assert_true(claim > capacity / 100);
		}
		assert_true(size.stored_bytes <=
					size.quota_bytes + size.quota_bytes / 40);
		assert_true(size.memory_bytes <=
					size.memory_limit_bytes - size.memory_limit_bytes / 40);
	}
}

/*
 * All members admit as much as they may, and the log applies it at any pace.
 * Root keeps some room if its reserve holds four requests for each member.
 */
static void
test_members_spare_root(void **state)
{
	static struct
	{
		uint32_t member;
		uint64_t claim;
	} log[MAX_ENTRIES];

	unit_seed(4);
	for (int i = 0; i < ROUNDS / 100; i++)
	{
		StoreSize size = random_limits();
		const uint32_t nmembers = 1 + unit_random(MAX_MEMBERS);
		const uint64_t largest = capacity_bytes(&size) / 20 / 4 / nmembers;
		const uint32_t slowness = 1 << unit_random(7);
		uint64_t unapplied[MAX_MEMBERS] = {0};
		size_t nlogged = 0;
		size_t napplied = 0;

		while (!capacity_is_reached(&size) || napplied < nlogged)
		{
			const uint32_t member = unit_random(nmembers);
			const uint64_t limit = capacity_unapplied_limit(&size, nmembers);
			/* a transaction that copies values may take half of the limit */
			const uint64_t claim =
				size_max(largest, limit / 2 * unit_random(2)) >> unit_random(2);

			if (unapplied[member] < limit &&
				capacity_admit(&size, claim) == ERR_NONE)
			{
				assert_true(nlogged < MAX_ENTRIES);
				log[nlogged].member = member;
				log[nlogged++].claim = claim;
				unapplied[member] += claim;
			}
			if (napplied < nlogged && unit_random(slowness) == 0)
			{
				unapplied[log[napplied].member] -= log[napplied].claim;
				apply_claim(&size, log[napplied++].claim);
			}
		}
		assert_true(size.stored_bytes <
					size.quota_bytes + size.quota_bytes / 20);
		assert_true(size.memory_bytes < size.memory_limit_bytes);
	}
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_full_means_refused),
		cmocka_unit_test(test_used_is_linear),
		cmocka_unit_test(test_users_fill_but_spare_root),
		cmocka_unit_test(test_members_spare_root),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
