/*
 * condition.c
 *    Decides what a member's conditions mean for it and for its cluster.
 *
 * Both functions are pure, so every process of a member, the other members and
 * clav_ctl come to the same result.
 */
#include "server.h"

/* this layer and below */
#include "common/condition.h"

static const struct
{
	ConditionSet condition;
	MemberCondition meaning;
} rows[] = {
#define CONDITION(symbol, bit, state, effects, reason, runbook) \
	{symbol, {effects, NULL, state, reason, runbook}},
#include "common/conditionlist.h"
#undef CONDITION
};

static const ConditionSet known =
#define CONDITION(symbol, bit, state, effects, reason, runbook) symbol |
#include "common/conditionlist.h"
#undef CONDITION
	MAJORITY_IS_WELL;

/*
 * The state of a member.  Any set is valid, including one from another member.
 * The empty set is cheap enough for every request.
 *
 * A fault that most members share, or that a client brings about on all of
 * them, impairs none, so they keep serving what they still can.
 */
MemberCondition
member_condition(ConditionSet conditions)
{
	MemberCondition result = {.service = "full", .state = "ready"};

	if (likely(conditions == 0))
		return result;
	if ((conditions & ~known) != 0)
		conditions |= CONDITION_UNKNOWN;
	for (size_t i = 0; i < lengthof(rows); i++)
	{
		if ((conditions & rows[i].condition) == 0)
			continue;
		if (result.reason == NULL)
			result = rows[i].meaning;
		result.effects |= rows[i].meaning.effects;
	}
	if ((result.effects & EFFECT_IMPAIRS) && (conditions & MAJORITY_IS_WELL))
		result.effects |= EFFECTS_IMPAIRED;
	if ((result.effects & EFFECT_SLOW) && (conditions & MAJORITY_IS_WELL))
		result.effects |= EFFECT_FAILS_LINEARIZABLE;
	if (result.effects & EFFECT_NO_SERVICE)
		result.effects &= ~(unsigned) EFFECT_PARTIAL_SERVICE;
	result.service = result.effects & EFFECT_NO_SERVICE		 ? "none" :
					 result.effects & EFFECT_PARTIAL_SERVICE ? "partial" :
															   "full";
	return result;
}

/*
 * What to do before a stop, for a single condition: a constant hint in full
 * sentences.  NULL unless the condition has EFFECT_MAY_NOT_RESTART.
 */
const char *
condition_advice(ConditionSet condition)
{
	if (condition == CONDITION_TABLES_DAMAGED)
		return "The server log names the damaged or missing file.  Before you stop the member, stop its clients and run \"etcdctl snapshot save FILE\", as root if authentication is enabled.  After the stop, restore a single server with \"clav_restore FILE --replace\" and its -D or -C option, or let a member of a cluster rejoin with an empty data directory.";
	if (condition == CONDITION_MASTER_KEY_MISSING)
		return "Before you stop the member, put the key back and run \"clav_ctl reload\".  If no copy is left, install a new key, run \"clav_ctl rotate-key\", and take a new snapshot.";
	Assert((condition & conditions_with(EFFECT_MAY_NOT_RESTART)) == 0);
	return NULL;
}

/*
 * The state of a cluster, given the conditions of each of its n voters.
 *
 * A member that is not well may still vote, but the tolerance does not count on
 * it.  Once the cluster needs that member, the member takes clients again and
 * fails their requests, or raises an alarm.
 */
ClusterCondition
cluster_condition(const ConditionSet *voters, size_t n)
{
	ClusterCondition result = {.nvoters = (uint32_t) n};

	for (size_t i = 0; i < n; i++)
	{
		const ConditionEffect effects = member_condition(voters[i]).effects;

		result.nunreachable += (voters[i] & CONDITION_UNREACHABLE) != 0;
		result.nserving += (effects & EFFECT_NO_SERVICE) == 0;
		result.npartial += (effects & EFFECT_PARTIAL_SERVICE) != 0;
		result.nwell += (effects & (EFFECT_NO_SERVICE | EFFECT_IMPAIRS)) == 0;
	}
	result.failure_tolerance = (uint32_t) size_less(result.nwell, n / 2 + 1);
	Assert(result.nserving + result.nunreachable <= result.nvoters);
	return result;
}
