/*
 * arraytext.c
 *    PostgreSQL's arrays as text: {a,"b c",NULL}.
 */
#include "server.h"

/* this layer and below */
#include "arraytext.h"

static bool needs_quotes(Bytes element);
static Bytes read_quoted(ArrayReader *reader);
static Bytes read_plain(ArrayReader *reader);

/*
 * Append an element; a null pointer stands for NULL.  The buffer must hold
 * nothing but this array.
 */
void
arraytext_add(Buf *out, const Bytes *element)
{
	buf_put_u8(out, out->len == 0 ? '{' : ',');
	if (element == NULL)
		buf_append(out, "NULL", 4);
	else if (!needs_quotes(*element))
		buf_append(out, element->data, element->len);
	else
		buf_put_quoted(out, *element, '"', '\\');
}

void
arraytext_end(Buf *out)
{
	if (out->len == 0)
		buf_put_u8(out, '{');
	buf_put_u8(out, '}');
}

void
arraytext_open(ArrayReader *reader, Bytes text)
{
	reader->text = cursor_make(text);
	reader->is_vector = text.len == 0 || text.data[0] != '{';
	buf_init(&reader->element, NULL);
	if (!reader->is_vector)
		reader->text.pos++;
}

/*
 * Read the next element; its data is NULL for SQL's NULL.  Returns false at the
 * end.
 */
bool
arraytext_next(ArrayReader *reader, Bytes *element)
{
	Cursor *text = &reader->text;

	Assert(text->pos <= text->end);
	while (reader->is_vector && text->pos < text->end && *text->pos == ' ')
		text->pos++;
	if (text->pos == text->end || (!reader->is_vector && *text->pos == '}'))
		return false;
	if (!reader->is_vector && *text->pos == '"')
		*element = read_quoted(reader);
	else
	{
		*element = read_plain(reader);
		if (bytes_equal_nocase(*element, "NULL"))
			*element = BYTES_EMPTY;
	}
	/* the comma, or another separator */
	if (text->pos < text->end && *text->pos != '}')
		text->pos++;
	return true;
}

void
arraytext_close(ArrayReader *reader)
{
	buf_free(&reader->element);
}

/* Without quotes, it would be something else than this text. */
static bool
needs_quotes(Bytes element)
{
	if (element.len == 0 || bytes_equal_nocase(element, "NULL"))
		return true;
	for (size_t i = 0; i < element.len; i++)
	{
		if (element.data[i] != '\0' &&
			strchr("{}\",\\ \t\n\r\v\f", element.data[i]) != NULL)
			return true;
	}
	return false;
}

/*
 * Read an element in double quotes.  The result is valid until the next call.
 */
static Bytes
read_quoted(ArrayReader *reader)
{
	Cursor *text = &reader->text;

	Assert(text->pos < text->end && *text->pos == '"');
	reader->element.len = 0;
	/* so that the data of an empty element is not NULL */
	(void) buf_reserve(&reader->element, 1);
	for (text->pos++; text->pos < text->end && *text->pos != '"'; text->pos++)
	{
		if (*text->pos == '\\' && text->pos + 1 < text->end)
			text->pos++;
		buf_put_u8(&reader->element, *text->pos);
	}
	if (text->pos < text->end)
		text->pos++;
	return buf_bytes(&reader->element);
}

static Bytes
read_plain(ArrayReader *reader)
{
	Cursor *text = &reader->text;
	const uint8_t *begin = text->pos;

	while (text->pos < text->end &&
		   (reader->is_vector ? *text->pos != ' ' :
								*text->pos != ',' && *text->pos != '}'))
		text->pos++;
	return bytes_make(begin, (size_t) (text->pos - begin));
}
