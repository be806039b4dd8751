/*
 * intervaltree.c
 *    Copy-on-write AVL tree of intervals, augmented with the greatest end.
 *
 *                      [d, m)                  order: begin, then end
 *                    /        \                max: of the whole subtree
 *              [b, x)          [h, open)       low_max: of the left subtree
 *             /      \                         and the node itself
 *        [a, b)      [c]
 *
 * The search for a key walks down one path.  If a node begins at or before
 * the key, then so do all nodes to its left.  Their greatest end (low_max) is a
 * candidate, and the walk continues to the right.  Otherwise it continues to
 * the left.
 *
 * max and low_max point to the node that has that end, in the same subtree.  A
 * change that replaces a node also replaces all nodes above it, so these
 * pointers are never stale.  A node contains the bytes of its range.  This
 * saves a cache miss on every check, and a change copies a few bytes more.
 *
 * Each node has the number of the draft that made it.  A node of the current
 * draft was never published, so it is changed in place and freed at once.  So
 * two IntervalTrees of one draft must not share nodes.  They do not, because a
 * changed RoleEntry replaces the old one.
 */
#include "server.h"

/* this layer and below */
#include "authstore/intervaltree.h"
#include "storage/cow/store.h"

/* merging trees costs about this many searches, and more for each range */
#define MERGE_SEARCHES 64
#define MERGE_SEARCHES_PER_RANGE 8

struct IntervalNode
{
	const IntervalNode *left;
	const IntervalNode *right;
	const IntervalNode *max;	 /* has the greatest end in this subtree */
	const IntervalNode *low_max; /* likewise, without the right subtree */
	uint64_t stamp;				 /* number of the draft that made it */
	uint32_t height;			 /* a leaf has 1 */
	KeyRangeKind kind;
	uint32_t begin_len;
	uint32_t end_len; /* KEYRANGE_SPAN only */
	uint8_t bytes[];  /* begin, end */
};

/* a position between keys: before the key `bytes`, or right behind it */
typedef struct Bound
{
	Bytes bytes;
	bool plus_zero; /* a byte 0x00 follows */
} Bound;

static IntervalNode *make_node(const KeyRange *range, MemContext *mcx);
static const IntervalNode *build_balanced(const KeyRange *ranges, size_t n,
										  MemContext *mcx);
static const IntervalNode *insert_at(const IntervalNode *node,
									 IntervalNode *fresh);
static const IntervalNode *delete_at(const IntervalNode *node,
									 const KeyRange *range);
static const IntervalNode *join(const IntervalNode *left,
								const IntervalNode *right);
static const IntervalNode *take_first(const IntervalNode *node,
									  IntervalNode **first);
static void drop_subtree(const IntervalNode *node);

static IntervalNode *rebalance(IntervalNode *node);
static IntervalNode *rotate_left(IntervalNode *node);
static IntervalNode *rotate_right(IntervalNode *node);
static void fix(IntervalNode *node);
static IntervalNode *own(const IntervalNode *node);
static void discard(const IntervalNode *node);
static uint32_t height(const IntervalNode *node);
static size_t node_size(const IntervalNode *node);

static const IntervalNode *furthest(const IntervalTree *tree, Bound at);
static const IntervalNode *furthest_of(IntervalUnion *u, Bound at);
static bool covers_point(IntervalUnion *u, Bytes key);
static bool covers_stretch(IntervalUnion *u, const KeyRange *range);
static bool use_merged(IntervalUnion *u);
static KeyRange *list_ranges(const IntervalNode *node, KeyRange *out);
static KeyRange point_as_span(Bytes key, MemContext *mcx);
static int compare_begins(const void *a, const void *b);
static IntervalReach reach_of(const IntervalNode *node);

static const IntervalNode *find(const IntervalTree *tree,
								const KeyRange *range);
static const IntervalNode *later_end(const IntervalNode *a,
									 const IntervalNode *b);
static bool ends_behind(const IntervalNode *node, Bound bound);
static Bound node_end(const IntervalNode *node);
static Bytes node_begin(const IntervalNode *node);
static KeyRange node_range(const IntervalNode *node);
static int compare_ranges(const KeyRange *a, const KeyRange *b);
static int compare_bounds(Bound a, Bound b);
static const char *check_subtree(const IntervalNode *node,
								 const IntervalNode **prev, uint64_t *count);

void
intervaltree_insert(IntervalTree *tree, const KeyRange *range)
{
	Assert(range->begin.len <= UINT32_MAX && range->end.len <= UINT32_MAX);
	Assert(!keyrange_is_empty(range));
	if (find(tree, range) != NULL)
		return;
	tree->root = insert_at(tree->root, make_node(range, NULL));
	tree->nnodes++;
}

bool
intervaltree_delete(IntervalTree *tree, const KeyRange *range)
{
	Assert(!keyrange_is_empty(range));
	if (find(tree, range) == NULL)
		return false;
	tree->root = delete_at(tree->root, range);
	tree->nnodes--;
	return true;
}

void
intervaltree_build(IntervalTree *tree, const KeyRange *ranges, size_t n)
{
	for (size_t i = 1; i < n; i++)
		Assert(compare_ranges(&ranges[i - 1], &ranges[i]) < 0);
	tree->root = build_balanced(ranges, n, NULL);
	tree->nnodes = n;
}

void
intervaltree_drop(IntervalTree *tree)
{
	drop_subtree(tree->root);
	*tree = (IntervalTree) {0};
}

bool
intervaltree_union_covers(const IntervalTree *const *trees, uint32_t n,
						  const KeyRange *range)
{
	IntervalUnion u;
	bool covers;

	intervalunion_init(&u, trees, n);
	covers = intervalunion_covers(&u, range);
	intervalunion_fini(&u);
	return covers;
}

/* Sort the ranges, join neighbours in place, and build a tree of the rest. */
IntervalTree
intervaltree_coalesce(KeyRange *ranges, size_t n, MemContext *mcx)
{
	size_t nkept = 0;

	Assert(mcx != NULL);
	if (n > 1)
		qsort(ranges, n, sizeof(*ranges), compare_begins);
	for (size_t i = 0; i < n; i++)
	{
		KeyRange *last = nkept > 0 ? &ranges[nkept - 1] : NULL;
		KeyRange next = ranges[i];

		Assert(!keyrange_is_empty(&next));
		if (next.kind == KEYRANGE_POINT)
			next = point_as_span(next.begin, mcx);
		if (last == NULL || bytes_compare(last->end, next.begin) < 0)
			ranges[nkept++] = next;
		else if (next.kind == KEYRANGE_FROM ||
				 bytes_compare(last->end, next.end) < 0)
			*last = (KeyRange) {next.kind, last->begin, next.end};
		if (next.kind == KEYRANGE_FROM)
			break;
	}
	return (IntervalTree) {build_balanced(ranges, nkept, mcx), nkept};
}

/* Begin a union.  Nothing is allocated until the trees are merged. */
void
intervalunion_init(IntervalUnion *u, const IntervalTree *const *trees,
				   uint32_t n)
{
	*u = (IntervalUnion) {.trees = trees, .n = n};
	for (uint32_t i = 0; i < n; i++)
		u->nnodes += trees[i]->nnodes;
}

/* Free the merged tree, if there is one. */
void
intervalunion_fini(IntervalUnion *u)
{
	if (u->mcx != NULL)
		mcx_destroy(u->mcx);
}

/* How far the ranges that contain the key reach. */
IntervalReach
intervalunion_reach(IntervalUnion *u, Bytes key)
{
	Bound at = {key, false};
	const IntervalNode *node = furthest_of(u, at);

	return reach_of(node != NULL && ends_behind(node, at) ? node : NULL);
}

/* Do the trees together cover the range without a gap? */
bool
intervalunion_covers(IntervalUnion *u, const KeyRange *range)
{
	switch (range->kind)
	{
		case KEYRANGE_POINT:
			return covers_point(u, range->begin);
		case KEYRANGE_SPAN:
			if (keyrange_is_empty(range))
				return covers_point(u, range->begin);
			return covers_stretch(u, range);
		case KEYRANGE_FROM:
			return covers_stretch(u, range);
	}
	/* an invalid kind is never covered */
	return false;
}

const char *
intervaltree_check(const IntervalTree *tree)
{
	const IntervalNode *prev = NULL;
	uint64_t count = 0;
	const char *wrong = check_subtree(tree->root, &prev, &count);

	if (wrong == NULL && count != tree->nnodes)
		wrong = "permission tree: number of nodes is wrong";
	return wrong;
}

/* ---- changing ---- */

/* Allocate a node with a copy of the range: in mcx, or if NULL in the draft. */
static IntervalNode *
make_node(const KeyRange *range, MemContext *mcx)
{
	size_t end_len = range->kind == KEYRANGE_SPAN ? range->end.len : 0;
	size_t size = sizeof(IntervalNode) + range->begin.len + end_len;
	IntervalNode *node = mcx != NULL ? mcx_alloc(mcx, size) : store_alloc(size);

	*node = (IntervalNode) {.stamp = mcx != NULL ? 0 : store_draft()->number,
							.kind = range->kind,
							.begin_len = (uint32_t) range->begin.len,
							.end_len = (uint32_t) end_len};
	if (range->begin.len > 0)
		memcpy(node->bytes, range->begin.data, range->begin.len);
	if (end_len > 0)
		memcpy(node->bytes + range->begin.len, range->end.data, end_len);
	fix(node);
	return node;
}

/* Build a subtree from sorted ranges. */
static const IntervalNode *
build_balanced(const KeyRange *ranges, size_t n, MemContext *mcx)
{
	size_t middle = n / 2;
	IntervalNode *node;

	if (n == 0)
		return NULL;
	node = make_node(&ranges[middle], mcx);
	node->left = build_balanced(ranges, middle, mcx);
	node->right = build_balanced(ranges + middle + 1, n - middle - 1, mcx);
	fix(node);
	return node;
}

/* Returns the new root of the subtree. */
static const IntervalNode *
insert_at(const IntervalNode *node, IntervalNode *fresh)
{
	KeyRange range = node_range(fresh);
	KeyRange here;
	IntervalNode *mine;

	if (node == NULL)
		return fresh;
	mine = own(node);
	here = node_range(mine);
	if (compare_ranges(&range, &here) < 0)
		mine->left = insert_at(mine->left, fresh);
	else
		mine->right = insert_at(mine->right, fresh);
	return rebalance(mine);
}

/* Returns the new root of the subtree, which contains the range. */
static const IntervalNode *
delete_at(const IntervalNode *node, const KeyRange *range)
{
	KeyRange here = node_range(node);
	int c = compare_ranges(range, &here);
	IntervalNode *mine;

	if (c == 0)
	{
		const IntervalNode *left = node->left;
		const IntervalNode *right = node->right;

		discard(node);
		return join(left, right);
	}
	mine = own(node);
	if (c < 0)
		mine->left = delete_at(mine->left, range);
	else
		mine->right = delete_at(mine->right, range);
	return rebalance(mine);
}

/*
 * Join two subtrees whose heights differ by at most one; left comes before
 * right.
 */
static const IntervalNode *
join(const IntervalNode *left, const IntervalNode *right)
{
	IntervalNode *first;

	if (left == NULL)
		return right;
	if (right == NULL)
		return left;
	right = take_first(right, &first);
	first->left = left;
	first->right = right;
	return rebalance(first);
}

/*
 * Remove the first node of a subtree. *first may be changed and linked
 * elsewhere.
 */
static const IntervalNode *
take_first(const IntervalNode *node, IntervalNode **first)
{
	IntervalNode *mine = own(node);

	if (mine->left == NULL)
	{
		*first = mine;
		return mine->right;
	}
	mine->left = take_first(mine->left, first);
	return rebalance(mine);
}

static void
drop_subtree(const IntervalNode *node)
{
	if (node == NULL)
		return;
	drop_subtree(node->left);
	drop_subtree(node->right);
	discard(node);
}

/*
 * Balance a node of this draft.  Its subtrees are valid, and their heights
 * differ by at most two.  Returns the new root of the subtree.
 */
static IntervalNode *
rebalance(IntervalNode *node)
{
	const IntervalNode *left = node->left;
	const IntervalNode *right = node->right;

	if (height(left) > height(right) + 1)
	{
		if (height(left->left) < height(left->right))
			node->left = rotate_left(own(left));
		return rotate_right(node);
	}
	if (height(right) > height(left) + 1)
	{
		if (height(right->right) < height(right->left))
			node->right = rotate_right(own(right));
		return rotate_left(node);
	}
	fix(node);
	return node;
}

static IntervalNode *
rotate_left(IntervalNode *node)
{
	IntervalNode *top = own(node->right);

	Assert(node->stamp == store_draft()->number);
	node->right = top->left;
	top->left = node;
	fix(node);
	fix(top);
	return top;
}

static IntervalNode *
rotate_right(IntervalNode *node)
{
	IntervalNode *top = own(node->left);

	Assert(node->stamp == store_draft()->number);
	node->left = top->right;
	top->right = node;
	fix(node);
	fix(top);
	return top;
}

/* Calculate height and greatest ends from the children. */
static void
fix(IntervalNode *node)
{
	const IntervalNode *left = node->left;
	const IntervalNode *right = node->right;
	uint32_t lower =
		height(left) > height(right) ? height(left) : height(right);

	node->height = lower + 1;
	node->low_max = left == NULL ? node : later_end(left->max, node);
	node->max =
		right == NULL ? node->low_max : later_end(node->low_max, right->max);
}

/*
 * Returns a node that may be changed: the node itself if it is of this draft,
 * else a copy.  The caller calls fix() for it and for all nodes above, because
 * max and low_max may still point to the old node.
 */
static IntervalNode *
own(const IntervalNode *node)
{
	uint64_t draft = store_draft()->number;
	IntervalNode *copy;

	if (node->stamp == draft)
		return (IntervalNode *) node;
	copy = store_alloc(node_size(node));
	memcpy(copy, node, node_size(node));
	copy->stamp = draft;
	store_retire(node, node_size(node), node->stamp);
	return copy;
}

/* Free a node of this draft; retire one that was published. */
static void
discard(const IntervalNode *node)
{
	if (node->stamp == store_draft()->number)
		store_free((IntervalNode *) node, node_size(node));
	else
		store_retire(node, node_size(node), node->stamp);
}

static uint32_t
height(const IntervalNode *node)
{
	return node == NULL ? 0 : node->height;
}

static size_t
node_size(const IntervalNode *node)
{
	return sizeof(*node) + node->begin_len + node->end_len;
}

/* ---- queries ---- */

/*
 * The node with the greatest end among those that begin at or before `at`, or
 * NULL.
 */
static const IntervalNode *
furthest(const IntervalTree *tree, Bound at)
{
	const IntervalNode *node = tree->root;
	const IntervalNode *best = NULL;

	while (node != NULL)
	{
		if (compare_bounds((Bound) {node_begin(node), false}, at) <= 0)
		{
			best =
				best == NULL ? node->low_max : later_end(best, node->low_max);
			if (best->kind == KEYRANGE_FROM)
				break;
			node = node->right;
		}
		else
			node = node->left;
	}
	return best;
}

/* The same over several trees. */
static const IntervalNode *
furthest_of(IntervalUnion *u, Bound at)
{
	const IntervalNode *best = NULL;

	if (use_merged(u))
	{
		u->nsearches++;
		return furthest(&u->merged, at);
	}
	for (uint32_t i = 0; i < u->n; i++)
	{
		const IntervalNode *node = furthest(u->trees[i], at);

		u->nsearches++;
		if (node != NULL)
			best = best == NULL ? node : later_end(best, node);
	}
	return best;
}

/* Has one of the trees a range that holds this key? */
static bool
covers_point(IntervalUnion *u, Bytes key)
{
	Bound at = {key, false};

	if (use_merged(u))
		return intervalunion_reach(u, key).kind != REACH_NOTHING;
	for (uint32_t i = 0; i < u->n; i++)
	{
		const IntervalNode *node = furthest(u->trees[i], at);

		u->nsearches++;
		if (node != NULL && ends_behind(node, at))
			return true;
	}
	return false;
}

/*
 * Is a range that is not empty covered?  Go from its begin to the furthest end
 * of the grants that begin there or before.  Continue from that end, until the
 * end of the range is reached or no grant leads further.
 */
static bool
covers_stretch(IntervalUnion *u, const KeyRange *range)
{
	Bound at = {range->begin, false};

	for (;;)
	{
		const IntervalNode *node = furthest_of(u, at);

		if (node == NULL)
			return false;
		if (node->kind == KEYRANGE_FROM)
			return true;
		if (range->kind == KEYRANGE_SPAN &&
			compare_bounds(node_end(node), (Bound) {range->end, false}) >= 0)
			return true;
		if (!ends_behind(node, at))
			return false;
		at = node_end(node);
	}
}

/* Is there a merged tree?  Builds it when that has become worthwhile. */
static bool
use_merged(IntervalUnion *u)
{
	KeyRange *ranges;
	KeyRange *end;

	if (likely(u->nsearches <
			   MERGE_SEARCHES + MERGE_SEARCHES_PER_RANGE * u->nnodes))
		return false;
	if (u->mcx != NULL)
		return true;
	u->mcx = mcx_create(NULL, "merged intervals");
	ranges = end = mcx_alloc(u->mcx, u->nnodes * sizeof(*ranges));
	for (uint32_t i = 0; i < u->n; i++)
		end = list_ranges(u->trees[i]->root, end);
	Assert(end == ranges + u->nnodes);
	u->merged = intervaltree_coalesce(ranges, u->nnodes, u->mcx);
	return true;
}

/* Write the ranges of a subtree to out.  Returns the position behind them. */
static KeyRange *
list_ranges(const IntervalNode *node, KeyRange *out)
{
	if (node == NULL)
		return out;
	out = list_ranges(node->left, out);
	*out = node_range(node);
	return list_ranges(node->right, out + 1);
}

/* The span [key, key + 0x00), which contains only the key. */
static KeyRange
point_as_span(Bytes key, MemContext *mcx)
{
	uint8_t *end = mcx_alloc0(mcx, key.len + 1);

	if (key.len > 0)
		memcpy(end, key.data, key.len);
	return (KeyRange) {KEYRANGE_SPAN, key, bytes_make(end, key.len + 1)};
}

/* For qsort() over KeyRanges. */
static int
compare_begins(const void *a, const void *b)
{
	return bytes_compare(((const KeyRange *) a)->begin,
						 ((const KeyRange *) b)->begin);
}

/* The end of a node's range; REACH_NOTHING for NULL. */
static IntervalReach
reach_of(const IntervalNode *node)
{
	Bound end;

	if (node == NULL)
		return (IntervalReach) {.kind = REACH_NOTHING};
	if (node->kind == KEYRANGE_FROM)
		return (IntervalReach) {.kind = REACH_OPEN};
	end = node_end(node);
	return (IntervalReach) {REACH_END, end.bytes, end.plus_zero};
}

/* The node with exactly this range, or NULL. */
static const IntervalNode *
find(const IntervalTree *tree, const KeyRange *range)
{
	const IntervalNode *node = tree->root;

	while (node != NULL)
	{
		KeyRange here = node_range(node);
		int c = compare_ranges(range, &here);

		if (c == 0)
			break;
		node = c < 0 ? node->left : node->right;
	}
	return node;
}

/* the node that ends later; a if they end at the same key */
static const IntervalNode *
later_end(const IntervalNode *a, const IntervalNode *b)
{
	if (a->kind == KEYRANGE_FROM)
		return a;
	if (b->kind == KEYRANGE_FROM)
		return b;
	return compare_bounds(node_end(a), node_end(b)) < 0 ? b : a;
}

static bool
ends_behind(const IntervalNode *node, Bound bound)
{
	return node->kind == KEYRANGE_FROM ||
		   compare_bounds(node_end(node), bound) > 0;
}

/* Not for KEYRANGE_FROM, which has no end. */
static Bound
node_end(const IntervalNode *node)
{
	Assert(node->kind != KEYRANGE_FROM);
	if (node->kind == KEYRANGE_POINT)
		return (Bound) {node_begin(node), true};
	return (Bound) {bytes_make(node->bytes + node->begin_len, node->end_len),
					false};
}

static Bytes
node_begin(const IntervalNode *node)
{
	return bytes_make(node->bytes, node->begin_len);
}

static KeyRange
node_range(const IntervalNode *node)
{
	return (KeyRange) {
		.kind = node->kind,
		.begin = node_begin(node),
		.end = bytes_make(node->bytes + node->begin_len, node->end_len)};
}

/*
 * The order of the tree is that of (key, range_end).  So [k] and [k, k +
 * 0x00), which hold the same key, are two grants.
 */
static int
compare_ranges(const KeyRange *a, const KeyRange *b)
{
	int c = bytes_compare(a->begin, b->begin);

	if (c != 0)
		return c;
	return bytes_compare(keyrange_wire_end(a), keyrange_wire_end(b));
}

/*
 * Compare as memcmp() does.  A bound with plus_zero counts as its bytes and one
 * zero byte.
 */
static int
compare_bounds(Bound a, Bound b)
{
	size_t shared = size_min(a.bytes.len, b.bytes.len);
	int c = shared == 0 ? 0 : memcmp(a.bytes.data, b.bytes.data, shared);

	if (c != 0)
		return c;
	if (a.bytes.len == b.bytes.len)
		return (int) a.plus_zero - (int) b.plus_zero;
	if (a.bytes.len > b.bytes.len)
		return -compare_bounds(b, a);

	/*
	 * a is shorter; compare its zero, if it has one, with the next byte of b
	 */
	if (!a.plus_zero || b.bytes.data[a.bytes.len] != 0x00)
		return -1;
	return a.bytes.len + 1 < b.bytes.len + (b.plus_zero ? 1 : 0) ? -1 : 0;
}

/*
 * *prev is the node before this subtree in order, and afterwards its last
 * node.
 */
static const char *
check_subtree(const IntervalNode *node, const IntervalNode **prev,
			  uint64_t *count)
{
	const char *wrong;
	uint32_t left;
	uint32_t right;

	if (node == NULL)
		return NULL;
	if ((wrong = check_subtree(node->left, prev, count)) != NULL)
		return wrong;
	if (*prev != NULL)
	{
		KeyRange before = node_range(*prev);
		KeyRange here = node_range(node);

		if (compare_ranges(&before, &here) >= 0)
			return "permission tree: out of order";
	}
	*prev = node;
	*count += 1;
	if ((wrong = check_subtree(node->right, prev, count)) != NULL)
		return wrong;

	left = height(node->left);
	right = height(node->right);
	if (node->height != (left > right ? left : right) + 1)
		return "permission tree: height is wrong";
	if (left > right + 1 || right > left + 1)
		return "permission tree: out of balance";
	if (node->low_max !=
		(node->left == NULL ? node : later_end(node->left->max, node)))
		return "permission tree: greatest end on the left is wrong";
	if (node->max != (node->right == NULL ?
						  node->low_max :
						  later_end(node->low_max, node->right->max)))
		return "permission tree: greatest end is wrong";
	return NULL;
}
