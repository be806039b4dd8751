/*
 * consensus_loop.c
 *    The main loop of the consensus thread: waits, and gathers the events for
 *    the node (raft/node.h).
 *
 *    submission.c --------> NODE_SUBMIT    --> log thread
 *    replicate_receive.c -> NODE_MESSAGE   --> replicate.c
 *    confchange.c --------> NODE_CHANGE
 *    lease_leader.c ------> NODE_READ
 *                           NODE_PERSISTED <-- log thread
 *                           committed      --> apply thread
 *                           NODE_APPLIED   <-- apply thread, if the node waits
 *                           NODE_CHECKPOINT <-- persist thread
 *
 * The thread owns the node and the vote file.  In a cluster it waits only for
 * descriptors and the node's deadline, and never for a disk, except for a vote,
 * which must be stored before anything else may happen.
 */
#include "server.h"

/* system */
#include <pthread.h>
#include <signal.h>
#include <sys/eventfd.h>
#include <sys/signalfd.h>
#include <unistd.h>

/* lib and utils */
#include "lib/waitset.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/injection.h"

/* this layer and below */
#include "raftworker/health/shortage.h"
#include "peerprobe.h"
#include "raftworker/archive/archiver.h"
#include "raftworker/bootstrap/encrypt.h"
#include "raftworker/corrupt/corrupt_check.h"
#include "raftworker/snapshot_transfer.h"
#include "raftworker/transport/peer.h"
#include "raftworker/worker_internal.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"
#include "storage/ipc/ring.h"
#include "storage/ipc/takesettings.h"
#include "storage/tables/persist.h"

static struct
{
	int death_fd;
	int waitset;
	int signal_fd;

	uint64_t compacted;
	uint64_t hand_over_until_ms; /* a stop waits for the next leader */
} me;

/* atomic: written by the persist thread, index last */
static _Atomic uint64_t durable_term;
static _Atomic uint64_t durable_index;

static void open_descriptors(void);
static void wait_for_events(bool has_more);
static int sleep_ms(void);
static void read_signals(void);
static void reload(void);
static void begin_stop(void);
static bool may_end(void);
static void take_results(void);
static bool may_forget(uint64_t index);
static void end_iteration(void);
static uint64_t now_ms(void);

/*
 * Start the node and carry out its first update.  The log and apply threads
 * must be running.
 */
void
consensus_init(const ConsensusStart *start)
{
	NodeUpdate update;
	char error[1024];

	Assert(start->node != NULL);
	me.death_fd = start->death_fd;
	consensus_state_init(start->node, start->options.engine.id);
	replicate_init();
	open_descriptors();
	if (!node_start(consensus->node, &start->options, now_ms(), &update, error,
					sizeof(error)))
		elog_fatal_hint(NULL, DAMAGE_HINT,
						"could not start the raft engine: %s", error);
	confchange_init(start->options.engine.configuration);
	consensus_begin(start, &update);
	submission_init();
	lease_forward_init(start->options.origin);
	memberstatus_init();
}

/*
 * The main loop of the consensus thread.  Returns after a stop, with the peer
 * connections closed.
 */
void
consensus_run(void)
{
	bool has_more = true;

	Assert(consensus->node != NULL);
	/* as the other threads, for top and perf */
	(void) pthread_setname_np(pthread_self(), "clav consensus");
	while (!may_end())
	{
		bool takes_submissions;

		wait_for_events(has_more || consensus_has_written());
		atomic_fetch_add(&raftstatus_get()->consensus_iterations, 1);
		take_results();
		shortage_work();
		monitor_work();
		takes_submissions = submission_take(&has_more);
		if (consensus_has_written())
			take_results();
		if (now_ms() >= node_deadline_ms(consensus->node) &&
			!confchange_is_disputed())
			consensus_step(&(NodeEvent) {.kind = NODE_TIMER});
		confchange_work();
		memberstatus_work();
		peerprobe_work();
		lease_checkpoint_work();
		corrupt_check_work();
		if (repair_is_marked() && !consensus->is_stopping)
			begin_stop();
		if (!repair_is_marked() && !shortage_get()->is_aside &&
			consensus_advance_startup() && peerprobe_may_serve() &&
			memberstatus_may_serve())
			consensus_begin_serving();
		lease_forward_work();
		lease_leader_begin_round(takes_submissions);
		end_iteration();
		if (snapshot_receive_is_over() && !consensus->is_stopping)
		{
			snapshot_receive_stop();
			/* as for a member that joins, the archive begins at the snapshot */
			if (atomic_load(&raftstatus_get()->last_index) ==
				BOOTSTRAP_FIRST_INDEX)
				archiver_discard_timeline();
			worker_start_over();
		}
	}
	snapshot_receive_stop();
	peer_stop();
}

void
consensus_durable(uint64_t index, uint64_t term)
{
	atomic_store(&durable_term, term);
	atomic_store(&durable_index, index);
	consensus_wake();
}

/* ---- descriptors ---- */

/* Signals have been blocked by RaftWorkerMain(). */
static void
open_descriptors(void)
{
	sigset_t signals;

	sigemptyset(&signals);
	sigaddset(&signals, CONTROL_STOP_SIGNAL);
	sigaddset(&signals, CONTROL_VERIFY_SIGNAL);
	sigaddset(&signals, SIGHUP);
	me.waitset = waitset_open();
	me.signal_fd = waitset_watch_signals(me.waitset, &signals);
	/* Nothing reads this descriptor: with EPOLLET each write is an event. */
	waitset_watch(me.waitset, consensus_wake_open(), EPOLLIN | EPOLLET);
	waitset_watch(me.waitset, ring_submission_fd(), EPOLLIN);
	waitset_watch(me.waitset, peer_fd(), EPOLLIN);
	if (me.death_fd >= 0)
		waitset_watch(me.waitset, me.death_fd, EPOLLIN);
}

/*
 * Sleep, unless there is more to do, and see to peers, signals and the
 * postmaster's end.
 */
static void
wait_for_events(bool has_more)
{
	int ready[WAITSET_READY];
	uint64_t count;
	int n;

	if (!has_more && !submission_may_sleep())
		has_more = true;
	n = waitset_wait(me.waitset, has_more ? 0 : sleep_ms(), ready);
	for (int i = 0; i < n; i++)
	{
		int fd = ready[i];

		if (fd == me.signal_fd)
			read_signals();
		else if (fd == peer_fd())
			peer_receive();
		else if (fd == ring_submission_fd())
			(void) eventfd_read(fd, &count);
		else if (fd == me.death_fd)
			consensus_end_as_orphan();
	}
}

static int
sleep_ms(void)
{
	uint64_t now = now_ms();
	uint64_t deadline = node_deadline_ms(consensus->node);
	uint64_t longest =
		consensus_is_alone() ?
			CONSENSUS_MAX_SLEEP_MS :
			size_min(CONSENSUS_MAX_SLEEP_MS, (size_t) guc_heartbeat_interval);

	if (confchange_is_disputed() || deadline > now + longest)
		return (int) longest;
	return deadline > now ? (int) (deadline - now) : 0;
}

/* Reload the settings, verify the tables or begin the stop, as signaled. */
static void
read_signals(void)
{
	struct signalfd_siginfo info;

	while (read(me.signal_fd, &info, sizeof(info)) == (ssize_t) sizeof(info))
	{
		if (info.ssi_signo == SIGHUP)
			reload();
		else if (info.ssi_signo == CONTROL_VERIFY_SIGNAL)
			persist_request_verification();
		else if (!consensus->is_stopping)
			begin_stop();
	}
}

static void
reload(void)
{
	/* the postmaster reports a log file that cannot be opened */
	(void) elog_reopen();
	published_take_settings();
	peer_reload();
	snapshot_send_take_settings();
	mempressure_take_settings();
	encrypt_take_keys();
}

/* ---- stop ---- */

/* A leader hands over, so that the others need not wait for a timeout. */
static void
begin_stop(void)
{
	consensus_state_set_stopping();
	mempressure_stop_waiting();
	lease_checkpoint_all();
	if (confchange_hand_over(conditions_with(EFFECT_NO_SERVICE)) ||
		confchange_hand_over(0))
		me.hand_over_until_ms = now_ms() + (uint64_t) guc_election_timeout;
}

/*
 * A sole member applies all that it has proposed.  A member of a cluster leaves
 * that to the others, but the next leader may need its vote.
 */
static bool
may_end(void)
{
	if (!consensus->is_stopping)
		return false;
	if (consensus_is_alone())
		return consensus->held.entries == 0 && applythread_load().entries == 0;
	return now_ms() >= me.hand_over_until_ms ||
		   (consensus->role == ENGINE_FOLLOWER && consensus->leader_id != 0);
}

/* ---- what the other threads have done ---- */

/* Tell the node what the log, apply and persist threads have finished. */
static void
take_results(void)
{
	uint64_t index;
	Buf configuration;

	consensus_take_persisted();
	buf_init(&configuration, NULL);
	if (applythread_take_configuration(&index, &configuration))
	{
		confchange_note_configuration(buf_bytes(&configuration));
		consensus_step(&(NodeEvent) {
			.kind = NODE_APPLIED,
			.applied.index = applythread_applied(),
			.applied.configuration_index = index,
			.applied.configuration = buf_bytes(&configuration),
		});
	}
	buf_free(&configuration);

	index = atomic_load(&durable_index);
	if (index > me.compacted && may_forget(index))
	{
		/*
		 * The persist thread may be storing the next pair just now: an index
		 * with the next one's term is not in the log, and is ignored.
		 */
		me.compacted = index;
		(void) INJECTION_POINT("consensus-before-compact");
		consensus_step(&(NodeEvent) {
			.kind = NODE_CHECKPOINT,
			.checkpoint.index = index,
			.checkpoint.term = atomic_load(&durable_term),
			.checkpoint.keep = replicate_entries_to_keep(index),
		});
		(void) INJECTION_POINT("consensus-compacted");
	}
}

/* A member that is fetching a snapshot will need all entries behind it. */
static bool
may_forget(uint64_t index)
{
	uint64_t oldest = snapshot_send_oldest_index();

	return oldest == 0 || index <= oldest;
}

/*
 * Tell the node how far apply has come, if it waits for that.  Apply wakes this
 * thread as long as anything here depends on its progress.
 */
static void
end_iteration(void)
{
	if (consensus->wants_applied)
	{
		/* on first: apply publishes its index before it looks */
		applythread_want_wakeups(true);
		consensus_step(&(NodeEvent) {
			.kind = NODE_APPLIED,
			.applied.index = applythread_applied(),
		});
	}
	lease_leader_work();
	/* All messages and responses of this iteration leave together. */
	replicate_flush();
	replicate_pause_if_behind();
	ring_flush_completions();
	applythread_want_wakeups(
		submission_awaits_apply() || replicate_is_paused() ||
		consensus_awaits_apply() || lease_leader_awaits_apply() ||
		consensus->is_stopping);
}

static uint64_t
now_ms(void)
{
	return (uint64_t) clock_monotonic_ms();
}
