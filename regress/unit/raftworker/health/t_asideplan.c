/*
 * t_asideplan.c
 *    The promises of the plan, for generated clusters and reports.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "raftworker/health/asideplan.h"

#define MIB ((uint64_t) 1024 * 1024)
#define MAX_MEMBERS 7
#define CASES 200000

static const PlanMember healthy = {
	.resources = {.disk = DISK_PLENTY, .memory_capacity = 600 * MIB},
	.is_voter = true,
	.is_connected = true,
};

/* Fill the array with a cluster in any state, and return its size. */
static uint32_t
generate(PlanMember *members)
{
	static const uint64_t capacities[] = {23, 120, 550, 600, 2500};
	const uint32_t n = 1 + (uint32_t) (random() % MAX_MEMBERS);

	for (PlanMember *m = members; m < members + n; m++)
	{
		*m = healthy;
		m->is_voter = m == members || random() % 6 != 0;
		m->is_connected = random() % 6 != 0;
		m->is_aside = random() % 2;
		if (random() % 2)
			m->resources.disk = (DiskLevel) (random() % 4);
		if (random() % 2)
			m->resources.memory_capacity =
				capacities[(size_t) random() % lengthof(capacities)] * MIB;
		m->resources.lacks_memory = random() % 3 == 0;
		m->resources.expects_room = random() % 4 == 0;
		m->resources.is_exhausted = random() % 10 == 0;
		if (m->resources.disk == DISK_UNKNOWN)
			m->resources = (MemberResources) {0};
	}
	return n;
}

/* Only members in need are set aside, and never at the cost of the quorum. */
static void
test_quorum_remains(void **state)
{
	uint32_t ncases_with_aside = 0;

	for (int i = 0; i < CASES; i++)
	{
		PlanMember members[MAX_MEMBERS];
		const uint32_t n = generate(members);
		uint32_t nvoters = 0;
		uint32_t naside = 0;
		uint32_t nworking = 0;

		asideplan_decide(members, n, random() % 2);
		for (const PlanMember *m = members; m < members + n; m++)
		{
			const bool is_short = m->resources.disk == DISK_SHORT;

			assert_true(!m->is_aside || is_short || m->resources.lacks_memory ||
						m->resources.is_exhausted);
			assert_true(m->is_aside || m->is_voter || !is_short);
			assert_true(m->is_aside || !m->resources.is_exhausted);
			nvoters += m->is_voter;
			naside += m->is_voter && m->is_aside && !m->resources.is_exhausted;
			nworking +=
				m->is_voter && m->is_connected && !m->is_aside && !is_short;
		}
		assert_true(naside == 0 || 2 * nworking > nvoters);
		ncases_with_aside += naside > 0;
	}
	assert_true(ncases_with_aside > CASES / 20);
}

/* Any subset of equal members fails in one of two ways. */
static void
test_exactly_minorities(void **state)
{
	for (uint32_t n = 1; n <= MAX_MEMBERS; n++)
		for (uint32_t failed = 0; failed < 1U << n; failed++)
			for (uint32_t small = failed;; small = (small - 1) & failed)
			{
				const bool is_minority =
					2 * (uint32_t) __builtin_popcount(failed) < n;
				PlanMember members[MAX_MEMBERS];

				for (uint32_t i = 0; i < n; i++)
				{
					members[i] = healthy;
					if (small & 1U << i)
					{
						members[i].resources.memory_capacity = 120 * MIB;
						members[i].resources.lacks_memory = true;
					}
					else if (failed & 1U << i)
						members[i].resources.disk = DISK_SHORT;
				}
				asideplan_decide(members, n, false);
				for (uint32_t i = 0; i < n; i++)
				{
					if (is_minority || small == 0 || small == failed)
						assert_int_equal(members[i].is_aside,
										 is_minority && (failed & 1U << i));
				}
				if (small == 0)
					break;
			}
}

/* Members that fill up together stay in service while the operator frees them.
 */
static void
test_filling_together(void **state)
{
	PlanMember members[] = {healthy, healthy, healthy};

	members[0].resources.lacks_memory = true;
	asideplan_decide(members, 3, false);
	assert_false(members[0].is_aside);

	members[0].resources.disk = DISK_SHORT;
	members[1].resources.disk = DISK_LOW;
	asideplan_decide(members, 3, false);
	assert_false(members[0].is_aside);

	/* the other two have been defragmented */
	members[1] = healthy;
	members[0].resources.expects_room = true;
	asideplan_decide(members, 3, true);
	assert_false(members[0].is_aside);

	/* or their volumes have been enlarged */
	members[0].resources.expects_room = false;
	asideplan_decide(members, 3, true);
	assert_true(members[0].is_aside);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_quorum_remains),
		cmocka_unit_test(test_exactly_minorities),
		cmocka_unit_test(test_filling_together),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
