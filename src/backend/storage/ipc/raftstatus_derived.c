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
#include "storage/cow/store.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"

static StoreSize store_limits(void);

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

/*
 * A version is published before its memory is measured, so only the overhead
 * comes from the measurement.
 */
StoreSize
raftstatus_store_size(const StoreVersion *v)
{
	const int64_t memory = (int64_t) v->live_bytes +
						   atomic_load(&raftstatus_get()->store_overhead_bytes);
	StoreSize size = store_limits();

	size.stored_bytes = store_bytes_in_use(v);
	size.memory_bytes = memory > 0 ? (uint64_t) memory : 0;
	return size;
}

/* The capacity, which clients see as the quota. */
uint64_t
raftstatus_capacity_bytes(void)
{
	const StoreSize size = store_limits();

	return capacity_bytes(&size);
}

/* How much of the capacity is used, which clients see as dbSizeInUse. */
uint64_t
raftstatus_used_bytes(const StoreVersion *v)
{
	const StoreSize size = raftstatus_store_size(v);

	return capacity_used_bytes(&size);
}

/* Without authentication, all clients may use root's reserve of memory. */
bool
raftstatus_is_full_for_users(const StoreVersion *v)
{
	const StoreSize size = raftstatus_store_size(v);

	return v->auth_enabled && capacity_is_reached(&size);
}

/*
 * The size of an empty store.  The memory is that of the smallest voter that
 * would not be set aside for its size.  Until that is known, it follows from
 * this member's budget, and from three quarters of the store's size.
 */
static StoreSize
store_limits(void)
{
	const uint64_t voters = atomic_load(&raftstatus_get()->voters_memory_bytes);

	return (StoreSize) {
		.quota_bytes = (uint64_t) raftstatus_quota_bytes(),
		.memory_limit_bytes =
			voters > 0 ?
				voters :
				size_min(server_budget.data_bytes,
						 (size_t) guc_effective_shared_memory() / 4 * 3),
	};
}
