/*
 * moduleuser.c
 *    Turns a module's description of a user into an identity.
 */
#include "server.h"

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "authenticator.h"
#include "authn/hba/hba_check.h"
#include "authn/token_simple.h"
#include "authstore/authstore.h"
#include "authstore/simpletoken.h"
#include "storage/cow/store.h"

static Bytes known_roles(const StoreVersion *v, Bytes roles);

ErrCode
moduleuser_identity(const ModuleReport *response, const StoreVersion *v,
					Identity *identity)
{
	const char *reason = moduleuser_resolve(response, v, identity);

	if (reason == NULL)
		return ERR_NONE;
	elog_warning("user \"%.*s\" from a module was rejected: %s",
				 (int) response->user.len, response->user.data, reason);
	return ERR_AUTH_FAILED;
}

/*
 * HBA rules, the limits of roles, leases and the console know a user by name.
 * So a name belongs either to a stored user or to the user of a module, never
 * to both.  authorize() enforces the same for a user who is added later.
 */
const char *
moduleuser_resolve(const ModuleReport *response, const StoreVersion *v,
				   Identity *identity)
{
	const UserEntry *user = auth_user(v, response->user);

	*identity = (Identity) {
		.kind = response->is_stored ? IDENTITY_TOKEN : IDENTITY_MODULE,
		.user = response->user,
		.cred_rev = user == NULL ? 0 : user->cred_rev,
		.roles = response->is_stored ? BYTES_EMPTY : response->roles,
	};
	if (!simpletoken_owner_fits(identity->user, identity->roles))
		identity->roles = known_roles(v, identity->roles);
	if (response->is_stored && user == NULL)
		return "no stored user has this name";
	if (response->is_stored && user->no_login)
		return "the user is disabled by NOLOGIN";
	if (!response->is_stored && user != NULL)
		return "the module gives roles of its own, but a stored user has this name";
	if (!simpletoken_owner_fits(identity->user, identity->roles))
		return "the name and the roles have more than 1024 bytes together";
	return NULL;
}

/* A name that only an HBA rule has is kept, because the rule may reject it. */
bool
moduleuser_keeps_role(const StoreVersion *v, Bytes name)
{
	return auth_role_is_known(v, name) ||
		   (hba_uses_roles() && hba_names_role(hba_current(), name));
}

/*
 * Leave out the names that mean nothing here, such as most groups of a
 * directory.  The result is valid until the next call.
 */
static Bytes
known_roles(const StoreVersion *v, Bytes roles)
{
	static Buf known;
	RoleNameCursor names = role_names_begin(roles);
	Bytes name;

	known.len = 0;
	while (role_names_next(&names, &name))
	{
		if (moduleuser_keeps_role(v, name))
			role_names_add(&known, name);
	}
	return buf_bytes(&known);
}
