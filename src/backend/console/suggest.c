/*
 * suggest.c
 *    SUGGEST ROLE: the statements for a role that fits what a user has done.
 *
 * The record of use has the keys that an application happened to touch.  Its
 * next key will be another one, so the role gets the application's directories:
 *
 *  /registry/pods/a  /registry/leases/b      PREFIX '/registry/'
 *  /apps/shop/a, and another user has
 *      /apps/billing/ for itself             PREFIX '/apps/shop/'
 *  job-1  job-2  job-7                       PREFIX 'job-'
 *  compact_rev_key                           KEY 'compact_rev_key'
 *
 * A directory is never wider than the permissions that the user has there, if
 * those were enough.  All keys and the role root appear only in comments.
 */
#include "server.h"

/* system */
#include <ctype.h>

/* lib and utils */
#include "lib/array.h"

/* this layer and below */
#include "authstore/usage.h"
#include "common/rangeset.h"
#include "console/sql.h"
#include "suggest.h"

/* a user with more subdirectories than this owns the directory */
#define MAX_SUBDIRECTORIES 4
/* so many keys without a directory make their common stem a prefix */
#define MIN_STEM_KEYS 3
#define MAX_NAMED_USERS 5

/* an item of the record that has keys */
typedef struct Use
{
	UsageItem item;
	Bytes path; /* the prefix that all its keys have */
} Use;

/* uses in the order of their paths */
typedef struct Uses
{
	const Use *uses;
	uint32_t n;
} Uses;

typedef struct Grant
{
	KeyRange keys;
	uint32_t access; /* bits ACCESS_x */
} Grant;

typedef struct Suggester
{
	const StoreVersion *v;
	MemContext *mcx;
	Report *report;
	const UsageEntry *entry;
	const char *user; /* these two are quoted */
	const char *role;
	RoleNameCursor roles;				 /* that the user has now */
	RangeSet permitted[USAGE_WRITE + 1]; /* by these roles, without root */
	Uses all;
	Grant *grants;
	uint32_t ngrants;
	uint32_t grants_cap;
} Suggester;

static void collect_uses(Suggester *s);
static int compare_paths(const void *a, const void *b);
static void collect_permitted(Suggester *s);
static void choose_grants(Suggester *s);
static bool has_many_keys(Uses rest, Bytes stem);
static void choose_in_directory(Suggester *s, Bytes directory, Uses uses);
static bool has_other_owner(const Suggester *s, Bytes directory, Uses uses);
static bool is_at_home(Uses uses, Bytes directory, const KeyRange *keys);
static Bytes subdirectory(Bytes directory, Bytes path);
static Bytes stem_of(Bytes path);
static Uses take_prefix(Uses *rest, Bytes prefix);
static void grant_prefix(Suggester *s, Bytes prefix, Uses uses);
static void add_grant(Suggester *s, UsageKind kind, KeyRange keys);
static Bytes choose_role(const Suggester *s, const char *user);
static bool is_own_role(const Suggester *s, const RoleEntry *role);
static void put_grant(Suggester *s, const Grant *grant);
static const char *evidence_for(const Suggester *s, const Grant *grant);
static void warn_of_others(const Suggester *s, const Grant *grant);
static void put_calls(const Suggester *s);
static const char *period(const Suggester *s, int64_t first_s, int64_t last_s);
static const char *other_roles(const Suggester *s);
static uint32_t access_of(UsageKind kind);

bool
suggest_role(const StoreVersion *v, const char *user, Report *report,
			 ConsoleError *error)
{
	MemContext *mcx = report->mcx;
	const Bytes name = bytes_from_cstr(user);
	Suggester s = {
		.v = v,
		.mcx = mcx,
		.report = report,
		.entry = usage_of_user(v, name),
	};

	if (!reportrows_can_quote(name))
		return console_fail(error, "22021", "the name is not UTF-8");
	if (s.entry == NULL || s.entry->items.len == 0)
	{
		(void) console_fail(error, "02000", "no use by \"%s\" is recorded",
							user);
		strcpy(
			error->hint,
			"Check the name, and look for its failed logins in denials.  Nothing is recorded while authentication is off, or before FINALIZE UPGRADE.");
		return false;
	}
	s.roles = usage_edges(v, name, s.entry->roles).roles;
	collect_uses(&s);
	collect_permitted(&s);
	choose_grants(&s);
	s.user = reportrows_quote(mcx, name);
	s.role = reportrows_quote(mcx, choose_role(&s, user));

	reportrows_put_statement(
		report, NULL,
		mcx_printf(mcx, "what %s has done since %s", s.user,
				   reportrows_time(mcx, s.entry->since_s)));
	if (auth_user(v, name) == NULL && s.entry->roles.len == 0)
		reportrows_put_statement(
			report, mcx_printf(mcx, "CREATE USER IF NOT EXISTS %s", s.user),
			"no user has this name; leave this out if a module names the user");
	reportrows_put_statement(
		report, mcx_printf(mcx, "CREATE ROLE IF NOT EXISTS %s", s.role), NULL);
	for (uint32_t i = 0; i < s.ngrants; i++)
		put_grant(&s, &s.grants[i]);
	if (s.entry->roles.len == 0)
		reportrows_put_statement(
			report, mcx_printf(mcx, "GRANT %s TO %s", s.role, s.user), NULL);
	else
		reportrows_put_statement(
			report, NULL,
			mcx_printf(mcx, "a module gives this user roles: let it give %s",
					   s.role));
	put_calls(&s);
	report->notice = other_roles(&s);
	return true;
}

static void
collect_uses(Suggester *s)
{
	Use *uses = mcx_alloc(s->mcx, 2 * USAGE_MAX_RANGES * sizeof(*uses));
	Cursor items = usage_items(s->entry);
	UsageItem item;

	while (usageitem_next(&items, &item) && item.kind <= USAGE_WRITE)
		uses[s->all.n++] = (Use) {item, keyrange_common_prefix(&item.keys)};
	qsort(uses, s->all.n, sizeof(*uses), compare_paths);
	s->all.uses = uses;
}

/* No two uses are equal, so the order is the same on each member. */
static int
compare_paths(const void *a, const void *b)
{
	const Use *left = a;
	const Use *right = b;
	int order = bytes_compare(left->path, right->path);

	if (order == 0)
		order = keyrange_compare(&left->item.keys, &right->item.keys);
	return order != 0 ? order : (int) left->item.kind - (int) right->item.kind;
}

static void
collect_permitted(Suggester *s)
{
	for (UsageKind kind = USAGE_READ; kind <= USAGE_WRITE; kind++)
	{
		s->permitted[kind].mcx = s->mcx;
		auth_add_permitted(s->v, s->roles,
						   kind == USAGE_READ ? PERM_READ : PERM_WRITE,
						   &s->permitted[kind]);
		rangeset_normalize(&s->permitted[kind]);
	}
}

/* ---- which keys to grant ---- */

static void
choose_grants(Suggester *s)
{
	for (Uses rest = s->all; rest.n > 0;)
	{
		const Use *first = rest.uses;
		const Bytes directory = subdirectory(BYTES_EMPTY, first->path);
		const Bytes stem = stem_of(first->path);

		if (directory.len > 0)
			choose_in_directory(s, directory, take_prefix(&rest, directory));
		else if (stem.len > 0 && has_many_keys(rest, stem))
			grant_prefix(s, stem, take_prefix(&rest, stem));
		else
		{
			add_grant(s, first->item.kind, first->item.keys);
			rest = (Uses) {first + 1, rest.n - 1};
		}
	}
}

/* Do the first uses, as far as they have the stem, stand for many keys? */
static bool
has_many_keys(Uses rest, Bytes stem)
{
	const Uses alike = take_prefix(&rest, stem);
	uint32_t n = 0;

	for (uint32_t i = 0; i < alike.n; i++)
	{
		if (alike.uses[i].item.is_merged)
			return true;
		n += i == 0 || !bytes_equal(alike.uses[i].path, alike.uses[i - 1].path);
	}
	return n >= MIN_STEM_KEYS;
}

/* Grant the directory, or its subdirectories if it has several owners. */
static void
choose_in_directory(Suggester *s, Bytes directory, Uses uses)
{
	uint32_t nsubdirectories = 0;
	bool is_divisible = true;

	for (Uses rest = uses; rest.n > 0 && is_divisible;)
	{
		const Bytes next = subdirectory(directory, rest.uses->path);

		is_divisible = next.len > 0 && ++nsubdirectories <= MAX_SUBDIRECTORIES;
		(void) take_prefix(&rest, next);
	}
	if (!is_divisible || !has_other_owner(s, directory, uses))
	{
		grant_prefix(s, directory, uses);
		return;
	}
	while (uses.n > 0)
	{
		const Bytes next = subdirectory(directory, uses.uses->path);

		choose_in_directory(s, next, take_prefix(&uses, next));
	}
}

/*
 * Does another user write in the directory, and never where this one is at
 * home?  A user who writes in both places belongs to the same application.
 * What root does by hand says nothing about applications.
 */
static bool
has_other_owner(const Suggester *s, Bytes directory, Uses uses)
{
	COWTREE_FOREACH (other, &s->v->usage.entries)
	{
		const UsageEntry *entry = (const UsageEntry *) other;
		bool writes_here = false;
		bool shares_home = false;
		UsageItem item;

		if (entry == s->entry || !usage_is_of_user(entry) ||
			bytes_equal_cstr(usage_name(entry), AUTH_ROOT_USER))
			continue;
		for (Cursor items = usage_items(entry); usageitem_next(&items, &item);)
		{
			if (item.kind != USAGE_WRITE ||
				!bytes_begin_with(keyrange_common_prefix(&item.keys),
								  directory))
				continue;
			writes_here = true;
			shares_home =
				shares_home || is_at_home(uses, directory, &item.keys);
		}
		if (writes_here && !shares_home)
			return true;
	}
	return false;
}

/*
 * Do the keys touch a subdirectory in which the user writes?  A user who only
 * reads is at home where it reads.
 */
static bool
is_at_home(Uses uses, Bytes directory, const KeyRange *keys)
{
	bool writes = false;
	bool reads_there = false;

	for (uint32_t i = 0; i < uses.n; i++)
	{
		uint8_t end[USAGE_KEY_BYTES];
		const KeyRange home =
			keyrange_prefix(subdirectory(directory, uses.uses[i].path), end);
		bool is_there = keyrange_overlaps(&home, keys);

		if (uses.uses[i].item.kind == USAGE_WRITE && is_there)
			return true;
		writes |= uses.uses[i].item.kind == USAGE_WRITE;
		reads_there |= is_there;
	}
	return reads_there && !writes;
}

/* The path up to the next slash behind a name; empty: it has no such slash. */
static Bytes
subdirectory(Bytes directory, Bytes path)
{
	for (size_t i = directory.len + 1; i < path.len; i++)
	{
		if (path.data[i] == '/')
			return bytes_make(path.data, i + 1);
	}
	return BYTES_EMPTY;
}

/* The first word of a key without a directory; empty: the key is one word. */
static Bytes
stem_of(Bytes path)
{
	for (size_t i = 2; i < path.len; i++)
	{
		if (isdigit(path.data[i]))
			return bytes_make(path.data, i);
		if (memchr(":-_.", path.data[i], 4) != NULL)
			return bytes_make(path.data, i + 1);
	}
	return BYTES_EMPTY;
}

/* Remove the first uses, as far as their paths have the prefix. */
static Uses
take_prefix(Uses *rest, Bytes prefix)
{
	Uses taken = {rest->uses, 0};

	while (taken.n < rest->n &&
		   bytes_begin_with(rest->uses[taken.n].path, prefix))
		taken.n++;
	*rest = (Uses) {rest->uses + taken.n, rest->n - taken.n};
	return taken;
}

/* For each kind of access, stay within present permissions that are enough. */
static void
grant_prefix(Suggester *s, Bytes prefix, Uses uses)
{
	const KeyRange keys =
		keyrange_prefix(prefix, mcx_alloc(s->mcx, prefix.len));

	for (UsageKind kind = USAGE_READ; kind <= USAGE_WRITE; kind++)
	{
		RangeSet used = {.mcx = s->mcx};
		RangeSet wanted = {.mcx = s->mcx};

		for (uint32_t i = 0; i < uses.n; i++)
		{
			if (uses.uses[i].item.kind == kind)
				rangeset_add(&used, &uses.uses[i].item.keys);
		}
		rangeset_normalize(&used);
		rangeset_add(&wanted, &keys);
		if (rangeset_subtract(&used, &s->permitted[kind]).n == 0)
			wanted = rangeset_intersect(&wanted, &s->permitted[kind]);
		for (uint32_t i = 0; i < wanted.n; i++)
		{
			if (rangeset_overlaps(&used, &wanted.ranges[i]))
				add_grant(s, kind, rangeset_get(&wanted, i));
		}
	}
}

static void
add_grant(Suggester *s, UsageKind kind, KeyRange keys)
{
	uint32_t i = 0;

	while (i < s->ngrants && keyrange_compare(&s->grants[i].keys, &keys) != 0)
		i++;
	if (i == s->ngrants)
	{
		array_reserve(s->mcx, s->grants, s->grants_cap, s->ngrants + 1);
		s->grants[s->ngrants++] = (Grant) {.keys = keys};
	}
	s->grants[i].access |= access_of(kind);
}

/* ---- which role gets them ---- */

static Bytes
choose_role(const Suggester *s, const char *user)
{
	Bytes name = bytes_from_cstr(mcx_printf(s->mcx, "%s_role", user));
	const RoleEntry *role;

	for (uint32_t n = 2;
		 (role = auth_role(s->v, name)) != NULL && !is_own_role(s, role); n++)
		name = bytes_from_cstr(mcx_printf(s->mcx, "%s_role%u", user, n));
	return name;
}

/*
 * A role that exists will do if no other user has it, and if it gives this one
 * nothing new beside the suggested keys.
 */
static bool
is_own_role(const Suggester *s, const RoleEntry *role)
{
	const RoleDef def = role_def(role, s->mcx);
	bool is_within = true;

	COWTREE_FOREACH (item, &s->v->users)
	{
		if (!bytes_equal(cowitem_key(item), usage_name(s->entry)) &&
			user_has_role(container_of(item, UserEntry, item), def.name))
			return false;
	}
	COWTREE_FOREACH (item, &s->v->usage.entries)
	{
		const UsageEntry *other = container_of(item, UsageEntry, item);

		if (other != s->entry &&
			role_names_contain(role_names_begin(other->roles), def.name))
			return false;
	}
	for (uint32_t i = 0; i < def.nperms && is_within; i++)
	{
		const uint32_t access = access_of_perm_type(def.perms[i].perm_type);

		is_within = false;
		for (uint32_t j = 0; j < s->ngrants; j++)
			is_within |=
				(access & ~s->grants[j].access) == 0 &&
				keyrange_covers(&s->grants[j].keys, &def.perms[i].range);
	}
	return is_within || role_names_contain(s->roles, def.name);
}

/* ---- the rows ---- */

static void
put_grant(Suggester *s, const Grant *grant)
{
	const KeyRange slash = {KEYRANGE_SPAN, BYTES_LITERAL("/"),
							BYTES_LITERAL("0")};
	const char *statement = mcx_printf(
		s->mcx, "GRANT %s ON %s TO %s", reportrows_access(grant->access),
		reportrows_keys(s->mcx, &grant->keys), s->role);

	if (grant->keys.kind == KEYRANGE_FROM ||
		keyrange_covers(&grant->keys, &slash))
	{
		reportrows_put_statement(
			s->report, NULL,
			mcx_printf(s->mcx,
					   "warning: too wide to suggest, so left out: %s (%s)",
					   statement, evidence_for(s, grant)));
		return;
	}
	reportrows_put_statement(s->report, statement, evidence_for(s, grant));
	warn_of_others(s, grant);
}

static const char *
evidence_for(const Suggester *s, const Grant *grant)
{
	uint32_t counts[USAGE_WRITE + 1] = {0};
	const UsageItem *latest = NULL;
	int64_t first_s = INT64_MAX;

	for (uint32_t i = 0; i < s->all.n; i++)
	{
		const UsageItem *item = &s->all.uses[i].item;

		if ((grant->access & access_of(item->kind)) == 0 ||
			!keyrange_overlaps(&grant->keys, &item->keys))
			continue;
		counts[item->kind]++;
		if (item->first_s < first_s)
			first_s = item->first_s;
		if (latest == NULL || item->last_s > latest->last_s)
			latest = item;
	}
	Assert(latest != NULL);
	return mcx_printf(s->mcx,
					  "keys or ranges: %u read, %u written, such as %s; %s",
					  counts[USAGE_READ], counts[USAGE_WRITE],
					  reportrows_keys(s->mcx, &latest->keys),
					  period(s, first_s, latest->last_s));
}

static void
warn_of_others(const Suggester *s, const Grant *grant)
{
	Buf names = {.mcx = s->mcx};
	uint32_t n = 0;

	COWTREE_FOREACH (other, &s->v->usage.entries)
	{
		const UsageEntry *entry = (const UsageEntry *) other;
		uint32_t access = 0;
		UsageItem item;

		for (Cursor items = usage_items(entry);
			 usageitem_next(&items, &item) && item.kind <= USAGE_WRITE;)
		{
			if (keyrange_overlaps(&item.keys, &grant->keys))
				access |= access_of(item.kind);
		}
		if (entry != s->entry && access != 0 && ++n <= MAX_NAMED_USERS)
			buf_printf(&names, "%s%s%s (%s)", n > 1 ? ", " : "",
					   usage_is_of_user(entry) ? "" : "clients at ",
					   reportrows_name(s->mcx, usage_name(entry)),
					   reportrows_access(access));
	}
	if (n > MAX_NAMED_USERS)
		buf_printf(&names, " and %u more", n - MAX_NAMED_USERS);
	if (n > 0)
		reportrows_put_statement(
			s->report, NULL,
			mcx_printf(s->mcx, "warning: others use these keys too: %.*s",
					   (int) names.len, names.data));
}

/* The predefined roles whose calls the user has made. */
static void
put_calls(const Suggester *s)
{
	UsageItem item;

	for (Cursor items = usage_items(s->entry); usageitem_next(&items, &item);)
	{
		const char *role = usagekind_role(item.kind);
		const char *statement;
		const char *evidence;

		if (role == NULL)
			continue;
		statement = mcx_printf(s->mcx, "GRANT %s TO %s", role, s->user);
		evidence = mcx_printf(s->mcx, "calls that need it; %s",
							  period(s, item.first_s, item.last_s));
		if (item.kind != USAGE_ADMIN && s->entry->roles.len == 0)
			reportrows_put_statement(s->report, statement, evidence);
		else
			reportrows_put_statement(s->report, NULL,
									 mcx_printf(s->mcx,
												"warning: left out: %s (%s)",
												statement, evidence));
	}
}

static const char *
period(const Suggester *s, int64_t first_s, int64_t last_s)
{
	return mcx_printf(s->mcx, "first %s, last %s",
					  reportrows_time(s->mcx, first_s),
					  reportrows_time(s->mcx, last_s));
}

/* The new role takes no permission away.  NULL: the user has no other roles. */
static const char *
other_roles(const Suggester *s)
{
	RoleNameCursor roles = s->roles;
	Buf list = {.mcx = s->mcx};
	Bytes role;

	while (s->entry->roles.len == 0 && role_names_next(&roles, &role))
	{
		const UsageKind kind = usagekind_of_role(role);

		if (!reportrows_can_quote(role) ||
			strcmp(reportrows_quote(s->mcx, role), s->role) == 0 ||
			(kind != USAGE_ADMIN && usage_last_s(s->entry, kind, NULL) != 0))
			continue;
		buf_printf(&list, "%s%s", list.len > 0 ? ", " : "",
				   reportrows_quote(s->mcx, role));
	}
	if (list.len == 0)
		return NULL;
	return mcx_printf(
		s->mcx,
		"the user keeps the permissions of other roles until you say: REVOKE %.*s FROM %s",
		(int) list.len, list.data, s->user);
}

static uint32_t
access_of(UsageKind kind)
{
	Assert(kind <= USAGE_WRITE);
	return kind == USAGE_READ ? ACCESS_READ : ACCESS_WRITE;
}
