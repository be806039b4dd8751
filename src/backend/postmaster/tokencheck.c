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
#include "tokencheck.h"

static bool open_jwt(const void *setting, char *error, size_t error_size);

bool
tokencheck_setting(char *error, size_t error_size)
{
	return strncmp(guc_auth_token, "jwt", 3) != 0 ||
		   run_in_child(open_jwt, guc_auth_token, error, error_size);
}

/* In a child. */
static bool
open_jwt(const void *setting, char *error, size_t error_size)
{
	/* the authenticator logs the warning that a good setting may give */
	return token_jwt_open(setting, error, error_size) != NULL;
}
