/*
 * diskalarm.c
 *    Tells how much room this member has, and raises the alarm NOSPACE when a
 *    volume is nearly full and the cluster cannot do without the member.
 *
 * A member that is short refuses new data from its own clients.  If the leader
 * cannot set it aside (stepaside.c), the member has to store every write of the
 * other members too.  It then proposes the alarm, and again if the alarm is
 * cleared too early.  It clears that alarm when it has plenty of room again.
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
#include "raftworker/health/diskspace.h"
#include "raftworker/worker_internal.h"
#include "state/alarm/alarm.h"
#include "storage/ipc/raftstatus.h"

/* a shortage ends only with so much more room, and after this time */
#define HYSTERESIS_BYTES ((uint64_t) 4 * 1024 * 1024)
#define MIN_SHORTAGE_MS 2000
/* enough to delete max_txn_ops long keys, not counting the entry's privileges
 */
#define LARGE_ENTRY_BYTES ((size_t) 128 * 1024)

static DiskSpace space; /* as of this iteration */
static bool is_short;
static bool has_plenty;
static bool will_step_aside; /* if it is short */
static bool
	has_backlog; /* of more entries than the volume should have to take */
static int64_t changed_ms;
/* the alarm with this member's id is for its volume, and not for the quota */
static bool owns_alarm;
static uint64_t alarm_seen_at; /* DiskSpace.measurement */
static int64_t next_proposal_ms;

static bool has_room(uint64_t available_bytes);
static void report_change(void);
static void keep_alarm_on(void);
static bool has_alarm(uint64_t member_id);
static void propose_alarm(uint64_t member_id, bool is_on);

/*
 * Call this in each iteration.  The entries that a member replays at its
 * start do not count, because their number says little about the volume.
 */
void
diskalarm_measure(uint64_t unapplied_bytes)
{
	bool lacks_room;

	if (!raftstatus_is_open() && !raftstatus_has_effect(EFFECT_SET_ASIDE))
		unapplied_bytes = 0;
	space = diskspace_get(unapplied_bytes);
	lacks_room = !has_room(space.available_bytes);
	has_backlog = unapplied_bytes > diskspace_pending_budget();
	has_plenty =
		space.available_bytes >= diskspace_needed(&space) + space.plenty_bytes +
									 (has_plenty ? 0 : HYSTERESIS_BYTES);
	if (lacks_room != is_short &&
		(lacks_room || clock_coarse_ms() >= changed_ms + MIN_SHORTAGE_MS))
	{
		is_short = lacks_room;
		changed_ms = clock_coarse_ms();
		report_change();
	}
}

/*
 * Raise or clear this member's alarm, after diskalarm_measure().  can_be_spared
 * says that the leader would set the member aside.  A learner raises no alarm,
 * because the cluster can always do without it.
 */
void
diskalarm_work(bool can_be_spared, bool may_clear)
{
	const RaftStatus *status = raftstatus_get();

	will_step_aside = can_be_spared;
	if (likely(!is_short && !owns_alarm) || consensus->leader_id == 0 ||
		consensus->is_stopping || !raftstatus_is_open())
		return;
	owns_alarm = has_alarm(consensus->own_id);
	if (!has_room(space.available_bytes) && !can_be_spared &&
		!atomic_load(&status->is_learner))
		keep_alarm_on();
	else if (may_clear && diskalarm_level() == DISK_PLENTY &&
			 clock_coarse_ms() >= next_proposal_ms &&
			 diskalarm_clear(consensus->own_id))
		next_proposal_ms = clock_coarse_ms() + guc_election_timeout;
}

/* Propose to clear a member's NOSPACE.  Returns false if it has none. */
bool
diskalarm_clear(uint64_t member_id)
{
	if (!has_alarm(member_id))
		return false;
	elog_info("clearing alarm NOSPACE of member %" PRIx64, member_id);
	propose_alarm(member_id, false);
	return true;
}

/*
 * The bytes of entries that log and tables can take now.  They may use what is
 * free, or a quarter of the reserve, so that a member with a completely full
 * volume can still catch up with a quiet cluster.
 */
uint64_t
diskalarm_entry_budget(void)
{
	const uint64_t spare = size_less(
		space.available_bytes, space.recovery_bytes + space.backlog_bytes);

	return size_max(spare, space.available_bytes / 4) /
		   (1 + diskspace_tables_bytes(1));
}

/*
 * Should the member try to copy another one's state?  While it is short, the
 * new tables must surely leave most of the reserve.  Otherwise a chance is
 * enough, because a member that does not catch up is useless.
 */
bool
diskalarm_can_take_snapshot(const MemberResources *sender)
{
	if (is_short && space.has_tables)
		return diskspace_tables_bytes(sender->data_bytes) +
				   space.recovery_bytes / 4 * 3 <=
			   space.available_bytes;
	return size_min(sender->data_bytes, sender->tables_bytes) <=
		   space.tables_available_bytes;
}

/* What this member reports to the others. */
DiskLevel
diskalarm_level(void)
{
	return is_short ? DISK_SHORT : has_plenty ? DISK_PLENTY : DISK_LOW;
}

/*
 * Would the member have room if it first wrote new tables for data_bytes of
 * data (0: none), and then freed freed_bytes?
 */
bool
diskalarm_would_have_room(uint64_t freed_bytes, uint64_t data_bytes)
{
	const uint64_t written = diskspace_tables_bytes(data_bytes);

	return written <= space.tables_available_bytes &&
		   has_room(space.has_tables ?
						space.available_bytes - written + freed_bytes :
						space.available_bytes);
}

/* Does this member refuse new data for lack of disk space? */
bool
diskalarm_is_short(void)
{
	return is_short;
}

/*
 * Refuse what the alarm would refuse, without waiting for it to be applied.  A
 * large entry fills every member's log even if it stores nothing, so it needs
 * the role root while any member may be short.  The limit falls during a
 * backlog.  A member that is about to step aside lets its client try another
 * one.
 */
ErrCode
diskalarm_admit(const LogOp *op, size_t entry_bytes)
{
	const Identity *identity = &op->identity;
	const StoreVersion *v;
	const size_t max_bytes =
		is_short && has_backlog ? LARGE_ENTRY_BYTES / 8 : LARGE_ENTRY_BYTES;
	bool is_refused;

	if (unlikely(is_short) && logop_cost(op) > 0)
		return will_step_aside ? ERR_STOPPING : ERR_DISK_FULL;
	if (entry_bytes <= max_bytes + identity->roles.len + identity->policy.len)
		return ERR_NONE;
	v = store_pin();
	is_refused = (is_short || alarm_is_on(v, ALARM_NO_SPACE)) &&
				 auth_is_limited(v, identity, NULL);
	store_unpin();
	if (!is_refused)
		return ERR_NONE;
	return is_short ? ERR_DISK_FULL : ERR_NO_SPACE;
}

/*
 * Is so much available space enough?  A member that is set aside needs a
 * further margin, because each time that it steps aside, its clients have to
 * move.
 */
static bool
has_room(uint64_t available_bytes)
{
	uint64_t needed = diskspace_needed(&space);

	if (is_short)
		needed += raftstatus_has_effect(EFFECT_SET_ASIDE) ? space.margin_bytes :
															HYSTERESIS_BYTES;
	return available_bytes >= needed;
}

/* Log the beginning or the end of a shortage. */
static void
report_change(void)
{
	char detail[160];

	Assert(space.dir != NULL);
	snprintf(detail, sizeof(detail),
			 "%" PRIu64
			 " MiB are free or reserved, and the member needs %" PRIu64
			 " MiB to be able to delete and compact.",
			 space.available_bytes >> 20, diskspace_needed(&space) >> 20);
	if (is_short)
		elog_write(
			LOG_LEVEL_WARNING, detail,
			"Free up space on the volume, or enlarge it.  If the volume is too small for the reserve, set disk_reserve to false.",
			"the volume of \"%s\" is nearly full", space.dir);
	else
		elog_write(
			LOG_LEVEL_INFO, detail,
			"If the alarm NOSPACE remains active, run \"etcdctl alarm disarm\".",
			"the volume of \"%s\" has enough free space again", space.dir);
}

/*
 * Propose the alarm unless it is on.  After the alarm was cleared, wait for a
 * new measurement, because the operator may have just made room.
 */
static void
keep_alarm_on(void)
{
	const bool is_on = alarm_is_on(store_pin(), ALARM_NO_SPACE);

	store_unpin();
	if (is_on)
	{
		alarm_seen_at = space.measurement;
		next_proposal_ms = 0;
	}
	else if (space.measurement > alarm_seen_at &&
			 clock_coarse_ms() >= next_proposal_ms)
	{
		next_proposal_ms = clock_coarse_ms() + guc_election_timeout;
		elog_write(
			LOG_LEVEL_WARNING,
			"There is no quorum of other members that are connected and have plenty of space.",
			"Make room on the volume, or delete keys and compact.  If the alarm then remains active, run \"etcdctl alarm disarm\".",
			"raising alarm NOSPACE: the cluster cannot continue without this member");
		propose_alarm(consensus->own_id, true);
	}
}

/* Is NOSPACE on with this member's id? */
static bool
has_alarm(uint64_t member_id)
{
	const bool is_on = alarm_is_on_for(store_pin(), member_id, ALARM_NO_SPACE);

	store_unpin();
	return is_on;
}

/* Propose to raise or to clear NOSPACE for a member. */
static void
propose_alarm(uint64_t member_id, bool is_on)
{
	consensus_propose(&(LogOp) {
		.kind = LOGOP_ALARM,
		.alarm.is_on = is_on,
		.alarm.type = ALARM_NO_SPACE,
		.alarm.member_id = member_id,
	});
}
