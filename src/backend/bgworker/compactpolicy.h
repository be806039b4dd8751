/*
 * compactpolicy.h
 *    When to compact automatically, and up to which revision.
 *
 * The caller passes time and revision, so that tests need neither clock nor
 * store.
 *
 * Mode periodic removes history that is older than the retention.  The current
 * revision is noted ten times per period, which is the retention or one hour,
 * whichever is shorter.  When the oldest note is as old as the retention, the
 * history up to its revision is compacted; from then on this happens once per
 * period.
 *
 * Mode revision keeps the newest `retention` revisions, and checks once per
 * interval.
 *
 * Both modes work as in etcd, so that the same settings keep the same history.
 */
#ifndef BGWORKER_COMPACTPOLICY_H
#define BGWORKER_COMPACTPOLICY_H

#include <stdbool.h>
#include <stdint.h>

typedef struct CompactPolicy
{
	bool by_revision;
	int64_t retention;	   /* ms, or revisions; 0: never compact */
	int64_t interval_ms;   /* between checks */
	int64_t next_ms;	   /* the next check; 0: now */
	int64_t last_revision; /* of the last automatic compaction */

	/* periodic */
	int64_t base_ms; /* between compactions */
	int64_t last_success_ms;
	int64_t *notes; /* revisions, the oldest at first_note */
	uint32_t max_notes;
	uint32_t nnotes;
	uint32_t first_note;
} CompactPolicy;

/* interval_ms is used in mode revision only */
extern void compactpolicy_init(CompactPolicy *policy, bool by_revision,
							   int64_t retention, int64_t interval_ms,
							   int64_t now_ms);
extern void compactpolicy_fini(CompactPolicy *policy);

/*
 * Returns the revision up to which to compact now, or 0.  To be called at
 * policy->next_ms; an earlier call returns 0.
 */
extern int64_t compactpolicy_check(CompactPolicy *policy, int64_t now_ms,
								   int64_t revision);

/* The history is compacted up to this revision, or further by a client. */
extern void compactpolicy_done(CompactPolicy *policy, int64_t now_ms,
							   int64_t revision);

#endif /* BGWORKER_COMPACTPOLICY_H */
