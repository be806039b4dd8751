/*
 * quote.c
 *    Quotes a client's text for a message or a log line.
 */
#include "server.h"

/* lib and utils */
#include "lib/buf.h"
#include "lib/quote.h"

#define QUOTE_MAX_BYTES 1024

const char *
quote_text(MemContext *mcx, Bytes text)
{
	Buf out;

	buf_init(&out, mcx);
	buf_put_u8(&out, '"');
	for (size_t i = 0; i < size_min(text.len, QUOTE_MAX_BYTES); i++)
	{
		uint8_t c = text.data[i];

		if (c == '"' || c == '\\')
			buf_put_u8(&out, '\\');
		if (c >= 0x20 && c <= 0x7e)
			buf_put_u8(&out, c);
		else
			buf_printf(&out, "\\x%02x", c);
	}
	buf_append(&out, "\"", 2);
	return (const char *) out.data;
}
