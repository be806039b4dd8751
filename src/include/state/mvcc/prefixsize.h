/*
 * prefixsize.h
 *    Counts the bytes that are stored under a prefix, history included.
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

/* What one version adds to the size of a prefix, in the data format of v. */
extern uint64_t prefixsize_of_version(const StoreVersion *v,
									  const KvVersion *kv);

/*
 * The bytes that the puts of an operation would add under a prefix, if the
 * writer made them.  Of a transaction, the larger branch counts.
 */
extern uint64_t prefixsize_cost(const StoreVersion *v, const Identity *writer,
								const LogOp *op, Bytes prefix);

/*
 * The room that an operation needs, with a tombstone for each put.  If v is
 * NULL, this is the most that it can need in any state of the store.  Each put
 * also counts the name `author`, as the quota does.  The memory has each name
 * only once, so a caller that asks about memory alone passes an empty one.
 */
extern uint64_t prefixsize_claim(const StoreVersion *v, const LogOp *op,
								 Bytes author);

/*
 * The bytes of the keys and values that an operation would put, including the
 * values that it copies from v.  Of a transaction, the larger branch counts.
 */
extern uint64_t prefixsize_net_bytes(const StoreVersion *v, const LogOp *op);

#endif /* STATE_MVCC_PREFIXSIZE_H */
