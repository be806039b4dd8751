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
/* for an election, and between two attempts to hand over */
#define PATIENCE_MS (STATUS_WAITING_ELECTIONS * guc_election_timeout)
/* the log and apply may take so long for one batch */
#define MIN_LAG_MS 3000
#define LAG_MS (PATIENCE_MS > MIN_LAG_MS ? PATIENCE_MS : MIN_LAG_MS)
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

/* the wait for an entry that some member has stored; see commit_lags() */
typedef struct Lag
{
	uint64_t index;
	StallTimer waiting;
	StallTimer on_time;
	bool is_present;
} Lag;

static struct
{
	int64_t next_poll_ms;
	int64_t next_hand_over_ms;
	StallTimer without_leader;
	StallTimer with_fault;
	Lag own_log;
	Lag followers;
	Progress apply;
	Progress postmaster;
} me;

static void note_shortage(void);
static void note_reports(void);
static void note_raft(void);
static void note_lag(void);
static void note_and_log(ConditionSet condition, bool is_present);
static void note_majority(void);
static void hand_over_if_needed(void);
static bool hand_over(MemberCondition cause, ConditionEffect effect);
static bool commit_lags(Lag *lag, uint64_t index);
static uint64_t index_of_leader(void);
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
	note_lag();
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
	const bool lacks_leader =
		lasted_ms(&me.without_leader, consensus->leader_id == 0) >= PATIENCE_MS;

	raftstatus_note(CONDITION_ALARM_CORRUPT, alarm_is_on(v, ALARM_CORRUPT));
	raftstatus_note(CONDITION_ALARM_NO_SPACE, alarm_is_on(v, ALARM_NO_SPACE));
	store_unpin();
	raftstatus_note(CONDITION_LEARNER, raftstatus_get()->is_learner);
	raftstatus_note(CONDITION_NO_LEADER, lacks_leader && raftstatus_is_open());
	raftstatus_note(CONDITION_WAITING, lacks_leader && !raftstatus_is_open());
}

/*
 * A follower lags behind the leader's log, and a leader behind that of a
 * majority.  If a leader waits for entries that it has, the followers are slow.
 */
static void
note_lag(void)
{
	const bool leads =
		consensus->role == ENGINE_LEADER && !consensus_is_alone();
	const uint64_t ahead =
		leads ? engine_majority_index(node_engine(consensus->node)) :
				index_of_leader();
	/* a member that is starting or set aside is expected to be behind */
	const bool log_lags =
		commit_lags(&me.own_log, leads || raftstatus_is_open() ? ahead : 0);
	const int64_t apply_ms = unchanged_ms(&me.apply, applythread_applied(),
										  applythread_load().entries > 0);

	note_and_log(CONDITION_LAGGING, log_lags || apply_ms > LAG_MS ||
										(leads && monitor_backlog_is_full()));
	note_and_log(CONDITION_MAJORITY_LAGS,
				 commit_lags(&me.followers, leads ? index_of_leader() : 0));
}

/* Report a condition whose cause leaves no other trace in the log. */
static void
note_and_log(ConditionSet condition, bool is_present)
{
	const MemberCondition meaning = member_condition(condition);

	if (!raftstatus_note(condition, is_present))
		return;
	if (is_present)
		elog_warning("%s", meaning.reason);
	else
		elog_info("the state \"%s\" has ended", meaning.state);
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

/*
 * Does the commit index take too long to reach `index`?  It counts only entries
 * on this member's disk.  One value of `index` is timed after the other.
 *
 * A slow disk also catches up now and then.  So a lag ends only when no wait
 * has been noticeable for a while.
 */
static bool
commit_lags(Lag *lag, uint64_t index)
{
	const bool is_awaited =
		consensus->commit_index < index && consensus->commit_index < lag->index;
	const bool is_late = lasted_ms(&lag->waiting, is_awaited) >
						 (lag->is_present ? MIN_LAG_MS / 3 : LAG_MS);

	lag->is_present |= is_late;
	if (lasted_ms(&lag->on_time, !is_late) >= MIN_LAG_MS)
		lag->is_present = false;
	if (!is_awaited)
		lag->index = index;
	return lag->is_present;
}

/* The last index that the leader has stored, or 0 if that is not known. */
static uint64_t
index_of_leader(void)
{
	const MemberStatus *leader =
		consensus->leader_id == 0 ? NULL : member_status(consensus->leader_id);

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
