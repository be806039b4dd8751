/*
 * monitor.c
 *    Finds the conditions of this member (common/conditionlist.h) that have to
 *    be polled or timed, and transfers leadership if a condition calls for it.
 *
 * The followers can be a majority without the leader's disk, and they respond
 * to their clients from their own apply.  So nothing slows them down when the
 * leader falls behind.  The leader would gather their entries until its memory
 * is full.  As a follower the same member harms only its own clients
 * (replicate_receive.c).  Likewise, only a leader that serves clients, and
 * whose lessor and authenticator work, ends leases, temporary roles and
 * retained passwords.
 *
 * Thread: consensus.
 */
#include "server.h"

/* system */
#include <signal.h>
#include <unistd.h>

/* lib and utils */
#include "utils/budget.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/stalltimer.h"

/* this layer and below */
#include "raftworker/health/shortage.h"
#include "raftworker/worker_internal.h"
#include "state/alarm/alarm.h"
#include "state/membership/member.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"
#include "storage/ipc/wakeup.h"

#define POLL_INTERVAL_MS 100
/* for an election, for the log, and between two attempts to hand over */
#define PATIENCE_MS (STATUS_WAITING_ELECTIONS * guc_election_timeout)
/* apply may take so long for one batch, if that is more than PATIENCE_MS */
#define MIN_APPLY_STALL_MS 3000
/* longer than the restart of a module, and than the delay of a report */
#define IMPAIRED_AFTER_MS 2000
/* above all that submission.c takes from this member's own clients */
#define OWN_BYTES (server_budget.log_queue_bytes / 4 * 5)

/* a number that should keep changing, and for how long it has not */
typedef struct Progress
{
	uint64_t value;
	StallTimer timer;
} Progress;

static struct
{
	int64_t next_poll_ms;
	int64_t next_hand_over_ms;
	StallTimer without_leader;
	StallTimer with_fault;
	Progress log;	   /* an index that others have, but not this member */
	bool log_was_late; /* for the previous such index */
	Progress apply;
	Progress postmaster;
} me;

static void note_shortage(void);
static void note_reports(void);
static void note_raft(void);
static void note_majority(void);
static void hand_over_if_needed(void);
static bool hand_over(MemberCondition cause, ConditionEffect effect);
static bool apply_lags(void);
static bool log_lags(void);
static uint64_t index_of_others(void);
static int64_t unchanged_ms(Progress *progress, uint64_t value, bool is_due);
static int64_t lasted_ms(StallTimer *timer, bool is_present);

/*
 * Call this in each iteration, before the start is advanced.  It is cheap most
 * of the time.
 */
void
monitor_work(void)
{
	note_shortage();
	if (clock_coarse_ms() < me.next_poll_ms)
		return;
	me.next_poll_ms = clock_coarse_ms() + POLL_INTERVAL_MS;
	note_reports();
	note_raft();
	note_majority();
	hand_over_if_needed();
}

/* The limit leaves room for all that the members may have under way. */
bool
monitor_backlog_is_full(void)
{
	RaftLoad load = submission_unapplied_load();

	return load.bytes >
		   OWN_BYTES +
			   engine_nmembers(node_engine(consensus->node)) *
				   (NODE_FORWARD_BYTES + (uint64_t) guc_max_request_bytes);
}

/*
 * A member that is set aside misses revocations.  It keeps that condition until
 * it has taken the steps of a start again (consensus.c).
 */
static void
note_shortage(void)
{
	const Shortage *shortage = shortage_get();
	const ConditionSet cause = shortage->lacks_memory ?
								   CONDITION_ASIDE_FOR_MEMORY :
								   CONDITION_ASIDE_FOR_DISK;

	raftstatus_note(CONDITION_DISK_FULL, shortage->lacks_disk);
	if (raftstatus_note(CONDITION_STEPPING_ASIDE, shortage->must_hand_over))
		me.next_poll_ms = 0;
	if (likely(!shortage->is_aside))
		return;
	consensus_repeat_startup();
	/* the postmaster ends the clients' connections */
	if (raftstatus_note(cause, true))
		(void) kill(getppid(), WAKEUP_SIGNAL);
	raftstatus_note(conditions_with(EFFECT_SET_ASIDE) & ~cause, false);
}

/* The conditions that follow from what other processes report. */
static void
note_reports(void)
{
	const ControlReports *reports = control_reports();

	raftstatus_note(CONDITION_MODULE_FAILING, reports->module_is_down);
	raftstatus_note(CONDITION_AUDIT_FAILING,
					guc_audit_required && reports->audit_is_failing);
	raftstatus_note(CONDITION_MASTER_KEY_MISSING,
					reports->master_key == MASTER_KEY_MISSING);
	raftstatus_note(CONDITION_POSTMASTER_STALLED,
					unchanged_ms(&me.postmaster, reports->postmaster_heartbeat,
								 true) >= STALL_MS);
}

/* The conditions that follow from raft and from the replicated state. */
static void
note_raft(void)
{
	const StoreVersion *v = store_pin();
	const bool has_slow_log = log_lags();
	const bool lacks_leader =
		lasted_ms(&me.without_leader, consensus->leader_id == 0) >= PATIENCE_MS;

	raftstatus_note(CONDITION_ALARM_CORRUPT, alarm_is_on(v, ALARM_CORRUPT));
	raftstatus_note(CONDITION_ALARM_NO_SPACE, alarm_is_on(v, ALARM_NO_SPACE));
	store_unpin();
	raftstatus_note(CONDITION_LEARNER, raftstatus_get()->is_learner);
	raftstatus_note(CONDITION_NO_LEADER, lacks_leader && raftstatus_is_open());
	raftstatus_note(CONDITION_WAITING, lacks_leader && !raftstatus_is_open());
	raftstatus_note(CONDITION_LAGGING, apply_lags() || has_slow_log);
}

/*
 * Can the others take over the clients?  The question is asked only after a
 * fault has lasted for a while, so that they have had time to report the same.
 */
static void
note_majority(void)
{
	const MemberCondition own = raftstatus_condition();
	const ClusterCondition cluster = raftstatus_cluster_condition();
	const bool is_well =
		lasted_ms(&me.with_fault, (own.effects & EFFECT_IMPAIRS) != 0) >=
			IMPAIRED_AFTER_MS &&
		cluster.nwell > cluster.nvoters / 2;

	if (!raftstatus_note(MAJORITY_IS_WELL, is_well))
		return;
	if (is_well)
		elog_warning("sending clients to the other members: %s", own.reason);
	else
		elog_info("no longer sending clients to the other members");
}

/*
 * Hand over to a member that is better off, so that it does not hand back.  A
 * failed transfer holds writes up, so attempts are rare.
 */
static void
hand_over_if_needed(void)
{
	const MemberCondition cause = member_condition(
		raftstatus_conditions() & conditions_with(EFFECT_HANDS_OVER));

	if (cause.reason == NULL || consensus->role != ENGINE_LEADER ||
		clock_coarse_ms() < me.next_hand_over_ms)
		return;
	if (!hand_over(cause, EFFECT_HANDS_OVER) &&
		!hand_over(cause, EFFECT_BLOCKS_WRITES))
		return;
	me.next_hand_over_ms = clock_coarse_ms() + PATIENCE_MS;
	elog_warning("transferring leadership: %s", cause.reason);
}

/* If the cause has this effect, look for an open successor without it. */
static bool
hand_over(MemberCondition cause, ConditionEffect effect)
{
	return (cause.effects & effect) != 0 &&
		   confchange_hand_over(conditions_with(effect | EFFECT_REFUSES_ALL));
}

/* Has apply stopped with entries waiting, or do they pile up on a leader? */
static bool
apply_lags(void)
{
	const int64_t stalled_ms = unchanged_ms(&me.apply, applythread_applied(),
											applythread_load().entries > 0);

	if (stalled_ms > MIN_APPLY_STALL_MS && stalled_ms > PATIENCE_MS)
		return true;
	return consensus->role == ENGINE_LEADER && !consensus_is_alone() &&
		   monitor_backlog_is_full();
}

/*
 * Does the log need more than PATIENCE_MS to get where the others have been?
 * One index is timed after the other, and the answer stands until the next one
 * is known.  consensus->commit_index counts only entries on this member's disk.
 */
static bool
log_lags(void)
{
	const uint64_t index = index_of_others();
	const bool is_behind = consensus->commit_index < index;
	const bool is_late = lasted_ms(&me.log.timer, is_behind) > PATIENCE_MS;

	if (is_behind && consensus->commit_index < me.log.value)
		return is_late || me.log_was_late;
	me.log.value = index;
	me.log_was_late = is_late;
	stalltimer_restart(&me.log.timer);
	return is_late;
}

/* The last index that a majority has stored or, on a follower, the leader. */
static uint64_t
index_of_others(void)
{
	const MemberStatus *leader;

	if (consensus->leader_id == 0 || consensus_is_alone())
		return 0;
	if (consensus->role == ENGINE_LEADER)
		return engine_majority_index(node_engine(consensus->node));
	leader = member_status(consensus->leader_id);
	return leader == NULL ? 0 : atomic_load(&leader->match_index);
}

/* For how long has a value stayed the same although a change was due? */
static int64_t
unchanged_ms(Progress *progress, uint64_t value, bool is_due)
{
	const bool is_same = value == progress->value;

	progress->value = value;
	return lasted_ms(&progress->timer, is_same && is_due);
}

/* For how long has something been present?  The timer begins as zeros. */
static int64_t
lasted_ms(StallTimer *timer, bool is_present)
{
	if (is_present && timer->checked_ms != 0)
		return stalltimer_check_ms(timer);
	stalltimer_restart(timer);
	return 0;
}
