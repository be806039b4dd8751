/*
 * stepaside.c
 *    Lets the cluster continue without a member that lacks disk space or memory.
 *
 * All members report their resources (memberstatus.c).  Only the leader acts on
 * them (asideplan.c), so two members can never step aside for each other.  It
 * sends a member that is set aside none of raft's messages, and names the
 * member in its own report.  To raft this is a partition: the member keeps its
 * log and its vote, and its pre-votes are refused while the leader lives.
 *
 *              named by the leader             no longer named
 *   serving -------------------------> aside ------------------> catching up
 *      ^                                 |                            |
 *      |                                 v a snapshot would fit       |
 *      |                             fetching --> restart             |
 *      '------------------------ its own linearizable read -----------'
 *
 * A member that is set aside misses revocations, so it is no longer ready, and
 * the postmaster ends its clients' connections.  It returns by the same steps
 * as after a start (consensus.c).  See doc/design/disk.md.
 *
 * Thread: consensus.
 */
#include "server.h"

/* system */
#include <signal.h>
#include <unistd.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "raftworker/health/asideplan.h"
#include "raftworker/health/diskspace.h"
#include "memberreport.h"
#include "raftworker/health/shortage.h"
#include "raftworker/snapshot_transfer.h"
#include "raftworker/worker_internal.h"
#include "state/alarm/alarm.h"
#include "state/membership/member.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"
#include "storage/tables/persist.h"

/* a lost connection or a lack of memory is noticed after this time */
#define DECIDE_INTERVAL_MS 100
/* election timeouts between two attempts to hand over or to clear an alarm */
#define RETRY_TIMEOUTS 2
/* and before a fetch, which limits the cost of fetches that fail */
#define FETCH_TIMEOUTS 5
/* a small member may exceed its capacity by one part in so many */
#define MEMORY_BUDGET_PART 8
/* a budget that is larger by so much is worth another attempt to catch up */
#define BUDGET_STEP_BYTES ((uint64_t) 1024 * 1024)

static struct
{
	int64_t next_decision_ms;
	EngineRole role; /* at the last decision */
	DiskLevel level; /* likewise */
	SpaceReport own;
	bool awaits_defragmentation;
	int64_t next_disarm_ms;

	int64_t aside_since_ms; /* 0: the leader does not name this member */
	bool is_fetching;
	uint64_t defragmentation; /* the running or failed one; 0: none */

	/* see stepaside_admits() */
	uint64_t taken_bytes;
	uint64_t disk_budget;
	bool has_used_budget;
	uint64_t offered_by; /* the member whose snapshot does not fit; 0: none */
} me;

static bool is_catching_up_in_need(void);
static void review_exhaustion(void);
static bool is_exhausted(void);
static bool snapshot_fits(uint64_t id);
static bool is_too_small_for(uint64_t id);
static bool is_smaller_than(uint64_t id);
static MemberResources own_resources(void);
static bool can_defragment(uint64_t reclaimable_bytes);
static void decide(void);
static void log_changes(const SpaceReport *from, const SpaceReport *to);
static void lead(void);
static uint64_t find_naming_leader(void);
static void step_aside(void);
static void defragment_if_useful(void);
static void fetch_if_useful(uint64_t leader_id);
static bool is_named(const SpaceReport *report, uint64_t id);

/*
 * Call this in each iteration, after diskalarm_measure() and before the start
 * is advanced.  It is cheap unless something has changed.
 */
void
stepaside_work(void)
{
	const bool has_news = memberstatus_take_space_news();
	uint64_t leader_id;

	if (!has_news && me.role == consensus->role &&
		me.level == diskalarm_level() &&
		clock_coarse_ms() < me.next_decision_ms)
		return;
	me.next_decision_ms = clock_coarse_ms() + DECIDE_INTERVAL_MS;
	me.role = consensus->role;
	me.level = diskalarm_level();
	review_exhaustion();
	decide();
	if (consensus->is_stopping || me.is_fetching)
		return;
	defragment_if_useful();
	if (consensus->role == ENGINE_LEADER)
		lead();
	if ((leader_id = find_naming_leader()) == 0)
	{
		me.aside_since_ms = 0;
		return;
	}
	if (me.aside_since_ms == 0)
		step_aside();
	fetch_if_useful(leader_id);
}

/* The result of the last stepaside_work(). */
const Shortage *
shortage_get(void)
{
	static Shortage shortage;

	shortage = (Shortage) {
		.lacks_disk = diskalarm_is_short(),
		.lacks_memory = me.own.resources.lacks_memory,
		.is_aside = stepaside_is_aside(),
		.must_hand_over = is_named(&me.own, consensus->own_id),
	};
	return &shortage;
}

/* Must this member wait before it catches up and serves clients? */
bool
stepaside_is_aside(void)
{
	return me.aside_since_ms != 0;
}

/*
 * May the node have this message from a peer, whose frame has so many bytes?
 *
 * A member that lacks resources and is catching up may have missed more than it
 * can store.  Measurements come too late for such a burst, so the member counts
 * the bytes.  Beyond its budget it is exhausted, and so is any member that is
 * offered a snapshot for which it has no room.  The leader then sets it aside
 * even if that leaves no quorum.  The member thus keeps its reserve, and can
 * restart.
 */
bool
stepaside_admits(const EngineMessage *m, size_t bytes)
{
	const SpaceReport *leader;

	/* the log has to reach back to a snapshot that raft has not asked for */
	if (unlikely(me.is_fetching))
		return false;
	if (unlikely(m->kind == MESSAGE_SNAPSHOT))
	{
		me.offered_by = snapshot_fits(m->from) ? 0 : m->from;
		return !is_exhausted();
	}
	/* raft rejects entries that do not follow the log */
	if (likely(!is_catching_up_in_need()) || m->kind != MESSAGE_APPEND ||
		m->append.nentries == 0 || m->append.prev_index > consensus->last_index)
		return true;
	/* a leader of a release before 2.0 needs this member to raise the alarm */
	leader = memberstatus_space(m->from, NULL);
	if (leader != NULL && leader->resources.memory_capacity == 0)
		return true;
	if (me.taken_bytes == 0)
		me.disk_budget = diskalarm_entry_budget();
	me.has_used_budget |=
		(diskalarm_is_short() && me.taken_bytes > me.disk_budget) ||
		(me.own.resources.lacks_memory && is_smaller_than(m->from) &&
		 me.taken_bytes > mempressure_capacity() / MEMORY_BUDGET_PART);
	if (!me.has_used_budget)
		me.taken_bytes += bytes;
	return !me.has_used_budget;
}

/*
 * If this member is short of disk space, will the leader set it aside?  A
 * leader of a release before 2.0 never does.
 */
bool
stepaside_can_spare_disk(void)
{
	const SpaceReport *leader = memberstatus_space(consensus->leader_id, NULL);

	return leader != NULL && leader->can_spare_disk;
}

/*
 * Does a connected voter still have to be defragmented?  It remains in service
 * only under the alarm, so no member clears the alarm by itself before then.
 */
bool
stepaside_awaits_defragmentation(void)
{
	return me.awaits_defragmentation;
}

/* Is this member short of disk space or memory, and not yet ready? */
static bool
is_catching_up_in_need(void)
{
	return (diskalarm_is_short() || me.own.resources.lacks_memory) &&
		   !raftstatus_is_open();
}

/* Let the member try again when it has more room, or another member leads. */
static void
review_exhaustion(void)
{
	const uint64_t leader_id =
		consensus->leader_id != 0 ? consensus->leader_id : find_naming_leader();

	if (!is_catching_up_in_need() ||
		(me.has_used_budget && diskalarm_is_short() &&
		 diskalarm_entry_budget() > me.disk_budget + BUDGET_STEP_BYTES))
	{
		me.taken_bytes = 0;
		me.has_used_budget = false;
	}
	if (me.offered_by != 0 && ((leader_id != 0 && leader_id != me.offered_by) ||
							   snapshot_fits(me.offered_by)))
		me.offered_by = 0;
}

/* Has this member found that it cannot store what it has missed? */
static bool
is_exhausted(void)
{
	return me.has_used_budget || me.offered_by != 0;
}

/* Is there room for another member's snapshot, or is its size unknown? */
static bool
snapshot_fits(uint64_t id)
{
	const SpaceReport *report = memberstatus_space(id, NULL);

	return report == NULL || report->resources.data_bytes == 0 ||
		   (diskalarm_can_take_snapshot(&report->resources) &&
			!is_too_small_for(id));
}

/* Does a larger member hold more data than fits into this one's memory? */
static bool
is_too_small_for(uint64_t id)
{
	return is_smaller_than(id) &&
		   memberstatus_space(id, NULL)->resources.data_bytes >
			   mempressure_capacity();
}

/* Does this member have clearly less memory than another one? */
static bool
is_smaller_than(uint64_t id)
{
	const SpaceReport *report = memberstatus_space(id, NULL);

	return report != NULL &&
		   asideplan_fits_memory(&report->resources, mempressure_capacity());
}

/* This member's part of the reports. */
static MemberResources
own_resources(void)
{
	const RaftStatus *status = raftstatus_get();
	const uint64_t data_bytes = mempressure_data_bytes();
	const uint64_t reclaimable = atomic_load(&status->reclaimable_bytes);
	/* a member whose disk hangs cannot stand in for another one */
	const bool is_stalled =
		(raftstatus_conditions() & CONDITION_DISK_HANGS) != 0;

	return (MemberResources) {
		.disk = is_stalled && !diskalarm_is_short() ? DISK_UNKNOWN :
													  diskalarm_level(),
		.lacks_memory =
			data_bytes > 0 &&
			data_bytes >= atomic_load(&status->store_data_limit_bytes),
		.memory_capacity = mempressure_capacity(),
		.data_bytes = data_bytes,
		.tables_bytes =
			size_less(atomic_load(&status->db_size_bytes), reclaimable),
		.can_defragment = can_defragment(reclaimable),
		.is_exhausted = is_exhausted(),
	};
}

/*
 * Would a defragmentation end this member's shortage?  The sizes fluctuate
 * while one is running, so the answer does not change until it has finished.
 */
static bool
can_defragment(uint64_t reclaimable_bytes)
{
	if (!diskalarm_is_short())
		return false;
	if (me.defragmentation != 0)
		return me.defragmentation >
			   atomic_load(&raftstatus_get()->defragmented);
	return reclaimable_bytes > 0 &&
		   diskalarm_would_have_room(reclaimable_bytes, 0);
}

/*
 * Make the plan, and report it.  Followers make one too, so that can_spare_disk
 * is already known to the others when one of them is elected.
 */
static void
decide(void)
{
	EngineMember members[ENGINE_MAX_MEMBERS];
	PlanMember plan[ENGINE_MAX_MEMBERS];
	const uint32_t n = engine_members(node_engine(consensus->node), members,
									  lengthof(members));
	SpaceReport next = {.resources = own_resources()};

	me.awaits_defragmentation = false;
	for (uint32_t i = 0; i < n; i++)
	{
		const SpaceReport *report;

		plan[i] = (PlanMember) {.is_voter = members[i].role == MEMBER_VOTER};
		report = memberstatus_space(members[i].id, &plan[i].is_connected);
		if (members[i].id == consensus->own_id)
			report = &next;
		if (report != NULL)
			plan[i].resources = report->resources;
		me.awaits_defragmentation |= plan[i].is_voter && plan[i].is_connected &&
									 plan[i].resources.can_defragment;
	}
	next.can_spare_disk =
		asideplan_decide(plan, n, alarm_is_on(store_pin(), ALARM_NO_SPACE));
	store_unpin();
	for (uint32_t i = 0; i < n && consensus->role == ENGINE_LEADER; i++)
	{
		if (plan[i].is_aside)
			next.aside[next.naside++] = members[i].id;
	}
	if (consensus->role == ENGINE_LEADER)
		log_changes(&me.own, &next);
	me.own = next;
	replicate_withhold(next.aside, next.naside);
	memberstatus_set_space(&next);
}

/* Log the other members that this leader sets aside or takes back. */
static void
log_changes(const SpaceReport *from, const SpaceReport *to)
{
	const RaftEngine *engine = node_engine(consensus->node);
	char label[MEMBER_LABEL_BYTES];

	for (uint32_t i = 0; i < engine_nmembers(engine); i++)
	{
		const uint64_t id = engine_member_id(engine, i);

		if (id == consensus->own_id || is_named(from, id) == is_named(to, id))
			continue;
		member_label(store_pin(), id, label);
		store_unpin();
		if (is_named(to, id))
			elog_write(
				LOG_LEVEL_WARNING,
				"Until it returns, the cluster can tolerate one fewer failure.",
				"See the log of that member.",
				"member %s is set aside: it lacks disk space or memory", label);
		else
			elog_info("member %s is receiving log entries again", label);
	}
}

/*
 * The leader's duties.  It hands over if the plan names the leader itself.  It
 * also clears the alarm of a member that is set aside, which that member raised
 * while the cluster could not do without it.
 */
static void
lead(void)
{
	const int64_t now_ms = clock_coarse_ms();
	const int64_t retry_ms = now_ms + RETRY_TIMEOUTS * guc_election_timeout;

	Assert(consensus->role == ENGINE_LEADER);
	if (is_named(&me.own, consensus->own_id))
		return;
	if (now_ms < me.next_disarm_ms || me.awaits_defragmentation)
		return;
	for (uint32_t i = 0; i < me.own.naside; i++)
	{
		if (diskalarm_clear(me.own.aside[i]))
			me.next_disarm_ms = retry_ms;
	}
}

/*
 * The leader whose report names this member; 0: none.  That leader is silent,
 * so the node may know of no leader.  If it knows another one, the report is
 * old.
 */
static uint64_t
find_naming_leader(void)
{
	const RaftEngine *engine = node_engine(consensus->node);

	for (uint32_t i = 0; i < engine_nmembers(engine); i++)
	{
		const uint64_t id = engine_member_id(engine, i);
		bool is_connected;
		const SpaceReport *report = memberstatus_space(id, &is_connected);

		if (id != consensus->own_id && is_connected &&
			(consensus->leader_id == 0 || consensus->leader_id == id) &&
			is_named(report, consensus->own_id))
			return id;
	}
	return 0;
}

/* Stop serving, and wake the postmaster, which ends the connections. */
static void
step_aside(void)
{
	static const char *logged_detail;
	bool was_aside;
	const char *detail =
		is_exhausted() ?
			"It has no room for the log entries that it has missed." :
			"The other members continue without this one.";

	me.aside_since_ms = clock_coarse_ms();
	was_aside = raftstatus_has_effect(EFFECT_SET_ASIDE);
	/* without a quorum, every new term names the member again */
	if (was_aside && detail == logged_detail)
		return;
	logged_detail = detail;
	if (me.own.resources.lacks_memory ||
		(me.offered_by != 0 && is_too_small_for(me.offered_by)))
		elog_write(
			LOG_LEVEL_ERROR, detail,
			"Restart this member with as much memory as the others have.  It also returns by itself if the data shrinks.",
			"this member is set aside and serves no clients: the data does not fit into its memory");
	else
		elog_write(
			LOG_LEVEL_ERROR, detail,
			"Free up space on the volume, or enlarge it.  The member then returns by itself.",
			"this member is set aside and serves no clients: its volume has too little free space");
}

/*
 * Defragment if that would end a shortage, because a compaction leaves the dead
 * rows of files that are mostly alive.  A defragmentation that has failed is
 * not repeated in the same shortage.
 */
static void
defragment_if_useful(void)
{
	const RaftStatus *status = raftstatus_get();

	if (!diskalarm_is_short())
		me.defragmentation = 0;
	else if (me.defragmentation != 0)
	{
		if (me.defragmentation <= atomic_load(&status->defragmented) &&
			atomic_load(&status->defragment_rc) == 0)
			me.defragmentation = 0;
	}
	else if (me.own.resources.can_defragment &&
			 !diskalarm_would_have_room(0, 0))
	{
		elog_info("defragmenting the tables to make room");
		me.defragmentation = persist_defragment();
	}
}

/*
 * This member sees no deletions, so it fetches the leader's state if that has
 * become small enough to end its shortage.  With many small keys the limit on
 * data lies below the capacity, so the data must also have shrunk, or the
 * fetches would never end.
 */
static void
fetch_if_useful(uint64_t leader_id)
{
	const uint64_t data_bytes =
		memberstatus_space(leader_id, NULL)->resources.data_bytes;
	const MemberResources *own = &me.own.resources;

	Assert(stepaside_is_aside());
	me.is_fetching =
		clock_coarse_ms() >=
			me.aside_since_ms + FETCH_TIMEOUTS * guc_election_timeout &&
		!own->can_defragment &&
		(own->lacks_memory ? data_bytes < own->data_bytes / 6 * 5 :
							 own->disk == DISK_SHORT) &&
		asideplan_fits_memory(own, data_bytes) &&
		diskalarm_would_have_room(atomic_load(&raftstatus_get()->db_size_bytes),
								  data_bytes);
	if (me.is_fetching)
		snapshot_receive_start(leader_id, consensus->commit_index);
}

/* Does the report list this member as set aside? */
static bool
is_named(const SpaceReport *report, uint64_t id)
{
	for (uint32_t i = 0; i < report->naside; i++)
	{
		if (report->aside[i] == id)
			return true;
	}
	return false;
}
