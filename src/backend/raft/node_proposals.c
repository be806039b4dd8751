/*
 * node_proposals.c
 *    Brings the proposals of this member into the log: once, and in order.
 *
 *               this member leads                  committed
 *  waiting ------------------------> own log -------------------> apply
 *    ^  |                               | replaced                  ^
 *    |  |  forwarded to the leader      v                           |
 *    |  '--------------------------> in doubt ----------------------'
 *    |                                  |          committed
 *    '----------------------------------'
 *       an entry of a later term is committed
 *
 * A proposal is made for one term: a leader drops what was forwarded in another
 * one.  Terms never fall along the log.  So when an entry of a later term is
 * committed, all proposals that are still in doubt are lost for certain.  The
 * node makes them again, and their clients notice nothing but the delay.  New
 * proposals wait for that moment, too, so that they stay behind the older ones.
 *
 * A forwarded proposal has a sequence number.  The leader takes sequence
 * numbers in order only, so a follower may repeat its messages.  The leader
 * writes the number into the entry, before the command:
 *
 *  FORWARDED (u8), origin of the follower's node (u64), seq (u64)
 *
 * By this tag the follower knows its entry, whichever leader sends it.  A
 * member that has proposed as leader knows its entry by index and term.
 *
 * A proposal whose client has given up is neither appended nor sent any more.
 * If it has a sequence number, the follower repeats the number with an empty
 * command.  The leader also appends an empty command in place of one that
 * node_fence.c drops.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"

/* this layer and below */
#include "node_internal.h"

/* no command begins with this byte */
#define FORWARDED 0xff
/* a message takes no further command when it has so many bytes */
#define MESSAGE_BYTES ((size_t) 1024 * 1024)

typedef struct Origin
{
	uint64_t origin;
	uint64_t next_seq;
} Origin;

static bool may_append(const RaftNode *node);
static void append_waiting(RaftNode *node);
static void forward(RaftNode *node);
static RaftEntry *take_awaited(RaftNode *node);
static bool is_abandoned(const RaftNode *node, const RaftEntry *entry);
static void drop_command(RaftNode *node, RaftEntry *entry);
static bool may_forward(const Proposals *p);
static RaftEntry *add_forward(RaftNode *node, RaftEntry *entry);
static Origin *find_origin(Proposals *p, uint64_t origin);
static bool is_same(const RaftNode *node, const RaftEntry *proposal,
					const LogEntry *entry);
static bool get_tag(Cursor *cur, uint64_t *origin, uint64_t *seq);
static void pass_waiter(const RaftEntry *from, RaftEntry *to);
static void expire(RaftNode *node, EntryList *list, NodeOutcome outcome);
static void give_up(RaftNode *node, RaftEntry *entry, NodeOutcome outcome);
static void release(RaftNode *node, RaftEntry *entry);
static RaftEntry *take_first(EntryList *list);
static void prepend(EntryList *list, EntryList *front);

Bytes
raft_entry_command(const LogEntry *entry)
{
	Cursor cur = cursor_make(entry->data);
	uint64_t origin;
	uint64_t seq;

	if (entry->type != ENTRY_COMMAND)
		return BYTES_EMPTY;
	return get_tag(&cur, &origin, &seq) ?
			   bytes_make(cur.pos, cursor_left(&cur)) :
			   entry->data;
}

bool
raft_entry_is_forwarded(const LogEntry *entry, uint64_t *origin, uint64_t *seq)
{
	Cursor cur = cursor_make(entry->data);

	return entry->type == ENTRY_COMMAND && get_tag(&cur, origin, seq);
}

/* Take over an entry of NODE_SUBMIT. */
void
node_proposals_add(RaftNode *node, RaftEntry *entry)
{
	Assert(entry->log.data.len > 0 && entry->bytes[0] != FORWARDED);
	entry->expires_ms = node->now_ms + node->timeout_ms;
	node_count(node, entry, 1);
	if (entry->is_leader_only && !may_append(node))
		give_up(node, entry, OUTCOME_NOT_LEADER);
	else
		entry_list_append(&node->proposals.waiting, entry);
}

/*
 * Append the proposals that a follower has forwarded.  There is no reply: the
 * follower sees its entries in the log, or repeats them.
 */
void
node_proposals_receive(RaftNode *node, const EngineMessage *m)
{
	EntryList taken = {0};
	uint64_t index = node->next;
	Origin *origin;
	Buf tagged;

	if (m->term != node->update.term || !may_append(node))
		return;
	origin = find_origin(&node->proposals, m->forward.origin);
	if (origin->next_seq < m->forward.oldest_seq)
		origin->next_seq = m->forward.oldest_seq;
	buf_init(&tagged, NULL);
	for (uint32_t i = 0; i < m->forward.ncommands; i++)
	{
		Bytes command = m->forward.commands[i];

		if (m->forward.first_seq + i != origin->next_seq)
			continue;
		tagged.len = 0;
		buf_put_u8(&tagged, FORWARDED);
		buf_put_u64(&tagged, origin->origin);
		buf_put_u64(&tagged, origin->next_seq++);
		if (node_fence_admit(node, command, origin->origin, index++))
			buf_append(&tagged, command.data, command.len);
		entry_list_append(&taken, raft_entry_create(buf_bytes(&tagged)));
		node_count(node, taken.last, 1);
	}
	buf_free(&tagged);
	node_append(node, taken.first);
}

/*
 * Another leader replaces an entry of this log; the caller goes from the last
 * entry backwards.  A third member may still have the entry, and commit it.
 */
void
node_proposals_note_replaced(RaftNode *node, const RaftEntry *entry)
{
	RaftEntry *copy;

	if (!entry->has_waiter)
		return;
	if (entry->is_leader_only)
	{
		node_add_response(node, &entry->waiter, OUTCOME_TIMEOUT);
		return;
	}
	/* a copy, because the log may still be reading the entry */
	copy = raft_entry_create(entry->log.data);
	copy->log.index = entry->log.index;
	copy->expires_ms = entry->expires_ms;
	pass_waiter(entry, copy);
	node_count(node, copy, 1);
	prepend(&node->proposals.in_doubt, &(EntryList) {copy, copy});
}

/*
 * The next entry is committed, and node->committed_term is still that of the
 * entry before.  If it is a proposal in doubt, it gets that one's waiter.
 */
void
node_proposals_note_committed(RaftNode *node, RaftEntry *entry)
{
	Proposals *p = &node->proposals;

	if (entry->log.term > node->committed_term)
	{
		prepend(&p->waiting, &p->in_doubt);
		p->norigins = 0;
		node_fence_reset(node, entry->log.index - 1);
	}
	else if (p->in_doubt.first != NULL &&
			 is_same(node, p->in_doubt.first, &entry->log))
	{
		pass_waiter(p->in_doubt.first, entry);
		release(node, take_first(&p->in_doubt));
		p->repeat_ms = node->now_ms + node->election_timeout_ms;
	}
}

/* At the end of a step: append or forward all that may go now. */
void
node_proposals_advance(RaftNode *node)
{
	Proposals *p = &node->proposals;

	expire(node, &p->in_doubt, OUTCOME_TIMEOUT);
	expire(node, &p->waiting,
		   node->update.leader_id != 0 ? OUTCOME_TIMEOUT : OUTCOME_NO_LEADER);
	if (may_append(node))
		append_waiting(node);
	else if (node->update.role == ENGINE_FOLLOWER &&
			 node->update.leader_id != 0 &&
			 node->committed_term == node->update.term)
		forward(node);
}

/* When the oldest proposal expires.  Heartbeats are the clock for repeats. */
uint64_t
node_proposals_deadline_ms(const RaftNode *node)
{
	const Proposals *p = &node->proposals;
	const RaftEntry *oldest =
		p->in_doubt.first != NULL ? p->in_doubt.first : p->waiting.first;

	return oldest != NULL ? oldest->expires_ms : UINT64_MAX;
}

void
node_proposals_fini(RaftNode *node)
{
	Proposals *p = &node->proposals;

	prepend(&p->waiting, &p->in_doubt);
	while (p->waiting.first != NULL)
		release(node, take_first(&p->waiting));
	free(p->origins);
	free(p->commands);
}

static bool
may_append(const RaftNode *node)
{
	return node->committed_term == node->update.term &&
		   engine_may_submit(node->engine);
}

/* The leader's own proposals. */
static void
append_waiting(RaftNode *node)
{
	EntryList taken = {0};
	uint64_t index = node->next;
	RaftEntry *entry;

	while ((entry = take_awaited(node)) != NULL)
	{
		if (!node_fence_admit(node, entry->log.data, node->origin, index++))
			drop_command(node, entry);
		entry_list_append(&taken, entry);
	}
	node_append(node, taken.first);
}

/* Send the waiting proposals, and those in doubt if none of them has got on. */
static void
forward(RaftNode *node)
{
	Proposals *p = &node->proposals;
	RaftEntry *unsent = NULL;
	RaftEntry *entry;
	bool sends_all = p->in_doubt.first == NULL || node->now_ms >= p->repeat_ms;

	while (may_forward(p) && (entry = take_awaited(node)) != NULL)
	{
		if (unsent == NULL)
			unsent = entry;
		entry->seq = ++p->last_seq;
		entry->bytes_before = p->forwarded_bytes;
		p->forwarded_bytes += raft_entry_bytes(entry);
		entry_list_append(&p->in_doubt, entry);
	}
	if (sends_all)
	{
		unsent = p->in_doubt.first;
		p->repeat_ms = node->now_ms + node->election_timeout_ms;
	}
	if (unsent == NULL)
		return;
	/* room for all at once, because the messages point into the array */
	Assert(unsent->seq != 0);
	array_reserve(NULL, p->commands, p->cap_commands,
				  p->last_seq - unsent->seq + 1);
	p->ncommands = 0;
	while (unsent != NULL)
		unsent = add_forward(node, unsent);
}

/*
 * Take the first waiting proposal that is not abandoned; NULL: there is none.
 */
static RaftEntry *
take_awaited(RaftNode *node)
{
	EntryList *waiting = &node->proposals.waiting;

	while (waiting->first != NULL && is_abandoned(node, waiting->first))
		give_up(node, take_first(waiting), OUTCOME_DROPPED);
	return waiting->first != NULL ? take_first(waiting) : NULL;
}

static bool
is_abandoned(const RaftNode *node, const RaftEntry *entry)
{
	return entry->has_waiter && node->ops.is_abandoned != NULL &&
		   node->ops.is_abandoned(&entry->waiter);
}

/*
 * The entry must be in no log of this member, because the log reads its data.
 */
static void
drop_command(RaftNode *node, RaftEntry *entry)
{
	node_count(node, entry, -1);
	entry->log.data.len = 0;
	node_count(node, entry, 1);
}

static bool
may_forward(const Proposals *p)
{
	return p->in_doubt.first == NULL ||
		   p->forwarded_bytes - p->in_doubt.first->bytes_before <
			   NODE_FORWARD_BYTES;
}

/* One message for the proposals from entry on.  Returns the first one left. */
static RaftEntry *
add_forward(RaftNode *node, RaftEntry *entry)
{
	Proposals *p = &node->proposals;
	EngineMessage *m =
		node_add_message(node, MESSAGE_FORWARD, node->update.leader_id);

	m->forward.origin = node->origin;
	m->forward.oldest_seq = p->in_doubt.first->seq;
	m->forward.first_seq = entry->seq;
	m->forward.commands = p->commands + p->ncommands;
	m->forward.ncommands = 0;
	for (size_t bytes = 0; entry != NULL && bytes < MESSAGE_BYTES;
		 entry = entry->next)
	{
		if (is_abandoned(node, entry))
			drop_command(node, entry);
		p->commands[p->ncommands++] = entry->log.data;
		m->forward.ncommands++;
		bytes += raft_entry_bytes(entry);
	}
	return entry;
}

/* Adds the origin if it is new in this term. */
static Origin *
find_origin(Proposals *p, uint64_t origin)
{
	for (uint32_t i = p->norigins; i > 0; i--)
	{
		if (p->origins[i - 1].origin == origin)
			return &p->origins[i - 1];
	}
	array_reserve(NULL, p->origins, p->cap_origins, p->norigins + 1);
	p->origins[p->norigins] = (Origin) {.origin = origin};
	return &p->origins[p->norigins++];
}

/* Has the proposal become this entry?  Both are of the same term. */
static bool
is_same(const RaftNode *node, const RaftEntry *proposal, const LogEntry *entry)
{
	uint64_t origin;
	uint64_t seq;

	if (proposal->seq == 0)
		return proposal->log.index == entry->index;
	return raft_entry_is_forwarded(entry, &origin, &seq) &&
		   origin == node->origin && seq == proposal->seq;
}

static bool
get_tag(Cursor *cur, uint64_t *origin, uint64_t *seq)
{
	uint8_t mark;

	return cursor_get_u8(cur, &mark) && mark == FORWARDED &&
		   cursor_get_u64(cur, origin) && cursor_get_u64(cur, seq);
}

static void
pass_waiter(const RaftEntry *from, RaftEntry *to)
{
	to->has_waiter = from->has_waiter;
	to->waiter = from->waiter;
	to->steps = from->steps;
}

static void
expire(RaftNode *node, EntryList *list, NodeOutcome outcome)
{
	while (list->first != NULL && list->first->expires_ms <= node->now_ms)
		give_up(node, take_first(list), outcome);
}

static void
give_up(RaftNode *node, RaftEntry *entry, NodeOutcome outcome)
{
	if (entry->has_waiter)
		node_add_response(node, &entry->waiter, outcome);
	release(node, entry);
}

static void
release(RaftNode *node, RaftEntry *entry)
{
	node_count(node, entry, -1);
	free(entry);
}

static RaftEntry *
take_first(EntryList *list)
{
	RaftEntry *entry = list->first;

	list->first = entry->next;
	return entry;
}

/* Move all entries of front to the beginning of list. */
static void
prepend(EntryList *list, EntryList *front)
{
	if (front->first == NULL)
		return;
	if (list->first == NULL)
		list->last = front->last;
	front->last->next = list->first;
	list->first = front->first;
	front->first = NULL;
}
