/*
 * tokenvalid.c
 *    Decides whether a token still stands for its user.
 *
 * Each event in the replicated state that ends a token is tested here, and
 * nowhere else.
 */
#include "server.h"

/* this layer and below */
#include "authstore/revokedtoken.h"
#include "authstore/revokedcert.h"
#include "authstore/tokenvalid.h"

static bool depends_on_password(const Identity *identity);

bool
token_is_valid(const StoreVersion *v, const Identity *identity,
			   const UserEntry **user)
{
	const UserEntry *stored = auth_user(v, identity->user);
	uint64_t index = identity->login_index;

	if (user != NULL)
		*user = stored;
	if (revokedtoken_contains(v, identity))
		return false;
	/* a simple token also ends when authentication is disabled */
	if (index != 0 && index <= v->logins.invalid_up_to)
		return false;
	/* the user may have been deleted, added again, or given a new password */
	if (depends_on_password(identity))
		return user_accepts_revision(stored, identity->cred_rev);
	if (identity->kind == IDENTITY_TOKEN)
		return stored != NULL && !stored->attrs.no_login;
	if (identity->kind == IDENTITY_CN && stored != NULL &&
		stored->attrs.no_login)
		return false;
	/* a name means one user, and only its own source may add roles to it */
	if (identity->kind == IDENTITY_MODULE)
		return user_admits_module(stored, identity->is_qualified);
	if (identity->kind == IDENTITY_CN && identity->credential.is_known)
		return revokedcert_find(v, identity->credential.fingerprint) == NULL;
	return true;
}

/* Compare the credential revision of a token with those of its user. */
TokenPassword
token_password(const StoreVersion *v, const Identity *identity)
{
	const UserEntry *user = auth_user(v, identity->user);

	if (!depends_on_password(identity))
		return TOKEN_PASSWORD_NONE;
	if (!user_accepts_revision(user, identity->cred_rev))
		return TOKEN_PASSWORD_WITHDRAWN;
	return identity->cred_rev == user->cred_rev ? TOKEN_PASSWORD_CURRENT :
												  TOKEN_PASSWORD_OLD;
}

/* The word for a TokenPassword. */
const char *
token_password_name(uint32_t password)
{
	static const char *const names[] = {
		[TOKEN_PASSWORD_CURRENT] = "current",
		[TOKEN_PASSWORD_OLD] = "old",
		[TOKEN_PASSWORD_WITHDRAWN] = "withdrawn",
	};

	return password < lengthof(names) ? names[password] : NULL;
}

/*
 * Does a new password withdraw this credential?  A token of another issuer
 * would be accepted again at once, so its streams continue.
 */
static bool
depends_on_password(const Identity *identity)
{
	return identity->kind == IDENTITY_TOKEN &&
		   identity->credential.method.accepted_by != LOGIN_ELSEWHERE;
}
