/*
 * authmsg.c
 *    Encodes and decodes the authenticator's requests and replies.
 *
 *  request  kind u8, token_slot u8, user, secret      texts with their length
 *  reply    error u32, text, revision, good_ms (u64 each),
 *           is_revocable u8, identity
 *
 *  ExplainRequest  user, roles, is_local u8, is_tls u8, address (16 bytes)
 *  ExplainReply    hba_rule, refusal, sources, error u32, identity
 */
#include "server.h"

/* this layer and below */
#include "authn/authmsg.h"
#include "authn/sessionauth.h"
#include "common/modulewire.h"

/* see authmsg_loggable_name() */
#define MAX_LOGGED_BYTES 128
#define BEGIN_BYTES 8

void
authmsg_encode_request(const AuthRequest *authreq, Buf *out)
{
	Assert(authreq->kind >= AUTHREQ_LOGIN && authreq->kind <= AUTHREQ_FILE_KEY);
	buf_put_u8(out, (uint8_t) authreq->kind);
	buf_put_u8(out, (uint8_t) authreq->token_slot);
	buf_put_bytes(out, authreq->user);
	buf_put_bytes(out, authreq->secret);
}

bool
authmsg_decode_request(Bytes text, AuthRequest *authreq)
{
	Cursor cur = cursor_make(text);
	uint8_t kind;
	uint8_t token_slot;

	if (!cursor_get_u8(&cur, &kind) || kind < AUTHREQ_LOGIN ||
		kind > AUTHREQ_FILE_KEY || !cursor_get_u8(&cur, &token_slot) ||
		token_slot >= SESSIONAUTH_TOKENS ||
		!cursor_get_bytes(&cur, &authreq->user) ||
		!cursor_get_bytes(&cur, &authreq->secret) || cursor_left(&cur) != 0)
		return false;
	authreq->kind = (AuthRequestKind) kind;
	authreq->token_slot = token_slot;
	return true;
}

/*
 * A client may give a token as user name, for a module.  So only the beginning
 * of a name that no stored user has is logged, unless it is short, or contains
 * a space or an @, which no token does.
 */
Bytes
authmsg_loggable_name(MemContext *mcx, Bytes name, bool is_stored)
{
	size_t n = BEGIN_BYTES;

	if (is_stored || name.len < MODULE_MIN_TOKEN_CHARS ||
		(name.len <= MAX_LOGGED_BYTES &&
		 (memchr(name.data, ' ', name.len) != NULL ||
		  memchr(name.data, '@', name.len) != NULL)))
		return name;
	/* not within a character */
	while (n > 0 && (name.data[n] & 0xc0) == 0x80)
		n--;
	return bytes_from_cstr(mcx_printf(mcx, "%.*s...", (int) n, name.data));
}

void
authmsg_encode_reply(const AuthReply *reply, Buf *out)
{
	buf_put_u32(out, (uint32_t) reply->error);
	buf_put_bytes(out, reply->text);
	buf_put_u64(out, (uint64_t) reply->revision);
	buf_put_u64(out, (uint64_t) reply->good_ms);
	buf_put_u8(out, reply->is_revocable);
	identity_encode(&reply->identity, out);
}

/* Returns false if the text is malformed.  The reply borrows from the text. */
bool
authmsg_decode_reply(Bytes text, AuthReply *reply)
{
	Cursor cur = cursor_make(text);
	uint32_t error;
	uint64_t revision;
	uint64_t good_ms;
	uint8_t is_revocable;
	Bytes rest;

	if (!cursor_get_u32(&cur, &error) || error >= ERR_COUNT ||
		!cursor_get_bytes(&cur, &reply->text) ||
		!cursor_get_u64(&cur, &revision) || !cursor_get_u64(&cur, &good_ms) ||
		!cursor_get_u8(&cur, &is_revocable) ||
		!cursor_get_raw(&cur, cursor_left(&cur), &rest) ||
		!identity_decode(&rest, &reply->identity) || rest.len != 0)
		return false;
	reply->error = (ErrCode) error;
	reply->revision = (int64_t) revision;
	reply->good_ms = (int64_t) good_ms;
	reply->is_revocable = is_revocable != 0;
	return true;
}

void
authmsg_encode_explain(const ExplainRequest *request, Buf *out)
{
	buf_put_bytes(out, request->user);
	buf_put_bytes(out, request->roles);
	buf_put_u8(out, request->origin.is_local);
	buf_put_u8(out, request->origin.is_tls);
	buf_append(out, request->origin.address, sizeof(request->origin.address));
}

bool
authmsg_decode_explain(Bytes text, ExplainRequest *request)
{
	Cursor cur = cursor_make(text);
	uint8_t is_local;
	uint8_t is_tls;

	if (!cursor_get_bytes(&cur, &request->user) || request->user.len == 0 ||
		!cursor_get_bytes(&cur, &request->roles) ||
		!role_names_are_valid(request->roles) ||
		!cursor_get_u8(&cur, &is_local) || !cursor_get_u8(&cur, &is_tls) ||
		cursor_left(&cur) != sizeof(request->origin.address))
		return false;
	request->origin = (HbaOrigin) {
		.is_local = is_local != 0,
		.is_tls = is_tls != 0,
		.is_plain = is_tls == 0,
	};
	memcpy(request->origin.address, cur.pos, cursor_left(&cur));
	return true;
}

void
authmsg_encode_explanation(const ExplainReply *reply, Buf *out)
{
	buf_put_bytes(out, reply->hba_rule);
	buf_put_bytes(out, reply->refusal);
	buf_put_bytes(out, reply->sources);
	buf_put_u32(out, (uint32_t) reply->error);
	identity_encode(&reply->identity, out);
}

bool
authmsg_decode_explanation(Bytes text, ExplainReply *reply)
{
	Cursor cur = cursor_make(text);
	uint32_t error;
	Bytes rest;

	if (!cursor_get_bytes(&cur, &reply->hba_rule) ||
		!cursor_get_bytes(&cur, &reply->refusal) ||
		!cursor_get_bytes(&cur, &reply->sources) ||
		!cursor_get_u32(&cur, &error) || error >= ERR_COUNT ||
		!cursor_get_raw(&cur, cursor_left(&cur), &rest))
		return false;
	reply->error = (ErrCode) error;
	return identity_decode(&rest, &reply->identity) && rest.len == 0;
}
