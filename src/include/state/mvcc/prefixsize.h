/*
 * prefixsize.h
 *    Counts the bytes that are stored under chosen prefixes, history included.
 *
 * The size of a prefix counts all versions above the compacted revision, and
 * the keys that lived at that revision.  It leaves out the versions that wait
 * for their removal, so it is equal on all members, and apply may decide by it.
 */
#ifndef STATE_MVCC_PREFIXSIZE_H
#define STATE_MVCC_PREFIXSIZE_H

#include <stdint.h>

#include "common/logop.h"
#include "state/mvcc/kvversion.h"
#include "storage/cow/store.h"

/*
 * The size of a prefix; 0 if the prefix is not counted.  Outside the apply
 * thread the count may be newer than v.
 */
extern uint64_t prefixsize_read(const StoreVersion *v, Bytes prefix);

/*
 * The bytes that the puts of an operation would add under a prefix, which need
 * not be counted.  Of a transaction, the larger branch counts.
 */
extern uint64_t prefixsize_cost(const StoreVersion *v, const LogOp *op,
								Bytes prefix);

/*
 * The room in the quota that an operation needs, with a tombstone for each put.
 */
extern uint64_t prefixsize_claim(const StoreVersion *v, const LogOp *op);

/* The size of this member's store if all keys were deleted now. */
static inline uint64_t
prefixsize_store_claimed(const StoreVersion *v)
{
	return v->live_bytes + v->tombstones_due;
}

/* ---- Thread: apply ---- */

/*
 * To choose the prefixes, call prefixsize_want() for each, then
 * prefixsize_drop_unwanted().  For a new prefix, all versions under it are
 * visited.
 */
extern void prefixsize_want(StoreVersion *draft, Bytes prefix);
extern void prefixsize_drop_unwanted(StoreVersion *draft);

/* Count a new version. */
extern void prefixsize_add(StoreVersion *draft, const KvVersion *kv);

/* Count everything anew, because the compacted revision has moved. */
extern void prefixsize_recount(StoreVersion *draft);

#endif /* STATE_MVCC_PREFIXSIZE_H */
