/*
 * dryrun.c
 *    The start of a raft worker without threads and peers, for clav_check.
 *
 * The steps and their order are those of RaftWorkerMain().  A new step there
 * that can refuse the data belongs here too; regress/t/tools/clav_check.t
 * compares the two.  Entries are applied to the store only, not to the tables.
 */
#include "server.h"

/* lib and utils */
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "common/logop.h"
#include "raftworker/bootstrap/datadir.h"
#include "raftworker/bootstrap/dryrun.h"
#include "raftworker/bootstrap/filecheck.h"
#include "raftworker/bootstrap/snapshot_install.h"
#include "raftworker/worker_internal.h"
#include "state/apply/apply.h"

typedef struct Replay
{
	DryRun *dryrun;
	RaftNode *node;
	ApplyState *apply;
	MemContext *scratch;
} Replay;

static void take_entry(void *arg, const LogEntry *entry);
static void apply_next(ApplyState *apply, const LogEntry *entry);
static bool is_decodable(const LogEntry *entry, MemContext *scratch);
static void start_engine(const char *log_dir, const Replay *replay);

void
dryrun_load_tables(const char *data_dir, DryRun *dryrun)
{
	char dir[PATH_MAX];
	PersistOptions options = {
		.dir = dir,
		.load = apply_load_tables,
	};

	datadir_path(dir, data_dir, "tables");
	snapshot_install_tables(data_dir);
	*dryrun = (DryRun) {
		.has_mismatch = datadir_has(dir, MISMATCH_FILE),
		.is_forced = datadir_has(data_dir, FORCE_FILE),
	};
	persist_open_and_load(&options, &dryrun->meta);
	(void) persist_stop();
}

void
dryrun_replay_log(const char *data_dir, DryRun *dryrun)
{
	const PersistMeta *meta = &dryrun->meta;
	char dir[PATH_MAX];
	char error[2048];
	LogOptions options = {
		.dir = dir,
		.segment_bytes = (uint64_t) guc_raft_log_segment_bytes,
		.cluster_id = meta->cluster_id,
	};
	Replay replay = {
		.dryrun = dryrun,
		.node = node_create(meta->applied_index),
		.apply = apply_create(&apply_persist_noop, UINT64_MAX),
		.scratch = mcx_create(NULL, "dry run"),
	};
	RaftLog *log;

	filecheck_vote(data_dir);
	datadir_path(dir, data_dir, "log");
	snapshot_install_fit_log(data_dir, &options, meta);
	log = log_load(&options, meta->applied_index, take_entry, &replay, error,
				   sizeof(error));
	if (log == NULL)
		elog_fatal_errno(errno, "%s", error);
	dryrun->first_index = log_first_index(log);
	dryrun->last_index = log_last_index(log);
	log_close(log);
	start_engine(dir, &replay);
	mcx_destroy(replay.scratch);
	apply_destroy(replay.apply);
	node_destroy(replay.node);
}

/* For log_load().  A start does not decode the entries that the tables hold. */
static void
take_entry(void *arg, const LogEntry *entry)
{
	const Replay *replay = arg;

	node_load(replay->node, entry);
	if (entry->index > store_draft()->applied_index)
		apply_next(replay->apply, entry);
	else if (replay->dryrun->undecodable_index == 0 &&
			 !is_decodable(entry, replay->scratch))
		replay->dryrun->undecodable_index = entry->index;
}

static void
apply_next(ApplyState *apply, const LogEntry *entry)
{
	ApplyResult result;

	apply_batch_begin(apply);
	apply_entry(apply, entry->index, entry->term, raft_entry_command(entry),
				false, &result);
	if (entry->type == ENTRY_CONFIGURATION)
		store_set_configuration(entry->data, entry->index);
	apply_batch_end(apply);
}

static bool
is_decodable(const LogEntry *entry, MemContext *scratch)
{
	EngineMember members[ENGINE_MAX_MEMBERS];
	Bytes command = raft_entry_command(entry);
	LogOp op;

	if (entry->type == ENTRY_CONFIGURATION)
		return engine_configuration_decode(entry->data, members,
										   lengthof(members)) > 0;
	mcx_reset(scratch);
	return command.len == 0 || logop_decode(command, &op, scratch);
}

/* The engine checks that vote, log and tables fit together. */
static void
start_engine(const char *log_dir, const Replay *replay)
{
	DryRun *dryrun = replay->dryrun;
	NodeStart start = {
		.engine =
			worker_engine_start(log_dir, &dryrun->meta, dryrun->last_index),
	};
	NodeUpdate update;
	char error[1024];

	dryrun->term = start.engine.term;
	dryrun->voted_for = start.engine.voted_for;
	if (!node_start(replay->node, &start, 0, &update, error, sizeof(error)))
		elog_fatal("could not start the raft engine: %s", error);
}
