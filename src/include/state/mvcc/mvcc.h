/*
 * mvcc.h
 *    The key-value state: reading it at a revision, and changing it.
 *
 * Reading works on any StoreVersion that the caller has pinned (or on the
 * draft, in apply).  Responses are written as protobuf straight into a Buf: the
 * fields of RangeResponse, PutResponse ...  without their header, which the
 * caller puts in front (protobuf allows fields in any order of writing).
 *
 * Rules: doc/internals/etcd-data.md 1 to 5.
 *
 * In a backend, each read of values may fail with ERR_NO_VALUE_KEY
 * (valuecipher.h).
 *
 * Compacted revision.  StoreVersion.compacted_revision is 0 in a store that
 * was never compacted, which counts as etcd's -1, so that zeroed memory and
 * the first record in the tables mean the right thing.  etcd allows Compact(0)
 * once on such a store; it is remembered as 1.  Nothing lies at or below
 * revision 1, so reads and watches cannot tell; only a Compact(1) after a
 * Compact(0) is refused where etcd takes it.
 */
#ifndef STATE_MVCC_MVCC_H
#define STATE_MVCC_MVCC_H

#include <stdbool.h>
#include <stdint.h>

#include "common/kvop.h"
#include "common/logop.h"
#include "common/valueref.h"
#include "lib/buf.h"
#include "state/mvcc/kvrecord.h"
#include "state/mvcc/kvversion.h"
#include "storage/cow/store.h"
#include "utils/errcodes.h"

/*
 * The largest message of gRPC.  Building a response stops at this size.  Below
 * it, the budget of memory decides (session/heaplimit.c).
 */
#define MVCC_MAX_RESPONSE_BYTES ((size_t) INT32_MAX)

/* ---- reading ---- */

/*
 * The version of a key at a revision (<= 0: newest), or NULL if it did not
 * exist or was deleted then, or if the revision is compacted.
 */
extern const KvVersion *mvcc_get(const StoreVersion *v, Bytes key,
								 int64_t revision);

/*
 * When a read ends early.  The limit is checked after every 256 keys or 256 kB,
 * so a shorter read always completes.  Zeros mean no limit.
 */
typedef struct ReadLimit
{
	int64_t deadline_ms; /* CLOCK_MONOTONIC; then ERR_SNAPSHOT_TOO_OLD */
	bool must_be_short;	 /* ERR_READ_NOT_SHORT at the first check */
} ReadLimit;

/*
 * Execute a range.  Writes kvs, more, count (fields 2 to 4 of RangeResponse).
 * Returns an error of the limit, or ERR_COMPACTED or ERR_FUTURE_REV for a
 * revision that cannot be read.  After an error out is as before.  Arrays for
 * sorting and filtering are allocated in scratch.
 */
extern ErrCode mvcc_range(const StoreVersion *v, const RangeOp *op,
						  ReadLimit limit, MemContext *scratch, Buf *out);

/*
 * A range in parts, for a caller that cannot return all of it at once.  Writes
 * at most max_keys live keys as `kvs` to out (NULL: counts only), in the order
 * that op asks for.  op must have no filters; its limit is ignored.  Afterwards
 * part->nkeys is the number of keys in this part, and part->is_last says that
 * no key is left.
 *
 * The caller zeroes part before the first call, passes the same version each
 * time, and has checked that op->revision can be read.
 */
typedef struct RangePart
{
	/* set by the caller; holds the sorted keys if op asks for a sort */
	MemContext *mcx;

	uint64_t nkeys;
	bool is_last;

	/*
	 * Where the next part begins: at a key (heap; the caller frees it), or at
	 * an index of sorted.
	 */
	Buf next;
	const KvVersion **sorted;
	size_t nsorted;
	size_t next_sorted;
} RangePart;

extern ErrCode mvcc_range_part(const StoreVersion *v, const RangeOp *op,
							   RangePart *part, uint64_t max_keys,
							   int64_t deadline_ms, Buf *out);

/*
 * Append one KeyValue message as field `field` (kvs, prev_kv ...).  Returns
 * false if valuecipher_read() does; out then ends with a part of the message.
 */
extern bool mvcc_put_kv_field(Buf *out, unsigned field, const KvVersion *kv,
							  bool keys_only);

/* The operations of an entry or a transaction, for the metrics. */
typedef struct MvccCounts
{
	uint64_t puts;
	uint64_t put_bytes; /* keys and values */
	uint64_t deletes;	/* operations, not deleted keys */
	uint64_t ranges;
} MvccCounts;

/*
 * Evaluate a transaction that has only ranges in both branches, on a pinned
 * version (no log entry).  Writes succeeded and responses.
 */
extern ErrCode mvcc_txn_readonly(const StoreVersion *v, const TxnOp *txn,
								 ReadLimit limit, MemContext *scratch, Buf *out,
								 MvccCounts *counts);

/* What a write would do.  All zeros: it may change something. */
typedef struct Prediction
{
	bool changes_nothing;
	ErrCode error;
	bool succeeded; /* of a transaction without an error: its compares hold */
} Prediction;

/* The checks that precede a change, for any version (state/apply/predict.c). */
extern ErrCode mvcc_put_check_single(const StoreVersion *v, const PutOp *op);
extern ErrCode mvcc_compact_check(const StoreVersion *v, int64_t revision);
extern bool mvcc_has_keys(const StoreVersion *v, const KeyRange *range);
extern bool mvcc_txn_may_fail(const StoreVersion *v, const TxnOp *txn,
							  int64_t lease_revision);
extern Prediction mvcc_txn_predict(const StoreVersion *v, const TxnOp *txn,
								   ReadLimit limit, Buf *out);

/* true if no branch holds a put, a delete or a nested txn */
extern bool mvcc_txn_is_readonly(const TxnOp *txn);
/* true if at least one op exists and every range in it is serializable */
extern bool mvcc_txn_is_serializable(const TxnOp *txn);

/*
 * Sizes of the operations that will be applied on top of a version.  The caller
 * may count the largest one for some time after it was applied, so it can be
 * larger than the total.
 */
typedef struct MvccUnapplied
{
	uint64_t largest; /* bytes of the largest one */
	uint64_t total;	  /* bytes of all */
} MvccUnapplied;

/*
 * Estimate how long apply will take for an operation, in steps of about 150 ns.
 * The estimate itself looks at a few hundred keys at most.  unapplied counts
 * the operation itself and those in the log between the version and it.
 */
extern uint64_t mvcc_estimate_steps(const StoreVersion *v, const LogOp *op,
									const MvccUnapplied *unapplied);

/* The most steps that the reads of an operation take, whatever the store has.
 */
extern uint64_t mvcc_worst_read_steps(const LogOp *op);

/*
 * ERR_TXN_READS_TOO_MUCH if a transaction must not be proposed, because it may
 * sort too many bytes of its own puts.  Apply must not decide by this.
 */
extern ErrCode mvcc_check_proposal(const TxnOp *txn);

/*
 * True if an operation is cheap whatever the store holds.  The caller needs to
 * pin no version to find out.
 */
extern bool mvcc_is_small(const LogOp *op);

/* ---- changing (Thread: apply) ---- */

/*
 * A callback for each version that is created or, in mvcc_compact_step(),
 * removed.  The caller writes or deletes its row in the tables.
 */
typedef struct MvccSink
{
	void (*on_version)(void *arg, const KvVersion *kv);
	void *arg;
} MvccSink;

typedef struct MvccWrite
{
	StoreVersion *draft;
	const MvccSink *sink;
	MemContext *scratch; /* per entry */
	int64_t revision;	 /* of this entry: draft->kv_revision + 1 */
	uint32_t next_sub;	 /* 0: nothing changed so far */
	MvccCounts counts;
	Attribution attribution; /* the caller sets it before the first change */

	/*
	 * What a transaction did, for the audit.  Varints in the order of
	 * execution: for it and each nested one, 1 if the compares held and
	 * otherwise 0; for each DeleteRange, the number of deleted keys.  NULL: not
	 * wanted.
	 */
	Buf *trace;
} MvccWrite;

/*
 * Begin and end the changes of one log entry.  mvcc_write_end() increments
 * draft->kv_revision if a key was changed.  The caller has checked permissions.
 */
extern void mvcc_write_begin(MvccWrite *w, StoreVersion *draft,
							 const MvccSink *sink, MemContext *scratch);
extern void mvcc_write_end(MvccWrite *w);

/*
 * Change keys, and write the fields of the response without its header.  An
 * error means that nothing was changed.  out may be NULL: then no response is
 * written, as on the members where no client waits.  mvcc_delete_range()
 * returns the number of deleted keys.
 */
extern ErrCode mvcc_put(MvccWrite *w, const PutOp *op, Buf *out);
extern int64_t mvcc_delete_range(MvccWrite *w, const DeleteOp *op, Buf *out);
/*
 * Delete all keys that are attached to a lease, in key order, and remove the
 * lease, which must exist.  Returns the number of deleted keys.
 */
extern int64_t mvcc_revoke_lease(MvccWrite *w, int64_t id);
/*
 * *succeeded is set unless an error is returned: true if the compares held and
 * the success branch ran.
 */
extern ErrCode mvcc_txn(MvccWrite *w, const TxnOp *op, bool *succeeded,
						Buf *out);

/*
 * Set the compacted revision: reads below it fail from the next publish on.
 * ERR_COMPACTED if revision <= compacted (a fresh store counts as -1),
 * ERR_FUTURE_REV if revision > current.
 */
extern ErrCode mvcc_compact_begin(StoreVersion *draft, int64_t revision);

/*
 * Remove a part of what the last compaction made unreachable.  Called between
 * batches.  One call examines keys and frees versions, max_keys of both
 * together at most.  Returns true when nothing is left to remove.  While
 * readers of older versions are still there, the call returns false and does
 * nothing.
 *
 * The first call after a compaction trims the version log, which moves
 * draft->log.kept_revision. on_removed is called for each removed version, to
 * delete its row.  The rows of one call must reach the disk
 * together, and the calls must reach the disk in order.
 *
 * The caller publishes the draft afterwards if a version was removed or
 * mvcc_compact_awaits_publish() says so.
 */
extern bool mvcc_compact_step(StoreVersion *draft, uint32_t max_keys,
							  const MvccSink *on_removed);

/* The last compaction whose removal has ended in this process; 0: none. */
extern int64_t mvcc_compact_removed_revision(void);

/* True if the removal can continue only after this draft is published. */
extern bool mvcc_compact_awaits_publish(const StoreVersion *draft);

/*
 * Set a function that says whether the history before a revision may be
 * removed.  It is called before each removal begins, until it returns true; so
 * a watcher that is a little late need not be cancelled.  It must return true
 * in the end.  NULL: always true.
 */
extern void mvcc_compact_set_hook(bool (*is_open)(int64_t revision));

/*
 * Begin a full removal if the draft was ever compacted, because a crash may
 * have interrupted the last one.  apply_create() calls this after loading,
 * before any reader exists.  A removal under way (of another store, in tests)
 * is forgotten.
 */
extern void mvcc_compact_resume(StoreVersion *draft);

/* The epoch for whose readers the removal waits; 0: it waits for none. */
extern uint64_t mvcc_compact_awaited_epoch(void);

/* ---- responses of apply ---- */

/*
 * Until valueref_end(), values and long keys are left out of this response.
 * Each appends a ValueRef (common/valueref.h) to list.  out may be NULL.
 */
extern void valueref_begin(const Buf *out, Buf *list);
/* False if the response has outgrown the budget, and so is incomplete. */
extern bool valueref_end(void);

extern size_t valueref_len(const ValueRef *ref);
/*
 * Append the bytes that *ref stands for, the first of n that will be read.
 * Fails as valuecipher_read() does.
 */
extern bool valueref_read(const ValueRef *ref, size_t n, Buf *out);

/*
 * Thread: apply.  Add a version with the revisions that an etcd gave it.  It
 * must come after all other versions and after the compacted revision, and its
 * lease must exist.  Returns the live version that it replaces, or NULL.
 */
extern const KvVersion *mvcc_import_version(StoreVersion *draft,
											const KvRecord *record,
											const MvccSink *sink);

/* ---- loading (before the first publish) ---- */

/* Versions must come in revision order.  Copies key and value. */
extern void mvcc_load_version(StoreVersion *draft, const KvRecord *record);

/*
 * Thread: loader.  Put a record of the table "key" into the draft, whose
 * kv_revision is that of the tables.  Returns NULL, or why the record is not
 * valid; that text is good until the next call.
 */
extern const char *mvcc_load(StoreVersion *draft, Bytes key, Bytes record);

#endif /* STATE_MVCC_MVCC_H */
