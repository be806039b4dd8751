/*
 * whocan.c
 *    Lists everybody who can read or change any key of a range.
 *
 * authorize() answers whether one request is permitted as a whole.  An audit
 * asks the opposite, whether any request can reach any of the keys, so this
 * file looks for permissions that overlap them.
 *
 * Watches, compares, prev_kv, leases, locks and elections are no paths of their
 * own: each needs READ on a key to reveal its value, and WRITE to change or
 * delete it (required.c).  A call that bypasses these needs a row in
 * bypasses[].
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "utils/clock.h"

/* this layer and below */
#include "authstore/usage.h"
#include "authz/whocan.h"

typedef struct Lister
{
	const StoreVersion *v;
	WhoCanQuery query;
	MemContext *mcx;
	AccessPaths result;
	uint32_t first; /* the first path of the current subject */
} Lister;

/* predefined roles that reach all keys without a permission on them */
static const struct
{
	const char *role;
	AccessVia via;
	uint32_t access;
} bypasses[] = {
	{AUTH_ROOT_ROLE, VIA_ADMIN, ACCESS_READ | ACCESS_WRITE},
	{AUTH_ROLE_SNAPSHOT, VIA_SNAPSHOT, ACCESS_READ},
	{AUTH_ROLE_COMPACT, VIA_COMPACTION, ACCESS_WRITE},
};

static void list_stored_user(Lister *l, const UserEntry *user);
static void list_module_user(Lister *l, const UsageEntry *entry);
static void add_source_roles(Lister *l, const UsageEntry *entry);
static void list_any_module_user(Lister *l);
static void add_role(Lister *l, AccessPath path);
static void add_policy(Lister *l);
static void add_path(Lister *l, AccessPath path);
static void end_subject(Lister *l, SubjectKind subject, Bytes user);
static bool subject_covers(const Lister *l, uint32_t access);

/*
 * While nobody is refused, the later paths show what AUTH ENABLE would leave.
 */
AccessPaths
whocan_list(const StoreVersion *v, const WhoCanQuery *query, MemContext *mcx)
{
	Lister l = {.v = v, .query = *query, .mcx = mcx};

	Assert(query->access != 0);
	if (query->keys.begin.len == 0)
		l.query.keys.begin = KEYRANGE_ALL.begin;
	/* as in authorize(), a range without keys counts as its first key */
	if (keyrange_is_empty(&l.query.keys))
		l.query.keys.kind = KEYRANGE_POINT;
	if (!v->auth_enabled)
	{
		add_path(&l,
				 (AccessPath) {
					 .via = v->auth_permissive ? VIA_PERMISSIVE : VIA_AUTH_OFF,
					 .keys = KEYRANGE_ALL,
					 .access = ACCESS_READ | ACCESS_WRITE,
				 });
		end_subject(&l, SUBJECT_ANY_CLIENT, BYTES_EMPTY);
	}
	COWTREE_FOREACH (item, &v->users)
		list_stored_user(&l, container_of(item, UserEntry, item));
	COWTREE_FOREACH (item, &v->usage.entries)
		list_module_user(&l, container_of(item, UsageEntry, item));
	if (query->module_can_give != NULL)
		list_any_module_user(&l);
	return l.result;
}

/* A certificate also names a stored user, and gives no role of its own. */
static void
list_stored_user(Lister *l, const UserEntry *user)
{
	const UserDef def = user_def(user, l->mcx);

	for (uint32_t i = 0; i < def.nroles; i++)
	{
		const Membership *held = &def.roles[i];

		if (held->until_s == 0 || held->until_s > clock_realtime_s())
			add_role(
				l, (AccessPath) {.role = held->role, .until_s = held->until_s});
	}
	add_source_roles(l, usage_of_user(l->v, def.name));
	add_policy(l);
	end_subject(
		l, user->attrs.no_login ? SUBJECT_DISABLED_USER : SUBJECT_STORED_USER,
		def.name);
}

/* The record also knows the users that a module of another member has named. */
static void
list_module_user(Lister *l, const UsageEntry *entry)
{
	if (!usage_is_of_user(entry) || auth_user(l->v, usage_name(entry)) != NULL)
		return;
	add_source_roles(l, entry);
	add_policy(l);
	end_subject(l, SUBJECT_MODULE_USER, usage_name(entry));
}

/* Add the paths through the roles that a module gave last.  entry may be NULL.
 */
static void
add_source_roles(Lister *l, const UsageEntry *entry)
{
	RoleNameCursor roles = role_names_begin(usage_source_roles(l->v, entry));
	Bytes role;

	while (role_names_next(&roles, &role))
		add_role(l, (AccessPath) {.role = role, .is_from_source = true});
}

/* A module may also give roles that no stored user has. */
static void
list_any_module_user(Lister *l)
{
	for (size_t i = 0; i < lengthof(bypasses); i++)
	{
		const Bytes role = bytes_from_cstr(bypasses[i].role);

		if (auth_role(l->v, role) == NULL && l->query.module_can_give(role))
			add_role(l, (AccessPath) {.role = role});
	}
	COWTREE_FOREACH (item, &l->v->roles)
	{
		if (l->query.module_can_give(cowitem_key(item)))
			add_role(l, (AccessPath) {.role = cowitem_key(item)});
	}
	add_policy(l);
	end_subject(l, SUBJECT_ANY_MODULE_USER, BYTES_EMPTY);
}

/* Add the paths through path.role.  The caller has also set path.until_s. */
static void
add_role(Lister *l, AccessPath path)
{
	const RoleEntry *role = auth_role(l->v, path.role);
	RolePermCursor perms;
	uint32_t type;

	for (size_t i = 0; i < lengthof(bypasses); i++)
	{
		if (!bytes_equal_cstr(path.role, bypasses[i].role))
			continue;
		path.via = bypasses[i].via;
		path.keys = KEYRANGE_ALL;
		path.access = bypasses[i].access;
		add_path(l, path);
	}
	if (role == NULL || l->query.roles_are_replaced)
		return;
	path.via = VIA_PERMISSION;
	role_perms_begin(role, &perms);
	while (role_perms_next(&perms, &type, &path.keys))
	{
		path.access = access_of_perm_type(type);
		add_path(l, path);
	}
}

/*
 * A policy depends on the client's address and the time, so assume the worst.
 */
static void
add_policy(Lister *l)
{
	if (l->query.roles_are_replaced)
		add_path(l, (AccessPath) {.via = VIA_POLICY,
								  .keys = KEYRANGE_ALL,
								  .access = ACCESS_READ | ACCESS_WRITE});
}

/* Add a path of the current subject, if it concerns the query. */
static void
add_path(Lister *l, AccessPath path)
{
	AccessPaths *result = &l->result;

	if ((path.access & l->query.access) == 0 ||
		!keyrange_overlaps(&path.keys, &l->query.keys))
		return;
	array_reserve(l->mcx, result->paths, result->cap, result->n + 1);
	result->paths[result->n++] = path;
}

/* Assign the paths that were added since the last call to this subject. */
static void
end_subject(Lister *l, SubjectKind subject, Bytes user)
{
	const bool covers_all =
		subject_covers(l, ACCESS_READ) && subject_covers(l, ACCESS_WRITE);

	for (; l->first < l->result.n; l->first++)
	{
		AccessPath *path = &l->result.paths[l->first];

		path->subject = subject == SUBJECT_STORED_USER && path->is_from_source ?
							SUBJECT_MODULE_USER :
							subject;
		path->user = user;
		path->covers_all = covers_all;
	}
}

/* Has the current subject this access to all keys, if the query names it? */
static bool
subject_covers(const Lister *l, uint32_t access)
{
	RangeSet keys = {.mcx = l->mcx};

	if ((l->query.access & access) == 0)
		return true;
	for (uint32_t i = l->first; i < l->result.n; i++)
	{
		const AccessPath *path = &l->result.paths[i];

		if ((path->access & access) != 0 && path->via != VIA_COMPACTION)
			rangeset_add(&keys, &path->keys);
	}
	rangeset_normalize(&keys);
	return rangeset_covers(&keys, &l->query.keys);
}
