/*
 * authchange.c
 *    The difference between two states of a role or a user, as single changes.
 */
#include "server.h"

/* this layer and below */
#include "authstore/authchange.h"

static void tell_access(const AuthSink *sink, AuthChangeKind kind,
						const RoleDef *role, const RoleDef *other);

/* A new role, and then granted access. */
void
authchange_role_gains(const RoleDef *old, const RoleDef *new,
					  const AuthSink *sink)
{
	Assert(old == NULL || bytes_equal(old->name, new->name));
	if (old == NULL)
		authchange_tell(sink,
						(AuthChange) {CHANGE_CREATE_ROLE, .role = new->name});
	tell_access(sink, CHANGE_GRANT_KEYS, new, old);
}

/* Revoked access. */
void
authchange_role_losses(const RoleDef *old, const RoleDef *new,
					   const AuthSink *sink)
{
	if (old == NULL)
		return;
	tell_access(sink, CHANGE_REVOKE_KEYS, old, new);
}

/* A role whose end has changed counts as granted again. */
void
authchange_user_gains(const UserDef *old, const UserDef *new,
					  const AuthSink *sink)
{
	Assert(old == NULL || bytes_equal(old->name, new->name));
	if (old == NULL)
		authchange_tell(sink,
						(AuthChange) {CHANGE_CREATE_USER, .user = new->name});
	for (uint32_t i = 0; i < new->nroles; i++)
	{
		const Membership *has = &new->roles[i];
		const Membership *had = userdef_membership(old, has->role);
		const AuthChange change = {
			.kind = had != NULL || has->until_s != 0 ? CHANGE_GRANT_ROLE_UNTIL :
													   CHANGE_GRANT_ROLE,
			.user = new->name,
			.role = has->role,
			.until_s = has->until_s,
		};

		if (had == NULL || had->until_s != has->until_s)
			authchange_tell(sink, change);
	}
}

/* Revoked roles. */
void
authchange_user_losses(const UserDef *old, const UserDef *new,
					   const AuthSink *sink)
{
	for (uint32_t i = 0; old != NULL && i < old->nroles; i++)
	{
		if (userdef_membership(new, old->roles[i].role) == NULL)
			authchange_tell(sink,
							(AuthChange) {CHANGE_REVOKE_ROLE, .user = new->name,
										  .role = old->roles[i].role});
	}
}

/* The texts of the change need to be valid only during the call. */
void
authchange_tell(const AuthSink *sink, AuthChange change)
{
	if (sink != NULL && sink->on_change != NULL)
		sink->on_change(sink->arg, &change);
}

/* Report the access that `role` has and `other` lacks.  other may be NULL. */
static void
tell_access(const AuthSink *sink, AuthChangeKind kind, const RoleDef *role,
			const RoleDef *other)
{
	for (uint32_t i = 0; i < role->nperms; i++)
	{
		const RolePerm *perm = &role->perms[i];
		const uint32_t access = access_of_perm_type(perm->perm_type) &
								~roledef_access(other, &perm->range);

		if (access != 0)
			authchange_tell(sink, (AuthChange) {kind, .role = role->name,
												.access = access,
												.keys = perm->range});
	}
}
