/*
 * heldroles.c
 *    The roles of a client: those that its source gives, and those of its user.
 *
 * Grants are never copied into an identity.  Each check finds them in the
 * store, so a revocation or an expiry affects a person from an identity
 * provider exactly as it affects any other user
 * (doc/internals/design/identities.md, "Qualified names").
 *
 * Thread: any.  Apply decides by these functions.
 */
#include "server.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "common/dataformat.h"

/* A module's user whose name is not qualified has no stored user. */
RoleNameCursor
identity_roles(const StoreVersion *v, const Identity *identity, bool uses_clock,
			   Buf *names)
{
	const bool has_user =
		identity->kind != IDENTITY_MODULE || identity->is_qualified;

	return held_roles(has_user ? auth_user(v, identity->user) : NULL,
					  identity->roles, uses_clock, names);
}

/* For callers that keep the list, or send it to another process. */
void
identity_put_roles(const StoreVersion *v, const Identity *identity, Buf *out)
{
	Buf names = {0};
	const RoleNameCursor roles = identity_roles(v, identity, false, &names);

	buf_append(out, roles.pos, (size_t) (roles.end - roles.pos));
	buf_free(&names);
}

/* Most clients have only one kind of roles, and then nothing is copied. */
RoleNameCursor
held_roles(const UserEntry *user, Bytes given, bool uses_clock, Buf *names)
{
	Buf current = {0};

	Assert(names->len == 0);
	if (user == NULL || user->nroles == 0)
		return role_names_begin(given);
	if (given.len == 0)
		return uses_clock ? user_roles_now(user, names) : user_roles(user);
	role_names_merge(uses_clock ? user_roles_now(user, &current) :
								  user_roles(user),
					 role_names_begin(given), names);
	buf_free(&current);
	return role_names_begin(buf_bytes(names));
}

/* The server itself is not limited either. */
bool
auth_is_limited(const StoreVersion *v, const Identity *identity)
{
	Buf names = {0};
	bool is_admin;

	if (!v->auth_enabled || identity->kind == IDENTITY_INTERNAL)
		return false;
	is_admin = role_names_contain(identity_roles(v, identity, false, &names),
								  BYTES_LITERAL(AUTH_ROOT_ROLE));
	buf_free(&names);
	return !is_admin;
}

/* Reads only the name and the source's roles of the identity. */
uint64_t
identity_rate_limit(const StoreVersion *v, const Identity *identity)
{
	const UserEntry *user = auth_user(v, identity->user);
	uint64_t lowest = user != NULL ? user->attrs.rate_limit : 0;
	Buf names = {0};
	RoleNameCursor roles = held_roles(user, identity->roles, false, &names);
	Bytes name;

	while (role_names_next(&roles, &name))
	{
		const RoleEntry *role = auth_role(v, name);
		const uint64_t limit =
			role != NULL ? role->attrs.rate_limit_per_user : 0;

		if (limit != 0 && (lowest == 0 || limit < lowest))
			lowest = limit;
	}
	buf_free(&names);
	return lowest;
}

/* LOGIN removes such an entry. */
bool
user_is_only_disabled(const UserEntry *user)
{
	const AuthAttrs created = {
		.no_password = true, .no_login = true, .is_external = true};

	return user->nroles == 0 && memcmp(user->attrs.values, created.values,
									   sizeof(created.values)) == 0;
}

/*
 * ---- format 8 ----
 *
 * Release 3.0 has no qualified names: a name is either a stored user or the
 * user of a module.  Its decisions differ only through the three functions
 * below, which are to be removed together with that format.
 */

/* Until then, no identity is qualified and no map reserves a name. */
bool
auth_has_qualified_names(const StoreVersion *v)
{
	return v->format >= DATA_FORMAT_QUALIFIED_NAMES;
}

/* Every qualified name has a colon. */
bool
auth_name_may_be_qualified(const StoreVersion *v, Bytes name)
{
	return auth_has_qualified_names(v) && bytes_find(name, ':') != NULL;
}

/* In later formats, the entry that NOLOGIN creates is an ordinary user. */
bool
user_is_placeholder(const StoreVersion *v, const UserEntry *user)
{
	return user != NULL && user->attrs.is_external &&
		   !auth_has_qualified_names(v);
}
