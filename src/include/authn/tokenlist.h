/*
 * tokenlist.h
 *    The authenticator's list of valid tokens: the reply to
 *    SERVICE_LIST_TOKENS.
 *
 * The reply has the position from which to continue (u64; 0: the list is
 * complete), and then the tokens.  The next request passes that position as
 * after_index.
 */
#ifndef AUTHN_TOKENLIST_H
#define AUTHN_TOKENLIST_H

#include <stdbool.h>
#include <stdint.h>

#include "common/logop.h"
#include "lib/buf.h"

typedef struct ListedToken
{
	uint8_t hash[TOKEN_HASH_BYTES];
	Bytes user;
	bool is_from_module; /* false: its user is stored */
	uint64_t login_index;
	int64_t left_ms; /* it ends after this time without use */
} ListedToken;

extern void tokenlist_put(const ListedToken *token, Buf *out);
/*
 * Take the first token off the list; its user borrows from the list.  Returns
 * false at the end, or if the list is malformed.
 */
extern bool tokenlist_get(Cursor *list, ListedToken *token);

#endif /* AUTHN_TOKENLIST_H */
