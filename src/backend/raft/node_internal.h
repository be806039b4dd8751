/*
 * node_internal.h
 *    What the files of the node share.
 */
#ifndef RAFT_NODE_INTERNAL_H
#define RAFT_NODE_INTERNAL_H

#include "raft/node.h"
#include "read_round.h"

typedef struct EntryList
{
	RaftEntry *first; /* NULL: empty */
	RaftEntry *last;
} EntryList;

/* node_proposals.c */
typedef struct Proposals
{
	EntryList waiting;	/* in no log */
	EntryList in_doubt; /* perhaps in the log of another member */
	uint64_t last_seq;
	uint64_t forwarded_bytes; /* by all proposals that have a seq */
	uint64_t repeat_ms;		  /* when those in doubt are forwarded again */

	/* a leader's record of what it has taken in its term */
	struct Origin *origins;
	uint32_t norigins;
	uint32_t cap_origins;

	Bytes *commands; /* of the messages of this step */
	uint32_t ncommands;
	uint32_t cap_commands;
} Proposals;

/* node_fence.c */
typedef struct Fences
{
	uint64_t term_start;		/* the last index of earlier terms */
	struct LastChange *changes; /* of this term, by object; NULL: none */
} Fences;

/* node_reads.c */
typedef struct Reads
{
	struct Read *queue; /* oldest first */
	uint32_t n;
	uint32_t cap;
	uint32_t nconfirmed; /* the first ones, which wait for apply */
	uint32_t nrequested; /* the next ones */
	uint64_t retry_ms;
	ReadRound round; /* if this member leads */
	uint64_t seq;	 /* of the follower's request */
} Reads;

struct RaftNode
{
	RaftEngine *engine;
	uint64_t id;
	uint64_t origin;
	uint32_t election_timeout_ms;
	uint32_t timeout_ms;
	NodeOps ops;
	uint64_t now_ms; /* of this step */
	uint64_t leader_heard_ms;

	/* entries that are not committed yet; see the head of node.c */
	RaftEntry **entries;  /* circular, by index */
	uint32_t cap_entries; /* power of two */
	uint64_t first;
	uint64_t unsaved;
	uint64_t next;
	uint64_t last_serial;
	RaftEntry *replaced; /* the log may still read these */

	uint64_t committed_term; /* of the entry before first; 0: fetching */
	uint64_t applied;
	uint64_t first_kept; /* as last reported */
	RaftLoad held;

	Proposals proposals;
	Fences fences;
	Reads reads;

	/* index, term and configurations of the log, until node_start() */
	LogEntry *loaded;
	uint32_t nloaded;
	uint32_t cap_loaded;

	/* what the update of this step points to */
	NodeUpdate update;
	RaftEntry **written;
	uint32_t cap_written;
	EngineMessage *messages;
	uint32_t cap_messages;
	NodeResponse *responses;
	uint32_t cap_responses;
	Bytes *commands; /* for engine_submit() */
	uint32_t cap_commands;
};

static inline void
entry_list_append(EntryList *list, RaftEntry *entry)
{
	entry->next = NULL;
	if (list->first == NULL)
		list->first = entry;
	else
		list->last->next = entry;
	list->last = entry;
}

/* ---- node.c ---- */

/* Add an entry to node->held (sign 1), or take it out (sign -1). */
extern void node_count(RaftNode *node, const RaftEntry *entry, int sign);
/* Put counted entries into the log.  engine_may_submit() must be true. */
extern void node_append(RaftNode *node, RaftEntry *list);
extern void node_take_messages(RaftNode *node, const EngineUpdate *u);
/* Returns the new message, which is valid until the next one is added. */
extern EngineMessage *node_add_message(RaftNode *node, EngineMessageKind kind,
									   uint64_t to);
/* The same for a response. */
extern void node_add_response(RaftNode *node, const RaftWaiter *waiter,
							  NodeOutcome outcome);

/* ---- node_proposals.c ---- */

extern void node_proposals_add(RaftNode *node, RaftEntry *entry);
extern void node_proposals_receive(RaftNode *node,
								   const EngineMessage *forward);
extern void node_proposals_note_replaced(RaftNode *node,
										 const RaftEntry *entry);
extern void node_proposals_note_committed(RaftNode *node, RaftEntry *entry);
extern void node_proposals_advance(RaftNode *node);
extern uint64_t node_proposals_deadline_ms(const RaftNode *node);
extern void node_proposals_fini(RaftNode *node);

/* ---- node_fence.c ---- */

/* Forget all changes; the term begins behind this index. */
extern void node_fence_reset(RaftNode *node, uint64_t term_start);
extern bool node_fence_admit(RaftNode *node, Bytes command, uint64_t origin,
							 uint64_t index);

/* ---- node_reads.c ---- */

extern void node_reads_add(RaftNode *node, const RaftWaiter *waiter);
extern void node_reads_receive(RaftNode *node, const EngineMessage *message);
extern void node_reads_advance(RaftNode *node);
extern uint64_t node_reads_deadline_ms(const RaftNode *node);

#endif /* RAFT_NODE_INTERNAL_H */
