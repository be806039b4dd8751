/*
 * prefixlimit.h
 *    Limits on the bytes that are stored under a prefix, history included.
 *
 * Readers need a pinned version, from which the results borrow.  Only apply and
 * the loader change a draft.  See doc/internals/design/quota.md, "Bytes under a
 * prefix".
 */
#ifndef STATE_MVCC_PREFIXLIMIT_H
#define STATE_MVCC_PREFIXLIMIT_H

#include <stdint.h>

#include "common/logop.h"
#include "state/mvcc/kvversion.h"
#include "storage/cow/store.h"
#include "utils/errcodes.h"

/* These are part of the state machine, and bound the size of /metrics. */
#define PREFIXLIMIT_MAX_COUNT 1000
#define PREFIXLIMIT_MAX_PREFIX_BYTES 256

/* A compaction visits at most one section of the version log. */
#define PREFIXLIMIT_SECTION_VERSIONS 8192

/* For each section of the version log, the bytes that compacting it frees. */
typedef struct ObsoleteBytes
{
	uint64_t first_section; /* that of sums[0] */
	size_t nsums;			/* later sections free nothing */
	uint64_t *sums;			/* in the store */
} ObsoleteBytes;

/* An item of StoreVersion.prefix_limits. */
typedef struct PrefixLimit
{
	CowItem item;	   /* the prefix; may be empty */
	int64_t max_bytes; /* not negative */
	/* apply changes it in place, so it may be newer than a pinned version */
	_Atomic uint64_t used_bytes;
	ObsoleteBytes obsolete; /* for apply only */
	uint8_t prefix[];
} PrefixLimit;

/* Of the limits on an operation, the one that leaves the least room. */
typedef struct TightestLimit
{
	const PrefixLimit *limit; /* NULL: no limit concerns the operation */
	int64_t left_bytes;		  /* after the operation; negative: exceeded */
} TightestLimit;

extern const PrefixLimit *prefixlimit_find(const StoreVersion *v, Bytes prefix);
extern TightestLimit prefixlimit_tightest(const StoreVersion *v,
										  const Identity *writer,
										  const LogOp *op);

/* ---- Thread: apply ---- */

extern ErrCode prefixlimit_set(StoreVersion *draft, Bytes prefix,
							   int64_t max_bytes);
extern void prefixlimit_count_version(StoreVersion *draft, const KvVersion *kv);
extern void prefixlimit_count_compaction(StoreVersion *draft);
extern void prefixlimit_recount(StoreVersion *draft);

/* ---- rows of the table "auth" ---- */

extern Bytes prefixlimit_row_prefix(Bytes key);

/* for state/statelist.h */
extern void prefixlimit_save(const StoreVersion *v, const CowItem *item,
							 Buf *out);
extern const char *prefixlimit_load(StoreVersion *draft, Bytes key,
									Bytes record);

#endif /* STATE_MVCC_PREFIXLIMIT_H */
