/*
 * cowtree.h
 *    Copy-on-write B+tree over items in store memory.
 *
 * Keys, leases, users, roles and the exact permissions of a role are trees of
 * this type.  A leaf has pointers to items.  Each item begins with a CowItem,
 * which says where its key is.  The tree neither owns items nor copies them.
 *
 * A CowTree is a value: {root, count, height}.  A copy of the struct keeps the
 * old version while the writer changes the tree of the draft.  Nodes that were
 * made for this draft (node stamp == draft number) are changed in place, so a
 * batch copies each path once.  Any other node is copied before it is changed,
 * and the old node is retired (store_retire()).
 *
 * Thread: functions that take a pointer to a non-const tree are for the apply
 * thread of the raft worker (or the loader before it).  Readers hold a pin.
 */
#ifndef STORAGE_COW_COWTREE_H
#define STORAGE_COW_COWTREE_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/bytes.h"

/* the first member of each item */
typedef struct CowItem
{
	uint32_t key_len;
	uint32_t key_offset : 31;  /* from the start of the item */
	uint32_t is_tombstone : 1; /* marks a deleted key: the item is not live */
} CowItem;

typedef struct CowNode CowNode;

typedef struct CowTree
{
	const CowNode *root; /* NULL: empty */
	uint64_t nitems;
	uint32_t height;
} CowTree;

#define COWTREE_MAX_HEIGHT 16

/* a position; valid as long as the version it was made on is pinned */
typedef struct CowCursor
{
	uint32_t depth; /* 0: no current item */
	struct
	{
		const CowNode *node;
		uint32_t slot;
	} path[COWTREE_MAX_HEIGHT];
} CowCursor;

static inline Bytes
cowitem_key(const CowItem *item)
{
	return bytes_make((const uint8_t *) item + item->key_offset, item->key_len);
}

/* the item with exactly this key, or NULL */
extern const CowItem *cowtree_get(const CowTree *tree, Bytes key);

/*
 * Insert an item under its own key.  Returns the item that it replaces, or
 * NULL.  The caller retires the old item if it is no longer needed.  The key
 * must not change afterwards.
 */
extern const CowItem *cowtree_put(CowTree *tree, const CowItem *item);

/* remove an item; returns it, or NULL if there was none */
extern const CowItem *cowtree_delete(CowTree *tree, Bytes key);

/*
 * Position on the first item with key >= key; returns it, or NULL if there is
 * none.
 */
extern const CowItem *cowtree_seek(const CowTree *tree, CowCursor *cursor,
								   Bytes key);
/* the next item, or NULL at the end */
extern const CowItem *cowtree_next(CowCursor *cursor);

/*
 * Loop over all items in the order of their keys; declares `item`.  The outer
 * loop runs once and only holds the cursor, so `break` works as usual.
 */
#define COWTREE_FOREACH(item, tree) \
	for (CowCursor item##_cursor, *item##_at = &item##_cursor; \
		 item##_at != NULL; item##_at = NULL) \
		for (const CowItem *item = cowtree_seek(tree, item##_at, BYTES_EMPTY); \
			 item != NULL; item = cowtree_next(item##_at))

/*
 * The same for live items only.  The cursor skips parts of the tree that have
 * only tombstones, however large they are.
 */
extern const CowItem *cowtree_seek_live(const CowTree *tree, CowCursor *cursor,
										Bytes key);
extern const CowItem *cowtree_next_live(CowCursor *cursor);

/*
 * The number of live items in the whole tree, and of those with a key below
 * `key`.  The cost grows with the height of the tree, not with the number of
 * items.
 */
extern uint64_t cowtree_live(const CowTree *tree);
extern uint64_t cowtree_live_below(const CowTree *tree, Bytes key);

/* retire all nodes (not the items); the tree is empty afterwards */
extern void cowtree_drop(CowTree *tree);

/*
 * For tests: check order, fill and height of the whole tree.  Returns NULL, or
 * what is wrong (a literal).
 */
extern const char *cowtree_check(const CowTree *tree);

#endif /* STORAGE_COW_COWTREE_H */
