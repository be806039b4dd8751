/*
 * httpbody.c
 *    The body of an HTTP/1.1 request: by its length, or in chunks.
 *
 * Chunk extensions and trailers are refused.  No client of this API sends
 * them, and programs differ in how they parse them.
 */
#include "server.h"

/* this layer and below */
#include "httpbody.h"

/* 2^60 bytes are enough, and do not overflow */
#define MAX_SIZE_DIGITS 15

static void take_framing(HttpBody *body, uint8_t c);
static void take_size(HttpBody *body, uint8_t c);
static void expect(HttpBody *body, uint8_t c, uint8_t want, HttpBodyState next);

void
httpbody_init(HttpBody *body, int64_t length)
{
	*body = (HttpBody) {.state = HTTPBODY_SIZE};
	if (length < 0)
		return;
	body->state = length == 0 ? HTTPBODY_END : HTTPBODY_PLAIN;
	body->left = (uint64_t) length;
}

/*
 * Return the next piece of the body, which borrows from input.  An empty piece
 * means that input is used up, or that state is END or BAD.
 */
Bytes
httpbody_next(HttpBody *body, Cursor *input)
{
	Bytes piece = BYTES_EMPTY;
	uint8_t c;

	while (body->state != HTTPBODY_PLAIN && body->state != HTTPBODY_DATA)
	{
		if (body->state == HTTPBODY_END || body->state == HTTPBODY_BAD ||
			!cursor_get_u8(input, &c))
			return BYTES_EMPTY;
		take_framing(body, c);
	}
	cursor_get_raw(input,
				   body->left < cursor_left(input) ? (size_t) body->left :
													 cursor_left(input),
				   &piece);
	body->left -= piece.len;
	if (body->left == 0)
		body->state =
			body->state == HTTPBODY_PLAIN ? HTTPBODY_END : HTTPBODY_DATA_CR;
	return piece;
}

/* One byte that is not data: part of a size, or of a line end. */
static void
take_framing(HttpBody *body, uint8_t c)
{
	switch (body->state)
	{
		case HTTPBODY_SIZE:
			take_size(body, c);
			break;
		case HTTPBODY_SIZE_LF:
			expect(body, c, '\n',
				   body->left > 0 ? HTTPBODY_DATA : HTTPBODY_LAST_CR);
			break;
		case HTTPBODY_DATA_CR:
			expect(body, c, '\r', HTTPBODY_DATA_LF);
			break;
		case HTTPBODY_DATA_LF:
			expect(body, c, '\n', HTTPBODY_SIZE);
			body->ndigits = 0;
			break;
		case HTTPBODY_LAST_CR:
			expect(body, c, '\r', HTTPBODY_LAST_LF);
			break;
		case HTTPBODY_LAST_LF:
			expect(body, c, '\n', HTTPBODY_END);
			break;
		default:
			body->state = HTTPBODY_BAD;
			break;
	}
}

/* The next digit of the size of a chunk, or the end of that line. */
static void
take_size(HttpBody *body, uint8_t c)
{
	int digit = hex_digit(c);

	if (c == '\r' && body->ndigits > 0)
		body->state = HTTPBODY_SIZE_LF;
	else if (digit < 0 || body->ndigits == MAX_SIZE_DIGITS)
		body->state = HTTPBODY_BAD;
	else
	{
		if (body->ndigits++ == 0)
			body->left = 0;
		body->left = body->left << 4 | (unsigned) digit;
	}
}

static void
expect(HttpBody *body, uint8_t c, uint8_t want, HttpBodyState next)
{
	body->state = c == want ? next : HTTPBODY_BAD;
}
