/*
 * table.c
 *    Rows for people: an aligned table, or a line for each value.
 *
 *   key    | version        -[ ROW 1 ]---------
 *  --------+---------       key     | /app/a
 *   /app/a |       3        version | 3
 *  (1 row)
 *
 * Every text is escaped for a terminal (safetext.h), also if the output is a
 * file: a file is read on a terminal later.
 */
#include "server.h"

/* lib and utils */
#include "lib/buf.h"
#include "utils/mmgr.h"

/* this program */
#include "interrupt.h"
#include "rowset.h"
#include "safetext.h"

static size_t *measure_columns(const Rowset *rows, const Style *style);
static void put_names(Buf *line, const Rowset *rows, const size_t *widths);
static void put_rule(Buf *line, const Rowset *rows, const size_t *widths);
static void put_row(Buf *line, const Rowset *rows, uint32_t row,
					const size_t *widths, const Style *style);
static void put_cell(Buf *line, Bytes text, size_t width, bool is_right,
					 bool is_last);
static void put_value_lines(Buf *out, Bytes text, size_t indent);
static void put_fill(Buf *line, char c, size_t n);
static Bytes cell_text(const Cell *cell, const Style *style);
static void flush_line(FILE *out, Buf *line);
static bool is_stopped(FILE *out);

/* Print the rows in aligned columns. */
void
table_print(FILE *out, const Rowset *rows, const Style *style)
{
	size_t *widths = measure_columns(rows, style);
	Buf line;

	buf_init(&line, NULL);
	if (!style->rows_only)
	{
		put_names(&line, rows, widths);
		put_rule(&line, rows, widths);
		flush_line(out, &line);
	}
	for (uint32_t i = 0; i < rows->nrows && !is_stopped(out); i++)
	{
		put_row(&line, rows, i, widths, style);
		flush_line(out, &line);
	}
	if (!style->rows_only)
		fprintf(out, "(%" PRIu32 " row%s)\n\n", rows->nrows,
				rows->nrows == 1 ? "" : "s");
	buf_free(&line);
	free(widths);
}

/* Print each row as a block with one line for each column. */
void
table_print_expanded(FILE *out, const Rowset *rows, const Style *style)
{
	size_t name_width = 0;
	Buf text;

	buf_init(&text, NULL);
	for (uint32_t i = 0; i < rows->ncolumns; i++)
		name_width = size_max(
			name_width, safetext_width(bytes_from_cstr(rows->columns[i].name)));
	for (uint32_t i = 0; i < rows->nrows && !is_stopped(out); i++)
	{
		if (!style->rows_only)
		{
			buf_printf(&text, "-[ ROW %" PRIu32 " ]", i + 1);
			put_fill(&text, '-', name_width + 20 - size_min(text.len, 20));
			buf_put_u8(&text, '\n');
		}
		for (uint32_t j = 0; j < rows->ncolumns; j++)
		{
			put_cell(&text, bytes_from_cstr(rows->columns[j].name), name_width,
					 false, false);
			buf_append(&text, " | ", 3);
			put_value_lines(&text, cell_text(rowset_cell(rows, i, j), style),
							name_width);
		}
		flush_line(out, &text);
	}
	if (!style->rows_only)
		fprintf(out, rows->nrows == 0 ? "(0 rows)\n\n" : "\n");
	buf_free(&text);
}

/* The caller frees the result. */
static size_t *
measure_columns(const Rowset *rows, const Style *style)
{
	size_t *widths = xcalloc(size_max(rows->ncolumns, 1), sizeof(*widths));

	for (uint32_t j = 0; j < rows->ncolumns; j++)
	{
		if (!style->rows_only)
			widths[j] = safetext_width(bytes_from_cstr(rows->columns[j].name));
		for (uint32_t i = 0; i < rows->nrows; i++)
			widths[j] = size_max(
				widths[j],
				safetext_width(cell_text(rowset_cell(rows, i, j), style)));
	}
	return widths;
}

static void
put_names(Buf *line, const Rowset *rows, const size_t *widths)
{
	for (uint32_t j = 0; j < rows->ncolumns; j++)
	{
		buf_append(line, j == 0 ? " " : " | ", j == 0 ? 1 : 3);
		put_cell(line, bytes_from_cstr(rows->columns[j].name), widths[j], false,
				 j + 1 == rows->ncolumns);
	}
	buf_put_u8(line, '\n');
}

static void
put_rule(Buf *line, const Rowset *rows, const size_t *widths)
{
	for (uint32_t j = 0; j < rows->ncolumns; j++)
	{
		if (j > 0)
			buf_put_u8(line, '+');
		put_fill(line, '-', widths[j] + 2);
	}
	buf_put_u8(line, '\n');
}

static void
put_row(Buf *line, const Rowset *rows, uint32_t row, const size_t *widths,
		const Style *style)
{
	for (uint32_t j = 0; j < rows->ncolumns; j++)
	{
		buf_append(line, j == 0 ? " " : " | ", j == 0 ? 1 : 3);
		put_cell(line, cell_text(rowset_cell(rows, row, j), style), widths[j],
				 rows->columns[j].kind == VALUE_NUMBER,
				 j + 1 == rows->ncolumns);
	}
	buf_put_u8(line, '\n');
}

/* The last cell of a line has no blanks behind it, so that it copies well. */
static void
put_cell(Buf *line, Bytes text, size_t width, bool is_right, bool is_last)
{
	size_t used;

	if (is_right)
		put_fill(line, ' ', width - safetext_width(text));
	used = safetext_put(line, text, SAFE_ONE_LINE);
	if (!is_right && !is_last)
		put_fill(line, ' ', width - used);
}

/* Values often are JSON or YAML of several lines, which stay lines here. */
static void
put_value_lines(Buf *out, Bytes text, size_t indent)
{
	while (text.len > 0)
	{
		const uint8_t *end = bytes_find(text, '\n');
		size_t n = end == NULL ? text.len : (size_t) (end - text.data);

		(void) safetext_put(out, bytes_make(text.data, n), SAFE_ONE_LINE);
		n = size_min(n + 1, text.len);
		text = bytes_make(text.data + n, text.len - n);
		if (end == NULL || text.len == 0)
			break;
		buf_put_u8(out, '\n');
		put_fill(out, ' ', indent);
		buf_append(out, " : ", 3);
	}
	buf_put_u8(out, '\n');
}

static void
put_fill(Buf *line, char c, size_t n)
{
	memset(buf_reserve(line, n), c, n);
	line->len += n;
}

static Bytes
cell_text(const Cell *cell, const Style *style)
{
	return cell->is_null ? bytes_from_cstr(style->null_text) : cell->text;
}

static void
flush_line(FILE *out, Buf *line)
{
	buf_write(line, out);
	line->len = 0;
}

/* The user has left the pager, or has seen enough. */
static bool
is_stopped(FILE *out)
{
	return ferror(out) || interrupt_is_pending();
}
