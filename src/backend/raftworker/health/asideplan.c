/*
 * asideplan.c
 *    Decides which members are set aside for lack of disk space or memory.
 *
 * A member is set aside if it lacks a resource and a quorum of the other voters
 * does not share its problem.  If all members run short together, none is set
 * aside: they must all see the deletions that free them.
 *
 * The decision depends only on the reports, so a new leader repeats that of the
 * old one, and a member is taken back as soon as the cluster needs it, unless
 * it has found that it cannot catch up.  See
 * doc/internals/design/disk-space.md.
 */
#include "server.h"

/* this layer and below */
#include "raftworker/health/asideplan.h"

static bool has_larger_quorum(const PlanMember *members, uint32_t n,
							  const PlanMember *small);
static bool has_roomy_quorum(const PlanMember *members, uint32_t n);
static bool can_stand_in(const PlanMember *member);
static bool is_quorum(const PlanMember *members, uint32_t n, uint32_t nvoters);

/* Memory comes first, because a member that is set aside cannot stand in. */
void
asideplan_decide(PlanMember *members, uint32_t n, bool has_alarm)
{
	bool can_spare_disk;

	for (PlanMember *m = members; m < members + n; m++)
		m->is_aside =
			m->resources.is_exhausted ||
			(m->resources.lacks_memory && has_larger_quorum(members, n, m));
	can_spare_disk = has_roomy_quorum(members, n);
	for (PlanMember *m = members; m < members + n; m++)
	{
		if (m->resources.disk != DISK_SHORT)
			continue;
		/* under the alarm, wait for a member that is about to have room */
		if (!m->is_voter ||
			(can_spare_disk && !(has_alarm && m->resources.expects_room)))
			m->is_aside = true;
	}
}

/* The same fraction as in mempressure_is_short(). */
bool
asideplan_fits_memory(const MemberResources *member, uint64_t data_bytes)
{
	return data_bytes < member->memory_capacity / 6 * 5;
}

/*
 * Has a quorum clearly more memory than this member?  Capacities are compared,
 * not the data, because equal members finish a compaction at different times.
 */
static bool
has_larger_quorum(const PlanMember *members, uint32_t n,
				  const PlanMember *small)
{
	uint32_t count = 0;

	Assert(small->resources.lacks_memory);
	for (const PlanMember *m = members; m < members + n; m++)
		count += can_stand_in(m) &&
				 asideplan_fits_memory(&m->resources,
									   small->resources.memory_capacity);
	return is_quorum(members, n, count);
}

/* Has a quorum plenty of disk space, without those that lack memory? */
static bool
has_roomy_quorum(const PlanMember *members, uint32_t n)
{
	uint32_t count = 0;

	for (const PlanMember *m = members; m < members + n; m++)
		count +=
			can_stand_in(m) && m->resources.disk == DISK_PLENTY && !m->is_aside;
	return is_quorum(members, n, count);
}

/* Is this a voter that is known to be able to store entries now? */
static bool
can_stand_in(const PlanMember *member)
{
	return member->is_voter && member->is_connected &&
		   member->resources.disk > DISK_SHORT &&
		   !member->resources.is_exhausted;
}

/* Are so many voters a majority of the configuration? */
static bool
is_quorum(const PlanMember *members, uint32_t n, uint32_t nvoters)
{
	uint32_t all = 0;

	for (const PlanMember *m = members; m < members + n; m++)
		all += m->is_voter;
	Assert(nvoters <= all);
	return nvoters > all / 2;
}
