/*
 * replicate.c
 *    Carries the node's messages to the other members.
 *
 * The node names the entries that a member is to get; this file loads them when
 * the member's stream has room.  Mostly that is at once, and the node still has
 * them.  For a member that lags, the log thread reads them from disk.  So a
 * slow member costs the leader a few megabytes, however far behind it is.
 *
 * Thread: consensus.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/guc.h"

/* this layer and below */
#include "raftworker/health/diskspace.h"
#include "raftworker/transport/peer.h"
#include "raftworker/worker_internal.h"
#include "state/membership/member.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"

/* a stream with so many unsent bytes takes no more entries */
#define STREAM_BYTES ((size_t) 2 * 1024 * 1024)
/* a message takes no further entry when it has so much */
#define MESSAGE_BYTES ((size_t) 1024 * 1024)
#define MESSAGE_ENTRIES 1024
/*
 * the log is kept for a connected member that lags so many checkpoints at most
 */
#define KEPT_CHECKPOINTS 16

/* entries that a member is to get, and that its stream has not taken yet */
typedef struct Backlog
{
	EngineMessage rest; /* a MESSAGE_APPEND; no entries: none */
	LogCursor cursor;
} Backlog;

static Backlog backlogs[ENGINE_MAX_MEMBERS];
static uint32_t nbacklogs;

static LogRead log_step;
static Backlog *reader;		 /* for which the log thread reads; NULL: none */
static uint64_t read_up_to;	 /* later entries may be replaced meanwhile */
static uint32_t next_reader; /* the backlogs take turns */

static Buf encoded; /* the message that leaves */

/* the members that are set aside (shortage.c) */
static uint64_t withheld[ENGINE_MAX_MEMBERS];
static uint32_t nwithheld;

static void count_late_heartbeats(void);
static uint64_t entries_wanted_by(const EngineMember *member, uint64_t index,
								  uint64_t old_index);
static void add_to_backlog(const EngineMessage *m);
static Backlog *find_backlog(uint64_t id);
static bool has_room(const Backlog *backlog);
static bool send_backlog(Backlog *backlog);
static bool send_from_memory(Backlog *backlog);
static void read_from_disk(Backlog *backlog);
static void send_from_disk(void);
static void send_piece(Backlog *backlog, const LogEntry *entries, uint32_t n);
static bool send_message(const EngineMessage *m);

void
replicate_send(const EngineMessage *m)
{
	if (peer_state(m->to) != PEER_CONNECTED || replicate_is_withheld(m->to))
		return;
	if (m->kind == MESSAGE_APPEND)
		add_to_backlog(m);
	else
		send_message(m);
}

/* Also drops the backlogs of these members, which is like a lost message. */
void
replicate_withhold(const uint64_t *ids, uint32_t n)
{
	Assert(n <= lengthof(withheld));
	memcpy(withheld, ids, n * sizeof(*ids));
	nwithheld = n;
	for (uint32_t i = 0; i < nbacklogs; i++)
	{
		if (replicate_is_withheld(backlogs[i].rest.to))
			backlogs[i].rest.append.nentries = 0;
	}
}

/* Has this leader set the member aside? */
bool
replicate_is_withheld(uint64_t id)
{
	for (uint32_t i = 0; i < nwithheld; i++)
	{
		if (withheld[i] == id)
			return true;
	}
	return false;
}

/* Send queued frames and backlogs, as far as the sockets take them. */
void
replicate_flush(void)
{
	if (reader != NULL && atomic_load(&log_step.is_done))
		send_from_disk();
	peer_flush();
	count_late_heartbeats();
	for (uint32_t i = 0, first = next_reader; i < nbacklogs; i++)
	{
		/* until the socket is full, because only then it wakes this thread */
		while (send_backlog(&backlogs[(first + i) % nbacklogs]))
			peer_flush();
	}
}

/*
 * How many entries before this checkpoint must stay in the log?  A connected
 * member that lags is covered for KEPT_CHECKPOINTS.  For the entries that such
 * a member or an absent voter lacks, the log may exceed its share of the
 * volume, because they may have no room for a snapshot.  Call once for each
 * checkpoint.
 */
uint32_t
replicate_entries_to_keep(uint64_t index)
{
	static uint64_t checkpoints[KEPT_CHECKPOINTS]; /* circular */
	static uint32_t ncheckpoints;
	uint64_t *oldest = &checkpoints[ncheckpoints++ % KEPT_CHECKPOINTS];
	const uint64_t first = size_min(logthread_first_affordable(), index);
	EngineMember members[ENGINE_MAX_MEMBERS];
	const uint32_t n = engine_members(node_engine(consensus->node), members,
									  lengthof(members));
	uint64_t wanted = 0;
	uint64_t keep;

	for (uint32_t i = 0; i < n; i++)
		wanted =
			size_max(wanted, entries_wanted_by(&members[i], index, *oldest));
	*oldest = index;
	keep = size_max(wanted, (uint64_t) guc_snapshot_catchup_entries);
	if (first > 0)
		keep = size_min(keep, index - first + 1);
	if (wanted > keep && diskspace_can_keep_log())
		keep = wanted;
	return (uint32_t) size_min(keep, UINT32_MAX);
}

/*
 * Count a failed heartbeat for each other member if the leader has sent nothing
 * for two heartbeat intervals, which is etcd's rule.  Messages leave only in
 * replicate_flush(), and the loop calls that at least once in each interval
 * unless it is held up.  The count does not depend on the present role, because
 * a leader that was held up for long has just been deposed.
 */
static void
count_late_heartbeats(void)
{
	static int64_t flushed_ms;
	static uint32_t nfollowers; /* at that time */
	const int64_t now_ms = clock_coarse_ms();

	if (nfollowers > 0 && now_ms - flushed_ms > 2 * guc_heartbeat_interval)
		counter_add(COUNTER_HEARTBEATS_FAILED, nfollowers);
	flushed_ms = now_ms;
	nfollowers = consensus->role == ENGINE_LEADER ?
					 engine_nmembers(node_engine(consensus->node)) - 1 :
					 0;
}

/*
 * How many entries up to index would spare this member a snapshot?  Followers
 * keep entries for an absent voter too, because one of them may lead when the
 * voter returns.
 */
static uint64_t
entries_wanted_by(const EngineMember *member, uint64_t index,
				  uint64_t old_index)
{
	const uint64_t most = (uint64_t) guc_snapshot_catchup_entries;
	const MemberStatus *status = member_status(member->id);
	uint64_t match =
		engine_match_index(node_engine(consensus->node), member->id);

	if (member->id == consensus->own_id)
		return 0;
	if (peer_state(member->id) == PEER_CONNECTED && match > old_index &&
		!replicate_is_withheld(member->id))
		return size_less(index + 1, match);
	/* the others need their room to stand in for a member that is short */
	if (member->role != MEMBER_VOTER || status == NULL || status->is_short)
		return 0;
	/* as the leader has reported it; a new leader does not know it */
	match = atomic_load(&status->match_index);
	return match == 0 ? most : size_min(size_less(index + 1, match), most);
}

/*
 * If the entries do not follow the backlog, the node has gone back in the log.
 * Then they replace the backlog, which is like a lost message.
 */
static void
add_to_backlog(const EngineMessage *m)
{
	Backlog *backlog = find_backlog(m->to);
	EngineMessage *rest = &backlog->rest;
	bool follows =
		rest->append.nentries > 0 && rest->term == m->term &&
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

/* A member's backlog has the member's position in the configuration. */
static Backlog *
find_backlog(uint64_t id)
{
	const RaftEngine *engine = node_engine(consensus->node);
	uint32_t i = 0;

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
	bool has_sent = false;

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
	LogEntry entries[MESSAGE_ENTRIES];
	uint64_t first = backlog->rest.append.prev_index + 1;
	const RaftEntry *entry;
	size_t bytes = 0;
	uint32_t n = 0;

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
	Backlog *backlog = reader;
	uint32_t n =
		(uint32_t) size_min(log_step.n, read_up_to - log_step.first + 1);

	reader = NULL;
	if (n > 0 && backlog->rest.append.nentries > 0 &&
		backlog->rest.append.prev_index + 1 == log_step.first)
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
