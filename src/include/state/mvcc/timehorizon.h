/*
 * timehorizon.h
 *    The revisions whose times can be trusted, and the search among them.
 *
 * The time horizon is the newest revision whose time may be wrong.  Apply moves
 * it to the current revision whenever a member reports an error of its clock
 * (raftworker/clockcheck.c).  Above it, times never decrease.  See
 * doc/design/history.md.
 */
#ifndef STATE_MVCC_TIMEHORIZON_H
#define STATE_MVCC_TIMEHORIZON_H

#include "lib/buf.h"
#include "storage/cow/store.h"

/* of the row in the table "meta", which exists unless the horizon is 0 */
#define TIME_HORIZON_KEY BYTES_LITERAL("timeHorizon")

/*
 * The revision that was current at time_ms (since 1970).  Returns 0 unless that
 * revision has a time, is above the horizon and is not compacted.  Takes O(log
 * n).
 */
extern int64_t timehorizon_revision_at(const StoreVersion *v, int64_t time_ms);

/*
 * Is now_ms (since 1970) earlier, by more than ATTRIBUTION_TOLERANCE_MS, than
 * the time of the newest revision that came without a clock error?  Then either
 * the caller's clock is wrong, or the one that gave the revision its time was.
 * False once that revision is compacted.  Takes O(log n).
 */
extern bool timehorizon_sees_future(const StoreVersion *v, int64_t now_ms);

/*
 * Move the horizon to the current revision, after an entry with a clock error.
 * `before` is the revision before that entry.  Returns false if the horizon is
 * there already.  Thread: apply.
 */
extern bool timehorizon_advance(StoreVersion *draft, int64_t before);

/* Append the row; the horizon must not be 0. */
extern void timehorizon_encode(const StoreVersion *v, Buf *out);

/*
 * Load the row into a draft whose revision is set.  Returns NULL, or why the
 * row is not valid.
 */
extern const char *timehorizon_load(StoreVersion *draft, Bytes key,
									Bytes record);

#endif /* STATE_MVCC_TIMEHORIZON_H */
