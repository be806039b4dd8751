/*
 * engine_libraft.c
 *    The engine behind raft/engine.h: libraft's raft_step().
 *
 * libraft serves as a pure function: an event goes in, an update comes out.
 * Its raft_io, its libuv backend and its own log are not used; the library
 * knows only index and term of each entry.
 *
 *  events, and who owns their memory                       this file
 *  messages from and to other members                      engine_receive.c
 *  what the library needs around it, G1 to G15             engine_guards.c
 *  an early election after the leader's death              engine_failover.c
 *  who is a member                                         engine_configuration.c
 *  index and term of the log                               engine_log.c
 *  messages as bytes                                       engine_message.c
 *
 * One call may take several steps, whose entries and messages are gathered into
 * one update, in order.
 *
 * A new term for a sole voter
 * ---------------------------
 * libraft makes a sole voter leader without a new term, at the start and after
 * the voter has lost leadership.  Two different entries could then carry the
 * same index and term:
 * one that a crash has lost, and one written after it.  A learner might hold
 * the first.  So the engine raises the term before, and the sole voter votes
 * for itself, as any candidate does.
 *
 * A barrier in each new term
 * --------------------------
 * A leader knows what earlier leaders have committed only when an entry of its
 * own term is committed.  The library adds such an entry if it has entries that
 * may not be committed yet; engine_step() adds it in the other cases.
 *
 * Out of memory inside raft_step() leaves the library half way through an
 * event.  That is a PANIC, not a FATAL: what the library believes to be in the
 * log is unknown, and the state on disk is valid.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "lib/buf.h"
#include "lib/errtext.h"
#include "utils/elog.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "engine_internal.h"

/* these numbers are on disk, and the library must mean the same by them */
static_assert((int) RAFT_COMMAND == ENTRY_COMMAND &&
				  (int) RAFT_BARRIER == ENTRY_BARRIER &&
				  (int) RAFT_CHANGE == ENTRY_CONFIGURATION,
			  "libraft numbers its entries differently");

/* With the library's default of 32, throughput under load is a quarter. */
#define MAX_INFLIGHT_ENTRIES (1u << 20)
/*
 * The library offers a snapshot again after so many election timeouts, because
 * the first offer may have been lost.  A member that is fetching a snapshot
 * ignores further offers.
 */
#define INSTALL_SNAPSHOT_TIMEOUTS 2

static void set_up(RaftEngine *engine, const EngineStart *start);
static bool check_start(const EngineStart *start, char *error,
						size_t error_size);
static bool configuration_fits(const EngineStart *start, const LogEntry *entry);
static bool leads_alone(const EngineStart *start);
static void step_start(RaftEngine *engine, const EngineStart *start,
					   uint64_t now_ms);
static void take_own_term(RaftEngine *engine, uint64_t now_ms);
static uint64_t furthest_voter(const RaftEngine *engine);
static void step(RaftEngine *engine, uint64_t now_ms, struct raft_event *event);
static void move_base(RaftEngine *engine, uint64_t now_ms);
static void take_entries(RaftEngine *engine, const struct raft_update *u);
static void take_entry(RaftEngine *engine, uint64_t index,
					   const struct raft_entry *from);
static void take_install(RaftEngine *engine, const struct raft_update *u);
static void fill_metadata(const RaftEngine *engine,
						  struct raft_snapshot_metadata *md, uint64_t index,
						  uint64_t term);
static void engine_step_base(RaftEngine *engine, uint64_t now_ms,
							 uint64_t index, uint32_t keep);

/* ---- start and end ---- */

/*
 * Start an engine from the state on disk, and fill its first update.  Returns
 * NULL with a text in `error` if that state is inconsistent.
 */
RaftEngine *
engine_create(const EngineStart *start, uint64_t now_ms, EngineUpdate *update,
			  char *error, size_t error_size)
{
	EngineStart adjusted = *start;
	RaftEngine *engine;

	Assert(start->id != 0 && start->election_timeout_ms > 0);
	if (!check_start(start, error, error_size))
		return NULL;
	if (leads_alone(start))
	{
		adjusted.term++;
		adjusted.voted_for = start->id;
	}
	engine = xcalloc(1, sizeof(*engine));
	set_up(engine, start);
	engine_update_begin(engine);
	step_start(engine, &adjusted, now_ms);
	engine_update_end(engine, update);
	return engine;
}

/* Initialize libraft, and the engine's own record of term, vote and log. */
static void
set_up(RaftEngine *engine, const EngineStart *start)
{
	int rc = raft_init(&engine->raft, NULL, NULL, start->id, start->address);

	if (rc != 0)
		engine_panic("start", rc);
	/* with a tracer the library formats a line for each event */
	engine->raft.tracer = NULL;
	raft_seed(&engine->raft, start->seed);
	raft_set_election_timeout(&engine->raft, start->election_timeout_ms);
	raft_set_heartbeat_timeout(&engine->raft, start->heartbeat_ms);
	raft_set_install_snapshot_timeout(
		&engine->raft, INSTALL_SNAPSHOT_TIMEOUTS * start->election_timeout_ms);
	raft_set_pre_vote(&engine->raft, true);
	raft_set_max_inflight_entries(&engine->raft, MAX_INFLIGHT_ENTRIES);

	buf_init(&engine->proposed, NULL);
	engine->last_term = start->term;
	engine->last_vote = start->voted_for;
	engine->first_index = start->first_index;
	engine->last_index = start->first_index - 1;
	engine->base_index = start->applied_index;
	engine->base_term = start->applied_term;
	engine_note_configuration(engine, start->configuration_index,
							  start->configuration);
}

void
engine_destroy(RaftEngine *engine)
{
	if (engine == NULL)
		return;
	raft_close(&engine->raft, NULL);
	for (uint32_t i = 0; i < engine->nconfigurations; i++)
		buf_free(&engine->configurations[i].encoded);
	free(engine->configurations);
	buf_free(&engine->proposed);
	free(engine->runs);
	free(engine->entries);
	free(engine->messages);
	free(engine);
}

/*
 * Do log, vote and tables fit together?  The library only asserts that, so what
 * comes from disk is checked here.
 */
static bool
check_start(const EngineStart *start, char *error, size_t error_size)
{
	EngineMember members[ENGINE_MAX_MEMBERS];
	uint64_t term = 0;

	if (start->applied_index == 0 || start->applied_term == 0 ||
		engine_configuration_decode(start->configuration, members,
									ENGINE_MAX_MEMBERS) == 0)
		return errtext_fail(
			error, error_size,
			"the tables hold no cluster configuration: the data directory was not initialized");
	if (start->first_index == 0 ||
		start->first_index > start->applied_index + 1 ||
		start->first_index + start->nentries <= start->applied_index)
		return errtext_fail(
			error, error_size,
			"the log (first index %" PRIu64 ", %u "
			"entries) does not reach the tables' index %" PRIu64,
			start->first_index, start->nentries, start->applied_index);
	for (uint32_t i = 0; i < start->nentries; i++)
	{
		const LogEntry *entry = &start->entries[i];

		if (entry->index != start->first_index + i || entry->term < term ||
			entry->term == 0 ||
			(entry->index == start->applied_index &&
			 entry->term != start->applied_term) ||
			(entry->type == ENTRY_CONFIGURATION &&
			 !configuration_fits(start, entry)))
			return errtext_fail(error, error_size,
								"the log's entry at index %" PRIu64
								" (term %" PRIu64
								") is inconsistent with the preceding entries",
								entry->index, entry->term);
		term = entry->term;
	}
	if (start->term < term || start->term < start->applied_term)
		return errtext_fail(error, error_size,
							"the vote file has term %" PRIu64
							", but the log holds entries of term %" PRIu64
							": it is older than the log",
							start->term,
							term > start->applied_term ? term :
														 start->applied_term);
	return true;
}

/*
 * Can this configuration entry of the log be decoded?  Those that the tables
 * hold already are given without data.
 */
static bool
configuration_fits(const EngineStart *start, const LogEntry *entry)
{
	EngineMember members[ENGINE_MAX_MEMBERS];

	if (entry->index <= start->applied_index)
		return entry->index <= start->configuration_index;
	return engine_configuration_decode(entry->data, members,
									   ENGINE_MAX_MEMBERS) > 0;
}

/* Is this member the only voter, according to the newest configuration? */
static bool
leads_alone(const EngineStart *start)
{
	EngineMember members[ENGINE_MAX_MEMBERS];
	Bytes configuration = start->configuration;
	uint32_t n;

	for (uint32_t i = 0; i < start->nentries; i++)
	{
		const LogEntry *entry = &start->entries[i];

		if (entry->index > start->applied_index &&
			entry->type == ENTRY_CONFIGURATION)
			configuration = entry->data;
	}
	n = engine_configuration_decode(configuration, members, ENGINE_MAX_MEMBERS);
	return engine_is_sole_voter(start->id, members, n);
}

/* Give the library term, vote, state and log as they are on disk. */
static void
step_start(RaftEngine *engine, const EngineStart *start, uint64_t now_ms)
{
	struct raft_event event = {.type = RAFT_START};
	struct raft_snapshot_metadata md;
	struct raft_entry *entries = NULL;

	if (start->nentries > 0)
		entries = xcalloc(start->nentries, sizeof(*entries));
	for (uint32_t i = 0; i < start->nentries; i++)
	{
		entries[i].term = start->entries[i].term;
		entries[i].type = (enum raft_entry_type) start->entries[i].type;
		entries[i].buf.base = (void *) start->entries[i].data.data;
		entries[i].buf.len = start->entries[i].data.len;
		engine_log_note(engine, start->entries[i].index,
						start->entries[i].term);
	}
	engine->persisted = engine->last_index;

	fill_metadata(engine, &md, start->applied_index, start->applied_term);
	event.start.metadata = &md;
	event.start.term = start->term;
	event.start.voted_for = start->voted_for;
	event.start.start_index = start->first_index;
	event.start.entries = entries;
	event.start.n_entries = start->nentries;
	engine_step(engine, now_ms, &event);
	/*
	 * After a success the array is still ours, and the library does not need it
	 */
	free(entries);
}

/* ---- events ---- */

/* Tell libraft that its timer has expired. */
void
engine_tick(RaftEngine *engine, uint64_t now_ms, EngineUpdate *update)
{
	struct raft_event event = {.type = RAFT_TIMEOUT};
	uint64_t noted_ms = engine->raft.election_timer_start;
	uint64_t since_ms = guard12_contacts_since(engine, now_ms);

	engine_update_begin(engine);
	engine_failover_take_turn(engine, now_ms);
	take_own_term(engine, now_ms);
	if (since_ms != 0)
		engine->raft.election_timer_start = since_ms;
	engine_step(engine, now_ms, &event);
	if (since_ms != 0)
		engine->raft.election_timer_start = noted_ms;
	engine_update_end(engine, update);
}

/*
 * If the library is about to make a sole voter leader, begin a new term before;
 * see the head of this file.
 */
static void
take_own_term(RaftEngine *engine, uint64_t now_ms)
{
	EngineMember members[ENGINE_MAX_MEMBERS];
	uint32_t n;

	if (engine->raft.state != RAFT_FOLLOWER || engine->is_installing ||
		now_ms < raft_timeout(&engine->raft) ||
		engine->persisted < engine->last_index)
		return;
	n = engine_members(engine, members, ENGINE_MAX_MEMBERS);
	if (engine_is_sole_voter(engine->raft.id, members, n))
	{
		engine->raft.current_term++;
		engine->raft.voted_for = engine->raft.id;
	}
}

uint64_t
engine_deadline_ms(const RaftEngine *engine)
{
	uint64_t timeout_ms = raft_timeout(&engine->raft);
	uint64_t turn_ms = engine_failover_deadline_ms(engine);

	return turn_ms < timeout_ms ? turn_ms : timeout_ms;
}

/*
 * Append commands to the leader's log.  Returns false, with an empty update, if
 * this member may not do so now.
 */
bool
engine_submit(RaftEngine *engine, uint64_t now_ms, const Bytes *commands,
			  uint32_t n, EngineUpdate *update)
{
	if (n == 0 || !engine_may_submit(engine))
	{
		*update = (EngineUpdate) {0};
		return false;
	}
	engine_update_begin(engine);
	engine_step_submit(engine, now_ms, RAFT_COMMAND, commands, n);
	engine_update_end(engine, update);
	return true;
}

bool
engine_may_submit(const RaftEngine *engine)
{
	return engine->raft.state == RAFT_LEADER &&
		   raft_transferee(&engine->raft) == 0;
}

/*
 * Report that the log is on disk up to this entry.  The report is ignored if
 * the entry has been replaced.
 */
void
engine_persisted(RaftEngine *engine, uint64_t now_ms, uint64_t index,
				 uint64_t term, EngineUpdate *update)
{
	struct raft_event event = {.type = RAFT_PERSISTED_ENTRIES};

	engine_update_begin(engine);
	if (guard8_is_in_log(engine, index, term))
	{
		engine->persisted = index;
		event.persisted_entries.index = index;
		engine_step(engine, now_ms, &event);
	}
	engine_update_end(engine, update);
}

/* Tell libraft that the configuration at this index has been applied. */
void
engine_configuration_applied(RaftEngine *engine, uint64_t now_ms,
							 uint64_t index, Bytes configuration,
							 EngineUpdate *update)
{
	struct raft_event event = {.type = RAFT_CONFIGURATION};

	engine_update_begin(engine);
	/* a newer snapshot may have been fetched while apply was at work */
	if (index > engine->base_index)
	{
		engine_note_configuration(engine, index, configuration);
		event.configuration.index = index;
		/* from here on the decoded configuration is the library's */
		engine_configuration_to_raft(configuration, &event.configuration.conf);
		engine_step(engine, now_ms, &event);
	}
	engine_update_end(engine, update);
}

/*
 * Report a checkpoint at this entry.  Of the entries up to it, the engine
 * remembers the last `keep`.
 */
void
engine_compacted(RaftEngine *engine, uint64_t now_ms, uint64_t index,
				 uint64_t term, uint32_t keep, EngineUpdate *update)
{
	engine_update_begin(engine);
	/* the library accepts a later entry only, and one that is in its log */
	if (!engine->is_installing && index > engine->base_index &&
		engine_entry_term(engine, index) == term)
	{
		engine_step_base(engine, now_ms, index, keep);
		engine_log_forget(engine, index > keep ? index - keep + 1 : 1);
	}
	engine_update_end(engine, update);
}

/*
 * Begin to hand leadership to a voter; a target of 0 means the most advanced
 * one.  Returns false if no transfer begins.
 */
bool
engine_transfer(RaftEngine *engine, uint64_t now_ms, uint64_t target,
				EngineUpdate *update)
{
	struct raft_event event = {.type = RAFT_TRANSFER};
	bool may_transfer = engine_may_submit(engine);

	if (may_transfer && target == 0)
		target = furthest_voter(engine);
	may_transfer = may_transfer && target != engine->raft.id &&
				   engine_is_voter(engine, target);
	engine_update_begin(engine);
	if (may_transfer)
	{
		event.transfer.server_id = target;
		engine_step(engine, now_ms, &event);
	}
	engine_update_end(engine, update);
	return may_transfer;
}

/* The other voter with the longest log; 0: there is none. */
static uint64_t
furthest_voter(const RaftEngine *engine)
{
	const struct raft_configuration *c = &engine->raft.configuration;
	uint64_t best = 0;

	for (unsigned i = 0; i < c->n; i++)
	{
		uint64_t id = c->servers[i].id;

		if (id == engine->raft.id || c->servers[i].role != RAFT_VOTER)
			continue;
		if (best == 0 ||
			engine_match_index(engine, id) > engine_match_index(engine, best))
			best = id;
	}
	return best;
}

uint64_t
engine_match_index(const RaftEngine *engine, uint64_t id)
{
	raft_index index = 0;

	/* an error means: this member does not lead, or there is no such member */
	if (raft_match_index(&engine->raft, id, &index) != 0)
		return 0;
	return index;
}

uint64_t
engine_stored_index(const RaftEngine *engine)
{
	return engine->persisted;
}

bool
engine_has_committed_in_term(const RaftEngine *engine)
{
	uint64_t commit = engine_committed(engine);

	return commit > 0 && engine_entry_term(engine, commit) ==
							 raft_current_term(&engine->raft);
}

/* ---- stepping ---- */

/* Forget what the last update pointed to. */
void
engine_update_begin(RaftEngine *engine)
{
	engine->nentries = 0;
	engine->nmessages = 0;
	engine->wants_install = false;
}

/* Fill *update with all that has been gathered since engine_update_begin(). */
void
engine_update_end(RaftEngine *engine, EngineUpdate *update)
{
	static const EngineRole roles[] = {
		[RAFT_UNAVAILABLE] = ENGINE_FOLLOWER,
		[RAFT_FOLLOWER] = ENGINE_FOLLOWER,
		[RAFT_CANDIDATE] = ENGINE_CANDIDATE,
		[RAFT_LEADER] = ENGINE_LEADER,
	};
	raft_id leader = 0;
	const char *address = NULL;

	raft_leader(&engine->raft, &leader, &address);
	*update = (EngineUpdate) {
		.term = raft_current_term(&engine->raft),
		.voted_for = raft_voted_for(&engine->raft),
		.entries = engine->nentries > 0 ? engine->entries : NULL,
		.nentries = engine->nentries,
		.commit_index = guard8_limit(engine, raft_commit_index(&engine->raft)),
		.role = roles[engine->raft.state],
		.leader_id = leader,
		.messages = engine->nmessages > 0 ? engine->messages : NULL,
		.nmessages = engine->nmessages,
		.install = engine->wants_install ? &engine->install : NULL,
	};
	update->vote_changed = update->term != engine->last_term ||
						   update->voted_for != engine->last_vote;
	engine->last_term = update->term;
	engine->last_vote = update->voted_for;
}

/* One event for the library; a new leader proposes a barrier at once. */
void
engine_step(RaftEngine *engine, uint64_t now_ms, struct raft_event *event)
{
	bool was_leader = engine->raft.state == RAFT_LEADER;

	step(engine, now_ms, event);
	if (was_leader || engine->raft.state != RAFT_LEADER)
		return;
	if (engine_entry_term(engine, engine->last_index) !=
		raft_current_term(&engine->raft))
		engine_step_submit(engine, now_ms, RAFT_BARRIER, &BYTES_EMPTY, 1);
}

/* Call the library, and gather what it wants. */
static void
step(RaftEngine *engine, uint64_t now_ms, struct raft_event *event)
{
	struct raft_update u;
	uint32_t nmessages = engine->nmessages;
	uint64_t term = raft_current_term(&engine->raft);
	int rc;

	memset(&u, 0, sizeof(u));
	event->time = now_ms;
	rc = raft_step(&engine->raft, event, &u);
	if (rc != 0)
		engine_panic("event", rc);
	/* setting the timeout again makes the library draw a new random one */
	if (guard15_needs_timeout(engine, term))
		raft_set_election_timeout(&engine->raft, engine->raft.election_timeout);
	if ((u.flags & (RAFT_UPDATE_ENTRIES)) != 0)
		take_entries(engine, &u);
	if ((u.flags & (RAFT_UPDATE_SNAPSHOT)) != 0)
		take_install(engine, &u);
	if ((u.flags & (RAFT_UPDATE_MESSAGES)) != 0)
		engine_take_messages(engine, &u);
	if (engine->nmessages > nmessages)
		move_base(engine, now_ms);
}

/*
 * G9: move the library's durable state if a member needs one; see
 * guard9_base().
 */
static void
move_base(RaftEngine *engine, uint64_t now_ms)
{
	uint64_t index = 0;

	for (uint32_t i = 0; i < engine->nmessages; i++)
	{
		const EngineMessage *m = &engine->messages[i];

		if (m->kind == MESSAGE_APPEND && m->append.prev_index == 0)
			index = guard9_base(engine, m);
	}
	/* keep all entries; the library then sends the member a snapshot */
	if (index > 0)
		engine_step_base(engine, now_ms, index, UINT32_MAX);
}

/*
 * Gather the entries that the library wants written.
 *
 * Memory: the library made the array for a barrier of its own; all other arrays
 * are ours.  We free the batch of a barrier or of a received message.  Entries
 * that we submit have no batch.
 */
static void
take_entries(RaftEngine *engine, const struct raft_update *u)
{
	uint64_t index = u->entries.index;

	/* a later step of one call may replace entries of an earlier one */
	while (engine->nentries > 0 &&
		   engine->entries[engine->nentries - 1].index >= index)
		engine->nentries--;
	engine_log_truncate(engine, index);
	Assert(u->entries.n > 0 && index == engine->last_index + 1);
	for (unsigned i = 0; i < u->entries.n; i++)
		take_entry(engine, index + i, &u->entries.batch[i]);
	if (u->entries.batch != engine->submitted)
		raft_free(u->entries.batch[0].batch);
}

/* Add an entry to those that the caller must write.  The data is borrowed. */
static void
take_entry(RaftEngine *engine, uint64_t index, const struct raft_entry *from)
{
	LogEntry *entry;

	array_reserve(NULL, engine->entries, engine->cap_entries,
				  engine->nentries + 1);
	entry = &engine->entries[engine->nentries++];
	*entry = (LogEntry) {
		.index = index,
		.term = from->term,
		.type = (uint8_t) from->type,
		.data = bytes_make(from->buf.base, from->buf.len),
	};
	/* the library's barriers carry eight zero bytes, ours are empty */
	if (from->type == RAFT_BARRIER)
		entry->data = BYTES_EMPTY;
	engine_log_note(engine, index, from->term);
}

/*
 * The library wants the snapshot that receive_snapshot() has described in
 * engine->install.  The decoded configuration in its update is ours to free.
 */
static void
take_install(RaftEngine *engine, const struct raft_update *u)
{
	struct raft_configuration c = u->snapshot.metadata.configuration;
	EngineInstall *install = &engine->install;

	Assert(install->index > 0 && install->configuration.len > 0);
	raft_configuration_close(&c);
	engine_log_reset(engine, install->index, install->term);
	engine->persisted = 0;
	engine->is_installing = true;
	engine->wants_install = true;
	while (engine->nconfigurations > 0)
		buf_free(&engine->configurations[--engine->nconfigurations].encoded);
	engine_note_configuration(engine, install->configuration_index,
							  install->configuration);
	install->configuration = buf_bytes(&engine->configurations[0].encoded);
	/* the snapshot replaces all entries of this update */
	engine->nentries = 0;
}

/* Pass n new entries of one type to libraft.  Only the leader may do so. */
void
engine_step_submit(RaftEngine *engine, uint64_t now_ms,
				   enum raft_entry_type type, const Bytes *data, uint32_t n)
{
	struct raft_event event = {.type = RAFT_SUBMIT};
	struct raft_entry *entries = xcalloc(n, sizeof(*entries));

	Assert(n > 0 && engine->raft.state == RAFT_LEADER);
	for (uint32_t i = 0; i < n; i++)
	{
		entries[i].term = raft_current_term(&engine->raft);
		entries[i].type = type;
		entries[i].buf.base = (void *) data[i].data;
		entries[i].buf.len = data[i].len;
		/* must not be NULL; the library neither reads nor frees it */
		entries[i].batch = entries;
	}
	event.submit.entries = entries;
	event.submit.n = n;
	engine->submitted = entries;
	step(engine, now_ms, &event);
	engine->submitted = NULL;
	free(entries);
}

/*
 * Describe the snapshot that ends with this entry.  The configuration in it
 * becomes the library's with the event.
 */
static void
fill_metadata(const RaftEngine *engine, struct raft_snapshot_metadata *md,
			  uint64_t index, uint64_t term)
{
	const AppliedConfiguration *c = engine_configuration_at(engine, index);

	Assert(c != NULL);
	memset(md, 0, sizeof(*md));
	md->index = index;
	md->term = term;
	md->configuration_index = c->index;
	engine_configuration_to_raft(buf_bytes(&c->encoded), &md->configuration);
}

/* PANIC: see the head of this file. */
void
engine_panic(const char *what, int rc)
{
	elog_panic("the raft engine failed at %s: %s", what, raft_strerror(rc));
}

/*
 * Tell the library that the state up to index is durable.  It keeps the last
 * `keep` entries before that.
 */
static void
engine_step_base(RaftEngine *engine, uint64_t now_ms, uint64_t index,
				 uint32_t keep)
{
	struct raft_event event = {.type = RAFT_SNAPSHOT};
	uint64_t term = engine_entry_term(engine, index);

	Assert(term != 0 && index > engine->base_index);
	fill_metadata(engine, &event.snapshot.metadata, index, term);
	event.snapshot.trailing = keep;
	engine_step(engine, now_ms, &event);
	engine->base_index = index;
	engine->base_term = term;
	engine_forget_configurations(engine, index);
}
