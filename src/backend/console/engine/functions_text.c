/*
 * functions_text.c
 *    Texts: LIKE, ~, quoting, parts.
 */
#include "server.h"

/* system */
#include <strings.h>

/* lib and utils */
#include "lib/base64.h"
#include "lib/like.h"
#include "lib/regexp.h"
#include "lib/utf8.h"

/* this layer and below */
#include "common/keytext.h"
#include "fiber.h"
#include "functions.h"

#define STEPS_BETWEEN_RESTS 100000

static size_t character_at(Bytes text, size_t at);
static size_t last_character(Bytes text);
static size_t count_characters(Bytes text);
static size_t offset_of_character(Bytes text, size_t number);
static bool is_format(sqlite3_value *value, const char *name);

/* ---- comparing ---- */

/*
 * SQLite writes "text LIKE pattern" as like(pattern, text).  Keys that are not
 * text match by their bytes.
 */
void
fn_like(sqlite3_context *context, int n, sqlite3_value **args)
{
	Buf buf;

	if (fn_is_null(args[0]) || fn_is_null(args[1]))
		return;
	buf_init(&buf, NULL);
	sqlite3_result_int(context,
					   like_matches(fn_text(args[0]),
									keytext_bytes(fn_text(args[1]), &buf),
									fiber_rest));
	buf_free(&buf);
}

/*
 * "text ~ pattern" is regexp(pattern, text).  SQLite keeps the compiled pattern
 * as long as it is the same.
 */
void
fn_regexp(sqlite3_context *context, int n, sqlite3_value **args)
{
	Regexp *regexp = sqlite3_get_auxdata(context, 0);
	bool is_new = regexp == NULL;
	char problem[REGEXP_PROBLEM_BYTES];
	RegexpResult result;

	if (fn_is_null(args[0]) || fn_is_null(args[1]))
		return;
	if (is_new)
		regexp = regexp_compile(fn_text(args[0]), REGEXP_UTF8, problem);
	if (regexp == NULL)
	{
		fn_fail(context, "invalid regular expression: %s", problem);
		return;
	}
	result = regexp_search(regexp, fn_text(args[1]), NULL, fiber_rest);
	if (result == REGEXP_FAILED)
		fn_fail(context, "regular expression is too complex for this text");
	else
		sqlite3_result_int(context, result == REGEXP_MATCH);
	if (is_new)
		sqlite3_set_auxdata(context, 0, regexp, regexp_free);
}

void
fn_starts_with(sqlite3_context *context, int n, sqlite3_value **args)
{
	Bytes text = fn_text(args[0]);
	Bytes prefix = fn_text(args[1]);

	if (!fn_is_null(args[0]) && !fn_is_null(args[1]))
		sqlite3_result_int(
			context,
			text.len >= prefix.len &&
				bytes_equal(bytes_make(text.data, prefix.len), prefix));
}

/* ---- searching ---- */

/*
 * SQLite has these functions, too, but there they take time in proportion to
 * the product of both lengths: hours for two long texts, in which nothing ends
 * the statement.
 */

static const uint8_t *
find(Bytes text, Bytes part)
{
	return memmem(text.data, text.len, part.data, part.len);
}

/* In characters, from 1 on; 0: it is not there. */
void
fn_strpos(sqlite3_context *context, int n, sqlite3_value **args)
{
	Bytes text = fn_text(args[0]);
	Bytes part = fn_text(args[1]);
	const uint8_t *found;

	if (fn_is_null(args[0]) || fn_is_null(args[1]))
		return;
	found = find(text, part);
	sqlite3_result_int64(context,
						 found == NULL ?
							 0 :
							 1 + (int64_t) count_characters(bytes_make(
									 text.data, (size_t) (found - text.data))));
}

/* replace(text, part, replacement) */
void
fn_replace(sqlite3_context *context, int n, sqlite3_value **args)
{
	Bytes text = fn_text(args[0]);
	Bytes part = fn_text(args[1]);
	Bytes replacement = fn_text(args[2]);
	const uint8_t *found;
	Buf out;

	Assert(n == 3);
	if (fn_is_null(args[0]) || fn_is_null(args[1]) || fn_is_null(args[2]))
		return;
	buf_init(&out, NULL);
	while (part.len > 0 && (found = find(text, part)) != NULL)
	{
		size_t before = (size_t) (found - text.data);

		if (!fn_append(context, &out, bytes_make(text.data, before)) ||
			!fn_append(context, &out, replacement))
			return;
		text = bytes_make(found + part.len, text.len - before - part.len);
	}
	if (fn_append(context, &out, text))
		fn_give(context, &out);
}

/* Remove characters of the set, or spaces, from the ends. */
static void
trim(sqlite3_context *context, int n, sqlite3_value **args, bool at_begin,
	 bool at_end)
{
	Bytes text = fn_text(args[0]);
	Bytes set = n > 1 ? fn_text(args[1]) : BYTES_LITERAL(" ");
	size_t steps = 0;

	if (fn_is_null(args[0]) || (n > 1 && fn_is_null(args[1])))
		return;
	while (text.len > 0 && (at_begin || at_end))
	{
		size_t at = at_begin ? 0 : last_character(text);
		size_t len = at_begin ? character_at(text, 0) : text.len - at;

		if (find(set, bytes_make(text.data + at, len)) == NULL)
		{
			at_end = at_end && at_begin;
			at_begin = false;
			continue;
		}
		text = bytes_make(text.data + (at_begin ? len : 0), text.len - len);
		steps += set.len;
		if (steps > STEPS_BETWEEN_RESTS && !fiber_rest())
			return;
		steps %= STEPS_BETWEEN_RESTS;
	}
	fn_give_text(context, text);
}

void
fn_btrim(sqlite3_context *context, int n, sqlite3_value **args)
{
	trim(context, n, args, true, true);
}

void
fn_ltrim(sqlite3_context *context, int n, sqlite3_value **args)
{
	trim(context, n, args, true, false);
}

void
fn_rtrim(sqlite3_context *context, int n, sqlite3_value **args)
{
	trim(context, n, args, false, true);
}

/* ---- quoting ---- */

/* quote_ident(name).  Keywords get no quotes. */
void
fn_quote_ident(sqlite3_context *context, int n, sqlite3_value **args)
{
	Bytes text = fn_text(args[0]);
	bool is_plain =
		text.len > 0 && !(text.data[0] >= '0' && text.data[0] <= '9');
	Buf out;

	if (fn_is_null(args[0]))
		return;
	for (size_t i = 0; i < text.len; i++)
	{
		uint8_t c = text.data[i];

		is_plain = is_plain && ((c >= 'a' && c <= 'z') ||
								(c >= '0' && c <= '9') || c == '_');
	}
	if (is_plain)
	{
		fn_give_text(context, text);
		return;
	}
	buf_init(&out, NULL);
	buf_put_quoted(&out, text, '"', '"');
	fn_give(context, &out);
}

/* As PostgreSQL: with a backslash in it, it becomes E'...'. */
void
fn_quote_literal(sqlite3_context *context, int n, sqlite3_value **args)
{
	Bytes text = fn_text(args[0]);
	Buf out;

	if (fn_is_null(args[0]))
		return;
	buf_init(&out, NULL);
	buf_printf(&out, bytes_find(text, '\\') != NULL ? "E'" : "'");
	for (size_t i = 0; i < text.len; i++)
	{
		if (text.data[i] == '\'' || text.data[i] == '\\')
			buf_put_u8(&out, text.data[i]);
		buf_put_u8(&out, text.data[i]);
	}
	buf_put_u8(&out, '\'');
	fn_give(context, &out);
}

/* ---- parts ---- */

/* A negative number means: all but so many. */
static size_t
wanted_characters(Bytes text, sqlite3_value *value)
{
	int64_t count = (int64_t) count_characters(text);
	int64_t wanted = sqlite3_value_int64(value);

	if (wanted < 0)
		wanted = wanted < -count ? 0 : count + wanted;
	return (size_t) (wanted < count ? wanted : count);
}

void
fn_left(sqlite3_context *context, int n, sqlite3_value **args)
{
	Bytes text = fn_text(args[0]);

	if (fn_is_null(args[0]) || fn_is_null(args[1]))
		return;
	text.len = offset_of_character(text, wanted_characters(text, args[1]));
	fn_give_text(context, text);
}

void
fn_right(sqlite3_context *context, int n, sqlite3_value **args)
{
	Bytes text = fn_text(args[0]);
	size_t begin;

	if (fn_is_null(args[0]) || fn_is_null(args[1]))
		return;
	begin = offset_of_character(text, count_characters(text) -
										  wanted_characters(text, args[1]));
	fn_give_text(context, bytes_make(text.data + begin, text.len - begin));
}

/* split_part(text, separator, position); the first position is 1. */
void
fn_split_part(sqlite3_context *context, int n, sqlite3_value **args)
{
	Bytes text = fn_text(args[0]);
	Bytes separator = fn_text(args[1]);
	int64_t part = sqlite3_value_int64(args[2]);

	Assert(n == 3);
	if (fn_is_null(args[0]) || fn_is_null(args[1]))
		return;
	if (part < 1)
	{
		fn_fail(context, "field position must be greater than zero");
		return;
	}
	for (;;)
	{
		const uint8_t *end =
			separator.len == 0 || text.len == 0 ?
				NULL :
				memmem(text.data, text.len, separator.data, separator.len);
		size_t len = end == NULL ? text.len : (size_t) (end - text.data);

		if (--part == 0 || end == NULL)
		{
			fn_give_text(context,
						 part == 0 ? bytes_make(text.data, len) : BYTES_EMPTY);
			return;
		}
		text = bytes_make(end + separator.len, text.len - len - separator.len);
	}
}

/* NULL is nothing here. */
void
fn_concat(sqlite3_context *context, int n, sqlite3_value **args)
{
	Buf out;

	buf_init(&out, NULL);
	for (int i = 0; i < n; i++)
	{
		if (!fn_append(context, &out, fn_text(args[i])))
			return;
	}
	fn_give(context, &out);
}

/* ---- bytes ---- */

/* Of the bytes that the text means: a bytea is shown as text, too. */
void
fn_octet_length(sqlite3_context *context, int n, sqlite3_value **args)
{
	Buf buf;

	if (fn_is_null(args[0]))
		return;
	buf_init(&buf, NULL);
	sqlite3_result_int64(context,
						 (int64_t) keytext_bytes(fn_text(args[0]), &buf).len);
	buf_free(&buf);
}

/* convert_from(bytes, encoding); the encoding is always UTF-8. */
void
fn_convert_from(sqlite3_context *context, int n, sqlite3_value **args)
{
	Buf buf;
	Bytes bytes;

	if (fn_is_null(args[0]))
		return;
	buf_init(&buf, NULL);
	bytes = keytext_bytes(fn_text(args[0]), &buf);
	if (keytext_is_plain(bytes))
		fn_give_text(context, bytes);
	else
		fn_fail(context, "invalid byte sequence for encoding \"UTF8\"");
	buf_free(&buf);
}

/* encode(bytes, format), for hex and base64. */
void
fn_encode(sqlite3_context *context, int n, sqlite3_value **args)
{
	Buf buf;
	Buf out;
	Bytes bytes;

	Assert(n == 2);
	if (fn_is_null(args[0]))
		return;
	buf_init(&buf, NULL);
	buf_init(&out, NULL);
	bytes = keytext_bytes(fn_text(args[0]), &buf);
	if (is_format(args[1], "hex"))
	{
		keytext_put_hex(&out, bytes);
		fn_give_text(context, bytes_make(out.data + 2, out.len - 2));
	}
	else if (is_format(args[1], "base64"))
	{
		/* two for the padding */
		out.len = base64_encode(
			BASE64_PLAIN, bytes,
			(char *) buf_reserve(&out, BASE64_CHARS(bytes.len) + 2));
		while (out.len % 4 != 0)
			buf_put_u8(&out, '=');
		fn_give_text(context, buf_bytes(&out));
	}
	else
		fn_fail(
			context,
			"unrecognized encoding; the supported encodings are hex and base64");
	buf_free(&buf);
	buf_free(&out);
}

/* decode(text, format), for hex and base64. */
void
fn_decode(sqlite3_context *context, int n, sqlite3_value **args)
{
	Bytes text = fn_text(args[0]);
	Buf bytes;
	Buf out;

	Assert(n == 2);
	if (fn_is_null(args[0]))
		return;
	buf_init(&bytes, NULL);
	buf_init(&out, NULL);
	if (is_format(args[1], "hex"))
		(void) buf_put_unhex(&bytes, text);
	else if (is_format(args[1], "base64"))
	{
		while (text.len > 0 && text.data[text.len - 1] == '=')
			text.len--;
		(void) base64_decode(BASE64_PLAIN, text, buf_reserve(&bytes, text.len),
							 text.len, &bytes.len);
	}
	if (bytes.len == 0 && text.len > 0)
		fn_fail(context,
				"invalid input syntax: only hex and base64 can be decoded");
	else
	{
		keytext_put_hex(&out, buf_bytes(&bytes));
		fn_give_text(context, buf_bytes(&out));
	}
	buf_free(&bytes);
	buf_free(&out);
}

/* ---- booleans and sizes ---- */

/* PostgreSQL takes each beginning of these words that has one meaning. */
void
fn_pg_bool(sqlite3_context *context, int n, sqlite3_value **args)
{
	static const struct
	{
		const char *word;
		int least; /* letters */
		int value;
	} words[] = {
		{"true", 1, 1},	 {"yes", 1, 1}, {"on", 2, 1},  {"1", 1, 1},
		{"false", 1, 0}, {"no", 1, 0},	{"off", 2, 0}, {"0", 1, 0},
	};
	const char *text = (const char *) sqlite3_value_text(args[0]);
	size_t len = text == NULL ? 0 : strlen(text);

	if (fn_is_null(args[0]))
		return;
	if (sqlite3_value_type(args[0]) != SQLITE_TEXT)
	{
		sqlite3_result_int(context, sqlite3_value_double(args[0]) != 0);
		return;
	}
	for (size_t i = 0; i < lengthof(words); i++)
	{
		if (len >= (size_t) words[i].least && len <= strlen(words[i].word) &&
			strncasecmp(text, words[i].word, len) == 0)
		{
			sqlite3_result_int(context, words[i].value);
			return;
		}
	}
	fn_fail(context, "invalid input syntax for type boolean: \"%s\"", text);
}

void
fn_pg_bool_out(sqlite3_context *context, int n, sqlite3_value **args)
{
	if (!fn_is_null(args[0]))
		sqlite3_result_text(context,
							sqlite3_value_int(args[0]) != 0 ? "true" : "false",
							-1, SQLITE_STATIC);
}

void
fn_pg_size_pretty(sqlite3_context *context, int n, sqlite3_value **args)
{
	static const char *const units[] = {"bytes", "kB", "MB", "GB", "TB"};
	int64_t size = sqlite3_value_int64(args[0]);
	char text[40];
	size_t unit = 0;

	if (fn_is_null(args[0]))
		return;
	for (; (size >= 10240 || size <= -10240) && unit + 1 < lengthof(units);
		 unit++)
		size = size / 1024 + (size % 1024 + 512) / 1024;
	snprintf(text, sizeof(text), "%" PRId64 " %s", size, units[unit]);
	sqlite3_result_text(context, text, -1, SQLITE_TRANSIENT);
}

/* ---- characters ---- */

/*
 * The length of the character there.  A byte that is none of UTF-8 counts as
 * one.
 */
static size_t
character_at(Bytes text, size_t at)
{
	return size_max(1, utf8_sequence(text.data + at, text.len - at));
}

/* Where it begins. */
static size_t
last_character(Bytes text)
{
	size_t at = text.len - 1;

	while (at > 0 && text.len - at < 4 && (text.data[at] & 0xc0) == 0x80)
		at--;
	return at + character_at(text, at) == text.len ? at : text.len - 1;
}

static size_t
count_characters(Bytes text)
{
	size_t n = 0;

	for (size_t i = 0; i < text.len; i += character_at(text, i))
		n++;
	return n;
}

static size_t
offset_of_character(Bytes text, size_t number)
{
	size_t i = 0;

	while (number-- > 0 && i < text.len)
		i += character_at(text, i);
	return i;
}

static bool
is_format(sqlite3_value *value, const char *name)
{
	const char *text = (const char *) sqlite3_value_text(value);

	return text != NULL && strcasecmp(text, name) == 0;
}
