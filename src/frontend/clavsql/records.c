/*
 * records.c
 *    Rows for programs: JSON, CSV (RFC 4180), or values with | between them.
 *
 * JSON is one array with an object for each row, also if there is none.  CSV
 * and plain values are the bytes of the server, except on a terminal.
 */
#include "server.h"

/* lib and utils */
#include "lib/buf.h"
#include "lib/jsontext.h"

/* this program */
#include "rowset.h"
#include "safetext.h"

static void put_json_row(Buf *line, const Rowset *rows, uint32_t row);
static void put_json_value(Buf *line, const Cell *cell, ValueKind kind);
static void put_json_array(Buf *line, Bytes text);
static size_t array_element(Bytes text, size_t pos, Buf *element,
							bool *is_null);
static bool is_json_number(Bytes text);
static void put_json_string(Buf *line, Bytes text);
static void put_json_chars(Buf *line, Bytes text, bool is_string);
static void put_csv_value(Buf *line, Bytes text);
static void put_separator(Buf *line, uint32_t column, const Style *style);
static void put_value(Buf *line, Bytes text, const Style *style);
static void flush_line(FILE *out, Buf *line, const Style *style);

/*
 * Print the opening bracket of JSON, or the line with the names of the columns.
 */
void
records_begin(FILE *out, const Rowset *rows, const Style *style)
{
	Buf line;

	if (style->format == FORMAT_JSON)
	{
		fputc('[', out);
		return;
	}
	if (style->rows_only)
		return;
	buf_init(&line, NULL);
	for (uint32_t j = 0; j < rows->ncolumns; j++)
	{
		put_separator(&line, j, style);
		put_value(&line, bytes_from_cstr(rows->columns[j].name), style);
	}
	flush_line(out, &line, style);
	buf_free(&line);
}

/* Print one part of a result.  nbefore rows have been printed already. */
void
records_print(FILE *out, const Rowset *rows, const Style *style,
			  uint64_t nbefore)
{
	Buf line;

	buf_init(&line, NULL);
	for (uint32_t i = 0; i < rows->nrows && !ferror(out); i++)
	{
		if (style->format == FORMAT_JSON)
		{
			fputs(nbefore + i == 0 ? "\n" : ",\n", out);
			put_json_row(&line, rows, i);
			buf_write(&line, out);
			line.len = 0;
			continue;
		}
		for (uint32_t j = 0; j < rows->ncolumns; j++)
		{
			const Cell *cell = rowset_cell(rows, i, j);

			put_separator(&line, j, style);
			/* in CSV an empty text has quotes, and NULL has none */
			if (cell->is_null)
				buf_append(&line, style->null_text, strlen(style->null_text));
			else
				put_value(&line, cell->text, style);
		}
		flush_line(out, &line, style);
	}
	buf_free(&line);
}

void
records_end(FILE *out, const Style *style, uint64_t nrows)
{
	if (style->format == FORMAT_JSON)
		fputs(nrows == 0 ? "]\n" : "\n]\n", out);
	else if (style->format == FORMAT_UNALIGNED && !style->rows_only)
		fprintf(out, "(%" PRIu64 " row%s)\n", nrows, nrows == 1 ? "" : "s");
}

/* ---- JSON ---- */

static void
put_json_row(Buf *line, const Rowset *rows, uint32_t row)
{
	buf_put_u8(line, '{');
	for (uint32_t j = 0; j < rows->ncolumns; j++)
	{
		if (j > 0)
			buf_append(line, ", ", 2);
		put_json_string(line, bytes_from_cstr(rows->columns[j].name));
		buf_append(line, ": ", 2);
		put_json_value(line, rowset_cell(rows, row, j), rows->columns[j].kind);
	}
	buf_put_u8(line, '}');
}

/* Append a cell as the JSON type that fits its column, or else as a string. */
static void
put_json_value(Buf *line, const Cell *cell, ValueKind kind)
{
	if (cell->is_null)
		buf_append(line, "null", 4);
	else if (kind == VALUE_BOOL)
		buf_printf(line, bytes_equal_cstr(cell->text, "t") ? "true" : "false");
	else if (kind == VALUE_NUMBER && is_json_number(cell->text))
		buf_append(line, cell->text.data, cell->text.len);
	else if (kind == VALUE_JSON)
		put_json_chars(line, cell->text, false);
	else if (kind == VALUE_ARRAY && cell->text.len >= 2 &&
			 cell->text.data[0] == '{')
		put_json_array(line, cell->text);
	else
		put_json_string(line, cell->text);
}

/* {a,"b c",NULL}; an array of arrays becomes one array of all elements */
static void
put_json_array(Buf *line, Bytes text)
{
	size_t pos = 0;
	bool is_first = true;
	Buf element;

	buf_init(&element, NULL);
	buf_put_u8(line, '[');
	while (pos < text.len)
	{
		bool is_null;

		if (strchr("{},", text.data[pos]) != NULL)
		{
			pos++;
			continue;
		}
		pos = array_element(text, pos, &element, &is_null);
		if (!is_first)
			buf_append(line, ", ", 2);
		if (is_null)
			buf_append(line, "null", 4);
		else
			put_json_string(line, buf_bytes(&element));
		is_first = false;
	}
	buf_put_u8(line, ']');
	buf_free(&element);
}

/* Read the element at pos without its quotes and escapes.  Returns its end. */
static size_t
array_element(Bytes text, size_t pos, Buf *element, bool *is_null)
{
	bool is_quoted = text.data[pos] == '"';

	element->len = 0;
	for (pos += is_quoted; pos < text.len; pos++)
	{
		uint8_t c = text.data[pos];

		if (is_quoted ? c == '"' : c == ',' || c == '}')
			break;
		if (c == '\\' && pos + 1 < text.len)
			c = text.data[++pos];
		buf_put_u8(element, c);
	}
	*is_null = !is_quoted && bytes_equal_cstr(buf_bytes(element), "NULL");
	return pos + is_quoted;
}

/* PostgreSQL's numbers are those of JSON, except NaN and Infinity. */
static bool
is_json_number(Bytes text)
{
	for (size_t i = 0; i < text.len; i++)
		if (strchr("0123456789+-.eE", text.data[i]) == NULL)
			return false;
	return text.len > 0;
}

static void
put_json_string(Buf *line, Bytes text)
{
	buf_put_u8(line, '"');
	put_json_chars(line, text, true);
	buf_put_u8(line, '"');
}

/*
 * Copy text into JSON.  A character that is unsafe for a terminal is written as
 * \u, which means the same.  Text that is JSON already has them in strings
 * only.
 */
static void
put_json_chars(Buf *line, Bytes text, bool is_string)
{
	size_t n;

	for (size_t pos = 0; pos < text.len; pos += n)
	{
		uint32_t code;
		int columns;

		n = safetext_next(text, pos, &code, &columns);
		if (!is_string && code < 0x7f)
			buf_put_u8(line, text.data[pos]);
		else
			(void) jsontext_put_char(line, text.data + pos, n,
									 columns >= 0 ? JSON_ESCAPE_MINIMAL :
													JSON_ESCAPE_NON_ASCII);
	}
}

/* ---- CSV and plain values ---- */

static void
put_separator(Buf *line, uint32_t column, const Style *style)
{
	if (column > 0)
		buf_put_u8(line, style->format == FORMAT_CSV ? ',' : '|');
}

static void
put_value(Buf *line, Bytes text, const Style *style)
{
	if (style->format == FORMAT_CSV)
		put_csv_value(line, text);
	else
		buf_append(line, text.data, text.len);
}

/* Append a CSV field.  An empty text gets quotes, to tell it from NULL. */
static void
put_csv_value(Buf *line, Bytes text)
{
	bool needs_quotes = text.len == 0;

	for (size_t i = 0; i < text.len && !needs_quotes; i++)
		needs_quotes = strchr(",\"\r\n", text.data[i]) != NULL;
	if (needs_quotes)
		buf_put_quoted(line, text, '"', '"');
	else
		buf_append(line, text.data, text.len);
}

/*
 * Print the line and empty the buffer.  Control characters are escaped for a
 * terminal.
 */
static void
flush_line(FILE *out, Buf *line, const Style *style)
{
	if (style->for_terminal)
	{
		Buf safe;

		buf_init(&safe, NULL);
		(void) safetext_put(&safe, buf_bytes(line), SAFE_KEEP_LINES);
		buf_write(&safe, out);
		buf_free(&safe);
	}
	else
		buf_write(line, out);
	fputc('\n', out);
	line->len = 0;
}
