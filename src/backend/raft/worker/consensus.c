/*
 * consensus.c
 *	  The consensus thread: connects the node (raft/node.h) to the server.
 *
 *	  submission.c -----> NODE_SUBMIT    --> log thread
 *	  replicate.c <-----> NODE_MESSAGE
 *	  roster.c ---------> NODE_CHANGE
 *	                      NODE_PERSISTED <-- log thread
 *	                      committed      --> apply thread
 *	                      NODE_APPLIED   <-- apply thread, if the node waits
 *	                      NODE_CHECKPOINT <-- persist thread
 *
 * The thread owns the node and the vote file.  In a cluster it waits only for
 * descriptors and the node's deadline, and never for a disk, except for a vote,
 * which must be stored before anything else may happen.
 *
 * A sole member has no heartbeats to send.  Its consensus thread stands in for the
 * log thread, and for small batches also for the apply thread.  That saves three
 * wake-ups for each batch (doc/design/speed.md).
 *
 * A member of a cluster begins to serve clients after a linearizable read of its
 * own.  So it never serves with the rights of the time when it was stopped.
 */
#include "server.h"

/* system */
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <sys/eventfd.h>
#include <sys/signalfd.h>
#include <unistd.h>

/* lib and utils */
#include "lib/thread.h"
#include "lib/waitset.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/injection.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "comparison.h"
#include "peer/peer.h"
#include "storage/cow/store.h"
#include "storage/ipc/control.h"
#include "storage/ipc/ring.h"
#include "storage/ipc/takesettings.h"
#include "transfer.h"
#include "worker_internal.h"

/* a look at the clock at least so often */
#define MAX_SLEEP_MS 1000
/* RaftWaiter.slot of the member's own first read */
#define OWN_READ UINT32_MAX

/* the steps of a start */
typedef enum Arrival
{
	ARRIVAL_MUST_READ,
	ARRIVAL_READING,
	ARRIVAL_PUBLISHING,			/* its name and client URLs */
	ARRIVAL_SERVING
} Arrival;

static ConsensusState state;
const ConsensusState *const consensus = &state;

static struct
{
	const char *log_dir;
	int			death_fd;
	int			waitset;
	int			signal_fd;

	bool		wants_applied;	/* the node waits for apply */
	bool		has_written;	/* to the log, and the node does not know yet */
	uint64_t	compacted;
	Arrival		arrival;
	uint64_t	publish_again_ms;
	uint64_t	hand_over_until_ms; /* a stop waits for the next leader */
} me;

/* atomic: any thread writes it */
static int	wake_fd = -1;

/* atomic: written by this thread */
static _Atomic bool is_standing_in;

/* atomic: written by the persist thread, index last */
static _Atomic uint64_t durable_term;
static _Atomic uint64_t durable_index;

static void *watchdog_main(void *arg);
static void open_descriptors(void);
static void wait_for_events(bool has_more);
static void end_as_orphan(void) NORETURN;
static int	sleep_ms(void);
static void read_signals(void);
static void reload(void);
static void arrive(void);
static bool publish(void);
static void begin_stop(void);
static bool may_end(void);
static void take_results(void);
static bool may_forget(uint64_t index);
static void follow(const NodeUpdate *update);
static void pass_to_log(const NodeUpdate *update);
static void pass_to_apply(const NodeUpdate *update);
static bool may_stand_in(void);
static void take_state(const NodeUpdate *update);
static void report_leader(const NodeUpdate *update);
static void store_vote(const NodeUpdate *update);
static void end_turn(void);
static void answer(const NodeAnswer *a);
static uint64_t now_ms(void);

/*
 * Start the node and carry out its first update.  The log and apply threads
 * must be running.
 */
void
consensus_init(const ConsensusStart *start)
{
	NodeUpdate	update;
	char		error[1024];

	Assert(start->node != NULL);
	state.node = start->node;
	me.log_dir = start->log_dir;
	me.death_fd = start->death_fd;
	state.own_id = start->options.engine.id;
	replicate_init();
	open_descriptors();
	if (!node_start(state.node, &start->options, now_ms(), &update, error,
					sizeof(error)))
		elog_fatal_hint(NULL, DAMAGE_HINT, "could not start the raft engine: %s", error);
	roster_init(start->options.engine.configuration);
	follow(&update);
	submission_init();
	pthread_detach(thread_start(watchdog_main, "the watchdog thread"));
}

/*
 * The main loop of the consensus thread.  Returns after a stop, with the peer
 * connections closed.
 */
void
consensus_run(void)
{
	bool		has_more = true;

	Assert(state.node != NULL);
	/* as the other threads, for top and perf */
	(void) pthread_setname_np(pthread_self(), "clav consensus");
	while (!may_end())
	{
		wait_for_events(has_more || me.has_written);
		atomic_fetch_add(&store_raft_status()->consensus_turns, 1);
		take_results();
		submission_take(&has_more);
		if (me.has_written)
			take_results();
		if (now_ms() >= node_deadline_ms(state.node) && !roster_is_disputed())
			consensus_step(&(NodeEvent) {.kind = NODE_TIMER});
		roster_turn();
		overload_turn();
		renewals_turn();
		comparison_turn();
		if (repair_is_marked() && !state.is_stopping)
			begin_stop();
		if (me.arrival != ARRIVAL_SERVING && !repair_is_marked())
			arrive();
		end_turn();
		if (transfer_is_over() && !state.is_stopping)
		{
			transfer_stop();
			worker_start_over();
		}
	}
	transfer_stop();
	peer_stop();
}

bool
consensus_step(const NodeEvent *event)
{
	NodeUpdate	update;
	bool		is_taken = node_step(state.node, now_ms(), event, &update);

	if (event->kind == NODE_SUBMIT)
		(void) INJECTION_POINT("consensus-proposed");
	follow(&update);
	return is_taken;
}

void
consensus_wake(void)
{
	/* force.c makes checkpoints before this thread has begun */
	if (wake_fd < 0)
		return;
	/* EAGAIN: the counter, which nobody reads, is full after 2^64 calls */
	if (eventfd_write(wake_fd, 1) < 0 && errno != EAGAIN)
		elog_error("could not wake the consensus thread: %s", strerror(errno));
}

void
consensus_durable(uint64_t index, uint64_t term)
{
	atomic_store(&durable_term, term);
	atomic_store(&durable_index, index);
	consensus_wake();
}

/*
 * Thread: watchdog, which touches no file and ends with the process.
 *
 * While the consensus thread stands in, it may wait for the disk or for memory
 * without end.  That must not look like a stopped process (stallwatch.c), and the
 * worker must not outlive the postmaster with the lock on the data directory.
 */
static void *
watchdog_main(void *arg)
{
	(void) pthread_setname_np(pthread_self(), "clav watchdog");
	for (;;)
	{
		(void) poll(NULL, 0, MAX_SLEEP_MS);
		if (!is_standing_in)
			continue;
		atomic_fetch_add(&store_raft_status()->consensus_turns, 1);
		if (poll(&(struct pollfd) {.fd = me.death_fd,.events = POLLIN}, 1, 0) > 0)
			end_as_orphan();
	}
	return NULL;
}

/* ---- descriptors ---- */

/* Signals have been blocked by RaftWorkerMain(). */
static void
open_descriptors(void)
{
	sigset_t	signals;

	sigemptyset(&signals);
	sigaddset(&signals, CONTROL_STOP_SIGNAL);
	sigaddset(&signals, SIGHUP);
	me.waitset = waitset_open();
	me.signal_fd = waitset_watch_signals(me.waitset, &signals);
	wake_fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
	if (wake_fd < 0)
		elog_fatal("could not create a descriptor: %s", strerror(errno));
	/* Nothing reads wake_fd: with EPOLLET each write to it is an event. */
	waitset_watch(me.waitset, wake_fd, EPOLLIN | EPOLLET);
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
	int			ready[WAITSET_READY];
	uint64_t	count;
	int			n;

	if (!has_more && !submission_may_sleep())
		has_more = true;
	n = waitset_wait(me.waitset, has_more ? 0 : sleep_ms(), ready);
	for (int i = 0; i < n; i++)
	{
		int			fd = ready[i];

		if (fd == me.signal_fd)
			read_signals();
		else if (fd == peer_fd())
			peer_receive();
		else if (fd == ring_submission_fd())
			(void) eventfd_read(fd, &count);
		else if (fd == me.death_fd)
			end_as_orphan();
	}
}

/* Store memory is lost; the log has all acknowledged entries. */
static void
end_as_orphan(void)
{
	elog_error("the postmaster is gone: ending at once");
	_exit(ELOG_EXIT_FATAL);
}

static int
sleep_ms(void)
{
	uint64_t	now = now_ms();
	uint64_t	deadline = node_deadline_ms(state.node);
	uint64_t	longest = roster_is_alone() ? MAX_SLEEP_MS :
		size_min(MAX_SLEEP_MS, (size_t) guc_heartbeat_interval);

	if (roster_is_disputed() || deadline > now + longest)
		return (int) longest;
	return deadline > now ? (int) (deadline - now) : 0;
}

/* SIGHUP reloads the settings; any other signal begins the stop. */
static void
read_signals(void)
{
	struct signalfd_siginfo info;

	while (read(me.signal_fd, &info, sizeof(info)) == (ssize_t) sizeof(info))
	{
		if (info.ssi_signo == SIGHUP)
			reload();
		else if (!state.is_stopping)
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
	transfer_take_settings();
	memory_take_settings();
}

/* ---- start and stop ---- */

/* Take the next step towards serving clients. */
static void
arrive(void)
{
	if (me.arrival == ARRIVAL_MUST_READ)
	{
		me.arrival = ARRIVAL_READING;
		consensus_step(&(NodeEvent) {.kind = NODE_READ,.read.slot = OWN_READ});
	}
	if (me.arrival != ARRIVAL_PUBLISHING)
		return;
	/* on first: apply publishes its version before it looks */
	applythread_want_wakeups(true);
	if (!publish())
		return;
	me.arrival = ARRIVAL_SERVING;
	elog_info("%s of term %" PRIu64 ", log applied up to index %" PRIu64,
			  state.role == ENGINE_LEADER ? "leader" : "follower", state.term,
			  applythread_applied());
	(void) INJECTION_POINT("consensus-before-ready");
	atomic_store(&store_raft_status()->is_ready, true);
}

/* True if the cluster has this member's name and URLs; else propose them. */
static bool
publish(void)
{
	RaftEntry  *entry = publish_entry(store_pin(), state.own_id);

	store_unpin();
	if (entry == NULL)
		return true;
	if (now_ms() < me.publish_again_ms)
		free(entry);
	else
	{
		me.publish_again_ms = now_ms() + (uint64_t) guc_request_timeout_ms();
		consensus_step(&(NodeEvent) {
			.kind = NODE_SUBMIT,
			.submit.entries = &entry,
			.submit.n = 1,
		});
	}
	return false;
}

/* A leader hands over, so that the others need not wait for a timeout. */
static void
begin_stop(void)
{
	state.is_stopping = true;
	memory_stop_waiting();
	if (roster_hand_over())
		me.hand_over_until_ms = now_ms() + (uint64_t) guc_election_timeout;
}

/*
 * A sole member applies all that it has proposed.  A member of a cluster leaves
 * that to the others, but the next leader may need its vote.
 */
static bool
may_end(void)
{
	if (!state.is_stopping)
		return false;
	if (roster_is_alone())
		return state.held.entries == 0 && applythread_load().entries == 0;
	return now_ms() >= me.hand_over_until_ms ||
		(state.role == ENGINE_FOLLOWER && state.leader_id != 0);
}

/* ---- what the other threads have done ---- */

/* Tell the node what the log, apply and persist threads have finished. */
static void
take_results(void)
{
	uint64_t	serial;
	uint64_t	index;
	Buf			configuration;

	me.has_written = false;
	if (logthread_take_persisted(&serial))
		consensus_step(&(NodeEvent) {.kind = NODE_PERSISTED,.persisted = serial});
	buf_init(&configuration, NULL);
	if (applythread_take_configuration(&index, &configuration))
	{
		roster_note_configuration(buf_bytes(&configuration));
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

/* A member that is fetching a state will need all entries behind it. */
static bool
may_forget(uint64_t index)
{
	uint64_t	oldest = transfer_oldest_index();

	return oldest == 0 || index <= oldest;
}

/* ---- what the node wants ---- */

/* Carry an update out, in the order that it demands. */
static void
follow(const NodeUpdate *update)
{
	if (update->vote_changed)
		store_vote(update);
	leases_follow(update);
	take_state(update);
	if (update->install != NULL)
		transfer_fetch(update->install->from, update->install->index);
	if (update->nentries > 0)
		pass_to_log(update);
	for (uint32_t i = 0; i < update->nmessages; i++)
		replicate_send(&update->messages[i]);
	if (update->committed != NULL)
		pass_to_apply(update);
	for (uint32_t i = 0; i < update->nanswers; i++)
		answer(&update->answers[i]);
	if (update->first_kept > 0)
		logthread_trim(update->first_kept);
}

static void
pass_to_log(const NodeUpdate *update)
{
	atomic_store(&store_raft_status()->last_index, update->last_index);
	is_standing_in = may_stand_in();
	/* answers that need no log must not wait for the disk */
	if (is_standing_in)
		ring_flush_completions();
	me.has_written |= logthread_append(update->entries, update->nentries, is_standing_in);
	is_standing_in = false;
}

static void
pass_to_apply(const NodeUpdate *update)
{
	(void) INJECTION_POINT("consensus-committed");
	atomic_store(&store_raft_status()->commit_index, update->commit_index);
	is_standing_in = may_stand_in();
	applythread_submit(update->committed, update->last_committed, is_standing_in);
	is_standing_in = false;
}

static bool
may_stand_in(void)
{
	return me.arrival == ARRIVAL_SERVING && roster_is_alone();
}

/* For the other files of this thread, and for other processes. */
static void
take_state(const NodeUpdate *update)
{
	RaftStatus *status = store_raft_status();

	/* even a learner could answer a write before it is published here */
	bool		reads_are_local = update->is_ready && roster_is_alone();

	if (reads_are_local != atomic_load(&status->reads_are_local))
		atomic_store(&status->reads_are_local, reads_are_local);
	if (update->term != state.term || update->leader_id != state.leader_id)
		report_leader(update);
	state.role = update->role;
	state.term = update->term;
	state.leader_id = update->leader_id;
	state.last_index = update->last_index;
	state.commit_index = update->commit_index;
	state.held = update->held;
	state.is_ready = update->is_ready;
	me.wants_applied = update->wants_applied;
}

/* Publish, count and log a change of leader. */
static void
report_leader(const NodeUpdate *update)
{
	atomic_store(&store_raft_status()->term, update->term);
	atomic_store(&store_raft_status()->leader_id, update->leader_id);
	if (update->leader_id != 0)
		counter_add(COUNTER_LEADER_CHANGES, 1);
	if (update->leader_id != 0 && !roster_is_alone())
		elog_info("member %" PRIx64 "%s leads term %" PRIu64, update->leader_id,
				  update->role == ENGINE_LEADER ? " (this one)" : "",
				  update->term);
	else if (update->leader_id == 0 && state.leader_id != 0)
		elog_info("member %" PRIx64 " no longer leads", state.leader_id);
}

static void
store_vote(const NodeUpdate *update)
{
	int			rc = vote_store(me.log_dir, update->term, update->voted_for);

	/*
	 * PANIC: whether the vote is on disk is unknown, and a member that forgets
	 * a vote can make a second leader.
	 */
	if (rc != 0)
		elog_panic("could not store term %" PRIu64 " and vote: %s",
				   update->term, strerror(rc));
}

/*
 * Tell the node how far apply has come, if it waits for that.  Apply wakes this
 * thread as long as anything here depends on its progress.
 */
static void
end_turn(void)
{
	if (me.wants_applied)
	{
		/* on first: apply publishes its index before it looks */
		applythread_want_wakeups(true);
		consensus_step(&(NodeEvent) {
			.kind = NODE_APPLIED,
			.applied.index = applythread_applied(),
		});
	}
	/* All messages and answers of this turn leave together. */
	replicate_flush();
	ring_flush_completions();
	applythread_want_wakeups(submission_awaits_apply() || replicate_is_paused() ||
							 me.arrival == ARRIVAL_PUBLISHING ||
							 state.is_stopping || me.wants_applied);
}

/*
 * Pass an outcome that does not come from apply to its backend.  The worker's own
 * first read advances its start instead.
 */
static void
answer(const NodeAnswer *a)
{
	/* etcd's errors: doc/reference/etcd-cluster.md */
	static const ErrCode errors[] = {
		[OUTCOME_READ] = ERR_NONE,
		[OUTCOME_NOT_LEADER] = ERR_NO_LEADER,
		[OUTCOME_NO_LEADER] = ERR_DEADLINE_EXCEEDED,
		[OUTCOME_DROPPED] = ERR_PROPOSAL_DROPPED,
		[OUTCOME_TIMEOUT] = ERR_TIMEOUT,
	};

	if (a->waiter.slot == OWN_READ)
	{
		if (a->outcome != OUTCOME_READ && state.leader_id == 0)
			elog_warning("no leader yet: this member serves clients when it "
						 "reaches a majority of the members");
		me.arrival = a->outcome == OUTCOME_READ ? ARRIVAL_PUBLISHING :
			ARRIVAL_MUST_READ;
		consensus_wake();
		return;
	}
	if (a->outcome == OUTCOME_APPLIED)
	{
		submission_answer_count(&a->waiter, (int64_t) a->count);
		return;
	}
	if (a->outcome == OUTCOME_NOT_LEADER || a->outcome == OUTCOME_NO_LEADER)
		counter_add(COUNTER_PROPOSALS_FAILED, 1);
	if (a->outcome == OUTCOME_DROPPED)
		counter_add(COUNTER_PROPOSALS_WITHDRAWN, 1);
	submission_answer(&a->waiter, errors[a->outcome]);
}

static uint64_t
now_ms(void)
{
	return (uint64_t) clock_monotonic_ms();
}
