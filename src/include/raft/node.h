/*
 * node.h
 *    One member's consensus loop as a step: event in, update out.
 *
 * The node lies between the engine (raft/engine.h) and a driver.  It keeps the
 * entries that are not committed yet, knows which of them are on disk, brings
 * proposals and reads to the leader, and says how much of the log may go.  It
 * does no I/O, reads no clock, takes no lock and starts no thread.  The raft
 * worker (raftworker/consensus.c) and the simulator (regress/sim/raft/member.c)
 * are its two drivers, so the simulated code is the code that runs.
 *
 * Memory: an entry belongs to the node from NODE_SUBMIT, or from the update
 * that reports it, until an update hands it over as committed.  From then on it
 * belongs to the driver.  All else that an update points to is valid until the
 * next step.
 */
#ifndef RAFT_NODE_H
#define RAFT_NODE_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/bytes.h"
#include "raft/engine.h"
#include "raft/log.h"

/* The request that waits for an entry or a read.  The node only copies it. */
typedef struct RaftWaiter
{
	uint32_t slot;
	uint64_t generation;
	uint64_t request_id;
	struct Account *account; /* raftworker/fairqueue.c; NULL: none */
	uint64_t charge;
	uint64_t claim;
} RaftWaiter;

typedef struct RaftEntry
{
	/*
	 * In a queue of the entry's owner.  No <sys/queue.h>: an update, which
	 * holds such a queue, is copied, and a queue's head cannot be.
	 */
	struct RaftEntry *next;
	LogEntry log; /* data lies in bytes[] */

	/*
	 * The node's count of entries given to the log.  Index and term do not
	 * tell two writes apart: an entry can be replaced and come back.
	 */
	uint64_t serial;

	bool has_waiter;
	RaftWaiter waiter;

	/* A decision of this member as leader, which no other leader may get. */
	bool is_leader_only;

	/* for node_proposals.c */
	uint64_t expires_ms;
	uint64_t seq;		   /* 0: not forwarded */
	uint64_t bytes_before; /* forwarded with all earlier proposals */

	/* estimate of the time that apply needs; 0: little, or unknown */
	uint64_t steps;

	uint8_t bytes[];
} RaftEntry;

/* a copy of data as an entry without index; free() releases it */
extern RaftEntry *raft_entry_create(Bytes data);
/*
 * The command as it was submitted.  Empty for a proposal that was dropped on
 * its way, and for the other types of entries.
 */
extern Bytes raft_entry_command(const LogEntry *entry);
/* False unless a follower has forwarded the command; see node_proposals.c. */
extern bool raft_entry_is_forwarded(const LogEntry *entry, uint64_t *origin,
									uint64_t *seq);

/*
 * A follower forwards no further proposal while so many bytes are in doubt.
 * Its replies to the leader wait behind them in the same stream, and nothing is
 * committed without these.
 */
#define NODE_FORWARD_BYTES ((uint64_t) 2 * 1024 * 1024)

/* sums over entries, for the limits on memory and on the time of apply */
typedef struct RaftLoad
{
	uint64_t entries;
	uint64_t bytes;
	uint64_t steps;
} RaftLoad;

/* the entry's share in RaftLoad.bytes */
static inline uint64_t
raft_entry_bytes(const RaftEntry *entry)
{
	return sizeof(*entry) + entry->log.data.len;
}

typedef enum NodeEventKind
{
	NODE_TIMER,		/* node_deadline_ms() has passed */
	NODE_SUBMIT,	/* propose entries, here or at the leader */
	NODE_READ,		/* a linearizable read */
	NODE_PERSISTED, /* the log has synced entries */
	NODE_APPLIED,
	NODE_CHECKPOINT,  /* the tables are durable up to an index */
	NODE_MESSAGE,	  /* from a peer; refused if it is malformed */
	NODE_CONNECTED,	  /* messages to or from a peer may be lost */
	NODE_UNREACHABLE, /* a peer has no stream to this member, and refuses one */
	NODE_CHANGE,	  /* of the configuration; see update.change */
	NODE_TRANSFER	  /* of leadership; refused if impossible */
} NodeEventKind;

typedef struct NodeEvent
{
	NodeEventKind kind;
	union
	{
		struct
		{
			RaftEntry **entries; /* become the node's */
			uint32_t n;
		} submit;
		RaftWaiter read;
		uint64_t persisted; /* serial of the last entry that was synced */
		struct
		{
			uint64_t index; /* published up to here */
			/* the newest configuration applied since the last event, or 0 */
			uint64_t configuration_index;
			Bytes configuration;
		} applied;
		struct
		{
			uint64_t index;
			uint64_t term;
			uint32_t keep; /* entries before index, for slow members */
		} checkpoint;
		const EngineMessage *message;
		uint64_t connected_to;
		uint64_t unreachable;
		const EngineChange *change;
		uint64_t transfer_to; /* 0: the voter with the longest log */
	};
} NodeEvent;

typedef enum NodeOutcome
{
	OUTCOME_READ,		/* the read may be served now */
	OUTCOME_NOT_LEADER, /* an entry with is_leader_only is refused */
	OUTCOME_NO_LEADER,	/* none in time: the entry is in no log */
	OUTCOME_DROPPED,	/* abandoned: the entry is in no log */
	OUTCOME_TIMEOUT /* of a read, or of an entry that may still be committed */
} NodeOutcome;

/*
 * Each waiter comes back once: with its committed entry, or in such a response.
 */
typedef struct NodeResponse
{
	RaftWaiter waiter;
	NodeOutcome outcome;
} NodeResponse;

/* The driver carries an update out from top to bottom. */
typedef struct NodeUpdate
{
	/* the state after the step */
	uint64_t term;
	uint64_t voted_for;
	EngineRole role;
	uint64_t leader_id;
	uint64_t last_index;
	uint64_t commit_index; /* committed and on disk */
	RaftLoad held;		   /* the entries that belong to the node */
	/* Leader, and all that earlier leaders committed is applied. */
	bool is_ready;
	/* Something waits for apply: report NODE_APPLIED as soon as it gets on. */
	bool wants_applied;

	/* Store term and vote, and sync them, before anything else. */
	bool vote_changed;

	/*
	 * Not NULL: fetch this snapshot or a later one.  The node commits nothing
	 * any more; create it from disk again when the fetch is over, however it
	 * ends.
	 */
	const EngineInstall *install;

	/*
	 * Write these to the log.  The first one may replace older entries.  The
	 * entries stay readable until NODE_PERSISTED has reported them.
	 */
	RaftEntry *const *entries;
	uint32_t nentries;

	/* Send these.  A leader does not wait for its own log. */
	const EngineMessage *messages;
	uint32_t nmessages;

	/* Apply these: a list in order, now the caller's.  NULL: nothing. */
	RaftEntry *committed;
	RaftEntry *last_committed;

	const NodeResponse *responses;
	uint32_t nresponses;

	/* Not 0: neither peers nor a restart need entries below this index. */
	uint64_t first_kept;

	EngineChangeResult change; /* only after NODE_CHANGE */
} NodeUpdate;

typedef struct RaftNode RaftNode;

/* What a command changes, and what its proposer had seen; see node_fence.c. */
typedef struct CommandFence
{
	uint64_t base_index; /* 0: the command is never dropped */
	/*
	 * Hashes of the objects that it changes, then of those that it only names.
	 * Valid until the next call of NodeOps.get_fence.
	 */
	const uint32_t *objects;
	uint32_t nchanged; /* at least 1 */
	uint32_t nobjects;
} CommandFence;

/* Callbacks of the driver, called within node_step().  NULL: always false. */
typedef struct NodeOps
{
	/* Has the client of this proposal given up? */
	bool (*is_abandoned)(const RaftWaiter *waiter);

	/* False if the command has no fence.  The command may be a peer's. */
	bool (*get_fence)(Bytes command, CommandFence *fence);
} NodeOps;

typedef struct NodeStart
{
	EngineStart engine;	 /* first_index: where an empty log begins */
	uint64_t origin;	 /* random, new for each start of each member */
	uint32_t timeout_ms; /* of proposals and reads */
	NodeOps ops;
} NodeStart;

/*
 * A start has three steps: create the node, give it each entry of the log, and
 * start it.  applied_index is where the tables stand.
 */
extern RaftNode *node_create(uint64_t applied_index);
/* Take a copy of an entry that log_load() has read. */
extern void node_load(RaftNode *node, const LogEntry *entry);
/*
 * Start the engine with the loaded entries.  False with an explanation if log,
 * vote and tables do not fit together.
 */
extern bool node_start(RaftNode *node, const NodeStart *start, uint64_t now_ms,
					   NodeUpdate *update, char *error, size_t error_size);
/* The log must not read entries any more. */
extern void node_destroy(RaftNode *node);

/* False: the event was refused and has changed nothing. */
extern bool node_step(RaftNode *node, uint64_t now_ms, const NodeEvent *event,
					  NodeUpdate *update);
extern uint64_t node_deadline_ms(const RaftNode *node);

/* for reading only: members, voters, how far each member is */
extern const RaftEngine *node_engine(const RaftNode *node);
/* an entry that is not committed yet, or NULL */
extern const RaftEntry *node_uncommitted(const RaftNode *node, uint64_t index);

/* ---- messages that a stream to a peer is about to take ---- */

/*
 * Cut a piece of at most max entries off a MESSAGE_APPEND.  The caller loads
 * the entries of the piece, and goes on while rest has entries.  False: the
 * log has changed since, drop the rest.
 */
extern bool node_cut_append(const RaftNode *node, uint32_t max,
							EngineMessage *rest, EngineMessage *piece);

#endif /* RAFT_NODE_H */
