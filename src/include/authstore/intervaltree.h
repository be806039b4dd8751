/*
 * intervaltree.h
 *    Copy-on-write interval tree: the key ranges that are granted.
 *
 * A balanced binary tree in store memory, ordered by (key, range_end).  Each
 * node knows the greatest end in its subtree.  An insert or delete copies one
 * path: O(log n).  The tree supports one query: among the ranges that begin at
 * or before a key, how far does the furthest reach?
 */
#ifndef AUTHSTORE_INTERVALTREE_H
#define AUTHSTORE_INTERVALTREE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/keyrange.h"
#include "utils/mmgr.h"

typedef struct IntervalNode IntervalNode;

typedef struct IntervalTree
{
	const IntervalNode *root;
	uint64_t nnodes;
} IntervalTree;

/* how far grants reach: nowhere, up to (not including) end, or without end */
typedef struct IntervalReach
{
	enum
	{
		REACH_NOTHING,
		REACH_END,
		REACH_OPEN
	} kind;
	Bytes end;			/* REACH_END; point grant k ends at k + 0x00 */
	bool end_plus_zero; /* true: the end is `end` followed by 0x00 */
} IntervalReach;

/*
 * Thread: apply.  The tree copies the range's bytes.  A range is in the tree at
 * most once: inserting it again changes nothing. intervaltree_delete() returns
 * false if the range is not there.  Empty ranges must not be inserted.
 */
extern void intervaltree_insert(IntervalTree *tree, const KeyRange *range);
extern bool intervaltree_delete(IntervalTree *tree, const KeyRange *range);
extern void intervaltree_drop(IntervalTree *tree);

/* Thread: apply.  A new tree of ranges sorted by (key, range_end), in O(n). */
extern void intervaltree_build(IntervalTree *tree, const KeyRange *ranges,
							   size_t n);

/*
 * Do the ranges of several trees together cover this range without a gap?
 * Ranges that touch count together; a grant of the key k reaches to k + 0x00.
 * An empty range (begin not before end) is covered if its begin is, as in etcd
 * (doc/internals/etcd-auth.md 5).
 */
extern bool intervaltree_union_covers(const IntervalTree *const *trees,
									  uint32_t n, const KeyRange *range);

/*
 * Several trees, for many queries by one thread.  A query searches each tree,
 * and does so again for each range that it passes.  Once that has cost as much
 * as merging the trees would, they are merged, and a query takes one search.
 * Callers may read nsearches; the other fields are private.
 */
typedef struct IntervalUnion
{
	const IntervalTree *const *trees;
	uint32_t n;
	uint64_t nnodes;	/* in all trees */
	uint64_t nsearches; /* so far, each in one tree */
	MemContext *mcx;	/* holds merged; NULL: not merged yet */
	IntervalTree merged;
} IntervalUnion;

/* The union borrows the array and the trees until intervalunion_fini(). */
extern void intervalunion_init(IntervalUnion *u,
							   const IntervalTree *const *trees, uint32_t n);
extern void intervalunion_fini(IntervalUnion *u);

/* As intervaltree_union_covers(). */
extern bool intervalunion_covers(IntervalUnion *u, const KeyRange *range);

/*
 * An end up to which all keys from this one on are covered; REACH_NOTHING if
 * the key itself is not.  The result is valid until intervalunion_fini().
 */
extern IntervalReach intervalunion_reach(IntervalUnion *u, Bytes key);

/*
 * A read-only tree in mcx with the keys of n ranges, none of which is empty.
 * Ranges that overlap or touch become one.  Overwrites the array.
 */
extern IntervalTree intervaltree_coalesce(KeyRange *ranges, size_t n,
										  MemContext *mcx);

/* check order, balance and greatest ends; NULL if valid, else what is wrong */
extern const char *intervaltree_check(const IntervalTree *tree);

#endif /* AUTHSTORE_INTERVALTREE_H */
