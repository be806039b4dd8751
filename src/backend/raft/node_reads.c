/*
 * node_reads.c
 *	  Holds linearizable reads back until this member's state is recent enough.
 *
 * A read needs an index up to which the log holds every write that was
 * acknowledged before the read began (Raft thesis, section 6.4).  The leader
 * gets it from a round to the voters (read_round.c); a sole voter's round ends
 * where it begins.  A follower asks the leader, for which the question is one
 * more read.  One question at a time serves all reads that came before it:
 *
 *	| confirmed: wait for apply | asked | wait for the next question |
 *
 * A question is asked again after a change of leader, and after an election
 * timeout, because messages may be lost.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"

/* this layer and below */
#include "node_internal.h"

typedef struct Read
{
	uint64_t	follower;		/* that asks; 0: a read of this member */
	uint64_t	seq;			/* of the follower's question */
	RaftWaiter	waiter;			/* of this member's read */
	uint64_t	expires_ms;
	uint64_t	index;			/* once it is confirmed */
} Read;

static void enqueue(RaftNode *node, Read read);
static bool ask(RaftNode *node);
static void confirm(RaftNode *node, uint64_t index);
static void answer_follower(RaftNode *node, const Read *read);
static void answer_oldest(RaftNode *node);

void
node_reads_add(RaftNode *node, const RaftWaiter *waiter)
{
	enqueue(node, (Read) {.waiter = *waiter});
}

/* Ignores messages that are not about reads. */
void
node_reads_receive(RaftNode *node, const EngineMessage *m)
{
	if (m->kind == MESSAGE_READ_RESULT)
		read_round_note(&node->reads.round, m);
	else if (m->kind == MESSAGE_READ_INDEX_RESULT &&
			 m->read.seq == node->reads.seq)
		confirm(node, m->read.index);
	else if (m->kind == MESSAGE_READ_INDEX &&
			 node->update.role == ENGINE_LEADER)
	{
		Read		read = {
			.follower = m->from,
			.seq = m->read.seq,
			.index = engine_read_without_round(node->engine, m),
		};

		if (read.index != 0)
			answer_follower(node, &read);
		else
			enqueue(node, read);
	}
}

/* At the end of a step: ask for the reads that wait, and answer the others. */
void
node_reads_advance(RaftNode *node)
{
	Reads	   *r = &node->reads;

	Assert(r->nconfirmed + r->nasked <= r->n);
	while (r->nconfirmed < r->n)
	{
		if (r->nasked > 0 && engine_read_is_done(node->engine, &r->round))
			confirm(node, r->round.index);
		else if ((r->nasked > 0 && node->now_ms < r->ask_again_ms) ||
				 !ask(node))
			break;
	}
	answer_oldest(node);
}

/* When the oldest read expires.  Heartbeats are the clock for asking again. */
uint64_t
node_reads_deadline_ms(const RaftNode *node)
{
	return node->reads.n > 0 ? node->reads.queue[0].expires_ms : UINT64_MAX;
}

static void
enqueue(RaftNode *node, Read read)
{
	Reads	   *r = &node->reads;

	read.expires_ms = node->now_ms + node->timeout_ms;
	array_reserve(NULL, r->queue, r->cap, r->n + 1);
	r->queue[r->n++] = read;
}

/* False: there is no leader, or it has committed nothing in its term yet. */
static bool
ask(RaftNode *node)
{
	Reads	   *r = &node->reads;
	uint64_t	leader_id = node->update.leader_id;
	EngineUpdate u;

	/* the answer to an earlier question says nothing about later reads */
	r->seq++;
	r->nasked = 0;
	if (node->update.role == ENGINE_FOLLOWER && leader_id != 0)
		node_add_message(node, MESSAGE_READ_INDEX, leader_id)->read.seq = r->seq;
	else if (engine_read_begin(node->engine, &r->round, &u))
		node_take_messages(node, &u);
	else
		return false;
	r->nasked = r->n - r->nconfirmed;
	r->ask_again_ms = node->now_ms + node->election_timeout_ms;
	return true;
}

/* The question has its answer.  A follower need not wait for this apply. */
static void
confirm(RaftNode *node, uint64_t index)
{
	Reads	   *r = &node->reads;

	for (; r->nasked > 0; r->nasked--)
	{
		Read	   *read = &r->queue[r->nconfirmed++];

		read->index = index;
		if (read->follower != 0)
			answer_follower(node, read);
	}
}

static void
answer_follower(RaftNode *node, const Read *read)
{
	EngineMessage *m = node_add_message(node, MESSAGE_READ_INDEX_RESULT,
										read->follower);

	m->read.seq = read->seq;
	m->read.index = read->index;
}

/* Take the reads out of the queue that may be served or have expired. */
static void
answer_oldest(RaftNode *node)
{
	Reads	   *r = &node->reads;
	uint32_t	n;

	for (n = 0; n < r->n; n++)
	{
		const Read *read = &r->queue[n];
		bool		is_served = r->nconfirmed > 0 && read->index <= node->applied;

		if (!is_served && node->now_ms < read->expires_ms)
			break;
		if (read->follower == 0)
			node_add_response(node, &read->waiter,
							is_served ? OUTCOME_READ : OUTCOME_TIMEOUT);
		if (r->nconfirmed > 0)
			r->nconfirmed--;
		else if (r->nasked > 0)
			r->nasked--;
	}
	r->n -= n;
	if (n > 0)
		memmove(r->queue, r->queue + n, r->n * sizeof(*r->queue));
}
