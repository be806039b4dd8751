/*
 * diskalarm.c
 *    Raises the alarm NOSPACE when a volume of this member is nearly full.
 *
 * Every member has to store every write, so refusing its own clients would not
 * protect a member.  It also proposes the alarm, and again if the alarm is
 * cleared too early.  A learner does not, because the cluster can do without
 * it.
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
#include "diskspace.h"
#include "raftworker/worker_internal.h"
#include "state/alarm/alarm.h"
#include "storage/ipc/raftstatus.h"

/* a shortage ends only with so much more room, and after this time */
#define HYSTERESIS_BYTES ((uint64_t) 4 * 1024 * 1024)
#define MIN_SHORTAGE_MS 2000
/* enough to delete max_txn_ops long keys, not counting the entry's privileges
 */
#define LARGE_ENTRY_BYTES ((size_t) 128 * 1024)

static bool is_short;
static bool
	has_backlog; /* of more entries than the volume should have to take */
static int64_t changed_ms;
static uint64_t alarm_seen_at; /* DiskSpace.measurement */
static int64_t next_proposal_ms;

static void report_change(const DiskSpace *space);
static void keep_alarm_on(uint64_t measurement);

/*
 * Call this in each iteration.  A member that is still replaying its log raises
 * no alarm, because its backlog says little about the volume.
 */
void
diskalarm_work(uint64_t unapplied_bytes)
{
	const DiskSpace space = diskspace_get(unapplied_bytes);
	const bool lacks_room =
		space.available_bytes <
		diskspace_needed(&space) + (is_short ? HYSTERESIS_BYTES : 0);

	if (!atomic_load(&raftstatus_get()->is_ready))
		return;
	has_backlog = unapplied_bytes > diskspace_pending_budget();
	if (lacks_room != is_short &&
		(lacks_room || clock_coarse_ms() >= changed_ms + MIN_SHORTAGE_MS))
	{
		is_short = lacks_room;
		changed_ms = clock_coarse_ms();
		report_change(&space);
	}
	if (lacks_room && consensus->leader_id != 0 && !consensus->is_stopping &&
		!atomic_load(&raftstatus_get()->is_learner))
		keep_alarm_on(space.measurement);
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
 * backlog.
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
		return ERR_DISK_FULL;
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

/* Log the beginning or the end of a shortage. */
static void
report_change(const DiskSpace *space)
{
	char detail[160];

	Assert(space->dir != NULL);
	snprintf(detail, sizeof(detail),
			 "%" PRIu64
			 " MiB are free or reserved, and the member needs %" PRIu64
			 " MiB to be able to delete, compact and defragment.",
			 space->available_bytes >> 20, diskspace_needed(space) >> 20);
	if (is_short)
		elog_write(
			LOG_LEVEL_WARNING, detail,
			"Free up space on the volume, or delete keys, compact and defragment.  Then run \"etcdctl alarm disarm\".  If the volume is too small for the reserve, set disk_reserve to false.",
			"the volume of \"%s\" is nearly full%s", space->dir,
			atomic_load(&raftstatus_get()->is_learner) ?
				"" :
				": raising alarm NOSPACE");
	else
		elog_write(
			LOG_LEVEL_INFO, detail,
			"If the alarm NOSPACE was raised, it remains active until you disarm it.",
			"the volume of \"%s\" has enough free space again", space->dir);
}

/*
 * Propose the alarm unless it is on.  After the alarm was cleared, wait for a
 * new measurement, because the operator may have just made room.
 */
static void
keep_alarm_on(uint64_t measurement)
{
	const bool is_on = alarm_is_on(store_pin(), ALARM_NO_SPACE);

	store_unpin();
	if (is_on)
	{
		alarm_seen_at = measurement;
		next_proposal_ms = 0;
	}
	else if (measurement > alarm_seen_at &&
			 clock_coarse_ms() >= next_proposal_ms)
	{
		next_proposal_ms = clock_coarse_ms() + guc_election_timeout;
		consensus_propose(&(LogOp) {
			.kind = LOGOP_ALARM,
			.alarm.is_on = true,
			.alarm.type = ALARM_NO_SPACE,
			.alarm.member_id = consensus->own_id,
		});
	}
}
