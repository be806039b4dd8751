/*
 * usageset.c
 *    What one user has done: a short list of key ranges and kinds of calls.
 *
 * Above USAGE_MAX_RANGES, the items of one directory become that directory.  It
 * is the fullest of those in which no subdirectory could be merged, so that a
 * busy queue does not displace the details about two secrets.  Among equals,
 * it is the one with the longest name.
 *
 * The edges of the user's permissions cut the key space into cells, and the
 * directory is cut down to the cell of its items:
 *
 *  permissions        [ /app/a ............ /app/m )   [ /app/m ...... /app0 )
 *  used                  /app/b  /app/c  /app/d
 *  merged             [ /app/a ............ /app/m )     and not PREFIX /app/
 *
 * So the second permission still counts as unused.  A range that a request has
 * named replaces no other item, because one read of all keys would otherwise
 * hide all that is known about the user.
 *
 *  item := kind u8, is_merged u8, key bytes, range_end bytes,
 *          first_s varint, last_s - first_s varint
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "utils/clock.h"

/* this layer and below */
#include "authstore/usageset.h"
#include "common/keypath.h"

typedef struct UsageSetItem
{
	UsageItem item; /* points into bytes */
	bool has_changed;
	uint8_t bytes[];
} UsageSetItem;

/* two neighbours that could be merged */
typedef struct Candidate
{
	Bytes directory; /* borrows from the first of them */
	KeyRange cell;	 /* has both; KEYRANGE_ALL if an edge lies between them */
	bool is_in_cell;
	uint32_t weight; /* see weigh_candidates() */
} Candidate;

static const char *const kind_roles[USAGE_KINDS] = {
	[USAGE_ADMIN] = AUTH_ROOT_ROLE,		 [USAGE_SNAPSHOT] = AUTH_ROLE_SNAPSHOT,
	[USAGE_COMPACT] = AUTH_ROLE_COMPACT, [USAGE_STATUS] = AUTH_ROLE_STATUS,
	[USAGE_CONSOLE] = AUTH_ROLE_CONSOLE, [USAGE_PASSWORD] = AUTH_ROLE_PASSWORD,
	[USAGE_AUDITOR] = AUTH_ROLE_AUDITOR,
};

static UsageItem shorten(const UsageItem *item, uint8_t end[USAGE_KEY_BYTES]);
static bool stands_for(const UsageItem *old, const UsageItem *item);
static const UsageItem *find_or_refresh(UsageSet *set, const UsageItem *item,
										UsageEdges *edges);
static UsageSetItem *insert(UsageSet *set, const UsageItem *item);
static UsageSetItem *copy_item(const UsageItem *item);
static void absorb_covered(UsageSet *set, UsageItem *merged);
static void mark_changed(UsageSet *set, UsageSetItem *own);
static uint32_t count_kind(const UsageSet *set, UsageKind kind);
static const UsageItem *merge_closest(UsageSet *set, UsageKind kind,
									  UsageEdges *edges);
static Candidate make_candidate(const KeyRange *a, const KeyRange *b,
								UsageEdges *edges);
static void weigh_candidates(Candidate *candidates, uint32_t n);
static bool is_better(const Candidate *a, const Candidate *b);
static void cut_to_cell(KeyRange *range, const KeyRange *cell);
static KeyRange cell_of(UsageEdges *edges, Bytes key);
static void collect_edges(UsageEdges *edges);
static int compare_items(const UsageItem *a, const UsageItem *b);

void
usageedges_free(UsageEdges *edges)
{
	buf_free(&edges->role_names);
	mcx_destroy(edges->mcx);
	edges->mcx = NULL;
}

const char *
usagekind_role(UsageKind kind)
{
	Assert(kind < USAGE_KINDS);
	return kind_roles[kind];
}

UsageKind
usagekind_of_role(Bytes role)
{
	UsageKind kind = USAGE_ADMIN;

	while (kind < USAGE_KINDS && !bytes_equal_cstr(role, kind_roles[kind]))
		kind++;
	return kind;
}

const char *
usagekind_name(UsageKind kind)
{
	static const char *const names[] = {"READ", "WRITE", "LOGIN", "ANY USER"};

	return kind < lengthof(names) ? names[kind] : usagekind_role(kind);
}

bool
usageitem_includes(const UsageItem *old, const UsageItem *item)
{
	return stands_for(old, item) &&
		   item->last_s < old->last_s + USAGE_REFRESH_S;
}

/*
 * Record a use, and merge ranges if its kind then has too many.  Apply calls
 * this too, so the result must be deterministic.
 */
const UsageItem *
usageset_add(UsageSet *set, const UsageItem *item, UsageEdges *edges)
{
	uint8_t end[USAGE_KEY_BYTES];
	const UsageItem bounded = shorten(item, end);
	const UsageItem *found = find_or_refresh(set, &bounded, edges);
	const UsageItem *merged;

	if (likely(found != NULL))
		return found;
	found = &insert(set, &bounded)->item;
	if (count_kind(set, item->kind) <= USAGE_MAX_RANGES)
		return found;
	merged = merge_closest(set, item->kind, edges);
	/* if it covers the new item, it has freed it */
	return keyrange_covers(&merged->keys, &bounded.keys) ? merged : found;
}

/*
 * Append changed items while they fit, and mark them as unchanged.  The set
 * keeps all its items; set->nchanged tells whether any remain to be taken.
 */
void
usageset_take_changed(UsageSet *set, Buf *out, size_t max_bytes)
{
	for (uint32_t i = 0; i < set->n && set->nchanged > 0; i++)
	{
		size_t len_before = out->len;

		if (!set->items[i]->has_changed)
			continue;
		usageitem_put(out, &set->items[i]->item);
		if (out->len > max_bytes)
		{
			out->len = len_before;
			return;
		}
		set->items[i]->has_changed = false;
		set->nchanged--;
	}
}

void
usageset_encode(const UsageSet *set, Buf *out)
{
	for (uint32_t i = 0; i < set->n; i++)
		usageitem_put(out, &set->items[i]->item);
}

/*
 * Fill an empty set.  The order and number of the items are not checked, so
 * they must have come from usageset_encode() or passed usageset_is_valid().
 */
void
usageset_decode(UsageSet *set, Bytes items)
{
	Cursor cur = cursor_make(items);
	UsageItem item;

	Assert(set->n == 0);
	while (usageitem_next(&cur, &item))
	{
		array_reserve(NULL, set->items, set->cap, set->n + 1);
		set->items[set->n++] = copy_item(&item);
	}
}

void
usageset_free(UsageSet *set)
{
	for (uint32_t i = 0; i < set->n; i++)
		free(set->items[i]);
	free(set->items);
	*set = (UsageSet) {.n = 0};
}

void
usageitem_put(Buf *out, const UsageItem *item)
{
	Assert(item->first_s >= 0 && item->first_s <= item->last_s);
	buf_put_u8(out, (uint8_t) item->kind);
	buf_put_u8(out, item->is_merged);
	buf_put_bytes(out, item->keys.begin);
	buf_put_bytes(out, keyrange_wire_end(&item->keys));
	buf_put_varint(out, (uint64_t) item->first_s);
	buf_put_varint(out, (uint64_t) (item->last_s - item->first_s));
}

/* Decode one untrusted item, and check its kind, key lengths and times. */
bool
usageitem_next(Cursor *items, UsageItem *item)
{
	Cursor cur = *items;
	uint8_t kind;
	uint8_t is_merged;
	Bytes key;
	Bytes range_end;
	uint64_t first_s;
	uint64_t span_s;

	if (!cursor_get_u8(&cur, &kind) || kind >= USAGE_KINDS ||
		!cursor_get_u8(&cur, &is_merged) || is_merged > 1 ||
		!cursor_get_bytes(&cur, &key) || key.len == 0 ||
		key.len > USAGE_KEY_BYTES || !cursor_get_bytes(&cur, &range_end) ||
		range_end.len > USAGE_KEY_BYTES || !cursor_get_varint(&cur, &first_s) ||
		first_s > CLOCK_MAX_S || !cursor_get_varint(&cur, &span_s) ||
		span_s > CLOCK_MAX_S - first_s)
		return false;
	*item = (UsageItem) {
		.kind = kind,
		.is_merged = is_merged,
		.keys =
			kind > USAGE_WRITE ? KEYRANGE_ALL : keyrange_make(key, range_end),
		.first_s = (int64_t) first_s,
		.last_s = (int64_t) (first_s + span_s),
	};
	if (keyrange_is_empty(&item->keys))
		return false;
	*items = cur;
	return true;
}

/*
 * Are all items well-formed, in strictly ascending order and within the limits?
 */
bool
usageset_is_valid(Bytes items)
{
	Cursor cur = cursor_make(items);
	uint32_t counts[USAGE_KINDS] = {0};
	UsageItem before = {.kind = USAGE_READ};
	UsageItem item;

	for (; usageitem_next(&cur, &item); before = item)
	{
		if (compare_items(&before, &item) >= 0 ||
			++counts[item.kind] > USAGE_MAX_RANGES)
			return false;
	}
	return cursor_left(&cur) == 0;
}

/* ---- adding ---- */

/*
 * Return an item that covers at least the same keys and is short enough for
 * usageitem_next().  The result may point into `end`.  An empty range requires
 * the permission on its first key, so it is recorded as that key.
 */
static UsageItem
shorten(const UsageItem *item, uint8_t end[USAGE_KEY_BYTES])
{
	UsageItem result = *item;
	KeyRange *keys = &result.keys;

	if (keys->begin.len == 0)
		keys->begin = KEYRANGE_ALL.begin;
	if (keyrange_is_empty(keys))
		keys->kind = KEYRANGE_POINT;
	if (keys->begin.len > USAGE_KEY_BYTES ||
		keyrange_wire_end(keys).len > USAGE_KEY_BYTES)
	{
		Bytes prefix = keyrange_common_prefix(keys);

		prefix.len = size_min(prefix.len, USAGE_KEY_BYTES);
		*keys = keyrange_prefix(prefix, end);
		result.is_merged = true;
	}
	return result;
}

/*
 * Does `old` already represent the keys of `item`?  A merged range represents
 * all that it covers; any other range represents only itself.
 */
static bool
stands_for(const UsageItem *old, const UsageItem *item)
{
	return old->kind == item->kind &&
		   (old->is_merged ? keyrange_covers(&old->keys, &item->keys) :
							 keyrange_compare(&old->keys, &item->keys) == 0);
}

/*
 * Return the item that represents this one, with its time refreshed if due, or
 * NULL.  A merged range may be older than a permission that ends inside it.
 * Such a range is not refreshed, because all permissions that it touches would
 * then look used forever.
 */
static const UsageItem *
find_or_refresh(UsageSet *set, const UsageItem *item, UsageEdges *edges)
{
	for (uint32_t n = 0, i = set->hint; n < set->n; n++, i++)
	{
		UsageItem *old;

		if (i >= set->n)
			i = 0;
		old = &set->items[i]->item;
		if (!stands_for(old, item))
			continue;
		if (item->last_s >= old->last_s + USAGE_REFRESH_S)
		{
			const KeyRange cell = cell_of(edges, old->keys.begin);

			if (!keyrange_covers(&cell, &old->keys) &&
				keyrange_compare(&old->keys, &item->keys) != 0)
				continue;
			old->last_s = item->last_s;
			mark_changed(set, set->items[i]);
		}
		set->hint = i;
		return old;
	}
	return NULL;
}

/* Add a copy, which replaces the items that it covers if it is merged. */
static UsageSetItem *
insert(UsageSet *set, const UsageItem *item)
{
	UsageSetItem *own = copy_item(item);
	uint32_t at;

	if (item->is_merged)
		absorb_covered(set, &own->item);
	array_reserve(NULL, set->items, set->cap, set->n + 1);
	for (at = set->n++;
		 at > 0 && compare_items(&set->items[at - 1]->item, &own->item) > 0;
		 at--)
		set->items[at] = set->items[at - 1];
	set->items[at] = own;
	set->hint = at;
	mark_changed(set, own);
	return own;
}

/* Copy an item and its keys into a single heap allocation. */
static UsageSetItem *
copy_item(const UsageItem *item)
{
	const Bytes key = item->keys.begin;
	const Bytes range_end = keyrange_wire_end(&item->keys);
	UsageSetItem *own = xmalloc(sizeof(*own) + key.len + range_end.len);

	Assert(key.len > 0);
	*own = (UsageSetItem) {.item = *item};
	memcpy(own->bytes, key.data, key.len);
	if (range_end.len > 0)
		memcpy(own->bytes + key.len, range_end.data, range_end.len);
	own->item.keys =
		keyrange_make(bytes_make(own->bytes, key.len),
					  bytes_make(own->bytes + key.len, range_end.len));
	return own;
}

/* Remove the items that `merged` covers, and widen its times by theirs. */
static void
absorb_covered(UsageSet *set, UsageItem *merged)
{
	uint32_t nkept = 0;

	for (uint32_t i = 0; i < set->n; i++)
	{
		UsageSetItem *own = set->items[i];

		if (!stands_for(merged, &own->item))
		{
			set->items[nkept++] = own;
			continue;
		}
		if (own->item.first_s < merged->first_s)
			merged->first_s = own->item.first_s;
		if (own->item.last_s > merged->last_s)
			merged->last_s = own->item.last_s;
		set->nchanged -= own->has_changed;
		free(own);
	}
	set->n = nkept;
}

static void
mark_changed(UsageSet *set, UsageSetItem *own)
{
	set->nchanged += !own->has_changed;
	own->has_changed = true;
}

static uint32_t
count_kind(const UsageSet *set, UsageKind kind)
{
	uint32_t n = 0;

	for (uint32_t i = 0; i < set->n; i++)
		n += set->items[i]->item.kind == kind;
	return n;
}

/* ---- merging ---- */

/* Replace two or more items of this kind by one, and return it. */
static const UsageItem *
merge_closest(UsageSet *set, UsageKind kind, UsageEdges *edges)
{
	UsageItem merged = {.kind = kind, .is_merged = true, .first_s = INT64_MAX};
	Candidate candidates[USAGE_MAX_RANGES];
	const Candidate *best = candidates;
	uint32_t n = 0;
	uint8_t end[USAGE_KEY_BYTES];

	for (uint32_t i = 1; i < set->n; i++)
	{
		const UsageItem *a = &set->items[i - 1]->item;
		const UsageItem *b = &set->items[i]->item;

		if (a->kind != kind || b->kind != kind)
			continue;
		Assert(n < lengthof(candidates));
		candidates[n++] = make_candidate(&a->keys, &b->keys, edges);
	}
	Assert(n > 0);
	weigh_candidates(candidates, n);
	for (uint32_t i = 1; i < n; i++)
	{
		if (is_better(&candidates[i], best))
			best = &candidates[i];
	}
	merged.keys = keyrange_prefix(best->directory, end);
	cut_to_cell(&merged.keys, &best->cell);
	return &insert(set, &merged)->item;
}

/*
 * Describe the merge of two neighbors.  Its weight is 1 if they share a
 * directory by the rules of keypath.h.
 */
static Candidate
make_candidate(const KeyRange *a, const KeyRange *b, UsageEdges *edges)
{
	Candidate candidate = {.directory = keyrange_common_directory(a, b),
						   .cell = cell_of(edges, a->begin)};
	const Bytes directory = keypath_common_directory(keyrange_common_prefix(a),
													 keyrange_common_prefix(b));

	candidate.is_in_cell = keyrange_covers(&candidate.cell, a) &&
						   keyrange_covers(&candidate.cell, b);
	if (!candidate.is_in_cell)
		candidate.cell = KEYRANGE_ALL;
	if (directory.len > 0)
	{
		candidate.directory = directory;
		candidate.weight = 1;
	}
	return candidate;
}

/*
 * Give each run of candidates with the same directory the sum of their weights.
 * A run next to a longer directory gets 0, because the longer one is its
 * subdirectory.
 */
static void
weigh_candidates(Candidate *candidates, uint32_t n)
{
	for (uint32_t begin = 0, end = 0; begin < n; begin = end)
	{
		const Bytes directory = candidates[begin].directory;
		uint32_t weight = 0;

		while (end < n && bytes_equal(candidates[end].directory, directory))
			weight += candidates[end++].weight;
		if ((begin > 0 &&
			 candidates[begin - 1].directory.len > directory.len) ||
			(end < n && candidates[end].directory.len > directory.len))
			weight = 0;
		for (uint32_t i = begin; i < end; i++)
			candidates[i].weight = weight;
	}
}

/* Should a be merged rather than b? */
static bool
is_better(const Candidate *a, const Candidate *b)
{
	if (a->is_in_cell != b->is_in_cell)
		return a->is_in_cell;
	if (a->weight != b->weight)
		return a->weight > b->weight;
	return a->directory.len > b->directory.len;
}

/* Narrow a range to the cell.  An edge that is too long to store is ignored. */
static void
cut_to_cell(KeyRange *range, const KeyRange *cell)
{
	if (cell->begin.len <= USAGE_KEY_BYTES &&
		bytes_compare(cell->begin, range->begin) > 0)
		range->begin = cell->begin;
	if (cell->kind == KEYRANGE_SPAN && cell->end.len <= USAGE_KEY_BYTES &&
		keyrange_contains(range, cell->end))
		*range = (KeyRange) {KEYRANGE_SPAN, range->begin, cell->end};
}

/* Return the range from the last edge at or before the key to the next edge. */
static KeyRange
cell_of(UsageEdges *edges, Bytes key)
{
	KeyRange cell = KEYRANGE_ALL;
	uint32_t low = 0;
	uint32_t high;

	if (edges->mcx == NULL)
		collect_edges(edges);
	for (high = edges->n; low < high;)
	{
		uint32_t middle = low + (high - low) / 2;

		if (bytes_compare(edges->keys[middle], key) <= 0)
			low = middle + 1;
		else
			high = middle;
	}
	if (low > 0)
		cell.begin = edges->keys[low - 1];
	if (low < edges->n)
		cell = (KeyRange) {KEYRANGE_SPAN, cell.begin, edges->keys[low]};
	return cell;
}

/*
 * Build the sorted array of keys at which the user's permissions begin or end.
 */
static void
collect_edges(UsageEdges *edges)
{
	RangeSet granted = {.mcx = mcx_create(NULL, "edges of permissions")};

	auth_add_permitted(edges->v, edges->roles, PERM_READWRITE, &granted);
	edges->mcx = granted.mcx;
	edges->keys =
		mcx_alloc(edges->mcx, (2 * (size_t) granted.n + 1) * sizeof(Bytes));
	edges->n = 0;
	for (uint32_t i = 0; i < granted.n; i++)
	{
		edges->keys[edges->n++] = granted.ranges[i].begin;
		if (granted.ranges[i].kind == KEYRANGE_SPAN)
			edges->keys[edges->n++] = granted.ranges[i].end;
	}
	qsort(edges->keys, edges->n, sizeof(Bytes), bytes_compare_pointed);
}

static int
compare_items(const UsageItem *a, const UsageItem *b)
{
	return a->kind != b->kind ? (int) a->kind - (int) b->kind :
								keyrange_compare(&a->keys, &b->keys);
}
