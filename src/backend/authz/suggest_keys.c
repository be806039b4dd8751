/*
 * suggest_keys.c
 *    Lists the candidates for a suggested role, and preselects some.
 *
 * The keys that a user has read in one directory form a group, and so do those
 * that the user has written there.  A group's candidates are these keys, their
 * directory, and each directory above it.  The widest candidate without a Doubt
 * is preselected.  A directory has none if
 *
 *  - the user's writes show that it is the user's own: is_proven(), and
 *  - nobody else has a claim to a part of it: is_shared().
 *
 * Stored keys can only count against a directory, because another team may fill
 * an empty one tomorrow.  The rule is meant to be predictable, not to be right
 * in every case; doc/internals/design/usage-record.md explains why it should
 * not be tuned.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"

/* this layer and below */
#include "common/keypath.h"
#include "suggest_keys.h"

/* a user must write so many entries of a directory to get it */
#define MIN_ENTRIES 3
/* the same, if the directory has the user's name */
#define MIN_NAMED_ENTRIES 2
/* a date, an address and a UUID have so many digits, and "k8s" has not */
#define MIN_GENERATED_DIGITS 4

/* a read or write of the user */
typedef struct Use
{
	UsageItem item;
	Bytes path;		 /* the prefix that all its keys have */
	Bytes directory; /* may be empty */
	Doubt doubt;	 /* about a grant on exactly its keys */
	bool is_series;	 /* it stands for many keys of its directory */
} Use;

/* keys that somebody else uses or has been granted */
typedef struct Claim
{
	KeyRange keys;
	uint32_t access; /* bits ACCESS_x */
	bool is_use;	 /* and not a mere permission */
} Claim;

typedef struct Chooser
{
	const StoreVersion *v;
	const UsageEntry *entry;
	MemContext *mcx;
	Use uses[2 * USAGE_MAX_RANGES]; /* by group */
	uint32_t nuses;
	RangeSet permitted[USAGE_WRITE + 1]; /* by the user's permanent roles */
	RangeSet written;
	RangeSet written_exactly; /* without the merged ranges */
	Claim *claims;
	uint32_t nclaims;
	uint32_t claims_cap;
	SuggestedGrant *candidates;
	uint32_t n;
	uint32_t cap;
} Chooser;

static void collect_permitted(Chooser *c, RoleNameCursor roles);
static void collect_uses(Chooser *c);
static void find_series(Chooser *c);
static bool is_flat(const StoreVersion *v, Bytes directory);
static void collect_claims(Chooser *c, RoleNameCursor roles);
static void add_claim(Chooser *c, Claim claim);
static void add_group(Chooser *c, uint32_t group, const Use *uses, uint32_t n);
static void add_candidate(Chooser *c, SuggestedGrant candidate);
static Doubt judge_bounds(const Chooser *c, UsageKind kind,
						  const KeyRange *keys);
static bool is_proven(const Chooser *c, UsageKind kind, Bytes directory);
static bool is_shared(const Chooser *c, const KeyRange *directory);
static bool is_generated(Bytes path, size_t begin);
static int compare_uses(const Use *left, const Use *right);

SuggestedGrant *
suggest_keys(const StoreVersion *v, const UsageEntry *entry,
			 RoleNameCursor roles, MemContext *mcx, uint32_t *n)
{
	Chooser c = {.v = v, .entry = entry, .mcx = mcx};
	uint32_t group = 0;

	collect_permitted(&c, roles);
	collect_uses(&c);
	find_series(&c);
	collect_claims(&c, roles);
	for (uint32_t begin = 0, end = 0; begin < c.nuses; begin = end)
	{
		while (end < c.nuses && compare_uses(&c.uses[begin], &c.uses[end]) == 0)
			end++;
		add_group(&c, ++group, &c.uses[begin], end - begin);
	}
	*n = c.n;
	return c.candidates;
}

/* Administrators read keys to look at them, which shows no need for them. */
bool
suggest_next_use(const StoreVersion *v, const UsageEntry *other, Cursor *items,
				 UsageItem *item)
{
	const UserEntry *user =
		usage_is_of_user(other) ? auth_user(v, usage_name(other)) : NULL;
	const bool is_admin =
		(user != NULL && user->is_admin) ||
		role_names_contain(role_names_begin(usage_source_roles(v, other)),
						   BYTES_LITERAL(AUTH_ROOT_ROLE));

	while (usageitem_next(items, item) && item->kind <= USAGE_WRITE)
	{
		if (item->kind == USAGE_WRITE || !is_admin)
			return true;
	}
	return false;
}

/* ---- the facts ---- */

/* Find the keys that these roles permit.  Permissive mode permits all. */
static void
collect_permitted(Chooser *c, RoleNameCursor roles)
{
	for (UsageKind kind = USAGE_READ; kind <= USAGE_WRITE; kind++)
	{
		RangeSet *keys = &c->permitted[kind];

		keys->mcx = c->mcx;
		if (!c->v->auth_enabled ||
			role_names_contain(roles, BYTES_LITERAL(AUTH_ROOT_ROLE)))
			rangeset_add(keys, &KEYRANGE_ALL);
		auth_add_permitted(c->v, roles,
						   perm_type_of_access(access_of_usage(kind)), keys);
		rangeset_normalize(keys);
	}
}

/* Decode the user's items, and sort them into groups. */
static void
collect_uses(Chooser *c)
{
	Use use = {.is_series = false};

	c->written.mcx = c->written_exactly.mcx = c->mcx;
	for (Cursor items = usage_items(c->entry);
		 usageitem_next(&items, &use.item) && use.item.kind <= USAGE_WRITE;)
	{
		uint32_t at = c->nuses++;

		use.path = keyrange_common_prefix(&use.item.keys);
		use.directory = keypath_directory(use.path);
		use.doubt = judge_bounds(c, use.item.kind, &use.item.keys);
		if (use.doubt == DOUBT_NONE && use.item.is_merged)
			use.doubt = DOUBT_MERGED;
		/* unlike qsort(), this keeps the keys of a group in order */
		Assert(at < lengthof(c->uses));
		for (; at > 0 && compare_uses(&c->uses[at - 1], &use) > 0; at--)
			c->uses[at] = c->uses[at - 1];
		c->uses[at] = use;

		if (use.item.kind == USAGE_WRITE)
			rangeset_add(&c->written, &use.item.keys);
		if (use.item.kind == USAGE_WRITE && !use.item.is_merged)
			rangeset_add(&c->written_exactly, &use.item.keys);
	}
	rangeset_normalize(&c->written);
	rangeset_normalize(&c->written_exactly);
}

/*
 * Set Use.is_series.  Writes that were too many for the record are a series.
 * Merged reads, or a written key with a generated or truncated name, are weaker
 * evidence, and count only in a directory without subdirectories.
 */
static void
find_series(Chooser *c)
{
	Bytes scanned = BYTES_EMPTY;
	bool scanned_is_flat = false;

	for (Use *use = c->uses; use < c->uses + c->nuses; use++)
	{
		const bool is_write = use->item.kind == USAGE_WRITE;

		if (is_write && use->item.is_merged && use->path.len < USAGE_KEY_BYTES)
			use->is_series = true;
		else if (use->item.is_merged ||
				 (is_write && is_generated(use->path, use->directory.len)))
		{
			/* the uses are sorted, so each directory is scanned only once */
			if (!bytes_equal(use->directory, scanned))
				scanned_is_flat = is_flat(c->v, use->directory);
			scanned = use->directory;
			use->is_series = scanned_is_flat;
		}
	}
}

/* Are all keys that exist in the directory directly in it? */
static bool
is_flat(const StoreVersion *v, Bytes directory)
{
	CowCursor cursor;

	for (const CowItem *item = cowtree_seek_live(&v->keys, &cursor, directory);
		 item != NULL && bytes_begin_with(cowitem_key(item), directory);
		 item = cowtree_next_live(&cursor))
	{
		if (keypath_directory(cowitem_key(item)).len > directory.len)
			return false;
	}
	return true;
}

/* A permission shows whose keys they are, even while its users are idle. */
static void
collect_claims(Chooser *c, RoleNameCursor roles)
{
	COWTREE_FOREACH (at, &c->v->usage.entries)
	{
		const UsageEntry *other = container_of(at, UsageEntry, item);
		Cursor items = usage_items(other);
		UsageItem item;

		while (other != c->entry &&
			   suggest_next_use(c->v, other, &items, &item))
			add_claim(c, (Claim) {item.keys, access_of_usage(item.kind), true});
	}
	COWTREE_FOREACH (at, &c->v->roles)
	{
		RolePermCursor perms;
		uint32_t type;
		KeyRange keys;

		if (role_names_contain(roles, cowitem_key(at)))
			continue;
		role_perms_begin(container_of(at, RoleEntry, item), &perms);
		while (role_perms_next(&perms, &type, &keys))
			add_claim(c, (Claim) {keys, access_of_perm_type(type), false});
	}
}

/*
 * Keep a claim, unless the user has written the same keys.  Somebody who only
 * reads is taken for a consumer if the user has written any of those keys, or
 * if their name is generated, as that of yesterday's report is.
 */
static void
add_claim(Chooser *c, Claim claim)
{
	const Bytes path = keyrange_common_prefix(&claim.keys);

	if ((claim.access & ACCESS_WRITE) != 0 ?
			rangeset_covers(&c->written_exactly, &claim.keys) :
			rangeset_overlaps(&c->written, &claim.keys) ||
				is_generated(path, keypath_directory(path).len))
		return;
	array_reserve(c->mcx, c->claims, c->claims_cap, c->nclaims + 1);
	c->claims[c->nclaims++] = claim;
}

/* ---- the candidates ---- */

/* Add the candidates for the n uses of one group, and preselect a level. */
static void
add_group(Chooser *c, uint32_t group, const Use *uses, uint32_t n)
{
	const UsageKind kind = uses->item.kind;
	const uint32_t first = c->n;
	SuggestedGrant next = {.group = group, .access = access_of_usage(kind)};
	uint32_t chosen = UINT32_MAX;

	for (uint32_t i = 0; i < n; i++)
	{
		next.keys = uses[i].item.keys;
		next.doubt = uses[i].doubt;
		add_candidate(c, next);
	}
	for (Bytes path = uses->directory; path.len > 0;
		 path = keypath_parent(path))
	{
		next.level++;
		next.keys = keyrange_prefix_alloc(c->mcx, path);
		next.doubt = judge_bounds(c, kind, &next.keys);
		if (next.doubt == DOUBT_NONE)
			next.doubt = !is_proven(c, kind, path) ? DOUBT_UNPROVEN :
						 is_shared(c, &next.keys)  ? DOUBT_SHARED :
													 DOUBT_NONE;
		/* if the record has the whole directory, nothing narrower will do */
		for (uint32_t i = 0; i < n && next.level == 1; i++)
		{
			if (!keyrange_covers(&uses[i].item.keys, &next.keys))
				continue;
			c->n = first;
			if (uses->doubt == DOUBT_NONE)
				next.doubt = DOUBT_NONE;
		}
		add_candidate(c, next);
	}
	Assert(c->n > first);
	for (uint32_t i = c->n; i-- > first;)
	{
		SuggestedGrant *candidate = &c->candidates[i];

		if (chosen == UINT32_MAX && candidate->doubt == DOUBT_NONE)
			chosen = candidate->level;
		candidate->is_preselected = candidate->level == chosen;
	}
}

/*
 * Append a copy to the list.  Many applications read their own keys only when
 * they start, so a writer also keeps the permission to read.
 */
static void
add_candidate(Chooser *c, SuggestedGrant candidate)
{
	if (rangeset_covers(&c->permitted[USAGE_READ], &candidate.keys))
		candidate.access |= ACCESS_READ;
	candidate.has_generated_name =
		is_generated(keyrange_common_prefix(&candidate.keys), 0);
	array_reserve(c->mcx, c->candidates, c->cap, c->n + 1);
	c->candidates[c->n++] = candidate;
}

/*
 * May a role have these keys at all?  The record may be older than a
 * revocation, and a scan of all keys is no reason to grant them.
 */
static Doubt
judge_bounds(const Chooser *c, UsageKind kind, const KeyRange *keys)
{
	const KeyRange slash = {KEYRANGE_SPAN, BYTES_LITERAL("/"),
							BYTES_LITERAL("0")};

	if (keys->kind == KEYRANGE_FROM || keyrange_covers(keys, &slash))
		return DOUBT_TOO_WIDE;
	return rangeset_covers(&c->permitted[kind], keys) ? DOUBT_NONE :
														DOUBT_NOT_PERMITTED;
}

/*
 * Has the user written several entries of the directory, or a series of keys in
 * it?  A series of reads proves a directory only for reading.
 */
static bool
is_proven(const Chooser *c, UsageKind kind, Bytes directory)
{
	const uint32_t needed = keypath_is_named(directory, usage_name(c->entry)) ?
								MIN_NAMED_ENTRIES :
								MIN_ENTRIES;
	Bytes entries[MIN_ENTRIES];
	uint32_t n = 0;

	for (const Use *use = c->uses; use < c->uses + c->nuses && n < needed;
		 use++)
	{
		const bool is_write = use->item.kind == USAGE_WRITE;
		uint32_t i = 0;

		if (use->is_series && (is_write || kind == USAGE_READ) &&
			bytes_equal(use->directory, directory))
			return true;
		if (!is_write || !bytes_begin_with(use->path, directory))
			continue;
		entries[n] = keypath_entry(use->path, directory.len);
		while (!bytes_equal(entries[i], entries[n]))
			i++;
		n += i == n;
	}
	return n == needed;
}

/*
 * Does somebody else claim a part of the directory, or write throughout it?
 * Any other claim to all of its keys does not indicate another owner: it may be
 * that of a backup job, or the role of the application's operators.
 */
static bool
is_shared(const Chooser *c, const KeyRange *directory)
{
	for (uint32_t i = 0; i < c->nclaims; i++)
	{
		const Claim *claim = &c->claims[i];

		if (keyrange_overlaps(&claim->keys, directory) &&
			(!keyrange_covers(&claim->keys, directory) ||
			 (claim->is_use && claim->access == ACCESS_WRITE &&
			  keyrange_covers(directory, &claim->keys))))
			return true;
	}
	return false;
}

/* Does any name in the path, from this offset on, look generated? */
static bool
is_generated(Bytes path, size_t begin)
{
	while (begin < path.len)
	{
		const Bytes name = keypath_entry(path, begin);
		uint32_t ndigits = 0;

		for (size_t i = 0; i < name.len; i++)
			ndigits += name.data[i] >= '0' && name.data[i] <= '9';
		if (ndigits >= MIN_GENERATED_DIGITS)
			return true;
		begin += name.len + 1;
	}
	return false;
}

/* Uses that compare as equal form a group. */
static int
compare_uses(const Use *left, const Use *right)
{
	const int order = bytes_compare(left->directory, right->directory);

	if (order != 0)
		return order;
	if (left->item.kind != right->item.kind)
		return (int) left->item.kind - (int) right->item.kind;
	return (int) left->doubt - (int) right->doubt;
}
