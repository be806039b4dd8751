/*
 * cowtree.c
 *    Copy-on-write B+tree with key heads.
 *
 *  inner, 1 KB                            leaf, 1 KB
 *  +-----------------------------------+  +--------------------------------+
 *  | stamp | n | skip | nlive          |  | stamp | n | skip | live        |
 *  | heads    h0    h1    ...  h(n-1)  |  | heads  h0   h1   ...  h(n-1)   |
 *  | seps     s0    s1    ...  s(n-1)  |  | items  i0   i1   ...  i(n-1)   |
 *  | children c0   c1   c2  ...  cn    |  +---------+----+-----------------+
 *  +------------|----------------------+            |    |
 *               v                                   v    v
 *         s0 <= keys < s1                        CowItem ... key ...
 *
 * Heads.  A head is 8 bytes of a key as a big-endian number.  The heads of a
 * node are side by side, so most comparisons read one integer and not the key.
 * Neighbouring keys often have a long common prefix ("/registry/pods/..."), and
 * heads from the start of the key would all be equal.  So a head begins behind
 * `skip` bytes.  These are the bytes that the two separators around the node
 * have in common.  Every key between the separators has them too, also a key
 * that a search looks for, so they need not be compared.  At the left and right
 * edge of the tree one separator is missing, and skip is 0.  The skip of a node
 * may be smaller than its separators allow, but never greater.
 *
 * Separators.  Each separator has its own piece of store memory, and is as
 * short as possible.  It belongs to the current version of the inner node that
 * points to it.  When nodes are split, joined or balanced, it moves with its
 * entry.  Copies of a node share it.  A separator that leaves the current
 * version is retired, so readers of older versions can still use it.
 *
 * Fill.  An insertion splits each full node on its way down, usually in the
 * middle.  If the new key comes behind all others of the tree, the left node
 * stays full instead, so keys that arrive in order fill the nodes.  If a
 * deletion leaves a node less than a quarter full, the node is joined with a
 * neighbour.  If the joined node would be more than three quarters full, the
 * entries are divided evenly instead.  So every node is at least a quarter
 * full, except the root and the right edge: there a leaf has at least one item,
 * and an inner node two children.
 *
 * Live items.  An item may be a tombstone (CowItem.is_tombstone); all others
 * are live.  A leaf has a bit for each live item, and an inner node has the
 * number of live items below it.  So counting a range reads only the nodes
 * along its two ends and their neighbours, and a walk over live items skips
 * subtrees that have none.  This costs 8 bytes per node.
 */
#include "server.h"

/* system */
#include <endian.h>

/* this layer and below */
#include "storage/cow/cowtree.h"
#include "storage/cow/store.h"

#define NODE_BYTES 1024
#define LEAF_MAX 62	 /* items; the field live has a bit for each */
#define INNER_MAX 41 /* separators; one child more */

/* a deletion joins or balances a node that has less than this */
#define LEAF_MIN (LEAF_MAX / 4)
#define INNER_MIN (INNER_MAX / 4)

/*
 * the greatest number of entries in a joined node, so that the next put does
 * not split it
 */
#define LEAF_JOIN_MAX (LEAF_MAX * 3 / 4)
#define INNER_JOIN_MAX (INNER_MAX * 3 / 4)

#define NEXT_PREFETCH 4

typedef struct Separator
{
	uint32_t len;
	uint8_t bytes[];
} Separator;

struct CowNode
{
	uint64_t stamp; /* number of the draft that made it */
	uint32_t skip;	/* heads begin behind this many bytes */
	uint16_t n;		/* items or separators */
	bool is_leaf;
	union
	{
		uint64_t live;	/* leaf: bit i is set if item i is live */
		uint64_t nlive; /* inner node: live items below it */
	};
};

typedef struct Leaf
{
	CowNode node;
	uint64_t heads[LEAF_MAX];
	const CowItem *items[LEAF_MAX];
} Leaf;

typedef struct Inner
{
	CowNode node;
	uint64_t heads[INNER_MAX];
	const Separator *seps[INNER_MAX];
	CowNode *children[INNER_MAX + 1];
} Inner;

static_assert(sizeof(Leaf) <= NODE_BYTES && sizeof(Inner) <= NODE_BYTES,
			  "a node fits its size class");
static_assert(offsetof(Leaf, heads) == sizeof(CowNode) &&
				  offsetof(Inner, heads) == sizeof(CowNode),
			  "heads follow the node in both kinds");

/* the separators around a node; NULL at the edge of the tree */
typedef struct Fences
{
	const Separator *low;  /* <= every key */
	const Separator *high; /* > every key */
} Fences;

static const Leaf *leaf_of(const CowNode *node);
static const Inner *inner_of(const CowNode *node);
static uint64_t key_head(Bytes key, uint32_t skip);
static uint32_t inner_find(const CowNode *node, Bytes key);
static uint32_t leaf_find(const CowNode *node, Bytes key, bool *is_equal);
static uint64_t node_live(const CowNode *node);
static uint64_t children_live(const Inner *inner, uint32_t from, uint32_t to);
static bool live_is_right(const Inner *inner);
static uint64_t bits_below(uint32_t n);
static void prefetch_node(const CowNode *node);
static const CowNode *descend(const CowTree *tree, CowCursor *cursor,
							  Bytes key);
static const CowItem *step_forward(CowCursor *cursor);
static const CowItem *live_from(CowCursor *cursor, uint32_t at);
static bool enter_live(CowCursor *cursor, uint32_t level, uint32_t from);
static CowNode *node_create(bool is_leaf, uint32_t skip);
static CowNode *node_writable(CowNode *node);
static void node_discard(CowNode *node);
static CowNode *child_writable(Inner *parent, uint32_t at);
static Fences child_fences(const Inner *parent, uint32_t at, Fences around);
static bool needs_split(const CowNode *node, Bytes key, bool is_right_edge,
						bool *is_append);
static void child_split(Inner *parent, uint32_t at, Fences around,
						bool is_append);
static void child_refill(Inner *parent, uint32_t at, Fences around);
static void leaf_insert(Leaf *leaf, uint32_t at, const CowItem *item);
static const CowItem *leaf_replace(Leaf *leaf, uint32_t at,
								   const CowItem *item);
static const CowItem *leaf_remove(Leaf *leaf, uint32_t at);
static const CowItem *delete_below(CowNode *node, Fences fences, Bytes key);
static void drop_below(CowNode *node);

/* ---- reading ---- */

/* Reads one node for each level, and the keys with the same head. */
const CowItem *
cowtree_get(const CowTree *tree, Bytes key)
{
	const CowNode *node = descend(tree, NULL, key);
	bool is_equal;
	uint32_t at;

	if (node == NULL)
		return NULL;
	at = leaf_find(node, key, &is_equal);
	return is_equal ? leaf_of(node)->items[at] : NULL;
}

/*
 * The position may be behind the last item of a leaf; then the first item of
 * the next leaf is the result.
 */
const CowItem *
cowtree_seek(const CowTree *tree, CowCursor *cursor, Bytes key)
{
	const CowNode *node = descend(tree, cursor, key);
	bool is_equal;
	uint32_t at;

	if (node == NULL)
		return NULL;
	at = leaf_find(node, key, &is_equal);
	cursor->path[cursor->depth - 1].slot = at;
	if (at < node->n)
		return leaf_of(node)->items[at];
	return step_forward(cursor);
}

const CowItem *
cowtree_next(CowCursor *cursor)
{
	const CowNode *node;
	uint32_t at;

	if (cursor->depth == 0)
		return NULL;
	node = cursor->path[cursor->depth - 1].node;
	at = ++cursor->path[cursor->depth - 1].slot;
	if (likely(at < node->n))
	{
		/* the caller will read the items, too */
		if (at + NEXT_PREFETCH < node->n)
			__builtin_prefetch(leaf_of(node)->items[at + NEXT_PREFETCH]);
		return leaf_of(node)->items[at];
	}
	return step_forward(cursor);
}

const CowItem *
cowtree_seek_live(const CowTree *tree, CowCursor *cursor, Bytes key)
{
	const CowNode *node = descend(tree, cursor, key);
	bool is_equal;

	return node == NULL ? NULL :
						  live_from(cursor, leaf_find(node, key, &is_equal));
}

const CowItem *
cowtree_next_live(CowCursor *cursor)
{
	if (cursor->depth == 0)
		return NULL;
	return live_from(cursor, cursor->path[cursor->depth - 1].slot + 1);
}

uint64_t
cowtree_live(const CowTree *tree)
{
	return tree->root == NULL ? 0 : node_live(tree->root);
}

/* Add up the live items to the left of the path to the key. */
uint64_t
cowtree_live_below(const CowTree *tree, Bytes key)
{
	const CowNode *node = tree->root;
	uint64_t n = 0;
	bool is_equal;

	if (node == NULL)
		return 0;
	while (!node->is_leaf)
	{
		const Inner *inner = inner_of(node);
		uint32_t at = inner_find(node, key);

		/* count on the side that has fewer children */
		if (at <= node->n / 2)
			n += children_live(inner, 0, at);
		else
			n += node->nlive - children_live(inner, at, node->n + 1);
		node = inner->children[at];
		prefetch_node(node);
	}
	return n + (uint64_t) __builtin_popcountll(
				   node->live & bits_below(leaf_find(node, key, &is_equal)));
}

/* ---- changing ---- */

/*
 * Full nodes are split on the way down, so a parent always has room for one
 * more separator.
 */
const CowItem *
cowtree_put(CowTree *tree, const CowItem *item)
{
	Bytes key = cowitem_key(item);
	Fences fences = {NULL, NULL};
	const CowItem *old = NULL;
	Inner *path[COWTREE_MAX_HEIGHT];
	uint32_t depth = 0;
	CowNode *node;
	uint64_t live;
	bool is_equal;
	bool is_append;
	uint32_t at;

	if (tree->root == NULL)
	{
		tree->root = node_create(true, 0);
		tree->height = 1;
	}
	node = node_writable((CowNode *) tree->root);
	tree->root = node;
	if (needs_split(node, key, true, &is_append))
	{
		Inner *root = (Inner *) node_create(false, 0);

		root->children[0] = node;
		root->node.nlive = node_live(node);
		child_split(root, 0, fences, is_append);
		node = &root->node;
		tree->root = node;
		tree->height++;
	}
	while (!node->is_leaf)
	{
		Inner *parent = (Inner *) node;

		path[depth++] = parent;
		at = inner_find(node, key);
		node = child_writable(parent, at);
		if (needs_split(node, key, at == parent->node.n && fences.high == NULL,
						&is_append))
		{
			child_split(parent, at, fences, is_append);
			at = inner_find(&parent->node, key);
			node = parent->children[at];
		}
		fences = child_fences(parent, at, fences);
	}
	live = node_live(node);
	at = leaf_find(node, key, &is_equal);
	if (is_equal)
		old = leaf_replace((Leaf *) node, at, item);
	else
	{
		leaf_insert((Leaf *) node, at, item);
		tree->nitems++;
	}
	/* 1, 0 or -1; the unsigned sum wraps around as intended */
	live = node_live(node) - live;
	for (uint32_t i = 0; live != 0 && i < depth; i++)
		path[i]->node.nlive += live;
	Assert(depth == 0 || live_is_right(path[depth - 1]));
	return old;
}

/* A root without items or separators is replaced by its only child. */
const CowItem *
cowtree_delete(CowTree *tree, Bytes key)
{
	const CowItem *old;
	CowNode *root;

	/* a key that does not exist must not cause a copy of the path */
	if (cowtree_get(tree, key) == NULL)
		return NULL;
	root = node_writable((CowNode *) tree->root);
	old = delete_below(root, (Fences) {NULL, NULL}, key);
	tree->nitems--;
	while (root != NULL && root->n == 0)
	{
		CowNode *only = root->is_leaf ? NULL : ((Inner *) root)->children[0];

		node_discard(root);
		root = only;
		tree->height--;
	}
	tree->root = root;
	return old;
}

/* The items belong to the caller. */
void
cowtree_drop(CowTree *tree)
{
	if (tree->root != NULL)
		drop_below((CowNode *) tree->root);
	*tree = (CowTree) {0};
}

/* ---- live items ---- */

/* The number of live items in a leaf, or below an inner node. */
static uint64_t
node_live(const CowNode *node)
{
	return node->is_leaf ? (uint64_t) __builtin_popcountll(node->live) :
						   node->nlive;
}

/* The number of live items below the children [from, to). */
static uint64_t
children_live(const Inner *inner, uint32_t from, uint32_t to)
{
	uint64_t n = 0;

	/* let the fetches overlap */
	for (uint32_t i = from; i < to; i++)
		__builtin_prefetch(inner->children[i]);
	for (uint32_t i = from; i < to; i++)
		n += node_live(inner->children[i]);
	return n;
}

/* For assertions.  Compares the number with that of the children only. */
static bool
live_is_right(const Inner *inner)
{
	return inner->node.nlive == children_live(inner, 0, inner->node.n + 1);
}

/* A leaf has at most 62 items, so the shift is defined. */
static uint64_t
bits_below(uint32_t n)
{
	Assert(n <= LEAF_MAX);
	return (UINT64_C(1) << n) - 1;
}

/*
 * The first live item from this slot of the cursor's leaf on, also in later
 * leaves.
 */
static const CowItem *
live_from(CowCursor *cursor, uint32_t at)
{
	uint32_t leaf_at = cursor->depth - 1;
	const CowNode *node = cursor->path[leaf_at].node;
	uint64_t live = node->live & ~bits_below(at);

	if (unlikely(live == 0))
	{
		uint32_t level = leaf_at;

		do
		{
			if (level == 0)
			{
				cursor->depth = 0;
				return NULL;
			}
			level--;
		} while (!enter_live(cursor, level, cursor->path[level].slot + 1));
		while (++level < leaf_at)
			(void) enter_live(cursor, level, 0);
		node = cursor->path[leaf_at].node;
		live = node->live;
	}
	at = (uint32_t) __builtin_ctzll(live);
	/* the caller will read the items, too */
	if (at + NEXT_PREFETCH < node->n)
		__builtin_prefetch(leaf_of(node)->items[at + NEXT_PREFETCH]);
	cursor->path[leaf_at].slot = at;
	return leaf_of(node)->items[at];
}

/*
 * At this level, move the cursor to the first child from `from` on that has
 * live items.  Returns false if there is none.
 */
static bool
enter_live(CowCursor *cursor, uint32_t level, uint32_t from)
{
	const Inner *inner = inner_of(cursor->path[level].node);

	for (uint32_t i = from; i <= inner->node.n; i++)
	{
		if (node_live(inner->children[i]) == 0)
			continue;
		cursor->path[level].slot = i;
		cursor->path[level + 1].node = inner->children[i];
		return true;
	}
	return false;
}

/* ---- comparing ---- */

static const Leaf *
leaf_of(const CowNode *node)
{
	Assert(node->is_leaf);
	return (const Leaf *) node;
}

static const Inner *
inner_of(const CowNode *node)
{
	Assert(!node->is_leaf);
	return (const Inner *) node;
}

static Bytes
sep_key(const Separator *sep)
{
	return bytes_make(sep->bytes, sep->len);
}

/*
 * The 8 bytes of a key behind the first skip bytes.  Zeros fill up a short
 * key.
 */
static uint64_t
key_head(Bytes key, uint32_t skip)
{
	uint64_t head = 0;

	Assert(key.len >= skip);
	if (likely(key.len - skip >= sizeof(head)))
		memcpy(&head, key.data + skip, sizeof(head));
	else if (key.len > skip)
		memcpy(&head, key.data + skip, key.len - skip);
	return be64toh(head);
}

/* Compare keys whose first skip bytes are known to be equal. */
static int
compare_behind(Bytes a, Bytes b, uint32_t skip)
{
	/* an empty key may have no data, and C forbids adding even 0 to NULL */
	if (skip == 0)
		return bytes_compare(a, b);
	return bytes_compare(bytes_make(a.data + skip, a.len - skip),
						 bytes_make(b.data + skip, b.len - skip));
}

static uint32_t
common_prefix(Bytes a, Bytes b)
{
	size_t n = size_min(a.len, b.len);
	size_t i = 0;

	while (i < n && a.data[i] == b.data[i])
		i++;
	return (uint32_t) i;
}

/*
 * The number of heads that are smaller than this one, of n sorted heads.  The
 * loop has no branch that depends on the heads, because the processor could
 * not predict it.
 */
static uint32_t
heads_below(const uint64_t *heads, uint32_t n, uint64_t head)
{
	const uint64_t *from = heads;

	if (n == 0)
		return 0;
	while (n > 1)
	{
		uint32_t half = n / 2;

		from = from[half - 1] < head ? from + half : from;
		n -= half;
	}
	return (uint32_t) (from - heads) + (*from < head);
}

/*
 * The number of the child that a key belongs to: the number of separators <=
 * key.
 */
static uint32_t
inner_find(const CowNode *node, Bytes key)
{
	const Inner *inner = inner_of(node);
	uint64_t head = key_head(key, node->skip);
	uint32_t low = heads_below(inner->heads, node->n, head);
	uint32_t high = low;

	/* compare the keys where the heads are equal */
	while (high < node->n && inner->heads[high] == head)
		high++;
	while (low < high)
	{
		uint32_t mid = (low + high) / 2;

		if (compare_behind(sep_key(inner->seps[mid]), key, node->skip) <= 0)
			low = mid + 1;
		else
			high = mid;
	}
	return low;
}

/* The position of the first item whose key is not smaller, or n. */
static uint32_t
leaf_find(const CowNode *node, Bytes key, bool *is_equal)
{
	const Leaf *leaf = leaf_of(node);
	uint64_t head = key_head(key, node->skip);
	uint32_t low = heads_below(leaf->heads, node->n, head);
	uint32_t high = low;

	*is_equal = false;
	/* the key of an item with a large header is in the next cache line */
	if (low < node->n)
		__builtin_prefetch((const uint8_t *) leaf->items[low] +
						   CACHE_LINE_BYTES);
	while (high < node->n && leaf->heads[high] == head)
		high++;
	while (low < high)
	{
		uint32_t mid = (low + high) / 2;
		int c = compare_behind(cowitem_key(leaf->items[mid]), key, node->skip);

		if (c == 0)
		{
			*is_equal = true;
			return mid;
		}
		if (c < 0)
			low = mid + 1;
		else
			high = mid;
	}
	return low;
}

/* ---- walking ---- */

/*
 * Fetch all cache lines of a node at once.  Otherwise each step of the search
 * in it could wait for memory.
 */
static void
prefetch_node(const CowNode *node)
{
	for (uint32_t i = 0; i < NODE_BYTES; i += CACHE_LINE_BYTES)
		__builtin_prefetch((const uint8_t *) node + i);
}

/*
 * Go down to the leaf of a key.  Returns NULL if the tree is empty.  If cursor
 * is not NULL, it gets the path, but not the slot in the leaf.
 */
static const CowNode *
descend(const CowTree *tree, CowCursor *cursor, Bytes key)
{
	const CowNode *node = tree->root;
	uint32_t depth = 0;

	if (node != NULL)
	{
		while (!node->is_leaf)
		{
			uint32_t at = inner_find(node, key);

			if (cursor != NULL)
			{
				cursor->path[depth].node = node;
				cursor->path[depth].slot = at;
			}
			depth++;
			node = inner_of(node)->children[at];
			prefetch_node(node);
		}
		if (cursor != NULL)
			cursor->path[depth].node = node;
		depth++;
	}
	Assert(depth == tree->height && depth <= COWTREE_MAX_HEIGHT);
	if (cursor != NULL)
		cursor->depth = depth;
	return node;
}

/* Move the cursor from the end of a leaf to the first item of the next one. */
static const CowItem *
step_forward(CowCursor *cursor)
{
	uint32_t leaf_at = cursor->depth - 1;
	uint32_t at = leaf_at;

	do
	{
		if (at == 0)
		{
			cursor->depth = 0;
			return NULL;
		}
		at--;
	} while (cursor->path[at].slot == cursor->path[at].node->n);
	cursor->path[at].slot++;
	for (; at < leaf_at; at++)
	{
		const Inner *inner = inner_of(cursor->path[at].node);

		cursor->path[at + 1].node = inner->children[cursor->path[at].slot];
		cursor->path[at + 1].slot = 0;
	}
	return leaf_of(cursor->path[leaf_at].node)->items[0];
}

/* ---- nodes ---- */

/* Allocate a node of this draft, without entries. */
static CowNode *
node_create(bool is_leaf, uint32_t skip)
{
	CowNode *node = store_alloc(NODE_BYTES);

	node->stamp = store_draft()->number;
	node->skip = skip;
	node->n = 0;
	node->is_leaf = is_leaf;
	node->live = 0;
	return node;
}

/*
 * Returns the node if it was made for this draft, else a copy that replaces
 * it.
 */
static CowNode *
node_writable(CowNode *node)
{
	uint64_t number = store_draft()->number;
	CowNode *copy;

	if (node->stamp == number)
		return node;
	copy = store_alloc(NODE_BYTES);
	memcpy(copy, node, NODE_BYTES);
	copy->stamp = number;
	store_retire(node, NODE_BYTES, node->stamp);
	return copy;
}

/*
 * Free a node that is no longer in the draft.  A node of this draft was never
 * published, so it is freed at once.
 */
static void
node_discard(CowNode *node)
{
	if (node->stamp == store_draft()->number)
		store_free(node, NODE_BYTES);
	else
		store_retire(node, NODE_BYTES, node->stamp);
}

/* Make a child writable.  Its parent is writable. */
static CowNode *
child_writable(Inner *parent, uint32_t at)
{
	prefetch_node(parent->children[at]);
	parent->children[at] = node_writable(parent->children[at]);
	return parent->children[at];
}

/* ---- separators ---- */

/* Make the shortest separator with below < separator <= from. */
static const Separator *
sep_create(Bytes below, Bytes from)
{
	uint32_t len = common_prefix(below, from) + 1;
	Separator *sep = store_alloc_stamped(sizeof(*sep) + len);

	Assert(bytes_compare(below, from) < 0);
	sep->len = len;
	memcpy(sep->bytes, from.data, len);
	return sep;
}

/*
 * Retire a separator that has left the current version.  Older versions of its
 * node still use it.
 */
static void
sep_retire(const Separator *sep)
{
	store_retire_stamped(sep, sizeof(*sep) + sep->len);
}

/* The separators around a child; `around` has those of the parent. */
static Fences
child_fences(const Inner *parent, uint32_t at, Fences around)
{
	return (Fences) {
		.low = at > 0 ? parent->seps[at - 1] : around.low,
		.high = at < parent->node.n ? parent->seps[at] : around.high,
	};
}

/* The number of bytes that all keys between the fences have in common. */
static uint32_t
fences_skip(Fences fences)
{
	if (fences.low == NULL || fences.high == NULL)
		return 0;
	return common_prefix(sep_key(fences.low), sep_key(fences.high));
}

/* ---- filling ---- */

/* The bit for the item at this position of a leaf; 0 if it is a tombstone. */
static uint64_t
live_bit(const CowItem *item, uint32_t at)
{
	return (uint64_t) !item->is_tombstone << at;
}

/* The leaf is writable and has room. */
static void
leaf_insert(Leaf *leaf, uint32_t at, const CowItem *item)
{
	uint32_t behind = leaf->node.n - at;

	Assert(leaf->node.n < LEAF_MAX);
	memmove(&leaf->heads[at + 1], &leaf->heads[at],
			behind * sizeof(leaf->heads[0]));
	memmove(&leaf->items[at + 1], &leaf->items[at],
			behind * sizeof(leaf->items[0]));
	leaf->heads[at] = key_head(cowitem_key(item), leaf->node.skip);
	leaf->items[at] = item;
	leaf->node.live = (leaf->node.live & bits_below(at)) |
					  (leaf->node.live & ~bits_below(at)) << 1 |
					  live_bit(item, at);
	leaf->node.n++;
}

/* The new item has the key of the old one, which is returned. */
static const CowItem *
leaf_replace(Leaf *leaf, uint32_t at, const CowItem *item)
{
	const CowItem *old = leaf->items[at];

	Assert(at < leaf->node.n);
	leaf->items[at] = item;
	leaf->node.live &= ~(UINT64_C(1) << at);
	leaf->node.live |= live_bit(item, at);
	return old;
}

static const CowItem *
leaf_remove(Leaf *leaf, uint32_t at)
{
	const CowItem *item = leaf->items[at];
	uint32_t behind = --leaf->node.n - at;

	Assert(at <= leaf->node.n);
	memmove(&leaf->heads[at], &leaf->heads[at + 1],
			behind * sizeof(leaf->heads[0]));
	memmove(&leaf->items[at], &leaf->items[at + 1],
			behind * sizeof(leaf->items[0]));
	leaf->node.live = (leaf->node.live & bits_below(at)) |
					  (leaf->node.live >> 1 & ~bits_below(at));
	return item;
}

/*
 * Insert a separator and the child to its right.  That child is split off the
 * one to its left, so the number of live items below the inner node stays the
 * same.
 */
static void
inner_insert(Inner *inner, uint32_t at, const Separator *sep, CowNode *child)
{
	uint32_t behind = inner->node.n - at;

	Assert(inner->node.n < INNER_MAX);
	memmove(&inner->heads[at + 1], &inner->heads[at],
			behind * sizeof(inner->heads[0]));
	memmove(&inner->seps[at + 1], &inner->seps[at],
			behind * sizeof(inner->seps[0]));
	memmove(&inner->children[at + 2], &inner->children[at + 1],
			behind * sizeof(inner->children[0]));
	inner->heads[at] = key_head(sep_key(sep), inner->node.skip);
	inner->seps[at] = sep;
	inner->children[at + 1] = child;
	inner->node.n++;
}

/* Remove a separator and the child to its right.  Neither is freed. */
static void
inner_remove(Inner *inner, uint32_t at)
{
	uint32_t behind = --inner->node.n - at;

	Assert(at <= inner->node.n);
	memmove(&inner->heads[at], &inner->heads[at + 1],
			behind * sizeof(inner->heads[0]));
	memmove(&inner->seps[at], &inner->seps[at + 1],
			behind * sizeof(inner->seps[0]));
	memmove(&inner->children[at + 1], &inner->children[at + 2],
			behind * sizeof(inner->children[0]));
}

/* Replace a separator.  The caller retires the old one. */
static void
inner_set_sep(Inner *inner, uint32_t at, const Separator *sep)
{
	inner->heads[at] = key_head(sep_key(sep), inner->node.skip);
	inner->seps[at] = sep;
}

/* Fill a leaf with n items. */
static void
leaf_fill(Leaf *leaf, const CowItem *const *items, uint32_t n, uint32_t skip)
{
	/* fetch all keys at once, because they are probably not in the cache */
	for (uint32_t i = 0; i < n; i++)
	{
		__builtin_prefetch(items[i]);
		__builtin_prefetch((const uint8_t *) items[i] + CACHE_LINE_BYTES);
	}
	leaf->node.skip = skip;
	leaf->node.n = (uint16_t) n;
	leaf->node.live = 0;
	for (uint32_t i = 0; i < n; i++)
	{
		leaf->heads[i] = key_head(cowitem_key(items[i]), skip);
		leaf->items[i] = items[i];
		leaf->node.live |= live_bit(items[i], i);
	}
}

/* Fill an inner node with n separators and n + 1 children. */
static void
inner_fill(Inner *inner, const Separator *const *seps, CowNode *const *children,
		   uint32_t n, uint32_t skip)
{
	inner->node.skip = skip;
	inner->node.n = (uint16_t) n;
	for (uint32_t i = 0; i < n; i++)
	{
		inner->heads[i] = key_head(sep_key(seps[i]), skip);
		inner->seps[i] = seps[i];
	}
	for (uint32_t i = 0; i <= n; i++)
		inner->children[i] = children[i];
	inner->node.nlive = children_live(inner, 0, n + 1);
}

/*
 * Keep the first n items.  Compute their heads again if the new fences have a
 * longer common prefix.
 */
static void
leaf_cut(Leaf *leaf, uint32_t n, uint32_t skip)
{
	Assert(n > 0 && n <= leaf->node.n);
	leaf->node.n = (uint16_t) n;
	leaf->node.live &= bits_below(n);
	if (skip == leaf->node.skip)
		return;
	leaf->node.skip = skip;
	for (uint32_t i = 0; i < n; i++)
		leaf->heads[i] = key_head(cowitem_key(leaf->items[i]), skip);
}

/* Keep the first n separators and n + 1 children. */
static void
inner_cut(Inner *inner, uint32_t n, uint32_t skip)
{
	Assert(n > 0 && n <= inner->node.n);
	inner->node.n = (uint16_t) n;
	inner->node.nlive = children_live(inner, 0, n + 1);
	if (skip == inner->node.skip)
		return;
	inner->node.skip = skip;
	for (uint32_t i = 0; i < n; i++)
		inner->heads[i] = key_head(sep_key(inner->seps[i]), skip);
}

/* ---- splitting ---- */

/*
 * Is the node full, and does this key need another entry?  Sets *is_append if
 * the key comes behind all others of the tree.
 */
static bool
needs_split(const CowNode *node, Bytes key, bool is_right_edge, bool *is_append)
{
	bool is_equal = false;
	uint32_t at;

	if (likely(node->n < (node->is_leaf ? LEAF_MAX : INNER_MAX)))
		return false;
	if (node->is_leaf)
		at = leaf_find(node, key, &is_equal);
	else
		at = inner_find(node, key);
	*is_append = is_right_edge && at == node->n;
	return !is_equal;
}

/*
 * Move the end of a full leaf to the empty leaf `right`.  Returns the
 * separator between them.
 */
static const Separator *
leaf_split(Leaf *left, Leaf *right, Fences fences, bool is_append)
{
	uint32_t n = left->node.n;
	uint32_t nleft = is_append ? n - 1 : n / 2;
	const Separator *sep = sep_create(cowitem_key(left->items[nleft - 1]),
									  cowitem_key(left->items[nleft]));

	Assert(n == LEAF_MAX && right->node.n == 0);
	leaf_fill(right, left->items + nleft, n - nleft,
			  fences_skip((Fences) {sep, fences.high}));
	leaf_cut(left, nleft, fences_skip((Fences) {fences.low, sep}));
	return sep;
}

/*
 * The same for inner nodes.  The separator in the middle moves up to the
 * parent.
 */
static const Separator *
inner_split(Inner *left, Inner *right, Fences fences, bool is_append)
{
	uint32_t n = left->node.n;
	uint32_t nleft = is_append ? n - 2 : n / 2;
	const Separator *sep = left->seps[nleft];

	Assert(n == INNER_MAX && right->node.n == 0);
	inner_fill(right, left->seps + nleft + 1, left->children + nleft + 1,
			   n - nleft - 1, fences_skip((Fences) {sep, fences.high}));
	inner_cut(left, nleft, fences_skip((Fences) {fences.low, sep}));
	return sep;
}

/*
 * Split a full child.  Parent and child are writable, and the parent has room.
 * around has the fences of the parent.
 */
static void
child_split(Inner *parent, uint32_t at, Fences around, bool is_append)
{
	CowNode *left = parent->children[at];
	CowNode *right = node_create(left->is_leaf, 0);
	Fences fences = child_fences(parent, at, around);
	const Separator *sep;

	Assert(parent->node.n < INNER_MAX);
	if (left->is_leaf)
		sep = leaf_split((Leaf *) left, (Leaf *) right, fences, is_append);
	else
		sep = inner_split((Inner *) left, (Inner *) right, fences, is_append);
	inner_insert(parent, at, sep, right);
}

/* ---- deleting ---- */

/* Delete a key that exists below a writable node.  Returns its item. */
static const CowItem *
delete_below(CowNode *node, Fences fences, Bytes key)
{
	const CowItem *old;
	Inner *parent;
	CowNode *child;
	uint32_t at;

	if (node->is_leaf)
	{
		bool is_equal;

		at = leaf_find(node, key, &is_equal);
		Assert(is_equal);
		return leaf_remove((Leaf *) node, at);
	}
	parent = (Inner *) node;
	at = inner_find(node, key);
	child = child_writable(parent, at);
	old = delete_below(child, child_fences(parent, at, fences), key);
	node->nlive -= !old->is_tombstone;
	if (child->n < (child->is_leaf ? LEAF_MIN : INNER_MIN))
		child_refill(parent, at, fences);
	Assert(live_is_right(parent));
	return old;
}

/*
 * Join two neighbouring leaves into the left one, or divide their items
 * evenly.  Returns true if they were joined.
 */
static bool
leaves_join(Inner *parent, uint32_t at, Fences around)
{
	Leaf *left = (Leaf *) parent->children[at];
	Leaf *right = (Leaf *) parent->children[at + 1];
	Fences low = child_fences(parent, at, around);
	Fences high = child_fences(parent, at + 1, around);
	const CowItem *items[LEAF_MAX * 2];
	uint32_t n = left->node.n + right->node.n;
	uint32_t nleft = n / 2;
	const Separator *sep;

	memcpy(items, left->items, left->node.n * sizeof(items[0]));
	memcpy(items + left->node.n, right->items,
		   right->node.n * sizeof(items[0]));
	if (n <= LEAF_JOIN_MAX)
	{
		leaf_fill(left, items, n, fences_skip((Fences) {low.low, high.high}));
		return true;
	}
	sep = sep_create(cowitem_key(items[nleft - 1]), cowitem_key(items[nleft]));
	leaf_fill(left, items, nleft, fences_skip((Fences) {low.low, sep}));
	leaf_fill(right, items + nleft, n - nleft,
			  fences_skip((Fences) {sep, high.high}));
	sep_retire(parent->seps[at]);
	inner_set_sep(parent, at, sep);
	return false;
}

/*
 * The same for inner nodes.  The separator between them moves down from the
 * parent.
 */
static bool
inners_join(Inner *parent, uint32_t at, Fences around)
{
	Inner *left = (Inner *) parent->children[at];
	Inner *right = (Inner *) parent->children[at + 1];
	Fences low = child_fences(parent, at, around);
	Fences high = child_fences(parent, at + 1, around);
	const Separator *seps[INNER_MAX * 2 + 1];
	CowNode *children[INNER_MAX * 2 + 2];
	uint32_t nl = left->node.n;
	uint32_t nr = right->node.n;
	uint32_t n = nl + nr + 1;
	uint32_t nleft = n / 2;

	memcpy(seps, left->seps, nl * sizeof(seps[0]));
	seps[nl] = parent->seps[at];
	memcpy(seps + nl + 1, right->seps, nr * sizeof(seps[0]));
	memcpy(children, left->children, (nl + 1) * sizeof(children[0]));
	memcpy(children + nl + 1, right->children, (nr + 1) * sizeof(children[0]));
	if (n <= INNER_JOIN_MAX)
	{
		inner_fill(left, seps, children, n,
				   fences_skip((Fences) {low.low, high.high}));
		return true;
	}
	/* the separator in the middle moves up to the parent */
	inner_fill(left, seps, children, nleft,
			   fences_skip((Fences) {low.low, seps[nleft]}));
	inner_fill(right, seps + nleft + 1, children + nleft + 1, n - nleft - 1,
			   fences_skip((Fences) {seps[nleft], high.high}));
	inner_set_sep(parent, at, seps[nleft]);
	return false;
}

/*
 * Join the child at this position with a neighbour, or divide the entries of
 * both evenly.
 */
static void
child_refill(Inner *parent, uint32_t at, Fences around)
{
	CowNode *right;

	Assert(parent->node.n > 0);
	if (at > 0)
		at--;
	child_writable(parent, at);
	right = child_writable(parent, at + 1);
	if (right->is_leaf)
	{
		if (!leaves_join(parent, at, around))
			return;
		sep_retire(parent->seps[at]);
	}
	else if (!inners_join(parent, at, around))
		return;
	inner_remove(parent, at);
	node_discard(right);
}

/* Retire all nodes and separators of a subtree. */
static void
drop_below(CowNode *node)
{
	if (!node->is_leaf)
	{
		Inner *inner = (Inner *) node;

		for (uint32_t i = 0; i < node->n; i++)
			sep_retire(inner->seps[i]);
		for (uint32_t i = 0; i <= node->n; i++)
			drop_below(inner->children[i]);
	}
	node_discard(node);
}

/* ---- checking ---- */

typedef struct CheckState
{
	uint32_t height;
	uint64_t nitems;
	const CowItem *last; /* the item before, over all leaves */
} CheckState;

/*
 * Check the order, heads and marks of a leaf's items.  Returns NULL or the
 * fault.
 */
static const char *
check_leaf(const Leaf *leaf, Fences fences, CheckState *state)
{
	if ((leaf->node.live & ~bits_below(leaf->node.n)) != 0)
		return "leaf has marks behind its items";
	for (uint32_t i = 0; i < leaf->node.n; i++)
	{
		Bytes key = cowitem_key(leaf->items[i]);

		if (state->last != NULL &&
			bytes_compare(cowitem_key(state->last), key) >= 0)
			return "items are not in ascending order";
		if (fences.low != NULL && bytes_compare(key, sep_key(fences.low)) < 0)
			return "item is below the separator on its left";
		if (fences.high != NULL &&
			bytes_compare(key, sep_key(fences.high)) >= 0)
			return "item is not below the separator on its right";
		if (leaf->heads[i] != key_head(key, leaf->node.skip))
			return "head of an item is wrong";
		if ((leaf->node.live & UINT64_C(1) << i) != live_bit(leaf->items[i], i))
			return "live item is marked as deleted, or the reverse";
		state->last = leaf->items[i];
		state->nitems++;
	}
	return NULL;
}

/*
 * Check the order and heads of an inner node's separators.  Returns NULL or the
 * fault.
 */
static const char *
check_seps(const Inner *inner, Fences fences)
{
	const Separator *before = fences.low;

	for (uint32_t i = 0; i < inner->node.n; i++)
	{
		const Separator *sep = inner->seps[i];

		if (before != NULL && bytes_compare(sep_key(before), sep_key(sep)) >= 0)
			return "separators are not in ascending order";
		if (inner->heads[i] != key_head(sep_key(sep), inner->node.skip))
			return "head of a separator is wrong";
		before = sep;
	}
	if (before != NULL && fences.high != NULL &&
		bytes_compare(sep_key(before), sep_key(fences.high)) >= 0)
		return "separator is not below the one of its parent";
	return NULL;
}

/* Checks the rule of the head of this file: see "Fill". */
static bool
fill_is_right(const CowNode *node, Fences fences, bool is_root)
{
	if (node->n > (node->is_leaf ? LEAF_MAX : INNER_MAX) || node->n < 1)
		return false;
	if (is_root || fences.high == NULL)
		return true;
	return node->n >= (node->is_leaf ? LEAF_MIN : INNER_MIN);
}

/* Check a node and all nodes below it.  Returns NULL or the first fault. */
static const char *
check_below(const CowNode *node, Fences fences, uint32_t depth,
			CheckState *state)
{
	const char *fault;

	if (depth > state->height || node->is_leaf != (depth == state->height))
		return "leaf is not at the height of the tree";
	if (!fill_is_right(node, fences, depth == 1))
		return "node holds too few or too many entries";
	if (node->skip > fences_skip(fences))
		return "node skips more than its separators have in common";
	if (node->is_leaf)
		return check_leaf(leaf_of(node), fences, state);
	fault = check_seps(inner_of(node), fences);
	if (fault == NULL && !live_is_right(inner_of(node)))
		fault = "count of live items is wrong";
	for (uint32_t i = 0; fault == NULL && i <= node->n; i++)
		fault = check_below(inner_of(node)->children[i],
							child_fences(inner_of(node), i, fences), depth + 1,
							state);
	return fault;
}

const char *
cowtree_check(const CowTree *tree)
{
	CheckState state = {.height = tree->height};
	const char *fault;

	if (tree->root == NULL)
		return tree->nitems == 0 && tree->height == 0 ?
				   NULL :
				   "empty tree has items or a height";
	if (tree->height > COWTREE_MAX_HEIGHT)
		return "tree is too high";
	fault = check_below(tree->root, (Fences) {NULL, NULL}, 1, &state);
	if (fault == NULL && state.nitems != tree->nitems)
		fault = "count of items is wrong";
	return fault;
}
