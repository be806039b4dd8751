/*
 * shortagestep.c
 *    Decides what a member does about a lack of disk space or memory.
 *
 * All members report their resources, and only the leader acts on the reports.
 * It sets a member aside if the cluster can do without it (asideplan.c), and
 * keeps an automatic NOSPACE on for each other member whose volume is short.
 * Both follow from the present reports alone, so both end with the shortage,
 * whoever leads by then.
 *
 * The leader sends a member that is set aside none of raft's messages, and
 * names the member in its own report.  To raft this is a partition: the member
 * keeps its log and its vote, and its pre-votes are refused while the leader
 * lives.
 *
 *              named by the leader             no longer named
 *   serving -------------------------> aside ------------------> catching up
 *      ^                                 |                            |
 *      |                                 v a snapshot would fit       |
 *      |                             fetching --> restart             |
 *      '------------------------ its own linearizable read -----------'
 *
 * Nothing here uses I/O, a clock or a global variable; shortage.c does that.
 * See doc/internals/design/disk-space.md.
 */
#include "server.h"

/* this layer and below */
#include "shortagestep.h"

/* a level rises only with so much more room, and a shortage lasts this long */
#define HYSTERESIS_BYTES ((uint64_t) 4 * 1024 * 1024)
#define MIN_SHORTAGE_MS 2000
/* election timeouts before a fetch, which limits the cost of those that fail */
#define FETCH_TIMEOUTS 5
/* and before the alarm of a member that is not connected is cleared */
#define ABSENCE_TIMEOUTS 5
/* a small member may exceed its capacity by one part in so many */
#define MEMORY_BUDGET_PART 8
/* a budget that is larger by so much is worth another attempt to catch up */
#define BUDGET_STEP_BYTES ((uint64_t) 1024 * 1024)

static DiskLevel next_level(const ShortageState *state,
							const ShortageInput *in);
static DiskLevel level_of(const DiskSpace *space, uint64_t extra_bytes);
static bool would_have_room(const ShortageInput *in, uint64_t freed_bytes,
							uint64_t data_bytes);
static bool is_memory_full(const ShortageInput *in);
static MemberResources own_resources(const ShortageState *state,
									 const ShortageInput *in);
static Shortage summarize(ShortageState *state, const ShortageInput *in,
						  const SpaceReport *own);
static void make_plan(const ShortageInput *in, PlanMember *plan,
					  ShortageOutput *out);
static AlarmChange find_alarm_change(const ShortageInput *in,
									 const PlanMember *plan,
									 const ShortageOutput *out);
static bool needs_alarm(const PlanMember *member);
static AlarmChange pace_alarm_change(ShortageState *state,
									 const ShortageInput *in,
									 AlarmChange change);
static bool is_fetch_useful(const ShortageState *state, const ShortageInput *in,
							uint64_t leader_id);
static void review_exhaustion(ShortageState *state, const ShortageInput *in,
							  uint64_t leader_id);
static bool is_exhausted(const ShortageState *state);
static bool is_catching_up_in_need(const ShortageState *state,
								   const ShortageInput *in);
static uint64_t entry_budget(const DiskSpace *space);
static bool snapshot_fits(const ShortageState *state, const ShortageInput *in);
static uint64_t find_naming_leader(const ShortageInput *in);
static bool is_too_small_for_sender(const ShortageInput *in);
static bool is_smaller_than_sender(const ShortageInput *in);
static MemberResources resources_of(const SpaceReport *report);
static const ShortageMember *find_member(const ShortageInput *in, uint64_t id);

/*
 * Advance the state, and fill in *out.  Call this when a report arrives, when
 * the leader changes, when shortagestep_is_urgent(), and several times a
 * second. Further calls are harmless, and so is the loss of a proposal.
 */
void
shortagestep_run(ShortageState *state, const ShortageInput *in,
				 ShortageOutput *out)
{
	const uint64_t named_by = find_naming_leader(in);
	const DiskLevel level = next_level(state, in);
	PlanMember plan[ENGINE_MAX_MEMBERS];

	Assert(in->now_ms > 0 && in->nmembers <= lengthof(plan));
	*out = (ShortageOutput) {0};
	if (level == DISK_SHORT && state->level != DISK_SHORT)
	{
		state->short_since_ms = in->now_ms;
		state->has_defragmented = false;
		out->must_shrink_log = true;
	}
	state->level = level;
	if (named_by == 0)
		state->aside_since_ms = 0;
	else if (state->aside_since_ms == 0)
		state->aside_since_ms = in->now_ms;
	review_exhaustion(state, in, in->leader_id != 0 ? in->leader_id : named_by);
	out->report.resources = own_resources(state, in);
	make_plan(in, plan, out);
	out->shortage = summarize(state, in, &out->report);
	if (in->is_stopping || state->is_fetching)
		return;

	out->alarm = pace_alarm_change(state, in, find_alarm_change(in, plan, out));
	if (out->report.resources.expects_room)
	{
		/* a compaction leaves the dead rows of files that are mostly alive */
		out->must_defragment =
			!in->is_defragmenting && !would_have_room(in, 0, 0);
		state->has_defragmented |= out->must_defragment;
	}
	else if (named_by != 0 && !in->is_stalled &&
			 is_fetch_useful(state, in, named_by))
	{
		out->fetch_from = named_by;
		state->is_fetching = true;
	}
}

/* Has the room fallen below the level that this member reports? */
bool
shortagestep_is_urgent(const ShortageState *state, const DiskSpace *space)
{
	return level_of(space, 0) < state->level;
}

/*
 * May the node have this message from a peer, whose frame has so many bytes?
 * Unless the last step has found a cause, only a snapshot can be refused.
 *
 * A member that lacks resources and is catching up may have missed more than it
 * can store.  Measurements come too late for such a burst, so the member counts
 * the bytes.  Beyond its budget it is exhausted, and so is any member that is
 * offered a snapshot for which it has no room.  The leader then sets it aside
 * even if that leaves no quorum.  The member thus keeps its reserve, and can
 * restart.
 */
bool
shortagestep_admit(ShortageState *state, const ShortageInput *in,
				   const EngineMessage *m, size_t bytes)
{
	uint64_t budget;

	/* the log has to reach back to a snapshot that raft has not asked for */
	if (state->is_fetching)
		return false;
	if (m->kind == MESSAGE_SNAPSHOT)
	{
		state->offered_by = snapshot_fits(state, in) ? 0 : m->from;
		return !is_exhausted(state);
	}
	/* raft rejects entries that do not follow the log */
	if (!is_catching_up_in_need(state, in) || m->kind != MESSAGE_APPEND ||
		m->append.nentries == 0 || m->append.prev_index > in->last_index)
		return true;
	/* another program may fill the volume further in the meantime */
	budget = state->taken_bytes + entry_budget(&in->space);
	if (state->taken_bytes == 0 || budget < state->disk_budget)
		state->disk_budget = budget;
	state->has_used_budget |=
		(state->level == DISK_SHORT &&
		 state->taken_bytes > state->disk_budget) ||
		(is_memory_full(in) && is_smaller_than_sender(in) &&
		 state->taken_bytes > in->memory_capacity / MEMORY_BUDGET_PART);
	if (!state->has_used_budget)
		state->taken_bytes += bytes;
	return !state->has_used_budget;
}

/* Does the report list the member as set aside? */
bool
shortagestep_is_named(const SpaceReport *report, uint64_t id)
{
	for (uint32_t i = 0; i < report->naside; i++)
	{
		if (report->aside[i] == id)
			return true;
	}
	return false;
}

/* ---- this member's resources ---- */

/* The level falls at once, but rises only with room to spare. */
static DiskLevel
next_level(const ShortageState *state, const ShortageInput *in)
{
	const DiskLevel level = level_of(&in->space, 0);

	if (level <= state->level || state->level == DISK_UNKNOWN)
		return level;
	if (state->level == DISK_SHORT &&
		(in->now_ms < state->short_since_ms + MIN_SHORTAGE_MS ||
		 !would_have_room(in, 0, 0)))
		return DISK_SHORT;
	return level_of(&in->space, HYSTERESIS_BYTES) == DISK_PLENTY ? DISK_PLENTY :
																   DISK_LOW;
}

/* The level of a volume, if the member needed extra_bytes more. */
static DiskLevel
level_of(const DiskSpace *space, uint64_t extra_bytes)
{
	const uint64_t needed = diskspace_needed(space) + extra_bytes;

	if (space->available_bytes < needed)
		return DISK_SHORT;
	return space->available_bytes < needed + space->plenty_bytes ? DISK_LOW :
																   DISK_PLENTY;
}

/*
 * Would a shortage end if the member first wrote new tables for data_bytes of
 * data (0: none), and then freed freed_bytes?  A member that is set aside needs
 * a further margin, because its clients have to move each time.
 */
static bool
would_have_room(const ShortageInput *in, uint64_t freed_bytes,
				uint64_t data_bytes)
{
	const uint64_t written = diskspace_tables_bytes(data_bytes);
	DiskSpace space = in->space;

	if (written > space.tables_available_bytes)
		return false;
	if (space.has_tables)
		space.available_bytes = space.available_bytes - written + freed_bytes;
	return level_of(&space, in->is_set_aside ? space.margin_bytes :
											   HYSTERESIS_BYTES) != DISK_SHORT;
}

/* Has this member's data reached its limit? */
static bool
is_memory_full(const ShortageInput *in)
{
	return in->data_bytes > 0 && in->data_bytes >= in->data_limit_bytes;
}

/*
 * This member's part of the reports.  The sizes fluctuate during a
 * defragmentation, and one that has failed is not repeated in the same
 * shortage.
 */
static MemberResources
own_resources(const ShortageState *state, const ShortageInput *in)
{
	const bool is_short = state->level == DISK_SHORT;
	const uint64_t reclaimable =
		state->has_defragmented && in->has_defragment_failed ?
			0 :
			in->reclaimable_bytes;

	return (MemberResources) {
		/* a member whose disk hangs can neither stand in nor make room */
		.disk = in->is_stalled && !is_short ? DISK_UNKNOWN : state->level,
		.lacks_memory = is_memory_full(in),
		.memory_capacity = in->memory_capacity,
		.data_bytes = in->data_bytes,
		.tables_bytes = size_less(in->files_bytes, in->reclaimable_bytes),
		.expects_room =
			is_short && !in->is_stalled &&
			(in->is_defragmenting || would_have_room(in, reclaimable, 0)),
		.is_exhausted = is_exhausted(state),
	};
}

/*
 * The result for the rest of the server.  A member remains set aside until the
 * leader has learned that the cause is gone, and shows its last cause until
 * then.
 */
static Shortage
summarize(ShortageState *state, const ShortageInput *in, const SpaceReport *own)
{
	const bool is_too_small =
		state->offered_by != 0 && is_too_small_for_sender(in);
	Shortage result = {
		.lacks_disk = state->level == DISK_SHORT ||
					  (state->offered_by != 0 && !is_too_small),
		.lacks_memory = is_memory_full(in) || is_too_small,
		.is_aside = state->aside_since_ms != 0 || state->is_fetching,
		.must_hand_over = shortagestep_is_named(own, in->own_id),
	};

	if (result.lacks_disk || result.lacks_memory)
		state->lacked_memory = result.lacks_memory;
	else if (result.is_aside)
	{
		result.lacks_memory = state->lacked_memory;
		result.lacks_disk = !state->lacked_memory;
	}
	Assert(!result.must_hand_over || result.lacks_disk || result.lacks_memory);
	return result;
}

/* ---- the leader's decisions ---- */

/*
 * Fill in the plan, in the order of in->members.  Only a leader reports it; a
 * follower uses it to choose the error for its clients.
 */
static void
make_plan(const ShortageInput *in, PlanMember *plan, ShortageOutput *out)
{
	for (uint32_t i = 0; i < in->nmembers; i++)
	{
		const ShortageMember *m = &in->members[i];

		plan[i] = (PlanMember) {
			.resources =
				resources_of(m->id == in->own_id ? &out->report : m->report),
			.is_voter = m->is_voter,
			.is_connected = m->is_connected,
		};
	}
	asideplan_decide(plan, in->nmembers, in->has_alarm);
	for (uint32_t i = 0; i < in->nmembers; i++)
	{
		if (in->members[i].id == in->own_id)
			out->can_be_spared = plan[i].is_aside;
		if (plan[i].is_aside && in->leader_id == in->own_id)
			out->report.aside[out->report.naside++] = in->members[i].id;
	}
}

/*
 * The first difference between the alarms that are on and those that the plan
 * needs.  Raising comes first, so that no write slips in between two alarms.
 */
static AlarmChange
find_alarm_change(const ShortageInput *in, const PlanMember *plan,
				  const ShortageOutput *out)
{
	/* a leader that is replaying its log sees old alarms */
	if (in->leader_id != in->own_id || !in->is_ready)
		return (AlarmChange) {0};
	for (uint32_t i = 0; i < in->nmembers; i++)
	{
		if (needs_alarm(&plan[i]) && !in->members[i].has_alarm)
			return (AlarmChange) {in->members[i].id, true};
	}
	/* a leader has to store all writes until it has handed over */
	for (uint32_t i = 0; i < in->nautomatic && !out->shortage.must_hand_over;
		 i++)
	{
		const ShortageMember *m = find_member(in, in->automatic[i]);

		if (m == NULL || !needs_alarm(&plan[m - in->members]))
			return (AlarmChange) {in->automatic[i], false};
	}
	return (AlarmChange) {0};
}

/* Does the member receive writes for which it has no room? */
static bool
needs_alarm(const PlanMember *member)
{
	return member->resources.disk == DISK_SHORT && member->is_connected &&
		   !member->is_aside;
}

/*
 * Return the change if it is time to propose it, and otherwise none.  A
 * proposal is repeated until it takes effect.  A member that is not connected
 * may only be restarting, and gets some time to report.
 */
static AlarmChange
pace_alarm_change(ShortageState *state, const ShortageInput *in,
				  AlarmChange change)
{
	const ShortageMember *m = find_member(in, change.member_id);
	const int64_t grace_ms = m != NULL && !m->is_connected ?
								 ABSENCE_TIMEOUTS * in->election_timeout_ms :
								 0;

	if (change.member_id != state->alarm.member_id ||
		change.is_on != state->alarm.is_on)
	{
		state->alarm = change;
		state->alarm_due_ms = in->now_ms;
	}
	if (in->now_ms < state->alarm_due_ms + grace_ms)
		return (AlarmChange) {0};
	state->alarm_due_ms = in->now_ms + in->election_timeout_ms;
	return change;
}

/* ---- returning to the cluster ---- */

/*
 * A member that is set aside sees no deletions, so it fetches the leader's
 * state if that has become small enough to end its shortage.  With many small
 * keys the limit on data lies below the capacity, so the data must also have
 * shrunk, or the fetches would never end.
 */
static bool
is_fetch_useful(const ShortageState *state, const ShortageInput *in,
				uint64_t leader_id)
{
	const uint64_t data_bytes =
		find_member(in, leader_id)->report->resources.data_bytes;
	const MemberResources own = own_resources(state, in);

	Assert(state->aside_since_ms != 0);
	return in->now_ms >= state->aside_since_ms +
							 FETCH_TIMEOUTS * in->election_timeout_ms &&
		   (own.lacks_memory ? data_bytes < own.data_bytes / 6 * 5 :
							   own.disk == DISK_SHORT) &&
		   asideplan_fits_memory(&own, data_bytes) &&
		   would_have_room(in, in->files_bytes, data_bytes);
}

/* Let the member try again when it has more room, or another member leads. */
static void
review_exhaustion(ShortageState *state, const ShortageInput *in,
				  uint64_t leader_id)
{
	if (!is_catching_up_in_need(state, in) ||
		(state->has_used_budget && state->level == DISK_SHORT &&
		 entry_budget(&in->space) > state->disk_budget + BUDGET_STEP_BYTES))
	{
		state->taken_bytes = 0;
		state->has_used_budget = false;
	}
	if ((leader_id != 0 && leader_id != state->offered_by) ||
		snapshot_fits(state, in))
		state->offered_by = 0;
}

/* Has this member found that it cannot store what it has missed? */
static bool
is_exhausted(const ShortageState *state)
{
	return state->has_used_budget || state->offered_by != 0;
}

/* Is this member short of disk space or memory, and not yet ready? */
static bool
is_catching_up_in_need(const ShortageState *state, const ShortageInput *in)
{
	return (state->level == DISK_SHORT || is_memory_full(in)) && !in->is_ready;
}

/*
 * The bytes of entries that log and tables can take now.  They may use what is
 * free, or a quarter of the reserve, so that a member with a completely full
 * volume can still catch up with a quiet cluster.
 */
static uint64_t
entry_budget(const DiskSpace *space)
{
	const uint64_t spare = size_less(
		space->available_bytes, space->recovery_bytes + space->backlog_bytes);

	return size_max(spare, space->available_bytes / 4) /
		   (1 + diskspace_tables_bytes(1));
}

/*
 * Is there room for the sender's snapshot, or is its size unknown?  During a
 * shortage, the new tables must surely leave most of the reserve.  Otherwise a
 * chance is enough, because a member that does not catch up is useless.
 */
static bool
snapshot_fits(const ShortageState *state, const ShortageInput *in)
{
	const MemberResources sender = resources_of(in->sender);
	const DiskSpace *space = &in->space;

	if (sender.data_bytes == 0)
		return true;
	if (is_too_small_for_sender(in))
		return false;
	if (state->level == DISK_SHORT && space->has_tables)
		return diskspace_tables_bytes(sender.data_bytes) +
				   space->recovery_bytes / 4 * 3 <=
			   space->available_bytes;
	return size_min(sender.data_bytes, sender.tables_bytes) <=
		   space->tables_available_bytes;
}

/* ---- the other members ---- */

/*
 * The leader whose report names this member; 0: none.  That leader is silent,
 * so the node may know of no leader.  If it knows another one, the report is
 * old.
 */
static uint64_t
find_naming_leader(const ShortageInput *in)
{
	for (const ShortageMember *m = in->members; m < in->members + in->nmembers;
		 m++)
	{
		if (m->id != in->own_id && m->is_connected &&
			(in->leader_id == 0 || in->leader_id == m->id) &&
			shortagestep_is_named(m->report, in->own_id))
			return m->id;
	}
	return 0;
}

/* Does a larger sender hold more data than fits into this member's memory? */
static bool
is_too_small_for_sender(const ShortageInput *in)
{
	return is_smaller_than_sender(in) &&
		   in->sender->resources.data_bytes > in->memory_capacity;
}

/* Does this member have clearly less memory than the sender? */
static bool
is_smaller_than_sender(const ShortageInput *in)
{
	return in->sender != NULL &&
		   asideplan_fits_memory(&in->sender->resources, in->memory_capacity);
}

/* The resources in a report; zeros if it is NULL. */
static MemberResources
resources_of(const SpaceReport *report)
{
	return report != NULL ? report->resources : (MemberResources) {0};
}

/* The member with this id, or NULL. */
static const ShortageMember *
find_member(const ShortageInput *in, uint64_t id)
{
	for (uint32_t i = 0; i < in->nmembers; i++)
	{
		if (in->members[i].id == id)
			return &in->members[i];
	}
	return NULL;
}
