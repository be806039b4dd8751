/*
 * identity.c
 *    The user of a request: that of the token, otherwise that of the
 *    certificate.
 *
 * Names are compared byte for byte, so a common name with a zero byte is not
 * the same as its part before the zero.
 */
#include "server.h"

/* lib and utils */
#include "utils/mmgr.h"

/* this layer and below */
#include "authn/hba/hba_check.h"
#include "authn/identity.h"
#include "authn/sessionauth.h"
#include "authn/sessiontoken.h"
#include "authn/tokenlookup.h"
#include "authstore/simpletoken.h"
#include "authstore/tokenvalid.h"
#include "common/modulewire.h"
#include "state/mvcc/valuecipher.h"
#include "storage/ipc/control.h"

static bool passes_rules(const StoreVersion *v, const Identity *identity);

/*
 * A token takes precedence over the user of the connection, even if the token
 * is invalid.
 */
bool
identity_resolve(const StoreVersion *v, const Credentials *credentials,
				 MemContext *mcx, Identity *identity, ErrCode *error,
				 bool *is_due)
{
	const Identity *accepted;
	bool is_check_due;

	*identity = (Identity) {.kind = IDENTITY_NONE};
	*error = ERR_NONE;
	*is_due = false;
	if (!store_authenticates(v))
		return true;
	if (!identity_needs_check(credentials))
	{
		/* an empty token, which some clients send after a login in vain */
		if (credentials->has_token && v->auth_enabled)
			*error = ERR_INVALID_AUTH_TOKEN;
		else if (credentials->common_name.len > 0)
			*identity = sessionauth_own_identity();
		return true;
	}
	*error = ERR_INVALID_AUTH_TOKEN;
	accepted = sessiontoken_find(credentials, &is_check_due);
	if (accepted == NULL)
		return false;
	if (!token_is_valid(v, accepted, NULL))
		return true;
	/* after a logout, the authenticator refuses the token as an expired one */
	if (accepted->login_index != 0 &&
		simpletoken_find(v, accepted->login_index) == NULL)
		return false;
	*error = ERR_NONE;
	*is_due = is_check_due;
	/* the request outlives the entry of the table */
	*identity = identity_copy(mcx, accepted);
	return true;
}

bool
identity_resolve_shared(const StoreVersion *v, Bytes token, MemContext *mcx,
						Identity *identity)
{
	AuthReply found;

	/*
	 * Only the authenticator gets the policy of modules, and an audit event
	 * names a user only after the authenticator has accepted the token.
	 */
	if (control_hooks_have(MODULE_LIMIT) || control_hooks_have(MODULE_AUDIT) ||
		!hba_is_up_to_date())
		return false;
	if (!tokenlookup_find(v, token, NULL, &found) || found.error != ERR_NONE)
		return false;
	/* the authenticator must revalidate or expire the identities of modules */
	if (found.identity.kind != IDENTITY_TOKEN || found.is_revocable ||
		!passes_rules(v, &found.identity))
		return false;
	/* the authenticator gives the keys of values only for a user that it has
	 * seen */
	if (valuecipher_is_on() &&
		!sessionauth_covers(control_own_slot(),
							control_generation(control_own_slot()),
							&found.identity))
		return false;
	sessionauth_note_hit(found.identity.user);
	*identity = identity_copy(mcx, &found.identity);
	return true;
}

bool
identity_passes_rules(const Identity *identity)
{
	bool passes = passes_rules(store_pin(), identity);

	store_unpin();
	return passes;
}

bool
identity_needs_check(const Credentials *credentials)
{
	return credentials_text(credentials).len > 0 &&
		   (credentials->has_token || control_hooks_have(MODULE_LIMIT));
}

static bool
passes_rules(const StoreVersion *v, const Identity *identity)
{
	HbaOrigin origin;

	if (hba_current() == NULL)
		return true;
	origin = sessionauth_origin(control_own_slot());
	return hba_permits_token(v, &origin, identity);
}
