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

/* a state that reports a loss lasts so long after the last one */
#define LOSS_SHOWN_MS 60000
/* longer than the pause before the archiver tries again */
#define ARCHIVE_RETRY_MS 3000

/* a number that should keep changing, and for how long it has not */
typedef struct Progress
{
	uint64_t value;
	StallTimer timer;
} Progress;

/* a number that changes with each failure, and when it last did */
typedef struct Failures
{
	uint64_t value;
	int64_t changed_ms; /* 0: never */
} Failures;

static struct
{
	int64_t next_poll_ms;
	int64_t next_hand_over_ms;
	StallTimer without_leader;
	StallTimer without_own_lag;
	StallTimer without_majority_lag;
	Progress log;	 /* an index that this member has yet to store */
	Progress commit; /* one that it has received, and that has yet to commit */
	Progress fault;	 /* EFFECT_IMPAIRS if a fault has that effect, else 0 */
	Progress apply;
	Progress postmaster;
	Failures audit;
	Failures archive;
} me;

static void note_shortage(void);
static void note_capacity(void);
static void note_reports(void);
static void note_records(void);
static bool has_failed_within(Failures *failures, uint64_t value, int64_t ms);
static void note_raft(void);
static void note_lags(void);
static void note_lag(ConditionSet condition, int64_t waited_ms,
					 StallTimer *on_time);
static void note_majority(void);
static void hand_over_if_needed(void);
static uint64_t index_of_others(void);
static int64_t behind_ms(Progress *progress, uint64_t index, uint64_t goal);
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
	/* a job that has compacted expects NOSPACE to be gone on all members */
	if (unlikely((raftstatus_worker_conditions() & CONDITION_NEARLY_FULL) != 0))
		note_capacity();
	if (clock_coarse_ms() < me.next_poll_ms)
		return;
	me.next_poll_ms = clock_coarse_ms() + POLL_INTERVAL_MS;
	note_capacity();
	note_reports();
	note_records();
	note_raft();
	note_lags();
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

/* Report whether users without the role root are refused for a full store. */
static void
note_capacity(void)
{
	raftstatus_note(CONDITION_NEARLY_FULL,
					raftstatus_is_full_for_users(store_pin()));
	store_unpin();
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

/* Report whether the audit or the archive loses records, or soon will. */
static void
note_records(void)
{
	const ControlReports *reports = control_reports();
	const ArchiveStatus *archive = &raftstatus_get()->archive;
	const bool has_lost_events = has_failed_within(
		&me.audit, counter_get(COUNTER_AUDIT_LOST), LOSS_SHOWN_MS);
	const bool cannot_archive =
		has_failed_within(&me.archive, archive->failures, ARCHIVE_RETRY_MS);

	raftstatus_note(CONDITION_AUDIT_INCOMPLETE,
					has_lost_events || reports->audit_is_failing);
	raftstatus_note(CONDITION_AUDIT_NEARLY_FULL, reports->audit_is_nearly_full);
	raftstatus_note(CONDITION_ARCHIVE_FAILING,
					cannot_archive || llabs(clock_system_ms() -
											archive->gap_ms) < LOSS_SHOWN_MS);
}

/* Has a count of failures, which is now `value`, changed in the last ms? */
static bool
has_failed_within(Failures *failures, uint64_t value, int64_t ms)
{
	if (value != failures->value)
		*failures = (Failures) {value, clock_coarse_ms()};
	return failures->changed_ms != 0 &&
		   clock_coarse_ms() - failures->changed_ms < ms;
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
 * Time the three stages of an entry: this member's log, the commit, and apply.
 * A follower that is starting or set aside is expected to be behind.
 */
static void
note_lags(void)
{
	const bool leads =
		consensus->role == ENGINE_LEADER && !consensus_is_alone();
	const bool is_timed =
		leads || (consensus->role == ENGINE_FOLLOWER &&
				  consensus->leader_id != 0 && raftstatus_is_open());
	const uint64_t stored = engine_stored_index(node_engine(consensus->node));
	const int64_t log_ms =
		behind_ms(&me.log, stored, is_timed ? index_of_others() : 0);
	const int64_t apply_ms = unchanged_ms(&me.apply, applythread_applied(),
										  applythread_load().entries > 0);
	int64_t own_ms = log_ms > apply_ms ? log_ms : apply_ms;

	if (leads && monitor_backlog_is_full())
		own_ms = INT64_MAX;
	note_lag(CONDITION_LAGGING, own_ms, &me.without_own_lag);
	note_lag(
		CONDITION_MAJORITY_LAGS,
		behind_ms(&me.commit, consensus->commit_index,
				  is_timed && log_ms <= LAG_MS / 2 ? consensus->last_index : 0),
		&me.without_majority_lag);
}

/*
 * A lag begins with a wait of LAG_MS.  Even a slow disk catches up now and
 * then, so it ends only after LAG_MS without a wait of half that length.
 */
static void
note_lag(ConditionSet condition, int64_t waited_ms, StallTimer *on_time)
{
	const int64_t on_time_ms = lasted_ms(on_time, waited_ms <= LAG_MS / 2);

	if (waited_ms > LAG_MS && raftstatus_note(condition, true))
		elog_warning("%s", member_condition(condition).reason);
	if (on_time_ms > LAG_MS && raftstatus_note(condition, false))
		elog_info("the state \"%s\" has ended",
				  member_condition(condition).state);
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
		unchanged_ms(&me.fault, own.effects & EFFECT_IMPAIRS,
					 (own.effects & (EFFECT_IMPAIRS | EFFECT_SLOW)) != 0) >=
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
 * leader that blocks writes settles for any member that would not, even for one
 * that is starting, which may only be waiting for this leader.  A failed
 * transfer holds writes up, so attempts are rare.
 */
static void
hand_over_if_needed(void)
{
	const ConditionSet unwell =
		conditions_with(EFFECT_HANDS_OVER | EFFECT_REFUSES_ALL);
	const ConditionSet unable =
		conditions_with(EFFECT_BLOCKS_WRITES | EFFECT_WAITS) |
		CONDITION_CORRUPT;
	/* the report of a lag outlasts the lag */
	const ConditionSet past =
		me.without_own_lag.stalled_ms > 0 ? CONDITION_LAGGING : 0;
	const MemberCondition cause = member_condition(
		raftstatus_conditions() & conditions_with(EFFECT_HANDS_OVER) & ~past);

	if (cause.reason == NULL || consensus->role != ENGINE_LEADER ||
		clock_coarse_ms() < me.next_hand_over_ms)
		return;
	if (confchange_hand_over(unwell) ||
		((cause.effects & EFFECT_BLOCKS_WRITES) &&
		 confchange_hand_over(unable)))
	{
		me.next_hand_over_ms = clock_coarse_ms() + PATIENCE_MS;
		elog_warning("transferring leadership: %s", cause.reason);
	}
}

/*
 * The last index that the leader has stored or, on the leader, any voter.  So
 * a pause of storage that all members share is not blamed on one of them.
 */
static uint64_t
index_of_others(void)
{
	const RaftEngine *engine = node_engine(consensus->node);
	uint64_t index = 0;

	for (size_t i = 0; i < STATUS_MAX_MEMBERS; i++)
	{
		const MemberStatus *member = &raftstatus_get()->members[i];

		if (consensus->role == ENGINE_LEADER && member->is_voter)
			index = size_max(index, engine_match_index(engine, member->id));
		else if (member->id == consensus->leader_id)
			index = member->match_index;
	}
	return index;
}

/*
 * For how long has an index been on its way to an earlier value of the goal?
 * When it arrives, or the log is truncated, the current goal is timed next.
 */
static int64_t
behind_ms(Progress *progress, uint64_t index, uint64_t goal)
{
	const bool is_behind = index < progress->value && index < goal;

	if (!is_behind)
		progress->value = goal;
	return lasted_ms(&progress->timer, is_behind);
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
