/*
 * worker_internal.h
 *    Calls between the threads of the raft worker.
 *
 *  consensus --entries--> log        reads them until they are synced
 *  consensus --entries--> apply      when committed; apply frees them
 *  log, apply, persist --wake--> consensus
 *
 * The node (raft/node.h) owns an entry from its proposal to its commit; the log
 * thread only reads it, and has finished before the entry is committed.  From
 * then on the entry belongs to apply.
 */
#ifndef RAFTWORKER_WORKER_INTERNAL_H
#define RAFTWORKER_WORKER_INTERNAL_H

#include <stdbool.h>
#include <stdint.h>
#include <unistd.h>

#include "common/condition.h"
#include "authn/sessionauth.h"
#include "common/logop.h"
#include "lib/buf.h"
#include "raft/log.h"
#include "raft/node.h"
#include "raftworker/worker.h"
#include "state/apply/apply.h"
#include "state/lease/lease.h"
#include "state/lease/leasebatch.h"
#include "storage/ipc/ring.h"

/*
 * End at once, and let the postmaster start a new worker with new memory.  As
 * after SIGQUIT, the log has all acknowledged entries.  Any thread.
 */
static inline NORETURN void
worker_start_over(void)
{
	_exit(RAFT_EXIT_START_OVER);
}

/* ---- consensus_loop.c ---- */

/* the consensus thread looks at the clock at least so often */
#define CONSENSUS_MAX_SLEEP_MS 1000

typedef struct ConsensusStart
{
	RaftNode *node;		 /* has the entries of the log */
	NodeStart options;	 /* borrowed for the call */
	const char *log_dir; /* of the vote file */
	int death_fd;		 /* -1: none */
} ConsensusStart;

extern void consensus_init(const ConsensusStart *start);
/* Returns when the worker is to end. */
extern void consensus_run(void);
/* Thread: persist.  A checkpoint has made the tables durable up to index. */
extern void consensus_durable(uint64_t index, uint64_t term);

/* ---- consensus.c.  Thread: consensus. ---- */

extern void consensus_begin(const ConsensusStart *start,
							const NodeUpdate *first);
/* Give the node an event and carry out its update.  False: it was refused. */
extern bool consensus_step(const NodeEvent *event);
/* Propose in the name of the server.  Nothing waits for the result. */
extern void consensus_propose(LogOp *op);
/* Has this thread written entries itself, and not told the node yet? */
extern bool consensus_has_written(void);
/* Tell the node which entries have been synced since the last call. */
extern void consensus_take_persisted(void);
/*
 * Take the next step of the start.  True if the member has caught up and has
 * published its URLs, but consensus_begin_serving() has not been called yet.
 */
extern bool consensus_advance_startup(void);
extern void consensus_begin_serving(void);
/* Take those steps again.  The caller reports a condition that refuses clients.
 */
extern void consensus_repeat_startup(void);
/* Does the node or the startup wait for the progress of apply? */
extern bool consensus_awaits_apply(void);
/* The postmaster is gone.  Any thread. */
extern void consensus_end_as_orphan(void) NORETURN;

/* ---- consensus_state.c.  Thread: consensus. ---- */

/* as of the node's last update; see NodeUpdate */
typedef struct ConsensusState
{
	RaftNode *node; /* for reading; events: consensus_step() */
	uint64_t own_id;
	EngineRole role;
	uint64_t term;
	uint64_t leader_id;
	uint64_t last_index;
	uint64_t commit_index;
	RaftLoad held;
	bool is_ready;
	bool wants_applied; /* the node waits for apply */
	bool is_stopping;	/* CONTROL_STOP_SIGNAL has come */
} ConsensusState;

extern const ConsensusState *const consensus;

extern void consensus_state_init(RaftNode *node, uint64_t own_id);
extern void consensus_state_take(const NodeUpdate *update);
/* the members of the configuration that was applied last */
extern void consensus_state_set_applied(const EngineMember *members,
										uint32_t n);
extern void consensus_state_set_stopping(void);
/* Is this the only member, in the log and in what is applied? */
extern bool consensus_is_alone(void);

/* ---- consensus_wake.c ---- */

/* Returns the eventfd to which consensus_wake() writes. */
extern int consensus_wake_open(void);
/* Any thread: make consensus look at what the other threads have done. */
extern void consensus_wake(void);

/* ---- submission.c.  Thread: consensus. ---- */

extern const NodeOps submission_node_ops;
extern void submission_init(void);
extern bool submission_take(bool *has_more);
/* *auth is zeros if s has none.  The result borrows from s. */
extern Submission submission_unwrap(const Submission *s, SessionAuth *auth);
/* False if the rings have work.  Otherwise new work wakes the thread. */
extern bool submission_may_sleep(void);
/* Do submissions stay in the rings until apply gets on? */
extern bool submission_awaits_apply(void);
extern RaftLoad submission_unapplied_load(void);

/* ---- submission_reply.c.  Thread: consensus. ---- */

extern void submission_response(const RaftWaiter *who, ErrCode error);

/* ---- lease_forward.c.  Thread: consensus. ---- */

extern void lease_forward_init(uint64_t origin);
extern void lease_forward_add(const RaftWaiter *who, Bytes encoded);
extern void lease_forward_work(void);
extern uint64_t lease_forward_bytes(void);
extern void lease_forward_on_connected(uint64_t id);
extern bool lease_forward_take_batch(uint64_t from, Bytes frame);
extern bool lease_forward_take_reply(Bytes frame);

/* ---- lease_leader.c.  Thread: consensus. ---- */

/* Deliver a reply to a member, which may be this one. */
typedef void (*LeaseReplyFn)(uint64_t to, const LeaseReply *reply);

extern void lease_leader_init(LeaseReplyFn fn);
extern void lease_leader_add(uint64_t from, uint64_t seq, Bytes encoded);
extern uint64_t lease_leader_estimate(const StoreVersion *v,
									  const LeaseBatch *batch);
extern void lease_leader_begin_round(bool takes_submissions);
extern void lease_leader_work(void);
extern bool lease_leader_awaits_apply(void);

/* ---- lease_checkpoint.c.  Thread: consensus. ---- */

extern void lease_checkpoint_work(void);
extern void lease_checkpoint_all(void);
extern bool lease_checkpoint_remove(const StoreVersion *v,
									const LeaseEntry *lease);
extern void lease_checkpoint_flush(void);

/* ---- leases.c.  Thread: consensus. ---- */

/* RaftWaiter.slot of the reads that confirm the leader's rounds */
#define LEASES_ROUND_SLOT (UINT32_MAX - 1)
/* the pause between two rounds if no keepalive needs one */
#define LEASES_ROUND_INTERVAL_MS 500
/* Clients that have lost their member may need so long to return. */
#define LEASES_RECONNECT_MS 60000

extern void leases_follow(const NodeUpdate *update);
extern void leases_note_leader(void);
extern void leases_note_confirmed(uint64_t round);
extern uint64_t leases_confirmed_round(void);
extern int64_t leases_outage_ms(void);
extern void leases_note_deferral(uint64_t index);
extern void leases_note_barrier(int64_t arrived_ms);
extern bool leases_is_expiry(const LogOp *op);
/*
 * for each operation before it joins a batch, and after the batch is proposed
 */
extern ErrCode leases_admit(const LogOp *op);
extern void leases_end_batch(void);
extern bool leases_may_be_revoked(const StoreVersion *v, int64_t id);

/* ---- replicate_receive.c.  Thread: consensus. ---- */

extern void replicate_init(void);
/* after replicate_flush() */
extern void replicate_pause_if_behind(void);
/* Do the leader's messages stay unread until log and apply get on? */
extern bool replicate_is_paused(void);

/* ---- replicate.c.  Thread: consensus. ---- */

/* a message of the node's last update */
extern void replicate_send(const EngineMessage *message);
/* at the end of each iteration */
extern void replicate_flush(void);
/* From now on send nothing to these n members, and all messages to the rest. */
extern void replicate_withhold(const uint64_t *ids, uint32_t n);
extern bool replicate_is_withheld(uint64_t id);
/* NodeEvent.checkpoint.keep; to be called once for each checkpoint */
extern uint32_t replicate_entries_to_keep(uint64_t index);

/* ---- confchange.c.  Thread: consensus. ---- */

/* FATAL if the cluster has other members and this one cannot listen. */
extern void confchange_init(Bytes configuration);
/* a configuration has been applied */
extern void confchange_note_configuration(Bytes configuration);
extern void confchange_work(void);
/* False if the frame is malformed. */
extern bool confchange_take_progress(uint64_t from, Bytes frame);
/* Is the cluster new, and one of its members part of another cluster? */
extern bool confchange_is_disputed(void);
/*
 * Begin to hand leadership over to a voter that has none of the conditions in
 * `unfit`.  False: not leader, or no such voter is up.
 */
extern bool confchange_hand_over(ConditionSet unfit);
/* The same for a given member.  False: the node has refused the transfer. */
extern bool confchange_transfer(uint64_t to);

/* ---- memberstatus.c.  Thread: consensus. ---- */

extern void memberstatus_init(void);
extern void memberstatus_work(void);
extern void memberstatus_on_connected(uint64_t id);
/* False if the frame is malformed. */
extern bool memberstatus_take_frame(uint64_t from, Bytes frame);
/*
 * False while this member is new and its access policy matches that of no other
 * member.  Call it in each iteration, until it has returned true once.
 */
extern bool memberstatus_may_serve(void);
struct SpaceReport;
extern bool memberstatus_take_space_news(void);
extern const struct SpaceReport *memberstatus_space(uint64_t id,
													bool *is_current);
extern void memberstatus_set_space(const struct SpaceReport *space);

/* ---- authfence.c.  Thread: consensus. ---- */

extern ErrCode authfence_admit(LogOp *op);
extern bool authfence_get(Bytes command, CommandFence *fence);

/* ---- rollback.c.  Thread: consensus. ---- */

extern void rollback_check_mark(const char *log_dir);
extern void rollback_send_match(uint64_t id);
extern bool rollback_take_match(uint64_t from, Bytes frame);

/* ---- health/monitor.c.  Thread: consensus. ---- */

extern void monitor_work(void);
/* Is so much unapplied that a leader must take no forwarded proposal? */
extern bool monitor_backlog_is_full(void);

/* ---- logthread.c; called by consensus ---- */

/* a step of log_read(); all zeros at first */
typedef struct LogRead
{
	LogCursor cursor;
	uint64_t first;

	/* the result; n may be 0 */
	_Atomic bool is_done;
	LogEntry *entries;
	uint32_t n;
	uint32_t cap;
	Buf room;
} LogRead;

extern void logthread_start(RaftLog *log);
/*
 * The entries must stay until they are reported persisted.  may_inline: the
 * call may write them inline; it then returns true, and no wake-up follows.
 */
extern bool logthread_append(RaftEntry *const *entries, uint32_t n,
							 bool may_inline);
extern void logthread_trim(uint64_t first_kept);
/* Ask for a checkpoint if the log exceeds its present share of the volume. */
extern void logthread_shrink(void);
/* Entries before this index exceed the log's share of the volume; 0: none. */
extern uint64_t logthread_first_affordable(void);
/* One at a time.  *read is the log thread's until it sets is_done. */
extern void logthread_read(LogRead *read);
/* of the entries that wait for the next write */
extern uint64_t logthread_queued_bytes(void);
/* serial of the last entry that was synced; false if there is nothing new */
extern bool logthread_take_persisted(uint64_t *serial);
/* Writes the queued entries, but may abandon a trim. */
extern void logthread_stop(void);

/* ---- applythread.c; called by consensus ---- */

extern void applythread_start(ApplyState *apply, uint64_t applied_index);
/*
 * A list in order, all committed; taken over.  may_inline: the call may apply
 * it inline.
 */
extern void applythread_submit(RaftEntry *first, RaftEntry *last,
							   bool may_inline);
/* what a backend watches (SUBMIT_WATCH); copied, and apply replies */
extern void applythread_watch(uint32_t slot, uint64_t generation,
							  uint64_t request_id, Bytes ops);
/* the index up to which entries are published */
extern uint64_t applythread_applied(void);
/* the entries that are committed and not yet applied */
extern RaftLoad applythread_load(void);
/* Has the member table changed since the last call?  Apply wakes consensus. */
extern bool applythread_take_member_change(void);
/* give free memory of store and heap back to the system, soon */
extern void applythread_trim(void);
/* from now on wake consensus after each batch, or not */
extern void applythread_want_wakeups(bool on);
/* a configuration that has been applied since the last call */
extern bool applythread_take_configuration(uint64_t *index, Buf *out);
extern void applythread_stop(void); /* finishes what is queued */

/* ---- mempressure.c ---- */

/* Thread: consensus. */
extern void mempressure_take_settings(void);
extern ErrCode mempressure_admit(const LogOp *op);
extern void mempressure_stop_waiting(void);
extern uint64_t mempressure_data_bytes(void);
extern uint64_t mempressure_capacity(void);

/* Thread: apply. */
extern void mempressure_init(void);
extern void mempressure_show_overhead(void);
extern void mempressure_fini(void);
extern void mempressure_look(void);
extern void mempressure_check_response(uint32_t slot, ApplyResult *result);
extern bool mempressure_allows_removal(int64_t revision);
extern bool mempressure_is_short(void);

/* ---- worker.c ---- */

extern EngineStart worker_engine_start(const char *vote_dir,
									   const PersistMeta *meta,
									   uint64_t last_index);

/* ---- raftworker/bootstrap/force_new_cluster.c ---- */

/* Carry bootstrap_force_new_cluster() out, after the tables were loaded. */
extern void force_if_requested(const LogOptions *options,
							   const PersistMeta *meta);

/* ---- rusage.c ---- */

/* Starts the thread that publishes what the process uses of the machine. */
extern void rusage_start(void);

/* ---- publish.c ---- */

/*
 * An entry that gives this member's name and URLs to the cluster, or NULL if
 * the version has them already.  The caller has pinned the version.
 */
extern RaftEntry *publish_entry(const StoreVersion *v, uint64_t member_id);

/* passes the changes of apply on to storage/tables/persist.h */
extern const ApplyPersist applythread_persist;

#endif /* RAFTWORKER_WORKER_INTERNAL_H */
