/*
 * moduleuser.c
 *    Translates between the server's and a module's description of a client:
 *    its identity, and its address.
 */
#include "server.h"

/* system */
#include <arpa/inet.h>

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

/*
 * HBA rules, the limits of roles, leases and the console know a user by name.
 * So a name belongs either to a stored user or to the user of a module, never
 * to both.  authorize() enforces the same for a user who is added later.
 */
ErrCode
moduleuser_identity(const ModuleReport *response, const StoreVersion *v,
					Identity *identity)
{
	const UserEntry *user = auth_user(v, response->user);
	const char *reason;

	*identity = (Identity) {
		.kind = response->is_stored ? IDENTITY_TOKEN : IDENTITY_MODULE,
		.user = response->user,
		.cred_rev = user == NULL ? 0 : user->cred_rev,
		.roles = response->is_stored ? BYTES_EMPTY : response->roles,
	};
	if (!simpletoken_owner_fits(identity->user, identity->roles))
		identity->roles = known_roles(v, identity->roles);
	if (response->is_stored && user == NULL)
		reason = "no stored user has this name";
	else if (!response->is_stored && user != NULL)
		reason =
			"the module gives roles of its own, but a stored user has this name";
	else if (!simpletoken_owner_fits(identity->user, identity->roles))
		reason = "the name and the roles have more than 1024 bytes together";
	else
		return ERR_NONE;
	elog_warning("user \"%.*s\" of a module is refused: %s",
				 (int) response->user.len, response->user.data, reason);
	return ERR_AUTH_FAILED;
}

/* A name that only an HBA rule has is kept, because the rule may reject it. */
bool
moduleuser_keeps_role(const StoreVersion *v, Bytes name)
{
	return auth_role_is_known(v, name) ||
		   (hba_uses_roles() && hba_names_role(hba_current(), name));
}

/* The client's IP address, or "local".  The result points into text. */
Bytes
moduleuser_address_text(const HbaOrigin *origin, char text[ADDRESS_TEXT_BYTES])
{
	bool is_ipv4 = hba_address_is_ipv4(origin->address);

	if (origin->is_local || inet_ntop(is_ipv4 ? AF_INET : AF_INET6,
									  origin->address + (is_ipv4 ? 12 : 0),
									  text, ADDRESS_TEXT_BYTES) == NULL)
		strcpy(text, "local");
	return bytes_from_cstr(text);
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
