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
 * identity that no token gave.  Unless user is NULL, *user is the stored user
 * with the identity's name, or NULL.
 *
 * The result depends only on the arguments, so it is the same in a backend, in
 * the authenticator, in the raft worker, and in apply on every member.  Clocks
 * and HBA rules are not replicated.  They only decide whether a token may start
 * a new request.
 */
extern bool token_is_valid(const StoreVersion *v, const Identity *identity,
						   const UserEntry **user);

#endif /* AUTHSTORE_TOKENVALID_H */
