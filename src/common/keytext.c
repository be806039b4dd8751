/*
 * keytext.c
 *    Keys and values as text.
 */
#include "server.h"

/* lib and utils */
#include "lib/utf8.h"

/* this layer and below */
#include "common/keytext.h"

static bool is_prefix_range(const KeyRange *range);
static bool begins_hex(Bytes text);
static bool begins_escape_string(Bytes text);
static int compare_digits(Bytes a, Bytes b);
static bool suits_escapes(Bytes bytes);
static size_t count_escapes(Bytes bytes);
static size_t printable_length(Bytes bytes, size_t at);
static void put_escape_string(Buf *out, Bytes bytes);

/*
 * Can the bytes be shown as they are?  They must be UTF-8 without zero bytes,
 * and must not look like the hex form.
 */
bool
keytext_is_plain(Bytes bytes)
{
	return !begins_hex(bytes) && utf8_is_text(bytes);
}

/* Append \x and two hex digits for each byte. */
void
keytext_put_hex(Buf *out, Bytes bytes)
{
	buf_append(out, "\\x", 2);
	buf_put_hex(out, bytes);
}

/*
 * Decode a text of the form \x6162 into buf.  Any other text is returned as it
 * is.
 */
Bytes
keytext_bytes(Bytes text, Buf *buf)
{
	if (!begins_hex(text))
		return text;
	buf->len = 0;
	if (!buf_put_unhex(buf, bytes_make(text.data + 2, text.len - 2)))
		return text;
	return buf_bytes(buf);
}

/*
 * Append the bytes as a string constant of SQL.  A line break in it could make
 * a reader take the rest for another statement.
 */
void
keytext_put_constant(Buf *out, Bytes bytes)
{
	if (!begins_hex(bytes) && count_escapes(bytes) == 0)
		buf_put_quoted(out, bytes, '\'', '\'');
	else if (suits_escapes(bytes))
		put_escape_string(out, bytes);
	else
	{
		buf_put_u8(out, '\'');
		keytext_put_hex(out, bytes);
		buf_put_u8(out, '\'');
	}
}

/*
 * A result does not say which of its texts are keys.  Binary values are easier
 * to read in hex, and texts other than keys keep their line breaks.  A name
 * that looks like an escape string is quoted, so that no two look alike.
 */
bool
keytext_put_cell(Buf *out, const char *column, Bytes text)
{
	Buf buf = {0};
	Bytes bytes;
	bool is_changed;

	if (strcmp(column, "value") == 0)
		return false;
	bytes = keytext_bytes(text, &buf);
	is_changed = !utf8_is_text(bytes) || begins_escape_string(text) ||
				 (strcmp(column, "key") == 0 && count_escapes(bytes) > 0);
	if (is_changed && suits_escapes(bytes))
		put_escape_string(out, bytes);
	else if (is_changed)
		keytext_put_hex(out, bytes);
	buf_free(&buf);
	return is_changed;
}

/* Append a range as GRANT writes it, such as PREFIX '/app/'. */
void
keytext_put_range(Buf *out, const KeyRange *range)
{
	bool is_prefix = is_prefix_range(range);

	if (range->kind == KEYRANGE_FROM &&
		(range->begin.len == 0 ||
		 bytes_equal(range->begin, BYTES_LITERAL("\0"))))
	{
		buf_printf(out, "ALL KEYS");
		return;
	}
	buf_printf(out, range->kind == KEYRANGE_POINT ? "KEY " :
					is_prefix					  ? "PREFIX " :
					range->kind == KEYRANGE_FROM  ? "FROM KEY " :
													"RANGE ");
	keytext_put_constant(out, range->begin);
	if (range->kind == KEYRANGE_SPAN && !is_prefix)
	{
		buf_printf(out, " TO ");
		keytext_put_constant(out, range->end);
	}
}

/* SQLite sorts with this function, so the usual case must be fast. */
int
keytext_compare(void *unused, int a_bytes, const void *a, int b_bytes,
				const void *b)
{
	Bytes left = bytes_make(a, (size_t) a_bytes);
	Bytes right = bytes_make(b, (size_t) b_bytes);

	if (begins_hex(left) || begins_hex(right))
		return compare_digits(left, right);
	return bytes_compare(left, right);
}

/* The end of a prefix is never longer than the prefix. */
static bool
is_prefix_range(const KeyRange *range)
{
	return range->kind == KEYRANGE_SPAN && range->end.len <= range->begin.len &&
		   !keyrange_is_empty(range) &&
		   keyrange_common_prefix(range).len == range->begin.len;
}

static bool
begins_hex(Bytes text)
{
	return text.len >= 2 && text.data[0] == '\\' && text.data[1] == 'x';
}

/* Could a reader take this text for an escape string? */
static bool
begins_escape_string(Bytes text)
{
	return text.len >= 2 && (text.data[0] | 0x20) == 'e' &&
		   text.data[1] == '\'';
}

/* Compare two texts by the bytes that they stand for. */
static int
compare_digits(Bytes a, Bytes b)
{
	Buf a_buf;
	Buf b_buf;
	int result;

	buf_init(&a_buf, NULL);
	buf_init(&b_buf, NULL);
	result = bytes_compare(keytext_bytes(a, &a_buf), keytext_bytes(b, &b_buf));
	buf_free(&a_buf);
	buf_free(&b_buf);
	return result;
}

/*
 * Is an escape string better than hex?  Not if nothing is printable, nor if a
 * statement would decode the string's contents once more.
 */
static bool
suits_escapes(Bytes bytes)
{
	return !begins_hex(bytes) && count_escapes(bytes) < bytes.len;
}

/* The number of bytes that belong to no printable character. */
static size_t
count_escapes(Bytes bytes)
{
	size_t count = 0;
	size_t n;

	for (size_t at = 0; at < bytes.len; at += size_max(n, 1))
	{
		n = printable_length(bytes, at);
		count += n == 0;
	}
	return count;
}

/* The length of the character at this offset; 0 if the byte needs an escape. */
static size_t
printable_length(Bytes bytes, size_t at)
{
	const uint8_t *p = bytes.data + at;
	const size_t n = utf8_sequence(p, bytes.len - at);

	return *p < ' ' || *p == 0x7f || utf8_control(p, n) != 0 ? 0 : n;
}

/* Append E'...'.  web/keyrange.js parses exactly these escapes. */
static void
put_escape_string(Buf *out, Bytes bytes)
{
	size_t n;

	Assert(!begins_hex(bytes));
	buf_append(out, "E'", 2);
	for (size_t at = 0; at < bytes.len; at += size_max(n, 1))
	{
		const uint8_t *p = bytes.data + at;

		n = printable_length(bytes, at);
		if (n == 0)
			keytext_put_hex(out, bytes_make(p, 1));
		else if (*p == '\'' || *p == '\\')
			buf_put_u8(out, *p);
		buf_append(out, p, n);
	}
	buf_put_u8(out, '\'');
}
