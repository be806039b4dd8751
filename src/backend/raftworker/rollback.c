/*
 * rollback.c
 *    Stops a member whose data directory has been rolled back.
 *
 * An older copy of the directory lacks entries that the member has
 * acknowledged, and perhaps its votes.  The leader still counts those entries
 * as stored there, and never sends them again.  A vote of that member could
 * elect a leader that lacks committed entries.  So the member stops, and
 * ROLLBACK_FILE keeps it from starting again, when the leader may be gone.
 *
 * The leader tells each member its match index with each heartbeat interval:
 *
 *  the leader's term (u64), match index (u64),
 *  term of that entry (u64; 0: unknown)
 *
 * A leader of a later term knows nothing of the old acknowledgements and relies
 * on none of them.  It brings the member up to date like any that lags.
 */
#include "server.h"

/* lib and utils */
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "raftworker/bootstrap/datadir.h"
#include "raftworker/transport/peer.h"
#include "raftworker/worker_internal.h"

static void refuse(const char *detail) NORETURN;

/* FATAL if an earlier start has noticed a rollback. */
void
rollback_check_mark(const char *log_dir)
{
	if (datadir_has(log_dir, ROLLBACK_FILE))
		refuse(
			"An earlier start detected this and created the file log/" ROLLBACK_FILE
			".");
}

/* Tell a member how much of the log it has acknowledged.  This member leads. */
void
rollback_send_match(uint64_t id)
{
	const RaftEngine *engine = node_engine(consensus->node);
	uint64_t index = engine_match_index(engine, id);
	static Buf frame;

	frame.len = 0;
	buf_put_u64(&frame, consensus->term);
	buf_put_u64(&frame, index);
	buf_put_u64(&frame, engine_entry_term(engine, index));
	(void) peer_send(id, PEER_FRAME_MATCH, buf_bytes(&frame));
}

/*
 * FATAL if the log lacks the entry that the leader of this term names.  Returns
 * false if the frame is malformed.
 */
bool
rollback_take_match(uint64_t from, Bytes frame)
{
	const RaftEngine *engine = node_engine(consensus->node);
	Cursor cur = cursor_make(frame);
	uint64_t term;
	uint64_t index;
	uint64_t entry_term;
	uint64_t own_term;
	char text[PATH_MAX];
	int rc;

	if (!cursor_get_u64(&cur, &term) || !cursor_get_u64(&cur, &index) ||
		!cursor_get_u64(&cur, &entry_term))
		return false;
	if (from != consensus->leader_id || term != consensus->term)
		return true;
	/* either member may have dropped the entry after a checkpoint */
	own_term = engine_entry_term(engine, index);
	if (index <= engine_last_index(engine) &&
		(own_term == entry_term || own_term == 0 || entry_term == 0))
		return true;

	datadir_path(text, guc_data_dir, "log");
	if ((rc = datadir_touch(text, ROLLBACK_FILE)) != 0)
		elog_write_errno(rc, LOG_LEVEL_ERROR, NULL, NULL,
						 "could not create \"%s/%s\": %m", text, ROLLBACK_FILE);
	snprintf(text, sizeof(text),
			 "It acknowledged entry %" PRIu64 " to member %" PRIx64
			 ", but its log lacks that entry.",
			 index, from);
	refuse(text);
}

static void
refuse(const char *detail)
{
	elog_fatal_hint(
		detail,
		"Remove the member (etcdctl member remove), add it again, and start it with an empty data directory.  If the directory was not restored from a copy, check that the disk preserves synced writes.",
		"this member has lost acknowledged writes: its data directory is an "
		"older copy, or was emptied");
}
