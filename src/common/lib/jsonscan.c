/*
 * jsonscan.c
 *    Validates a JSON object and lists its members, without allocating memory.
 *
 * This is a recursive descent, which JSONSCAN_MAX_DEPTH bounds.  Each take_*()
 * function moves the cursor past one construct, or returns false.
 * regress/fuzz/fuzz_jsonscan.c compares the results with those of jansson.
 */
#include "server.h"

/* system */
#include <ctype.h>

/* this layer and below */
#include "lib/buf.h"
#include "lib/jsonscan.h"
#include "lib/utf8.h"

static bool take_object(Cursor *cur, int depth, JsonObject *object);
static bool take_member(Cursor *cur, int depth, JsonMember *member);
static bool take_value(Cursor *cur, int depth);
static bool take_array(Cursor *cur, int depth);
static bool take_string(Cursor *cur);
static bool take_escape(Cursor *cur);
static bool take_integer(Cursor *cur);
static bool take_word(Cursor *cur, Bytes word);
static bool take_punctuation(Cursor *cur, uint8_t c);
static bool take_byte(Cursor *cur, uint8_t c);
static void skip_spaces(Cursor *cur);

bool
jsonscan_object(Bytes text, JsonObject *object)
{
	Cursor cur = cursor_make(text);

	if (!take_object(&cur, 1, object))
		return false;
	skip_spaces(&cur);
	return cursor_left(&cur) == 0;
}

const JsonMember *
jsonscan_find(const JsonObject *object, Bytes name)
{
	Assert(object->n <= JSONSCAN_MAX_MEMBERS);
	for (uint32_t i = 0; i < object->n; i++)
	{
		if (bytes_equal(object->members[i].name, name))
			return &object->members[i];
	}
	return NULL;
}

/* depth counts this object and all that enclose it. */
static bool
take_object(Cursor *cur, int depth, JsonObject *object)
{
	object->n = 0;
	if (depth > JSONSCAN_MAX_DEPTH || !take_punctuation(cur, '{'))
		return false;
	if (take_punctuation(cur, '}'))
		return true;
	do
	{
		JsonMember member;

		if (object->n == JSONSCAN_MAX_MEMBERS ||
			!take_member(cur, depth, &member) ||
			jsonscan_find(object, member.name) != NULL)
			return false;
		object->members[object->n++] = member;
	} while (take_punctuation(cur, ','));
	return take_punctuation(cur, '}');
}

/* An escape is refused in a name, because it could disguise another name. */
static bool
take_member(Cursor *cur, int depth, JsonMember *member)
{
	const uint8_t *begin;

	skip_spaces(cur);
	begin = cur->pos;
	if (!take_string(cur))
		return false;
	member->name = bytes_make(begin + 1, (size_t) (cur->pos - begin) - 2);
	if (bytes_find(member->name, '\\') != NULL || !take_punctuation(cur, ':'))
		return false;
	skip_spaces(cur);
	begin = cur->pos;
	if (!take_value(cur, depth))
		return false;
	member->value = bytes_make(begin, (size_t) (cur->pos - begin));
	return true;
}

/* depth is that of the object or array that contains the value. */
static bool
take_value(Cursor *cur, int depth)
{
	JsonObject inner;

	skip_spaces(cur);
	if (cursor_left(cur) == 0)
		return false;
	switch (*cur->pos)
	{
		case '"':
			return take_string(cur);
		case '{':
			return take_object(cur, depth + 1, &inner);
		case '[':
			return take_array(cur, depth + 1);
		case 't':
			return take_word(cur, BYTES_LITERAL("true"));
		case 'f':
			return take_word(cur, BYTES_LITERAL("false"));
		case 'n':
			return take_word(cur, BYTES_LITERAL("null"));
		default:
			return take_integer(cur);
	}
}

/* depth counts this array and all that enclose it. */
static bool
take_array(Cursor *cur, int depth)
{
	if (depth > JSONSCAN_MAX_DEPTH || !take_byte(cur, '['))
		return false;
	if (take_punctuation(cur, ']'))
		return true;
	do
	{
		if (!take_value(cur, depth))
			return false;
	} while (take_punctuation(cur, ','));
	return take_punctuation(cur, ']');
}

/* Includes both quotes. */
static bool
take_string(Cursor *cur)
{
	if (!take_byte(cur, '"'))
		return false;
	while (cur->pos < cur->end && *cur->pos != '"')
	{
		const uint8_t c = *cur->pos;
		const size_t n = utf8_sequence(cur->pos, cursor_left(cur));

		if (c < ' ' || n == 0)
			return false;
		cur->pos += n;
		if (c == '\\' && !take_escape(cur))
			return false;
	}
	return take_byte(cur, '"');
}

/* The part of an escape that follows the backslash (RFC 8259, section 7). */
static bool
take_escape(Cursor *cur)
{
	static const char letters[] = "\"\\/bfnrt";
	Bytes digits;
	uint8_t c;

	if (!cursor_get_u8(cur, &c))
		return false;
	if (c != 'u')
		return memchr(letters, c, strlen(letters)) != NULL;
	if (!cursor_get_raw(cur, 4, &digits))
		return false;
	for (size_t i = 0; i < digits.len; i++)
	{
		if (!isxdigit(digits.data[i]))
			return false;
	}
	/* the surrogates are d800 to dfff */
	return tolower(digits.data[0]) != 'd' || digits.data[1] < '8';
}

/* A zero ends the number, so the caller rejects any digits that follow it. */
static bool
take_integer(Cursor *cur)
{
	const uint64_t limit = (uint64_t) INT64_MAX + take_byte(cur, '-');
	uint64_t magnitude = 0;

	if (take_byte(cur, '0'))
		return true;
	for (; cur->pos < cur->end && isdigit(*cur->pos); cur->pos++)
	{
		const uint64_t digit = (uint64_t) (*cur->pos - '0');

		if (magnitude > (limit - digit) / 10)
			return false;
		magnitude = magnitude * 10 + digit;
	}
	return magnitude > 0;
}

static bool
take_word(Cursor *cur, Bytes word)
{
	Bytes found;

	return cursor_get_raw(cur, word.len, &found) && bytes_equal(found, word);
}

/* Like take_byte(), but spaces may precede the character. */
static bool
take_punctuation(Cursor *cur, uint8_t c)
{
	skip_spaces(cur);
	return take_byte(cur, c);
}

/* Does not move the cursor if another byte follows, or none. */
static bool
take_byte(Cursor *cur, uint8_t c)
{
	if (cur->pos == cur->end || *cur->pos != c)
		return false;
	cur->pos++;
	return true;
}

static void
skip_spaces(Cursor *cur)
{
	while (take_byte(cur, ' '))
		;
}
