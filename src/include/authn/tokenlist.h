/*
 * tokenlist.h
 *	  The authenticator's list of valid tokens, as it answers AUTHREQ_LIST_TOKENS.
 *
 * The answer is the place to go on from (u64; 0: the list is complete), and then the tokens.  The inquiry's `user` is that
 * place, or empty.
 */
#ifndef AUTHN_TOKENLIST_H
#define AUTHN_TOKENLIST_H

#include <stdbool.h>
#include <stdint.h>

#include "common/logop.h"
#include "lib/buf.h"

typedef struct ListedToken
{
	uint8_t		hash[TOKEN_HASH_BYTES];
	Bytes		user;
	bool		is_granted;		/* a module has given it; else its user is stored */
	uint64_t	login_index;
	int64_t		left_ms;		/* it ends after this time without use */
} ListedToken;

extern void tokenlist_put(const ListedToken *token, Buf *out);
/* Take the first one off the list.  The user borrows from it.  False at the end, or if it makes no sense. */
extern bool tokenlist_get(Cursor *list, ListedToken *token);

#endif							/* AUTHN_TOKENLIST_H */
