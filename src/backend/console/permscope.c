/*
 * permscope.c
 *    The scope of APPLY PERMISSIONS: the names and keys that a file may change.
 *
 * The caller states the scope, so a file cannot widen it.  The check looks at
 * the resulting changes and not at the statements, because MANAGE also removes
 * what no statement names.  The invariant is:
 *
 *  A stored user's access changes only if the user's name is in the scope, and
 *  only on keys in the scope.  Nobody gains or loses a predefined role.
 *
 * A user's access changes either with a membership or with a role's definition.
 * So each user and role that is involved must lie in the scope as a whole, both
 * before and after the change, and a changed role must have no other members.
 */
#include "server.h"

/* this layer and below */
#include "permplan.h"

typedef struct ScopeCheck
{
	const PermScope *scope;
	RangeSet keys; /* those of scope->key_prefixes */
	const PermModel *before;
	const PermModel *after;
	ConsoleError *error;
} ScopeCheck;

static bool check_definition(const ScopeCheck *c, Bytes role);
static bool check_memberships(const ScopeCheck *c, const UserDef *user,
							  const UserDef *other);
static bool check_user(const ScopeCheck *c, Bytes user, Bytes role);
static bool check_role(const ScopeCheck *c, Bytes role);
static bool check_keys(const ScopeCheck *c, const RoleDef *role);
static bool has_name(const PermScope *scope, Bytes name);
static KeyRange keys_of_prefix(Bytes prefix, MemContext *mcx);

/* Fail at the first change that lies outside the scope. */
bool
permscope_check(const PermScope *scope, const PermModel *before,
				const PermModel *after, ConsoleError *error)
{
	const PermBatch changes = permmodel_changes(before, after);
	ScopeCheck c = {scope, {.mcx = after->mcx}, before, after, error};
	bool is_inside = true;

	for (uint32_t i = 0; i < scope->nkey_prefixes; i++)
	{
		const KeyRange keys =
			keys_of_prefix(scope->key_prefixes[i], after->mcx);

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

		is_inside = check_memberships(&c, new, old) &&
					check_memberships(&c, old, new) &&
					check_user(&c, new->name, BYTES_EMPTY);
	}
	return is_inside;
}

/* Check a role that is created, changed or dropped, and its present members. */
static bool
check_definition(const ScopeCheck *c, Bytes role)
{
	if (!check_role(c, role))
		return false;
	for (uint32_t i = 0; i < c->before->nusers; i++)
	{
		const UserDef *user = &c->before->users[i];

		if (userdef_membership(user, role) != NULL &&
			!check_user(c, user->name, role))
			return false;
	}
	return true;
}

/* Check the memberships of `user` that `other` lacks.  Either may be NULL. */
static bool
check_memberships(const ScopeCheck *c, const UserDef *user,
				  const UserDef *other)
{
	for (uint32_t i = 0; user != NULL && i < user->nroles; i++)
	{
		const Membership *held = &user->roles[i];
		const Membership *same = userdef_membership(other, held->role);

		if ((same == NULL || same->until_s != held->until_s) &&
			!(check_role(c, held->role) &&
			  check_user(c, user->name, held->role)))
			return false;
	}
	return true;
}

/* role: through which the user is affected; empty if the user is created. */
static bool
check_user(const ScopeCheck *c, Bytes user, Bytes role)
{
	MemContext *mcx = c->after->mcx;

	if (has_name(c->scope, user) && !bytes_equal_cstr(user, AUTH_ROOT_USER))
		return true;
	(void) console_fail(
		c->error, "42501",
		"the change affects the user \"%s\", who is outside the scope",
		reportrows_name(mcx, user));
	if (role.len > 0)
		snprintf(c->error->detail, sizeof(c->error->detail),
				 "The user has or would get the role \"%.200s\".",
				 reportrows_name(mcx, role));
	return false;
}

/* Check the name of a role, and its keys before and after the change. */
static bool
check_role(const ScopeCheck *c, Bytes role)
{
	const char *name = reportrows_name(c->after->mcx, role);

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
		"Check the patterns after MANAGE.  In a pattern, _ matches any character, and \\_ matches an underscore.");
	return false;
}

/* Check all permissions and limits of a role, which may be NULL. */
static bool
check_keys(const ScopeCheck *c, const RoleDef *role)
{
	MemContext *mcx = c->after->mcx;

	for (uint32_t i = 0; role != NULL && i < role->nperms + role->nlimits; i++)
	{
		const KeyRange keys =
			i < role->nperms ?
				role->perms[i].range :
				keys_of_prefix(role->limits[i - role->nperms].prefix, mcx);

		if (!rangeset_covers(&c->keys, &keys))
			return console_fail(
				c->error, "42501",
				"the change affects the role \"%s\", whose %s on %s is outside the scope",
				reportrows_name(mcx, role->name),
				i < role->nperms ? "permission" : "limit",
				reportrows_keys(mcx, &keys));
	}
	return true;
}

/* Does the name begin with one of the scope's name prefixes? */
static bool
has_name(const PermScope *scope, Bytes name)
{
	for (uint32_t i = 0; i < scope->nname_prefixes; i++)
	{
		if (bytes_begin_with(name, scope->name_prefixes[i]))
			return true;
	}
	return false;
}

/* The result borrows the prefix, and has its end in mcx. */
static KeyRange
keys_of_prefix(Bytes prefix, MemContext *mcx)
{
	return keyrange_prefix(prefix, mcx_alloc(mcx, prefix.len + 1));
}
