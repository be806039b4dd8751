/*
 * permmodel.c
 *    The model of users, roles and permissions, on which statements are run.
 *
 * The model is a copy in private memory, so a statement that fails halfway has
 * changed nothing.  The rules of statements exist only here:
 *
 *  EXPLAIN   runs a statement, and reports the difference (impact.c)
 *  a file    runs many, and proposes the difference with a digest of the state
 *  apply     runs a statement, and stores the difference
 *
 * Because apply uses them, the rules are part of the state machine.  They agree
 * with those of etcd's calls (authstore/authstore.c), except that a grant on
 * keys adds to the access that the role has, and a revocation subtracts from
 * it.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"

/* this layer and below */
#include "authstore/usage.h"
#include "authz/permmodel.h"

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

/* Replace an array by a copy in mcx. */
#define DUPLICATE(mcx, items, n, cap) \
	((cap) = (n), \
	 (items) = \
		 (n) == 0 ? NULL : mcx_memdup(mcx, items, (n) * sizeof(*(items))))

static ErrCode run_part(PermModel *m, const PermPart *part);
static ErrCode create_role(PermModel *m, const PermPart *part);
static ErrCode create_user(PermModel *m, const PermPart *part);
static ErrCode drop_role(PermModel *m, const PermPart *part);
static ErrCode drop_user(PermModel *m, const PermPart *part);
static ErrCode grant_role(PermModel *m, const PermPart *part);
static ErrCode revoke_role(PermModel *m, const PermPart *part);
static ErrCode change_keys(PermModel *m, const PermPart *part);
static bool add_role(PermModel *m, RoleDef role);
static bool add_user(PermModel *m, UserDef user);
static bool protects_root(const PermModel *m);
static bool remove_membership(UserDef *user, Bytes role);
static bool is_root(Bytes name);
static Position find(const void *key, const void *items, uint32_t n,
					 size_t size,
					 int (*compare)(const void *key, const void *item));

static_assert(offsetof(RoleDef, name) == 0 && offsetof(UserDef, name) == 0 &&
				  offsetof(Membership, role) == 0,
			  "bytes_compare_pointed() reads the first member");
static_assert(PERMSTATEMENT_MAX_BYTES <= AUTH_MAX_PERM_KEY_BYTES,
			  "the store can take the keys of any statement");

/*
 * Copy all stored users and roles of v into a model that can be changed freely.
 */
PermModel
permmodel_load(const StoreVersion *v, MemContext *mcx)
{
	PermModel model = {.mcx = mcx, .v = v};

	array_reserve(mcx, model.roles, model.roles_cap, v->roles.nitems);
	array_reserve(mcx, model.users, model.users_cap, v->users.nitems);
	COWTREE_FOREACH (item, &v->roles)
		model.roles[model.nroles++] =
			role_def(container_of(item, RoleEntry, item), mcx);
	COWTREE_FOREACH (item, &v->users)
	{
		const UserEntry *user = container_of(item, UserEntry, item);

		if (!user_is_placeholder(v, user))
			model.users[model.nusers++] = user_def(user, mcx);
	}
	return model;
}

/*
 * Load only the users and roles that a statement names, so that the cost does
 * not depend on how many others exist.
 */
PermModel
permmodel_load_named(const StoreVersion *v, const PermStatement *s,
					 MemContext *mcx)
{
	PermModel model = {.mcx = mcx, .v = v};
	Bytes name;

	for (Cursor names = cursor_make(s->users); cursor_get_bytes(&names, &name);)
	{
		const UserEntry *user = auth_user(v, name);

		if (user != NULL && !user_is_placeholder(v, user) &&
			permmodel_user(&model, name) == NULL)
			(void) add_user(&model, user_def(user, mcx));
	}
	for (Cursor names = cursor_make(s->roles); cursor_get_bytes(&names, &name);)
	{
		const RoleEntry *role = auth_role(v, name);

		if (role != NULL && permmodel_role(&model, name) == NULL)
			(void) add_role(&model, role_def(role, mcx));
	}
	return model;
}

/* Copy all arrays; names and keys never change, so they are shared. */
PermModel
permmodel_copy(const PermModel *model, MemContext *mcx)
{
	PermModel copy = *model;

	copy.mcx = mcx;
	DUPLICATE(mcx, copy.roles, copy.nroles, copy.roles_cap);
	DUPLICATE(mcx, copy.users, copy.nusers, copy.users_cap);
	for (uint32_t i = 0; i < copy.nroles; i++)
	{
		RoleDef *role = &copy.roles[i];

		DUPLICATE(mcx, role->perms, role->nperms, role->perms_cap);
	}
	for (uint32_t i = 0; i < copy.nusers; i++)
	{
		UserDef *user = &copy.users[i];

		DUPLICATE(mcx, user->roles, user->nroles, user->roles_cap);
	}
	return copy;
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

/*
 * Do two roles have the same permissions?  Their names are not
 * compared.  A permission of an unknown type grants nothing, so it is ignored.
 */
bool
permmodel_roles_are_equal(const RoleDef *a, const RoleDef *b)
{
	if (a == NULL || b == NULL)
		return a == b;
	for (uint32_t i = 0; i < a->nperms + b->nperms; i++)
	{
		const KeyRange *keys =
			i < a->nperms ? &a->perms[i].range : &b->perms[i - a->nperms].range;

		if (roledef_access(a, keys) != roledef_access(b, keys))
			return false;
	}
	return true;
}

/* Do two users have the same roles with the same expiry times? */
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

/*
 * Add the role's keys to the set, which the caller must then normalize.  The
 * role root has all keys, even if it is not stored.
 */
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

/*
 * Run the parts of a statement in order, up to the first error.  Each part sees
 * the effects of those before it.
 */
ErrCode
permmodel_run(PermModel *model, const PermStatement *s, PermPart *failed)
{
	for (PermPart part = permstatement_parts(s); permstatement_next(&part);)
	{
		const ErrCode error = run_part(model, &part);

		if (error != ERR_NONE)
		{
			*failed = part;
			return error;
		}
	}
	return ERR_NONE;
}

/*
 * Compute the difference between two models.  The arrays of the result are
 * sorted, because those of the models are.
 */
PermBatch
permmodel_changes(const PermModel *before, const PermModel *after)
{
	PermBatch changes = {
		.roles = mcx_alloc(after->mcx, (after->nroles + 1) * sizeof(RoleDef)),
		.users = mcx_alloc(after->mcx, (after->nusers + 1) * sizeof(UserDef)),
		.dropped_roles =
			mcx_alloc(after->mcx, (before->nroles + 1) * sizeof(Bytes)),
	};

	for (uint32_t i = 0; i < after->nroles; i++)
	{
		if (!permmodel_roles_are_equal(
				&after->roles[i], permmodel_role(before, after->roles[i].name)))
			changes.roles[changes.nroles++] = after->roles[i];
	}
	for (uint32_t i = 0; i < after->nusers; i++)
	{
		if (!permmodel_users_are_equal(
				&after->users[i], permmodel_user(before, after->users[i].name)))
			changes.users[changes.nusers++] = after->users[i];
	}
	for (uint32_t i = 0; i < before->nroles; i++)
	{
		if (permmodel_role(after, before->roles[i].name) == NULL)
			changes.dropped_roles[changes.ndropped++] = before->roles[i].name;
	}
	return changes;
}

/*
 * Run a statement on one of two models, and store the difference if it
 * succeeds.  Credentials are not in the model, so etcd's operations add and
 * delete users.  The entries that the changes borrow from last until the draft
 * is published.
 */
ErrCode
permmodel_apply(StoreVersion *draft, const PermStatement *s,
				const AuthSink *sink, MemContext *mcx)
{
	const PermModel before = permmodel_load_named(draft, s, mcx);
	PermModel after = permmodel_load_named(draft, s, mcx);
	PermPart failed;
	ErrCode error = permmodel_run(&after, s, &failed);
	PermBatch changes;

	Assert(permstatement_is_valid(s));
	if (error != ERR_NONE)
		return error;
	changes = permmodel_changes(&before, &after);
	for (PermPart part = permstatement_parts(s); permstatement_next(&part);)
	{
		if (part.kind == PERMSTATEMENT_CREATE_USER ||
			part.kind == PERMSTATEMENT_DROP_USER)
		{
			const LogOp op = permstatement_part_op(&part);

			error = auth_apply(draft, &op, sink);
			Assert(error == ERR_NONE || s->if_exists || part.is_external);
		}
	}
	/* without roles, the statement has done all that it says */
	if (s->roles.len > 0 && !permbatch_is_empty(&changes))
		auth_apply_changes(draft, &changes, sink);
	return ERR_NONE;
}

/* ---- the rules ---- */

/* Carry out one part of a statement. */
static ErrCode
run_part(PermModel *m, const PermPart *part)
{
	const UserEntry *user = m->v != NULL ? auth_user(m->v, part->user) : NULL;

	if (user_is_placeholder(m->v, user) ||
		(user != NULL && part->kind == PERMSTATEMENT_DROP_USER &&
		 usage_keeps_person_out(m->v, user, part->is_external)))
		return ERR_USER_IS_EXTERNAL;
	switch (part->kind)
	{
		case PERMSTATEMENT_CREATE_USER:
			return create_user(m, part);
		case PERMSTATEMENT_DROP_USER:
			return drop_user(m, part);
		case PERMSTATEMENT_CREATE_ROLE:
			return create_role(m, part);
		case PERMSTATEMENT_DROP_ROLE:
			return drop_role(m, part);
		case PERMSTATEMENT_GRANT_ROLE:
		case PERMSTATEMENT_GRANT_ROLE_UNTIL:
			return grant_role(m, part);
		case PERMSTATEMENT_REVOKE_ROLE:
			return revoke_role(m, part);
		case PERMSTATEMENT_GRANT_KEYS:
		case PERMSTATEMENT_REVOKE_KEYS:
			return change_keys(m, part);
	}
	Assert(false);
	return ERR_INTERNAL;
}

/* A new role has no permissions. */
static ErrCode
create_role(PermModel *m, const PermPart *part)
{
	if (part->role.len == 0)
		return ERR_ROLE_EMPTY;
	if (part->role.len > AUTH_MAX_NAME_BYTES)
		return ERR_NAME_TOO_LONG;
	if (!add_role(m, (RoleDef) {.name = part->role}) &&
		!part->statement->if_exists)
		return ERR_ROLE_ALREADY_EXIST;
	return ERR_NONE;
}

/* The model keeps no credentials, but checks that the store can take them. */
static ErrCode
create_user(PermModel *m, const PermPart *part)
{
	if (part->user.len == 0)
		return ERR_USER_EMPTY;
	if (part->user.len > AUTH_MAX_NAME_BYTES)
		return ERR_NAME_TOO_LONG;
	if (part->statement->phc.len > AUTH_MAX_PHC_BYTES)
		return ERR_BAD_HASHED_PASSWORD;
	if (!add_user(m, (UserDef) {.name = part->user}) &&
		!part->statement->if_exists && !part->is_external)
		return ERR_USER_ALREADY_EXIST;
	return ERR_NONE;
}

/* Also revokes the role from all users. */
static ErrCode
drop_role(PermModel *m, const PermPart *part)
{
	const Position p =
		FIND(&part->role, m->roles, m->nroles, bytes_compare_pointed);

	if (protects_root(m) && is_root(part->role))
		return ERR_INVALID_AUTH_MGMT;
	if (!p.is_found)
		return part->statement->if_exists ? ERR_NONE : ERR_ROLE_NOT_FOUND;
	REMOVE(m->roles, m->nroles, p.at);
	for (uint32_t i = 0; i < m->nusers; i++)
		(void) remove_membership(&m->users[i], part->role);
	return ERR_NONE;
}

/* The user root cannot be dropped while authentication is on. */
static ErrCode
drop_user(PermModel *m, const PermPart *part)
{
	const Position p =
		FIND(&part->user, m->users, m->nusers, bytes_compare_pointed);

	if (protects_root(m) && is_root(part->user))
		return ERR_INVALID_AUTH_MGMT;
	if (!p.is_found)
		return part->statement->if_exists ? ERR_NONE : ERR_USER_NOT_FOUND;
	REMOVE(m->users, m->nusers, p.at);
	return ERR_NONE;
}

/* If the user has the role already, only UNTIL changes its end. */
static ErrCode
grant_role(PermModel *m, const PermPart *part)
{
	const int64_t until_s = part->statement->until_s;
	UserDef *user = permmodel_user(m, part->user);
	Position p;

	if (user == NULL)
		return ERR_USER_NOT_FOUND;
	if (permmodel_role(m, part->role) == NULL &&
		!auth_role_is_predefined(part->role))
		return ERR_ROLE_NOT_FOUND;
	if (until_s != 0 && is_root(part->user) && is_root(part->role))
		return ERR_INVALID_AUTH_MGMT;
	if (until_s != 0 && until_s <= m->now_s)
		return ERR_NONE;
	p = FIND(&part->role, user->roles, user->nroles, bytes_compare_pointed);
	if (!p.is_found && user->nroles >= AUTH_MAX_USER_ROLES)
		return ERR_TOO_MANY_USER_ROLES;
	if (!p.is_found)
		*INSERT(m->mcx, user->roles, user->nroles, user->roles_cap, p.at) =
			(Membership) {part->role, until_s};
	else if (part->kind == PERMSTATEMENT_GRANT_ROLE_UNTIL)
		user->roles[p.at].until_s = until_s;
	return ERR_NONE;
}

/* The user root keeps the role root while authentication is on. */
static ErrCode
revoke_role(PermModel *m, const PermPart *part)
{
	UserDef *user = permmodel_user(m, part->user);

	if (protects_root(m) && is_root(part->user) && is_root(part->role))
		return ERR_INVALID_AUTH_MGMT;
	if (user == NULL)
		return ERR_USER_NOT_FOUND;
	return remove_membership(user, part->role) ? ERR_NONE :
												 ERR_ROLE_NOT_GRANTED;
}

/* Add to or subtract from the role's access to exactly the statement's keys. */
static ErrCode
change_keys(PermModel *m, const PermPart *part)
{
	const PermStatement *s = part->statement;
	const bool is_grant = part->kind == PERMSTATEMENT_GRANT_KEYS;
	RoleDef *role = permmodel_role(m, part->role);
	uint32_t access = roledef_access(role, &s->keys);
	Position p;

	if (!is_grant && (access & s->access) == 0)
		return ERR_PERMISSION_NOT_GRANTED;
	if (!auth_range_is_valid(&s->keys))
		return ERR_INVALID_AUTH_MGMT;
	if (role == NULL)
		return ERR_ROLE_NOT_FOUND;
	access = is_grant ? access | s->access : access & ~s->access;
	p = FIND(&s->keys, role->perms, role->nperms, roleperm_compare);
	if (p.is_found)
		REMOVE(role->perms, role->nperms, p.at);
	if (access != 0)
		*INSERT(m->mcx, role->perms, role->nperms, role->perms_cap, p.at) =
			(RolePerm) {perm_type_of_access(access), s->keys};
	return ERR_NONE;
}

/* ---- what the rules share ---- */

/* Returns false, and changes nothing, if the name is taken. */
static bool
add_role(PermModel *m, RoleDef role)
{
	const Position p =
		FIND(&role.name, m->roles, m->nroles, bytes_compare_pointed);

	if (!p.is_found)
		*INSERT(m->mcx, m->roles, m->nroles, m->roles_cap, p.at) = role;
	return !p.is_found;
}

/* The same for a user. */
static bool
add_user(PermModel *m, UserDef user)
{
	const Position p =
		FIND(&user.name, m->users, m->nusers, bytes_compare_pointed);

	if (!p.is_found)
		*INSERT(m->mcx, m->users, m->nusers, m->users_cap, p.at) = user;
	return !p.is_found;
}

/* Would the loss of root leave the cluster without an administrator? */
static bool
protects_root(const PermModel *m)
{
	return m->v != NULL && store_authenticates(m->v);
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
