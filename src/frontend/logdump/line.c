/*
 * line.c
 *    One line of named fields, as text or as JSON.
 *
 * Clients choose keys and names, so a line has printable ASCII only.  Strings
 * are those of JSON in both forms.  Bytes that are not text appear as in the
 * console (common/keytext.h), so no two keys look the same.  In the text form,
 * a key that begins with text has \x escapes for its other bytes only.
 */
#include "server.h"

/* lib and utils */
#include "lib/jsontext.h"
#include "lib/utf8.h"

/* this layer and below */
#include "common/keytext.h"

/* this program */
#include "line.h"

static void put_name(Line *line, const char *name);
static bool begins_with_text(Bytes bytes);
static size_t put_character(Buf *out, const uint8_t *p, size_t left);

void
line_begin(Line *line)
{
	line->text.len = 0;
	line->is_first = true;
	if (line->is_json)
		line_open(line, NULL, '{');
}

void
line_end(Line *line)
{
	if (line->is_json)
		line_close(line, '}');
	buf_put_u8(&line->text, '\n');
}

void
line_open(Line *line, const char *name, char bracket)
{
	put_name(line, name);
	buf_put_u8(&line->text, (uint8_t) bracket);
	line->is_first = true;
}

void
line_close(Line *line, char bracket)
{
	buf_put_u8(&line->text, (uint8_t) bracket);
	line->is_first = false;
}

void
line_bytes(Line *line, const char *name, Bytes bytes)
{
	put_name(line, name);
	buf_put_u8(&line->text, '"');
	if (keytext_is_plain(bytes) || (!line->is_json && begins_with_text(bytes)))
	{
		for (size_t i = 0; i < bytes.len;)
			i += put_character(&line->text, bytes.data + i, bytes.len - i);
	}
	else
	{
		/* JSON needs an escape for the backslash of \x */
		if (line->is_json)
			buf_put_u8(&line->text, '\\');
		keytext_put_hex(&line->text, bytes);
	}
	buf_put_u8(&line->text, '"');
}

void
line_word(Line *line, const char *name, const char *word)
{
	put_name(line, name);
	buf_printf(&line->text, line->is_json ? "\"%s\"" : "%s", word);
}

void
line_uint(Line *line, const char *name, uint64_t number)
{
	put_name(line, name);
	buf_printf(&line->text, "%" PRIu64, number);
}

void
line_int(Line *line, const char *name, int64_t number)
{
	put_name(line, name);
	buf_printf(&line->text, "%" PRId64, number);
}

void
line_id(Line *line, const char *name, uint64_t id)
{
	char digits[2 * sizeof(id) + 1];

	snprintf(digits, sizeof(digits), "%" PRIx64, id);
	line_word(line, name, digits);
}

void
line_optional(Line *line, const char *name, int64_t number)
{
	if (number != 0)
		line_int(line, name, number);
}

void
line_flag(Line *line, const char *name, bool is_set)
{
	if (!is_set)
		return;
	put_name(line, name);
	buf_printf(&line->text, "true");
}

static void
put_name(Line *line, const char *name)
{
	if (!line->is_first)
		buf_put_u8(&line->text, line->is_json ? ',' : ' ');
	line->is_first = false;
	if (name != NULL)
		buf_printf(&line->text, line->is_json ? "\"%s\":" : "%s=", name);
}

/* If not, the string would begin with \x, and look like the hex form. */
static bool
begins_with_text(Bytes bytes)
{
	Assert(bytes.len > 0);
	return bytes.data[0] != 0 && bytes.data[0] != '\\' &&
		   utf8_sequence(bytes.data, bytes.len) > 0;
}

/* Append one character, or one byte that is not text.  Returns its length. */
static size_t
put_character(Buf *out, const uint8_t *p, size_t left)
{
	if (p[0] != 0 && utf8_sequence(p, left) > 0)
		return jsontext_put_char(out, p, left, JSON_ESCAPE_NON_ASCII);
	keytext_put_hex(out, bytes_make(p, 1));
	return 1;
}
