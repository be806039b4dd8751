/*
 * node.c
 *    One member's consensus loop as a step; see raft/node.h.
 *
 * Entries.  From its proposal, or its arrival from the leader, to its commit an
 * entry is kept in a circular array by index:
 *
 *  first                unsaved                 next
 *    | on disk here       | being written         |
 *    | not yet committed  |                       |
 *
 * The engine never reports an entry as committed that is not on disk here
 * (guard G8), so the log has finished with an entry before apply gets it.
 *
 * An entry that another leader replaces leaves the array at once.  The log may
 * still be reading it, so its memory is released when the log has reported a
 * write that came later (RaftEntry.serial).
 *
 * node_proposals.c and node_reads.c keep the requests of this member until a
 * leader has dealt with them.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "utils/elog.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "node_internal.h"

/* election timeouts after which a silent leader counts as none */
#define SILENT_LEADER_TIMEOUTS 2

static void begin_update(RaftNode *node, uint64_t now_ms);
static void end_update(RaftNode *node, NodeUpdate *update);
static bool step_engine(RaftNode *node, uint64_t now_ms,
						const NodeEvent *event);
static bool receive(RaftNode *node, const EngineMessage *m);
static bool note_persisted(RaftNode *node, uint64_t now_ms, uint64_t serial,
						   EngineUpdate *u);
static void note_checkpoint(RaftNode *node, uint64_t index);
static void take_update(RaftNode *node, const EngineUpdate *u,
						RaftEntry *submitted);
static uint64_t live_leader(const RaftNode *node, const EngineUpdate *u);
static void take_entries(RaftNode *node, const EngineUpdate *u,
						 RaftEntry *submitted);
static void hand_over_committed(RaftNode *node);
static void announce_commit(RaftNode *node);
static void add_entry(RaftNode *node, RaftEntry *entry);
static void replace_from(RaftNode *node, uint64_t index);
static void free_replaced(RaftNode *node, uint64_t serial);
static RaftEntry **entry_at(const RaftNode *node, uint64_t index);

/* The copy has no index, term or waiter yet. */
RaftEntry *
raft_entry_create(Bytes data)
{
	RaftEntry *entry = xmalloc(sizeof(*entry) + data.len);

	memset(entry, 0, sizeof(*entry));
	if (data.len > 0)
		memcpy(entry->bytes, data.data, data.len);
	entry->log.data = bytes_make(entry->bytes, data.len);
	return entry;
}

/* ---- start and end ---- */

RaftNode *
node_create(uint64_t applied_index)
{
	RaftNode *node = xcalloc(1, sizeof(*node));

	node->applied = applied_index;
	node->first = node->unsaved = node->next = applied_index + 1;
	return node;
}

/*
 * Take an entry from the log on disk, before node_start().  The data is copied
 * if it has yet to be applied.
 */
void
node_load(RaftNode *node, const LogEntry *entry)
{
	LogEntry loaded = *entry;

	Assert(node->engine == NULL);
	/* the tables hold what this entry did; the engine needs only its term */
	loaded.data = BYTES_EMPTY;
	if (entry->index > node->applied)
	{
		RaftEntry *copy = raft_entry_create(entry->data);

		loaded.data = copy->log.data;
		copy->log = loaded;
		node_count(node, copy, 1);
		add_entry(node, copy);
		node->unsaved = node->next;
	}
	array_reserve(NULL, node->loaded, node->cap_loaded, node->nloaded + 1);
	node->loaded[node->nloaded++] = loaded;
}

/* Create the engine from the loaded entries, and fill the first update. */
bool
node_start(RaftNode *node, const NodeStart *start, uint64_t now_ms,
		   NodeUpdate *update, char *error, size_t error_size)
{
	EngineStart with_log = start->engine;
	EngineUpdate u;

	Assert(node->engine == NULL && with_log.applied_index == node->applied);
	if (node->nloaded > 0)
		with_log.first_index = node->loaded[0].index;
	with_log.entries = node->loaded;
	with_log.nentries = node->nloaded;
	node->first_kept = with_log.first_index;
	node->id = with_log.id;
	node->election_timeout_ms = with_log.election_timeout_ms;
	node->committed_term = with_log.applied_term;
	node->timeout_ms = start->timeout_ms;
	node->ops = start->ops;
	/* so that the node takes no reply that was meant for an earlier start */
	node->origin = node->reads.seq = start->origin;
	node->engine = engine_create(&with_log, now_ms, &u, error, error_size);
	free(node->loaded);
	node->loaded = NULL;
	node->cap_loaded = 0;
	if (node->engine == NULL)
		return false;
	begin_update(node, now_ms);
	take_update(node, &u, NULL);
	end_update(node, update);
	return true;
}

void
node_destroy(RaftNode *node)
{
	if (node == NULL)
		return;
	engine_destroy(node->engine);
	while (node->first < node->next)
		free(*entry_at(node, node->first++));
	free_replaced(node, UINT64_MAX);
	free(node->entries);
	node_proposals_fini(node);
	node_fence_reset(node, 0);
	free(node->reads.queue);
	free(node->loaded);
	free(node->written);
	free(node->messages);
	free(node->responses);
	free(node->commands);
	free(node);
}

/* ---- the step ---- */

bool
node_step(RaftNode *node, uint64_t now_ms, const NodeEvent *event,
		  NodeUpdate *update)
{
	bool is_taken;

	Assert(node->engine != NULL);
	begin_update(node, now_ms);
	is_taken = step_engine(node, now_ms, event);
	end_update(node, update);
	return is_taken;
}

/* Keep the state as the last step left it, and clear the update's actions. */
static void
begin_update(RaftNode *node, uint64_t now_ms)
{
	const NodeUpdate *last = &node->update;

	node->now_ms = now_ms;
	node->update = (NodeUpdate) {
		.term = last->term,
		.voted_for = last->voted_for,
		.role = last->role,
		.leader_id = last->leader_id,
		.commit_index = last->commit_index,
		.is_ready = last->is_ready,
	};
}

/*
 * Finish a step: hand over committed entries, advance proposals and reads, and
 * fill the caller's update.
 */
static void
end_update(RaftNode *node, NodeUpdate *update)
{
	NodeUpdate *u = &node->update;

	Assert(node->first <= node->next);
	hand_over_committed(node);
	if (u->committed != NULL && u->role == ENGINE_LEADER)
		announce_commit(node);
	node_proposals_advance(node);
	node_reads_advance(node);
	u->held = node->held;
	u->last_index = node->next - 1;

	/*
	 * Terms never fall along the log.  So when an entry of the leader's own
	 * term is applied, everything that earlier leaders committed is, too.
	 */
	if (u->role == ENGINE_LEADER && !u->is_ready)
		u->is_ready = engine_entry_term(node->engine, node->applied) == u->term;
	u->wants_applied = (u->role == ENGINE_LEADER && !u->is_ready) ||
					   node->reads.nconfirmed > 0;
	u->entries = node->written;
	u->messages = node->messages;
	u->responses = node->responses;
	*update = *u;
}

/* One event into the engine, and the engine's update into ours. */
static bool
step_engine(RaftNode *node, uint64_t now_ms, const NodeEvent *event)
{
	RaftEngine *engine = node->engine;
	EngineUpdate u;
	bool is_taken = true;

	switch (event->kind)
	{
		case NODE_TIMER:
			engine_tick(engine, now_ms, &u);
			break;
		case NODE_SUBMIT:
			for (uint32_t i = 0; i < event->submit.n; i++)
				node_proposals_add(node, event->submit.entries[i]);
			return true;
		case NODE_READ:
			node_reads_add(node, &event->read);
			return true;
		case NODE_PERSISTED:
			if (!note_persisted(node, now_ms, event->persisted, &u))
				return true;
			break;
		case NODE_APPLIED:
			Assert(event->applied.index >= node->applied);
			node->applied = event->applied.index;
			if (event->applied.configuration_index == 0)
				return true;
			engine_configuration_applied(engine, now_ms,
										 event->applied.configuration_index,
										 event->applied.configuration, &u);
			break;
		case NODE_CHECKPOINT:
			engine_compacted(engine, now_ms, event->checkpoint.index,
							 event->checkpoint.term, event->checkpoint.keep,
							 &u);
			note_checkpoint(node, event->checkpoint.index);
			break;
		case NODE_MESSAGE:
			return receive(node, event->message);
		case NODE_CONNECTED:
			if (event->connected_to == node->update.leader_id ||
				node->update.role == ENGINE_LEADER)
				node->proposals.repeat_ms = node->reads.retry_ms = now_ms;
			return true;
		case NODE_UNREACHABLE:
			engine_report_unreachable(engine, now_ms, event->unreachable, &u);
			break;
		case NODE_CHANGE:
			node->update.change =
				engine_propose_configuration(engine, now_ms, event->change, &u);
			is_taken = node->update.change == ENGINE_CHANGE_PROPOSED;
			break;
		case NODE_TRANSFER:
			is_taken = engine_transfer(engine, now_ms, event->transfer_to, &u);
			break;
	}
	take_update(node, &u, NULL);
	return is_taken;
}

/* False if the engine finds that no member can have sent the message. */
static bool
receive(RaftNode *node, const EngineMessage *m)
{
	EngineUpdate u;

	if (!engine_receive(node->engine, node->now_ms, m, &u))
		return false;
	if (m->from == u.leader_id &&
		(m->kind == MESSAGE_APPEND || m->kind == MESSAGE_SNAPSHOT))
		node->leader_heard_ms = node->now_ms;
	take_update(node, &u, NULL);
	if (m->kind == MESSAGE_FORWARD)
		node_proposals_receive(node, m);
	else
		node_reads_receive(node, m);
	return true;
}

/*
 * Append a list of entries to the leader's log.  The node takes ownership of
 * them.
 */
void
node_append(RaftNode *node, RaftEntry *list)
{
	EngineUpdate u;
	uint32_t n = 0;

	Assert(engine_may_submit(node->engine));
	for (const RaftEntry *entry = list; entry != NULL; entry = entry->next)
	{
		array_reserve(NULL, node->commands, node->cap_commands, n + 1);
		node->commands[n++] = entry->log.data;
	}
	if (engine_submit(node->engine, node->now_ms, node->commands, n, &u))
		take_update(node, &u, list);
}

/*
 * The log has synced everything up to an entry.  That entry, and others before
 * it, may have been replaced since; what is left of them is on disk.  False if
 * that is nothing new.
 */
static bool
note_persisted(RaftNode *node, uint64_t now_ms, uint64_t serial,
			   EngineUpdate *u)
{
	const LogEntry *last = NULL;

	Assert(serial <= node->last_serial);
	while (node->unsaved < node->next &&
		   (*entry_at(node, node->unsaved))->serial <= serial)
		last = &(*entry_at(node, node->unsaved++))->log;
	free_replaced(node, serial);
	if (last == NULL)
		return false;
	engine_persisted(node->engine, now_ms, last->index, last->term, u);
	return true;
}

/*
 * A restart needs all entries after the tables' index, and slow members need
 * those that the engine may still name in a message.
 */
static void
note_checkpoint(RaftNode *node, uint64_t index)
{
	uint64_t first_kept = engine_first_index(node->engine);

	if (first_kept > index + 1)
		first_kept = index + 1;
	if (first_kept > node->first_kept)
		node->first_kept = node->update.first_kept = first_kept;
}

/* ---- what the engine says ---- */

/*
 * Add what the engine wants to this step's update.  submitted: a list of the
 * entries that belong to u->entries, or NULL if the node has to make them.
 */
static void
take_update(RaftNode *node, const EngineUpdate *u, RaftEntry *submitted)
{
	NodeUpdate *update = &node->update;
	uint64_t leader_id = live_leader(node, u);

	Assert(u->term >= update->term);
	if (u->term != update->term || u->role != ENGINE_LEADER)
		update->is_ready = false;
	if (u->term != update->term || leader_id != update->leader_id)
	{
		node->reads.nrequested = 0;
		node->proposals.repeat_ms = node->now_ms;
	}
	update->vote_changed = update->vote_changed || u->vote_changed;
	update->term = u->term;
	update->voted_for = u->voted_for;
	update->role = u->role;
	update->leader_id = leader_id;
	update->commit_index = u->commit_index;
	if (u->install != NULL)
	{
		update->install = u->install;
		replace_from(node, node->first);
		node->first = node->unsaved = node->next = u->install->index + 1;
		node->committed_term = 0;
	}
	if (u->nentries > 0)
		take_entries(node, u, submitted);
	node_take_messages(node, u);
}

/*
 * The library forgets a leader only when it begins an election, which a learner
 * never does.  It also names no leader while this member hands over.
 */
static uint64_t
live_leader(const RaftNode *node, const EngineUpdate *u)
{
	if (u->role == ENGINE_LEADER)
		return node->id;
	return node->now_ms - node->leader_heard_ms <
				   SILENT_LEADER_TIMEOUTS * node->election_timeout_ms ?
			   u->leader_id :
			   0;
}

/* Entries for the log; the first one may replace older entries. */
static void
take_entries(RaftNode *node, const EngineUpdate *u, RaftEntry *submitted)
{
	uint64_t first = u->entries[0].index;

	/*
	 * PANIC: a committed entry is on its way into the tables, or there already,
	 * and the log on disk is the only valid record.
	 */
	if (first < node->first || first > node->next)
		elog_panic("the raft engine appends at index %" PRIu64
				   ", but entries up to %" PRIu64 " are committed and the last "
				   "one is %" PRIu64,
				   first, node->first - 1, node->next - 1);
	/* only the first entries of an update replace others */
	Assert(node->update.nentries == 0 || first == node->next);
	replace_from(node, first);
	array_reserve(NULL, node->written, node->cap_written,
				  node->update.nentries + u->nentries);
	for (uint32_t i = 0; i < u->nentries; i++)
	{
		const LogEntry *log = &u->entries[i];
		RaftEntry *entry = submitted;

		if (entry != NULL)
			submitted = entry->next;
		else
		{
			entry = raft_entry_create(log->data);
			node_count(node, entry, 1);
		}
		entry->log.index = log->index;
		entry->log.term = log->term;
		entry->log.type = log->type;
		entry->serial = ++node->last_serial;
		add_entry(node, entry);
		node->written[node->update.nentries++] = entry;
	}
}

/*
 * Committed entries leave the array for the update, and are then the caller's.
 */
static void
hand_over_committed(RaftNode *node)
{
	NodeUpdate *update = &node->update;
	EntryList committed = {0};

	/* guard G8: the log has finished with these entries */
	Assert(update->commit_index < node->unsaved);
	for (; node->first <= update->commit_index; node->first++)
	{
		RaftEntry *entry = *entry_at(node, node->first);

		node_count(node, entry, -1);
		node_proposals_note_committed(node, entry);
		node->committed_term = entry->log.term;
		entry_list_append(&committed, entry);
	}
	update->committed = committed.first;
	update->last_committed = committed.last;
}

/* Clients of the other members wait for these entries, too. */
static void
announce_commit(RaftNode *node)
{
	for (uint32_t i = 0; i < engine_nmembers(node->engine); i++)
	{
		uint64_t id = engine_member_id(node->engine, i);

		if (id != node->id)
			node_add_message(node, MESSAGE_COMMIT, id)->commit.index =
				node->update.commit_index;
	}
}

/* ---- the update of this step ---- */

void
node_take_messages(RaftNode *node, const EngineUpdate *u)
{
	for (uint32_t i = 0; i < u->nmessages; i++)
		*node_add_message(node, u->messages[i].kind, u->messages[i].to) =
			u->messages[i];
}

/*
 * Add a message to this step's update.  The pointer is valid until the next
 * message is added.
 */
EngineMessage *
node_add_message(RaftNode *node, EngineMessageKind kind, uint64_t to)
{
	uint32_t n = node->update.nmessages++;

	array_reserve(NULL, node->messages, node->cap_messages, n + 1);
	node->messages[n] = (EngineMessage) {
		.kind = kind,
		.from = node->id,
		.to = to,
		.term = node->update.term,
	};
	return &node->messages[n];
}

void
node_add_response(RaftNode *node, const RaftWaiter *waiter, NodeOutcome outcome)
{
	uint32_t n = node->update.nresponses++;

	array_reserve(NULL, node->responses, node->cap_responses, n + 1);
	node->responses[n] = (NodeResponse) {.waiter = *waiter, .outcome = outcome};
}

void
node_count(RaftNode *node, const RaftEntry *entry, int sign)
{
	Assert(sign == 1 || (sign == -1 && node->held.entries > 0));
	node->held.entries += (uint64_t) sign;
	node->held.bytes += (uint64_t) sign * raft_entry_bytes(entry);
	node->held.steps += (uint64_t) sign * entry->steps;
}

/* ---- entries that are not committed yet ---- */

/* Put the next entry into the circular array, which grows if it is full. */
static void
add_entry(RaftNode *node, RaftEntry *entry)
{
	uint64_t n = node->next - node->first;

	Assert(entry->log.index == node->next);
	if (n == node->cap_entries)
	{
		uint32_t cap = n == 0 ? 1024 : node->cap_entries * 2;
		RaftEntry **grown = xmalloc(cap * sizeof(*grown));

		for (uint64_t i = node->first; i < node->next; i++)
			grown[i & (cap - 1)] = *entry_at(node, i);
		free(node->entries);
		node->entries = grown;
		node->cap_entries = cap;
	}
	*entry_at(node, node->next) = entry;
	node->next++;
}

/* The entries from index on give way to those of another leader. */
static void
replace_from(RaftNode *node, uint64_t index)
{
	while (node->next > index)
	{
		RaftEntry *entry = *entry_at(node, --node->next);

		node_count(node, entry, -1);
		node_proposals_note_replaced(node, entry);
		entry->next = node->replaced;
		node->replaced = entry;
	}
	if (node->unsaved > index)
		node->unsaved = index;
}

/*
 * Release replaced entries; the log has finished with those up to this serial.
 */
static void
free_replaced(RaftNode *node, uint64_t serial)
{
	RaftEntry **link = &node->replaced;

	while (*link != NULL)
	{
		RaftEntry *entry = *link;

		if (entry->serial <= serial)
		{
			*link = entry->next;
			free(entry);
		}
		else
			link = &entry->next;
	}
}

/* The entry's slot in the circular array. */
static RaftEntry **
entry_at(const RaftNode *node, uint64_t index)
{
	Assert(node->cap_entries > 0);
	return &node->entries[index & (node->cap_entries - 1)];
}

/* ---- accessors, and outgoing messages ---- */

uint64_t
node_deadline_ms(const RaftNode *node)
{
	uint64_t deadline_ms = engine_deadline_ms(node->engine);

	if (deadline_ms > node_proposals_deadline_ms(node))
		deadline_ms = node_proposals_deadline_ms(node);
	if (deadline_ms > node_reads_deadline_ms(node))
		deadline_ms = node_reads_deadline_ms(node);
	return deadline_ms;
}

const RaftEngine *
node_engine(const RaftNode *node)
{
	return node->engine;
}

const RaftEntry *
node_uncommitted(const RaftNode *node, uint64_t index)
{
	return index >= node->first && index < node->next ? *entry_at(node, index) :
														NULL;
}

/*
 * Move up to max entries from the front of *rest to *piece.  Returns false if
 * the message is outdated.
 */
bool
node_cut_append(const RaftNode *node, uint32_t max, EngineMessage *rest,
				EngineMessage *piece)
{
	uint32_t n = rest->append.nentries < max ? rest->append.nentries : max;

	Assert(rest->kind == MESSAGE_APPEND);
	if (!engine_append_is_current(node->engine, rest))
		return false;
	*piece = *rest;
	piece->append.nentries = n;
	rest->append.nentries -= n;
	if (rest->append.nentries > 0)
	{
		rest->append.prev_index += n;
		rest->append.prev_term =
			engine_entry_term(node->engine, rest->append.prev_index);
	}
	return true;
}
