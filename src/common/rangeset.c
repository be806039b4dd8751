/*
 * rangeset.c
 *    Sets of keys, as sorted ranges that neither overlap nor touch.
 *
 * The interval trees of roles answer one question quickly.  These sets are for
 * reports, which compare the permissions of a user before and after a change.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"

/* this layer and below */
#include "common/rangeset.h"

static void append(RangeSet *set, KeyRange range);
static uint32_t find_first_not_before(const RangeSet *set, Bytes key);
static int compare_begins(const void *a, const void *b);

/*
 * Append a range, which leaves the set unnormalized.  An empty range adds
 * nothing.
 */
void
rangeset_add(RangeSet *set, const KeyRange *range)
{
	if (range->kind == KEYRANGE_POINT)
	{
		uint8_t *end = mcx_alloc0(set->mcx, range->begin.len + 1);

		if (range->begin.len > 0)
			memcpy(end, range->begin.data, range->begin.len);
		append(set, (KeyRange) {KEYRANGE_SPAN, range->begin,
								bytes_make(end, range->begin.len + 1)});
	}
	else
		append(set, *range);
}

/* Sort the ranges, and merge those that overlap or touch. */
void
rangeset_normalize(RangeSet *set)
{
	uint32_t n = 0;

	if (set->n > 1)
		qsort(set->ranges, set->n, sizeof(*set->ranges), compare_begins);
	for (uint32_t i = 0; i < set->n; i++)
	{
		const KeyRange next = set->ranges[i];
		KeyRange *last = n == 0 ? NULL : &set->ranges[n - 1];

		if (last == NULL || (last->kind == KEYRANGE_SPAN &&
							 bytes_compare(last->end, next.begin) < 0))
			set->ranges[n++] = next;
		else if (!keyrange_covers(last, &next))
			*last = (KeyRange) {next.kind, last->begin, next.end};
	}
	set->n = n;
}

KeyRange
rangeset_get(const RangeSet *set, uint32_t i)
{
	KeyRange range = set->ranges[i];

	Assert(i < set->n);
	if (range.kind == KEYRANGE_SPAN && range.end.len == range.begin.len + 1 &&
		range.end.data[range.begin.len] == 0 &&
		bytes_begin_with(range.end, range.begin))
		return (KeyRange) {.kind = KEYRANGE_POINT, .begin = range.begin};
	return range;
}

/*
 * Is the whole range in the set?  Ranges never touch, so a single one must
 * cover it.
 */
bool
rangeset_covers(const RangeSet *set, const KeyRange *range)
{
	uint32_t i = find_first_not_before(set, range->begin);

	return i < set->n && keyrange_covers(&set->ranges[i], range);
}

bool
rangeset_overlaps(const RangeSet *set, const KeyRange *range)
{
	uint32_t i = find_first_not_before(set, range->begin);

	return i < set->n && keyrange_overlaps(&set->ranges[i], range);
}

/* Both sets must be normalized, and the result is normalized too. */
RangeSet
rangeset_subtract(const RangeSet *a, const RangeSet *b)
{
	RangeSet result = {.mcx = a->mcx};

	for (uint32_t i = 0; i < a->n; i++)
	{
		KeyRange rest = a->ranges[i];
		bool has_rest = true;

		for (uint32_t j = find_first_not_before(b, rest.begin);
			 j < b->n && keyrange_overlaps(&b->ranges[j], &rest); j++)
		{
			const KeyRange *hole = &b->ranges[j];

			append(&result,
				   (KeyRange) {KEYRANGE_SPAN, rest.begin, hole->begin});
			has_rest = hole->kind == KEYRANGE_SPAN;
			if (has_rest)
				rest.begin = hole->end;
		}
		if (has_rest)
			append(&result, rest);
	}
	return result;
}

RangeSet
rangeset_intersect(const RangeSet *a, const RangeSet *b)
{
	const RangeSet only_in_a = rangeset_subtract(a, b);

	return rangeset_subtract(a, &only_in_a);
}

static void
append(RangeSet *set, KeyRange range)
{
	Assert(range.kind != KEYRANGE_POINT);
	if (keyrange_is_empty(&range))
		return;
	array_reserve(set->mcx, set->ranges, set->cap, set->n + 1);
	set->ranges[set->n++] = range;
}

/*
 * Return the index of the first range that contains the key or follows it, or
 * set->n.
 */
static uint32_t
find_first_not_before(const RangeSet *set, Bytes key)
{
	uint32_t low = 0;
	uint32_t high = set->n;

	while (low < high)
	{
		uint32_t middle = low + (high - low) / 2;

		if (keyrange_is_past(&set->ranges[middle], key))
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

static int
compare_begins(const void *a, const void *b)
{
	return bytes_compare(((const KeyRange *) a)->begin,
						 ((const KeyRange *) b)->begin);
}
