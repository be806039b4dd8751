/*
 * suggest.c
 *    Derives a role from what a user has done.
 *
 * suggest_keys.c chooses the keys.  This file adds the evidence for each grant,
 * the predefined roles, and a name under which the role gives nothing more to
 * anybody.  console/suggestrows.c prints the result.
 */
#include "server.h"

/* this layer and below */
#include "authz/suggest.h"
#include "suggest_keys.h"

typedef struct Suggester
{
	const StoreVersion *v;
	const UsageEntry *entry;
	const UserEntry *user; /* NULL: the user is not stored */
	RoleNameCursor roles;  /* those of the user that do not end */
	MemContext *mcx;
	Suggestion result;
} Suggester;

static RoleNameCursor permanent_roles(const Suggester *s);
static void add_evidence(const UsageEntry *entry, SuggestedGrant *grant);
static void add_other_user(Suggestion *result, const UsageEntry *other);
static void add_predefined(Suggester *s);
static Bytes choose_name(const Suggester *s);
static bool is_own_role(const Suggester *s, const RoleEntry *role);
static bool is_suggested(const Suggestion *result, const RolePerm *perm);
static RoleNameCursor superseded_roles(const Suggester *s);

/* The result does not depend on the clock, or on the member's settings. */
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
	s.result.grants = suggest_keys(v, entry, s.roles, mcx, &s.result.ngrants);
	for (uint32_t i = 0; i < s.result.ngrants; i++)
		add_evidence(entry, &s.result.grants[i]);
	COWTREE_FOREACH (item, &v->usage.entries)
	{
		if (item != &entry->item)
			add_other_user(&s.result, container_of(item, UsageEntry, item));
	}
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
	Buf names = {.mcx = s->mcx};
	UserDef def;

	if (s->user == NULL)
		return role_names_begin(s->entry->roles);
	def = user_def(s->user, s->mcx);
	for (uint32_t i = 0; i < def.nroles; i++)
	{
		if (def.roles[i].until_s == 0)
			role_names_add(&names, def.roles[i].role);
	}
	return role_names_begin(buf_bytes(&names));
}

/* Summarize the user's items that the grant serves. */
static void
add_evidence(const UsageEntry *entry, SuggestedGrant *grant)
{
	UsageItem item;

	grant->first_s = INT64_MAX;
	grant->latest.last_s = -1;
	for (Cursor items = usage_items(entry);
		 usageitem_next(&items, &item) && item.kind <= USAGE_WRITE;)
	{
		if ((grant->access & access_of_usage(item.kind)) == 0 ||
			!keyrange_overlaps(&grant->keys, &item.keys))
			continue;
		grant->nitems[item.kind]++;
		if (item.first_s < grant->first_s)
			grant->first_s = item.first_s;
		if (item.last_s > grant->latest.last_s)
			grant->latest = item;
	}
	Assert(grant->latest.last_s >= 0);
}

/* Note this other user in each grant whose keys the user has touched. */
static void
add_other_user(Suggestion *result, const UsageEntry *other)
{
	MemContext *scratch = mcx_create(NULL, "keys of another user");
	RangeSet read = {.mcx = scratch};
	RangeSet written = {.mcx = scratch};
	UsageItem item;

	for (Cursor items = usage_items(other);
		 usageitem_next(&items, &item) && item.kind <= USAGE_WRITE;)
		rangeset_add(item.kind == USAGE_READ ? &read : &written, &item.keys);
	rangeset_normalize(&read);
	rangeset_normalize(&written);
	for (uint32_t i = 0; i < result->ngrants; i++)
	{
		SuggestedGrant *grant = &result->grants[i];
		const uint32_t access =
			(rangeset_overlaps(&read, &grant->keys) ? ACCESS_READ : 0) |
			(rangeset_overlaps(&written, &grant->keys) ? ACCESS_WRITE : 0);

		if (access == 0)
			continue;
		if (grant->nothers < SUGGEST_MAX_OTHERS)
			grant->others[grant->nothers] = (OtherUser) {other, access};
		grant->nothers++;
	}
	mcx_destroy(scratch);
}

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
			(SuggestedRole) {item, doubt};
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

/* Do the grants without a doubt include this permission? */
static bool
is_suggested(const Suggestion *result, const RolePerm *perm)
{
	uint32_t missing = access_of_perm_type(perm->perm_type);

	for (uint32_t i = 0; i < result->ngrants; i++)
	{
		const SuggestedGrant *grant = &result->grants[i];

		if (grant->doubt == DOUBT_NONE &&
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
