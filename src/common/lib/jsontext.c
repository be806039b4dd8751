/*
 * jsontext.c
 *    Strings in JSON.
 */
#include "server.h"

/* this layer and below */
#include "lib/jsontext.h"
#include "lib/utf8.h"

static void put_escaped(Buf *out, uint8_t c);

void
jsontext_put_string(Buf *out, Bytes text)
{
	size_t i = 0;

	buf_put_u8(out, '"');
	while (i < text.len)
	{
		size_t from = i;
		size_t n;

		/* copy characters that need no escape in one piece */
		while (i < text.len && text.data[i] >= 0x20 && text.data[i] < 0x7f &&
			   text.data[i] != '"' && text.data[i] != '\\')
			i++;
		buf_append(out, text.data + from, i - from);
		if (i == text.len)
			break;
		if (text.data[i] < 0x80)
		{
			put_escaped(out, text.data[i++]);
			continue;
		}
		n = utf8_sequence(text.data + i, text.len - i);
		if (n == 0)
		{
			buf_append(out, "\xef\xbf\xbd", 3);
			i++;
			continue;
		}
		buf_append(out, text.data + i, n);
		i += n;
	}
	buf_put_u8(out, '"');
}

/* ---- strings ---- */

/* Append the JSON escape of an ASCII character. */
static void
put_escaped(Buf *out, uint8_t c)
{
	Assert(c < 0x80);
	switch (c)
	{
		case '"':
		case '\\':
			buf_put_u8(out, '\\');
			buf_put_u8(out, c);
			break;
		case '\n':
			buf_append(out, "\\n", 2);
			break;
		case '\r':
			buf_append(out, "\\r", 2);
			break;
		case '\t':
			buf_append(out, "\\t", 2);
			break;
		default:
			buf_printf(out, "\\u%04x", c);
			break;
	}
}
