/*
 * authmsg.c
 *	  Inquiries and verdicts as bytes.
 *
 *	inquiry  kind u8, place u8, user, secret           texts with their length
 *	verdict  error u32, text, revision, good_ms (u64 each),
 *	         is_revocable u8, identity
 */
#include "server.h"

/* this layer and below */
#include "authn/authmsg.h"
#include "authn/sessionauth.h"
#include "common/modulewire.h"

/* see inquiry_loggable_name() */
#define MAX_LOGGED_BYTES 128
#define BEGIN_BYTES 8

void
inquiry_encode(const Inquiry *inquiry, Buf *out)
{
	Assert(inquiry->kind >= INQUIRY_LOGIN && inquiry->kind <= INQUIRY_CONNECTION_USER);
	buf_put_u8(out, (uint8_t) inquiry->kind);
	buf_put_u8(out, (uint8_t) inquiry->place);
	buf_put_bytes(out, inquiry->user);
	buf_put_bytes(out, inquiry->secret);
}

bool
inquiry_decode(Bytes text, Inquiry *inquiry)
{
	Cursor		cur = cursor_make(text);
	uint8_t		kind;
	uint8_t		place;

	if (!cursor_get_u8(&cur, &kind) ||
		kind < INQUIRY_LOGIN || kind > INQUIRY_CONNECTION_USER ||
		!cursor_get_u8(&cur, &place) || place >= PROOF_TOKENS ||
		!cursor_get_bytes(&cur, &inquiry->user) ||
		!cursor_get_bytes(&cur, &inquiry->secret) || cursor_left(&cur) != 0)
		return false;
	inquiry->kind = (InquiryKind) kind;
	inquiry->place = place;
	return true;
}

/*
 * A client may give a token as user name, for a module.  So only the beginning
 * of a name that no stored user has is logged, unless it is short, or contains
 * a space or an @, which no token does.
 */
Bytes
inquiry_loggable_name(MemContext *mcx, Bytes name, bool is_stored)
{
	size_t		n = BEGIN_BYTES;

	if (is_stored || name.len < MODULE_MIN_TOKEN_CHARS ||
		(name.len <= MAX_LOGGED_BYTES &&
		 (memchr(name.data, ' ', name.len) != NULL || memchr(name.data, '@', name.len) != NULL)))
		return name;
	/* not within a character */
	while (n > 0 && (name.data[n] & 0xc0) == 0x80)
		n--;
	return bytes_from_cstr(mcx_printf(mcx, "%.*s...", (int) n, name.data));
}

void
verdict_encode(const Verdict *verdict, Buf *out)
{
	buf_put_u32(out, (uint32_t) verdict->error);
	buf_put_bytes(out, verdict->text);
	buf_put_u64(out, (uint64_t) verdict->revision);
	buf_put_u64(out, (uint64_t) verdict->good_ms);
	buf_put_u8(out, verdict->is_revocable);
	identity_encode(&verdict->identity, out);
}

/*
 * Returns false if the text is malformed.  The verdict borrows from the text.
 */
bool
verdict_decode(Bytes text, Verdict *verdict)
{
	Cursor		cur = cursor_make(text);
	uint32_t	error;
	uint64_t	revision;
	uint64_t	good_ms;
	uint8_t		is_revocable;
	Bytes		rest;

	if (!cursor_get_u32(&cur, &error) || error >= ERR_COUNT ||
		!cursor_get_bytes(&cur, &verdict->text) ||
		!cursor_get_u64(&cur, &revision) ||
		!cursor_get_u64(&cur, &good_ms) || !cursor_get_u8(&cur, &is_revocable) ||
		!cursor_get_raw(&cur, cursor_left(&cur), &rest) ||
		!identity_decode(&rest, &verdict->identity) || rest.len != 0)
		return false;
	verdict->error = (ErrCode) error;
	verdict->revision = (int64_t) revision;
	verdict->good_ms = (int64_t) good_ms;
	verdict->is_revocable = is_revocable != 0;
	return true;
}
