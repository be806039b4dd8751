/*
 * permscope.c
 *    The scope of APPLY PERMISSIONS: the names and keys that a file may change.
 *
 * The caller states the scope, so a file cannot widen it.  permfile.c asks what
 * the scope contains, so that MANAGE leaves the rest alone.  But the guarantee
 * comes from the check here, which looks at the resulting changes and not at
 * the statements.  The invariant is:
 *
 *  A role changes only if its name is in the scope, and only on keys in the
 *  scope.  A user gains or loses a role only if the user's name is in the
 *  scope, and the role is shared or has its name in the scope.  Nobody gains a
 *  role with a permission outside the scope, unless it is shared.  No shared
 *  role changes, and nobody gains or loses a predefined role.
 *
 * A user outside the scope who holds one of its roles therefore follows the
 * changes of that role, and loses it if it is dropped.
 */
#include "server.h"

/* this layer and below */
#include "permplan.h"

struct ScopeSet
{
	const PermScope *scope;
	RangeSet keys; /* those of the scope's key prefixes */
};

/* how a change concerns a user */
typedef enum UserEffect
{
	EFFECT_CREATED,
	EFFECT_GAINS,
	EFFECT_LOSES,
	EFFECT_EXPIRES /* at another time */
} UserEffect;

typedef struct ScopeCheck
{
	const ScopeSet *set;
	const PermModel *before;
	const PermModel *after;
	ConsoleError *error;
	MemContext *mcx; /* for the message */
} ScopeCheck;

static bool check_definition(const ScopeCheck *c, Bytes role);
static bool check_memberships(const ScopeCheck *c, const UserDef *user,
							  const UserDef *other, UserEffect effect);
static bool check_user(const ScopeCheck *c, Bytes user, UserEffect effect,
					   Bytes role);
static bool check_grantable(const ScopeCheck *c, Bytes role, bool is_revoked);
static bool check_role_name(const ScopeCheck *c, Bytes role);
static bool check_keys(const ScopeCheck *c, const RoleDef *role,
					   const RoleDef *other);
static const KeyRange *find_outside(const ScopeSet *set, const RoleDef *role,
									const RoleDef *other);
static bool has_name(const PermScope *scope, Bytes name);

/* Merge the key prefixes, because a range may span several of them. */
const ScopeSet *
permscope_prepare(const PermScope *scope, MemContext *mcx)
{
	ScopeSet *set;

	if (scope == NULL)
		return NULL;
	set = mcx_alloc(mcx, sizeof(*set));
	*set = (ScopeSet) {scope, {.mcx = mcx}};
	for (uint32_t i = 0; i < scope->n; i++)
	{
		const KeyRange keys = keyrange_prefix_alloc(mcx, scope->items[i].text);

		if (scope->items[i].kind == SCOPE_KEY_PREFIX)
			rangeset_add(&set->keys, &keys);
	}
	rangeset_normalize(&set->keys);
	return set;
}

/* No prefix includes the user root. */
bool
permscope_has_user(const ScopeSet *set, Bytes user)
{
	return set == NULL || (has_name(set->scope, user) &&
						   !bytes_equal_cstr(user, AUTH_ROOT_USER));
}

/* A range that is only partly in the scope is outside it. */
bool
permscope_has_keys(const ScopeSet *set, const KeyRange *keys)
{
	return set == NULL || rangeset_covers(&set->keys, keys);
}

/* No prefix includes a predefined or a shared role. */
bool
permscope_has_role_name(const ScopeSet *set, Bytes role)
{
	return set == NULL ||
		   (has_name(set->scope, role) && !auth_role_is_predefined(role) &&
			!permscope_shares_role(set, role));
}

/* A permission of an unknown type grants nothing, so it is ignored. */
bool
permscope_has_permissions(const ScopeSet *set, const RoleDef *role)
{
	return set == NULL || find_outside(set, role, NULL) == NULL;
}

/*
 * May the file grant and revoke this role without owning it?  A predefined role
 * is never shared, because most of them reach the data of all teams.
 */
bool
permscope_shares_role(const ScopeSet *set, Bytes role)
{
	for (uint32_t i = 0; set != NULL && i < set->scope->n; i++)
	{
		if (set->scope->items[i].kind == SCOPE_SHARED_ROLE &&
			bytes_equal(role, set->scope->items[i].text))
			return !auth_role_is_predefined(role);
	}
	return false;
}

/* Fail at the first change that lies outside the scope. */
bool
permscope_check(const ScopeSet *set, const PermModel *before,
				const PermModel *after, ConsoleError *error)
{
	const ScopeCheck c = {set, before, after, error, after->mcx};
	PermBatch changes;
	bool is_inside = true;

	if (set == NULL)
		return true;
	changes = permmodel_changes(before, after);
	for (uint32_t i = 0; is_inside && i < changes.ndropped; i++)
		is_inside = check_definition(&c, changes.dropped_roles[i]);
	for (uint32_t i = 0; is_inside && i < changes.nroles; i++)
		is_inside = check_definition(&c, changes.roles[i].name);
	for (uint32_t i = 0; is_inside && i < changes.nusers; i++)
	{
		const UserDef *new = &changes.users[i];
		const UserDef *old = permmodel_user(before, new->name);

		is_inside = check_memberships(&c, new, old, EFFECT_GAINS) &&
					check_memberships(&c, old, new, EFFECT_LOSES) &&
					(old != NULL ||
					 check_user(&c, new->name, EFFECT_CREATED, BYTES_EMPTY));
	}
	return is_inside;
}

/* Check a role that is created, changed or dropped. */
static bool
check_definition(const ScopeCheck *c, Bytes role)
{
	const RoleDef *old = permmodel_role(c->before, role);
	const RoleDef *new = permmodel_role(c->after, role);

	if (permscope_shares_role(c->set, role))
		return console_fail(
			c->error, "42501",
			"the change affects the shared role \"%s\", whose definition is outside the scope",
			reportrows_name(c->mcx, role));
	return check_role_name(c, role) && check_keys(c, old, new) &&
		   check_keys(c, new, old);
}

/*
 * Check the memberships of `user` that `other` lacks.  Either may be NULL.
 * Those of a dropped role end with it, and check_definition() has seen it.
 */
static bool
check_memberships(const ScopeCheck *c, const UserDef *user,
				  const UserDef *other, UserEffect effect)
{
	for (uint32_t i = 0; user != NULL && i < user->nroles; i++)
	{
		const Membership *held = &user->roles[i];
		const Membership *same = userdef_membership(other, held->role);

		if (same != NULL && same->until_s == held->until_s)
			continue;
		if (same == NULL && effect == EFFECT_LOSES &&
			permmodel_role(c->before, held->role) != NULL &&
			permmodel_role(c->after, held->role) == NULL)
			continue;
		if (!check_grantable(c, held->role,
							 same == NULL && effect == EFFECT_LOSES) ||
			!check_user(c, user->name, same == NULL ? effect : EFFECT_EXPIRES,
						held->role))
			return false;
	}
	return true;
}

/* Check the name of a user.  effect and role are only for the message. */
static bool
check_user(const ScopeCheck *c, Bytes user, UserEffect effect, Bytes role)
{
	static const char *const details[] = {
		[EFFECT_GAINS] = "The user would get the role",
		[EFFECT_LOSES] = "The user would lose the role",
		[EFFECT_EXPIRES] =
			"The user would get another expiration time for the role",
	};
	ConsoleError *error = c->error;

	if (permscope_has_user(c->set, user))
		return true;
	(void) console_fail(
		error, "42501",
		"the change affects the user \"%s\", who is outside the scope",
		reportrows_name(c->mcx, user));
	if (effect != EFFECT_CREATED)
		snprintf(error->detail, sizeof(error->detail), "%s \"%.200s\".",
				 details[effect], reportrows_name(c->mcx, role));
	return false;
}

/*
 * Check a role that a user gains or loses.  The permissions outside the scope
 * are the same before and after, because check_definition() has passed.
 */
static bool
check_grantable(const ScopeCheck *c, Bytes role, bool is_revoked)
{
	if (permscope_shares_role(c->set, role))
		return true;
	if (!check_role_name(c, role))
		return false;
	if (is_revoked || check_keys(c, permmodel_role(c->after, role), NULL))
		return true;
	strcpy(
		c->error->hint,
		"The file can revoke such a role, but cannot grant it.  An administrator can move that permission to a separate role.");
	return false;
}

/* Check the name of a role that is not shared. */
static bool
check_role_name(const ScopeCheck *c, Bytes role)
{
	if (permscope_has_role_name(c->set, role))
		return true;
	if (auth_role_is_predefined(role))
		return console_fail(
			c->error, "42501",
			"the change affects the predefined role \"%s\", which is outside every scope",
			reportrows_name(c->mcx, role));
	(void) console_fail(
		c->error, "42501",
		"the change affects the role \"%s\", which is outside the scope",
		reportrows_name(c->mcx, role));
	strcpy(
		c->error->hint,
		"A role that belongs to no team can be named with --shared-role.  The scope's name prefixes are literal.");
	return false;
}

/* Fail if find_outside() finds a permission. */
static bool
check_keys(const ScopeCheck *c, const RoleDef *role, const RoleDef *other)
{
	const KeyRange *keys = find_outside(c->set, role, other);

	return keys == NULL ||
		   console_fail(
			   c->error, "42501",
			   "the change affects the role \"%s\", whose permission on %s is outside the scope",
			   reportrows_name(c->mcx, role->name),
			   reportrows_keys(c->mcx, keys));
}

/*
 * The keys of a permission outside the scope that `role` has, and that `other`
 * does not have with the same access; NULL if there is none.  Either role may
 * be NULL.
 */
static const KeyRange *
find_outside(const ScopeSet *set, const RoleDef *role, const RoleDef *other)
{
	for (uint32_t i = 0; role != NULL && i < role->nperms; i++)
	{
		const KeyRange *keys = &role->perms[i].range;

		if (!permscope_has_keys(set, keys) &&
			roledef_access(role, keys) != roledef_access(other, keys))
			return keys;
	}
	return NULL;
}

/* Does the name begin with one of the scope's name prefixes? */
static bool
has_name(const PermScope *scope, Bytes name)
{
	for (uint32_t i = 0; i < scope->n; i++)
	{
		if (scope->items[i].kind == SCOPE_NAME_PREFIX &&
			bytes_begin_with(name, scope->items[i].text))
			return true;
	}
	return false;
}
