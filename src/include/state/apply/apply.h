/*
 * apply.h
 *    Applies committed log entries, in order, in one thread.
 *
 * apply_batch_begin / apply_entry ... / apply_batch_end: the entries of a
 * batch go into one draft, which is published once at the end.  Only then may
 * their results be sent.  The same entries give the same state on every member,
 * because apply decides by the entry and the draft alone (no clock, no
 * randomness, no settings that may differ).
 */
#ifndef STATE_APPLY_APPLY_H
#define STATE_APPLY_APPLY_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/bytes.h"
#include "storage/cow/store.h"
#include "storage/tables/persist.h"
#include "utils/errcodes.h"

typedef struct ApplyResult
{
	ErrCode error;
	int64_t revision; /* for the response header */
	/* deleted keys; txn: 1 if succeeded; users, roles: 1 if any has changed */
	int64_t count;
	/*
	 * the response's fields without the header; store_alloc()ed, or NULL; the
	 * caller frees its body_len + trace_len bytes
	 */
	void *body;
	size_t body_len;
	uint32_t trace_len;	   /* of MvccWrite.trace, which follows the body */
	uint32_t nvaluerefs;   /* at the front of body; see common/valueref.h */
	bool is_corrupt_check; /* the caller ends the batch and hashes it */
} ApplyResult;

/*
 * Callbacks for the rows that change.  They copy the record. table: see
 * storage/tables/tables.h.
 */
typedef struct ApplyPersist
{
	void (*put)(void *arg, int table, Bytes key, Bytes value);
	void (*remove)(void *arg, int table, Bytes key);
	void *arg;
} ApplyPersist;

/* for a store that has no tables: changes are dropped */
extern const ApplyPersist apply_persist_noop;

/*
 * Fill the draft from the tables at start, and publish it.  For
 * PersistOptions.load.  FATAL if a record is not valid.
 */
extern void apply_load_tables(Tables *tables, const PersistMeta *meta);

typedef struct ApplyState ApplyState;

/*
 * Called after loading, before the first batch.  Entries up to replay_index
 * were in the log at start; a login among them is_inherited.  Also restarts
 * the removal after the last compaction, which a crash may have interrupted.
 */
extern ApplyState *apply_create(const ApplyPersist *persist,
								uint64_t replay_index);
extern void apply_destroy(ApplyState *apply);

extern void apply_batch_begin(ApplyState *apply);

/*
 * Apply one entry.  If data is empty (a barrier), only the index moves.
 * want_result false: no client waits here, so no body is made.  PANIC on an
 * entry that cannot be decoded.
 *
 * The caller passes every index, in order; entries of the raft engine itself
 * (configurations) are passed as barriers.  An index that the draft has
 * already is skipped, because a replay may begin before the state of the
 * tables.  PANIC on a gap.
 */
extern void apply_entry(ApplyState *apply, uint64_t index, uint64_t term,
						Bytes data, bool want_result, ApplyResult *result);

/* Free the response of a result, but keep what the audit needs. */
extern void apply_drop_response(ApplyResult *result);

/* publish the draft; afterwards the results may be sent */
extern void apply_batch_end(ApplyState *apply);

/*
 * One short step of the removal after a compaction.  Call it between batches,
 * with a pause of some milliseconds.  It publishes by itself; pass its rows to
 * the persist thread as those of one batch.  Returns true if more is left,
 * perhaps only a wait for readers.
 */
extern bool apply_idle_step(ApplyState *apply);

#endif /* STATE_APPLY_APPLY_H */
