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
static int compare_digits(Bytes a, Bytes b);
static int compare(void *unused, int a_bytes, const void *a, int b_bytes,
				   const void *b);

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
	bool is_plain = keytext_is_plain(bytes);

	for (size_t i = 0; i < bytes.len && is_plain; i++)
		is_plain = bytes.data[i] >= ' ';
	if (is_plain)
		buf_put_quoted(out, bytes, '\'', '\'');
	else
	{
		buf_put_u8(out, '\'');
		keytext_put_hex(out, bytes);
		buf_put_u8(out, '\'');
	}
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

int
keytext_register(sqlite3 *db)
{
	return sqlite3_create_collation(db, KEYTEXT_COLLATION, SQLITE_UTF8, NULL,
									compare);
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

/* SQLite sorts with this function, so the usual case must be fast. */
static int
compare(void *unused, int a_bytes, const void *a, int b_bytes, const void *b)
{
	Bytes left = bytes_make(a, (size_t) a_bytes);
	Bytes right = bytes_make(b, (size_t) b_bytes);

	if (begins_hex(left) || begins_hex(right))
		return compare_digits(left, right);
	return bytes_compare(left, right);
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
