/*
 * shortage.c
 *    Gathers the input of shortagestep.c, and carries out and logs its output.
 *
 * monitor.c acts on shortage_get(): it stops serving, or transfers leadership.
 *
 * Thread: consensus.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "raftworker/snapshot_transfer.h"
#include "raftworker/worker_internal.h"
#include "shortagestep.h"
#include "state/alarm/alarm.h"
#include "state/membership/member.h"
#include "storage/ipc/raftstatus.h"
#include "storage/tables/persist.h"

/* a lost connection or a lack of memory is noticed after this time */
#define STEP_INTERVAL_MS 100
/* enough to delete max_txn_ops long keys, without the entry's privileges */
#define LARGE_ENTRY_BYTES ((size_t) 128 * 1024)

static ShortageState state;
static ShortageInput input;		 /* of the last step */
static ShortageOutput output;	 /* likewise */
static uint64_t defragmentation; /* from persist_defragment() */

static void step(void);
static void gather(ShortageInput *in, uint64_t sender);
static void gather_members(ShortageInput *in);
static void propose_alarm(AlarmChange change);
static void log_volume(void);
static void log_stepping_aside(void);
static void log_plan(const SpaceReport *before);

/*
 * Call this in each iteration, before monitor_work().  It is cheap
 * unless something has changed.
 */
void
shortage_work(void)
{
	const DiskSpace space = diskspace_get(submission_unapplied_load().bytes);

	if (memberstatus_take_space_news() ||
		consensus->leader_id != input.leader_id ||
		shortagestep_is_urgent(&state, &space) ||
		clock_coarse_ms() >= input.now_ms + STEP_INTERVAL_MS)
		step();
}

/* The result of the last shortage_work(), in static memory. */
const Shortage *
shortage_get(void)
{
	return &output.shortage;
}

/* May the node have this message from a peer, whose frame has so many bytes? */
bool
shortage_admit_message(const EngineMessage *m, size_t bytes)
{
	ShortageInput in;

	if (likely(!output.shortage.lacks_disk && !output.shortage.lacks_memory &&
			   m->kind != MESSAGE_SNAPSHOT))
		return true;
	gather(&in, m->from);
	return shortagestep_admit(&state, &in, m, bytes);
}

/*
 * Refuse what the alarm would refuse, without waiting for it to be applied.  A
 * large entry fills every member's log even if it stores nothing, so it needs
 * the role root while any member may be short.  The limit falls during a
 * backlog.  A member that is about to step aside lets its client try another
 * one.
 */
ErrCode
shortage_admit_op(const LogOp *op, size_t entry_bytes)
{
	const bool is_short = state.level == DISK_SHORT;
	const Identity *identity = &op->identity;
	const StoreVersion *v;
	size_t max_bytes = LARGE_ENTRY_BYTES;
	bool is_refused;

	if (unlikely(is_short) && logop_cost(op) > 0)
		return output.can_be_spared ? ERR_STOPPING : ERR_DISK_FULL;
	if (is_short &&
		submission_unapplied_load().bytes > diskspace_pending_budget())
		max_bytes /= 8;
	if (entry_bytes <= max_bytes + identity->roles.len + identity->policy.len)
		return ERR_NONE;
	v = store_pin();
	is_refused = (is_short || alarm_is_on(v, ALARM_NO_SPACE)) &&
				 auth_is_limited(v, identity);
	store_unpin();
	if (!is_refused)
		return ERR_NONE;
	return is_short ? ERR_DISK_FULL : ERR_NO_SPACE;
}

/* Take one step, and do what it asks for. */
static void
step(void)
{
	const ShortageOutput before = output;
	const bool was_short = state.level == DISK_SHORT;

	gather(&input, state.offered_by);
	shortagestep_run(&state, &input, &output);
	if (was_short != (state.level == DISK_SHORT))
		log_volume();
	if (output.shortage.is_aside && !before.shortage.is_aside)
		log_stepping_aside();
	if (consensus->role == ENGINE_LEADER)
		log_plan(&before.report);

	replicate_withhold(output.report.aside, output.report.naside);
	memberstatus_set_space(&output.report);
	if (output.must_shrink_log)
		logthread_shrink();
	if (output.must_defragment)
	{
		elog_info("defragmenting the tables to make room");
		defragmentation = persist_defragment();
	}
	if (output.fetch_from != 0)
		snapshot_receive_start(output.fetch_from, consensus->commit_index);
	if (output.alarm.member_id != 0)
		propose_alarm(output.alarm);
}

/*
 * Fill in *in, whose reports are valid until the next frame is taken.  sender
 * is the member whose entries or snapshot have to fit, or 0.
 */
static void
gather(ShortageInput *in, uint64_t sender)
{
	const RaftStatus *status = raftstatus_get();
	/* read first, because its result and the sizes are published before it */
	const uint64_t defragmented = atomic_load(&status->defragmented);

	*in = (ShortageInput) {
		.now_ms = clock_coarse_ms(),
		.election_timeout_ms = guc_election_timeout,
		.own_id = consensus->own_id,
		.leader_id = consensus->leader_id,
		.last_index = consensus->last_index,
		.is_ready = raftstatus_is_open(),
		.is_set_aside = raftstatus_has_effect(EFFECT_SET_ASIDE),
		.is_stalled = (raftstatus_conditions() & CONDITION_DISK_HANGS) != 0,
		.is_stopping = consensus->is_stopping,
		.files_bytes = atomic_load(&status->db_size_bytes),
		.reclaimable_bytes = atomic_load(&status->reclaimable_bytes),
		.is_defragmenting = defragmentation > defragmented,
		.has_defragment_failed = atomic_load(&status->defragment_rc) != 0,
		.data_bytes = mempressure_data_bytes(),
		.data_limit_bytes = atomic_load(&status->store_data_limit_bytes),
		.memory_capacity = mempressure_capacity(),
		.sender = memberstatus_space(sender, NULL),
	};
	/* the entries that a start replays say little about the volume */
	in->space = diskspace_get(in->is_ready || in->is_set_aside ?
								  submission_unapplied_load().bytes :
								  0);
	gather_members(in);
}

/* Add the configuration, the reports and the alarms to *in. */
static void
gather_members(ShortageInput *in)
{
	EngineMember members[ENGINE_MAX_MEMBERS];
	const StoreVersion *v = store_pin();

	in->nmembers = engine_members(node_engine(consensus->node), members,
								  lengthof(members));
	for (uint32_t i = 0; i < in->nmembers; i++)
	{
		ShortageMember *m = &in->members[i];

		m->id = members[i].id;
		m->report = memberstatus_space(m->id, &m->is_connected);
		m->is_voter = members[i].role == MEMBER_VOTER;
		m->has_alarm = alarm_is_on_for(v, m->id, ALARM_NO_SPACE);
	}
	in->has_alarm = alarm_is_on(v, ALARM_NO_SPACE);
	in->nautomatic =
		alarm_list_automatic(v, in->automatic, lengthof(in->automatic));
	store_unpin();
}

/* Log and propose a change.  The server's own alarms are automatic. */
static void
propose_alarm(AlarmChange change)
{
	char label[MEMBER_LABEL_BYTES];

	member_label(store_pin(), change.member_id, label);
	store_unpin();
	if (change.is_on)
		elog_write(
			LOG_LEVEL_WARNING,
			"The member has to store all writes, because it cannot be set aside now.",
			"Make room on the volume, or delete keys and compact.  The alarm then ends by itself.",
			"raising alarm NOSPACE: member %s lacks disk space", label);
	else
		elog_info("clearing alarm NOSPACE of member %s", label);
	consensus_propose(&(LogOp) {
		.kind = LOGOP_ALARM,
		.alarm.is_on = change.is_on,
		.alarm.type = ALARM_NO_SPACE,
		.alarm.member_id = change.member_id,
	});
}

/* Log the beginning or the end of a shortage of disk space. */
static void
log_volume(void)
{
	const DiskSpace *space = &input.space;
	char detail[200];

	Assert(space->dir != NULL);
	snprintf(
		detail, sizeof(detail),
		"%" PRIu64
		" MiB are free or reserved, counting at most 1 MiB per free inode, and the member needs %" PRIu64
		" MiB to be able to delete and compact.",
		space->available_bytes >> 20, diskspace_needed(space) >> 20);
	if (state.level == DISK_SHORT)
		elog_write(
			LOG_LEVEL_WARNING, detail,
			"Free up space on the volume, or enlarge it.  If the volume is too small for the reserve, set disk_reserve to false.",
			"the volume of \"%s\" is nearly full", space->dir);
	else
		elog_write(LOG_LEVEL_INFO, detail, NULL,
				   "the volume of \"%s\" has enough free space again",
				   space->dir);
}

/* Log why a leader has named this member. */
static void
log_stepping_aside(void)
{
	static const char *logged_detail;
	const char *detail =
		output.report.resources.is_exhausted ?
			"It has no room for the log entries that it has missed." :
			"The other members continue without this one.";

	/* without a quorum, every new term names the member again */
	if (input.is_set_aside && detail == logged_detail)
		return;
	logged_detail = detail;
	if (output.shortage.lacks_memory)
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

/* Log the other members that this leader has just set aside or taken back. */
static void
log_plan(const SpaceReport *before)
{
	char label[MEMBER_LABEL_BYTES];

	for (uint32_t i = 0; i < input.nmembers; i++)
	{
		const uint64_t id = input.members[i].id;
		const bool is_named = shortagestep_is_named(&output.report, id);

		if (id == input.own_id || is_named == shortagestep_is_named(before, id))
			continue;
		member_label(store_pin(), id, label);
		store_unpin();
		if (is_named)
			elog_write(
				LOG_LEVEL_WARNING,
				"Until it returns, the cluster can tolerate one fewer failure.",
				"See the log of that member.",
				"member %s is set aside: it lacks disk space or memory", label);
		else
			elog_info("member %s is receiving log entries again", label);
	}
}
