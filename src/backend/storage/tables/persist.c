/*
 * persist.c
 *    The queue from apply to the tables, and the thread that writes it.
 *
 *  apply thread                       persist thread
 *    persist_put ...  -> filling
 *    persist_submit   -> queue (bounded) -> a moment later, tables_put ...
 *                                        -> checkpoint by bytes or time
 *                                        -> on_durable(index, term)
 *
 * A batch is one growing buffer of encoded changes:
 *  u8 what (CHANGE_x), u8 table, key, value (varint length and bytes each)
 *
 * No request waits for the tables.  The thread therefore collects changes for
 * LINGER_MS, or up to linger_bytes(), because waking up for each put would cost
 * more than the put itself.  With an archive, each batch also costs a sync of
 * the spool.  Changes that are submitted meanwhile join the last batch of the
 * queue.
 *
 * During a vacuum pass, the thread alternates between a batch and a step of the
 * pass.  Both have about the same size, so neither can starve the other.
 *
 * A stop writes the queue for at most STOP_WRITE_MS.  The next start replays
 * the other changes from the log, as after a crash.  The removal of compacted
 * versions is in no log entry; each start looks for such versions again.
 *
 * The thread reads the files again from time to time, and before a stop, while
 * the memory still has what a damaged file has lost.  The next checkpoint
 * writes a damaged small table anew; see prepare_checkpoint().
 *
 * Errors of the tables are PANIC.  Apply has already published the changes, so
 * the tables would never catch up with the log, and a later checkpoint would
 * allow the log to forget entries that the tables do not have.  check()
 * has the exceptions.  A full volume is no error while the queue has room.
 */
#include "server.h"

/* system */
#include <pthread.h>
#include <sys/queue.h>
#include <time.h>

/* lib and utils */
#include "lib/thread.h"
#include "utils/budget.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/injection.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "common/condition.h"
#include "storage/ipc/control.h"
#include "storage/tables/persist.h"
#include "storage/tables/reserve.h"
#include "vacuum.h"

#define BATCH_FIRST_BYTES 4096
/* a batch is written after this time, or at the latest with so much work */
#define LINGER_MS 100
#define LINGER_MAX_BYTES (1024 * 1024)
/* a stop writes the queue for at most this time */
#define STOP_WRITE_MS 3000
/* batches are joined up to this size, and such a buffer is used again */
#define BATCH_KEEP_BYTES (1024 * 1024)
/* between two attempts to write to a full volume */
#define SPACE_RETRY_MS 250
/* see is_worth_a_checkpoint() */
#define CHEAP_CHECKPOINT_BYTES (1024 * 1024)
#define CHECKPOINT_COST_FACTOR 4
#define MAX_POSTPONED_INTERVALS 10
/* the files are verified after so many checkpoint intervals */
#define VERIFY_INTERVALS 10
/* the size of a version's removal in a batch */
#define REMOVAL_BYTES (4 + TABLE_KEY_BYTES)

#define CHANGE_PUT 1
#define CHANGE_REMOVE 2
#define CHANGE_CONFIGURATION 3 /* the key is its index */

typedef struct Batch
{
	TAILQ_ENTRY(Batch) link;
	Buf changes;
	uint32_t nchanges;
	uint32_t nremovals; /* of versions */
	uint32_t nsubmits;
	uint64_t work_bytes;   /* see persist_add_work() */
	bool is_urgent;		   /* a checkpoint follows at once */
	uint64_t vacuum_seqno; /* a request that waits for this batch, or 0 */
	uint64_t index;
	uint64_t term;
	int64_t kv_revision;
	int64_t compacted_revision;
} Batch;

typedef TAILQ_HEAD(BatchQueue, Batch) BatchQueue;

typedef struct Persist
{
	/* set at open, never changed until the end */
	PersistOptions options;
	Tables *tables;
	pthread_t thread;
	bool has_thread;

	/* apply thread only */
	Batch *filling;

	/* protected by lock */
	pthread_mutex_t lock;
	pthread_cond_t has_work; /* for the persist thread */
	pthread_cond_t has_room; /* for the apply thread */
	BatchQueue queue;
	uint64_t queued_bytes;		/* with those being written */
	uint64_t queued_work_bytes; /* at least queued_bytes */
	uint64_t queued_removals;
	int64_t linger_until_ms;
	bool is_full; /* apply waits for room */
	Batch *spare; /* an empty one to use again, or NULL */
	bool is_stopping;
	int64_t stop_until_ms; /* then the rest of the queue is left out */
	uint64_t last_seqno;   /* numbers the requests for vacuum passes */
	uint64_t full_seqno;   /* the last one of persist_defragment() */
	uint64_t due_seqno;	   /* the last one whose batches have left the queue */
	bool is_verification_requested;

	/* atomic: set with lock, and reset by the persist thread */
	_Atomic bool is_checkpoint_requested;

	/* persist thread only */
	PersistMeta meta;	   /* as of the last batch that was written */
	Vacuum *vacuum;		   /* the running pass, or NULL */
	uint64_t vacuum_seqno; /* of that pass, or of the last one */
	bool is_defragmenting; /* it is a full pass */
	bool has_made_room;	   /* it has dropped a file */
	uint64_t bytes_since_checkpoint;
	bool is_dirty; /* changed since the last checkpoint */
	int64_t dirty_since_ms;
	bool lacks_room;		/* see is_time_for_checkpoint() */
	bool has_dropped_files; /* since the last checkpoint */
	bool has_warned;		/* of a full volume, likewise */
	bool gives_up_for_stop; /* see check() for these two */
	int failure;
	int64_t verified_ms;
	uint32_t next_verified_run; /* for tables_verify_run() */
	int64_t verifying_since_us; /* of a requested verification; 0: none runs */
	bool is_damaged;			/* a start would fail */
	uint32_t nrepairs;	 /* damaged files that the next checkpoint replaces */
	uint64_t read_index; /* the newest of any row that was read from memory */
} Persist;

static Persist persist;

/* atomic, and outside of `persist`, because they are also used after the stop
 */
static _Atomic uint64_t backlog_bytes;
static _Atomic uint64_t backlog_limit = UINT64_MAX;

static Batch *batch_create(void);
static void batch_destroy(Batch *batch);
static void batch_recycle(Batch *batch);
static uint64_t queue_limit(void);
static bool is_far_behind(void);
static void wait_for_room(uint64_t bytes);
static void enqueue(Batch *batch);
static uint64_t batch_bytes(const Batch *batch);
static void add_change(uint8_t what, int table, Bytes key, Bytes value);
static void *persist_main(void *arg);
static uint64_t request_vacuum(bool is_full);
static void leave_rest(void);
static bool take_batch(Batch **batch);
static Batch *dequeue(void);
static void linger(void);
static uint64_t linger_bytes(void);
static void write_batch(Batch *batch);
static void write_change(Cursor *changes);
static void vacuum_if_due(void);
static void finish_vacuum(void);
static bool verify_if_requested(void);
static void verify_if_due(void);
static void verify_next_run(void);
static void verify_and_repair(void);
static int64_t verify_deadline_ms(void);
static void count_work(uint64_t bytes);
static bool checkpoint_is_due(void);
static bool is_time_for_checkpoint(void);
static int64_t checkpoint_deadline_ms(void);
static bool is_worth_a_checkpoint(void);
static void checkpoint(void);
static void write_checkpoint(void);
static void prepare_checkpoint(void);
static void catch_up(void);
static bool read_row(TableId table, Buf *key, Buf *record);
static bool wait_for_space(int error);
static void report_damage(const char *message, bool is_repairable);
static void set_damaged(bool is_damaged);
static void review_damage(void);
static void check(int rc);

/*
 * Create the tables with their first records, and make them durable.  fill,
 * which may be NULL, adds more.  Any failure is FATAL.
 */
void
persist_initialise(const char *dir, const PersistMeta *meta, PersistFillFn fill,
				   void *arg)
{
	static const uint8_t off[] = {0};
	static const uint8_t one[] = {0, 0, 0, 0, 0, 0, 0, 1};
	Tables *tables;

	(void) tables_create(dir, &tables);
	(void) meta_write(tables, meta);
	(void) tables_put(tables, TABLE_AUTH, AUTH_KEY_ENABLED,
					  bytes_make(off, sizeof(off)));
	(void) tables_put(tables, TABLE_AUTH, AUTH_KEY_REVISION,
					  bytes_make(one, sizeof(one)));
	if (fill != NULL)
		fill(arg, tables);
	(void) INJECTION_POINT("init-records-written");
	tables_require(tables, tables_checkpoint(tables));
	tables_close(tables);
}

/*
 * Open the tables and load them in the calling thread.  No file changes, and no
 * batch can be submitted, before persist_start_thread().
 */
void
persist_open_and_load(const PersistOptions *options, PersistMeta *meta)
{
	Assert(options->load != NULL);
	persist = (Persist) {.options = *options};
	pthread_mutex_init(&persist.lock, NULL);
	pthread_cond_init(&persist.has_work, NULL);
	pthread_cond_init(&persist.has_room, NULL);
	TAILQ_INIT(&persist.queue);
	persist.filling = batch_create();

	/* the first read reports a failure */
	(void) tables_open(options->dir, &persist.tables);
	meta_read(persist.tables, &persist.meta);
	*meta = persist.meta;
	buf_init(&meta->configuration, NULL);
	buf_append(&meta->configuration, persist.meta.configuration.data,
			   persist.meta.configuration.len);
	options->load(persist.tables, meta);
}

/*
 * For a caller whose batches will differ from its published state, before
 * persist_start_thread().  A damaged small table is then a failure.
 */
void
persist_disable_repairs(void)
{
	Assert(persist.tables != NULL && !persist.has_thread);
	persist.options.read_row = NULL;
}

/* Delete what a crash has left, and start the thread.  A failure is FATAL. */
void
persist_start_thread(void)
{
	const TableHooks hooks = {
		.on_progress = persist.options.on_progress,
		.wait_for_space = wait_for_space,
		.on_damage = report_damage,
		.read_row = persist.options.read_row != NULL ? read_row : NULL,
	};

	Assert(persist.tables != NULL && !persist.has_thread);
	tables_require(persist.tables,
				   tables_begin_writing(persist.tables, &hooks));
	persist.verified_ms = clock_monotonic_ms();
	persist.thread = thread_start(persist_main, "the persist thread");
	persist.has_thread = true;
}

void
persist_put(int table, Bytes key, Bytes value)
{
	add_change(CHANGE_PUT, table, key, value);
}

void
persist_remove(int table, Bytes key)
{
	add_change(CHANGE_REMOVE, table, key, BYTES_EMPTY);
	persist.filling->nremovals += table == TABLE_KEY;
}

/*
 * Add the configuration to the open batch, so that it is committed together
 * with the batch's applied index.  Thread: apply.
 */
void
persist_configuration(Bytes encoded, uint64_t index)
{
	add_change(CHANGE_CONFIGURATION, TABLE_META,
			   bytes_make(&index, sizeof(index)), encoded);
}

void
persist_add_work(uint64_t bytes)
{
	persist.filling->work_bytes += bytes;
}

void
persist_urge_checkpoint(void)
{
	persist.filling->is_urgent = true;
}

/*
 * Thread: apply.  Queue the changes since the last call.  Waits while the queue
 * is full.  A batch that is larger than the whole queue enters when the queue
 * is empty.
 */
void
persist_submit(uint64_t applied_index, uint64_t applied_term,
			   int64_t kv_revision, int64_t compacted_revision)
{
	Batch *batch = persist.filling;
	uint64_t bytes = sizeof(*batch) + batch->changes.len;
	bool wakes;

	Assert(persist.has_thread && applied_index >= batch->index);
	batch->work_bytes = size_max(batch->work_bytes, bytes);
	batch->index = applied_index;
	batch->term = applied_term;
	batch->kv_revision = kv_revision;
	batch->compacted_revision = compacted_revision;

	pthread_mutex_lock(&persist.lock);
	wait_for_room(bytes);
	wakes = TAILQ_EMPTY(&persist.queue) || batch->is_urgent ||
			persist.queued_work_bytes + batch->work_bytes >= linger_bytes();
	if (batch->is_urgent)
		persist.linger_until_ms = 0;
	else if (TAILQ_EMPTY(&persist.queue))
		persist.linger_until_ms = clock_monotonic_ms() + LINGER_MS;
	persist.queued_bytes += bytes;
	persist.queued_work_bytes += batch->work_bytes;
	persist.queued_removals += batch->nremovals;
	backlog_bytes += bytes;
	enqueue(batch);
	pthread_mutex_unlock(&persist.lock);

	if (wakes)
		pthread_cond_signal(&persist.has_work);
	if (persist.filling == NULL)
		persist.filling = batch_create();
}

bool
persist_keeps_up(void)
{
	bool has_room;

	pthread_mutex_lock(&persist.lock);
	has_room = persist.queued_bytes < queue_limit() / 2 && !is_far_behind();
	pthread_mutex_unlock(&persist.lock);
	return has_room;
}

/*
 * Removals get a third of the queue.  Other changes do not count, so that a
 * compaction proceeds even if clients keep the queue full.
 */
bool
persist_has_room_for_removals(void)
{
	bool has_room;

	pthread_mutex_lock(&persist.lock);
	has_room = persist.queued_removals * REMOVAL_BYTES <= queue_limit() / 3;
	pthread_mutex_unlock(&persist.lock);
	return has_room;
}

/* Unlike persist_urge_checkpoint(), this needs no batch. */
void
persist_request_checkpoint(void)
{
	pthread_mutex_lock(&persist.lock);
	persist.is_checkpoint_requested = true;
	pthread_cond_signal(&persist.has_work);
	pthread_mutex_unlock(&persist.lock);
}

void
persist_request_verification(void)
{
	pthread_mutex_lock(&persist.lock);
	persist.is_verification_requested = true;
	pthread_cond_signal(&persist.has_work);
	pthread_mutex_unlock(&persist.lock);
}

uint64_t
persist_backlog_bytes(void)
{
	return backlog_bytes;
}

void
persist_limit_backlog(uint64_t bytes)
{
	Assert(bytes > 0);
	backlog_limit = bytes;
}

void
persist_vacuum(void)
{
	(void) request_vacuum(false);
}

uint64_t
persist_defragment(void)
{
	return request_vacuum(true);
}

/*
 * Stop the thread, if it was started, and close the tables.  Batches that are
 * not written within STOP_WRITE_MS are dropped, and the next start replays them
 * from the log.
 */
int
persist_stop(void)
{
	int rc;

	if (persist.has_thread)
	{
		pthread_mutex_lock(&persist.lock);
		persist.is_stopping = true;
		persist.stop_until_ms = clock_monotonic_ms() + STOP_WRITE_MS;
		pthread_cond_signal(&persist.has_work);
		pthread_mutex_unlock(&persist.lock);
		pthread_join(persist.thread, NULL);
		leave_rest();
	}
	if (persist.vacuum != NULL)
		(void) vacuum_end(persist.vacuum);
	tables_close(persist.tables);
	batch_destroy(persist.filling);
	batch_destroy(persist.spare);
	buf_free(&persist.meta.configuration);
	pthread_cond_destroy(&persist.has_work);
	pthread_cond_destroy(&persist.has_room);
	pthread_mutex_destroy(&persist.lock);
	rc = persist.failure;
	persist = (Persist) {.tables = NULL};
	return rc;
}

TableSizes
persist_measure(void)
{
	return tables_measure(persist.tables);
}

/* Drop what the thread has not written; the next start has it from the log. */
static void
leave_rest(void)
{
	uint64_t n = 0;
	Batch *batch;

	while ((batch = TAILQ_FIRST(&persist.queue)) != NULL)
	{
		TAILQ_REMOVE(&persist.queue, batch, link);
		n += batch->nchanges;
		batch_destroy(batch);
	}
	if (n > 0)
		elog_info("%" PRIu64 " table changes are deferred to the next start",
				  n);
}

/*
 * Have a pass begin after the batches that are queued now, which may contain
 * the removals that it is for.  Returns the number of the request.
 */
static uint64_t
request_vacuum(bool is_full)
{
	uint64_t seqno;

	pthread_mutex_lock(&persist.lock);
	seqno = ++persist.last_seqno;
	if (is_full)
		persist.full_seqno = seqno;
	if (TAILQ_EMPTY(&persist.queue))
		persist.due_seqno = seqno;
	else
		TAILQ_LAST(&persist.queue, BatchQueue)->vacuum_seqno = seqno;
	pthread_cond_signal(&persist.has_work);
	pthread_mutex_unlock(&persist.lock);
	return seqno;
}

static Batch *
batch_create(void)
{
	Batch *batch = xcalloc(1, sizeof(*batch));

	batch->nsubmits = 1;
	buf_init(&batch->changes, NULL);
	buf_reserve(&batch->changes, BATCH_FIRST_BYTES);
	return batch;
}

static void
batch_destroy(Batch *batch)
{
	if (batch == NULL)
		return;
	buf_free(&batch->changes);
	free(batch);
}

/* Keep one empty batch for apply, which saves allocations.  Lock held. */
static void
batch_recycle(Batch *batch)
{
	if (persist.spare != NULL || batch->changes.cap > BATCH_KEEP_BYTES)
	{
		batch_destroy(batch);
		return;
	}
	batch->changes.len = 0;
	batch->nchanges = batch->nremovals = 0;
	batch->work_bytes = 0;
	batch->is_urgent = false;
	batch->vacuum_seqno = 0;
	batch->nsubmits = 1;
	persist.spare = batch;
}

/* The size of the queue at which apply waits. */
static uint64_t
queue_limit(void)
{
	return size_min(persist.options.queue_bytes, backlog_limit);
}

/*
 * Entries that change little take little room in the queue, but a start must
 * hold them in memory.  Do these fill the memory for that?  Lock held.
 */
static bool
is_far_behind(void)
{
	Assert(persist.queued_work_bytes >= persist.queued_bytes);
	return persist.queued_work_bytes - persist.queued_bytes >
		   server_budget.replay_bytes;
}

/*
 * Thread: apply.  Return when a batch of this size may enter the queue.  Lock
 * held; other threads can take it meanwhile.
 */
static void
wait_for_room(uint64_t bytes)
{
	while (persist.queued_bytes > 0 &&
		   (persist.queued_bytes + bytes > queue_limit() || is_far_behind()))
	{
		persist.is_full = true;
		pthread_cond_signal(&persist.has_work);
		pthread_cond_wait(&persist.has_room, &persist.lock);
	}
	persist.is_full = false;
}

/*
 * Put a batch at the end of the queue, or its changes into the last batch
 * there.  persist.filling becomes an empty batch, or NULL.  Lock held.
 */
static void
enqueue(Batch *batch)
{
	Batch *tail = TAILQ_LAST(&persist.queue, BatchQueue);

	if (tail != NULL && !batch->is_urgent &&
		tail->work_bytes + batch->work_bytes <= BATCH_KEEP_BYTES)
	{
		buf_append(&tail->changes, batch->changes.data, batch->changes.len);
		tail->nchanges += batch->nchanges;
		tail->nremovals += batch->nremovals;
		tail->nsubmits++;
		tail->work_bytes += batch->work_bytes;
		tail->index = batch->index;
		tail->term = batch->term;
		tail->kv_revision = batch->kv_revision;
		tail->compacted_revision = batch->compacted_revision;
		batch->changes.len = 0;
		batch->nchanges = batch->nremovals = 0;
		batch->work_bytes = 0;
		return;
	}
	TAILQ_INSERT_TAIL(&persist.queue, batch, link);
	persist.filling = persist.spare;
	persist.spare = NULL;
}

static uint64_t
batch_bytes(const Batch *batch)
{
	return batch->nsubmits * sizeof(*batch) + batch->changes.len;
}

/* Append a change to the batch that is being filled. */
static void
add_change(uint8_t what, int table, Bytes key, Bytes value)
{
	Buf *changes = &persist.filling->changes;

	Assert(table >= 0 && table < TABLE_COUNT && key.len > 0);
	buf_put_u8(changes, what);
	buf_put_u8(changes, (uint8_t) table);
	buf_put_bytes(changes, key);
	buf_put_bytes(changes, value);
	persist.filling->nchanges++;
}

/* ---- Thread: persist ---- */

/* Write batches, vacuum steps and checkpoints until the stop. */
static void *
persist_main(void *arg)
{
	Batch *batch;

	(void) pthread_setname_np(pthread_self(), "clav persist");
	while (take_batch(&batch))
	{
		const bool is_urgent = batch != NULL && batch->is_urgent;

		if (batch != NULL)
			write_batch(batch);
		if (is_urgent || checkpoint_is_due())
			checkpoint();
		/* a vacuum step could move an unread run to an earlier position */
		if (verify_if_requested())
			continue;
		vacuum_if_due();
		verify_if_due();
	}
	tables_verify(persist.tables);
	checkpoint();
	return NULL;
}

/*
 * Wait for a batch and take it from the queue; NULL if a checkpoint, a vacuum
 * step or a verification is due instead.  False if the thread must end, because
 * the queue is empty or the time for the stop is over.
 */
static bool
take_batch(Batch **batch)
{
	const int64_t until_ms = clock_earlier(
		verify_deadline_ms(), persist.is_dirty ? checkpoint_deadline_ms() : -1);
	bool is_time = persist.vacuum != NULL || persist.verifying_since_us != 0;
	bool go_on;

	pthread_mutex_lock(&persist.lock);
	while (TAILQ_EMPTY(&persist.queue) && !persist.is_stopping && !is_time &&
		   persist.due_seqno == persist.vacuum_seqno &&
		   !persist.is_verification_requested)
		is_time =
			(persist.is_dirty && persist.is_checkpoint_requested) ||
			!thread_wait_until(&persist.has_work, &persist.lock, until_ms);
	linger();
	go_on =
		!persist.is_stopping || (!TAILQ_EMPTY(&persist.queue) &&
								 clock_monotonic_ms() < persist.stop_until_ms);
	*batch = go_on ? dequeue() : NULL;
	pthread_mutex_unlock(&persist.lock);
	return go_on;
}

/* Take the first batch from the queue; NULL if there is none.  Lock held. */
static Batch *
dequeue(void)
{
	Batch *batch = TAILQ_FIRST(&persist.queue);

	if (batch == NULL)
		return NULL;
	TAILQ_REMOVE(&persist.queue, batch, link);
	persist.due_seqno = size_max(persist.due_seqno, batch->vacuum_seqno);
	return batch;
}

/* Let more changes gather.  Lock held; other threads can take it meanwhile. */
static void
linger(void)
{
	while (!TAILQ_EMPTY(&persist.queue) &&
		   persist.queued_work_bytes < linger_bytes() && !persist.is_full &&
		   !persist.is_stopping && persist.vacuum == NULL &&
		   !persist.is_verification_requested &&
		   persist.verifying_since_us == 0)
	{
		if (!thread_wait_until(&persist.has_work, &persist.lock,
							   persist.linger_until_ms))
			return;
	}
}

/*
 * The queued work that ends linger().  Most of a small queue must stay free for
 * the changes that arrive while a batch is written.
 */
static uint64_t
linger_bytes(void)
{
	return size_min(LINGER_MAX_BYTES, queue_limit() / 4);
}

/* Pass a batch to the tables, and give its room in the queue back. */
static void
write_batch(Batch *batch)
{
	Cursor changes = cursor_make(buf_bytes(&batch->changes));
	int64_t begun_us;

	if (persist.options.before_write != NULL)
		persist.options.before_write();
	begun_us = clock_monotonic_us();
	(void) INJECTION_POINT("persist-before-batch");
	while (cursor_left(&changes) > 0)
		write_change(&changes);
	(void) INJECTION_POINT("persist-after-batch");
	histogram_observe(HISTOGRAM_TABLE_COMMIT, clock_monotonic_us() - begun_us);

	persist.meta.applied_index = batch->index;
	persist.meta.applied_term = batch->term;
	persist.meta.kv_revision = batch->kv_revision;
	persist.meta.compacted_revision = batch->compacted_revision;
	count_work(batch->work_bytes);

	pthread_mutex_lock(&persist.lock);
	Assert(persist.queued_bytes >= batch_bytes(batch));
	persist.queued_bytes -= batch_bytes(batch);
	persist.queued_work_bytes -= batch->work_bytes;
	persist.queued_removals -= batch->nremovals;
	batch_recycle(batch);
	pthread_cond_signal(&persist.has_room);
	pthread_mutex_unlock(&persist.lock);
}

/* Carry out the next change of a batch. */
static void
write_change(Cursor *changes)
{
	uint8_t what;
	uint8_t table;
	Bytes key;
	Bytes value;

	/* PANIC, because only damaged memory can cause this */
	if (!cursor_get_u8(changes, &what) || !cursor_get_u8(changes, &table) ||
		!cursor_get_bytes(changes, &key) || !cursor_get_bytes(changes, &value))
		elog_panic("a batch for the tables is damaged in memory");
	if (what == CHANGE_PUT)
		check(tables_put(persist.tables, (TableId) table, key, value));
	else if (what == CHANGE_REMOVE)
		check(tables_remove(persist.tables, (TableId) table, key));
	else
	{
		Assert(what == CHANGE_CONFIGURATION && key.len == sizeof(uint64_t));
		memcpy(&persist.meta.configuration_index, key.data, sizeof(uint64_t));
		persist.meta.configuration.len = 0;
		buf_append(&persist.meta.configuration, value.data, value.len);
	}
}

/*
 * Take a step of the running pass, or of a new one for all requests that are
 * due.  Dropped files count as work, so that a checkpoint deletes them before
 * they fill the volume, and never has much to delete.
 */
static void
vacuum_if_due(void)
{
	uint64_t dropped_bytes;
	bool is_stopping;

	pthread_mutex_lock(&persist.lock);
	is_stopping = persist.is_stopping;
	if (persist.vacuum == NULL && persist.due_seqno > persist.vacuum_seqno)
	{
		persist.is_defragmenting = persist.full_seqno > persist.vacuum_seqno;
		persist.vacuum_seqno = persist.due_seqno;
		persist.vacuum = vacuum_begin(persist.tables, persist.is_defragmenting);
	}
	pthread_mutex_unlock(&persist.lock);
	if (persist.vacuum == NULL || is_stopping)
		return;
	check(vacuum_step(persist.vacuum, &dropped_bytes));
	if (dropped_bytes > 0)
	{
		count_work(dropped_bytes);
		persist.has_dropped_files = persist.has_made_room = true;
	}
	if (vacuum_is_done(persist.vacuum) || persist.failure != 0)
		finish_vacuum();
	else
		(void) INJECTION_POINT("persist-vacuum-step");
}

/*
 * Delete the files that the pass has dropped, and report its end.  A pass that
 * has lacked room is repeated if it has also made some.
 */
static void
finish_vacuum(void)
{
	int rc = vacuum_end(persist.vacuum);
	const bool repeats = rc == ENOSPC && persist.has_made_room;

	persist.vacuum = NULL;
	persist.has_made_room = false;
	if (persist.is_defragmenting || repeats ||
		(persist.has_dropped_files && is_worth_a_checkpoint()))
		checkpoint();
	if (repeats)
	{
		persist.vacuum = vacuum_begin(persist.tables, persist.is_defragmenting);
		return;
	}
	if (rc == ENOSPC)
		elog_write(
			LOG_LEVEL_WARNING, NULL,
			"Free up some space, and then compact or defragment.",
			"not enough disk space to remove compacted versions from \"%s\"",
			persist.options.dir);
	if (persist.failure != 0)
		rc = persist.failure;
	if (persist.options.on_vacuumed != NULL)
		persist.options.on_vacuumed(
			persist.options.arg,
			persist.is_defragmenting ? persist.vacuum_seqno : 0, rc);
}

/*
 * Take a step of a requested verification; false if there is none.  Each step
 * reads one run.  The last step also reads the other files, and repairs them.
 */
static bool
verify_if_requested(void)
{
	int64_t verified_us = 0;
	bool is_stopping;

	pthread_mutex_lock(&persist.lock);
	is_stopping = persist.is_stopping;
	if (persist.is_verification_requested && persist.verifying_since_us == 0)
	{
		persist.is_verification_requested = false;
		persist.verifying_since_us = clock_monotonic_us();
		persist.next_verified_run = 0;
	}
	pthread_mutex_unlock(&persist.lock);
	if (persist.verifying_since_us == 0 || is_stopping)
		return false;
	(void) INJECTION_POINT("persist-verify-step");
	verify_next_run();
	if (persist.next_verified_run == 0)
	{
		verify_and_repair();
		verified_us = persist.verifying_since_us;
		persist.verifying_since_us = 0;
	}
	if (persist.options.on_verify_step != NULL)
		persist.options.on_verify_step(verified_us);
	return true;
}

/*
 * Look for damage in files that nothing else reads before the next start.  One
 * run at a time is little enough to fit between two batches.
 */
static void
verify_if_due(void)
{
	if (clock_monotonic_ms() < verify_deadline_ms())
		return;
	verify_next_run();
	verify_and_repair();
}

/* Read one run.  After a failure the member stays damaged, so none is read. */
static void
verify_next_run(void)
{
	persist.next_verified_run =
		persist.failure != 0 ?
			0 :
			tables_verify_run(persist.tables, persist.next_verified_run);
}

/* Read and repair the other files, and update the member's state. */
static void
verify_and_repair(void)
{
	if (persist.failure == 0)
	{
		tables_verify(persist.tables);
		review_damage();
	}
	/* see review_damage() */
	if (persist.nrepairs > 0 ||
		(persist.is_damaged && persist.has_dropped_files))
		checkpoint();
	persist.verified_ms = clock_monotonic_ms();
}

/* The time for the next verification. */
static int64_t
verify_deadline_ms(void)
{
	return persist.verified_ms +
		   (int64_t) persist.options.checkpoint_interval_ms * VERIFY_INTERVALS;
}

/* The tables have changed, and a checkpoint would free so many more bytes. */
static void
count_work(uint64_t bytes)
{
	if (!persist.is_dirty)
		persist.dirty_since_ms = clock_monotonic_ms();
	persist.is_dirty = true;
	persist.bytes_since_checkpoint += bytes;
}

/* Does a request, the work, the memory or the time call for a checkpoint? */
static bool
checkpoint_is_due(void)
{
	return persist.is_checkpoint_requested ||
		   persist.bytes_since_checkpoint >=
			   size_min(persist.options.checkpoint_bytes, backlog_limit) ||
		   (persist.failure == 0 && tables_need_checkpoint(persist.tables)) ||
		   is_time_for_checkpoint();
}

/*
 * Has the interval passed?  On a full volume it begins again instead, unless
 * the checkpoint would free space.  Another program may take the blocks of each
 * file that is replaced, and the reserve must last until the operator comes.
 * The first checkpoint there frees space by letting the raft log shrink.
 */
static bool
is_time_for_checkpoint(void)
{
	const bool lacked_room = persist.lacks_room;

	if (!persist.is_dirty || clock_monotonic_ms() < checkpoint_deadline_ms())
		return false;
	persist.lacks_room = reserve_lacks_room(
		persist.options.dir, tables_measure(persist.tables).checkpoint_bytes +
								 CHEAP_CHECKPOINT_BYTES);
	if (!persist.lacks_room || !lacked_room || persist.has_dropped_files)
		return true;
	persist.dirty_since_ms = clock_monotonic_ms();
	return false;
}

/* The time for a checkpoint, if the tables have changed. */
static int64_t
checkpoint_deadline_ms(void)
{
	return persist.dirty_since_ms +
		   (int64_t) persist.options.checkpoint_interval_ms *
			   (is_worth_a_checkpoint() ? 1 : MAX_POSTPONED_INTERVALS);
}

/*
 * Is the cost of a checkpoint in proportion to what it frees?  Otherwise one
 * new lease would rewrite a table of 100 000 in every interval.
 */
static bool
is_worth_a_checkpoint(void)
{
	return tables_measure(persist.tables).checkpoint_bytes <=
		   CHEAP_CHECKPOINT_BYTES +
			   CHECKPOINT_COST_FACTOR * persist.bytes_since_checkpoint;
}

/*
 * Make the changes durable, if there are any, and replace damaged files.  The
 * first checkpoint may find at its end that a file is missing.  If the second
 * finds that too, the file waits for the next occasion.
 */
static void
checkpoint(void)
{
	if (persist.is_dirty)
		write_checkpoint();
	if (persist.nrepairs > 0 && persist.failure == 0)
		write_checkpoint();
}

/* Make one checkpoint, and report its index. */
static void
write_checkpoint(void)
{
	uint32_t nrepaired;

	persist.is_checkpoint_requested = false;
	(void) INJECTION_POINT("persist-before-checkpoint");
	prepare_checkpoint();
	nrepaired = persist.nrepairs;
	check(tables_checkpoint(persist.tables));
	(void) INJECTION_POINT("persist-after-checkpoint");
	persist.is_dirty = persist.has_dropped_files = persist.has_warned = false;
	/* the log has grown, so a timed checkpoint may free space again */
	if (persist.bytes_since_checkpoint >= CHEAP_CHECKPOINT_BYTES)
		persist.lacks_room = false;
	persist.bytes_since_checkpoint = 0;
	pthread_mutex_lock(&persist.lock);
	backlog_bytes = persist.queued_bytes;
	pthread_mutex_unlock(&persist.lock);
	if (persist.failure != 0)
		return;
	Assert(persist.read_index <= persist.meta.applied_index);
	persist.nrepairs -= nrepaired;
	review_damage();
	if (nrepaired > 0)
	{
		counter_add(COUNTER_TABLE_REPAIRS, nrepaired);
		elog_info("repaired %" PRIu32 " file%s in \"%s\"", nrepaired,
				  nrepaired == 1 ? "" : "s", persist.options.dir);
	}
	if (persist.options.on_durable != NULL)
		persist.options.on_durable(persist.options.arg,
								   persist.meta.applied_index,
								   persist.meta.applied_term);
}

/*
 * Write the files of a checkpoint, so that they all match one index.
 *
 * The rows of a damaged small table come from memory while apply continues, so
 * each may belong to another index, up to read_index.  Every row that differs
 * between these indexes is also put or removed by a batch up to read_index.  So
 * the table is exact again when those batches have been written.
 */
static void
prepare_checkpoint(void)
{
	for (;;)
	{
		check(meta_write(persist.tables, &persist.meta));
		check(tables_prepare_checkpoint(persist.tables));
		if (persist.failure != 0 ||
			persist.meta.applied_index >= persist.read_index)
			return;
		(void) INJECTION_POINT("persist-before-catch-up");
		catch_up();
	}
}

/* Write the batches up to read_index, even if the time for a stop is over. */
static void
catch_up(void)
{
	while (persist.meta.applied_index < persist.read_index)
	{
		Batch *batch;

		pthread_mutex_lock(&persist.lock);
		while ((batch = dequeue()) == NULL)
		{
			/* apply has submitted all that it has published before it ends */
			Assert(!persist.is_stopping);
			pthread_cond_wait(&persist.has_work, &persist.lock);
		}
		pthread_mutex_unlock(&persist.lock);
		write_batch(batch);
	}
}

/* TableHooks.read_row. */
static bool
read_row(TableId table, Buf *key, Buf *record)
{
	bool has_row;

	(void) INJECTION_POINT("persist-read-row");
	has_row = persist.options.read_row(table, key, record, &persist.read_index);
	Assert(persist.read_index >= persist.meta.applied_index);
	return has_row;
}

/*
 * TableHooks.wait_for_space.  The member keeps serving from its memory and its
 * raft log.  It gives up when the queue is full, because apply then stands
 * still, and clients are better off at another member.
 */
static bool
wait_for_space(int error)
{
	const int64_t until_ms = clock_monotonic_ms() + SPACE_RETRY_MS;
	bool may_wait;

	if (!persist.has_warned)
		elog_write_errno(
			error, LOG_LEVEL_WARNING, "The raft log has all changes.", NULL,
			"waiting to write the tables in \"%s\": %m", persist.options.dir);
	persist.has_warned = true;
	pthread_mutex_lock(&persist.lock);
	may_wait = !persist.is_full && !persist.is_stopping;
	while (!persist.is_full && !persist.is_stopping &&
		   thread_wait_until(&persist.has_work, &persist.lock, until_ms))
		continue;
	persist.gives_up_for_stop = !may_wait && persist.is_stopping;
	pthread_mutex_unlock(&persist.lock);
	return may_wait;
}

/* TableHooks.on_damage. */
static void
report_damage(const char *message, bool is_repairable)
{
	set_damaged(true);
	if (is_repairable && persist.failure == 0)
	{
		persist.nrepairs++;
		elog_write(
			LOG_LEVEL_WARNING,
			"The member will write this file anew from memory.",
			"Check the disk, and whether another program changes the data directory.",
			"%s", message);
		return;
	}
	counter_add(COUNTER_TABLE_READ_FAILURES, 1);
	elog_write(
		LOG_LEVEL_ERROR,
		persist.failure == 0 ?
			"The data in memory is complete, but the member cannot start again unless it can read this file." :
			"The data in memory is complete, but the member makes no more checkpoints, and may be unable to start again.",
		condition_advice(CONDITION_TABLES_DAMAGED), "%s", message);
}

/* Record and report whether a start would fail. */
static void
set_damaged(bool is_damaged)
{
	persist.is_damaged = is_damaged;
	if (persist.options.on_damage != NULL)
		persist.options.on_damage(is_damaged);
}

/*
 * Notice that all damaged files are readable again, or no longer needed.  The
 * durable manifest names a replaced or dropped file until the next checkpoint.
 */
static void
review_damage(void)
{
	Assert(persist.failure == 0);
	if (persist.nrepairs == 0 && !persist.has_dropped_files &&
		!tables_are_damaged(persist.tables))
		set_damaged(false);
}

/*
 * A failure is a PANIC (see the head of this file), unless a restart would not
 * help: during a stop on a full volume, or if a file is damaged, so that the
 * memory may be the only good copy.  The tables then ignore all further calls,
 * and the raft log keeps its entries because no checkpoint is reported.
 */
static void
check(int rc)
{
	if (likely(rc == 0) || persist.failure != 0)
		return;
	persist.failure = rc;
	tables_verify(persist.tables);
	if (persist.is_damaged || rc == TABLES_DAMAGED)
		report_damage(tables_error(persist.tables), false);
	else if (persist.gives_up_for_stop)
		elog_write_errno(rc, LOG_LEVEL_WARNING, NULL, NULL,
						 "stopping without a checkpoint: %s",
						 tables_error(persist.tables));
	else
		elog_panic_errno(rc, "%s", tables_error(persist.tables));
}
