/*
 * shortagestep.h
 *    What a member does about a lack of disk space or memory; no I/O.
 */
#ifndef RAFTWORKER_HEALTH_SHORTAGESTEP_H
#define RAFTWORKER_HEALTH_SHORTAGESTEP_H

#include "memberreport.h"
#include "raftworker/health/diskspace.h"
#include "raftworker/health/shortage.h"

/* a member of the configuration, which may be this one */
typedef struct ShortageMember
{
	uint64_t id;
	const SpaceReport *report; /* its last one, or NULL */
	bool is_connected; /* and the report is from the present connection */
	bool is_voter;
	bool has_alarm; /* NOSPACE with its id, for any cause */
} ShortageMember;

/* what a member knows at one moment */
typedef struct ShortageInput
{
	int64_t now_ms; /* monotonic and positive */
	int64_t election_timeout_ms;
	uint64_t own_id;
	uint64_t leader_id;	 /* 0: none is known */
	uint64_t last_index; /* of its log */
	bool is_ready;		 /* it has caught up */
	bool is_set_aside;	 /* it was named, and has not caught up since */
	bool is_stalled;	 /* its disk hangs */
	bool is_stopping;

	DiskSpace space;
	uint64_t files_bytes;		/* of its tables */
	uint64_t reclaimable_bytes; /* among those */
	bool is_defragmenting;		/* as a step has requested */
	bool has_defragment_failed; /* the last time */

	uint64_t data_bytes;	   /* in its memory */
	uint64_t data_limit_bytes; /* at which it refuses more */
	uint64_t memory_capacity;

	/*
	 * The last report of the message's sender, or for a step that of
	 * ShortageState.offered_by; may be NULL.  A member that is far behind may
	 * not have the sender in its configuration.
	 */
	const SpaceReport *sender;

	uint32_t nmembers;
	ShortageMember members[ENGINE_MAX_MEMBERS];
	bool has_alarm; /* any NOSPACE */
	uint32_t nautomatic;
	uint64_t automatic[ENGINE_MAX_MEMBERS]; /* ids with an automatic NOSPACE */
} ShortageInput;

/* a proposal to raise or to clear an automatic NOSPACE */
typedef struct AlarmChange
{
	uint64_t member_id; /* 0: none */
	bool is_on;
} AlarmChange;

/* Zeros at each start.  Losing the state never prolongs a shortage's effects.
 */
typedef struct ShortageState
{
	DiskLevel level;
	int64_t short_since_ms;
	bool has_defragmented; /* or tried to, in this shortage */

	int64_t aside_since_ms; /* 0: no leader names this member */
	bool lacked_memory;		/* the last cause; false: disk space */
	bool is_fetching;		/* ends with a restart of the worker */

	/* see shortagestep_admit() */
	uint64_t taken_bytes;
	uint64_t disk_budget;
	bool has_used_budget;
	uint64_t offered_by; /* the member whose snapshot does not fit; 0: none */

	AlarmChange alarm;	  /* the change that this leader is waiting for */
	int64_t alarm_due_ms; /* when to propose it, or to propose it again */
} ShortageState;

typedef struct ShortageOutput
{
	/* valid until the next step */
	Shortage shortage;
	SpaceReport report; /* the members that it names get no raft messages */
	bool can_be_spared; /* this member expects the leader to name it */

	/* to be done once */
	bool must_shrink_log;
	bool must_defragment;
	uint64_t fetch_from; /* fetch this member's snapshot; 0: none */
	AlarmChange alarm;
} ShortageOutput;

extern void shortagestep_run(ShortageState *state, const ShortageInput *in,
							 ShortageOutput *out);
extern bool shortagestep_is_urgent(const ShortageState *state,
								   const DiskSpace *space);
extern bool shortagestep_admit(ShortageState *state, const ShortageInput *in,
							   const EngineMessage *m, size_t bytes);
extern bool shortagestep_is_named(const SpaceReport *report, uint64_t id);

#endif /* RAFTWORKER_HEALTH_SHORTAGESTEP_H */
