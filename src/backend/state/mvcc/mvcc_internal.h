/*
 * mvcc_internal.h
 *    What the files of state/mvcc share; no other directory includes it.
 */
#ifndef STATE_MVCC_MVCC_INTERNAL_H
#define STATE_MVCC_MVCC_INTERNAL_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "common/kvop.h"
#include "state/mvcc/kvversion.h"
#include "state/mvcc/mvcc.h"
#include "storage/cow/store.h"
#include "utils/errcodes.h"

/*
 * How many keys a transaction that writes may look at, and how many bytes it
 * may compare and return.  The steps take about 30 ms.  Writers wait meanwhile.
 */
#define MVCC_TXN_MAX_STEPS 200000
#define MVCC_TXN_MAX_BYTES (64 * 1024 * 1024)

/* copying this many bytes takes as long as visiting a key */
#define MVCC_BYTES_PER_WORK 1024

/* versions whose values get their keys in one round trip */
#define MVCC_PREFETCH_VERSIONS 256

/*
 * How much a read may cost.  A backend's read has a deadline.  A read inside a
 * transaction that writes must end the same way on all members, so it has
 * bounds on steps and bytes instead of a clock.
 *
 * Both work and steps count keys and the older versions that are passed.  steps
 * leaves out keys that a compaction is about to remove, because some members
 * still have them and others do not.
 */
typedef struct ReadBudget
{
	ReadLimit limit;
	uint32_t work;		/* since the clock was last read */
	uint64_t max_steps; /* 0: no bounds */
	uint64_t max_bytes;
	uint64_t steps;
	uint64_t nskipped; /* the keys that steps leaves out */
	uint64_t bytes;	   /* compared, or to be copied */
} ReadBudget;

/* a walk over the live keys of a range at a revision, in key order */
typedef struct RangeScan
{
	const KeyRange *range;
	int64_t revision; /* <= 0: newest */
	int64_t compacted_revision;
	const CowTree *keys;
	CowCursor cursor;
	const CowItem *next; /* not yet looked at */
	const CowItem *stop; /* the first item behind the range, or NULL */
	uint64_t nreturned;
	ReadBudget *budget;
	ErrCode error; /* why it ended early */
} RangeScan;

/*
 * Begin a scan.  revision must not be below the compacted one.  v, range and
 * budget must outlive the scan.
 */
extern void mvcc_scan_begin(RangeScan *scan, const StoreVersion *v,
							const KeyRange *range, int64_t revision,
							ReadBudget *budget);
/* the next live version, or NULL at the end or on scan->error */
extern const KvVersion *mvcc_scan_next(RangeScan *scan);
/*
 * valuecipher_prefetch() for kv, which the scan has just returned, and for what
 * follows it: n versions at most.
 */
extern void mvcc_scan_prefetch(const RangeScan *scan, const KvVersion *kv,
							   uint64_t n);
/*
 * How many keys the scan would still return.  Only for the newest revision,
 * where the tree has the number and no key is visited.
 */
extern uint64_t mvcc_scan_count_rest(const RangeScan *scan);

/*
 * How many keys the execution of a range must visit at most.  The keys behind
 * them are only counted, and mvcc_scan_count_rest() counts without a visit.
 * UINT64_MAX: all.
 */
extern uint64_t mvcc_range_max_visits(const RangeOp *op);

/*
 * An error of the ReadLimit, ERR_TXN_READS_TOO_MUCH beyond the bounds, else
 * ERR_NONE.  A read with a limit may get ERR_SNAPSHOT_RECLAIMED.
 */
extern ErrCode mvcc_budget_check(ReadBudget *budget);

/*
 * The compacted revision as etcd counts it: -1 in a store that was never
 * compacted.  mvcc.h tells how it is stored.
 */
static inline int64_t
mvcc_compacted(const StoreVersion *v)
{
	return v->compacted_revision == 0 ? -1 : v->compacted_revision;
}

/* valueref.c; for any response, with or without value references */
extern bool valueref_put_field(Buf *out, unsigned field, const KvVersion *kv,
							   bool is_value);
extern bool valueref_drops_response(const Buf *out, size_t more_bytes);
extern size_t valueref_bytes_from(const Buf *out, size_t start);
extern void valueref_shift(const Buf *out, size_t start, size_t inserted);

/*
 * mvcc_put() in two halves: the first changes nothing, the second cannot fail
 */
extern ErrCode mvcc_put_check(const StoreVersion *v, const PutOp *op,
							  int64_t lease_revision);
extern void mvcc_put_checked(MvccWrite *w, const PutOp *op, Buf *out);

#endif /* STATE_MVCC_MVCC_INTERNAL_H */
