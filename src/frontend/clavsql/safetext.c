/*
 * safetext.c
 *    Text of others on a terminal: how wide it is, and what must be escaped.
 */
#include "server.h"

/* system */
#include <langinfo.h>
#include <locale.h>
#include <wchar.h>

/* lib and utils */
#include "lib/utf8.h"

/* this program */
#include "safetext.h"

#define ESCAPE_BYTES 12 /* "\\U0001f600" and its zero byte */

static bool changes_direction(uint32_t code);
static size_t write_escape(char out[ESCAPE_BYTES], uint32_t code, bool is_byte);

void
safetext_set_locale(void)
{
	if (setlocale(LC_CTYPE, "") == NULL ||
		strcmp(nl_langinfo(CODESET), "UTF-8") != 0)
		setlocale(LC_CTYPE, "C.UTF-8");
}

/*
 * Append the text with unprintable characters escaped.  Returns its width in
 * columns.
 */
size_t
safetext_put(Buf *out, Bytes text, SafeLines lines)
{
	size_t width = 0;
	size_t n;

	for (size_t pos = 0; pos < text.len; pos += n)
	{
		uint32_t code;
		int columns;

		n = safetext_next(text, pos, &code, &columns);
		if (columns < 0 && lines == SAFE_KEEP_LINES &&
			(code == '\n' || code == '\t'))
			columns = 0;
		if (columns < 0)
		{
			char escape[ESCAPE_BYTES];
			size_t len = write_escape(escape, code, n == 1);

			buf_append(out, escape, len);
			width += len;
		}
		else
		{
			buf_append(out, text.data + pos, n);
			width += (size_t) columns;
		}
	}
	return width;
}

/* The width of the text in columns, with unprintable characters escaped. */
size_t
safetext_width(Bytes text)
{
	size_t width = 0;
	size_t n;

	for (size_t pos = 0; pos < text.len; pos += n)
	{
		char escape[ESCAPE_BYTES];
		uint32_t code;
		int columns;

		n = safetext_next(text, pos, &code, &columns);
		width +=
			columns < 0 ? write_escape(escape, code, n == 1) : (size_t) columns;
	}
	return width;
}

void
safetext_print(FILE *out, const char *text)
{
	Buf safe;

	buf_init(&safe, NULL);
	(void) safetext_put(&safe, bytes_from_cstr(text), SAFE_KEEP_LINES);
	buf_write(&safe, out);
	buf_free(&safe);
}

/*
 * Decode the character at pos and return its length in bytes.  *columns is -1
 * if the character must be escaped.
 */
size_t
safetext_next(Bytes text, size_t pos, uint32_t *code, int *columns)
{
	const uint8_t *p = text.data + pos;
	size_t n = utf8_sequence(p, text.len - pos);

	Assert(pos < text.len);
	*code = p[0];
	*columns = -1;
	if (n == 0)
		return 1;
	*code = utf8_code(p, n);
	/* wcwidth() knows no width for control characters, but one for 0 */
	if (*code != 0 && !changes_direction(*code))
		*columns = wcwidth((wchar_t) *code);
	return n;
}

/*
 * Characters without width that change how the text around them is shown, so
 * that a key looks like another one (Unicode Technical Report 36).
 */
static bool
changes_direction(uint32_t code)
{
	return code == 0x061c || code == 0x200e || code == 0x200f ||
		   (code >= 0x2028 && code <= 0x202e) ||
		   (code >= 0x2066 && code <= 0x2069) || code == 0xfeff;
}

/* Returns the number of characters, without the zero byte. */
static size_t
write_escape(char out[ESCAPE_BYTES], uint32_t code, bool is_byte)
{
	if (code == '\n' || code == '\r' || code == '\t')
		return (size_t) snprintf(out, ESCAPE_BYTES, "\\%c",
								 code == '\n' ? 'n' :
								 code == '\r' ? 'r' :
												't');
	if (is_byte)
		return (size_t) snprintf(out, ESCAPE_BYTES, "\\x%02x", code & 0xff);
	if (code <= 0xffff)
		return (size_t) snprintf(out, ESCAPE_BYTES, "\\u%04x", code);
	return (size_t) snprintf(out, ESCAPE_BYTES, "\\U%08x", code);
}
