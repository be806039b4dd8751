/*
 * worker.c
 *    The raft worker process, from its start to its end.
 *
 * Start: load the tables into store memory and the log from where the tables
 * end, then start the threads and the engine.  Entries that the tables do not
 * hold are applied as if they had just been committed.
 * raftworker/bootstrap/dryrun.c takes the same steps for clav_check.
 *
 * A stop in order (CONTROL_STOP_SIGNAL) writes and applies all proposed entries
 * and makes a last checkpoint, so the next start replays nothing.  After
 * SIGQUIT, or when the postmaster is gone, the process ends at once: the log
 * has all acknowledged entries.
 */
#include "server.h"

/* system */
#include <malloc.h>
#include <signal.h>
#include <unistd.h>

/* lib and utils */
#include "lib/proctitle.h"
#include "lib/random.h"
#include "utils/budget.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/mmgr.h"
#include "utils/priority.h"

/* this layer and below */
#include "common/logop.h"
#include "raftworker/health/diskspace.h"
#include "raftworker/archive/archiver.h"
#include "raftworker/bootstrap/encrypt.h"
#include "raftworker/bootstrap/filecheck.h"
#include "raftworker/bootstrap/snapshot_install.h"
#include "raftworker/corrupt/corrupt_check.h"
#include "raftworker/corrupt/corrupt_status.h"
#include "raftworker/sandbox.h"
#include "raftworker/snapshot_transfer.h"
#include "raftworker/worker.h"
#include "raftworker/worker_internal.h"
#include "state/apply/apply.h"
#include "state/membership/member.h"
#include "state/snapshot/statekind.h"
#include "storage/cow/store.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"
#include "storage/ipc/ring.h"
#include "storage/tables/persist.h"

/*
 * All writes wait for this process, so it has the share of three backends.
 * With much more, it would sync the log for each write before a batch gathers.
 */
#define NICE_OFFSET 5
/*
 * The node knows why a request times out, so it responds before the backend's
 * own timeout.
 */
#define RESPONSE_AHEAD_MS 250
#define EXIT_AT_ONCE 2

static int death_fd = -1;
static char tables_dir[PATH_MAX];
static char log_dir[PATH_MAX];

static void set_signals(void);
static void limit_free_heap(void);
static void exit_at_once(int signo);
static void load_tables(PersistMeta *meta);
static void measure_tables(void);
static void before_table_write(void);
static void on_table_progress(void);
static void on_table_damage(bool is_damaged);
static void on_verify_step(int64_t verified_us);
static bool read_table_row(TableId table, Buf *key, Buf *record,
						   uint64_t *index);
static void on_durable(void *arg, uint64_t index, uint64_t term);
static void on_vacuumed(void *arg, uint64_t seq, int rc);
static LogOptions log_options(const PersistMeta *meta);
static RaftLog *load_log(const PersistMeta *meta, RaftNode *node);
static void take_entry(void *arg, const LogEntry *entry);
static void start(const PersistMeta *meta, RaftLog *log, RaftNode *node);

void
raftworker_set_death_fd(int fd)
{
	death_fd = fd;
}

/*
 * Load tables and log, start the threads, and run the consensus loop.  Does not
 * return.
 */
void
RaftWorkerMain(int slot)
{
	PersistMeta meta;
	LogOptions options;
	RaftNode *node;
	RaftLog *log;

	elog_set_process_name("raft worker");
	proctitle_set("raft worker");
	set_signals();
	limit_free_heap();
	worker_sandbox_enter(SANDBOX_WORKER, guc_data_dir, NULL);
	/* not earlier, because the broker must be able to reopen /dev/stdout */
	elog_keep_only_outputs();
	priority_lower(NICE_OFFSET);

	store_attach_writer();
	rusage_start();
	control_attach_slot(slot);
	atomic_store(&control_self()->state, SLOT_ACTIVE);
	ring_attach_worker();
	snprintf(tables_dir, sizeof(tables_dir), "%s/tables", guc_data_dir);
	snprintf(log_dir, sizeof(log_dir), "%s/log", guc_data_dir);

	snapshot_send_take_settings();
	mempressure_take_settings();
	encrypt_take_keys();
	snapshot_install_tables(guc_data_dir);
	diskspace_init(tables_dir, log_dir);
	load_tables(&meta);
	filecheck_vote(guc_data_dir);
	bootstrap_check_first_start(&meta);
	options = log_options(&meta);
	snapshot_install_fit_log(guc_data_dir, &options, &meta);
	archiver_start(&meta, diskspace_can_spare);
	force_if_requested(&options, &meta);
	repair_if_marked();
	corrupt_status_init();
	node = node_create(meta.applied_index);
	log = load_log(&meta, node);
	/* before the measurement, because it deletes what a crash has left */
	persist_start_thread();
	diskspace_note_store(store_draft());
	diskspace_measure();
	start(&meta, log, node);
	/* the buffers of the start take several megabytes */
	(void) malloc_trim(0);
	consensus_run();
	if (repair_is_marked())
		worker_start_over();

	logthread_stop();
	node_destroy(node);
	applythread_stop();
	(void) persist_stop();
	archiver_stop();
	log_close(log);
	elog_info("raft worker has stopped");
	_exit(0);
}

/*
 * What the engine needs of tables and vote file.  FATAL without a valid vote.
 */
EngineStart
worker_engine_start(const char *vote_dir, const PersistMeta *meta,
					uint64_t last_index)
{
	char error[1024];
	EngineStart engine = {
		.id = meta->member_id,
		.address = "",
		.election_timeout_ms = (uint32_t) guc_election_timeout,
		.heartbeat_ms = (uint32_t) guc_heartbeat_interval,
		.applied_index = meta->applied_index,
		.applied_term = meta->applied_term,
		.configuration = buf_bytes(&meta->configuration),
		.configuration_index = meta->configuration_index,
		.first_index = last_index + 1,
	};

	rollback_check_mark(vote_dir);
	if (!vote_load(vote_dir, &engine.term, &engine.voted_for, error,
				   sizeof(error)))
		elog_fatal_errno(errno, "%s", error);
	return engine;
}

/*
 * Called before the first thread starts, because threads inherit the mask.  The
 * consensus thread reads the blocked signals from a descriptor.  SIGINT and
 * SIGTERM are ignored: a terminal or systemd sends them to all processes, but
 * the postmaster decides when this one ends.
 */
static void
set_signals(void)
{
	struct sigaction at_once = {.sa_handler = exit_at_once};
	struct sigaction ignore = {.sa_handler = SIG_IGN};
	sigset_t blocked;

	sigemptyset(&blocked);
	sigaddset(&blocked, CONTROL_STOP_SIGNAL);
	sigaddset(&blocked, CONTROL_VERIFY_SIGNAL);
	sigaddset(&blocked, SIGHUP);
	sigprocmask(SIG_BLOCK, &blocked, NULL);
	sigaction(SIGQUIT, &at_once, NULL);
	sigaction(SIGINT, &ignore, NULL);
	sigaction(SIGTERM, &ignore, NULL);
	sigaction(SIGPIPE, &ignore, NULL);
}

static void
exit_at_once(int signo)
{
	_exit(EXIT_AT_ONCE);
}

/*
 * Load the tables into the store, and publish the ids and the index found
 * there.
 */
static void
load_tables(PersistMeta *meta)
{
	PersistOptions options = {
		.dir = tables_dir,
		.load = apply_load_tables,
		.queue_bytes = server_budget.persist_queue_bytes,
		.checkpoint_bytes =
			size_min((size_t) guc_checkpoint_bytes, server_budget.replay_bytes),
		.checkpoint_interval_ms = (uint32_t) guc_checkpoint_interval,
		.before_write = before_table_write,
		.on_progress = on_table_progress,
		.on_damage = on_table_damage,
		.read_row = read_table_row,
		.on_durable = on_durable,
		.on_vacuumed = on_vacuumed,
		.on_verify_step = on_verify_step,
	};
	RaftStatus *status = raftstatus_get();

	memset(meta, 0, sizeof(*meta));
	persist_open_and_load(&options, meta);
	atomic_store(&status->cluster_id, meta->cluster_id);
	atomic_store(&status->member_id, meta->member_id);
	atomic_store(&status->commit_index, meta->applied_index);
	measure_tables();
}

/* Publish the sizes of the tables, after a start, a checkpoint or a vacuum. */
static void
measure_tables(void)
{
	RaftStatus *status = raftstatus_get();
	const TableSizes sizes = persist_measure();

	atomic_store(&status->db_size_bytes, sizes.file_bytes);
	atomic_store(&status->reclaimable_bytes, sizes.dead_bytes);
	diskspace_note_tables(sizes.rewritable_bytes);
}

/* Thread: persist.  The archive and the reserve stay ahead of the tables. */
static void
before_table_write(void)
{
	spool_sync();
	diskspace_follow_tables();
}

/*
 * Thread: persist.  Apply may wait long for a large deletion or a checkpoint.
 * The watchdog must not blame a disk that keeps responding.
 */
static void
on_table_progress(void)
{
	atomic_fetch_add(&raftstatus_get()->table_waits, 2);
}

/* Thread: persist.  PersistOptions.on_damage. */
static void
on_table_damage(bool is_damaged)
{
	raftstatus_note(CONDITION_TABLES_DAMAGED, is_damaged);
}

/* Thread: persist.  PersistOptions.on_verify_step. */
static void
on_verify_step(int64_t verified_us)
{
	Assert(verified_us == 0 || verified_us >= raftstatus_get()->verified_us);
	if (verified_us != 0)
		atomic_store(&raftstatus_get()->verified_us, verified_us);
	atomic_fetch_add(&raftstatus_get()->verify_steps, 1);
}

/*
 * Thread: persist.  PersistOptions.read_row.  Each row has a hold of its own,
 * so that a slow or full disk keeps no old version in memory.
 */
static bool
read_table_row(TableId table, Buf *key, Buf *record, uint64_t *index)
{
	StoreHold hold;
	const StoreVersion *v = store_hold_in_worker(&hold);
	const bool has_row = statekind_next_row(v, table, key, record);

	*index = v->applied_index;
	store_release_in_worker(&hold);
	return has_row;
}

/* Thread: persist. */
static void
on_durable(void *arg, uint64_t index, uint64_t term)
{
	measure_tables();
	diskspace_measure();
	consensus_durable(index, term);
	counter_add(COUNTER_CHECKPOINTS, 1);
}

/* Thread: persist. */
static void
on_vacuumed(void *arg, uint64_t seq, int rc)
{
	RaftStatus *status = raftstatus_get();

	measure_tables();
	diskspace_measure();
	consensus_wake();
	if (seq == 0)
		return;
	atomic_store(&status->defragment_rc, rc);
	atomic_store(&status->defragmented, seq);
}

static LogOptions
log_options(const PersistMeta *meta)
{
	return (LogOptions) {
		.dir = log_dir,
		.segment_bytes = (uint64_t) guc_raft_log_segment_bytes,
		.io = diskspace_log_io(),
		.cluster_id = meta->cluster_id,
	};
}

static RaftLog *
load_log(const PersistMeta *meta, RaftNode *node)
{
	LogOptions options = log_options(meta);
	char error[2048];
	RaftLog *log;

	log = log_load(&options, meta->applied_index, take_entry, node, error,
				   sizeof(error));
	if (log == NULL)
		elog_fatal_errno(errno, "%s", error);
	atomic_store(&raftstatus_get()->last_index, log_last_index(log));
	elog_info("tables are at index %" PRIu64 ", log at index %" PRIu64,
			  meta->applied_index, log_last_index(log));
	return log;
}

/* For log_load(): the node keeps the entry, if apply has to see it again. */
static void
take_entry(void *arg, const LogEntry *entry)
{
	node_load(arg, entry);
}

/* Read the vote, then start the log and apply threads and the node. */
static void
start(const PersistMeta *meta, RaftLog *log, RaftNode *node)
{
	ConsensusStart s = {
		.node = node,
		.options.timeout_ms =
			(uint32_t) guc_request_timeout_ms() - RESPONSE_AHEAD_MS,
		.options.ops = submission_node_ops,
		.options.engine =
			worker_engine_start(log_dir, meta, log_last_index(log)),
		.log_dir = log_dir,
		.death_fd = death_fd,
	};

	Assert(log != NULL && node != NULL);
	s.options.origin = random_uint64();
	s.options.engine.seed = (uint32_t) s.options.origin;

	logthread_start(log);
	applythread_start(apply_create(&applythread_persist, log_last_index(log)),
					  meta->applied_index);
	consensus_init(&s);
}

/*
 * By default, glibc learns from large buffers to keep up to 64 MB of free
 * memory for each thread.  Tie that amount to the budget for the queues.
 */
static void
limit_free_heap(void)
{
	const int bytes = (int) server_budget.log_queue_bytes;

	(void) mallopt(M_MMAP_THRESHOLD, bytes / 8);
	(void) mallopt(M_TRIM_THRESHOLD, bytes / 2);
}
