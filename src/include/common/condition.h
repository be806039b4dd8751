/*
 * condition.h
 *    The state of a member, which follows from its conditions
 *    (conditionlist.h), and that of its cluster.
 *
 * Code that detects a fault only reports a condition.  Code that reacts to
 * faults asks for an effect.  See doc/internals/design/member-faults.md.
 */
#ifndef COMMON_CONDITION_H
#define COMMON_CONDITION_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* any combination of the CONDITION_ constants, and MAJORITY_IS_WELL */
typedef uint64_t ConditionSet;

/* GNU C and C23 widen an enum to fit its largest constant */
enum
{
#define CONDITION(symbol, bit, state, effects, reason, runbook) \
	symbol = (ConditionSet) 1 << (bit),
#include "common/conditionlist.h"
#undef CONDITION

	/* not a fault: the other members can take over this one's clients */
	MAJORITY_IS_WELL = (ConditionSet) 1 << 63,

	/* release 3.0 would take these for CONDITION_UNKNOWN, which is no service
	 */
	CONDITIONS_OF_FORMAT_9 = CONDITION_AUDIT_INCOMPLETE |
							 CONDITION_ARCHIVE_FAILING |
							 CONDITION_AUDIT_NEARLY_FULL
};

typedef enum ConditionEffect
{
	/* what clients experience; a result has at most one of these */
	EFFECT_PARTIAL_SERVICE = 1 << 0,
	EFFECT_NO_SERVICE = 1 << 1,

	EFFECT_FAILS_READYZ = 1 << 2, /* and /health, and gRPC's health service */
	EFFECT_FAILS_LIVEZ = 1 << 3,  /* and systemd's watchdog */
	/* only this makes a gRPC client use its other endpoints */
	EFFECT_CLOSES_GRPC = 1 << 4,
	/* the store may lack revocations, so nothing is served from it */
	EFFECT_REFUSES_ALL = 1 << 5,
	/* that may last long, so the ports for metrics are opened */
	EFFECT_WAITS = 1 << 6,
	/* connections are ended, and new ones are turned away without delay */
	EFFECT_SET_ASIDE = 1 << 7,
	/* a leader transfers its leadership to a member without this effect */
	EFFECT_HANDS_OVER = 1 << 8,
	/* with MAJORITY_IS_WELL, this adds EFFECTS_IMPAIRED */
	EFFECT_IMPAIRS = 1 << 9,
	/* as the leader, the member could not keep up with the others' writes */
	EFFECT_BLOCKS_WRITES = 1 << 10,
	/* the member works, but might not start again */
	EFFECT_MAY_NOT_RESTART = 1 << 11,
	/* a probe's linearizable read fails, although it needs no disk */
	EFFECT_FAILS_LINEARIZABLE = 1 << 12,
	/* with MAJORITY_IS_WELL, this adds EFFECT_FAILS_LINEARIZABLE */
	EFFECT_SLOW = 1 << 13,

	EFFECTS_CANNOT_LEAD = EFFECT_HANDS_OVER | EFFECT_BLOCKS_WRITES,
	EFFECTS_NOT_READY = EFFECT_NO_SERVICE | EFFECT_FAILS_READYZ,
	EFFECTS_DEAD = EFFECTS_NOT_READY | EFFECT_FAILS_LIVEZ,
	EFFECTS_CLOSED = EFFECTS_NOT_READY | EFFECT_REFUSES_ALL,
	EFFECTS_IMPAIRED = EFFECTS_NOT_READY | EFFECT_CLOSES_GRPC
} ConditionEffect;

/* The texts are string constants. */
typedef struct MemberCondition
{
	ConditionEffect effects; /* any combination */
	const char *service;	 /* "full", "partial" or "none" */
	const char *state;		 /* "ready" if there is no condition */
	const char *reason;		 /* a clause; NULL if there is no condition */
	const char *runbook;	 /* "CHAPTER#section"; likewise */
} MemberCondition;

/* numbers of voters */
typedef struct ClusterCondition
{
	uint32_t nvoters;
	uint32_t nunreachable;
	uint32_t nserving; /* fully or partially */
	uint32_t npartial;
	uint32_t nwell; /* they serve, and have no fault that would impair them */
	/* so many of those may fail, and the rest are still a majority */
	uint32_t failure_tolerance;
} ClusterCondition;

extern MemberCondition member_condition(ConditionSet conditions);
extern const char *condition_advice(ConditionSet condition);
extern ClusterCondition cluster_condition(const ConditionSet *voters, size_t n);

/* All conditions that are listed with an effect.  The compiler folds this. */
static inline ConditionSet
conditions_with(ConditionEffect effect)
{
	ConditionSet conditions = 0;

#define CONDITION(symbol, bit, state, effects, reason, runbook) \
	conditions |= (effect & (effects)) != 0 ? symbol : 0;
#include "common/conditionlist.h"
#undef CONDITION
	return conditions;
}

#endif /* COMMON_CONDITION_H */
