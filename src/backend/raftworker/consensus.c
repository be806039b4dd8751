/*
 * consensus.c
 *    Gives an event to the node (raft/node.h), and carries out the update.
 *
 * The files above this one make the events (consensus_loop.c).  The files below
 * it do what the update demands: write, send, apply and respond.  None of those
 * makes an event, so an update is complete before the next step begins.
 *
 * A sole member has no heartbeats to send.  Its consensus thread does the work
 * of the log thread inline, and for small batches also that of the apply
 * thread.  That saves three wake-ups for each batch
 * (doc/internals/design/performance.md).
 *
 * A member of a cluster begins to serve clients after a linearizable read of
 * its own.  So it never serves with the permissions that were in force when it
 * was stopped.
 */
#include "server.h"

/* system */
#include <poll.h>
#include <pthread.h>
#include <unistd.h>

/* lib and utils */
#include "lib/thread.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/injection.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "raftworker/snapshot_transfer.h"
#include "raftworker/worker_internal.h"
#include "storage/cow/store.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"
#include "storage/ipc/ring.h"

/* RaftWaiter.slot of the member's own first read */
#define OWN_READ UINT32_MAX

/* the phases of a start */
typedef enum StartupPhase
{
	STARTUP_MUST_READ,
	STARTUP_READING,
	STARTUP_PUBLISHING, /* its name and client URLs */
	STARTUP_COMPARING,	/* its access policy; see memberstatus.c */
	STARTUP_SERVING
} StartupPhase;

static struct
{
	const char *log_dir;
	int death_fd;

	bool has_written; /* to the log, and the node does not know yet */
	StartupPhase startup_phase;
	uint64_t publish_again_ms;
} me;

/* atomic: written by this thread */
static _Atomic bool is_inline;

static void *watchdog_main(void *arg);
static bool publish(void);
static void follow(const NodeUpdate *update);
static void pass_to_log(const NodeUpdate *update);
static void pass_to_apply(const NodeUpdate *update);
static bool may_inline(void);
static void store_vote(const NodeUpdate *update);
static void respond(const NodeResponse *a);
static uint64_t now_ms(void);

/* Carry out the node's first update. */
void
consensus_begin(const ConsensusStart *start, const NodeUpdate *first)
{
	me.log_dir = start->log_dir;
	me.death_fd = start->death_fd;
	follow(first);
	pthread_detach(thread_start(watchdog_main, "the watchdog thread"));
}

bool
consensus_step(const NodeEvent *event)
{
	NodeUpdate update;
	bool is_taken = node_step(consensus->node, now_ms(), event, &update);

	if (event->kind == NODE_SUBMIT)
		(void) INJECTION_POINT("consensus-proposed");
	follow(&update);
	return is_taken;
}

void
consensus_propose(LogOp *op)
{
	RaftEntry *entry;
	Buf encoded;

	op->identity.kind = IDENTITY_INTERNAL;
	logop_stamp(op);
	buf_init(&encoded, NULL);
	logop_encode(op, &encoded);
	entry = raft_entry_create(buf_bytes(&encoded));
	buf_free(&encoded);
	consensus_step(&(NodeEvent) {
		.kind = NODE_SUBMIT,
		.submit.entries = &entry,
		.submit.n = 1,
	});
}

bool
consensus_has_written(void)
{
	return me.has_written;
}

void
consensus_take_persisted(void)
{
	uint64_t serial;

	me.has_written = false;
	if (logthread_take_persisted(&serial))
		consensus_step(
			&(NodeEvent) {.kind = NODE_PERSISTED, .persisted = serial});
}

bool
consensus_advance_startup(void)
{
	if (me.startup_phase == STARTUP_MUST_READ)
	{
		me.startup_phase = STARTUP_READING;
		consensus_step(&(NodeEvent) {.kind = NODE_READ, .read.slot = OWN_READ});
	}
	if (me.startup_phase == STARTUP_PUBLISHING)
	{
		/* on first: apply publishes its version before it looks */
		applythread_want_wakeups(true);
		if (publish())
			me.startup_phase = STARTUP_COMPARING;
	}
	return me.startup_phase == STARTUP_COMPARING;
}

void
consensus_begin_serving(void)
{
	Assert(me.startup_phase == STARTUP_COMPARING);
	Assert((raftstatus_worker_conditions() & CONDITION_CORRUPT) == 0);
	me.startup_phase = STARTUP_SERVING;
	elog_info("%s of term %" PRIu64 ", log applied up to index %" PRIu64,
			  consensus->role == ENGINE_LEADER ? "leader" : "follower",
			  consensus->term, applythread_applied());
	(void) INJECTION_POINT("consensus-before-ready");
	atomic_store(&raftstatus_get()->ready_index, applythread_applied());
	raftstatus_note(conditions_with(EFFECT_REFUSES_ALL), false);
}

/* A read that is under way must come back before the next one can begin. */
void
consensus_repeat_startup(void)
{
	if (me.startup_phase != STARTUP_READING)
		me.startup_phase = STARTUP_MUST_READ;
}

bool
consensus_awaits_apply(void)
{
	return me.startup_phase == STARTUP_PUBLISHING || consensus->wants_applied;
}

/* Store memory is lost; the log has all acknowledged entries. */
void
consensus_end_as_orphan(void)
{
	elog_error("the postmaster has exited: exiting immediately");
	_exit(ELOG_EXIT_FATAL);
}

/*
 * Thread: watchdog, which touches no file and ends with the process.
 *
 * While the consensus thread works inline, it may wait for the disk or for
 * memory without end.  That must not look like a stopped process (watchdog.c),
 * and the worker must not outlive the postmaster with the lock on the data
 * directory.
 */
static void *
watchdog_main(void *arg)
{
	(void) pthread_setname_np(pthread_self(), "clav watchdog");
	for (;;)
	{
		(void) poll(NULL, 0, CONSENSUS_MAX_SLEEP_MS);
		if (!is_inline)
			continue;
		atomic_fetch_add(&raftstatus_get()->consensus_iterations, 1);
		if (poll(&(struct pollfd) {.fd = me.death_fd, .events = POLLIN}, 1, 0) >
			0)
			consensus_end_as_orphan();
	}
	return NULL;
}

/* ---- start ---- */

/* True if the cluster has this member's name and URLs; else propose them. */
static bool
publish(void)
{
	RaftEntry *entry = publish_entry(store_pin(), consensus->own_id);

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

/* ---- what the node wants ---- */

/* Carry an update out, in the order that it demands. */
static void
follow(const NodeUpdate *update)
{
	if (update->vote_changed)
		store_vote(update);
	leases_follow(update);
	consensus_state_take(update);
	if (update->install != NULL)
		snapshot_receive_start(update->install->from, update->install->index);
	if (update->nentries > 0)
		pass_to_log(update);
	for (uint32_t i = 0; i < update->nmessages; i++)
		replicate_send(&update->messages[i]);
	if (update->committed != NULL)
		pass_to_apply(update);
	for (uint32_t i = 0; i < update->nresponses; i++)
		respond(&update->responses[i]);
	if (update->first_kept > 0)
		logthread_trim(update->first_kept);
}

static void
pass_to_log(const NodeUpdate *update)
{
	atomic_store(&raftstatus_get()->last_index, update->last_index);
	is_inline = may_inline();
	/* responses that need no log must not wait for the disk */
	if (is_inline)
		ring_flush_completions();
	me.has_written |=
		logthread_append(update->entries, update->nentries, is_inline);
	is_inline = false;
}

static void
pass_to_apply(const NodeUpdate *update)
{
	(void) INJECTION_POINT("consensus-committed");
	atomic_store(&raftstatus_get()->commit_index, update->commit_index);
	is_inline = may_inline();
	applythread_submit(update->committed, update->last_committed, is_inline);
	is_inline = false;
}

static bool
may_inline(void)
{
	return me.startup_phase == STARTUP_SERVING && consensus_is_alone();
}

static void
store_vote(const NodeUpdate *update)
{
	int rc = vote_store(me.log_dir, update->term, update->voted_for);

	/*
	 * PANIC: whether the vote is on disk is unknown, and a member that forgets
	 * a vote can make a second leader.
	 */
	if (rc != 0)
		elog_panic_errno(rc, "could not store term %" PRIu64 " and vote: %m",
						 update->term);
}

/*
 * Pass an outcome that does not come from apply to its backend.  The worker's
 * own reads advance its start, or confirm a round for the leases.
 */
static void
respond(const NodeResponse *a)
{
	/* etcd's errors: doc/internals/etcd-cluster.md */
	static const ErrCode errors[] = {
		[OUTCOME_READ] = ERR_NONE,
		[OUTCOME_NOT_LEADER] = ERR_NO_LEADER,
		[OUTCOME_NO_LEADER] = ERR_NO_LEADER_IN_TIME,
		[OUTCOME_DROPPED] = ERR_PROPOSAL_DROPPED,
		[OUTCOME_TIMEOUT] = ERR_TIMEOUT,
	};

	if (a->waiter.slot == OWN_READ)
	{
		if (a->outcome != OUTCOME_READ && consensus->leader_id == 0 &&
			!raftstatus_has_effect(EFFECT_SET_ASIDE))
			elog_warning(
				"no leader yet: this member will serve clients once it can reach a majority of the members");
		me.startup_phase =
			a->outcome == OUTCOME_READ ? STARTUP_PUBLISHING : STARTUP_MUST_READ;
		consensus_wake();
		return;
	}
	if (a->waiter.slot == LEASES_ROUND_SLOT)
	{
		if (a->outcome == OUTCOME_READ)
			leases_note_confirmed(a->waiter.request_id);
		return;
	}
	if (a->outcome == OUTCOME_NOT_LEADER || a->outcome == OUTCOME_NO_LEADER)
		counter_add(COUNTER_PROPOSALS_FAILED, 1);
	if (a->outcome == OUTCOME_DROPPED)
		counter_add(COUNTER_PROPOSALS_WITHDRAWN, 1);
	submission_response(&a->waiter, errors[a->outcome]);
}

static uint64_t
now_ms(void)
{
	return (uint64_t) clock_monotonic_ms();
}
