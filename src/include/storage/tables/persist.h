/*
 * persist.h
 *    Writes the changes of apply to the tables, and reads the tables at start.
 *
 * Apply collects changed records in a batch, and submits it with its applied
 * index.  The persist thread writes the batch and that index in one
 * transaction.  So the tables always match an exact index of the log.  A
 * checkpoint makes them durable, after checkpoint_bytes or
 * checkpoint_interval.  The raft log may then forget older entries.
 *
 * The queue of batches is limited (persist_queue_bytes).  When it is full,
 * apply waits, so that a slow disk cannot fill the memory.  During a
 * defragmentation, the queue continues in a temporary file.  An error of
 * Berkeley DB is a PANIC: the restart replays the log, which is the durable
 * copy.
 */
#ifndef STORAGE_TABLES_PERSIST_H
#define STORAGE_TABLES_PERSIST_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/cow/store.h"
#include "storage/tables/tables.h"

/*
 * Berkeley DB keeps the log of an open transaction on disk.  So batches and
 * transactions end after about so many bytes.
 */
#define PERSIST_STEP_BYTES ((uint64_t) 4 * 1024 * 1024)

typedef struct PersistMeta
{
	uint64_t cluster_id;
	uint64_t member_id;
	uint64_t applied_index;
	uint64_t applied_term;
	int64_t kv_revision;
	int64_t compacted_revision;
	Buf configuration; /* encoded by raft/engine.h; heap */
	uint64_t configuration_index;
} PersistMeta;

typedef struct PersistOptions
{
	const TableOps *ops;
	const char *dir; /* of the environment */
	/* Loads the records of all tables into the store: apply_load_tables(). */
	void (*load)(const TableReader *reader, const PersistMeta *meta);
	uint64_t queue_bytes;
	uint64_t checkpoint_bytes;
	uint32_t checkpoint_interval_ms;
	/*
	 * Thread: persist.  Submitted batches are about to be written; may be NULL.
	 */
	void (*before_write)(void);
	/* Thread: persist.  A read or write of the tables is done; may be NULL. */
	void (*on_progress)(void);
	/* Thread: persist.  The tables are durable up to this index. */
	void (*on_durable)(void *arg, uint64_t index, uint64_t term);
	/* Thread: persist.  See persist_defragment(); may be NULL. */
	void (*on_defragmented)(void *arg, uint64_t seqno, int rc);
	void *arg;
} PersistOptions;

/*
 * Create the environment with its first meta records and with authentication
 * off.  It is durable on return.  If fill is not NULL, it adds further records
 * in transactions of its own, and returns 0 or an error code.  FATAL if dir
 * has tables already, or on any failure.
 */
typedef int (*PersistFillFn)(void *arg, const TableOps *ops, TableEnv *env);
extern void persist_initialise(const TableOps *ops, const char *dir,
							   const PersistMeta *meta, PersistFillFn fill,
							   void *arg);

/*
 * Open and recover the tables, read meta, and call options->load for the other
 * tables.  FATAL if a record or page is invalid.  *options is copied, but what
 * it points to must stay valid.  meta need not be initialised; the caller frees
 * meta->configuration.
 */
extern void persist_open_and_load(const PersistOptions *options,
								  PersistMeta *meta);
extern void persist_start_thread(void);

/*
 * ---- Thread: apply ----
 * Records are copied.  persist_submit() waits while the queue is full.
 */
extern void persist_put(int table, Bytes key, Bytes value);
extern void persist_remove(int table, Bytes key);
/* end a batch: all changes since the last call, which end at this index */
extern void persist_submit(uint64_t applied_index, uint64_t applied_term,
						   int64_t kv_revision, int64_t compacted_revision);

/*
 * The open batch stands for so many bytes in a log, even if its changes are
 * smaller.  They count towards the next checkpoint, which frees the logs.
 */
extern void persist_add_work(uint64_t bytes);

/* Is half of the queue free, so that a small batch need not wait? */
extern bool persist_keeps_up(void);
/* If not, a compaction should pause, or later writes wait behind all of it. */
extern bool persist_has_room_for_removals(void);
/* make a checkpoint as soon as the open batch is written */
extern void persist_urge_checkpoint(void);
/* record a configuration of members that was applied at this index */
extern void persist_configuration(Bytes encoded, uint64_t index);

/*
 * Release the space of removed records in the tables, in steps between
 * batches, beginning after those that are queued now.  Any thread.  Returns a
 * sequence number.  When the work is finished and checkpointed, on_defragmented
 * is called with this number or a later one, and with 0 or the error that
 * ended the work early.
 */
extern uint64_t persist_defragment(void);

/* Bytes that are queued, or written since the last checkpoint.  Any thread. */
extern uint64_t persist_backlog_bytes(void);
/* Cap queue_bytes and checkpoint_bytes until the next call.  Any thread. */
extern void persist_limit_backlog(uint64_t bytes);

/*
 * Stop: write the submitted batches for a few seconds at most, make a
 * checkpoint (on_durable is called), and close the tables.  The log still has
 * the changes that were not written.  Call this after the apply thread has
 * ended.
 */
extern void persist_stop(void);
/* the size of the environment's files; any thread, between open and stop */
extern uint64_t persist_size_bytes(void);
/*
 * About what a defragmentation would release, as of the last checkpoint.
 * Thread: persist, or the opening one before persist_start_thread().
 */
extern uint64_t persist_reclaimable_bytes(void);

#endif /* STORAGE_TABLES_PERSIST_H */
