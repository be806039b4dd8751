/*
 * jsontext.c
 *    Strings in JSON.
 */
#include "server.h"

/* this layer and below */
#include "lib/jsontext.h"
#include "lib/utf8.h"

static bool needs_escape(const uint8_t *p, size_t n, JsonEscape mode);
static size_t write_escape(char out[JSONTEXT_CHAR_BYTES], uint32_t code);

/* Append text in quotes, for a program to read. */
void
jsontext_put_string(Buf *out, Bytes text)
{
	jsontext_put_string_as(out, text, JSON_ESCAPE_MINIMAL);
}

/* Append text in quotes, with the escapes of the given mode. */
void
jsontext_put_string_as(Buf *out, Bytes text, JsonEscape mode)
{
	size_t i = 0;

	buf_put_u8(out, '"');
	while (i < text.len)
	{
		size_t from = i;

		/* copy ASCII characters that need no escape in one piece */
		while (i < text.len && text.data[i] < 0x80 &&
			   !needs_escape(text.data + i, 1, mode))
			i++;
		buf_append(out, text.data + from, i - from);
		if (i < text.len)
			i += jsontext_put_char(out, text.data + i, text.len - i, mode);
	}
	buf_put_u8(out, '"');
}

/* Append jsontext_char().  Returns the number of input bytes consumed. */
size_t
jsontext_put_char(Buf *out, const uint8_t *p, size_t left, JsonEscape mode)
{
	const JsonChar c = jsontext_char(p, left, mode);

	buf_append(out, c.text, c.len);
	return c.consumed;
}

/*
 * Encode the character at p, where `left` bytes remain, at least one.  This
 * neither allocates nor logs, so the log can use it.  Thread: any.
 */
JsonChar
jsontext_char(const uint8_t *p, size_t left, JsonEscape mode)
{
	size_t n = utf8_sequence(p, left);
	JsonChar c = {.consumed = size_max(n, 1)};

	if (n == 0)
		c.len = (size_t) (stpcpy(c.text, mode == JSON_ESCAPE_MINIMAL ?
											 "\xef\xbf\xbd" :
											 "\\ufffd") -
						  c.text);
	else if (needs_escape(p, n, mode))
		c.len = write_escape(c.text, utf8_code(p, n));
	else
	{
		memcpy(c.text, p, n);
		c.len = n;
	}
	Assert(c.len < sizeof(c.text) && c.consumed <= left);
	return c;
}

/* Does the mode escape this valid UTF-8 sequence of n bytes? */
static bool
needs_escape(const uint8_t *p, size_t n, JsonEscape mode)
{
	if (n == 1)
		return *p < 0x20 || *p == 0x7f || *p == '"' || *p == '\\';
	return mode == JSON_ESCAPE_NON_ASCII ||
		   (mode == JSON_ESCAPE_CONTROLS && utf8_control(p, n) != 0);
}

/* Write the escape of a code point, and return its length. */
static size_t
write_escape(char out[JSONTEXT_CHAR_BYTES], uint32_t code)
{
	static const char letters[] = {
		['"'] = '"', ['\\'] = '\\', ['\n'] = 'n', ['\r'] = 'r', ['\t'] = 't'};

	if (code < lengthof(letters) && letters[code] != 0)
	{
		out[0] = '\\';
		out[1] = letters[code];
		return 2;
	}
	if (code <= 0xffff)
		return (size_t) snprintf(out, JSONTEXT_CHAR_BYTES, "\\u%04x", code);
	/* a surrogate pair: RFC 8259, section 7 */
	code -= 0x10000;
	return (size_t) snprintf(out, JSONTEXT_CHAR_BYTES, "\\u%04x\\u%04x",
							 0xd800 + (code >> 10 & 0x3ff),
							 0xdc00 + (code & 0x3ff));
}
