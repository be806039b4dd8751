/*
 * persist.h
 *    Writes the changes of apply to the tables, and reads the tables at start.
 *
 * Apply collects changed records in a batch, and submits it with its applied
 * index.  The persist thread passes the batches to the tables, and makes
 * checkpoints between them.  So the durable tables always match an exact index
 * of the raft log, which may forget the entries up to there.
 *
 * The queue of batches is limited (persist_queue_bytes).  When it is full,
 * apply waits, so that a slow disk cannot fill the memory.  An error of the
 * tables is a PANIC: the restart replays the log, which is the durable copy.
 */
#ifndef STORAGE_TABLES_PERSIST_H
#define STORAGE_TABLES_PERSIST_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/cow/store.h"
#include "storage/tables/meta.h"

/* Apply ends a batch after about so many bytes, which bounds its buffer. */
#define PERSIST_STEP_BYTES ((uint64_t) 4 * 1024 * 1024)

typedef struct PersistOptions
{
	const char *dir;
	/* Loads the records of all tables into the store: apply_load_tables(). */
	void (*load)(Tables *tables, const PersistMeta *meta);
	uint64_t queue_bytes;
	uint64_t checkpoint_bytes;
	uint32_t checkpoint_interval_ms;
	/*
	 * Thread: persist.  Submitted batches are about to be written; may be NULL.
	 */
	void (*before_write)(void);
	/* Thread: persist.  A read or write of the tables is done; may be NULL. */
	void (*on_progress)(void);
	/*
	 * Thread: persist.  Would a start fail on a damaged or missing file?  The
	 * same answer may be repeated.  May be NULL.
	 */
	void (*on_damage)(bool is_damaged);
	/*
	 * Thread: persist.  TableHooks.read_row, from a state that includes all
	 * submitted changes; may be NULL.  *index is set to the applied index of
	 * that state, even at the end, and apply must submit it without delay.
	 */
	bool (*read_row)(TableId table, Buf *key, Buf *record, uint64_t *index);
	/* Thread: persist.  The tables are durable up to this index. */
	void (*on_durable)(void *arg, uint64_t index, uint64_t term);
	/*
	 * Thread: persist.  A vacuum pass has ended; may be NULL.  seqno is 0
	 * unless the pass was for persist_defragment().
	 */
	void (*on_vacuumed)(void *arg, uint64_t seqno, int rc);
	/*
	 * Thread: persist.  persist_request_verification() has made a step; may be
	 * NULL.  verified_us is 0, except after the last step: then it is the time
	 * of CLOCK_MONOTONIC since which all files have been read.
	 */
	void (*on_verify_step)(int64_t verified_us);
	void *arg;
} PersistOptions;

/*
 * Create tables in an existing directory, with their first meta records and
 * with authentication off.  They are durable on return.  If fill is not NULL,
 * it adds further records with tables_fill().  FATAL if dir has tables already,
 * or on any failure.
 */
typedef void (*PersistFillFn)(void *arg, Tables *tables);
extern void persist_initialise(const char *dir, const PersistMeta *meta,
							   PersistFillFn fill, void *arg);

/*
 * Open the tables, read meta, and call options->load, which scans the other
 * tables.  FATAL if a record or file is invalid.  *options is copied, but what
 * it points to must stay valid.  meta need not be initialised; the caller frees
 * meta->configuration.
 */
extern void persist_open_and_load(const PersistOptions *options,
								  PersistMeta *meta);
extern void persist_disable_repairs(void);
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
 * The open batch stands for so many bytes in the raft log, even if its changes
 * are smaller.  They count towards the next checkpoint, which frees the log.
 */
extern void persist_add_work(uint64_t bytes);

/* Is half of the queue free, so that a small batch need not wait? */
extern bool persist_keeps_up(void);
/* If not, a compaction must pause, or it would fill the queue. */
extern bool persist_has_room_for_removals(void);
/* make a checkpoint as soon as the open batch is written */
extern void persist_urge_checkpoint(void);
/* record a configuration of members that was applied at this index */
extern void persist_configuration(Bytes encoded, uint64_t index);

/*
 * Release most of the space of removed versions, in steps between batches,
 * beginning after those that are queued now.  Any thread.
 */
extern void persist_vacuum(void);

/*
 * The same for all removed versions.  Returns a sequence number.  When their
 * files are gone, on_vacuumed is called with this number or a later one, and
 * with 0 or the error that has kept a file.
 */
extern uint64_t persist_defragment(void);

/* Make a checkpoint now, or after the next change if there is none.  Any
 * thread. */
extern void persist_request_checkpoint(void);

/*
 * Read all files, in steps between batches, and repair those that can be
 * repaired.  A running verification is finished first.  Any thread.
 */
extern void persist_request_verification(void);

/* Bytes that are queued, or written since the last checkpoint.  Any thread. */
extern uint64_t persist_backlog_bytes(void);
/* Cap queue_bytes and checkpoint_bytes until the next call.  Any thread. */
extern void persist_limit_backlog(uint64_t bytes);

/*
 * Stop: write the submitted batches for a few seconds at most, repair damaged
 * files, make a checkpoint (on_durable is called), and close the tables.  The
 * log still has the changes that were not written.  Call this after the apply
 * thread has ended.  Returns 0, or the code of the error that has prevented the
 * checkpoint.
 */
extern int persist_stop(void);
/* Thread: persist, or the opening one before persist_start_thread(). */
extern TableSizes persist_measure(void);

#endif /* STORAGE_TABLES_PERSIST_H */
