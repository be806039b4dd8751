/*
 * arraytext.c
 *    PostgreSQL's arrays as text: {a,"b c",NULL}.
 */
#include "server.h"

/* system */
#include <ctype.h>

/* this layer and below */
#include "console/arraytext.h"

static bool needs_quotes(Bytes element);
static Bytes read_quoted(ArrayReader *reader);
static Bytes read_plain(ArrayReader *reader);
static bool take(ArrayReader *reader, char c);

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
	*reader = (ArrayReader) {.text = cursor_make(text)};
	buf_init(&reader->element, NULL);
	reader->is_malformed = !take(reader, '{');
	reader->is_over = take(reader, '}');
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
	reader->is_malformed |= reader->is_over != (text->pos == text->end);
	if (reader->is_over || reader->is_malformed)
		return false;
	if (*text->pos == '"')
		*element = read_quoted(reader);
	else
	{
		*element = read_plain(reader);
		reader->is_malformed = element->len == 0;
		if (bytes_equal_nocase(*element, "NULL"))
			*element = BYTES_EMPTY;
	}
	reader->is_over = take(reader, '}');
	reader->is_malformed |= !reader->is_over && !take(reader, ',');
	return true;
}

void
arraytext_close(ArrayReader *reader)
{
	buf_free(&reader->element);
}

int
arraytext_compare_elements(const void *a, const void *b)
{
	const Bytes *x = a;
	const Bytes *y = b;

	if (x->data == NULL || y->data == NULL)
		return (x->data == NULL) - (y->data == NULL);
	return bytes_compare(*x, *y);
}

int
arraytext_compare(void *unused, int a_bytes, const void *a, int b_bytes,
				  const void *b)
{
	ArrayReader left;
	ArrayReader right;
	int order = 0;

	arraytext_open(&left, bytes_make(a, (size_t) a_bytes));
	arraytext_open(&right, bytes_make(b, (size_t) b_bytes));
	for (bool has_both = true; has_both && order == 0;)
	{
		Bytes x;
		Bytes y;
		const bool has_x = arraytext_next(&left, &x);
		const bool has_y = arraytext_next(&right, &y);

		has_both = has_x && has_y;
		order = has_both ? arraytext_compare_elements(&x, &y) : has_x - has_y;
	}
	arraytext_close(&left);
	arraytext_close(&right);
	return order;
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

/* Read an element without quotes, and without the blanks behind it. */
static Bytes
read_plain(ArrayReader *reader)
{
	Cursor *text = &reader->text;
	const uint8_t *begin = text->pos;

	while (text->pos < text->end && memchr(",{}\"\\", *text->pos, 5) == NULL)
		text->pos++;
	while (text->pos > begin && isspace(text->pos[-1]))
		text->pos--;
	return bytes_make(begin, (size_t) (text->pos - begin));
}

/* Pass the character, if it is next, and the blanks on both of its sides. */
static bool
take(ArrayReader *reader, char c)
{
	Cursor *text = &reader->text;
	bool is_taken = false;

	for (; text->pos < text->end; text->pos++)
	{
		if (*text->pos == (uint8_t) c && !is_taken)
			is_taken = true;
		else if (!isspace(*text->pos))
			break;
	}
	return is_taken;
}
