/*
 * watchtree.h
 *    Interval tree in private memory: which ranges hold this key?
 *
 * A treap over distinct ranges, ordered by (begin, kind, end).  Each node knows
 * the range in its subtree that reaches farthest.  A range may have many items.
 * The apply thread keeps one tree from ranges to backends, and each backend one
 * from ranges to watches.
 */
#ifndef STATE_WATCH_WATCHTREE_H
#define STATE_WATCH_WATCHTREE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/queue.h>

#include "common/keyrange.h"

typedef struct WatchNode WatchNode;

/* embedded in the struct that is put into a tree */
typedef struct WatchItem
{
	WatchNode *node;			/* NULL: in no tree */
	LIST_ENTRY(WatchItem) link; /* items of the same range */
} WatchItem;

struct WatchNode
{
	KeyRange range; /* the tree's own copy */
	LIST_HEAD(, WatchItem) items;

	/* free for the user of the tree; 0 in a new node */
	uint64_t tag;

	/* watchtree.c only */
	uint64_t priority;
	WatchNode *left;
	WatchNode *right;
	const WatchNode *farthest; /* in this subtree */
};

/* all zero is an empty tree */
typedef struct WatchTree
{
	WatchNode *root;
	uint64_t nnodes;
	uint64_t random;
} WatchTree;

typedef void (*WatchTreeFn)(WatchItem *item, void *arg);

/*
 * Add an item under a range, which must not be empty and is copied.  Returns
 * true if the range is new in the tree.
 */
extern bool watchtree_add(WatchTree *tree, const KeyRange *range,
						  WatchItem *item);

/* returns true if it was the last item of its range, which is removed too */
extern bool watchtree_remove(WatchTree *tree, WatchItem *item);

/* the node of exactly this range, or NULL */
extern WatchNode *watchtree_lookup(const WatchTree *tree,
								   const KeyRange *range);

/*
 * call fn for each item whose range holds the key; fn may not change the tree
 */
extern void watchtree_find(const WatchTree *tree, Bytes key, WatchTreeFn fn,
						   void *arg);

/* the same, but visits no further range once fn has set *is_over */
extern void watchtree_find_until(const WatchTree *tree, Bytes key,
								 WatchTreeFn fn, void *arg,
								 const bool *is_over);

/*
 * check order, priorities and farthest ranges; NULL if valid, else what is
 * wrong
 */
extern const char *watchtree_check(const WatchTree *tree);

/* bytes that a range takes in a tree */
static inline size_t
watchtree_range_bytes(const KeyRange *range)
{
	return sizeof(WatchNode) + range->begin.len + range->end.len;
}

#endif /* STATE_WATCH_WATCHTREE_H */
