/*
 * functions_text.c
 *    Texts: LIKE, ~, quoting, parts.
 */
#include "server.h"

/* system */
#include <ctype.h>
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
#include "storedvalue.h"

#define STEPS_BETWEEN_RESTS 100000

static RegexpResult search(sqlite3_context *context, sqlite3_value **args,
						   int pattern_index, Bytes *group);
static Regexp *compile(sqlite3_context *context, Bytes pattern,
					   bool needs_group);
static bool is_portable(Bytes pattern, bool needs_group, bool *has_group);
static bool is_named_class(const char *text);
static size_t character_at(Bytes text, size_t at);
static size_t last_character(Bytes text);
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
	const Bytes pattern = fn_text(args[0]);
	size_t end = pattern.len;
	Buf buf;

	if (fn_is_null(args[0]) || fn_is_null(args[1]))
		return;
	while (end > 0 && pattern.data[end - 1] == '\\')
		end--;
	if ((pattern.len - end) % 2 != 0)
	{
		fn_fail(context, "22025",
				"LIKE pattern must not end with escape character");
		return;
	}
	buf_init(&buf, NULL);
	sqlite3_result_int(
		context, like_matches(pattern, keytext_bytes(fn_text(args[1]), &buf),
							  fiber_rest));
	buf_free(&buf);
}

/* "text ~ pattern" is regexp(pattern, text). */
void
fn_regexp(sqlite3_context *context, int n, sqlite3_value **args)
{
	const RegexpResult result = search(context, args, 0, NULL);

	if (result != REGEXP_FAILED)
		sqlite3_result_int(context, result == REGEXP_MATCH);
}

/* substring(text FROM pattern): the first group, or else the whole match */
void
fn_pg_substring_regexp(sqlite3_context *context, int n, sqlite3_value **args)
{
	Bytes group;

	if (search(context, args, 1, &group) == REGEXP_MATCH)
		fn_give_text(context, group);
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
							 1 + (int64_t) utf8_count(bytes_make(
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
	int64_t count = (int64_t) utf8_count(text);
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
	begin = offset_of_character(text, utf8_count(text) -
										  wanted_characters(text, args[1]));
	fn_give_text(context, bytes_make(text.data + begin, text.len - begin));
}

/* substr(text, start [, count]).  Positions before the first count, too. */
void
fn_substr(sqlite3_context *context, int n, sqlite3_value **args)
{
	const Bytes text = fn_text(args[0]);
	const int64_t start = (int64_t) sqlite3_value_int(args[1]) - 1;
	const int64_t stop = n > 2 ? start + sqlite3_value_int(args[2]) : INT32_MAX;
	const size_t begin = offset_of_character(text, start > 0 ? start : 0);
	const size_t end = offset_of_character(text, stop > 0 ? stop : 0);

	if (fn_is_null(args[0]) || fn_is_null(args[1]) || fn_is_null(args[n - 1]))
		return;
	if (stop < start)
		fn_fail(context, "22011", "negative substring length not allowed");
	else
		fn_give_text(context, bytes_make(text.data + begin, end - begin));
}

static int64_t
count_parts(Bytes text, Bytes separator)
{
	const uint8_t *end = text.data + text.len;
	int64_t n = 1;

	for (const uint8_t *at; separator.len > 0 && (at = find(text, separator));
		 n++)
		text =
			bytes_make(at + separator.len, (size_t) (end - at) - separator.len);
	return n;
}

/* split_part(text, separator, position); the first is 1, the last -1. */
void
fn_split_part(sqlite3_context *context, int n, sqlite3_value **args)
{
	Bytes text = fn_text(args[0]);
	Bytes separator = fn_text(args[1]);
	int64_t part = sqlite3_value_int64(args[2]);

	Assert(n == 3);
	if (fn_is_null(args[0]) || fn_is_null(args[1]) || fn_is_null(args[2]))
		return;
	if (part == 0)
	{
		fn_fail(context, "22023", "field position must not be zero");
		return;
	}
	if (part < 0)
		part += 1 + count_parts(text, separator);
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

/* convert_from(bytes, encoding) */
void
fn_convert_from(sqlite3_context *context, int n, sqlite3_value **args)
{
	Buf buf;
	Bytes bytes;

	if (fn_is_null(args[0]) || fn_is_null(args[1]))
		return;
	buf_init(&buf, NULL);
	bytes = keytext_bytes(fn_text(args[0]), &buf);
	if (!is_format(args[1], "utf8") && !is_format(args[1], "utf-8"))
		fn_fail(context, "22023", "the only supported encoding is UTF8");
	else if (keytext_is_plain(bytes))
		fn_give_text(context, bytes);
	else
		fn_fail(context, "22021",
				"invalid byte sequence for encoding \"UTF8\"");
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
	if (fn_is_null(args[0]) || fn_is_null(args[1]))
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
		/* A line ends after each 57 bytes, which are 76 characters. */
		for (size_t at = 0; at < bytes.len; at += 57)
		{
			const size_t len = size_min(57, bytes.len - at);
			char *line = (char *) buf_reserve(&out, BASE64_CHARS(57) + 1);

			out.len += base64_encode(BASE64_PLAIN,
									 bytes_make(bytes.data + at, len), line);
			buf_append(&out, len == 57 ? "\n" : "==",
					   len == 57 ? 1 : (3 - len % 3) % 3);
		}
		fn_give_text(context, buf_bytes(&out));
	}
	else
		fn_fail(
			context, "22023",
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
	bool is_valid = false;

	Assert(n == 2);
	if (fn_is_null(args[0]) || fn_is_null(args[1]))
		return;
	buf_init(&bytes, NULL);
	buf_init(&out, NULL);
	if (is_format(args[1], "hex"))
		is_valid = buf_put_unhex(&bytes, text);
	else if (is_format(args[1], "base64") && text.len % 4 == 0)
	{
		for (int i = 0; i < 2 && text.len > 0; i++)
			text.len -= text.data[text.len - 1] == '=';
		is_valid =
			base64_decode(BASE64_PLAIN, text, buf_reserve(&bytes, text.len + 1),
						  text.len, &bytes.len);
	}
	if (!is_valid)
		fn_fail(context, "22P02",
				"invalid input syntax: only hex and base64 can be decoded");
	else
	{
		keytext_put_hex(&out, buf_bytes(&bytes));
		fn_give_text(context, buf_bytes(&out));
	}
	buf_free(&bytes);
	buf_free(&out);
}

/* ---- sizes ---- */

void
fn_pg_size_pretty(sqlite3_context *context, int n, sqlite3_value **args)
{
	static const char *const units[] = {"kB", "MB", "GB", "TB", "PB"};
	char text[SQLVALUE_BYTES];
	char number[SQLVALUE_BYTES];
	DecimalDigits halves; /* of the unit */
	size_t unit = 0;
	SqlValue size;

	if (!storedvalue_get(args[0], &size))
		return;
	if (size.type == PG_INT8)
		size.decimal = (Decimal) {size.number, 0};
	decimal_write(size.decimal, number);
	(void) decimal_round(&size.decimal, 0, DECIMAL_TRUNCATE);
	halves = size.decimal.digits / 512;
	if (halves > -20 && halves < 20)
		snprintf(text, sizeof(text), "%.100s bytes", number);
	else
	{
		for (; (halves <= -20479 || halves >= 20479) &&
			   unit + 1 < lengthof(units);
			 unit++)
			halves /= 1024;
		decimal_write((Decimal) {halves / 2 + halves % 2, 0}, number);
		snprintf(text, sizeof(text), "%.100s %s", number, units[unit]);
	}
	sqlite3_result_text(context, text, -1, SQLITE_TRANSIENT);
}

/* ---- regular expressions ---- */

/*
 * Search one of the two arguments for the other.  After REGEXP_FAILED the
 * function's result is an error or NULL.  SQLite keeps the compiled pattern as
 * long as it is the same.
 */
static RegexpResult
search(sqlite3_context *context, sqlite3_value **args, int pattern_index,
	   Bytes *group)
{
	Regexp *regexp = sqlite3_get_auxdata(context, pattern_index);
	const bool is_new = regexp == NULL;
	RegexpResult result;

	if (fn_is_null(args[0]) || fn_is_null(args[1]))
		return REGEXP_FAILED;
	if (is_new)
		regexp = compile(context, fn_text(args[pattern_index]), group != NULL);
	if (regexp == NULL)
		return REGEXP_FAILED;
	result = regexp_search(regexp, fn_text(args[1 - pattern_index]), group,
						   fiber_rest);
	if (result == REGEXP_FAILED)
		fn_fail(context, "54001",
				"regular expression is too complex for this text");
	if (is_new)
		sqlite3_set_auxdata(context, pattern_index, regexp, regexp_free);
	return result;
}

/* NULL with the error set. */
static Regexp *
compile(sqlite3_context *context, Bytes pattern, bool needs_group)
{
	char problem[REGEXP_PROBLEM_BYTES];
	bool has_group = false;
	ConsoleError error;
	Regexp *regexp;
	Buf whole = {0};

	if (!is_portable(pattern, needs_group, &has_group))
	{
		(void) console_fail(&error, "0A000",
							"this regular expression is not supported");
		(void) console_hint(
			&error,
			needs_group ?
				"substring() takes no alternatives, and repeats only single characters." :
				"Use characters, classes such as [a-z] and \\d, anchors, groups, | and quantifiers.");
		fn_raise(context, &error);
		return NULL;
	}
	if (needs_group && !has_group)
	{
		buf_put_u8(&whole, '(');
		buf_append(&whole, pattern.data, pattern.len);
		buf_put_u8(&whole, ')');
		pattern = buf_bytes(&whole);
	}
	regexp = regexp_compile(pattern, REGEXP_UTF8, problem);
	if (regexp == NULL)
		fn_fail(context, "2201B", "invalid regular expression: %s", problem);
	buf_free(&whole);
	return regexp;
}

/*
 * Does the pattern mean the same for PCRE2 and for PostgreSQL?  PCRE2 takes the
 * first match and PostgreSQL the longest.  If the match itself is needed, these
 * must be the same, which they are for a row of greedily repeated characters.
 */
static bool
is_portable(Bytes pattern, bool needs_group, bool *has_group)
{
	const char *c = (const char *) pattern.data; /* it ends with a zero byte */
	const bool ignores_case = strncmp(c, "(?i)", 4) == 0;
	enum
	{
		NOTHING,
		CHARACTER,
		GROUP,
		QUANTIFIER
	} last = NOTHING;
	bool is_in_class = false;

	for (c += ignores_case ? 4 : 0; *c != '\0'; c++)
	{
		if (ignores_case && !isascii(*c))
			return false;
		if (*c == '\\')
		{
			if (!ispunct((uint8_t) *++c) &&
				(*c == 0 || !strchr("dDsSwWnrt ", *c)))
				return false;
			last = CHARACTER;
		}
		else if (is_in_class)
		{
			/* [:alpha:], but not [:<:], [.a.] or [=a=] */
			if (is_named_class(c))
				c = strchr(c, ']');
			else if (c[0] == '[' && c[1] != '\0' && strchr(":.=", c[1]) != NULL)
				return false;
			else
				is_in_class = *c != ']';
		}
		else if (*c == '[')
		{
			c += c[1] == '^';
			c += c[1] == ']';
			is_in_class = true;
			last = CHARACTER;
		}
		else if (strchr("*+?{", *c) != NULL)
		{
			const bool is_lazy = *c == '?' && last == QUANTIFIER;

			if (last != CHARACTER &&
				(needs_group || (last != GROUP && !is_lazy)))
				return false;
			if (*c == '{' && (!isdigit((uint8_t) c[1]) ||
							  *(c += 1 + strspn(c + 1, "0123456789,")) != '}'))
				return false;
			last = is_lazy ? NOTHING : QUANTIFIER;
		}
		else if (strncmp(c, "(?:", 3) == 0)
		{
			c += 2;
			last = NOTHING;
		}
		else if (*c == '|' && needs_group)
			return false;
		else
		{
			*has_group |= *c == '(';
			last = *c == ')' ? GROUP : strchr("(|^$", *c) ? NOTHING : CHARACTER;
		}
	}
	return true;
}

/* Does the text begin with a class that has only characters of ASCII? */
static bool
is_named_class(const char *text)
{
	static const char *const classes[] = {"[:alnum:]", "[:alpha:]", "[:digit:]",
										  "[:lower:]", "[:punct:]", "[:space:]",
										  "[:upper:]", "[:xdigit:]"};

	for (size_t i = 0; i < lengthof(classes); i++)
		if (strncmp(text, classes[i], strlen(classes[i])) == 0)
			return true;
	return false;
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
