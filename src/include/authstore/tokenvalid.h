/*
 * tokenvalid.h
 *    The one function that decides whether a token still stands for its user.
 */
#ifndef AUTHSTORE_TOKENVALID_H
#define AUTHSTORE_TOKENVALID_H

#include <stdbool.h>

#include "authstore/authstore.h"
#include "common/identity.h"
#include "storage/cow/store.h"

/*
 * Is the token that gave this identity valid on this version?  True for an
 * identity that no token gave, unless its user has NOLOGIN.  Unless user is
 * NULL, *user is the stored user with the identity's name, or NULL.
 *
 * The result depends only on the arguments, so it is the same in a backend, in
 * the authenticator, in the raft worker, and in apply on every member.  Clocks
 * and HBA rules are not replicated.  They only decide whether a token may start
 * a new request.
 */
extern bool token_is_valid(const StoreVersion *v, const Identity *identity,
						   const UserEntry **user);

/* To which password of its user a token is bound. */
typedef enum TokenPassword
{
	TOKEN_PASSWORD_NONE, /* it depends on no stored password */
	TOKEN_PASSWORD_CURRENT,
	TOKEN_PASSWORD_OLD,		 /* DISCARD OLD PASSWORD would withdraw the token */
	TOKEN_PASSWORD_WITHDRAWN /* by a change, NOLOGIN or DROP USER */
} TokenPassword;

extern TokenPassword token_password(const StoreVersion *v,
									const Identity *identity);

/* A constant for the audit and the console; NULL for NONE, or if invalid. */
extern const char *token_password_name(uint32_t password);

#endif /* AUTHSTORE_TOKENVALID_H */
