/*
 * overload.c
 *    Makes a leader hand over if its own log or apply cannot keep up, or if
 *    one of its essential processes is stalled.
 *
 * The followers can be a majority without the leader's disk, and they respond
 * to their clients from their own apply.  So nothing slows them down when the
 * leader falls behind.  The leader would gather their entries until its memory
 * is full.  It would also let no lease expire, because it judges leases by its
 * own state.  As a follower the same member harms only its own clients
 * (replicate_receive.c).  Likewise, only the leader's lessor and authenticator
 * end leases, temporary roles and retained passwords.
 *
 * Thread: consensus.
 */
#include "server.h"

/* lib and utils */
#include "utils/budget.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "raftworker/worker_internal.h"
#include "storage/ipc/control.h"

/* above all that submission.c takes from this member's own clients */
#define OWN_BYTES (server_budget.log_queue_bytes / 4 * 5)
/* election timeouts for which the log may lack an entry that a majority has */
#define LOG_TIMEOUTS 3
/* apply may take so long for one batch, if that is more than LOG_TIMEOUTS */
#define MIN_APPLY_STALL_MS 3000

static uint64_t awaited_index; /* a majority has it */
static int64_t awaited_since_ms;
static uint64_t applied_index; /* at apply_moved_ms */
static int64_t apply_moved_ms;
static int64_t next_attempt_ms;

static bool log_is_late(void);
static bool apply_is_stalled(void);

/* A failed leadership transfer holds writes up, so attempts are rare. */
void
overload_work(void)
{
	const char *stalled = control_stalled_process(PROBE_READINESS);

	if (consensus->role != ENGINE_LEADER || consensus_is_alone())
	{
		awaited_index = applied_index = 0;
		return;
	}
	if (!log_is_late() && !apply_is_stalled() && !overload_is_full() &&
		stalled == NULL)
		return;
	if (clock_coarse_ms() < next_attempt_ms || !confchange_hand_over())
		return;
	next_attempt_ms = clock_coarse_ms() + guc_request_timeout_ms();
	if (stalled != NULL)
		elog_warning("transferring leadership: the %s makes no progress",
					 stalled);
	else
		elog_write(
			LOG_LEVEL_WARNING, NULL, "Check the disk of this member.",
			"transferring leadership: this member cannot keep up with the others");
}

/* The limit leaves room for all that the members may have under way. */
bool
overload_is_full(void)
{
	RaftLoad load = submission_unapplied_load();

	return load.bytes >
		   OWN_BYTES +
			   engine_nmembers(node_engine(consensus->node)) *
				   (NODE_FORWARD_BYTES + (uint64_t) guc_max_request_bytes);
}

/* consensus->commit_index counts only entries that are on the own disk. */
static bool
log_is_late(void)
{
	if (consensus->commit_index >= awaited_index)
	{
		awaited_index = engine_majority_index(node_engine(consensus->node));
		awaited_since_ms = clock_coarse_ms();
		return false;
	}
	return clock_coarse_ms() - awaited_since_ms >
		   LOG_TIMEOUTS * guc_election_timeout;
}

/* Have committed entries been waiting for long, without any being applied? */
static bool
apply_is_stalled(void)
{
	const uint64_t index = applythread_applied();
	int64_t waited_ms;

	if (index != applied_index || applythread_load().entries == 0)
	{
		applied_index = index;
		apply_moved_ms = clock_coarse_ms();
	}
	waited_ms = clock_coarse_ms() - apply_moved_ms;
	return waited_ms > MIN_APPLY_STALL_MS &&
		   waited_ms > LOG_TIMEOUTS * guc_election_timeout;
}
