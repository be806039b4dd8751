/*
 * replicate.c
 *	  Carries the node's messages to and from the other members.
 *
 * The node names the entries that a member is to get; this file loads them when
 * the member's stream has room.  Mostly that is at once, and the node still has
 * them.  For a member that lags, the log thread reads them from disk.  So a slow
 * member costs the leader a few megabytes, however far behind it is.
 *
 * A follower whose log or apply cannot keep up leaves the leader's stream unread,
 * and becomes such a slow member.
 *
 * Thread: consensus.
 */
#include "server.h"

/* lib and utils */
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "common/logop.h"
#include "comparison.h"
#include "peer/peer.h"
#include "transfer.h"
#include "worker_internal.h"

/* a stream with so many unsent bytes takes no more entries */
#define STREAM_BYTES ((size_t) 2 * 1024 * 1024)
/* a message takes no further entry when it has so much */
#define MESSAGE_BYTES ((size_t) 1024 * 1024)
#define MESSAGE_ENTRIES 1024
/* a follower stops reading when so much waits for its log and apply */
#define FOLLOWER_BYTES ((uint64_t) 64 * 1024 * 1024)
/* the log is kept for a connected member that lags so many checkpoints at most */
#define KEPT_CHECKPOINTS 16

/* entries that a member is to get, and that its stream has not taken yet */
typedef struct Backlog
{
	EngineMessage rest;			/* a MESSAGE_APPEND; no entries: none */
	LogCursor	cursor;
} Backlog;

static Backlog backlogs[ENGINE_MAX_MEMBERS];
static uint32_t nbacklogs;

static LogRead log_step;
static Backlog *reader;			/* for which the log thread reads; NULL: none */
static uint64_t read_up_to;		/* later entries may be replaced meanwhile */
static uint32_t next_reader;	/* the backlogs take turns */

static uint64_t paused;			/* the member that is not read; 0: none */
static MemContext *scratch;		/* of the message that has come */
static Buf	encoded;			/* the message that leaves */

static bool on_frame(uint64_t from, PeerFrameKind kind, Bytes frame);
static void on_connected(uint64_t id);
static bool take_message(uint64_t from, Bytes frame);
static bool commands_are_sound(const EngineMessage *m);
static void pause_if_behind(void);
static void add_to_backlog(const EngineMessage *m);
static Backlog *find_backlog(uint64_t id);
static bool has_room(const Backlog *backlog);
static bool send_backlog(Backlog *backlog);
static bool send_from_memory(Backlog *backlog);
static void read_from_disk(Backlog *backlog);
static void send_from_disk(void);
static void send_piece(Backlog *backlog, const LogEntry *entries, uint32_t n);
static bool send_message(const EngineMessage *m);

/* Give the peer station its callbacks. */
void
replicate_init(void)
{
	static const PeerOps ops = {
		.on_frame = on_frame,
		.on_connected = on_connected,
		.on_call = transfer_serve,
	};

	scratch = mcx_create(NULL, "message of a peer");
	peer_init(atomic_load(&store_raft_status()->cluster_id), consensus->own_id,
			  &ops);
}

void
replicate_send(const EngineMessage *m)
{
	if (peer_state(m->to) != PEER_CONNECTED)
		return;
	if (m->kind == MESSAGE_APPEND)
		add_to_backlog(m);
	else
		send_message(m);
}

/* Send queued frames and backlogs, as far as the sockets take them. */
void
replicate_flush(void)
{
	if (reader != NULL && atomic_load(&log_step.is_done))
		send_from_disk();
	peer_flush();
	for (uint32_t i = 0, first = next_reader; i < nbacklogs; i++)
	{
		/* until the socket is full, because only then it wakes this thread */
		while (send_backlog(&backlogs[(first + i) % nbacklogs]))
			peer_flush();
	}
	pause_if_behind();
}

bool
replicate_is_paused(void)
{
	return paused != 0;
}

/*
 * How many entries before this checkpoint must stay in the log?  A connected
 * member that lags is covered for KEPT_CHECKPOINTS.  Call once for each
 * checkpoint.
 */
uint32_t
replicate_entries_to_keep(uint64_t index)
{
	static uint64_t checkpoints[KEPT_CHECKPOINTS];	/* circular */
	static uint32_t ncheckpoints;
	const RaftEngine *engine = node_engine(consensus->node);
	uint64_t   *oldest = &checkpoints[ncheckpoints++ % KEPT_CHECKPOINTS];
	uint64_t	keep = (uint64_t) guc_snapshot_catchup_entries;

	for (uint32_t i = 0; i < engine_nmembers(engine); i++)
	{
		uint64_t	id = engine_member_id(engine, i);
		uint64_t	match = engine_match_index(engine, id);

		if (id != consensus->own_id && peer_state(id) == PEER_CONNECTED &&
			match > *oldest && match + keep <= index)
			keep = index - match + 1;
	}
	*oldest = index;
	return (uint32_t) size_min(keep, UINT32_MAX);
}

/* ---- from the other members ---- */

static bool
on_frame(uint64_t from, PeerFrameKind kind, Bytes frame)
{
	switch (kind)
	{
		case PEER_FRAME_RAFT:
			return take_message(from, frame);
		case PEER_FRAME_PROGRESS:
			return roster_take_progress(from, frame);
		case PEER_FRAME_MATCH:
			return rollback_take_match(from, frame);
		case PEER_FRAME_HASH:
			return comparison_on_frame(from, frame);
		default:
			/* a later release may have more to say */
			return true;
	}
}

static void
on_connected(uint64_t id)
{
	consensus_step(&(NodeEvent) {.kind = NODE_CONNECTED,.connected_to = id});
	comparison_on_connected();
}

/*
 * Decode and check a frame, and pass it to the node.  Returns false if the
 * frame is invalid.
 */
static bool
take_message(uint64_t from, Bytes frame)
{
	EngineMessage m;

	mcx_reset(scratch);
	if (engine_message_decode(frame, &m, scratch) && m.from == from &&
		(m.kind != MESSAGE_FORWARD || commands_are_sound(&m)))
	{
		/* the follower repeats what it does not find in the log */
		if (m.kind == MESSAGE_FORWARD && overload_is_full())
			return true;
		if (consensus_step(&(NodeEvent) {.kind = NODE_MESSAGE,.message = &m}))
			return true;
	}
	elog_error("member %" PRIx64 " has sent a message that makes no sense: "
			   "kind %d, %zu bytes", from, (int) m.kind, frame.len);
	return false;
}

/* A command that apply cannot decode would end every member, for good. */
static bool
commands_are_sound(const EngineMessage *m)
{
	LogOp		op;

	for (uint32_t i = 0; i < m->forward.ncommands; i++)
	{
		Bytes		command = m->forward.commands[i];

		/* empty: the client has given up */
		if (command.len > 0 && !logop_decode(command, &op, scratch))
			return false;
	}
	return true;
}

static void
pause_if_behind(void)
{
	uint64_t	id = 0;

	if (consensus->role == ENGINE_FOLLOWER &&
		logthread_queued_bytes() + applythread_load().bytes > FOLLOWER_BYTES)
		id = consensus->leader_id != 0 ? consensus->leader_id : paused;
	if (id != paused)
		peer_pause(id);
	paused = id;
}

/* ---- to the other members ---- */

/*
 * If the entries do not follow the backlog, the node has gone back in the log.
 * Then they replace the backlog, which is like a lost message.
 */
static void
add_to_backlog(const EngineMessage *m)
{
	Backlog    *backlog = find_backlog(m->to);
	EngineMessage *rest = &backlog->rest;
	bool		follows = rest->append.nentries > 0 && rest->term == m->term &&
		rest->append.prev_index + rest->append.nentries == m->append.prev_index;

	if (follows)
		rest->append.nentries += m->append.nentries;
	else
		*rest = *m;
	/* the member must hear of its leader even if the disk takes long */
	if (!send_backlog(backlog) && (!follows || m->append.nentries == 0) &&
		has_room(backlog))
		send_piece(backlog, NULL, 0);
}

/* A member has the place that it has in the configuration. */
static Backlog *
find_backlog(uint64_t id)
{
	const RaftEngine *engine = node_engine(consensus->node);
	uint32_t	i = 0;

	nbacklogs = engine_nmembers(engine);
	while (i + 1 < nbacklogs && engine_member_id(engine, i) != id)
		i++;
	if (backlogs[i].rest.to != id)
		backlogs[i].rest.append.nentries = 0;
	return &backlogs[i];
}

static bool
has_room(const Backlog *backlog)
{
	return peer_unsent_bytes(backlog->rest.to) < STREAM_BYTES;
}

/* Send what the node has, and ask the log thread for the rest.  False: none. */
static bool
send_backlog(Backlog *backlog)
{
	bool		has_sent = false;

	while (backlog->rest.append.nentries > 0 && has_room(backlog))
	{
		if (!send_from_memory(backlog))
		{
			read_from_disk(backlog);
			break;
		}
		has_sent = true;
	}
	return has_sent;
}

/* One message.  False: the next entry is committed, and only the log has it. */
static bool
send_from_memory(Backlog *backlog)
{
	LogEntry	entries[MESSAGE_ENTRIES];
	uint64_t	first = backlog->rest.append.prev_index + 1;
	const RaftEntry *entry;
	size_t		bytes = 0;
	uint32_t	n = 0;

	while (n < MESSAGE_ENTRIES && bytes < MESSAGE_BYTES &&
		   (entry = node_uncommitted(consensus->node, first + n)) != NULL)
	{
		entries[n++] = entry->log;
		bytes += entry->log.data.len;
	}
	if (n > 0)
		send_piece(backlog, entries, n);
	return n > 0;
}

static void
read_from_disk(Backlog *backlog)
{
	if (!engine_append_is_current(node_engine(consensus->node), &backlog->rest))
		backlog->rest.append.nentries = 0;
	else if (reader == NULL)
	{
		reader = backlog;
		next_reader = (uint32_t) (backlog - backlogs) + 1;
		read_up_to = consensus->commit_index;
		log_step.cursor = backlog->cursor;
		log_step.first = backlog->rest.append.prev_index + 1;
		logthread_read(&log_step);
	}
}

/* The log thread has read.  The backlog may be another one by now. */
static void
send_from_disk(void)
{
	Backlog    *backlog = reader;
	uint32_t	n = (uint32_t) size_min(log_step.n,
										read_up_to - log_step.first + 1);

	reader = NULL;
	if (n > 0 && backlog->rest.append.prev_index + 1 == log_step.first)
		send_piece(backlog, log_step.entries, n);
	/* a cursor that is too far would have to go through its segment again */
	if (log_step.cursor.index <= backlog->rest.append.prev_index + 1)
		backlog->cursor = log_step.cursor;
}

/* Send the first entries of a backlog, n at most. */
static void
send_piece(Backlog *backlog, const LogEntry *entries, uint32_t n)
{
	EngineMessage piece;

	if (node_cut_append(consensus->node, n, &backlog->rest, &piece))
	{
		piece.append.entries = entries;
		if (piece.append.commit_index < consensus->commit_index)
			piece.append.commit_index = consensus->commit_index;
		if (send_message(&piece))
			return;
	}
	backlog->rest.append.nentries = 0;
}

static bool
send_message(const EngineMessage *m)
{
	encoded.len = 0;
	engine_message_encode(m, &encoded);
	return peer_send(m->to, PEER_FRAME_RAFT, buf_bytes(&encoded));
}
