/*
 * suggest.c
 *    Derives a role from what a user has done.
 *
 * suggest_keys.c lists the candidates and preselects some.  This file adds what
 * each one would open, the predefined roles, and a name under which the role
 * gives nothing more to anybody.  console/suggestrows.c prints the result.
 */
#include "server.h"

/* this layer and below */
#include "authz/suggest.h"
#include "authz/whocan.h"
#include "suggest_keys.h"

typedef struct Suggester
{
	const StoreVersion *v;
	const UsageEntry *entry;
	const UserEntry *user; /* NULL: the user is not stored */
	RoleNameCursor roles;  /* those of the user that do not end */
	MemContext *mcx;
	/* the user's keys, by kind: all of them, and those outside merged ranges */
	RangeSet used[USAGE_WRITE + 1];
	RangeSet used_exactly[USAGE_WRITE + 1];
	Suggestion result;
} Suggester;

/* somebody else, and the keys that this user has used or been granted */
typedef struct Neighbor
{
	OtherUser who;
	RangeSet keys[USAGE_WRITE + 1];
} Neighbor;

static RoleNameCursor permanent_roles(const Suggester *s);
static void collect_used(Suggester *s);
static void collect_grants(Suggester *s);
static void add_grant(Suggester *s, const SuggestedGrant *candidate);
static bool is_redundant(const Suggestion *result,
						 const SuggestedGrant *candidate);
static SuggestedGrant *nth_grant(const Suggestion *result, uint32_t i);
static void count_other_keys(const Suggester *s, SuggestedGrant *grant);
static uint64_t count_stored(const StoreVersion *v, const RangeSet *set);
static void add_users(const Suggester *s);
static void add_grantees(const Suggester *s);
static Neighbor neighbor_begin(Bytes name, bool is_address);
static void neighbor_add(Neighbor *other, uint32_t access,
						 const KeyRange *keys);
static void neighbor_end(Neighbor *other, const Suggestion *result,
						 bool is_grantee);
static void add_other(OtherUsers *list, OtherUser other);
static void add_predefined(Suggester *s);
static Bytes choose_name(const Suggester *s);
static bool is_own_role(const Suggester *s, const RoleEntry *role);
static bool is_suggested(const Suggestion *result, const RolePerm *perm);
static RoleNameCursor superseded_roles(const Suggester *s);

/* The preselection depends neither on the clock nor on any setting. */
Suggestion
suggest_role(const StoreVersion *v, const UsageEntry *entry, MemContext *mcx)
{
	Suggester s = {
		.v = v,
		.entry = entry,
		.user = auth_user(v, usage_name(entry)),
		.mcx = mcx,
	};

	Assert(usage_is_of_user(entry));
	s.roles = permanent_roles(&s);
	collect_used(&s);
	s.result.candidates =
		suggest_keys(v, entry, s.roles, mcx, &s.result.ncandidates);
	collect_grants(&s);
	for (uint32_t i = 0; i < s.result.ncandidates + s.result.ngrants; i++)
		count_other_keys(&s, nth_grant(&s.result, i));
	add_users(&s);
	add_grantees(&s);
	add_predefined(&s);
	s.result.role = choose_name(&s);
	s.result.superseded = superseded_roles(&s);
	return s.result;
}

/*
 * Return the user's roles without the temporary ones.  The suggested role is
 * permanent, so it must not be derived from a role that expires.
 */
static RoleNameCursor
permanent_roles(const Suggester *s)
{
	const UserDef def =
		s->user != NULL ? user_def(s->user, s->mcx) : (UserDef) {.nroles = 0};
	Buf granted = {.mcx = s->mcx};
	Buf names = {.mcx = s->mcx};

	for (uint32_t i = 0; i < def.nroles; i++)
	{
		if (def.roles[i].until_s == 0)
			role_names_add(&granted, def.roles[i].role);
	}
	role_names_merge(role_names_begin(buf_bytes(&granted)),
					 role_names_begin(usage_source_roles(s->v, s->entry)),
					 &names);
	return role_names_begin(buf_bytes(&names));
}

/* Fill s->used and s->used_exactly. */
static void
collect_used(Suggester *s)
{
	for (UsageKind kind = USAGE_READ; kind <= USAGE_WRITE; kind++)
	{
		UsageItem item;

		s->used[kind].mcx = s->used_exactly[kind].mcx = s->mcx;
		for (Cursor items = usage_items(s->entry);
			 usageitem_next(&items, &item);)
		{
			if (item.kind == kind)
				rangeset_add(&s->used[kind], &item.keys);
			if (item.kind == kind && !item.is_merged)
				rangeset_add(&s->used_exactly[kind], &item.keys);
		}
		rangeset_normalize(&s->used[kind]);
		rangeset_normalize(&s->used_exactly[kind]);
	}
}

/* ---- the short list ---- */

/* Derive Suggestion.grants from the candidates. */
static void
collect_grants(Suggester *s)
{
	const SuggestedGrant *all = s->result.candidates;
	const uint32_t n = s->result.ncandidates;

	/* each item of the record leads to one grant at most */
	s->result.grants =
		mcx_alloc(s->mcx, 2 * USAGE_MAX_RANGES * sizeof(SuggestedGrant));
	for (uint32_t i = 0; i < n; i++)
	{
		if (all[i].is_preselected)
			add_grant(s, &all[i]);
	}
	for (uint32_t i = 0, first = 0; i < n; i++)
	{
		if (all[i].group != all[first].group)
			first = i;
		if (all[i].level == all[first].level && !all[i].is_preselected)
			add_grant(s, &all[i]);
	}
}

/* Append a candidate, or add its access to a grant on the same keys. */
static void
add_grant(Suggester *s, const SuggestedGrant *candidate)
{
	Suggestion *result = &s->result;

	if (is_redundant(result, candidate))
		return;
	for (uint32_t i = 0; i < result->ngrants; i++)
	{
		SuggestedGrant *grant = &result->grants[i];

		if (grant->doubt == candidate->doubt &&
			keyrange_compare(&grant->keys, &candidate->keys) == 0)
		{
			grant->access |= candidate->access;
			return;
		}
	}
	Assert(result->ngrants < 2 * USAGE_MAX_RANGES);
	result->grants[result->ngrants++] = *candidate;
}

/* Does a preselected candidate include this one, without being the same? */
static bool
is_redundant(const Suggestion *result, const SuggestedGrant *candidate)
{
	for (uint32_t i = 0; i < result->ncandidates; i++)
	{
		const SuggestedGrant *other = &result->candidates[i];

		if (other->is_preselected &&
			(candidate->access & ~other->access) == 0 &&
			keyrange_covers(&other->keys, &candidate->keys) &&
			(!candidate->is_preselected || other < candidate ||
			 !keyrange_covers(&candidate->keys, &other->keys)))
			return true;
	}
	return false;
}

/* ---- what a grant opens, and to whom the keys may belong ---- */

/* Numbers the candidates and then the grants. */
static SuggestedGrant *
nth_grant(const Suggestion *result, uint32_t i)
{
	Assert(i < result->ncandidates + result->ngrants);
	return i < result->ncandidates ? &result->candidates[i] :
									 &result->grants[i - result->ncandidates];
}

/* Count the grant's stored keys that were not written, or for READ, read. */
static void
count_other_keys(const Suggester *s, SuggestedGrant *grant)
{
	const UsageKind kind =
		(grant->access & ACCESS_WRITE) != 0 ? USAGE_WRITE : USAGE_READ;
	RangeSet all = {.mcx = mcx_create(s->mcx, "other keys")};
	RangeSet certain;
	RangeSet possible;

	rangeset_add(&all, &grant->keys);
	certain = rangeset_intersect(&all, &s->used_exactly[kind]);
	possible = rangeset_intersect(&all, &s->used[kind]);
	/* a scan without an end usually has a limit, and reads few keys */
	if (grant->doubt == DOUBT_TOO_WIDE)
		certain.n = 0;
	grant->nother_keys =
		count_stored(s->v, &all) - count_stored(s->v, &certain);
	grant->is_upper_bound =
		count_stored(s->v, &possible) > count_stored(s->v, &certain);
	mcx_destroy(all.mcx);
}

/* The number of keys in the set that exist now; O(log n) for each range. */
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

/* Fill SuggestedGrant.used_by. */
static void
add_users(const Suggester *s)
{
	COWTREE_FOREACH (at, &s->v->usage.entries)
	{
		const UsageEntry *entry = container_of(at, UsageEntry, item);
		Neighbor other =
			neighbor_begin(usage_name(entry), !usage_is_of_user(entry));
		Cursor items = usage_items(entry);
		UsageItem item;

		while (entry != s->entry &&
			   suggest_next_use(s->v, entry, &items, &item))
			neighbor_add(&other, access_of_usage(item.kind), &item.keys);
		neighbor_end(&other, &s->result, false);
	}
}

/* Fill SuggestedGrant.granted_to. */
static void
add_grantees(const Suggester *s)
{
	const WhoCanQuery query = {.keys = KEYRANGE_ALL,
							   .access = ACCESS_READ | ACCESS_WRITE};
	const AccessPaths found = whocan_list(s->v, &query, s->mcx);

	for (uint32_t i = 0; i < found.n;)
	{
		const Bytes name = found.paths[i].user;
		Neighbor other = neighbor_begin(name, false);

		for (; i < found.n && bytes_equal(found.paths[i].user, name); i++)
		{
			const AccessPath *path = &found.paths[i];

			if (path->via == VIA_PERMISSION &&
				!bytes_equal(name, usage_name(s->entry)))
				neighbor_add(&other, path->access, &path->keys);
		}
		neighbor_end(&other, &s->result, true);
	}
}

/* A neighbor without keys.  neighbor_end() releases its memory. */
static Neighbor
neighbor_begin(Bytes name, bool is_address)
{
	MemContext *mcx = mcx_create(NULL, "keys of another user");

	return (Neighbor) {.who = {.name = name, .is_address = is_address},
					   .keys = {{.mcx = mcx}, {.mcx = mcx}}};
}

/* access: bits ACCESS_x */
static void
neighbor_add(Neighbor *other, uint32_t access, const KeyRange *keys)
{
	for (UsageKind kind = USAGE_READ; kind <= USAGE_WRITE; kind++)
	{
		if ((access & access_of_usage(kind)) != 0)
			rangeset_add(&other->keys[kind], keys);
	}
}

/* Name the neighbor in each candidate and grant that overlaps its keys. */
static void
neighbor_end(Neighbor *other, const Suggestion *result, bool is_grantee)
{
	RangeSet *read = &other->keys[USAGE_READ];
	RangeSet *written = &other->keys[USAGE_WRITE];

	rangeset_normalize(read);
	rangeset_normalize(written);
	for (uint32_t i = 0; i < result->ncandidates + result->ngrants; i++)
	{
		SuggestedGrant *grant = nth_grant(result, i);
		OtherUsers *list = is_grantee ? &grant->granted_to : &grant->used_by;

		other->who.access =
			(rangeset_overlaps(read, &grant->keys) ? ACCESS_READ : 0) |
			(rangeset_overlaps(written, &grant->keys) ? ACCESS_WRITE : 0);
		if (other->who.access != 0)
			add_other(list, other->who);
	}
	mcx_destroy(read->mcx);
}

/* Writers come first, so that readers cannot displace the owner of the keys. */
static void
add_other(OtherUsers *list, OtherUser other)
{
	uint32_t at = (uint32_t) size_min(list->n++, SUGGEST_MAX_OTHERS);

	for (; at > 0 &&
		   (other.access & ~list->first[at - 1].access & ACCESS_WRITE) != 0;
		 at--)
	{
		if (at < SUGGEST_MAX_OTHERS)
			list->first[at] = list->first[at - 1];
	}
	if (at < SUGGEST_MAX_OTHERS)
		list->first[at] = other;
}

/* ---- roles ---- */

/*
 * Add the predefined roles whose calls the user has made.  A snapshot is a read
 * of all keys, so its role is never suggested to a user who lacks it.
 */
static void
add_predefined(Suggester *s)
{
	const bool is_admin =
		role_names_contain(s->roles, BYTES_LITERAL(AUTH_ROOT_ROLE));
	UsageItem item;

	for (Cursor items = usage_items(s->entry); usageitem_next(&items, &item);)
	{
		const char *role = usagekind_role(item.kind);
		Doubt doubt = DOUBT_NONE;
		bool has_role;

		if (role == NULL)
			continue;
		has_role = role_names_contain(s->roles, bytes_from_cstr(role));
		if (item.kind == USAGE_ADMIN ||
			(item.kind == USAGE_SNAPSHOT && !has_role))
			doubt = DOUBT_TOO_WIDE;
		else if (s->entry->roles.len > 0)
			doubt = DOUBT_MODULE;
		else if (s->v->auth_enabled && !has_role && !is_admin)
			doubt = DOUBT_NOT_PERMITTED;
		Assert(s->result.npredefined < lengthof(s->result.predefined));
		s->result.predefined[s->result.npredefined++] =
			(SuggestedRole) {item.kind, doubt};
	}
}

/* USER_role, with a number if that name is taken. */
static Bytes
choose_name(const Suggester *s)
{
	const Bytes user = usage_name(s->entry);
	const char *stem =
		mcx_printf(s->mcx, "%.*s_role", (int) user.len, user.data);
	Bytes name = bytes_from_cstr(stem);
	const RoleEntry *role;

	for (uint32_t n = 2;
		 (role = auth_role(s->v, name)) != NULL && !is_own_role(s, role); n++)
		name = bytes_from_cstr(mcx_printf(s->mcx, "%s%u", stem, n));
	return name;
}

/*
 * An existing role can be used if no other user has it, and if it permits
 * nothing beyond the suggestion.  Otherwise a role that is too wide would
 * survive behind a narrow suggestion.
 */
static bool
is_own_role(const Suggester *s, const RoleEntry *role)
{
	const RoleDef def = role_def(role, s->mcx);

	COWTREE_FOREACH (item, &s->v->users)
	{
		const UserEntry *other = container_of(item, UserEntry, item);

		if (other != s->user && user_has_role(other, def.name))
			return false;
	}
	COWTREE_FOREACH (item, &s->v->usage.entries)
	{
		const UsageEntry *other = container_of(item, UsageEntry, item);

		if (other != s->entry &&
			role_names_contain(role_names_begin(other->roles), def.name))
			return false;
	}
	for (uint32_t i = 0; i < def.nperms; i++)
	{
		if (!is_suggested(&s->result, &def.perms[i]))
			return false;
	}
	return true;
}

/* Do the preselected grants include this permission? */
static bool
is_suggested(const Suggestion *result, const RolePerm *perm)
{
	uint32_t missing = access_of_perm_type(perm->perm_type);

	for (uint32_t i = 0; i < result->ngrants; i++)
	{
		const SuggestedGrant *grant = &result->grants[i];

		if (grant->is_preselected &&
			keyrange_covers(&grant->keys, &perm->range))
			missing &= ~grant->access;
	}
	return missing == 0;
}

/* The user's stored roles, except the new one and predefined roles in use. */
static RoleNameCursor
superseded_roles(const Suggester *s)
{
	RoleNameCursor roles =
		s->user != NULL ? user_roles(s->user) : role_names_begin(BYTES_EMPTY);
	Buf names = {.mcx = s->mcx};
	Bytes role;

	while (role_names_next(&roles, &role))
	{
		const UsageKind kind = usagekind_of_role(role);

		if (!bytes_equal(role, s->result.role) &&
			(kind == USAGE_ADMIN || usage_last_s(s->entry, kind, NULL) == 0))
			role_names_add(&names, role);
	}
	return role_names_begin(buf_bytes(&names));
}
