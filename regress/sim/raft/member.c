/*
 * member.c
 *    One member: the node (raft/node.h) in virtual time.
 *
 * The node, the log's segments and the vote file are those of the server.  The
 * files lie in a memory file system; a write is carried out when its virtual
 * time has come.  This file simulates the node's driver: the time that the disk
 * takes and what a crash leaves of a write, the clock, the tables (an index to
 * start over from), apply, and the sockets.  An update is carried out in the
 * order that NodeUpdate demands, as by the raft worker.
 */
#include "server.h"

/* system */
#include <dirent.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "utils/mmgr.h"

/* this layer and below */
#include "sim.h"

#define ELECTION_MS 150
#define HEARTBEAT_MS 15
#define REQUEST_TIMEOUT_MS 1000
#define SEGMENT_BYTES ((uint64_t) 128 * 1024)
#define CLUSTER_ID 1
/* entries of one message at most */
#define CHUNK_ENTRIES 256

Member members[MAX_MEMBERS];
Counts counts;

static uint64_t next_id = 1;
static uint64_t torn_left; /* bytes that a torn write still gets to disk */

static bool configuration_has(Bytes configuration, uint64_t id);
static uint64_t clock_ms(const Member *m);
static void arm_timer(Member *m);
static bool step(Member *m, const NodeEvent *event);
static void follow(Member *m, const NodeUpdate *update);
static void write_later(Member *m, const NodeUpdate *update);
static void fetch_later(Member *m, const EngineInstall *install);
static void send_later(Member *m, const NodeUpdate *update);
static void apply_later(Member *m, const NodeUpdate *update);
static void send_append(Member *m, EngineMessage *message);
static void send_encoded(Member *m, const EngineMessage *message);
static void load_entries(const Member *m, const EngineMessage *piece,
						 LogEntry *entries);
static bool knows_as_removed(const Member *m, uint64_t id);
static void disk_queue(Member *m, DiskOp *op);
static void disk_start(Member *m);
static void disk_drop(Member *m);
static int append(RaftLog *log, const DiskOp *op);
static void write_entries(Member *m, const DiskOp *op);
static int64_t torn_pwrite(int fd, const void *data, size_t n, int64_t offset);
static void write_torn(Member *m, const DiskOp *op);
static void write_snapshot(Member *m, const DiskOp *op);
static void apply_batch(Member *m, NodeEvent *event);
static void note_removals(Bytes before, const LogEntry *after);
static void drop_committed(Member *m);
static void note_history(Member *m, HistoryKind kind, uint64_t index);
static LogOptions log_options(const Member *m, const LogIo *io);
static void load_log(Member *m);
static void load_entry(void *arg, const LogEntry *entry);
static void remove_segments(const Member *m);

/* ---- coming and going ---- */

Member *
member_make(Bytes configuration)
{
	uint32_t slot = 0;
	uint32_t life;
	Member *m;
	LogOptions log;
	char error[1024];

	while (slot < MAX_MEMBERS && members[slot].is_used)
		slot++;
	if (slot == MAX_MEMBERS)
		return NULL;
	m = &members[slot];
	life = m->life;
	*m = (Member) {.is_used = true,
				   .id = next_id++,
				   .slot = slot,
				   .life = life,
				   .clock_permille = 1000};
	m->clock_offset_ms = between(0, 100000);
	snprintf(m->dir, sizeof(m->dir), "%s/%" PRIu64, options.dir, m->id);
	m->durable_index = m->durable_term = m->durable_configuration_index = 1;
	m->durable_configuration = configuration;
	log = log_options(m, NULL);
	if (mkdir(m->dir, 0700) != 0 ||
		!log_create(&log, m->durable_index + 1, error, sizeof(error)) ||
		vote_create(m->dir, 1, 0) != 0)
		violation("could not make %s: %s %s", m->dir, error, strerror(errno));
	return m;
}

void
member_boot(Member *m)
{
	EngineStart start = {
		.id = m->id,
		.address = "own",
		.election_timeout_ms = ELECTION_MS,
		.heartbeat_ms = HEARTBEAT_MS,
		.seed = (uint32_t) rnd(),
		.applied_index = m->durable_index,
		.applied_term = m->durable_term,
		.configuration = m->durable_configuration,
		.configuration_index = m->durable_configuration_index,
	};
	NodeUpdate update;
	char error[1024];

	network_reset(m->slot);
	m->is_alive = true;
	m->life++;
	m->role = ENGINE_FOLLOWER;
	m->is_installing = m->disk_is_busy = m->flush_is_due = false;
	m->nout = 0;
	m->paused_until = m->timer_us = 0;
	m->applied = m->reported = m->durable_index;
	m->applied_term = m->durable_term;
	m->configuration = m->durable_configuration;
	m->configuration_index = m->durable_configuration_index;
	m->node = node_create(m->durable_index);
	load_log(m);
	start.first_index = log_last_index(m->log) + 1;
	if (!vote_load(m->dir, &start.term, &start.voted_for, error, sizeof(error)))
		violation("member %" PRIu64 ": %s", m->id, error);
	m->term = start.term;
	note_history(m, HISTORY_RESTART, m->applied);
	trace("%" PRIu64 " starts at %" PRIu64 ", log %" PRIu64 " to %" PRIu64
		  ", term %" PRIu64,
		  m->id, m->applied, m->first_kept, log_last_index(m->log), start.term);
	if (!node_start(
			m->node,
			&(NodeStart) {
				start, rnd(), REQUEST_TIMEOUT_MS, {ledger_is_abandoned, NULL}},
			clock_ms(m), &update, error, sizeof(error)))
		violation("member %" PRIu64 " cannot start: %s", m->id, error);
	follow(m, &update);
}

void
member_crash(Member *m)
{
	trace("%" PRIu64 " crashes", m->id);
	counts.crashes++;
	if (m->disk_is_busy && m->disk_head->n > 0 && chance(500))
		write_torn(m, m->disk_head);
	disk_drop(m);
	drop_committed(m);
	log_close(m->log);
	node_destroy(m->node);
	m->log = NULL;
	m->node = NULL;
	m->is_alive = false;
	m->life++;
	/* the kernel outlives the process, or the whole machine has failed */
	network_report_unreachable(m, chance(700) ? 950 : 0);
}

/* The member was removed from the cluster, and no other one needs it. */
void
member_forget(Member *m)
{
	if (m->is_alive)
		member_crash(m);
	m->is_used = false;
}

Member *
member_by_id(uint64_t id)
{
	for (uint32_t i = 0; i < MAX_MEMBERS; i++)
	{
		if (members[i].is_used && members[i].id == id)
			return &members[i];
	}
	return NULL;
}

/* The leader of the highest term: an older one may not know of it yet. */
Member *
member_leader(void)
{
	Member *leader = NULL;

	for (uint32_t i = 0; i < MAX_MEMBERS; i++)
	{
		Member *m = &members[i];

		if (m->is_used && m->is_alive && m->role == ENGINE_LEADER &&
			(leader == NULL || m->term > leader->term))
			leader = m;
	}
	return leader;
}

bool
member_knows(const Member *m, uint64_t id)
{
	uint32_t n = m->is_alive ? engine_nmembers(node_engine(m->node)) : 0;

	for (uint32_t i = 0; i < n; i++)
	{
		if (engine_member_id(node_engine(m->node), i) == id)
			return true;
	}
	return configuration_has(m->configuration, id);
}

static bool
configuration_has(Bytes configuration, uint64_t id)
{
	EngineMember list[ENGINE_MAX_MEMBERS];
	uint32_t n =
		engine_configuration_decode(configuration, list, ENGINE_MAX_MEMBERS);

	for (uint32_t i = 0; i < n; i++)
	{
		if (list[i].id == id)
			return true;
	}
	return false;
}

/* ---- time ---- */

static uint64_t
clock_ms(const Member *m)
{
	return m->clock_offset_ms + now_us / 1000 * m->clock_permille / 1000;
}

static void
arm_timer(Member *m)
{
	uint64_t deadline = node_deadline_ms(m->node);
	uint64_t now = clock_ms(m);
	uint64_t wait_us =
		deadline <= now ?
			1000 :
			(deadline - now) * 1000 * 1000 / m->clock_permille + 1;

	/* an earlier timer will do: most steps put the deadline off */
	if (m->timer_us != 0 && m->timer_us <= now_us + wait_us)
		return;
	m->timer_us = now_us + wait_us;
	event_at(m->timer_us, EVENT_TIMER, m->slot, m->life, m->timer_us, NULL);
}

void
member_on_timer(Member *m)
{
	m->timer_us = 0;
	if (clock_ms(m) < node_deadline_ms(m->node))
		arm_timer(m);
	else
		step(m, &(NodeEvent) {.kind = NODE_TIMER});
}

void
member_on_unreachable(Member *m, uint64_t id)
{
	step(m, &(NodeEvent) {.kind = NODE_UNREACHABLE, .unreachable = id});
}

/* ---- what the node wants ---- */

static bool
step(Member *m, const NodeEvent *event)
{
	NodeUpdate update;
	bool is_taken = node_step(m->node, clock_ms(m), event, &update);

	follow(m, &update);
	return is_taken;
}

static void
follow(Member *m, const NodeUpdate *update)
{
	if (update->vote_changed &&
		vote_store(m->dir, update->term, update->voted_for) != 0)
		violation("member %" PRIu64 " cannot store its vote", m->id);
	if (update->role == ENGINE_LEADER && m->role != ENGINE_LEADER)
	{
		counts.elections++;
		trace("%" PRIu64 " leads term %" PRIu64, m->id, update->term);
	}
	if (update->term < m->term)
		violation("member %" PRIu64 " goes back in term", m->id);
	m->role = update->role;
	m->term = update->term;
	m->commit_index = update->commit_index;
	if (update->install != NULL)
		fetch_later(m, update->install);
	if (update->nentries > 0)
		write_later(m, update);
	if (update->nmessages > 0)
		send_later(m, update);
	if (update->committed != NULL)
		apply_later(m, update);
	for (uint32_t i = 0; i < update->nresponses; i++)
		ledger_response(m, &update->responses[i]);
	if (update->first_kept > 0)
	{
		m->first_kept = update->first_kept;
		if (log_trim(m->log, update->first_kept) != 0)
			violation("member %" PRIu64 " cannot trim its log", m->id);
	}
	m->wants_applied = update->wants_applied;
	if (m->wants_applied && m->reported < m->applied)
		event_at(now_us, EVENT_APPLY, m->slot, m->life, 0, NULL);
	arm_timer(m);
}

static void
write_later(Member *m, const NodeUpdate *update)
{
	size_t bytes = update->nentries * sizeof(*update->entries);
	DiskOp *op = xcalloc(1, sizeof(*op) + bytes);

	op->n = update->nentries;
	memcpy(op->entries, update->entries, bytes);
	disk_queue(m, op);
}

static void
fetch_later(Member *m, const EngineInstall *install)
{
	DiskOp *op = xcalloc(1, sizeof(*op));

	trace("%" PRIu64 " fetches a snapshot at %" PRIu64, m->id, install->index);
	if (install->index > agreed_last)
		violation("member %" PRIu64 " gets a snapshot that is not committed",
				  m->id);
	counts.installs++;
	m->is_installing = true;
	op->install = *install;
	disk_queue(m, op);
}

/* As in the server, other messages may arrive before earlier entries. */
static void
send_later(Member *m, const NodeUpdate *update)
{
	for (uint32_t i = 0; i < update->nmessages; i++)
	{
		if (update->messages[i].kind != MESSAGE_APPEND)
		{
			send_encoded(m, &update->messages[i]);
			continue;
		}
		if (m->nout == m->cap_out)
		{
			m->cap_out = m->cap_out == 0 ? 16 : m->cap_out * 2;
			m->out = xrealloc(m->out, m->cap_out * sizeof(*m->out));
		}
		m->out[m->nout++] = update->messages[i];
	}
	if (m->flush_is_due || m->nout == 0)
		return;
	/* the sockets are mostly ready, but not always */
	m->flush_is_due = true;
	event_at(chance(850) ? now_us : now_us + between(100, 6000), EVENT_FLUSH,
			 m->slot, m->life, 0, NULL);
}

static void
apply_later(Member *m, const NodeUpdate *update)
{
	for (const RaftEntry *e = update->committed; e != NULL; e = e->next)
		agreed_commit(m->id, &e->log);
	if (m->to_apply != NULL)
		m->last_to_apply->next = update->committed;
	else
	{
		m->to_apply = update->committed;
		event_at(now_us + (chance(800) ? between(0, 300) : between(0, 20 * MS)),
				 EVENT_APPLY, m->slot, m->life, 0, NULL);
	}
	m->last_to_apply = update->last_committed;
}

/* ---- messages ---- */

void
member_on_flush(Member *m)
{
	for (uint32_t i = 0; i < m->nout; i++)
		send_append(m, &m->out[i]);
	m->nout = 0;
	m->flush_is_due = false;
}

static void
send_append(Member *m, EngineMessage *message)
{
	LogEntry entries[CHUNK_ENTRIES];
	EngineMessage piece;

	do
	{
		if (!node_cut_append(m->node, CHUNK_ENTRIES, message, &piece))
			return;
		load_entries(m, &piece, entries);
		piece.append.entries = entries;
		send_encoded(m, &piece);
	} while (message->append.nentries > 0);
}

static void
send_encoded(Member *m, const EngineMessage *message)
{
	const Member *to = member_by_id(message->to);
	static Buf buf;

	if (to == NULL)
		return;
	buf.len = 0;
	engine_message_encode(message, &buf);
	network_send(m->slot, to->slot, buf_bytes(&buf));
}

/*
 * Load what the log on disk holds.  Committed entries are the same everywhere,
 * and the node still has the others in memory.
 */
static void
load_entries(const Member *m, const EngineMessage *piece, LogEntry *entries)
{
	for (uint32_t i = 0; i < piece->append.nentries; i++)
	{
		uint64_t index = piece->append.prev_index + 1 + i;
		const RaftEntry *entry = node_uncommitted(m->node, index);

		if (entry != NULL)
			entries[i] = entry->log;
		else if (index >= m->first_kept && index <= m->commit_index)
			entries[i] =
				(LogEntry) {index, agreed_at(index)->term,
							agreed_at(index)->type, agreed_at(index)->data};
		else
			violation("member %" PRIu64 " cannot load entry %" PRIu64, m->id,
					  index);
	}
}

void
member_receive(Member *m, Bytes bytes)
{
	EngineMessage message;
	static MemContext *mcx;

	if (mcx == NULL)
		mcx = mcx_create(NULL, "message");
	if (!engine_message_decode(bytes, &message, mcx))
		violation("member %" PRIu64 " gets bytes that are no message", m->id);
	/* The slot may belong to another member by now. */
	if (message.to == m->id && !knows_as_removed(m, message.from) &&
		!step(m, &(NodeEvent) {.kind = NODE_MESSAGE, .message = &message}))
		violation("member %" PRIu64 " gets a message of kind %d from %" PRIu64
				  " that is malformed",
				  m->id, message.kind, message.from);
	mcx_reset(mcx);
}

/*
 * The server lets no removed member connect.  Several of them could pass each
 * other's pre-votes, and depose one leader after the other.
 */
static bool
knows_as_removed(const Member *m, uint64_t id)
{
	const Member *other = member_by_id(id);

	return other != NULL && other->removed_index != 0 &&
		   other->removed_index <= m->applied;
}

/* ---- disk ---- */

static void
disk_queue(Member *m, DiskOp *op)
{
	op->queued_us = now_us;
	if (m->disk_tail == NULL)
		m->disk_head = op;
	else
		m->disk_tail->next = op;
	m->disk_tail = op;
	disk_start(m);
}

static void
disk_start(Member *m)
{
	uint64_t us = m->disk_slow_us > 0 ? between(20 * MS, m->disk_slow_us) :
										between(100, 2500);

	if (m->disk_is_busy || m->disk_head == NULL)
		return;
	m->disk_is_busy = true;
	if (m->disk_head->n == 0)
		us *= m->disk_slow_us > 0 ? 3 : 20;
	/* as in the log thread, one sync serves all writes that waited for it */
	else if (m->disk_head->queued_us < m->batch_begun_us)
		us = 0;
	else
		m->batch_begun_us = now_us;
	event_at(now_us + us, EVENT_DISK, m->slot, m->life, 0, NULL);
}

static void
disk_drop(Member *m)
{
	while (m->disk_head != NULL)
	{
		DiskOp *op = m->disk_head;

		m->disk_head = op->next;
		free(op);
	}
	m->disk_tail = NULL;
	m->disk_is_busy = false;
}

void
member_on_disk(Member *m)
{
	DiskOp *op = m->disk_head;
	uint32_t life = m->life;

	m->disk_head = op->next;
	if (m->disk_head == NULL)
		m->disk_tail = NULL;
	m->disk_is_busy = false;
	if (op->n > 0)
		write_entries(m, op);
	else
		write_snapshot(m, op);
	free(op);
	if (m->is_alive && m->life == life)
		disk_start(m);
}

static int
append(RaftLog *log, const DiskOp *op)
{
	LogEntry *batch = xmalloc(op->n * sizeof(*batch));
	int rc;

	for (uint32_t i = 0; i < op->n; i++)
		batch[i] = op->entries[i]->log;
	rc = log_append(log, batch, op->n);
	free(batch);
	return rc;
}

static void
write_entries(Member *m, const DiskOp *op)
{
	int rc = append(m->log, op);

	if (rc != 0)
		violation("member %" PRIu64 " cannot write its log: %s", m->id,
				  strerror(rc));
	if (chance(100))
		(void) log_prepare_spare(m->log, chance(500));
	step(m, &(NodeEvent) {
				.kind = NODE_PERSISTED,
				.persisted = op->entries[op->n - 1]->serial,
			});
}

static int64_t
torn_pwrite(int fd, const void *data, size_t n, int64_t offset)
{
	size_t some = n < torn_left ? n : (size_t) torn_left;

	torn_left -= some;
	if (some > 0 && pwrite(fd, data, some, (off_t) offset) != (ssize_t) some)
		return -1;
	if (some == n)
		return (int64_t) n;
	errno = EIO;
	return -1;
}

/* the power went while the first write was under way */
static void
write_torn(Member *m, const DiskOp *op)
{
	LogIo io = log_io_system;
	LogOptions log = log_options(m, &io);
	RaftLog *torn;
	uint64_t bytes = 0;
	char error[1024];

	io.pwrite = torn_pwrite;
	for (uint32_t i = 0; i < op->n; i++)
		bytes += 40 + op->entries[i]->log.data.len;
	counts.torn++;
	log_close(m->log);
	m->log = NULL;
	torn_left = UINT64_MAX;
	torn = log_load(&log, m->durable_index, NULL, NULL, error, sizeof(error));
	if (torn == NULL)
		violation("member %" PRIu64 ": %s", m->id, error);
	torn_left = between(0, bytes + 100);
	(void) append(torn, op);
	log_close(torn);
}

/* The snapshot fetch has succeeded or failed, and the member restarts. */
static void
write_snapshot(Member *m, const DiskOp *op)
{
	const Member *from = member_by_id(op->install.from);

	member_crash(m);
	if (from != NULL && from->is_alive && from->applied >= op->install.index &&
		chance(850))
		member_fetch(m, from);
	else
		trace("%" PRIu64 " could not fetch a snapshot", m->id);
	member_boot(m);
}

void
member_fetch(Member *m, const Member *from)
{
	LogOptions log = log_options(m, NULL);
	char error[1024] = "";

	remove_segments(m);
	if (!log_create(&log, from->applied + 1, error, sizeof(error)) ||
		(m->term < from->applied_term &&
		 vote_store(m->dir, from->applied_term, 0) != 0))
		violation("member %" PRIu64 " cannot install a snapshot: %s", m->id,
				  error);
	m->durable_index = from->applied;
	m->durable_term = from->applied_term;
	m->durable_configuration = from->configuration;
	m->durable_configuration_index = from->configuration_index;
	note_history(m, HISTORY_INSTALL, from->applied);
}

/* The tables are durable: the node may forget, and the log be trimmed. */
void
member_checkpoint(Member *m, uint32_t keep)
{
	if (m->is_installing || m->applied <= m->durable_index)
		return;
	counts.checkpoints++;
	m->durable_index = m->applied;
	m->durable_term = m->applied_term;
	m->durable_configuration = m->configuration;
	m->durable_configuration_index = m->configuration_index;
	note_history(m, HISTORY_CHECKPOINT, m->applied);
	step(m, &(NodeEvent) {
				.kind = NODE_CHECKPOINT,
				.checkpoint.index = m->applied,
				.checkpoint.term = m->applied_term,
				.checkpoint.keep = keep,
			});
}

/* ---- apply ---- */

/* The node is told only if it has to be, as by the raft worker. */
void
member_on_apply(Member *m)
{
	NodeEvent event = {.kind = NODE_APPLIED};

	if (m->to_apply != NULL)
		apply_batch(m, &event);
	if (!m->wants_applied && event.applied.configuration_index == 0)
		return;
	event.applied.index = m->reported = m->applied;
	step(m, &event);
}

static void
apply_batch(Member *m, NodeEvent *event)
{
	RaftEntry *entry = m->to_apply;

	m->to_apply = NULL;
	m->applied = m->last_to_apply->log.index;
	m->applied_term = m->last_to_apply->log.term;
	note_history(m, HISTORY_BATCH, m->applied);
	while (entry != NULL)
	{
		RaftEntry *next = entry->next;

		if (entry->log.type == ENTRY_CONFIGURATION)
		{
			note_removals(m->configuration, &entry->log);
			event->applied.configuration_index = m->configuration_index =
				entry->log.index;
			event->applied.configuration = m->configuration =
				agreed_at(entry->log.index)->data;
		}
		if (entry->has_waiter)
			client_acknowledge(m, entry);
		free(entry);
		entry = next;
	}
}

static void
note_removals(Bytes before, const LogEntry *after)
{
	for (Member *m = members; m < members + MAX_MEMBERS; m++)
	{
		if (configuration_has(before, m->id) &&
			!configuration_has(after->data, m->id))
			m->removed_index = after->index;
	}
}

static void
drop_committed(Member *m)
{
	while (m->to_apply != NULL)
	{
		RaftEntry *entry = m->to_apply;

		m->to_apply = entry->next;
		free(entry);
	}
}

/* ---- clients ---- */

void
member_submit(Member *m, RaftEntry **entries, uint32_t n)
{
	NodeEvent event = {
		.kind = NODE_SUBMIT,
		.submit.entries = entries,
		.submit.n = n,
	};

	step(m, &event);
}

void
member_read(Member *m)
{
	step(m, &(NodeEvent) {
				.kind = NODE_READ,
				.read = ledger_read(m),
			});
}

EngineChangeResult
member_reconfigure(Member *m, const EngineChange *change)
{
	NodeEvent event = {.kind = NODE_CHANGE, .change = change};
	NodeUpdate update;

	(void) node_step(m->node, clock_ms(m), &event, &update);
	trace("%" PRIu64 " changes the configuration: kind %d, member %" PRIu64
		  ", result %d",
		  m->id, change->kind, change->member.id, update.change);
	follow(m, &update);
	if (update.change == ENGINE_CHANGE_PROPOSED)
		counts.changes++;
	else
		counts.refused++;
	return update.change;
}

bool
member_transfer(Member *m, uint64_t target)
{
	bool has_begun = step(m, &(NodeEvent) {
								 .kind = NODE_TRANSFER,
								 .transfer_to = target,
							 });

	counts.transfers += has_begun;
	return has_begun;
}

static void
note_history(Member *m, HistoryKind kind, uint64_t index)
{
	if (m->nhistory == m->cap_history)
	{
		m->cap_history = m->cap_history == 0 ? 1024 : m->cap_history * 2;
		m->history = xrealloc(m->history, m->cap_history * sizeof(*m->history));
	}
	m->history[m->nhistory++] = (History) {kind, index};
}

/* ---- the log on disk ---- */

static LogOptions
log_options(const Member *m, const LogIo *io)
{
	return (LogOptions) {.dir = m->dir,
						 .segment_bytes = SEGMENT_BYTES,
						 .io = io,
						 .cluster_id = CLUSTER_ID};
}

static void
load_log(Member *m)
{
	LogOptions log = log_options(m, NULL);
	char error[1024];

	m->first_kept = 0;
	m->log =
		log_load(&log, m->durable_index, load_entry, m, error, sizeof(error));
	if (m->log == NULL)
		violation("member %" PRIu64 ": %s", m->id, error);
	if (m->first_kept == 0)
		m->first_kept = log_last_index(m->log) + 1;
}

static void
load_entry(void *arg, const LogEntry *entry)
{
	Member *m = arg;

	if (m->first_kept == 0)
		m->first_kept = entry->index;
	node_load(m->node, entry);
}

/* segments and spares, not the vote */
static void
remove_segments(const Member *m)
{
	DIR *dir = opendir(m->dir);
	struct dirent *file;
	char path[1024];

	while (dir != NULL && (file = readdir(dir)) != NULL)
	{
		if (file->d_name[0] == '.' || strcmp(file->d_name, "vote") == 0)
			continue;
		snprintf(path, sizeof(path), "%s/%s", m->dir, file->d_name);
		unlink(path);
	}
	if (dir != NULL)
		closedir(dir);
}

/* what is agreed lives as long as the process */
Bytes
bytes_keep(Bytes b)
{
	static uint8_t *room;
	static size_t left;
	uint8_t *copy;

	if (b.len == 0)
		return BYTES_EMPTY;
	if (b.len > left)
	{
		left = b.len > 65536 ? b.len : 65536;
		room = xmalloc(left);
	}
	copy = room;
	room += b.len;
	left -= b.len;
	memcpy(copy, b.data, b.len);
	return bytes_make(copy, b.len);
}
