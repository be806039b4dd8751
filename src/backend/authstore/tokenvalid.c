/*
 * tokenvalid.c
 *    Decides whether a token still stands for its user.
 *
 * Each event in the replicated state that ends a token is tested here, and
 * nowhere else.
 */
#include "server.h"

/* this layer and below */
#include "authstore/simpletoken.h"
#include "authstore/tokenvalid.h"

bool
token_is_valid(const StoreVersion *v, const Identity *identity,
			   const UserEntry **user)
{
	const UserEntry *stored = auth_user(v, identity->user);
	uint64_t index = identity->login_index;

	if (user != NULL)
		*user = stored;
	/*
	 * a simple token ends when authentication is disabled, or by REVOKE TOKEN
	 */
	if (index != 0 &&
		(index <= v->logins.invalid_up_to || simpletoken_is_revoked(v, index)))
		return false;
	/* the user may have been deleted, added again, or given a new password */
	if (identity->kind == IDENTITY_TOKEN)
		return stored != NULL && stored->cred_rev == identity->cred_rev;
	/* a name means one user, and a stored user may have got it since */
	if (identity->kind == IDENTITY_MODULE)
		return stored == NULL;
	return true;
}
