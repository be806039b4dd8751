/*
 * permmodel.c
 *    A copy of users and roles in a backend's memory, on which statements can
 *    be tried.
 *
 * Only apply can make a new version of the store.  So EXPLAIN and the plan of a
 * file change this copy, and compare it with an unchanged one.  The rules are
 * those of authstore/authstore.c, as admin.c uses it.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"

/* this layer and below */
#include "permmodel.h"

/*
 * Find an item in a sorted array: `at` is its position, or where it belongs.
 * compare() gets the wanted key, and an item.
 */
typedef struct Position
{
	uint32_t at;
	bool is_found;
} Position;

#define FIND(key, items, n, compare) \
	find(key, items, n, sizeof(*(items)), compare)

/* Make room at a position of an array, and return a pointer to it. */
#define INSERT(mcx, items, n, cap, at) \
	(array_reserve(mcx, items, cap, (n) + 1), \
	 memmove(&(items)[(at) + 1], &(items)[at], \
			 ((n)++ - (at)) * sizeof(*(items))), \
	 &(items)[at])

#define REMOVE(items, n, at) \
	memmove(&(items)[at], &(items)[(at) + 1], (--(n) - (at)) * sizeof(*(items)))

typedef struct Runner
{
	PermModel *model;
	const Statement *s;
	int64_t now_s;
	ConsoleError *error;
} Runner;

static bool run_for(const Runner *r, Bytes name);
static bool create_role(const Runner *r, Bytes name);
static bool create_user(const Runner *r, Bytes name);
static bool drop_role(const Runner *r, Bytes name);
static bool drop_user(const Runner *r, Bytes name);
static bool grant_roles(const Runner *r, Bytes name);
static bool revoke_roles(const Runner *r, Bytes name);
static bool change_keys(const Runner *r, Bytes name);
static bool limit_role(const Runner *r, Bytes name);
static bool remove_membership(UserDef *user, Bytes role);
static bool is_root(Bytes name);
static bool fail_missing(const Runner *r, const char *what, Bytes name);
static bool fail_root(const Runner *r);
static Position find(const void *key, const void *items, uint32_t n,
					 size_t size,
					 int (*compare)(const void *key, const void *item));
static int compare_keys(const void *key, const void *item);

static_assert(offsetof(RoleDef, name) == 0 && offsetof(UserDef, name) == 0 &&
				  offsetof(Membership, role) == 0 &&
				  offsetof(RoleLimit, prefix) == 0,
			  "bytes_compare_pointed() reads the first member");

PermModel
permmodel_load(const StoreVersion *v, MemContext *mcx)
{
	PermModel model = {.mcx = mcx, .protects_root = store_authenticates(v)};

	array_reserve(mcx, model.roles, model.roles_cap, v->roles.nitems);
	array_reserve(mcx, model.users, model.users_cap, v->users.nitems);
	COWTREE_FOREACH (item, &v->roles)
		model.roles[model.nroles++] =
			role_def(container_of(item, RoleEntry, item), mcx);
	COWTREE_FOREACH (item, &v->users)
		model.users[model.nusers++] =
			user_def(container_of(item, UserEntry, item), mcx);
	return model;
}

RoleDef *
permmodel_role(const PermModel *model, Bytes name)
{
	const Position p =
		FIND(&name, model->roles, model->nroles, bytes_compare_pointed);

	return p.is_found ? &model->roles[p.at] : NULL;
}

UserDef *
permmodel_user(const PermModel *model, Bytes name)
{
	const Position p =
		FIND(&name, model->users, model->nusers, bytes_compare_pointed);

	return p.is_found ? &model->users[p.at] : NULL;
}

const Membership *
permmodel_membership(const UserDef *user, Bytes role)
{
	Position p;

	if (user == NULL)
		return NULL;
	p = FIND(&role, user->roles, user->nroles, bytes_compare_pointed);
	return p.is_found ? &user->roles[p.at] : NULL;
}

uint32_t
permmodel_access(const RoleDef *role, const KeyRange *keys)
{
	Position p;

	if (role == NULL)
		return 0;
	p = FIND(keys, role->perms, role->nperms, compare_keys);
	return p.is_found ? access_of_perm_type(role->perms[p.at].perm_type) : 0;
}

int64_t
permmodel_limit(const RoleDef *role, Bytes prefix)
{
	Position p;

	if (role == NULL)
		return -1;
	p = FIND(&prefix, role->limits, role->nlimits, bytes_compare_pointed);
	return p.is_found ? role->limits[p.at].max_bytes : -1;
}

/* A permission of an unknown type grants nothing, so it makes no difference. */
bool
permmodel_roles_are_equal(const RoleDef *a, const RoleDef *b)
{
	if (a == NULL || b == NULL || a->nlimits != b->nlimits)
		return a == b;
	for (uint32_t i = 0; i < a->nperms + b->nperms; i++)
	{
		const KeyRange *keys =
			i < a->nperms ? &a->perms[i].range : &b->perms[i - a->nperms].range;

		if (permmodel_access(a, keys) != permmodel_access(b, keys))
			return false;
	}
	for (uint32_t i = 0; i < a->nlimits; i++)
	{
		if (a->limits[i].max_bytes != permmodel_limit(b, a->limits[i].prefix))
			return false;
	}
	return true;
}

bool
permmodel_users_are_equal(const UserDef *a, const UserDef *b)
{
	if (a == NULL || b == NULL || a->nroles != b->nroles)
		return a == b;
	for (uint32_t i = 0; i < a->nroles; i++)
	{
		if (!bytes_equal(a->roles[i].role, b->roles[i].role) ||
			a->roles[i].until_s != b->roles[i].until_s)
			return false;
	}
	return true;
}

void
permmodel_add_permitted(const PermModel *model, Bytes role, uint32_t access,
						RangeSet *set)
{
	const RoleDef *def = permmodel_role(model, role);

	if (is_root(role))
		rangeset_add(set, &KEYRANGE_ALL);
	for (uint32_t i = 0; def != NULL && i < def->nperms; i++)
	{
		if ((access_of_perm_type(def->perms[i].perm_type) & access) != 0)
			rangeset_add(set, &def->perms[i].range);
	}
}

bool
permmodel_run(PermModel *model, const Statement *s, int64_t now_s,
			  ConsoleError *error)
{
	const Runner r = {model, s, now_s, error};

	for (uint32_t i = 0; i < s->nnames; i++)
	{
		if (strlen(s->names[i]) > AUTH_MAX_NAME_BYTES)
			return console_fail(error, "42622",
								"the name is longer than %d bytes",
								AUTH_MAX_NAME_BYTES);
		if (!run_for(&r, bytes_from_cstr(s->names[i])))
			return false;
	}
	return true;
}

/* Carry the statement out for one of its users or roles. */
static bool
run_for(const Runner *r, Bytes name)
{
	switch (r->s->kind)
	{
		case STATEMENT_CREATE_ROLE:
			return create_role(r, name);
		case STATEMENT_CREATE_USER:
			return create_user(r, name);
		case STATEMENT_DROP_ROLE:
			return drop_role(r, name);
		case STATEMENT_DROP_USER:
			return drop_user(r, name);
		case STATEMENT_GRANT_ROLE:
			return grant_roles(r, name);
		case STATEMENT_REVOKE_ROLE:
			return revoke_roles(r, name);
		case STATEMENT_GRANT_KEYS:
		case STATEMENT_REVOKE_KEYS:
			return change_keys(r, name);
		default:
			Assert(r->s->kind == STATEMENT_LIMIT_ROLE);
			return limit_role(r, name);
	}
}

/* Only files create, and there CREATE means that the role is to exist. */
static bool
create_role(const Runner *r, Bytes name)
{
	PermModel *m = r->model;
	const Position p = FIND(&name, m->roles, m->nroles, bytes_compare_pointed);

	if (!p.is_found)
		*INSERT(m->mcx, m->roles, m->nroles, m->roles_cap, p.at) =
			(RoleDef) {.name = name};
	return true;
}

/* The same.  The caller grants the roles of IN ROLE, when all roles exist. */
static bool
create_user(const Runner *r, Bytes name)
{
	PermModel *m = r->model;
	const Position p = FIND(&name, m->users, m->nusers, bytes_compare_pointed);

	if (!p.is_found)
		*INSERT(m->mcx, m->users, m->nusers, m->users_cap, p.at) =
			(UserDef) {.name = name};
	return true;
}

static bool
drop_role(const Runner *r, Bytes name)
{
	PermModel *m = r->model;
	const Position p = FIND(&name, m->roles, m->nroles, bytes_compare_pointed);

	if (m->protects_root && is_root(name))
		return fail_root(r);
	if (!p.is_found)
		return r->s->if_exists || fail_missing(r, "role", name);
	REMOVE(m->roles, m->nroles, p.at);
	for (uint32_t i = 0; i < m->nusers; i++)
		(void) remove_membership(&m->users[i], name);
	return true;
}

static bool
drop_user(const Runner *r, Bytes name)
{
	PermModel *m = r->model;
	const Position p = FIND(&name, m->users, m->nusers, bytes_compare_pointed);

	if (m->protects_root && is_root(name))
		return fail_root(r);
	if (!p.is_found)
		return r->s->if_exists || fail_missing(r, "user", name);
	REMOVE(m->users, m->nusers, p.at);
	return true;
}

static bool
grant_roles(const Runner *r, Bytes name)
{
	UserDef *user = permmodel_user(r->model, name);
	int64_t until_s;

	if (user == NULL)
		return fail_missing(r, "user", name);
	if (!sql_read_until(r->s, r->now_s, &until_s, r->error))
		return false;
	for (uint32_t i = 0; i < r->s->nroles; i++)
	{
		const Bytes role = bytes_from_cstr(r->s->roles[i]);
		const Position p =
			FIND(&role, user->roles, user->nroles, bytes_compare_pointed);

		if (!auth_role_is_predefined(role) &&
			permmodel_role(r->model, role) == NULL)
			return fail_missing(r, "role", role);
		if (until_s != 0 && is_root(name) && is_root(role))
			return fail_root(r);
		if (until_s != 0 && until_s <= r->now_s)
			continue;
		if (!p.is_found)
			*INSERT(r->model->mcx, user->roles, user->nroles, user->roles_cap,
					p.at) = (Membership) {role, until_s};
		else if (r->s->until != NULL)
			user->roles[p.at].until_s = until_s;
	}
	return true;
}

static bool
revoke_roles(const Runner *r, Bytes name)
{
	UserDef *user = permmodel_user(r->model, name);

	if (user == NULL)
		return fail_missing(r, "user", name);
	for (uint32_t i = 0; i < r->s->nroles; i++)
	{
		const Bytes role = bytes_from_cstr(r->s->roles[i]);

		if (r->model->protects_root && is_root(name) && is_root(role))
			return fail_root(r);
		if (!remove_membership(user, role))
			return console_fail(
				r->error, "0LP01",
				"the user \"%.*s\" does not have the role \"%s\"",
				(int) name.len, name.data, r->s->roles[i]);
	}
	return true;
}

static bool
change_keys(const Runner *r, Bytes name)
{
	const Statement *s = r->s;
	RoleDef *role = permmodel_role(r->model, name);
	uint32_t access = permmodel_access(role, &s->keys);
	Position p;

	if (role == NULL)
		return fail_missing(r, "role", name);
	if (s->kind == STATEMENT_REVOKE_KEYS && (access & s->access) == 0)
		return console_fail(
			r->error, "0LP01",
			"the role \"%.*s\" has no such grant on exactly these keys",
			(int) name.len, name.data);
	access = s->kind == STATEMENT_GRANT_KEYS ? access | s->access :
											   access & ~s->access;
	p = FIND(&s->keys, role->perms, role->nperms, compare_keys);
	if (p.is_found)
		REMOVE(role->perms, role->nperms, p.at);
	if (access != 0)
		*INSERT(r->model->mcx, role->perms, role->nperms, role->perms_cap,
				p.at) = (RolePerm) {perm_type_of_access(access), s->keys};
	return true;
}

static bool
limit_role(const Runner *r, Bytes name)
{
	RoleDef *role = permmodel_role(r->model, name);
	Position p;

	if (is_root(name))
		return console_fail(r->error, "22023",
							"the role root cannot have a limit");
	if (role == NULL)
		return fail_missing(r, "role", name);
	p = FIND(&r->s->value, role->limits, role->nlimits, bytes_compare_pointed);
	if (p.is_found)
		REMOVE(role->limits, role->nlimits, p.at);
	if (r->s->number >= 0)
		*INSERT(r->model->mcx, role->limits, role->nlimits, role->limits_cap,
				p.at) = (RoleLimit) {r->s->value, r->s->number};
	return true;
}

/* Returns false if the user does not have the role. */
static bool
remove_membership(UserDef *user, Bytes role)
{
	const Position p =
		FIND(&role, user->roles, user->nroles, bytes_compare_pointed);

	if (p.is_found)
		REMOVE(user->roles, user->nroles, p.at);
	return p.is_found;
}

/* The user and the role have the same name. */
static bool
is_root(Bytes name)
{
	return bytes_equal_cstr(name, AUTH_ROOT_ROLE);
}

static bool
fail_missing(const Runner *r, const char *what, Bytes name)
{
	return console_fail(r->error, "42704", "%s \"%.*s\" does not exist", what,
						(int) name.len, name.data);
}

static bool
fail_root(const Runner *r)
{
	return console_fail(r->error, "0LP01",
						"the user root must keep the role root");
}

static Position
find(const void *key, const void *items, uint32_t n, size_t size,
	 int (*compare)(const void *key, const void *item))
{
	uint32_t low = 0;

	for (uint32_t high = n; low < high;)
	{
		const uint32_t middle = low + (high - low) / 2;
		const int order = compare(key, (const uint8_t *) items + middle * size);

		if (order == 0)
			return (Position) {middle, true};
		if (order > 0)
			low = middle + 1;
		else
			high = middle;
	}
	return (Position) {low, false};
}

static int
compare_keys(const void *key, const void *item)
{
	return keyrange_compare(key, &((const RolePerm *) item)->range);
}
