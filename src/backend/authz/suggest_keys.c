/*
 * suggest_keys.c
 *    Chooses the ranges of keys for a suggested role.
 *
 * An application's next key will differ from those in the record of use, so its
 * role needs directories.  But a directory may also hold the keys of others.
 * The role therefore grows from the bottom up, first for writing and then for
 * reading:
 *
 *  1. Grant the keys and ranges that requests have named.
 *  2. Judge each merged range.  The record does not say which of its keys were
 *     used, so such a range is no proof.
 *  3. Judge each directory in which the user has used two or more entries,
 *     deepest first, by the keys that it would add to the role.
 *  4. Offer a wider directory for each grant.
 *
 * A range that fails a judgement is kept with its Doubt, and is not granted.
 * A judgement takes one pass over the items of other users.  Stored keys are
 * counted in O(log n), and are visited only in step 2.
 *
 * doc/design/usage.md has the reasons.
 */
#include "server.h"

/* system */
#include <ctype.h>

/* lib and utils */
#include "lib/array.h"

/* this layer and below */
#include "common/keypath.h"
#include "suggest_keys.h"

/* a writer who has used this many entries of a directory owns it */
#define MIN_OWNER_ENTRIES 8
/* a merged range is split around at most this many reads by other users */
#define MAX_HOLES 8
/* a hexadecimal name of this length is no word */
#define MIN_LEASE_DIGITS 12

/* a directory in which the user's paths diverge */
typedef struct Directory
{
	Bytes path;
	uint32_t nentries; /* keys and subdirectories that were used */
} Directory;

/* what is known about one kind of access */
typedef struct AccessState
{
	uint32_t access;				   /* ACCESS_READ or ACCESS_WRITE */
	UsageItem items[USAGE_MAX_RANGES]; /* except those that are too wide */
	uint32_t nitems;
	Directory directories[2 * USAGE_MAX_RANGES]; /* deepest first */
	uint32_t ndirectories;
	RangeSet used;		/* the keys of all items */
	RangeSet named;		/* those of the items that are not merged */
	RangeSet permitted; /* by the user's permanent roles */
	RangeSet granted;	/* by the suggestion so far */
} AccessState;

typedef struct Chooser
{
	const StoreVersion *v;
	const UsageEntry *entry;
	MemContext *mcx;
	AccessState read;
	AccessState write;
	RangeSet named;	   /* read.named and write.named together */
	UsageItem *others; /* the reads and writes of everybody else */
	uint32_t nothers;
	uint32_t others_cap;
	RangeSet reserved;		/* the permissions of roles that the user lacks; not
							   normalized */
	SuggestedGrant *grants; /* one access each, until combine_grants() */
	uint32_t ngrants;
	uint32_t grants_cap;
} Chooser;

static void collect_use(Chooser *c, AccessState *a, UsageKind kind);
static void collect_permitted(const Chooser *c, AccessState *a,
							  RoleNameCursor roles);
static void collect_directories(AccessState *a);
static Directory *find_directory(AccessState *a, Bytes path);
static void collect_others(Chooser *c);
static void collect_reserved(Chooser *c, RoleNameCursor roles);
static void choose(Chooser *c, AccessState *a);
static void choose_item(Chooser *c, AccessState *a, const UsageItem *item);
static void choose_merged(Chooser *c, AccessState *a, const KeyRange *keys);
static void choose_directory(Chooser *c, AccessState *a, Bytes path);
static void offer_wider(Chooser *c, AccessState *a, KeyRange keys, Doubt doubt);
static RangeSet directory_parts(const Chooser *c, const AccessState *a,
								Bytes path);
static Doubt judge_widening(const Chooser *c, const AccessState *a,
							const KeyRange *keys);
static bool is_foreign(const Chooser *c, const AccessState *a,
					   const UsageItem *other, const KeyRange *keys);
static bool contains_reserved(const Chooser *c, const AccessState *a,
							  const KeyRange *keys);
static bool is_numbered(Bytes name);
static bool owns_directory(const Chooser *c, Bytes path);
static uint32_t count_entries(const AccessState *a, Bytes path);
static bool is_too_wide(const KeyRange *keys);
static bool is_flat(const StoreVersion *v, const KeyRange *keys);
static bool has_versions(const StoreVersion *v, const RangeSet *set);
static uint64_t count_stored(const StoreVersion *v, const RangeSet *set);
static void add_grant(Chooser *c, AccessState *a, KeyRange keys, Doubt doubt);
static void remove_covered(Chooser *c);
static void combine_grants(Chooser *c);
static void count_opened(const Chooser *c, SuggestedGrant *grant);
static RangeSet set_of(MemContext *mcx, const KeyRange *keys);
static void set_add(RangeSet *set, const KeyRange *keys);
static int compare_depths(const void *a, const void *b);
static int compare_grants(const void *a, const void *b);

/* Writes come first, because they show which directories are the user's own. */
SuggestedGrant *
suggest_keys(const StoreVersion *v, const UsageEntry *entry,
			 RoleNameCursor roles, MemContext *mcx, uint32_t *ngrants)
{
	Chooser c = {.v = v, .entry = entry, .mcx = mcx, .named.mcx = mcx};

	collect_use(&c, &c.write, USAGE_WRITE);
	collect_use(&c, &c.read, USAGE_READ);
	collect_permitted(&c, &c.write, roles);
	collect_permitted(&c, &c.read, roles);
	collect_others(&c);
	collect_reserved(&c, roles);
	choose(&c, &c.write);
	choose(&c, &c.read);
	combine_grants(&c);
	for (uint32_t i = 0; i < c.ngrants; i++)
		count_opened(&c, &c.grants[i]);
	*ngrants = c.ngrants;
	return c.grants;
}

/* ---- the facts ---- */

/* Initialize `a` from the user's items.  A scan of all keys proves nothing. */
static void
collect_use(Chooser *c, AccessState *a, UsageKind kind)
{
	UsageItem item;

	a->access = access_of_usage(kind);
	a->used = a->named = a->permitted = a->granted = (RangeSet) {.mcx = c->mcx};
	for (Cursor items = usage_items(c->entry); usageitem_next(&items, &item);)
	{
		if (item.kind != kind)
			continue;
		if (is_too_wide(&item.keys))
		{
			add_grant(c, a, item.keys, DOUBT_TOO_WIDE);
			continue;
		}
		Assert(a->nitems < lengthof(a->items));
		a->items[a->nitems++] = item;
		set_add(&a->used, &item.keys);
		if (!item.is_merged)
		{
			set_add(&a->named, &item.keys);
			set_add(&c->named, &item.keys);
		}
	}
	collect_directories(a);
}

/* Find the keys on which these roles give the access. */
static void
collect_permitted(const Chooser *c, AccessState *a, RoleNameCursor roles)
{
	if (role_names_contain(roles, BYTES_LITERAL(AUTH_ROOT_ROLE)))
		rangeset_add(&a->permitted, &KEYRANGE_ALL);
	auth_add_permitted(c->v, roles, perm_type_of_access(a->access),
					   &a->permitted);
	rangeset_normalize(&a->permitted);
}

/*
 * Find the candidates for step 3.  Among sorted paths, a directory with n used
 * entries is the common directory of n - 1 pairs of neighbours.  A written key
 * whose name is a number is taken for the first of a series.
 */
static void
collect_directories(AccessState *a)
{
	Bytes paths[USAGE_MAX_RANGES];

	for (uint32_t i = 0; i < a->nitems; i++)
	{
		const Bytes path = keyrange_common_prefix(&a->items[i].keys);
		const Bytes parent = keypath_parent(path);

		paths[i] = path;
		if (a->access == ACCESS_WRITE && parent.len > 0 &&
			is_numbered(
				bytes_make(path.data + parent.len, path.len - parent.len)) &&
			a->items[i].keys.kind == KEYRANGE_POINT)
			(void) find_directory(a, parent);
	}
	qsort(paths, a->nitems, sizeof(*paths), bytes_compare_pointed);
	for (uint32_t i = 1; i < a->nitems; i++)
	{
		const Bytes before = paths[i - 1];
		const Bytes common = keypath_common_directory(before, paths[i]);
		/* as the key /a/b and the directory /a/b/ are */
		const bool is_same_entry =
			bytes_begin_with(paths[i], before) &&
			(paths[i].len == before.len ||
			 keypath_is_separator(paths[i].data[before.len]));

		if (common.len > 0 && !is_same_entry)
			find_directory(a, common)->nentries++;
	}
	qsort(a->directories, a->ndirectories, sizeof(Directory), compare_depths);
}

/* The candidate with this path.  A missing one is added, with one entry. */
static Directory *
find_directory(AccessState *a, Bytes path)
{
	uint32_t i = 0;

	while (i < a->ndirectories && !bytes_equal(a->directories[i].path, path))
		i++;
	Assert(i < lengthof(a->directories));
	if (i == a->ndirectories)
		a->directories[a->ndirectories++] = (Directory) {path, 1};
	return &a->directories[i];
}

/* Decode the rest of the record, including root and clients without a user. */
static void
collect_others(Chooser *c)
{
	COWTREE_FOREACH (at, &c->v->usage.entries)
	{
		const UsageEntry *entry = container_of(at, UsageEntry, item);
		UsageItem item;

		if (entry == c->entry)
			continue;
		for (Cursor items = usage_items(entry);
			 usageitem_next(&items, &item) && item.kind <= USAGE_WRITE;)
		{
			array_reserve(c->mcx, c->others, c->others_cap, c->nothers + 1);
			c->others[c->nothers++] = item;
		}
	}
}

/* A permission shows whose keys they are, even while its users are idle. */
static void
collect_reserved(Chooser *c, RoleNameCursor roles)
{
	Buf others = {.mcx = c->mcx};

	COWTREE_FOREACH (item, &c->v->roles)
	{
		if (!role_names_contain(roles, cowitem_key(item)))
			role_names_add(&others, cowitem_key(item));
	}
	c->reserved = (RangeSet) {.mcx = c->mcx};
	auth_add_permitted(c->v, role_names_begin(buf_bytes(&others)),
					   PERM_READWRITE, &c->reserved);
}

/* ---- the steps ---- */

/* Run all four steps for one kind of access. */
static void
choose(Chooser *c, AccessState *a)
{
	for (uint32_t i = 0; i < a->nitems; i++)
		choose_item(c, a, &a->items[i]);
	for (uint32_t i = 0; i < a->ndirectories; i++)
		choose_directory(c, a, a->directories[i].path);
	remove_covered(c);
	for (uint32_t i = 0, n = c->ngrants; i < n; i++)
	{
		const Doubt doubt = c->grants[i].doubt;

		if (c->grants[i].access == a->access &&
			(doubt == DOUBT_NONE || doubt == DOUBT_UNKNOWN_KEYS))
			offer_wider(c, a, c->grants[i].keys, doubt);
	}
	remove_covered(c);
}

/* Steps 1 and 2.  The record may be older than a revocation. */
static void
choose_item(Chooser *c, AccessState *a, const UsageItem *item)
{
	RangeSet parts = set_of(c->mcx, &item->keys);

	if (c->v->auth_enabled && !rangeset_covers(&a->permitted, &item->keys))
	{
		add_grant(c, a, item->keys, DOUBT_NOT_PERMITTED);
		parts = rangeset_intersect(&parts, &a->permitted);
	}
	for (uint32_t i = 0; i < parts.n; i++)
	{
		const KeyRange part = rangeset_get(&parts, i);

		if (item->is_merged)
			choose_merged(c, a, &part);
		else
			add_grant(c, a, part, DOUBT_NONE);
	}
}

/*
 * Step 2.  The range's stored keys count as the user's if they are all in one
 * directory, or if the user writes there.  The latter is not enough for a range
 * that may be the parent of what was used, because its key is truncated.
 */
static void
choose_merged(Chooser *c, AccessState *a, const KeyRange *keys)
{
	const Bytes path = keyrange_common_prefix(keys);
	const bool writes =
		a == &c->write || rangeset_covers(&c->write.granted, keys);
	const bool is_tight = path.len < USAGE_KEY_BYTES;
	const bool is_one_owner =
		keypath_is_named(path, usage_name(c->entry)) || is_flat(c->v, keys);
	RangeSet parts = set_of(c->mcx, keys);
	RangeSet holes = {.mcx = c->mcx};

	for (uint32_t i = 0; i < c->nothers; i++)
	{
		const UsageItem *other = &c->others[i];

		/* a backup, or a consumer of what this user writes */
		if (other->kind == USAGE_READ && !other->is_merged &&
			keyrange_covers(&other->keys, keys) &&
			(is_too_wide(&other->keys) || (writes && is_one_owner)))
			continue;
		if (!is_foreign(c, a, other, keys))
			continue;
		if (holes.n == 0)
			add_grant(c, a, *keys, DOUBT_FOREIGN_KEYS);
		if (other->kind == USAGE_WRITE || !is_one_owner ||
			holes.n == MAX_HOLES || !rangeset_covers(&c->write.used, keys))
			return;
		set_add(&holes, &other->keys);
	}
	if (!is_one_owner && !(writes && is_tight))
	{
		add_grant(c, a, *keys, DOUBT_UNKNOWN_KEYS);
		return;
	}
	parts = rangeset_subtract(&parts, &holes);
	for (uint32_t i = 0; i < parts.n; i++)
	{
		const KeyRange part = rangeset_get(&parts, i);

		add_grant(c, a, part,
				  contains_reserved(c, a, &part) ? DOUBT_FOREIGN_KEYS :
												   DOUBT_NONE);
	}
}

/* Step 3.  The owner of a directory also gets the keys of unknown users in it.
 */
static void
choose_directory(Chooser *c, AccessState *a, Bytes path)
{
	const RangeSet parts = directory_parts(c, a, path);

	for (uint32_t i = 0; i < parts.n; i++)
	{
		const KeyRange part = rangeset_get(&parts, i);
		Doubt doubt = judge_widening(c, a, &part);

		if (doubt == DOUBT_UNKNOWN_KEYS && owns_directory(c, path))
			doubt = DOUBT_NONE;
		add_grant(c, a, part, doubt);
	}
}

/*
 * Step 4.  Offer the widest directory above these keys that contains no further
 * stored key.  If even their parent contains some, offer the parent.  Nothing
 * is offered that others use.  `doubt` is that of the keys themselves.
 */
static void
offer_wider(Chooser *c, AccessState *a, KeyRange keys, Doubt doubt)
{
	const RangeSet narrow = set_of(c->mcx, &keys);
	bool has_offer = false;

	for (Bytes path = keypath_parent(keyrange_common_prefix(&keys));
		 path.len > 0; path = keypath_parent(path))
	{
		const KeyRange wider =
			keyrange_prefix(path, mcx_alloc(c->mcx, path.len));
		const RangeSet parts = directory_parts(c, a, path);
		const RangeSet added = rangeset_subtract(&parts, &narrow);
		Doubt found;

		/* step 3 has judged it, or it exceeds the present permissions */
		if (count_entries(a, path) > 0 || !rangeset_covers(&parts, &wider))
			break;
		if (has_versions(c->v, &added) && (has_offer || doubt != DOUBT_NONE))
			break;
		if ((found = judge_widening(c, a, &wider)) == DOUBT_FOREIGN_KEYS)
			break;
		keys = wider;
		doubt = found;
		has_offer = true;
	}
	if (has_offer)
		add_grant(c, a, keys, doubt == DOUBT_NONE ? DOUBT_WIDER : doubt);
}

/*
 * The used parts of a directory that the user's permissions allow.  In
 * permissive mode, permissions set no bound where they have not been enough.
 */
static RangeSet
directory_parts(const Chooser *c, const AccessState *a, Bytes path)
{
	const KeyRange keys = keyrange_prefix(path, mcx_alloc(c->mcx, path.len));
	RangeSet allowed = set_of(c->mcx, &keys);
	const RangeSet used = rangeset_intersect(&allowed, &a->used);
	RangeSet parts = {.mcx = c->mcx};

	if (c->v->auth_enabled || rangeset_subtract(&used, &a->permitted).n == 0)
		allowed = rangeset_intersect(&allowed, &a->permitted);
	for (uint32_t i = 0; i < allowed.n; i++)
	{
		if (rangeset_overlaps(&used, &allowed.ranges[i]) &&
			!is_too_wide(&allowed.ranges[i]))
			rangeset_add(&parts, &allowed.ranges[i]);
	}
	return parts;
}

/* ---- whose keys are these? ---- */

/* What speaks against adding these keys to the role? */
static Doubt
judge_widening(const Chooser *c, const AccessState *a, const KeyRange *keys)
{
	RangeSet added = set_of(c->mcx, keys);

	for (uint32_t i = 0; i < c->nothers; i++)
	{
		if (is_foreign(c, a, &c->others[i], keys))
			return DOUBT_FOREIGN_KEYS;
	}
	if (contains_reserved(c, a, keys))
		return DOUBT_FOREIGN_KEYS;
	added = rangeset_subtract(&added, &a->granted);
	added = rangeset_subtract(&added, &c->write.granted);
	added = rangeset_subtract(&added, &c->named);
	return has_versions(c->v, &added) ? DOUBT_UNKNOWN_KEYS : DOUBT_NONE;
}

/*
 * Would a grant on `keys` add a key that this item of another user has, and
 * that this user is not known to have used?  Reading what another user writes
 * is no reason to write it.
 *
 * An item inside the grant counts even if its keys do not exist, because a lock
 * or a queue is often empty.  An item around the grant singles out no key, so
 * it counts only for those that are stored.
 */
static bool
is_foreign(const Chooser *c, const AccessState *a, const UsageItem *other,
		   const KeyRange *keys)
{
	const RangeSet *own = other->kind == USAGE_WRITE ? &a->named : &c->named;
	MemContext *scratch;
	RangeSet theirs;
	RangeSet added;
	bool is_around;
	bool result;

	if (!keyrange_overlaps(&other->keys, keys) ||
		rangeset_covers(own, &other->keys))
		return false;
	is_around = keyrange_covers(&other->keys, keys) &&
				!(other->is_merged && keyrange_covers(keys, &other->keys));
	scratch = mcx_create(c->mcx, "foreign keys");
	theirs = set_of(scratch, &other->keys);
	added = set_of(scratch, keys);
	added = rangeset_intersect(&added, &theirs);
	added = rangeset_subtract(&added, &a->granted);
	added = rangeset_subtract(&added, own);
	result = is_around ? has_versions(c->v, &added) : added.n > 0;
	mcx_destroy(scratch);
	return result;
}

/* Has another role a permission on a part of the keys that the user has not
 * used? */
static bool
contains_reserved(const Chooser *c, const AccessState *a, const KeyRange *keys)
{
	for (uint32_t i = 0; i < c->reserved.n; i++)
	{
		const KeyRange part = rangeset_get(&c->reserved, i);

		if (keyrange_overlaps(&part, keys) && !keyrange_covers(&part, keys) &&
			!rangeset_covers(&a->named, &part) &&
			!rangeset_covers(&a->granted, &part))
			return true;
	}
	return false;
}

/* Is the name a decimal number, or the id of a lease, as in the key of a lock?
 */
static bool
is_numbered(Bytes name)
{
	for (size_t i = 0; i < name.len; i++)
	{
		if (name.len >= MIN_LEASE_DIGITS ? !isxdigit(name.data[i]) :
										   !isdigit(name.data[i]))
			return false;
	}
	return true;
}

/*
 * A directory is the user's own if it has the user's name, or if the user has
 * used many of its entries and has written several.
 */
static bool
owns_directory(const Chooser *c, Bytes path)
{
	const uint32_t nwritten = count_entries(&c->write, path);

	return keypath_is_named(path, usage_name(c->entry)) ||
		   nwritten >= MIN_OWNER_ENTRIES ||
		   (nwritten > 1 && count_entries(&c->read, path) >= MIN_OWNER_ENTRIES);
}

/* The used entries of a directory; 0 if it is no candidate for step 3. */
static uint32_t
count_entries(const AccessState *a, Bytes path)
{
	for (uint32_t i = 0; i < a->ndirectories; i++)
	{
		if (bytes_equal(a->directories[i].path, path))
			return a->directories[i].nentries;
	}
	return 0;
}

/* Is the range without an end, or does it contain all of PREFIX '/'? */
static bool
is_too_wide(const KeyRange *keys)
{
	const KeyRange slash = {KEYRANGE_SPAN, BYTES_LITERAL("/"),
							BYTES_LITERAL("0")};

	return keys->kind == KEYRANGE_FROM || keyrange_covers(keys, &slash);
}

/* ---- stored keys ---- */

/* Are all keys that are stored in the range in the same directory? */
static bool
is_flat(const StoreVersion *v, const KeyRange *keys)
{
	CowCursor cursor;
	const CowItem *item = cowtree_seek(&v->keys, &cursor, keys->begin);
	const Bytes parent =
		item == NULL ? BYTES_EMPTY : keypath_parent(cowitem_key(item));

	for (; item != NULL && !keyrange_is_past(keys, cowitem_key(item));
		 item = cowtree_next(&cursor))
	{
		if (!bytes_equal(keypath_parent(cowitem_key(item)), parent))
			return false;
	}
	return true;
}

/* Is a key of the set stored?  A deleted one counts: READ opens its history. */
static bool
has_versions(const StoreVersion *v, const RangeSet *set)
{
	for (uint32_t i = 0; i < set->n; i++)
	{
		CowCursor cursor;
		const CowItem *item =
			cowtree_seek(&v->keys, &cursor, set->ranges[i].begin);

		if (item != NULL &&
			!keyrange_is_past(&set->ranges[i], cowitem_key(item)))
			return true;
	}
	return false;
}

/* The number of keys in the set that exist now. */
static uint64_t
count_stored(const StoreVersion *v, const RangeSet *set)
{
	uint64_t n = 0;

	for (uint32_t i = 0; i < set->n; i++)
	{
		const KeyRange *range = &set->ranges[i];

		Assert(range->kind != KEYRANGE_POINT);
		n += range->kind == KEYRANGE_FROM ?
				 cowtree_live(&v->keys) :
				 cowtree_live_below(&v->keys, range->end);
		n -= cowtree_live_below(&v->keys, range->begin);
	}
	return n;
}

/* ---- the list of grants ---- */

/* Grant the keys, or with a doubt only offer them. */
static void
add_grant(Chooser *c, AccessState *a, KeyRange keys, Doubt doubt)
{
	array_reserve(c->mcx, c->grants, c->grants_cap, c->ngrants + 1);
	c->grants[c->ngrants++] =
		(SuggestedGrant) {.keys = keys, .access = a->access, .doubt = doubt};
	if (doubt != DOUBT_NONE)
		return;
	Assert(!is_too_wide(&keys));
	Assert(!c->v->auth_enabled || rangeset_covers(&a->permitted, &keys));
	set_add(&a->granted, &keys);
}

/*
 * Remove duplicates, whatever lies inside a grant, and harmless offers inside
 * wider ones.  Other offers stay, because each opens different keys.
 */
static void
remove_covered(Chooser *c)
{
	for (uint32_t i = c->ngrants; i-- > 0;)
	{
		const SuggestedGrant *inner = &c->grants[i];
		bool is_covered = false;

		for (uint32_t j = 0; j < c->ngrants && !is_covered; j++)
		{
			const SuggestedGrant *outer = &c->grants[j];

			is_covered =
				j != i && outer->access == inner->access &&
				keyrange_covers(&outer->keys, &inner->keys) &&
				(outer->doubt == DOUBT_NONE ||
				 compare_grants(outer, inner) == 0 ||
				 (outer->doubt == DOUBT_WIDER && inner->doubt == DOUBT_WIDER));
		}
		if (is_covered)
			c->grants[i] = c->grants[--c->ngrants];
	}
}

/* Sort the grants, and make READWRITE of a READ and a WRITE that are alike. */
static void
combine_grants(Chooser *c)
{
	uint32_t n = 0;

	if (c->ngrants > 1)
		qsort(c->grants, c->ngrants, sizeof(*c->grants), compare_grants);
	for (uint32_t i = 0; i < c->ngrants; i++)
	{
		if (n > 0 && compare_grants(&c->grants[n - 1], &c->grants[i]) == 0)
			c->grants[n - 1].access |= c->grants[i].access;
		else
			c->grants[n++] = c->grants[i];
	}
	c->ngrants = n;
}

/* Count the stored keys on which the grant gives more than was used. */
static void
count_opened(const Chooser *c, SuggestedGrant *grant)
{
	const RangeSet all = set_of(c->mcx, &grant->keys);
	const RangeSet unused = rangeset_subtract(&all, &c->named);
	RangeSet untouched = rangeset_subtract(&unused, &c->read.used);
	RangeSet needed = all;

	untouched = rangeset_subtract(&untouched, &c->write.used);
	if ((grant->access & ACCESS_READ) != 0)
		needed = rangeset_intersect(&needed, &c->read.named);
	if ((grant->access & ACCESS_WRITE) != 0)
		needed = rangeset_intersect(&needed, &c->write.named);
	grant->nunused = count_stored(c->v, &unused);
	grant->is_upper_bound = grant->doubt == DOUBT_TOO_WIDE ||
							count_stored(c->v, &untouched) < grant->nunused;
	grant->nextended =
		count_stored(c->v, &all) - grant->nunused - count_stored(c->v, &needed);
}

/* A set of one range. */
static RangeSet
set_of(MemContext *mcx, const KeyRange *keys)
{
	RangeSet set = {.mcx = mcx};

	rangeset_add(&set, keys);
	return set;
}

/* Add a range, and keep the set ready for use. */
static void
set_add(RangeSet *set, const KeyRange *keys)
{
	rangeset_add(set, keys);
	rangeset_normalize(set);
}

/* In descending order, a directory comes before its parents. */
static int
compare_depths(const void *a, const void *b)
{
	return bytes_compare(((const Directory *) b)->path,
						 ((const Directory *) a)->path);
}

/* By doubt, then by keys. */
static int
compare_grants(const void *a, const void *b)
{
	const SuggestedGrant *left = a;
	const SuggestedGrant *right = b;

	if (left->doubt != right->doubt)
		return (int) left->doubt - (int) right->doubt;
	return keyrange_compare(&left->keys, &right->keys);
}
