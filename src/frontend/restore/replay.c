/*
 * replay.c
 *    A store in this process: filled from a snapshot, changed by archived
 *    entries.
 *
 * The entries go through the server's apply.  But a snapshot has no logins,
 * members and alarms, and apply refuses entries because of those.  So the
 * record says whether the server has refused an entry, and such an entry is
 * left out. So are the entries about logins, members and alarms.  Every other
 * entry must succeed and lead to the recorded revisions.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "utils/clock.h"
#include "utils/elog.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "common/logop.h"
#include "raft/node.h"
#include "state/apply/apply.h"
#include "state/lease/lease.h"
#include "state/mvcc/mvcc.h"
#include "state/snapshot/walk.h"

/* this program */
#include "../common/snapinput.h"
#include "replay.h"

static ApplyState *apply;
static MemContext *scratch;

static const char *load_keys(Bytes file);
static int compare_keys(const void *a, const void *b);
static bool apply_record(const ArchiveRecord *record);
static bool changes_snapshot(LogOpKind kind);
static void void_tokens(StoreVersion *draft);
static void write_snapshot(const StoreVersion *v, const SnapMeta *meta,
						   Buf *out);

/*
 * Check the snapshot and load it into the open, empty store.  FATAL if it is
 * not valid.
 */
void
replay_begin(const char *path, Bytes file, SnapMeta *meta)
{
	uint64_t counts[8] = {0};
	StoreVersion *draft;
	const char *problem;

	/* this loads all records but the keys */
	snapinput_check(path, file, meta, counts);
	draft = store_draft();
	draft->kv_revision = meta->revision;
	draft->compacted_revision = meta->compacted_revision;
	draft->applied_index = meta->applied_index;
	draft->applied_term = meta->applied_term;
	if ((problem = load_keys(file)) != NULL)
		elog_fatal("snapshot \"%s\" cannot be used: %s", path, problem);
	store_publish();
	apply = apply_create(&apply_no_tables, 0);
	scratch = mcx_create(NULL, "replayed entry");
}

/*
 * Apply the next entry, or take the last one of the snapshot.  False if the
 * state is then not what the record says.
 */
bool
replay_record(const ArchiveRecord *record)
{
	return (record->entry.index == store_draft()->applied_index ||
			apply_record(record)) &&
		   replay_matches(record);
}

/* Could this record have led to the present state? */
bool
replay_matches(const ArchiveRecord *record)
{
	const StoreVersion *v = store_draft();

	return v->applied_term == record->entry.term &&
		   v->kv_revision == record->revision &&
		   v->auth_revision == record->auth_revision;
}

/*
 * Empty the store, and return its last state as a snapshot that stays until the
 * program ends.  Ids and time are those of meta.
 */
Bytes
replay_end(SnapMeta meta)
{
	static Buf file;
	StoreVersion *draft = store_draft();

	void_tokens(draft);
	meta.revision = draft->kv_revision;
	meta.compacted_revision = draft->compacted_revision;
	meta.applied_index = draft->applied_index;
	meta.applied_term = draft->applied_term;
	/* with other credential revisions, this is no state of the old timeline */
	meta.timeline = 0;
	write_snapshot(draft, &meta, &file);
	apply_destroy(apply);
	mcx_destroy(scratch);
	store_destroy();
	snapinput_open_store();
	return buf_bytes(&file);
}

/*
 * The store takes versions in the order of their revisions.  NULL, or a
 * problem.
 */
static const char *
load_keys(Bytes file)
{
	SnapReader reader;
	SnapRecord record;
	SnapRecord *records = NULL;
	uint32_t n = 0;
	uint32_t cap = 0;
	const char *problem;

	(void) snapreader_open(&reader, file);
	while (snapreader_next(&reader, &record))
	{
		if (record.table != SNAP_KEYS)
			continue;
		array_reserve(NULL, records, cap, n + 1);
		records[n++] = record;
	}
	if (n > 0)
		qsort(records, n, sizeof(*records), compare_keys);
	problem = reader.error;
	for (uint32_t i = 0; problem == NULL && i < n; i++)
		problem = mvcc_load(store_draft(), records[i].key, records[i].value);
	free(records);
	if (problem == NULL && lease_load_keys(store_draft()) != NULL)
		problem = "a key has a lease that does not exist";
	return problem;
}

static int
compare_keys(const void *a, const void *b)
{
	return bytes_compare(((const SnapRecord *) a)->key,
						 ((const SnapRecord *) b)->key);
}

/* False if apply refuses an entry that the server has carried out. */
static bool
apply_record(const ArchiveRecord *record)
{
	const LogEntry *entry = &record->entry;
	Bytes command =
		record->is_refused ? BYTES_EMPTY : raft_entry_command(entry);
	ApplyResult result;
	LogOp op;

	if (entry->term < store_draft()->applied_term)
		return false;
	mcx_reset(scratch);
	if (command.len > 0 && !logop_decode(command, &op, scratch))
		elog_fatal_hint(NULL, "Use the release that wrote the archive.",
						"entry %" PRIu64 " cannot be decoded", entry->index);
	if (command.len > 0 && !changes_snapshot(op.kind))
	{
		/*
		 * a revocation has raised the auth revision if it has found its login
		 */
		if (op.kind == LOGOP_TOKEN_REVOKE &&
			record->auth_revision > store_draft()->auth_revision)
			store_draft()->auth_revision++;
		command = BYTES_EMPTY;
	}
	apply_batch_begin(apply);
	apply_entry(apply, entry->index, entry->term, command, false, &result);
	apply_batch_end(apply);
	/* frees the versions that a compaction has dropped */
	while (apply_idle_step(apply))
		continue;
	return result.error == ERR_NONE;
}

/* A new kind counts as a change, so that it is never left out unnoticed. */
static bool
changes_snapshot(LogOpKind kind)
{
	switch (kind)
	{
		case LOGOP_LOGIN:
		case LOGOP_LOGINS_USED:
		case LOGOP_LOGINS_EXPIRED:
		case LOGOP_TOKEN_REVOKE:
		case LOGOP_MEMBER_PUBLISH:
		case LOGOP_MEMBER_ADD:
		case LOGOP_MEMBER_REMOVE:
		case LOGOP_MEMBER_UPDATE:
		case LOGOP_MEMBER_PROMOTE:
		case LOGOP_ALARM:
		case LOGOP_QUOTA_REACHED:
			return false;
		default:
			return true;
	}
}

/*
 * A JSON Web Token is valid unless its auth revision is below the credential
 * revision of its user.  Tokens exist from after the target, and from earlier
 * recoveries of which this archive knows nothing.  The time in ms is above the
 * revisions of all of them.
 */
static void
void_tokens(StoreVersion *draft)
{
	uint64_t now = (uint64_t) clock_realtime_ms();

	draft->auth_revision =
		now > draft->auth_revision ? now : draft->auth_revision + 1;
	/* in place, because this store has no other reader */
	COWTREE_FOREACH (item, &draft->users)
		((UserEntry *) container_of(item, UserEntry, item))->cred_rev =
			draft->auth_revision;
}

static void
write_snapshot(const StoreVersion *v, const SnapMeta *meta, Buf *out)
{
	SnapshotWalk walk;
	SnapWriter writer;
	SnapRecord record;
	Buf hashes = {0};
	uint8_t *hash;

	snapshot_list_hashes(v, &hashes);
	snapshot_walk_begin(&walk, v, v->kv_revision, false);
	snapshot_walk_give_hashes(&walk, buf_bytes(&hashes));
	snapwriter_begin(&writer, meta, scratch, out);
	while (snapshot_walk_next(&walk, &record))
		snapwriter_add(&writer, &record, out);
	snapwriter_end(&writer, out);
	snapshot_walk_end(&walk);
	buf_free(&hashes);

	hash = buf_reserve(out, SNAPFILE_HASH_BYTES);
	out->len += SNAPFILE_HASH_BYTES;
	snapinput_hash(buf_bytes(out), hash);
}
