/*
 * node_reads.c
 *    Holds linearizable reads back until this member's state is recent enough.
 *
 * A read needs an index up to which the log holds every write that was
 * acknowledged before the read began (Raft thesis, section 6.4).  The leader
 * gets it from a round to the voters (read_round.c); a sole voter's round ends
 * where it begins.  A follower sends a ReadIndex request to the leader, which
 * treats it as one more read.  One request at a time serves all reads that came
 * before it:
 *
 *  | confirmed: wait for apply | requested | wait for the next request |
 *
 * A request is repeated after a change of leader, and after an election
 * timeout, because messages may be lost.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"

/* this layer and below */
#include "node_internal.h"

typedef struct Read
{
	uint64_t follower; /* the requester; 0: a read of this member */
	uint64_t seq;	   /* of the follower's request */
	RaftWaiter waiter; /* of this member's read */
	uint64_t expires_ms;
	uint64_t index; /* once it is confirmed */
} Read;

static void enqueue(RaftNode *node, Read read);
static bool request_read_index(RaftNode *node);
static void confirm(RaftNode *node, uint64_t index);
static void reply_to_follower(RaftNode *node, const Read *read);
static void finish_oldest(RaftNode *node);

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
		Read read = {
			.follower = m->from,
			.seq = m->read.seq,
			.index = engine_read_without_round(node->engine, m),
		};

		if (read.index != 0)
			reply_to_follower(node, &read);
		else
			enqueue(node, read);
	}
}

/*
 * At the end of a step: request a read index for the reads that wait, and
 * finish the others.
 */
void
node_reads_advance(RaftNode *node)
{
	Reads *r = &node->reads;

	Assert(r->nconfirmed + r->nrequested <= r->n);
	while (r->nconfirmed < r->n)
	{
		if (r->nrequested > 0 && engine_read_is_done(node->engine, &r->round))
			confirm(node, r->round.index);
		else if ((r->nrequested > 0 && node->now_ms < r->retry_ms) ||
				 !request_read_index(node))
			break;
	}
	finish_oldest(node);
}

/* When the oldest read expires.  Heartbeats are the clock for retries. */
uint64_t
node_reads_deadline_ms(const RaftNode *node)
{
	return node->reads.n > 0 ? node->reads.queue[0].expires_ms : UINT64_MAX;
}

static void
enqueue(RaftNode *node, Read read)
{
	Reads *r = &node->reads;

	read.expires_ms = node->now_ms + node->timeout_ms;
	array_reserve(NULL, r->queue, r->cap, r->n + 1);
	r->queue[r->n++] = read;
}

/* False: there is no leader, or it has committed nothing in its term yet. */
static bool
request_read_index(RaftNode *node)
{
	Reads *r = &node->reads;
	uint64_t leader_id = node->update.leader_id;
	EngineUpdate u;

	/* the reply to an earlier request says nothing about later reads */
	r->seq++;
	r->nrequested = 0;
	if (node->update.role == ENGINE_FOLLOWER && leader_id != 0)
		node_add_message(node, MESSAGE_READ_INDEX, leader_id)->read.seq =
			r->seq;
	else if (engine_read_begin(node->engine, &r->round, &u))
		node_take_messages(node, &u);
	else
		return false;
	r->nrequested = r->n - r->nconfirmed;
	r->retry_ms = node->now_ms + node->election_timeout_ms;
	return true;
}

/*
 * The read index is known.  A follower need not wait for this member's apply.
 */
static void
confirm(RaftNode *node, uint64_t index)
{
	Reads *r = &node->reads;

	for (; r->nrequested > 0; r->nrequested--)
	{
		Read *read = &r->queue[r->nconfirmed++];

		read->index = index;
		if (read->follower != 0)
			reply_to_follower(node, read);
	}
}

static void
reply_to_follower(RaftNode *node, const Read *read)
{
	EngineMessage *m =
		node_add_message(node, MESSAGE_READ_INDEX_RESULT, read->follower);

	m->read.seq = read->seq;
	m->read.index = read->index;
}

/* Take the reads out of the queue that may be served or have expired. */
static void
finish_oldest(RaftNode *node)
{
	Reads *r = &node->reads;
	uint32_t n;

	for (n = 0; n < r->n; n++)
	{
		const Read *read = &r->queue[n];
		bool is_served = r->nconfirmed > 0 && read->index <= node->applied;

		if (!is_served && node->now_ms < read->expires_ms)
			break;
		if (read->follower == 0)
			node_add_response(node, &read->waiter,
							  is_served ? OUTCOME_READ : OUTCOME_TIMEOUT);
		if (r->nconfirmed > 0)
			r->nconfirmed--;
		else if (r->nrequested > 0)
			r->nrequested--;
	}
	r->n -= n;
	if (n > 0)
		memmove(r->queue, r->queue + n, r->n * sizeof(*r->queue));
}
