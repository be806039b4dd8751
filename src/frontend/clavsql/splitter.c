/*
 * splitter.c
 *    Finds where a statement ends.
 *
 * The scanner remembers its position, so that a statement of many lines is read
 * once, not once for each line.  It knows PostgreSQL's strings, names and
 * comments, and no statement: the server judges the rest.
 */
#include "server.h"

/* system */
#include <ctype.h>

/* this program */
#include "splitter.h"

static void read_plain(Splitter *splitter, Bytes text);
static void read_quoted(Splitter *splitter, Bytes text, char quote);
static void read_dollar(Splitter *splitter, Bytes text);
static void read_comment(Splitter *splitter, Bytes text);
static void skip_line(Splitter *splitter, Bytes text);
static size_t dollar_tag(Bytes text, size_t pos);
static bool is_escape_string(Bytes text, size_t quote);
static bool is_word(uint8_t c);
static bool begins_with(Bytes text, size_t pos, const char *what);

/*
 * Advance past the next semicolon, or up to the next backslash, outside quotes
 * and comments.  After SPLIT_UNFINISHED, call again with more text appended.
 */
SplitEnd
split_next(Splitter *splitter, Bytes text)
{
	while (splitter->pos < text.len)
	{
		switch (splitter->inside)
		{
			case INSIDE_NOTHING:
				if (text.data[splitter->pos] == '\\')
					return SPLIT_BACKSLASH;
				if (text.data[splitter->pos] == ';')
				{
					splitter->pos++;
					return SPLIT_SEMICOLON;
				}
				read_plain(splitter, text);
				break;
			case INSIDE_STRING:
			case INSIDE_ESCAPE_STRING:
				read_quoted(splitter, text, '\'');
				break;
			case INSIDE_NAME:
				read_quoted(splitter, text, '"');
				break;
			case INSIDE_DOLLAR:
				read_dollar(splitter, text);
				break;
			case INSIDE_COMMENT:
				read_comment(splitter, text);
				break;
		}
	}
	return SPLIT_UNFINISHED;
}

/* One character outside of quotes, or the beginning of what has an end. */
static void
read_plain(Splitter *splitter, Bytes text)
{
	size_t pos = splitter->pos++;
	uint8_t c = text.data[pos];

	if (begins_with(text, pos, "--"))
	{
		skip_line(splitter, text);
		return;
	}
	if (begins_with(text, pos, "/*"))
	{
		splitter->inside = INSIDE_COMMENT;
		splitter->depth = 1;
		splitter->pos++;
		return;
	}
	if (!isspace(c))
		splitter->has_words = true;
	if (c == '\'')
		splitter->inside =
			is_escape_string(text, pos) ? INSIDE_ESCAPE_STRING : INSIDE_STRING;
	else if (c == '"')
		splitter->inside = INSIDE_NAME;
	else if (c == '$' && dollar_tag(text, pos) > 0)
	{
		splitter->inside = INSIDE_DOLLAR;
		splitter->tag_begin = pos;
		splitter->tag_len = dollar_tag(text, pos);
		splitter->pos = pos + splitter->tag_len;
	}
}

/* A doubled quote ends the string and begins the next one: it needs no rule. */
static void
read_quoted(Splitter *splitter, Bytes text, char quote)
{
	uint8_t c = text.data[splitter->pos++];

	if (c == '\\' && splitter->inside == INSIDE_ESCAPE_STRING)
		splitter->pos = size_min(splitter->pos + 1, text.len);
	else if (c == quote && splitter->inside == INSIDE_ESCAPE_STRING &&
			 begins_with(text, splitter->pos, "'"))
		splitter->pos++; /* the rest of the string still has escapes */
	else if (c == quote)
		splitter->inside = INSIDE_NOTHING;
}

static void
read_dollar(Splitter *splitter, Bytes text)
{
	const uint8_t *tag = text.data + splitter->tag_begin;

	if (text.len - splitter->pos < splitter->tag_len ||
		memcmp(text.data + splitter->pos, tag, splitter->tag_len) != 0)
	{
		splitter->pos++;
		return;
	}
	splitter->pos += splitter->tag_len;
	splitter->inside = INSIDE_NOTHING;
}

/* Take one step inside a block comment.  Such comments nest. */
static void
read_comment(Splitter *splitter, Bytes text)
{
	Assert(splitter->inside == INSIDE_COMMENT && splitter->depth > 0);
	if (begins_with(text, splitter->pos, "/*"))
	{
		splitter->depth++;
		splitter->pos += 2;
	}
	else if (begins_with(text, splitter->pos, "*/"))
	{
		if (--splitter->depth == 0)
			splitter->inside = INSIDE_NOTHING;
		splitter->pos += 2;
	}
	else
		splitter->pos++;
}

static void
skip_line(Splitter *splitter, Bytes text)
{
	while (splitter->pos < text.len && text.data[splitter->pos] != '\n')
		splitter->pos++;
}

/* The length of "$tag$" at pos, or 0: "$1" is a parameter, "a$b" a name. */
static size_t
dollar_tag(Bytes text, size_t pos)
{
	size_t end = pos + 1;

	if (pos > 0 && is_word(text.data[pos - 1]))
		return 0;
	if (end < text.len && isdigit(text.data[end]))
		return 0;
	while (end < text.len && text.data[end] != '$' && is_word(text.data[end]))
		end++;
	return end < text.len && text.data[end] == '$' ? end + 1 - pos : 0;
}

/* Is there an E of its own before the quote? */
static bool
is_escape_string(Bytes text, size_t quote)
{
	return quote > 0 && (text.data[quote - 1] | 0x20) == 'e' &&
		   (quote == 1 || !is_word(text.data[quote - 2]));
}

static bool
is_word(uint8_t c)
{
	return isalnum(c) || c == '_' || c == '$' || c >= 0x80;
}

static bool
begins_with(Bytes text, size_t pos, const char *what)
{
	size_t len = strlen(what);

	return text.len - pos >= len && memcmp(text.data + pos, what, len) == 0;
}
