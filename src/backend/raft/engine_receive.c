/*
 * engine_receive.c
 *    Messages from and to other members: checked, guarded, stepped.
 *
 * Each message is checked before the library sees it.  The library only
 * asserts, and Debian's is built without assertions.  Peers are authenticated
 * as members, but may have bugs.  A message that no correct member sends is
 * refused as a whole; one that would change a committed entry is also logged as
 * an error.
 *
 * Each function that steps the library says who owns the memory it passes.
 * (This holds for 0.22.1; later versions differ.) The data of entries stays the
 * caller's: the library reads that of configurations only, and only during the
 * step.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "utils/elog.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "engine_internal.h"
#include "read_round.h"

/* the values that the library itself sends in these fields */
#define VOTE_VERSION 2
#define RESULT_VERSION 2
#define FEATURE_CAPACITY 1

static bool is_sane(const RaftEngine *engine, const EngineMessage *m);
static bool is_sane_append(const RaftEngine *engine, const EngineMessage *m);
static bool fits_committed(const RaftEngine *engine, const EngineMessage *m,
						   uint64_t index, uint64_t term);
static bool is_sane_entry(const EngineMessage *m, uint32_t i);
static bool is_configuration(Bytes encoded);
static void receive(RaftEngine *engine, uint64_t now_ms,
					const EngineMessage *m);
static void receive_append(RaftEngine *engine, uint64_t now_ms,
						   EngineMessage m);
static void step_append(RaftEngine *engine, uint64_t now_ms,
						const EngineMessage *m);
static void receive_append_result(RaftEngine *engine, uint64_t now_ms,
								  EngineMessage m);
static void receive_commit(RaftEngine *engine, const EngineMessage *m);
static void receive_vote(RaftEngine *engine, uint64_t now_ms,
						 const EngineMessage *m);
static void forget_gone_leader(RaftEngine *engine, uint64_t now_ms);
static void forget_leader(RaftEngine *engine);
static void receive_vote_result(RaftEngine *engine, uint64_t now_ms,
								const EngineMessage *m);
static void receive_snapshot(RaftEngine *engine, uint64_t now_ms,
							 const EngineMessage *m);
static void receive_timeout_now(RaftEngine *engine, uint64_t now_ms,
								const EngineMessage *m);
static void step_message(RaftEngine *engine, uint64_t now_ms,
						 struct raft_message *message);
static EngineMessage *add_message(RaftEngine *engine, EngineMessageKind kind,
								  uint64_t to, uint64_t term);
static void take_message(RaftEngine *engine, const struct raft_message *m);
static void take_append_result(RaftEngine *engine, EngineMessage *out,
							   const struct raft_append_entries_result *r);
static void describe_snapshot(const RaftEngine *engine, EngineMessage *m);

/*
 * Handle a message from another member.  Returns false if no correct member
 * could have sent it.  Fills the update in either case.
 */
bool
engine_receive(RaftEngine *engine, uint64_t now_ms, const EngineMessage *m,
			   EngineUpdate *update)
{
	bool sane = is_sane(engine, m);

	engine_update_begin(engine);
	if (sane)
		receive(engine, now_ms, m);
	if (sane && m->term == raft_current_term(&engine->raft) &&
		(m->kind == MESSAGE_APPEND || m->kind == MESSAGE_SNAPSHOT))
	{
		engine->leader_term = m->term;
		engine->leader_heard_ms = now_ms;
		engine->failover.term = 0;
	}
	else if (engine->leader_term != raft_current_term(&engine->raft))
		forget_gone_leader(engine, now_ms);
	engine_update_end(engine, update);
	return sane;
}

/*
 * No stream comes from this member, and it could not be dialled.  Has no effect
 * unless it is the leader of this follower.
 */
void
engine_report_unreachable(RaftEngine *engine, uint64_t now_ms, uint64_t id,
						  EngineUpdate *update)
{
	Assert(id != 0);
	engine_update_begin(engine);
	if (engine->raft.state == RAFT_FOLLOWER &&
		engine->raft.follower_state.current_leader.id == id)
	{
		forget_leader(engine);
		engine_failover_begin(engine, now_ms, id);
	}
	engine_update_end(engine, update);
}

/* ---- can a correct member have sent it? ---- */

/*
 * Could a correct member have sent this message?  Other messages must not reach
 * libraft.
 */
static bool
is_sane(const RaftEngine *engine, const EngineMessage *m)
{
	if (m->from == 0 || m->from == engine->raft.id ||
		m->to != engine->raft.id || m->term == 0 || m->term == UINT64_MAX)
		return false;
	switch (m->kind)
	{
		case MESSAGE_APPEND:
			return is_sane_append(engine, m);
		case MESSAGE_APPEND_RESULT:
			return m->append_result.last_index < UINT64_MAX;
		case MESSAGE_VOTE:
			return (m->vote.last_index == 0) == (m->vote.last_term == 0) &&
				   m->vote.last_term <= m->term;
		case MESSAGE_VOTE_RESULT:
			/* a pre-vote asks for the next term, a vote for the current one */
			return !m->vote_result.is_granted ||
				   m->term <= raft_current_term(&engine->raft) + 1;
		case MESSAGE_SNAPSHOT:
			if (engine->raft.state == RAFT_LEADER &&
				m->term == raft_current_term(&engine->raft))
				return false;
			return m->snapshot.index > 0 && m->snapshot.index < UINT64_MAX &&
				   m->snapshot.term > 0 && m->snapshot.term <= m->term &&
				   m->snapshot.configuration_index > 0 &&
				   m->snapshot.configuration_index <= m->snapshot.index &&
				   is_configuration(m->snapshot.configuration);
		case MESSAGE_FORWARD:
			return m->forward.oldest_seq <= m->forward.first_seq &&
				   m->forward.first_seq < UINT64_MAX - m->forward.ncommands;
		case MESSAGE_TIMEOUT_NOW:
		case MESSAGE_READ:
		case MESSAGE_READ_RESULT:
		case MESSAGE_COMMIT:
		case MESSAGE_READ_INDEX:
		case MESSAGE_READ_INDEX_RESULT:
			return true;
	}
	return false;
}

/*
 * Are the entries well formed, and consistent with the committed part of this
 * member's log?
 */
static bool
is_sane_append(const RaftEngine *engine, const EngineMessage *m)
{
	uint64_t prev = m->append.prev_index;
	uint32_t n = m->append.nentries;

	Assert(m->kind == MESSAGE_APPEND);
	/* a term has one leader, and that is this member */
	if (engine->raft.state == RAFT_LEADER &&
		m->term == raft_current_term(&engine->raft))
		return false;
	/* index 1 is the cluster's initial state and never an entry of a log */
	if ((prev == 0) != (m->append.prev_term == 0) || (prev == 0 && n > 0) ||
		m->append.prev_term > m->term || prev > UINT64_MAX - 1 - n ||
		(n > 0 && m->append.entries == NULL) ||
		!fits_committed(engine, m, prev, m->append.prev_term))
		return false;
	for (uint32_t i = 0; i < n; i++)
	{
		if (!is_sane_entry(m, i) ||
			!fits_committed(engine, m, prev + 1 + i, m->append.entries[i].term))
			return false;
	}
	return true;
}

/*
 * False, with a line in the log, if the message would change a committed entry.
 */
static bool
fits_committed(const RaftEngine *engine, const EngineMessage *m, uint64_t index,
			   uint64_t term)
{
	uint64_t own = index == 0 ? 0 : engine_entry_term(engine, index);

	/* the library rejects an old leader's message, whatever entries it has */
	if (own == 0 || own == term || m->term < raft_current_term(&engine->raft) ||
		index > raft_commit_index(&engine->raft))
		return true;
	elog_error("member %" PRIx64 " claims that entry %" PRIu64
			   " has term %" PRIu64 ", but it is committed with term %" PRIu64,
			   m->from, index, term, own);
	return false;
}

/* Check the index, term and type of entry i of an append. */
static bool
is_sane_entry(const EngineMessage *m, uint32_t i)
{
	const LogEntry *entry = &m->append.entries[i];
	uint64_t before =
		i == 0 ? m->append.prev_term : m->append.entries[i - 1].term;

	Assert(i < m->append.nentries);
	if (entry->index != m->append.prev_index + 1 + i || entry->term < before ||
		entry->term > m->term)
		return false;
	if (entry->type == ENTRY_CONFIGURATION)
		return is_configuration(entry->data);
	if (entry->type == ENTRY_BARRIER)
		return entry->data.len == 0;
	return entry->type == ENTRY_COMMAND;
}

static bool
is_configuration(Bytes encoded)
{
	EngineMember members[ENGINE_MAX_MEMBERS];

	return engine_configuration_decode(encoded, members, ENGINE_MAX_MEMBERS) >
		   0;
}

/* ---- messages from other members ---- */

/* Call the handler for a message that is_sane() has accepted. */
static void
receive(RaftEngine *engine, uint64_t now_ms, const EngineMessage *m)
{
	EngineMessage reply;

	switch (m->kind)
	{
		case MESSAGE_APPEND:
			receive_append(engine, now_ms, *m);
			break;
		case MESSAGE_APPEND_RESULT:
			receive_append_result(engine, now_ms, *m);
			break;
		case MESSAGE_VOTE:
			receive_vote(engine, now_ms, m);
			break;
		case MESSAGE_VOTE_RESULT:
			receive_vote_result(engine, now_ms, m);
			break;
		case MESSAGE_SNAPSHOT:
			receive_snapshot(engine, now_ms, m);
			break;
		case MESSAGE_TIMEOUT_NOW:
			receive_timeout_now(engine, now_ms, m);
			break;
		case MESSAGE_READ:
			if (read_round_reply(m, engine->raft.id,
								 raft_current_term(&engine->raft), &reply))
				*add_message(engine, reply.kind, reply.to, reply.term) = reply;
			break;
		case MESSAGE_COMMIT:
			receive_commit(engine, m);
			break;
		case MESSAGE_READ_RESULT:
		case MESSAGE_FORWARD:
		case MESSAGE_READ_INDEX:
		case MESSAGE_READ_INDEX_RESULT:
			/* these are for the node */
			break;
	}
}

/*
 * Step an append in pieces; see guard1_piece().  The rejection of one piece
 * also covers the later ones.
 */
static void
receive_append(RaftEngine *engine, uint64_t now_ms, EngineMessage m)
{
	uint32_t done = 0;

	Assert(m.kind == MESSAGE_APPEND);
	guard3_trim(engine, &m);
	engine->append_term = m.term;
	engine->was_rejected = false;
	do
	{
		EngineMessage piece = m;

		if (done > 0)
		{
			piece.append.prev_index = m.append.entries[done - 1].index;
			piece.append.prev_term = m.append.entries[done - 1].term;
		}
		if (m.append.nentries > 0)
		{
			piece.append.entries = m.append.entries + done;
			piece.append.nentries = guard1_piece(&m, done);
		}
		engine->append_prev_term = piece.append.prev_term;
		step_append(engine, now_ms, &piece);
		done += piece.append.nentries;
	} while (done < m.append.nentries && !engine->was_rejected);
	engine->append_term = engine->append_prev_term = 0;
}

/*
 * Memory: the array of entries stays ours.  The library frees the batch, or
 * gives it back with the entries of its update, and then take_entries() frees
 * it.  The batch would hold the entries' data, but that is the caller's, so it
 * is one unused byte.
 */
static void
step_append(RaftEngine *engine, uint64_t now_ms, const EngineMessage *m)
{
	uint32_t n = m->append.nentries;
	struct raft_entry *entries = NULL;
	void *batch = NULL;
	struct raft_message message = {
		.type = RAFT_APPEND_ENTRIES,
		.server_id = m->from,
		.append_entries =
			{
				.term = m->term,
				.prev_log_index = m->append.prev_index,
				.prev_log_term = m->append.prev_term,
				.leader_commit = m->append.commit_index,
				.n_entries = n,
			},
	};

	Assert(n == 0 || m->append.entries != NULL);
	if (n > 0)
	{
		entries = xcalloc(n, sizeof(*entries));
		batch = raft_malloc(1);
		if (batch == NULL)
			engine_panic("message", RAFT_NOMEM);
	}
	for (uint32_t i = 0; i < n; i++)
	{
		const LogEntry *from = &m->append.entries[i];

		entries[i].term = from->term;
		entries[i].type = (enum raft_entry_type) from->type;
		entries[i].buf.base = (void *) from->data.data;
		entries[i].buf.len = from->data.len;
		entries[i].batch = batch;
	}
	message.append_entries.entries = entries;
	step_message(engine, now_ms, &message);
	free(entries);
}

/*
 * Pass a follower's reply through the guards to libraft.  If that follower may
 * now take over, tell it to start an election.
 */
static void
receive_append_result(RaftEngine *engine, uint64_t now_ms, EngineMessage m)
{
	struct raft_message message = {
		.type = RAFT_APPEND_ENTRIES_RESULT,
		.server_id = m.from,
	};

	Assert(m.kind == MESSAGE_APPEND_RESULT);
	if (engine->raft.state == RAFT_LEADER)
	{
		if (guard2_is_stale(engine, &m))
			return;
		guard4_take_hint(engine, &m);
	}
	message.append_entries_result = (struct raft_append_entries_result) {
		.version = RESULT_VERSION,
		.term = m.term,
		.rejected = m.append_result.rejected,
		.last_log_index = m.append_result.last_index,
		.features = FEATURE_CAPACITY,
	};
	step_message(engine, now_ms, &message);
	if (guard13_may_take_over(engine, m.from))
	{
		uint64_t term = raft_current_term(&engine->raft);
		EngineMessage *out =
			add_message(engine, MESSAGE_TIMEOUT_NOW, m.from, term);

		out->timeout_now.last_index = engine->last_index;
		out->timeout_now.last_term = term;
	}
}

/*
 * The library tells followers of a commit with the next entries or heartbeat
 * only, so the node has a message of its own.  If this log has the committed
 * entry, it also has all entries before it (Raft paper, section 5.3).
 */
static void
receive_commit(RaftEngine *engine, const EngineMessage *m)
{
	if (engine->raft.state == RAFT_FOLLOWER && !engine->is_installing &&
		m->commit.index > engine->raft.commit_index &&
		engine_entry_term(engine, m->commit.index) == m->term)
		engine->raft.commit_index = m->commit.index;
}

/*
 * G5: for this step the library gets a configuration in which this member is a
 * voter.  While it decides on a vote, it looks up nothing else there.
 */
static void
receive_vote(RaftEngine *engine, uint64_t now_ms, const EngineMessage *m)
{
	struct raft_server self = {engine->raft.id, engine->raft.address,
							   RAFT_VOTER};
	struct raft_configuration voting = {&self, 1};
	struct raft_configuration own = engine->raft.configuration;
	bool acts_as_voter =
		engine->raft.state == RAFT_FOLLOWER && guard5_is_voter(m);
	struct raft_message message = {
		.type = RAFT_REQUEST_VOTE,
		.server_id = m->from,
		.request_vote =
			{
				.version = VOTE_VERSION,
				.term = m->term,
				.candidate_id = m->from,
				.last_log_index = m->vote.last_index,
				.last_log_term = m->vote.last_term,
				.disrupt_leader = m->vote.disrupt_leader,
				.pre_vote = m->vote.is_pre_vote,
			},
	};

	forget_gone_leader(engine, now_ms);
	if (acts_as_voter)
		engine->raft.configuration = voting;
	step_message(engine, now_ms, &message);
	if (acts_as_voter)
		engine->raft.configuration = own;
}

static void
forget_gone_leader(RaftEngine *engine, uint64_t now_ms)
{
	if (guard14_leader_is_gone(engine, now_ms))
		forget_leader(engine);
}

/* The follower is then as one that has just started, and grants votes. */
static void
forget_leader(RaftEngine *engine)
{
	Assert(engine->raft.state == RAFT_FOLLOWER);
	raft_free(engine->raft.follower_state.current_leader.address);
	engine->raft.follower_state.current_leader.address = NULL;
	engine->raft.follower_state.current_leader.id = 0;
}

/* Pass a vote to libraft, unless it comes too late (guard 7). */
static void
receive_vote_result(RaftEngine *engine, uint64_t now_ms, const EngineMessage *m)
{
	struct raft_message message = {
		.type = RAFT_REQUEST_VOTE_RESULT,
		.server_id = m->from,
		.request_vote_result =
			{
				.version = RESULT_VERSION,
				.term = m->term,
				.vote_granted = m->vote_result.is_granted,
				.pre_vote = m->vote_result.is_pre_vote,
				.features = FEATURE_CAPACITY,
			},
	};

	Assert(m->kind == MESSAGE_VOTE_RESULT);
	if (!guard7_is_late(engine))
		step_message(engine, now_ms, &message);
}

/*
 * Memory: the library takes the decoded configuration.  If it does not want the
 * snapshot it frees the configuration, otherwise it returns it with its update.
 * But while another snapshot is being installed it does neither, and we free
 * it.
 */
static void
receive_snapshot(RaftEngine *engine, uint64_t now_ms, const EngineMessage *m)
{
	bool is_forgotten =
		engine->is_installing && m->term >= raft_current_term(&engine->raft);
	struct raft_configuration *c;
	struct raft_message message = {
		.type = RAFT_INSTALL_SNAPSHOT,
		.server_id = m->from,
		.install_snapshot =
			{
				.term = m->term,
				.last_index = m->snapshot.index,
				.last_term = m->snapshot.term,
				.conf_index = m->snapshot.configuration_index,
			},
	};

	if (guard11_is_old(engine, m))
		return;
	c = &message.install_snapshot.conf;
	engine_configuration_to_raft(m->snapshot.configuration, c);
	if (!is_forgotten)
		engine->install = (EngineInstall) {
			.from = m->from,
			.index = m->snapshot.index,
			.term = m->snapshot.term,
			.configuration_index = m->snapshot.configuration_index,
			.configuration = m->snapshot.configuration,
		};
	step_message(engine, now_ms, &message);
	if (is_forgotten)
		raft_configuration_close(c);
}

/* Pass on the leader's request that this member start an election at once. */
static void
receive_timeout_now(RaftEngine *engine, uint64_t now_ms, const EngineMessage *m)
{
	struct raft_message message = {
		.type = RAFT_TIMEOUT_NOW,
		.server_id = m->from,
		.timeout_now =
			{
				.term = m->term,
				.last_log_index = m->timeout_now.last_index,
				.last_log_term = m->timeout_now.last_term,
			},
	};

	Assert(m->kind == MESSAGE_TIMEOUT_NOW);
	step_message(engine, now_ms, &message);
}

static void
step_message(RaftEngine *engine, uint64_t now_ms, struct raft_message *message)
{
	struct raft_event event = {.type = RAFT_RECEIVE};

	/* the library copies the address but does not use it, and we use ids */
	message->server_address = "";
	event.receive.message = message;
	engine_step(engine, now_ms, &event);
}

/* ---- messages to other members ---- */

/*
 * May this append still be sent?  This member must lead the same term and still
 * have the entries.
 */
bool
engine_append_is_current(const RaftEngine *engine, const EngineMessage *m)
{
	uint64_t prev = m->append.prev_index;

	Assert(m->kind == MESSAGE_APPEND);
	return engine->raft.state == RAFT_LEADER &&
		   m->term == raft_current_term(&engine->raft) &&
		   (m->append.nentries == 0 ||
			(prev + 1 >= engine->first_index &&
			 prev + m->append.nentries <= engine->last_index &&
			 engine_entry_term(engine, prev) == m->append.prev_term));
}

/*
 * Ask all voters to confirm this leader, for a linearizable read.  Returns
 * false unless this member leads and has committed an entry of its term.
 */
bool
engine_read_begin(RaftEngine *engine, ReadRound *round, EngineUpdate *update)
{
	const struct raft_configuration *c = &engine->raft.configuration;
	uint64_t term = raft_current_term(&engine->raft);
	bool may_read = engine->raft.state == RAFT_LEADER &&
					engine_has_committed_in_term(engine);

	engine_update_begin(engine);
	if (may_read)
	{
		read_round_begin(round, term, ++engine->read_seq,
						 raft_commit_index(&engine->raft));
		for (unsigned i = 0; i < c->n; i++)
		{
			if (c->servers[i].role == RAFT_VOTER &&
				c->servers[i].id != engine->raft.id)
				add_message(engine, MESSAGE_READ, c->servers[i].id, term)
					->read.seq = round->seq;
		}
	}
	engine_update_end(engine, update);
	return may_read;
}

/*
 * Has a majority confirmed the round, and does this member still lead that
 * term?
 */
bool
engine_read_is_done(const RaftEngine *engine, const ReadRound *round)
{
	EngineMember members[ENGINE_MAX_MEMBERS];
	uint32_t n;

	if (engine->raft.state != RAFT_LEADER ||
		raft_current_term(&engine->raft) != round->term)
		return false;
	n = engine_members(engine, members, ENGINE_MAX_MEMBERS);
	return !guard0_needs_round() ||
		   read_round_is_done(round, engine->raft.id, members, n);
}

/*
 * A follower's request counts as its reply to a round, because the follower was
 * in this term after its reads had begun.
 */
uint64_t
engine_read_without_round(const RaftEngine *engine,
						  const EngineMessage *request)
{
	ReadRound round = {
		.term = request->term,
		.nreplies = 1,
		.replies = {request->from},
	};

	Assert(request->kind == MESSAGE_READ_INDEX);
	return engine_has_committed_in_term(engine) &&
				   engine_read_is_done(engine, &round) ?
			   raft_commit_index(&engine->raft) :
			   0;
}

void
engine_take_messages(RaftEngine *engine, const struct raft_update *u)
{
	for (unsigned i = 0; i < u->messages.n; i++)
		take_message(engine, &u->messages.batch[i]);
}

/* Returns the new message, which is valid until the next one is added. */
static EngineMessage *
add_message(RaftEngine *engine, EngineMessageKind kind, uint64_t to,
			uint64_t term)
{
	EngineMessage *m;

	array_reserve(NULL, engine->messages, engine->cap_messages,
				  engine->nmessages + 1);
	m = &engine->messages[engine->nmessages++];
	*m = (EngineMessage) {
		.kind = kind, .from = engine->raft.id, .to = to, .term = term};
	return m;
}

/* Copies field by field, because the library leaves some uninitialised. */
static void
take_message(RaftEngine *engine, const struct raft_message *m)
{
	const struct raft_append_entries *append = &m->append_entries;
	const struct raft_request_vote *vote = &m->request_vote;
	const struct raft_request_vote_result *vote_result =
		&m->request_vote_result;
	EngineMessage *out;

	switch (m->type)
	{
		case RAFT_APPEND_ENTRIES:
			out =
				add_message(engine, MESSAGE_APPEND, m->server_id, append->term);
			out->append.prev_index = append->prev_log_index;
			out->append.prev_term = append->prev_log_term;
			out->append.commit_index = append->leader_commit;
			out->append.nentries = append->n_entries;
			break;
		case RAFT_APPEND_ENTRIES_RESULT:
			out = add_message(engine, MESSAGE_APPEND_RESULT, m->server_id,
							  m->append_entries_result.term);
			take_append_result(engine, out, &m->append_entries_result);
			break;
		case RAFT_REQUEST_VOTE:
			out = add_message(engine, MESSAGE_VOTE, m->server_id, vote->term);
			out->vote.last_index = vote->last_log_index;
			out->vote.last_term = vote->last_log_term;
			out->vote.disrupt_leader = vote->disrupt_leader;
			out->vote.is_pre_vote = vote->pre_vote;
			out->vote.is_voter = engine_is_voter(engine, m->server_id);
			break;
		case RAFT_REQUEST_VOTE_RESULT:
			out = add_message(engine, MESSAGE_VOTE_RESULT, m->server_id,
							  guard10_term(engine, vote_result->term,
										   vote_result->vote_granted));
			out->vote_result.is_granted = vote_result->vote_granted;
			out->vote_result.is_pre_vote = vote_result->pre_vote;
			break;
		case RAFT_INSTALL_SNAPSHOT:
			out = add_message(engine, MESSAGE_SNAPSHOT, m->server_id,
							  m->install_snapshot.term);
			describe_snapshot(engine, out);
			break;
		case RAFT_TIMEOUT_NOW:
			out = add_message(engine, MESSAGE_TIMEOUT_NOW, m->server_id,
							  m->timeout_now.term);
			out->timeout_now.last_index = m->timeout_now.last_log_index;
			out->timeout_now.last_term = m->timeout_now.last_log_term;
			break;
	}
}

/*
 * The library does not set last_log_index in its reply to a leader of an old
 * term.  The same member may lead the present term as well, and then it uses
 * the index.  So the reply names the entry before the rejected one: the leader
 * goes back by one.
 */
static void
take_append_result(RaftEngine *engine, EngineMessage *out,
				   const struct raft_append_entries_result *r)
{
	bool is_old = engine->append_term != 0 && engine->append_term < r->term;

	Assert(out->kind == MESSAGE_APPEND_RESULT);
	out->append_result.rejected = r->rejected;
	out->append_result.last_index = !is_old			? r->last_log_index :
									r->rejected > 0 ? r->rejected - 1 :
													  0;
	if (!is_old && engine->append_term != 0)
	{
		engine->was_rejected = r->rejected > 0;
		guard4_give_hint(engine, out);
	}
	if (is_old)
		engine->was_rejected = true;
}

/* Name the oldest snapshot that the entries in the log can follow. */
static void
describe_snapshot(const RaftEngine *engine, EngineMessage *m)
{
	const AppliedConfiguration *c =
		engine_configuration_at(engine, engine->base_index);

	Assert(m->kind == MESSAGE_SNAPSHOT && c != NULL);
	m->snapshot.index = engine->base_index;
	m->snapshot.term = engine->base_term;
	m->snapshot.configuration_index = c->index;
	m->snapshot.configuration = buf_bytes(&c->encoded);
}
