/*
 * pgcopy.c
 *    Lines of COPY ... TO STDOUT: PostgreSQL's text format, and CSV.
 *
 *          between values    null            special characters
 *  text    a tab             \N              \\ \t \n \r and so on
 *  CSV     a comma           nothing         the value is in quotes, and quotes in it are doubled
 *
 * In CSV an empty text is "", so that it differs from null.
 */
#include "server.h"

/* this layer and below */
#include "pgcopy.h"

static void put_text(Buf *out, Bytes value);
static void put_csv(Buf *out, Bytes value, bool is_alone);
static char escape_letter(uint8_t c);
static bool needs_quotes(Bytes value, bool is_alone);

void
pgcopy_put_row(Buf *out, const ConsoleValue *values, uint32_t n, bool is_csv)
{
	for (uint32_t i = 0; i < n; i++)
	{
		if (i > 0)
			buf_put_u8(out, is_csv ? ',' : '\t');
		if (is_csv && !values[i].is_null)
			put_csv(out, values[i].text, n == 1);
		else if (!is_csv && values[i].is_null)
			buf_append(out, "\\N", 2);
		else if (!is_csv)
			put_text(out, values[i].text);
	}
	buf_put_u8(out, '\n');
}

void
pgcopy_put_header(Buf *out, const ConsoleColumn *columns, uint32_t n,
				  bool is_csv)
{
	for (uint32_t i = 0; i < n; i++)
	{
		Bytes name = bytes_from_cstr(columns[i].name);

		if (i > 0)
			buf_put_u8(out, is_csv ? ',' : '\t');
		if (is_csv)
			put_csv(out, name, n == 1);
		else
			put_text(out, name);
	}
	buf_put_u8(out, '\n');
}

/* Append a value with the backslash escapes of COPY's text format. */
static void
put_text(Buf *out, Bytes value)
{
	size_t done = 0;

	for (size_t i = 0; i < value.len; i++)
	{
		char letter = escape_letter(value.data[i]);

		if (letter == '\0')
			continue;
		buf_append(out, value.data + done, i - done);
		buf_put_u8(out, '\\');
		buf_put_u8(out, (uint8_t) letter);
		done = i + 1;
	}
	buf_append(out, value.data + done, value.len - done);
}

/*
 * The letter that stands for a character behind a backslash; 0: the character
 * stands for itself.
 */
static char
escape_letter(uint8_t c)
{
	static const char specials[] = "\\\b\t\n\v\f\r";
	static const char letters[] = "\\btnvfr";
	const char *at = c == '\0' ? NULL : strchr(specials, c);

	return at == NULL ? '\0' : letters[at - specials];
}

/* Append a CSV field. is_alone says that the row has no other field. */
static void
put_csv(Buf *out, Bytes value, bool is_alone)
{
	if (needs_quotes(value, is_alone))
		buf_put_quoted(out, value, '"', '"');
	else
		buf_append(out, value.data, value.len);
}

static bool
needs_quotes(Bytes value, bool is_alone)
{
	/* alone in a line, \. would end the data for older clients */
	if (value.len == 0 || (is_alone && bytes_equal_cstr(value, "\\.")))
		return true;
	for (size_t i = 0; i < value.len; i++)
		if (strchr(",\"\r\n", value.data[i]) != NULL)
			return true;
	return false;
}
