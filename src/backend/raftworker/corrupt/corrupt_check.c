/*
 * corrupt_check.c
 *    Starts corruption checks, and acts on their results.
 *
 * The leader proposes a LOGOP_CORRUPT_CHECK entry every corrupt_check_time, and
 * each member proposes one after its start.  A member's round begins when it
 * has hashed its own state at that entry.  From then on it sends all digests
 * that it knows to all members whenever it has learnt one, or a stream is new.
 * Frames that come earlier are dropped: the member's own digest is news to
 * their senders, so they send again.
 *
 * Each member computes the result itself (raftworker/corrupt/round.c):
 *
 *  MINORITY    all log it; a member that differs is repaired (repair.c)
 *  SPLIT       the leader raises the alarm CORRUPT
 *  DISPUTED    the same, once the missing voters have had their time
 *
 * Thread: consensus.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "raftworker/corrupt/corrupt_check.h"
#include "raftworker/corrupt/corrupt_report.h"
#include "raftworker/corrupt/corrupt_status.h"
#include "raftworker/transport/peer.h"
#include "raftworker/worker_internal.h"
#include "state/alarm/alarm.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"

/* A connected member may take so long, and so many times our own hashing. */
#define REPORT_WAIT_MS 30000
#define REPORT_WAIT_FACTOR 10
/* in election timeouts: for a voter that could end a dispute to come back */
#define DISPUTE_TIMEOUTS 5

/* this member's newest round, and what has been done about it */
typedef struct CorruptCheck
{
	Round round;
	int64_t begun_ms;
	int64_t hashing_ms;
	bool is_counted;
	bool is_mismatch_counted;
	bool has_seen_alarm;
	RoundMemberStatus logged[STATUS_MAX_MEMBERS];
} CorruptCheck;

static CorruptCheck current;

/* the applied index when this member first served; 0: it has not yet */
static uint64_t start_index;
/* no further proposal before this time, unless a round begins */
static int64_t retry_ms;

static void take_round(int64_t now_ms);
static void announce_round(void);
static void send_round(void);
static void count_round(void);
static void log_members(RoundMemberStatus status);
static bool lacks_alarm(void);
static bool alarm_is_due(int64_t now_ms);
static bool check_is_due(int64_t now_ms);
static bool awaits_report(int64_t now_ms);
static void raise_alarm(int64_t now_ms);
static void propose(LogOp *op, int64_t now_ms);

/*
 * Take a finished hash, and propose an alarm or a check if one is due.  Thread:
 * consensus.
 */
void
corrupt_check_work(void)
{
	int64_t now_ms;
	bool needs_alarm;

	if (consensus_is_alone())
		return;
	now_ms = clock_coarse_ms();
	take_round(now_ms);
	needs_alarm = lacks_alarm() && consensus->role == ENGINE_LEADER;
	if (consensus->is_stopping || !raftstatus_is_open())
		return;
	if (start_index == 0)
		start_index = applythread_applied();
	if (now_ms < retry_ms || hashthread_is_busy())
		return;
	if (needs_alarm && alarm_is_due(now_ms))
		raise_alarm(now_ms);
	else if (!needs_alarm && check_is_due(now_ms))
		propose(&(LogOp) {.kind = LOGOP_CORRUPT_CHECK}, now_ms);
}

bool
corrupt_check_on_frame(uint64_t from, Bytes frame)
{
	RoundNews news = round_receive(&current.round, from, frame);

	if (news == ROUND_CHANGED)
		announce_round();
	return news != ROUND_MALFORMED;
}

void
corrupt_check_on_connected(void)
{
	send_round();
}

/* ---- reports ---- */

/* Begin a round if the hash thread has finished a digest. */
static void
take_round(int64_t now_ms)
{
	Round round;
	int64_t took_ms;

	if (!hashthread_take(&round, &took_ms))
		return;
	Assert(round.index > current.round.index);
	elog_debug("hashed the state at index %" PRIu64 " in %" PRId64 " ms",
			   round.index, took_ms);
	current = (CorruptCheck) {
		.round = round,
		.begun_ms = now_ms,
		.hashing_ms = took_ms,
	};
	retry_ms = 0;
	announce_round();
}

/*
 * The round has changed: tell the members and the operator, and act on the
 * result.
 */
static void
announce_round(void)
{
	if (round_member(&current.round, consensus->own_id)->status ==
		ROUND_MEMBER_MISMATCH)
		repair_mark(&current.round);
	send_round();
	log_members(ROUND_MEMBER_MISMATCH);
	count_round();
	corrupt_status_publish(&current.round);
}

/* Send the current round to its other members. */
static void
send_round(void)
{
	const Round *round = &current.round;
	Buf frame;

	buf_init(&frame, NULL);
	round_encode(round, &frame);
	for (uint32_t i = 0; i < round->nmembers; i++)
	{
		if (round->members[i].id != consensus->own_id)
			(void) peer_send(round->members[i].id, PEER_FRAME_HASH,
							 buf_bytes(&frame));
	}
	buf_free(&frame);
}

/* Update the counters, at most once each for a round. */
static void
count_round(void)
{
	if (!current.is_counted && current.round.result != CHECK_RESULT_OPEN)
	{
		current.is_counted = true;
		counter_add(COUNTER_CORRUPT_CHECKS, 1);
	}
	if (!current.is_mismatch_counted && round_has_mismatch(&current.round))
	{
		current.is_mismatch_counted = true;
		counter_add(COUNTER_CORRUPT_CHECKS_FAILED, 1);
	}
}

/*
 * Log each member that has this status, once.  Members without a majority are
 * named only with the alarm, because the next report ends most disputes.
 */
static void
log_members(RoundMemberStatus status)
{
	const Round *round = &current.round;

	for (uint32_t i = 0; i < round->nmembers; i++)
	{
		if (round->members[i].status != status || current.logged[i] == status)
			continue;
		current.logged[i] = status;
		corrupt_report_mismatch(store_pin(), round, &round->members[i]);
		store_unpin();
	}
}

/* ---- proposals ---- */

/*
 * Do voters differ without a majority, and has CORRUPT not been on since?  Once
 * an operator has cleared the alarm, only a later round raises it again.
 */
static bool
lacks_alarm(void)
{
	CheckResult result = current.round.result;

	if ((result != CHECK_RESULT_DISPUTED && result != CHECK_RESULT_SPLIT) ||
		current.has_seen_alarm)
		return false;
	current.has_seen_alarm = alarm_is_on(store_pin(), ALARM_CORRUPT);
	store_unpin();
	if (current.has_seen_alarm)
		log_members(ROUND_MEMBER_UNDECIDED);
	return !current.has_seen_alarm;
}

static bool
alarm_is_due(int64_t now_ms)
{
	return current.round.result == CHECK_RESULT_SPLIT ||
		   (now_ms >=
				current.begun_ms + DISPUTE_TIMEOUTS * guc_election_timeout &&
			!awaits_report(now_ms));
}

static bool
check_is_due(int64_t now_ms)
{
	if (guc_corrupt_check_time == 0)
		return false;
	/* The others may have left a round that this member has replayed. */
	if (current.round.index <= start_index)
		return true;
	return consensus->role == ENGINE_LEADER &&
		   now_ms >= current.begun_ms + guc_corrupt_check_time &&
		   !awaits_report(now_ms);
}

/* May a member still be hashing? */
static bool
awaits_report(int64_t now_ms)
{
	const Round *round = &current.round;

	if (now_ms >= current.begun_ms + REPORT_WAIT_MS +
					  REPORT_WAIT_FACTOR * current.hashing_ms)
		return false;
	for (uint32_t i = 0; i < round->nmembers; i++)
	{
		if (round->members[i].status == ROUND_MEMBER_MISSING &&
			peer_state(round->members[i].id) == PEER_CONNECTED)
			return true;
	}
	return false;
}

/* With the member id 0, because no member can be blamed. */
static void
raise_alarm(int64_t now_ms)
{
	LogOp op = {
		.kind = LOGOP_ALARM,
		.alarm = {.is_on = true, .type = ALARM_CORRUPT},
	};

	elog_write(LOG_LEVEL_ERROR, NULL, CORRUPT_CHECK_HINT,
			   "members differ at index %" PRIu64 " and no majority agrees: "
			   "raising the alarm CORRUPT",
			   current.round.index);
	propose(&op, now_ms);
}

/* Propose an operation, and note when to try again. */
static void
propose(LogOp *op, int64_t now_ms)
{
	retry_ms = now_ms + guc_request_timeout_ms();
	consensus_propose(op);
}
