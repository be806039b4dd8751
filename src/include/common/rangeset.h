/*
 * rangeset.h
 *    Sets of keys, as sorted ranges that neither overlap nor touch.
 */
#ifndef COMMON_RANGESET_H
#define COMMON_RANGESET_H

#include <stdbool.h>
#include <stdint.h>

#include "common/keyrange.h"
#include "utils/mmgr.h"

/*
 * Begins as {.mcx = mcx}.  The set borrows the keys of the ranges that it gets.
 * It has no KEYRANGE_POINT: the key k is the span from k to k + 0x00.
 */
typedef struct RangeSet
{
	MemContext *mcx;
	KeyRange *ranges;
	uint32_t n;
	uint32_t cap;
} RangeSet;

/*
 * Add ranges in any order.  Call rangeset_normalize() after the last one, and
 * before any other function.
 */
extern void rangeset_add(RangeSet *set, const KeyRange *range);
extern void rangeset_normalize(RangeSet *set);

/* Range i, as a KEYRANGE_POINT if it has one key. */
extern KeyRange rangeset_get(const RangeSet *set, uint32_t i);

/* Does the set have all keys of the range, or any of them?  O(log n). */
extern bool rangeset_covers(const RangeSet *set, const KeyRange *range);
extern bool rangeset_overlaps(const RangeSet *set, const KeyRange *range);

/* The keys of a that b lacks.  The result is in a->mcx, and borrows from both.
 */
extern RangeSet rangeset_subtract(const RangeSet *a, const RangeSet *b);
/* The same for the keys that both have. */
extern RangeSet rangeset_intersect(const RangeSet *a, const RangeSet *b);

#endif /* COMMON_RANGESET_H */
