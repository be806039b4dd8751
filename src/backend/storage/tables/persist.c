/*
 * persist.c
 *    The queue from apply to the tables, and the thread that writes it.
 *
 *  apply thread                       persist thread
 *    persist_put ...  -> filling
 *    persist_submit   -> queue (bounded) -> a moment later one transaction for
 *                                           what is queued, up to ~2048
 *                                           changes, with index, term,
 *                                           revisions
 *                                        -> checkpoint by bytes or time
 *                                        -> on_durable(index, term)
 *
 * A batch is one growing buffer of encoded changes:
 *  u8 what (1 put, 2 remove), u8 table, key, and for a put value
 *  (varint length and bytes each)
 *
 * No request waits for the tables.  The thread therefore collects changes for
 * LINGER_MS, or up to linger_bytes(), because a transaction for each put would
 * cost more than the put itself.  With an archive, each transaction also costs
 * a sync of the spool.  Changes that are submitted meanwhile join the last
 * batch of the queue.
 *
 * A step of a defragmentation occupies the thread for longer than a small queue
 * lasts, and cannot be shortened (see DEFRAGMENT_FACTOR).  When the queue fills
 * up during a step, apply moves the waiting changes to a temporary file
 * (spill.c) instead of waiting.  The next step begins only when all changes
 * that arrived during the previous one are in the tables.
 *
 * on_durable gets the index whose transaction was committed before the
 * checkpoint began.  The same thread commits and makes checkpoints.
 *
 * A stop writes the queue for at most STOP_WRITE_MS.  The next start replays
 * the other changes from the log, as after a crash.  The removal of compacted
 * versions is in no log entry; each start looks for such versions again.
 *
 * Errors of the tables are PANIC.  Apply has already published the changes, so
 * the tables would never catch up with the log, and a later checkpoint would
 * allow the log to forget entries that the tables do not have.
 */
#include "server.h"

/* system */
#include <pthread.h>
#include <sys/queue.h>
#include <time.h>

/* lib and utils */
#include "lib/thread.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/injection.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "doublewrite.h"
#include "persist_internal.h"
#include "spill.h"
#include "storage/ipc/control.h"

/* several batches go into one transaction up to this many changes */
#define TRANSACTION_CHANGES 2048
#define BATCH_FIRST_BYTES 4096
/* a transaction begins after this time, or at the latest with so much work */
#define LINGER_MS 100
#define LINGER_MAX_BYTES (1024 * 1024)
/* a stop writes the queue for at most this time */
#define STOP_WRITE_MS 3000
/* a buffer up to this size is used again */
#define BATCH_KEEP_BYTES (1024 * 1024)
/*
 * A step of a defragmentation is large, up to so many times checkpoint_limit(),
 * because Berkeley DB reads and rewrites all free pages in each step.  Smaller
 * steps would take almost as long, and there would be more of them.
 */
#define DEFRAGMENT_FACTOR 4
#define DEFRAGMENT_MAX_BYTES (32 * 1024 * 1024)
/* for queue and spill file together; as much as the queue of a large machine */
#define SPILL_MAX_BYTES (64 * 1024 * 1024)

#define CHANGE_PUT 1
#define CHANGE_REMOVE 2

typedef struct Batch
{
	TAILQ_ENTRY(Batch) link;
	Buf changes;
	bool is_spilled; /* the changes are in the spill file instead */
	size_t spilled_len;
	uint64_t spilled_offset;
	uint32_t nchanges;
	uint32_t nsubmits;
	uint64_t work_bytes; /* see persist_add_work() */
	bool is_urgent;		 /* a checkpoint follows at once */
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
	TableEnv *env;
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
	uint64_t spilled_bytes; /* the part of queued_bytes that is not in memory */
	uint64_t spill_used_bytes; /* the same, with those that were read back */
	SpillFile *spill;		   /* or NULL; does not change while is_spilling */
	bool is_spilling;		   /* apply is writing to that file */
	bool is_in_step;		   /* of a defragmentation */
	int64_t linger_until_ms;
	bool is_full; /* apply waits for room */
	Batch *spare; /* an empty one to use again, or NULL */
	bool is_stopping;
	int64_t stop_until_ms;		/* then the rest of the queue is left out */
	uint64_t defragment_wanted; /* last sequence number given */
	uint64_t defragment_after;	/* queued bytes that must be written first */

	/* persist thread only */
	uint64_t defragment_running; /* current sequence number, or 0 */
	uint64_t defragment_done;
	TableId defragment_table;
	Buf defragment_from;
	uint64_t defragment_left_bytes; /* reclaimable after the previous pass */
	uint64_t committed_index;
	uint64_t committed_term;
	uint64_t bytes_since_checkpoint;
	bool is_urgent; /* such a batch waits for its checkpoint */
	bool is_dirty;	/* committed since the last checkpoint */
	int64_t dirty_since_ms;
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
static void wait_for_room(uint64_t bytes);
static bool has_room_for(uint64_t bytes);
static bool may_spill(uint64_t bytes);
static void spill_queue(void);
static uint64_t spill_batches(BatchQueue *batches, SpillFile **file);
static void drop_empty_spill(void);
static void enqueue(Batch *batch);
static uint64_t batch_bytes(const Batch *batch);
static void add_change(uint8_t what, int table, Bytes key, Bytes value);
static void *persist_main(void *arg);
static bool take_batches(BatchQueue *batches);
static void leave_rest(void);
static void linger(void);
static uint64_t linger_bytes(void);
static void write_batches(BatchQueue *batches);
static bool defragment_is_due(void);
static bool is_defragmenting(void);
static void set_in_step(bool on);
static void defragment_step(void);
static bool needs_another_pass(void);
static void apply_changes(const Batch *batch);
static void apply_encoded(Bytes changes);
static void put_progress(const Batch *last);
static void put_number(Bytes name, uint64_t number);
static bool checkpoint_is_due(void);
static uint64_t checkpoint_limit(void);
static int64_t checkpoint_deadline_ms(void);
static void checkpoint(void);
static void check(int rc, const char *what);
static int put_meta(void *arg, Bytes key, Bytes value);
static int initialise_records(const TableOps *ops, TableEnv *env,
							  const PersistMeta *meta);
static void number_record_make(uint64_t number,
							   uint8_t record[NUMBER_RECORD_BYTES]);

/*
 * Create the tables with their first records, and make them durable.  fill,
 * which may be NULL, adds more.  Any failure is FATAL.
 */
void
persist_initialise(const TableOps *ops, const char *dir,
				   const PersistMeta *meta, PersistFillFn fill, void *arg)
{
	TableEnv *env;
	int rc = ops->open(dir, true, &env);

	if (rc == EEXIST)
		elog_fatal_hint(NULL, "Specify an empty data directory.",
						"tables already exist in \"%s\"", dir);
	if (rc != 0)
		elog_fatal("could not create tables in \"%s\": %s", dir,
				   ops->text(NULL, rc));
	if ((rc = ops->txn_begin(env)) != 0 ||
		(rc = initialise_records(ops, env, meta)) != 0 ||
		(rc = INJECTION_POINT("init-records-written")) != 0 ||
		(rc = ops->commit(env)) != 0 ||
		(rc = INJECTION_POINT("init-records-committed")) != 0 ||
		(fill != NULL && (rc = fill(arg, ops, env)) != 0) ||
		(rc = ops->checkpoint(env)) != 0)
		elog_fatal("could not write the first records of the tables in "
				   "\"%s\": %s",
				   dir, ops->text(env, rc));
	ops->close(env);
}

/*
 * Pass each row of the table "meta" to put().  Stops at the first error and
 * returns it.
 */
int
tables_write_meta(const PersistMeta *meta, MetaPutFn put, void *arg)
{
	const struct
	{
		Bytes name;
		uint64_t number;
	} numbers[] = {
		{META_FORMAT, TABLES_FORMAT_VERSION},
		{META_CLUSTER_ID, meta->cluster_id},
		{META_MEMBER_ID, meta->member_id},
		{META_APPLIED_INDEX, meta->applied_index},
		{META_APPLIED_TERM, meta->applied_term},
		{META_KV_REVISION, (uint64_t) meta->kv_revision},
		{META_COMPACTED_REVISION, (uint64_t) meta->compacted_revision},
		{META_CONFIGURATION_INDEX, meta->configuration_index},
	};
	Buf configuration;
	int rc = 0;

	for (size_t i = 0; rc == 0 && i < lengthof(numbers); i++)
	{
		uint8_t record[NUMBER_RECORD_BYTES];

		number_record_make(numbers[i].number, record);
		rc = put(arg, numbers[i].name, bytes_make(record, sizeof(record)));
	}
	buf_init(&configuration, NULL);
	buf_put_u8(&configuration, TABLES_RECORD_VERSION);
	buf_append(&configuration, meta->configuration.data,
			   meta->configuration.len);
	if (rc == 0)
		rc = put(arg, META_CONFIGURATION, buf_bytes(&configuration));
	buf_free(&configuration);
	return rc;
}

/*
 * Open the tables and load them in the calling thread.  Batches can be
 * submitted only after persist_start_thread().
 */
void
persist_open_and_load(const PersistOptions *options, PersistMeta *meta)
{
	TableReader reader;
	int rc;

	Assert(options->load != NULL);
	persist = (Persist) {.options = *options};
	rc = options->ops->open(options->dir, false, &persist.env);
	if (rc != 0)
		elog_fatal_hint(NULL, tables_hint(rc),
						"could not open the tables in \"%s\": %s", options->dir,
						options->ops->text(NULL, rc));
	pthread_mutex_init(&persist.lock, NULL);
	pthread_cond_init(&persist.has_work, NULL);
	pthread_cond_init(&persist.has_room, NULL);

	reader = (TableReader) {.ops = options->ops, .env = persist.env};
	tables_read_meta(&reader, meta);
	options->load(&reader, meta);
	persist.committed_index = meta->applied_index;
	persist.committed_term = meta->applied_term;
	TAILQ_INIT(&persist.queue);
	persist.filling = batch_create();
}

void
persist_start_thread(void)
{
	Assert(persist.env != NULL && !persist.has_thread);
	doublewrite_set_progress_hook(persist.options.on_progress);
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
}

/*
 * Add the configuration to the open batch, so that it is committed together
 * with the batch's applied index.  Thread: apply.
 */
void
persist_configuration(Bytes encoded, uint64_t index)
{
	Buf record;
	uint8_t number[NUMBER_RECORD_BYTES];

	buf_init(&record, NULL);
	buf_put_u8(&record, TABLES_RECORD_VERSION);
	buf_append(&record, encoded.data, encoded.len);
	persist_put(TABLE_META, META_CONFIGURATION, buf_bytes(&record));
	buf_free(&record);
	number_record_make(index, number);
	persist_put(TABLE_META, META_CONFIGURATION_INDEX,
				bytes_make(number, sizeof(number)));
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
	has_room = persist.queued_bytes < queue_limit() / 2;
	pthread_mutex_unlock(&persist.lock);
	return has_room;
}

/*
 * May compaction queue more removals?  Removing a long record takes little room
 * in the queue but a long time, so the queued work is measured instead of the
 * bytes.
 */
bool
persist_has_room_for_removals(void)
{
	bool has_room;

	pthread_mutex_lock(&persist.lock);
	Assert(persist.queued_work_bytes >= persist.queued_bytes);
	has_room = persist.queued_work_bytes - persist.queued_bytes <
			   persist.options.queue_bytes;
	pthread_mutex_unlock(&persist.lock);
	return has_room;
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

uint64_t
persist_defragment(void)
{
	uint64_t seqno;

	pthread_mutex_lock(&persist.lock);
	seqno = ++persist.defragment_wanted;
	persist.defragment_after = persist.queued_bytes;
	pthread_cond_signal(&persist.has_work);
	pthread_mutex_unlock(&persist.lock);
	return seqno;
}

/*
 * Stop the thread, if it was started, and close the tables.  Batches that are
 * not written within STOP_WRITE_MS are dropped, and the next start replays them
 * from the log.
 */
void
persist_stop(void)
{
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
	persist.options.ops->close(persist.env);
	batch_destroy(persist.filling);
	batch_destroy(persist.spare);
	spill_destroy(persist.spill);
	buf_free(&persist.defragment_from);
	pthread_cond_destroy(&persist.has_work);
	pthread_cond_destroy(&persist.has_room);
	pthread_mutex_destroy(&persist.lock);
	persist = (Persist) {.env = NULL};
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

uint64_t
persist_size_bytes(void)
{
	return persist.options.ops->size_bytes(persist.env);
}

uint64_t
persist_reclaimable_bytes(void)
{
	return persist.options.ops->reclaimable_bytes(persist.env);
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
	if (persist.spare != NULL || batch->changes.cap > BATCH_KEEP_BYTES ||
		batch->is_spilled)
	{
		batch_destroy(batch);
		return;
	}
	batch->changes.len = 0;
	batch->nchanges = 0;
	batch->work_bytes = 0;
	batch->is_urgent = false;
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
 * Thread: apply.  Return when a batch of this size may enter the queue.  Lock
 * held; other threads can take it meanwhile.
 */
static void
wait_for_room(uint64_t bytes)
{
	while (!has_room_for(bytes))
	{
		if (may_spill(bytes))
			spill_queue();
		if (has_room_for(bytes))
			break;
		persist.is_full = true;
		pthread_cond_signal(&persist.has_work);
		pthread_cond_wait(&persist.has_room, &persist.lock);
	}
	persist.is_full = false;
}

/* Lock held.  Only the changes in memory count. */
static bool
has_room_for(uint64_t bytes)
{
	const uint64_t held = persist.queued_bytes - persist.spilled_bytes;

	Assert(persist.queued_bytes >= persist.spilled_bytes);
	return held == 0 || held + bytes <= queue_limit();
}

/*
 * May the queue be spilled for a batch of this size?  This remains allowed
 * after a step until the file is read back, or apply would wait for all of it.
 * Lock held.
 */
static bool
may_spill(uint64_t bytes)
{
	const uint64_t held = persist.queued_bytes - persist.spilled_bytes;

	return (persist.is_in_step || persist.spill != NULL) &&
		   persist.spill_used_bytes + held + bytes <=
			   size_min(SPILL_MAX_BYTES, backlog_limit);
}

/*
 * Thread: apply.  Move the changes of all waiting batches to the spill file.
 * Lock held, but released for the writes.  The batches are off the queue
 * meanwhile; they are its end, so putting them back preserves the order.
 */
static void
spill_queue(void)
{
	BatchQueue batches = TAILQ_HEAD_INITIALIZER(batches);
	SpillFile *file = persist.spill;
	uint64_t bytes;
	Batch *batch;

	Assert(!persist.is_spilling);
	while ((batch = TAILQ_LAST(&persist.queue, BatchQueue)) != NULL &&
		   !batch->is_spilled)
	{
		TAILQ_REMOVE(&persist.queue, batch, link);
		TAILQ_INSERT_HEAD(&batches, batch, link);
	}
	persist.is_spilling = true;
	pthread_mutex_unlock(&persist.lock);
	bytes = spill_batches(&batches, &file);
	pthread_mutex_lock(&persist.lock);
	persist.is_spilling = false;
	if (persist.spill == NULL)
		persist.spill = file;
	persist.spilled_bytes += bytes;
	persist.spill_used_bytes += bytes;
	TAILQ_CONCAT(&persist.queue, &batches, link);
	pthread_cond_signal(&persist.has_work);
}

/*
 * Thread: apply.  Write batches to *file, which is created if it is NULL.
 * Returns the bytes that they had in the queue.  After an error, such as a full
 * volume, the other batches stay in memory, and apply has to wait.
 */
static uint64_t
spill_batches(BatchQueue *batches, SpillFile **file)
{
	uint64_t bytes = 0;
	Batch *batch;

	TAILQ_FOREACH (batch, batches, link)
	{
		if (*file == NULL)
			*file = spill_create(persist.options.dir);
		if (*file == NULL ||
			(errno = spill_write(*file, buf_bytes(&batch->changes),
								 &batch->spilled_offset)) != 0)
		{
			elog_warning("writes are waiting for a defragmentation: could not "
						 "write a temporary file in \"%s\": %s",
						 persist.options.dir, strerror(errno));
			break;
		}
		batch->is_spilled = true;
		batch->spilled_len = batch->changes.len;
		buf_free(&batch->changes);
		bytes += batch_bytes(batch);
	}
	return bytes;
}

/* Thread: persist.  Remove the spill file once all of it is in the tables. */
static void
drop_empty_spill(void)
{
	SpillFile *file = NULL;

	pthread_mutex_lock(&persist.lock);
	if (persist.spilled_bytes == 0 && !persist.is_spilling)
	{
		file = persist.spill;
		persist.spill = NULL;
		persist.spill_used_bytes = 0;
	}
	pthread_mutex_unlock(&persist.lock);
	spill_destroy(file);
}

/*
 * Put a batch at the end of the queue, or its changes into the last batch
 * there.  persist.filling becomes an empty batch, or NULL.  Lock held.
 */
static void
enqueue(Batch *batch)
{
	Batch *tail = TAILQ_LAST(&persist.queue, BatchQueue);

	if (tail != NULL && !tail->is_spilled && !batch->is_urgent &&
		tail->nchanges + batch->nchanges <= TRANSACTION_CHANGES &&
		tail->work_bytes + batch->work_bytes <= BATCH_KEEP_BYTES)
	{
		buf_append(&tail->changes, batch->changes.data, batch->changes.len);
		tail->nchanges += batch->nchanges;
		tail->nsubmits++;
		tail->work_bytes += batch->work_bytes;
		tail->index = batch->index;
		tail->term = batch->term;
		tail->kv_revision = batch->kv_revision;
		tail->compacted_revision = batch->compacted_revision;
		batch->changes.len = 0;
		batch->nchanges = 0;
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
	return batch->nsubmits * sizeof(*batch) + batch->changes.len +
		   batch->spilled_len;
}

/* Append a put or a removal to the batch that is being filled. */
static void
add_change(uint8_t what, int table, Bytes key, Bytes value)
{
	Buf *changes = &persist.filling->changes;

	Assert(table >= 0 && table < TABLE_COUNT && key.len > 0);
	buf_put_u8(changes, what);
	buf_put_u8(changes, (uint8_t) table);
	buf_put_bytes(changes, key);
	if (what == CHANGE_PUT)
		buf_put_bytes(changes, value);
	persist.filling->nchanges++;
}

/* Thread: persist. */
static void *
persist_main(void *arg)
{
	BatchQueue batches;

	(void) pthread_setname_np(pthread_self(), "clav persist");
	while (take_batches(&batches))
	{
		if (!TAILQ_EMPTY(&batches))
			write_batches(&batches);
		drop_empty_spill();
		if (persist.is_urgent || checkpoint_is_due())
			checkpoint();
		persist.is_urgent = false;
		if (is_defragmenting())
		{
			set_in_step(true);
			defragment_step();
			set_in_step(false);
		}
	}
	if (persist.is_dirty)
		checkpoint();
	return NULL;
}

/*
 * Wait for batches, and take those for one transaction from the queue; none if
 * a checkpoint or defragmentation is due instead.  False if the thread must
 * end, because the queue is empty or the time for the stop is over.
 */
static bool
take_batches(BatchQueue *batches)
{
	Batch *batch;
	uint32_t nchanges = 0;
	uint64_t work_bytes = 0;
	bool is_time = false;
	bool go_on;

	TAILQ_INIT(batches);
	pthread_mutex_lock(&persist.lock);
	while (TAILQ_EMPTY(&persist.queue) && !persist.is_stopping && !is_time &&
		   !defragment_is_due())
	{
		if (!persist.is_dirty)
			pthread_cond_wait(&persist.has_work, &persist.lock);
		else
			is_time = !thread_wait_until(&persist.has_work, &persist.lock,
										 checkpoint_deadline_ms());
	}
	linger();
	if (persist.is_stopping && clock_monotonic_ms() >= persist.stop_until_ms)
	{
		pthread_mutex_unlock(&persist.lock);
		return false;
	}
	go_on = !TAILQ_EMPTY(&persist.queue) || !persist.is_stopping;
	while ((batch = TAILQ_FIRST(&persist.queue)) != NULL &&
		   (TAILQ_EMPTY(batches) ||
			(nchanges + batch->nchanges <= TRANSACTION_CHANGES &&
			 work_bytes + batch->work_bytes <= PERSIST_STEP_BYTES)))
	{
		work_bytes += batch->work_bytes;
		nchanges += batch->nchanges;
		TAILQ_REMOVE(&persist.queue, batch, link);
		TAILQ_INSERT_TAIL(batches, batch, link);
	}
	pthread_mutex_unlock(&persist.lock);
	return go_on;
}

/* Let more changes gather.  Lock held; other threads can take it meanwhile. */
static void
linger(void)
{
	while (!TAILQ_EMPTY(&persist.queue) &&
		   persist.queued_work_bytes < linger_bytes() && !persist.is_full &&
		   !persist.is_stopping && persist.defragment_running == 0)
	{
		if (!thread_wait_until(&persist.has_work, &persist.lock,
							   persist.linger_until_ms))
			return;
	}
}

/*
 * The queued work that ends linger().  Most of a small queue must stay free for
 * the changes that arrive during the transaction.
 */
static uint64_t
linger_bytes(void)
{
	return size_min(LINGER_MAX_BYTES, queue_limit() / 4);
}

/* All batches of the list in one transaction, with the progress of the last. */
static void
write_batches(BatchQueue *batches)
{
	const TableOps *ops = persist.options.ops;
	int64_t begun_us;
	uint64_t bytes = 0;
	const Batch *last = TAILQ_LAST(batches, BatchQueue);
	Batch *batch;

	if (persist.options.before_write != NULL)
		persist.options.before_write();
	begun_us = clock_monotonic_us();
	check(ops->txn_begin(persist.env), "begin a transaction on");
	TAILQ_FOREACH (batch, batches, link)
	{
		apply_changes(batch);
		check(INJECTION_POINT("persist-in-transaction"), "write to");
		bytes += batch_bytes(batch);
		persist.bytes_since_checkpoint += batch->work_bytes;
		persist.is_urgent |= batch->is_urgent;
	}
	put_progress(last);
	check(INJECTION_POINT("persist-before-commit"), "commit to");
	check(ops->commit(persist.env), "commit to");
	check(INJECTION_POINT("persist-after-commit"), "commit to");
	histogram_observe(HISTOGRAM_TABLE_COMMIT, clock_monotonic_us() - begun_us);

	persist.committed_index = last->index;
	persist.committed_term = last->term;
	if (!persist.is_dirty)
		persist.dirty_since_ms = clock_monotonic_ms();
	persist.is_dirty = true;

	pthread_mutex_lock(&persist.lock);
	while ((batch = TAILQ_FIRST(batches)) != NULL)
	{
		TAILQ_REMOVE(batches, batch, link);
		persist.queued_work_bytes -= batch->work_bytes;
		if (batch->is_spilled)
			persist.spilled_bytes -= batch_bytes(batch);
		batch_recycle(batch);
	}
	Assert(persist.queued_bytes >= bytes);
	persist.queued_bytes -= bytes;
	persist.defragment_after -= size_min(persist.defragment_after, bytes);
	pthread_cond_signal(&persist.has_room);
	pthread_mutex_unlock(&persist.lock);
}

/*
 * The removals of an earlier compaction come first, and so do the changes that
 * arrived during the previous step.  Lock held.
 */
static bool
defragment_is_due(void)
{
	return persist.defragment_wanted > persist.defragment_done &&
		   persist.defragment_after == 0 && persist.spill == NULL &&
		   !persist.is_spilling;
}

/*
 * Is a step due?  Start a defragmentation for the newest sequence number,
 * unless one is running.
 */
static bool
is_defragmenting(void)
{
	uint64_t seqno;

	pthread_mutex_lock(&persist.lock);
	seqno = defragment_is_due() && !persist.is_stopping ?
				persist.defragment_wanted :
				0;
	pthread_mutex_unlock(&persist.lock);
	if (seqno != 0 && persist.defragment_running == 0)
	{
		persist.defragment_running = seqno;
		persist.defragment_table = 0;
		persist.defragment_from.len = 0;
		persist.defragment_left_bytes = UINT64_MAX;
	}
	return seqno != 0;
}

/* Thread: persist.  Note that a step begins or ends; see may_spill(). */
static void
set_in_step(bool on)
{
	pthread_mutex_lock(&persist.lock);
	persist.is_in_step = on;
	persist.defragment_after = persist.queued_bytes;
	pthread_cond_signal(&persist.has_room);
	pthread_mutex_unlock(&persist.lock);
}

/*
 * Defragment a part of one table.  The thread writes batches between the
 * steps, so that the tables keep up with apply.  A step that fails has changed
 * nothing; the rest of the tables is then skipped.
 */
static void
defragment_step(void)
{
	const TableOps *ops = persist.options.ops;
	uint64_t bytes =
		DEFRAGMENT_FACTOR *
		size_min(checkpoint_limit(), DEFRAGMENT_MAX_BYTES / DEFRAGMENT_FACTOR);
	int rc = ops->compact(persist.env, persist.defragment_table,
						  &persist.defragment_from, &bytes);

	(void) INJECTION_POINT("persist-defragment-step");
	persist.bytes_since_checkpoint += bytes;
	if (rc != 0)
		elog_warning("could not defragment table \"%s\": %s",
					 table_name(persist.defragment_table),
					 ops->text(persist.env, rc));
	if (rc == 0 && persist.defragment_from.len > 0)
		return;
	persist.defragment_from.len = 0;
	if (rc == 0 && ++persist.defragment_table < TABLE_COUNT)
		return;
	/* this shortens the files and removes old log files */
	checkpoint();
	persist.defragment_table = 0;
	if (rc == 0 && needs_another_pass())
		return;
	persist.defragment_done = persist.defragment_running;
	persist.defragment_running = 0;
	if (persist.options.on_defragmented != NULL)
		persist.options.on_defragmented(persist.options.arg,
										persist.defragment_done, rc);
}

/*
 * A pass over the tables frees pages as it merges leaves, and can leave them in
 * the middle of a file.  Only the next pass moves the end of the file there.
 * Passes continue while each halves the remainder, so they end even if clients
 * keep freeing space.
 */
static bool
needs_another_pass(void)
{
	const uint64_t before = persist.defragment_left_bytes;

	persist.defragment_left_bytes = persist_reclaimable_bytes();
	return persist.defragment_left_bytes > 0 &&
		   persist.defragment_left_bytes < before / 2;
}

/* Thread: persist, in a transaction. */
static void
apply_changes(const Batch *batch)
{
	Buf spilled = {0};

	/* persist.spill does not change while a batch is in that file */
	if (batch->is_spilled)
		check(spill_read(persist.spill, batch->spilled_offset,
						 batch->spilled_len, &spilled),
			  "read the temporary file of");
	apply_encoded(buf_bytes(batch->is_spilled ? &spilled : &batch->changes));
	buf_free(&spilled);
}

/* The work of apply_changes(), for the encoded changes of one batch. */
static void
apply_encoded(Bytes changes)
{
	const TableOps *ops = persist.options.ops;
	Cursor cur = cursor_make(changes);
	uint8_t what;
	uint8_t table;
	Bytes key;
	Bytes value;

	while (cursor_left(&cur) > 0)
	{
		bool ok = cursor_get_u8(&cur, &what) && cursor_get_u8(&cur, &table) &&
				  cursor_get_bytes(&cur, &key);

		if (ok && what == CHANGE_PUT)
		{
			ok = cursor_get_bytes(&cur, &value);
			if (ok)
				check(ops->put(persist.env, (TableId) table, key, value),
					  "write to");
		}
		else if (ok)
			check(ops->remove(persist.env, (TableId) table, key),
				  "remove from");
		/* PANIC, because only damaged memory can cause this */
		if (!ok)
			elog_panic("a batch for the tables is damaged in memory");
	}
}

/*
 * Record the log position that the tables will have reached with this
 * transaction.
 */
static void
put_progress(const Batch *last)
{
	put_number(META_APPLIED_INDEX, last->index);
	put_number(META_APPLIED_TERM, last->term);
	put_number(META_KV_REVISION, (uint64_t) last->kv_revision);
	put_number(META_COMPACTED_REVISION, (uint64_t) last->compacted_revision);
}

/* Write a number to the table "meta". */
static void
put_number(Bytes name, uint64_t number)
{
	uint8_t record[NUMBER_RECORD_BYTES];

	number_record_make(number, record);
	check(persist.options.ops->put(persist.env, TABLE_META, name,
								   bytes_make(record, sizeof(record))),
		  "write to");
}

static bool
checkpoint_is_due(void)
{
	return persist.bytes_since_checkpoint >= checkpoint_limit() ||
		   (persist.is_dirty &&
			clock_monotonic_ms() >= checkpoint_deadline_ms());
}

/* The work after which a checkpoint is due. */
static uint64_t
checkpoint_limit(void)
{
	return size_min(persist.options.checkpoint_bytes, backlog_limit);
}

static int64_t
checkpoint_deadline_ms(void)
{
	return persist.dirty_since_ms + persist.options.checkpoint_interval_ms;
}

/* Make all committed changes durable, and report their index. */
static void
checkpoint(void)
{
	bool has_news = persist.is_dirty;

	check(INJECTION_POINT("persist-before-checkpoint"), "checkpoint");
	check(persist.options.ops->checkpoint(persist.env), "checkpoint");
	check(INJECTION_POINT("persist-after-checkpoint"), "checkpoint");
	persist.is_dirty = false;
	persist.bytes_since_checkpoint = 0;
	pthread_mutex_lock(&persist.lock);
	backlog_bytes = persist.queued_bytes;
	pthread_mutex_unlock(&persist.lock);
	(void) INJECTION_POINT("persist-before-durable");
	if (has_news && persist.options.on_durable != NULL)
		persist.options.on_durable(persist.options.arg, persist.committed_index,
								   persist.committed_term);
}

/* PANIC, not FATAL: see the head of this file */
static void
check(int rc, const char *what)
{
	if (unlikely(rc != 0))
		elog_panic("could not %s the tables in \"%s\": %s", what,
				   persist.options.dir,
				   persist.options.ops->text(persist.env, rc));
}

/* Returns 0 or the code of the put that failed. */
static int
initialise_records(const TableOps *ops, TableEnv *env, const PersistMeta *meta)
{
	static const uint8_t off[] = {0};
	static const uint8_t one[] = {0, 0, 0, 0, 0, 0, 0, 1};
	int rc = tables_write_meta(meta, put_meta, &(TableReader) {ops, env});

	if (rc == 0)
		rc = ops->put(env, TABLE_AUTH, AUTH_KEY_ENABLED,
					  bytes_make(off, sizeof(off)));
	if (rc == 0)
		rc = ops->put(env, TABLE_AUTH, AUTH_KEY_REVISION,
					  bytes_make(one, sizeof(one)));
	return rc;
}

static int
put_meta(void *arg, Bytes key, Bytes value)
{
	const TableReader *tables = arg;

	return tables->ops->put(tables->env, TABLE_META, key, value);
}

static void
number_record_make(uint64_t number, uint8_t record[NUMBER_RECORD_BYTES])
{
	record[0] = TABLES_RECORD_VERSION;
	for (int i = 0; i < 8; i++)
		record[1 + i] = (uint8_t) (number >> (56 - 8 * i));
}
