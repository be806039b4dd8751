/*
 * tokenlist.c
 *    The authenticator's list of valid tokens, as bytes.
 */
#include "server.h"

/* this layer and below */
#include "authn/tokenlist.h"

void
tokenlist_put(const ListedToken *token, Buf *out)
{
	buf_append(out, token->hash, TOKEN_HASH_BYTES);
	buf_put_bytes(out, token->user);
	buf_put_u8(out, token->is_from_module);
	buf_put_u64(out, token->login_index);
	buf_put_u64(out, (uint64_t) token->left_ms);
}

bool
tokenlist_get(Cursor *list, ListedToken *token)
{
	Bytes hash;
	uint8_t is_from_module;
	uint64_t left_ms;

	if (!cursor_get_raw(list, TOKEN_HASH_BYTES, &hash) ||
		!cursor_get_bytes(list, &token->user) ||
		!cursor_get_u8(list, &is_from_module) ||
		!cursor_get_u64(list, &token->login_index) ||
		!cursor_get_u64(list, &left_ms))
		return false;
	memcpy(token->hash, hash.data, TOKEN_HASH_BYTES);
	token->is_from_module = is_from_module != 0;
	token->left_ms = (int64_t) left_ms;
	return true;
}
