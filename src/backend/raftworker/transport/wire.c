/*
 * wire.c
 *    The bytes between two members: frames, the hello and its reply.
 *
 *  frame   := length of the body u32, kind u8, body
 *  hello   := "CLVP", oldest format u16, newest format u16, is call u8,
 *             cluster u64, from u64, to u64, URLs with their length
 *  reply  := "CLVP", result u8, format u16, cluster u64, member u64
 *
 * Numbers are little-endian.  The side that dials sends the hello and waits for
 * the reply.  Bytes behind the known fields of both are ignored, so that a
 * later release can add fields.  This file does no I/O.
 */
#include "server.h"

/* this layer and below */
#include "wire.h"

#define MAGIC 0x50564c43

static bool open_body(const WireFrame *frame, uint8_t kind, Cursor *body);

void
wire_put_frame(Buf *out, uint8_t kind, Bytes body)
{
	Assert(body.len <= WIRE_MAX_FRAME_BYTES);
	buf_put_u32(out, (uint32_t) body.len);
	buf_put_u8(out, kind);
	buf_append(out, body.data, body.len);
}

/*
 * The cursor advances only past a complete frame, whose body borrows from the
 * input.
 */
WireResult
wire_get_frame(Cursor *in, size_t max_bytes, WireFrame *frame)
{
	Cursor rest = *in;
	uint32_t len;

	if (!cursor_get_u32(&rest, &len))
		return WIRE_INCOMPLETE;
	if (len > max_bytes)
		return WIRE_TOO_LONG;
	if (!cursor_get_u8(&rest, &frame->kind) ||
		!cursor_get_raw(&rest, len, &frame->body))
		return WIRE_INCOMPLETE;
	*in = rest;
	return WIRE_COMPLETE;
}

void
wire_put_hello(Buf *out, const WireHello *hello)
{
	Buf body;

	buf_init(&body, NULL);
	buf_put_u32(&body, MAGIC);
	buf_put_u16(&body, hello->oldest_format);
	buf_put_u16(&body, hello->newest_format);
	buf_put_u8(&body, hello->is_call);
	buf_put_u64(&body, hello->cluster_id);
	buf_put_u64(&body, hello->from);
	buf_put_u64(&body, hello->to);
	buf_put_bytes(&body, bytes_from_cstr(hello->urls));
	wire_put_frame(out, WIRE_HELLO, buf_bytes(&body));
	buf_free(&body);
}

/*
 * Decode a hello from an untrusted peer.  A stream must name both members; a
 * call need not.
 */
bool
wire_get_hello(const WireFrame *frame, WireHello *hello)
{
	Cursor body;
	uint8_t is_call;
	Bytes urls;

	if (!open_body(frame, WIRE_HELLO, &body) ||
		!cursor_get_u16(&body, &hello->oldest_format) ||
		!cursor_get_u16(&body, &hello->newest_format) ||
		!cursor_get_u8(&body, &is_call) || is_call > 1 ||
		!cursor_get_u64(&body, &hello->cluster_id) ||
		!cursor_get_u64(&body, &hello->from) ||
		!cursor_get_u64(&body, &hello->to) || !cursor_get_bytes(&body, &urls))
		return false;
	hello->is_call = is_call;
	wire_copy_urls(hello->urls, urls);
	/* the URLs may go to the log */
	for (char *c = hello->urls; *c != '\0'; c++)
	{
		if (*c < ' ' || *c > '~')
			*c = '?';
	}
	/* an id means nothing without its cluster */
	if (hello->cluster_id == 0)
		hello->from = 0;
	return hello->is_call || (hello->from != 0 && hello->to != 0);
}

void
wire_put_reply(Buf *out, const WireReply *reply)
{
	Buf body;

	buf_init(&body, NULL);
	buf_put_u32(&body, MAGIC);
	buf_put_u8(&body, (uint8_t) reply->result);
	buf_put_u16(&body, reply->format);
	buf_put_u64(&body, reply->cluster_id);
	buf_put_u64(&body, reply->member_id);
	wire_put_frame(out, WIRE_REPLY, buf_bytes(&body));
	buf_free(&body);
}

/* Decode the reply to a hello.  An unknown result counts as a refusal. */
bool
wire_get_reply(const WireFrame *frame, WireReply *reply)
{
	Cursor body;
	uint8_t result;

	if (!open_body(frame, WIRE_REPLY, &body) || !cursor_get_u8(&body, &result))
		return false;
	reply->result = result < WIRE_REFUSED ? result : WIRE_REFUSED;
	return cursor_get_u16(&body, &reply->format) &&
		   cursor_get_u64(&body, &reply->cluster_id) &&
		   cursor_get_u64(&body, &reply->member_id);
}

/* Copy as many whole URLs as fit. */
void
wire_copy_urls(char copy[WIRE_MAX_URLS_BYTES], Bytes urls)
{
	if (urls.len >= WIRE_MAX_URLS_BYTES)
	{
		const uint8_t *comma = memrchr(urls.data, ',', WIRE_MAX_URLS_BYTES);

		urls.len = comma == NULL ? 0 : (size_t) (comma - urls.data);
	}
	if (urls.len > 0)
		memcpy(copy, urls.data, urls.len);
	copy[urls.len] = '\0';
}

static bool
open_body(const WireFrame *frame, uint8_t kind, Cursor *body)
{
	uint32_t magic;

	*body = cursor_make(frame->body);
	return frame->kind == kind && cursor_get_u32(body, &magic) &&
		   magic == MAGIC;
}
