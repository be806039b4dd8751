/*
 * identity.c
 *	  The user of a request: that of the token, otherwise that of the certificate.
 *
 * Names are compared byte for byte, so a common name with a zero byte is not
 * the same as its part before the zero.
 */
#include "server.h"

/* lib and utils */
#include "utils/mmgr.h"

/* this layer and below */
#include "auth/authstate.h"
#include "auth/grant.h"
#include "auth/identity.h"
#include "common/modulewire.h"
#include "storage/ipc/control.h"

static bool resolve_token(const StoreVersion *v, Bytes token, MemContext *mcx,
						  Identity *identity, ErrCode *error, bool *is_due);

/*
 * A token counts before the user of the connection, even if the token is
 * invalid.
 */
bool
identity_resolve(const StoreVersion *v, const Credentials *credentials,
				 MemContext *mcx, Identity *identity, ErrCode *error,
				 bool *is_due)
{
	Bytes		token;

	*identity = (Identity) {.kind = IDENTITY_NONE};
	*error = ERR_NONE;
	*is_due = false;
	if (!v->auth_enabled)
		return true;
	token = credentials_to_check(credentials, mcx);
	if (credentials->has_token || token.len > 0)
		return resolve_token(v, token, mcx, identity, error, is_due);
	if (credentials->common_name.len > 0)
		*identity = (Identity) {
			.kind = IDENTITY_CN,
			.user = mcx_bytes_dup(mcx, credentials->common_name)};
	return true;
}

/* A token comes from a header, and cannot have a zero byte. */
Bytes
credentials_to_check(const Credentials *credentials, MemContext *mcx)
{
	Bytes		user = credentials->common_name;
	uint8_t    *text;

	if (credentials->has_token)
		return credentials->token;
	if (user.len == 0 || !control_hooks_have(MODULE_LIMIT))
		return BYTES_EMPTY;
	text = mcx_alloc(mcx, user.len + 1);
	text[0] = '\0';
	memcpy(text + 1, user.data, user.len);
	return bytes_make(text, user.len + 1);
}

bool
credentials_are(const Credentials *credentials, Bytes text)
{
	if (credentials->has_token)
		return bytes_equal(credentials->token, text);
	return text.len > 1 && text.data[0] == '\0' &&
		bytes_equal(credentials->common_name, bytes_make(text.data + 1, text.len - 1));
}

/*
 * Find the identity of a token that this connection has used before, and check
 * that it still holds on v.  Returns false if the authenticator must be asked.
 */
static bool
resolve_token(const StoreVersion *v, Bytes token, MemContext *mcx,
			  Identity *identity, ErrCode *error, bool *is_due)
{
	Grant		grant;
	const UserEntry *user;
	bool		is_stale;

	*error = ERR_INVALID_AUTH_TOKEN;
	if (token.len == 0)
		return true;
	if (!grant_find(token, &grant))
		return false;
	/* all logins of that time are void */
	is_stale = grant.login_index != 0 &&
		grant.login_index <= v->logins.void_index;
	/* the user was deleted, or has a new password */
	if (grant.identity.kind == IDENTITY_TOKEN)
	{
		user = auth_user(v, grant.identity.user);
		is_stale |= user == NULL || user->cred_rev != grant.identity.cred_rev;
	}
	if (is_stale)
		return true;
	*error = ERR_NONE;
	*is_due = grant.is_due;
	/* copy it, because the request outlives the grant */
	*identity = identity_copy(mcx, &grant.identity);
	identity->login_index = grant.login_index;
	return true;
}
