/*
 * raftstatus_derived.c
 *    What follows from the raft worker's status together with the settings and
 *    the control area.
 *
 * This is not in raftstatus.c, which is also linked without those two.
 */
#include "server.h"

/* lib and utils */
#include "utils/budget.h"
#include "utils/guc.h"

/* this layer and below */
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"

/* The postmaster finds what the raft worker cannot say about itself. */
ConditionSet
raftstatus_conditions(void)
{
	return raftstatus_worker_conditions() | control_reports()->conditions;
}

/* A stopped raft worker receives no reports, so the last ones are too old. */
ConditionSet
raftstatus_member_conditions(const MemberStatus *member)
{
	const ConditionSet own = raftstatus_conditions();

	if (member != NULL && member->id == raftstatus_get()->member_id)
		return own;
	if (member == NULL || (own & CONDITION_WORKER_STOPPED) != 0)
		return CONDITION_UNREACHABLE;
	return member->conditions;
}

ClusterCondition
raftstatus_cluster_condition(void)
{
	ConditionSet voters[STATUS_MAX_MEMBERS] = {0};
	size_t n = 0;

	for (size_t i = 0; i < STATUS_MAX_MEMBERS; i++)
	{
		const MemberStatus *member = &raftstatus_get()->members[i];

		if (member->id != 0 && member->is_voter)
			voters[n++] = raftstatus_member_conditions(member);
	}
	return cluster_condition(voters, n);
}

/*
 * A member has to store what the others accept, so a lower quota would not
 * protect it, and would only raise the alarm NOSPACE for all.
 */
int64_t
raftstatus_quota_bytes(void)
{
	const int64_t own = guc_effective_quota();
	const int64_t median = atomic_load(&raftstatus_get()->median_quota_bytes);

	return median > own ? median : own;
}

/* Data is limited by the budget, and by three quarters of the store's size. */
uint64_t
raftstatus_memory_bytes(void)
{
	const uint64_t voters = atomic_load(&raftstatus_get()->voters_memory_bytes);

	return voters > 0 ?
			   voters :
			   size_min(server_budget.data_bytes,
						(size_t) guc_effective_shared_memory() / 4 * 3);
}

/* The two units are close enough for shares; submission.c needs each. */
uint64_t
raftstatus_capacity_bytes(void)
{
	return size_min((size_t) raftstatus_quota_bytes(),
					raftstatus_memory_bytes());
}
