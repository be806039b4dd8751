/*
 * tokencheck.c
 *    Can tokens be made and checked with the setting auth_token?
 *
 * The authenticator opens the keys of JWTs.  A mistake in them shall prevent
 * a start and fail a reload, so they are opened here too, in a child: the
 * postmaster never has a key in its memory.
 */
#include "server.h"

/* lib and utils */
#include "utils/guc.h"
#include "utils/runchild.h"

/* this layer and below */
#include "authn/jwt/token_jwt.h"
#include "common/memberpolicy.h"
#include "tokencheck.h"

/* Of the last keys that were good.  The authenticator keeps those, too. */
static Buf key_inputs;

static bool open_jwt(const void *setting, Buf *inputs, char *error,
					 size_t error_size);

bool
tokencheck_setting(char *error, size_t error_size)
{
	return strncmp(guc_auth_token, "jwt", 3) != 0 ||
		   run_in_child_with_output(open_jwt, guc_auth_token, &key_inputs,
									error, error_size);
}

/* The options of a provider are left out: they name files of this member. */
void
tokencheck_describe(Buf *inputs)
{
	memberpolicy_add_text(
		inputs, MEMBER_POLICY_TOKENS,
		bytes_make(guc_auth_token, strcspn(guc_auth_token, ",")));
	buf_append(inputs, key_inputs.data, key_inputs.len);
}

/* In a child. */
static bool
open_jwt(const void *setting, Buf *inputs, char *error, size_t error_size)
{
	/* the authenticator logs the warning that a good setting may give */
	const JwtProvider *provider = token_jwt_open(setting, error, error_size);
	uint64_t id;

	if (provider == NULL)
		return false;
	for (uint32_t i = 0; (id = token_jwt_key_id(provider, i)) != 0; i++)
	{
		char text[64];

		snprintf(text, sizeof(text), "%s %" PRIx64,
				 token_jwt_alg_name(provider), id);
		memberpolicy_add_text(inputs, MEMBER_POLICY_TOKENS,
							  bytes_from_cstr(text));
	}
	return true;
}
