/*
 * watchtree.c
 *    Interval tree in private memory: which ranges hold this key?
 *
 * A treap is a search tree by range and a heap by random priority.  So it is
 * balanced whatever ranges clients choose.  Each node points to the range in
 * its subtree that reaches farthest.  A search skips subtrees whose farthest
 * range ends before the key.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "state/watch/watchtree.h"

static int range_compare(const KeyRange *a, const KeyRange *b);
static int end_compare(const KeyRange *a, const KeyRange *b);
static WatchNode *node_create(WatchTree *tree, const KeyRange *range);
static void node_update(WatchNode *node);
static WatchNode *node_insert(WatchNode *root, WatchNode *node);
static WatchNode *node_delete(WatchNode *root, const WatchNode *node);
static void split(WatchNode *root, const KeyRange *range, WatchNode **left,
				  WatchNode **right);
static WatchNode *merge(WatchNode *left, WatchNode *right);
static void find(const WatchNode *node, Bytes key, WatchTreeFn fn, void *arg,
				 const bool *is_over);
static const char *check(const WatchNode *node, const KeyRange **before,
						 uint64_t *n);

bool
watchtree_add(WatchTree *tree, const KeyRange *range, WatchItem *item)
{
	WatchNode *node = watchtree_lookup(tree, range);
	bool is_new = node == NULL;

	Assert(item->node == NULL);
	Assert(!keyrange_is_empty(range));
	if (is_new)
	{
		node = node_create(tree, range);
		tree->root = node_insert(tree->root, node);
		tree->nnodes++;
	}
	item->node = node;
	LIST_INSERT_HEAD(&node->items, item, link);
	return is_new;
}

bool
watchtree_remove(WatchTree *tree, WatchItem *item)
{
	WatchNode *node = item->node;

	Assert(node != NULL && tree->nnodes > 0);
	LIST_REMOVE(item, link);
	*item = (WatchItem) {0};
	if (!LIST_EMPTY(&node->items))
		return false;
	tree->root = node_delete(tree->root, node);
	tree->nnodes--;
	free(node);
	return true;
}

WatchNode *
watchtree_lookup(const WatchTree *tree, const KeyRange *range)
{
	WatchNode *node = tree->root;

	while (node != NULL)
	{
		int cmp = range_compare(range, &node->range);

		if (cmp == 0)
			return node;
		node = cmp < 0 ? node->left : node->right;
	}
	return NULL;
}

void
watchtree_find(const WatchTree *tree, Bytes key, WatchTreeFn fn, void *arg)
{
	const bool never = false;

	find(tree->root, key, fn, arg, &never);
}

void
watchtree_find_until(const WatchTree *tree, Bytes key, WatchTreeFn fn,
					 void *arg, const bool *is_over)
{
	find(tree->root, key, fn, arg, is_over);
}

const char *
watchtree_check(const WatchTree *tree)
{
	const KeyRange *before = NULL;
	uint64_t n = 0;
	const char *fault = check(tree->root, &before, &n);

	if (fault == NULL && n != tree->nnodes)
		return "the number of nodes is wrong";
	return fault;
}

/* ---- ranges ---- */

/* The order of the tree: by first key, then kind, then end. */
static int
range_compare(const KeyRange *a, const KeyRange *b)
{
	int cmp = bytes_compare(a->begin, b->begin);

	if (cmp != 0)
		return cmp;
	if (a->kind != b->kind)
		return a->kind < b->kind ? -1 : 1;
	return a->kind == KEYRANGE_SPAN ? bytes_compare(a->end, b->end) : 0;
}

/* Which range reaches farther?  A point k ends right behind k. */
static int
end_compare(const KeyRange *a, const KeyRange *b)
{
	if (a->kind == KEYRANGE_FROM || b->kind == KEYRANGE_FROM)
		return (a->kind == KEYRANGE_FROM) - (b->kind == KEYRANGE_FROM);
	if (a->kind == b->kind)
		return a->kind == KEYRANGE_POINT ? bytes_compare(a->begin, b->begin) :
										   bytes_compare(a->end, b->end);
	if (a->kind == KEYRANGE_SPAN)
		return bytes_compare(a->end, b->begin) > 0 ? 1 : -1;
	return -end_compare(b, a);
}

/* ---- nodes ---- */

/* A node without items.  The bytes of its range are behind the struct. */
static WatchNode *
node_create(WatchTree *tree, const KeyRange *range)
{
	WatchNode *node = xmalloc(watchtree_range_bytes(range));
	uint8_t *bytes = (uint8_t *) (node + 1);

	*node = (WatchNode) {.range = {.kind = range->kind}};
	if (range->begin.len > 0)
		memcpy(bytes, range->begin.data, range->begin.len);
	if (range->end.len > 0)
		memcpy(bytes + range->begin.len, range->end.data, range->end.len);
	node->range.begin = bytes_make(bytes, range->begin.len);
	node->range.end = bytes_make(bytes + range->begin.len, range->end.len);
	/* xorshift is good enough: clients cannot see the priorities */
	if (tree->random == 0)
		tree->random = (uint64_t) clock_monotonic_ms() ^ (uintptr_t) node;
	tree->random ^= tree->random << 13;
	tree->random ^= tree->random >> 7;
	tree->random ^= tree->random << 17;
	node->priority = tree->random;
	node->farthest = node;
	return node;
}

/* Find the farthest range anew, from that of the children. */
static void
node_update(WatchNode *node)
{
	node->farthest = node;
	if (node->left != NULL &&
		end_compare(&node->left->farthest->range, &node->farthest->range) > 0)
		node->farthest = node->left->farthest;
	if (node->right != NULL &&
		end_compare(&node->right->farthest->range, &node->farthest->range) > 0)
		node->farthest = node->right->farthest;
}

/* Returns the new root of the subtree. */
static WatchNode *
node_insert(WatchNode *root, WatchNode *node)
{
	Assert(node != root);
	if (root == NULL)
		return node;
	if (node->priority > root->priority)
	{
		split(root, &node->range, &node->left, &node->right);
		node_update(node);
		return node;
	}
	if (range_compare(&node->range, &root->range) < 0)
		root->left = node_insert(root->left, node);
	else
		root->right = node_insert(root->right, node);
	node_update(root);
	return root;
}

/* Returns the new root of the subtree, which holds the node. */
static WatchNode *
node_delete(WatchNode *root, const WatchNode *node)
{
	Assert(root != NULL);
	if (root == node)
		return merge(root->left, root->right);
	if (range_compare(&node->range, &root->range) < 0)
		root->left = node_delete(root->left, node);
	else
		root->right = node_delete(root->right, node);
	node_update(root);
	return root;
}

/* Split a subtree into the ranges before `range` and those behind it. */
static void
split(WatchNode *root, const KeyRange *range, WatchNode **left,
	  WatchNode **right)
{
	if (root == NULL)
		*left = *right = NULL;
	else if (range_compare(range, &root->range) < 0)
	{
		split(root->left, range, left, &root->left);
		node_update(root);
		*right = root;
	}
	else
	{
		split(root->right, range, &root->right, right);
		node_update(root);
		*left = root;
	}
}

/* Join two subtrees; all ranges of left come before those of right. */
static WatchNode *
merge(WatchNode *left, WatchNode *right)
{
	if (left == NULL || right == NULL)
		return left == NULL ? right : left;
	if (left->priority > right->priority)
	{
		left->right = merge(left->right, right);
		node_update(left);
		return left;
	}
	right->left = merge(left, right->left);
	node_update(right);
	return right;
}

/* ---- searches ---- */

/* Recurses to the left only, so the depth is the height of the tree. */
static void
find(const WatchNode *node, Bytes key, WatchTreeFn fn, void *arg,
	 const bool *is_over)
{
	WatchItem *item;

	while (node != NULL && !keyrange_is_past(&node->farthest->range, key))
	{
		find(node->left, key, fn, arg, is_over);
		if (*is_over || bytes_compare(node->range.begin, key) > 0)
			return;
		if (!keyrange_is_past(&node->range, key))
			LIST_FOREACH (item, &node->items, link)
				fn(item, arg);
		node = node->right;
	}
}

/* Check the nodes in order. *before is the last range so far. */
static const char *
check(const WatchNode *node, const KeyRange **before, uint64_t *n)
{
	const char *fault;
	WatchNode again;

	if (node == NULL)
		return NULL;
	fault = check(node->left, before, n);
	if (fault != NULL)
		return fault;
	if (*before != NULL && range_compare(*before, &node->range) >= 0)
		return "ranges are out of order";
	*before = &node->range;
	(*n)++;
	if (LIST_EMPTY(&node->items))
		return "a range has no item";
	if ((node->left != NULL && node->left->priority > node->priority) ||
		(node->right != NULL && node->right->priority > node->priority))
		return "priorities are no heap";
	again = *node;
	node_update(&again);
	if (end_compare(&again.farthest->range, &node->farthest->range) != 0)
		return "the farthest range is wrong";
	return check(node->right, before, n);
}
