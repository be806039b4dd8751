/*
 * permscope.c
 *    The scope of APPLY PERMISSIONS: the names and keys that a file may change.
 *
 * The caller states the scope, so a file cannot widen it.  The check looks at
 * the resulting changes and not at the statements, because MANAGE also removes
 * what no statement names.  The invariant is:
 *
 *  A stored user's access changes only if the user's name is in the scope, and
 *  only on keys in the scope or by gaining or losing a shared role.  No shared
 *  role changes, and nobody gains or loses a predefined role.
 *
 * A user's access changes either with a membership or with a role's definition.
 * So each user and role that is involved must lie in the scope as a whole, both
 * before and after the change, and a changed role must have no other members.
 * The only exception is a membership in a role that the scope names as shared.
 */
#include "server.h"

/* this layer and below */
#include "permplan.h"

/* how a change concerns a user */
typedef enum UserEffect
{
	EFFECT_CREATED,
	EFFECT_GAINS,
	EFFECT_LOSES,
	EFFECT_EXPIRES, /* at another time */
	EFFECT_HOLDS	/* a role that changes */
} UserEffect;

typedef struct ScopeCheck
{
	const PermScope *scope;
	RangeSet keys; /* those of the scope's key prefixes */
	const PermModel *before;
	const PermModel *after;
	ConsoleError *error;
	MemContext *scratch; /* reset for each role */
} ScopeCheck;

static bool check_definition(const ScopeCheck *c, Bytes role);
static bool check_memberships(const ScopeCheck *c, const UserDef *user,
							  const UserDef *other, UserEffect effect);
static bool check_user(const ScopeCheck *c, Bytes user, UserEffect effect,
					   Bytes role);
static bool check_role(const ScopeCheck *c, Bytes role);
static bool check_keys(const ScopeCheck *c, const RoleDef *role);
static bool has_name(const PermScope *scope, Bytes name);
static bool is_shared(const PermScope *scope, Bytes role);

/* Fail at the first change that lies outside the scope. */
bool
permscope_check(const PermScope *scope, const PermModel *before,
				const PermModel *after, ConsoleError *error)
{
	const PermBatch changes = permmodel_changes(before, after);
	ScopeCheck c = {scope,	{.mcx = after->mcx},
					before, after,
					error,	mcx_create(after->mcx, "scope")};
	bool is_inside = true;

	for (uint32_t i = 0; i < scope->n; i++)
	{
		const KeyRange keys =
			keyrange_prefix_alloc(after->mcx, scope->items[i].text);

		if (scope->items[i].kind == SCOPE_KEY_PREFIX)
			rangeset_add(&c.keys, &keys);
	}
	rangeset_normalize(&c.keys);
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
					check_user(&c, new->name, EFFECT_CREATED, BYTES_EMPTY);
	}
	mcx_destroy(c.scratch);
	return is_inside;
}

/* Check a role that is created, changed or dropped, and its present members. */
static bool
check_definition(const ScopeCheck *c, Bytes role)
{
	if (is_shared(c->scope, role))
		return console_fail(
			c->error, "42501",
			"the change affects the shared role \"%s\", whose definition is outside the scope",
			reportrows_name(c->scratch, role));
	if (!check_role(c, role))
		return false;
	for (uint32_t i = 0; i < c->before->nusers; i++)
	{
		const UserDef *user = &c->before->users[i];

		if (userdef_membership(user, role) != NULL &&
			!check_user(c, user->name, EFFECT_HOLDS, role))
			return false;
	}
	return true;
}

/* Check the memberships of `user` that `other` lacks.  Either may be NULL. */
static bool
check_memberships(const ScopeCheck *c, const UserDef *user,
				  const UserDef *other, UserEffect effect)
{
	for (uint32_t i = 0; user != NULL && i < user->nroles; i++)
	{
		const Membership *held = &user->roles[i];
		const Membership *same = userdef_membership(other, held->role);

		if ((same == NULL || same->until_s != held->until_s) &&
			!((is_shared(c->scope, held->role) || check_role(c, held->role)) &&
			  check_user(c, user->name, same == NULL ? effect : EFFECT_EXPIRES,
						 held->role)))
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
		[EFFECT_HOLDS] = "The user holds the changed role",
	};
	ConsoleError *error = c->error;

	if (has_name(c->scope, user) && !bytes_equal_cstr(user, AUTH_ROOT_USER))
		return true;
	(void) console_fail(
		error, "42501",
		"the change affects the user \"%s\", who is outside the scope",
		reportrows_name(c->scratch, user));
	if (effect != EFFECT_CREATED)
		snprintf(error->detail, sizeof(error->detail), "%s \"%.200s\".",
				 details[effect], reportrows_name(c->scratch, role));
	if (effect == EFFECT_LOSES)
		strcpy(
			error->hint,
			"To keep a role that an administrator has granted, add the same GRANT to the file.");
	return false;
}

/* Check the name of a role, and its keys before and after the change. */
static bool
check_role(const ScopeCheck *c, Bytes role)
{
	const char *name;

	mcx_reset(c->scratch);
	name = reportrows_name(c->scratch, role);
	if (auth_role_is_predefined(role))
		return console_fail(
			c->error, "42501",
			"the change affects the predefined role \"%s\", which is outside every scope",
			name);
	if (has_name(c->scope, role))
		return check_keys(c, permmodel_role(c->before, role)) &&
			   check_keys(c, permmodel_role(c->after, role));
	(void) console_fail(
		c->error, "42501",
		"the change affects the role \"%s\", which is outside the scope", name);
	strcpy(
		c->error->hint,
		"A role that belongs to no team can be named with --shared-role.  The scope's name prefixes are literal.  In a pattern after MANAGE, however, _ matches any character, and \\_ matches an underscore.");
	return false;
}

/* Check all permissions of a role, which may be NULL. */
static bool
check_keys(const ScopeCheck *c, const RoleDef *role)
{
	MemContext *mcx = c->scratch;

	for (uint32_t i = 0; role != NULL && i < role->nperms; i++)
	{
		const KeyRange keys = role->perms[i].range;

		if (!rangeset_covers(&c->keys, &keys))
			return console_fail(
				c->error, "42501",
				"the change affects the role \"%s\", whose permission on %s is outside the scope",
				reportrows_name(mcx, role->name), reportrows_keys(mcx, &keys));
	}
	return true;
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

/*
 * May the file grant and revoke this role without owning it?  A predefined role
 * is never shared, because most of them reach the data of all teams.
 */
static bool
is_shared(const PermScope *scope, Bytes role)
{
	for (uint32_t i = 0; i < scope->n; i++)
	{
		if (scope->items[i].kind == SCOPE_SHARED_ROLE &&
			bytes_equal(role, scope->items[i].text))
			return !auth_role_is_predefined(role);
	}
	return false;
}
