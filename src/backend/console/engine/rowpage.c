/*
 * rowpage.c
 *    Rows of a table as bytes, for another member.
 *
 *  page    table name, number of columns u8, column names, values
 *  value   RowValueKind u8, number varint, bytes     texts with their length
 *
 * The members may run different releases, so the reader finds a column by its
 * name.  It skips a column that it does not know.  A column that the page
 * lacks is NULL, and so is a value of an unknown kind.
 */
#include "server.h"

/* this layer and below */
#include "rowpage.h"

static bool open_page(RowPages *pages, Bytes page);
static bool get_row(RowPages *pages, RowValue *row);

/* Begin a page with the names of the table and its columns. */
void
rowpage_put_head(const RowSource *source, Buf *out)
{
	Assert(source->ncolumns <= ROWPAGE_MAX_COLUMNS);
	buf_put_bytes(out, bytes_from_cstr(source->name));
	buf_put_u8(out, (uint8_t) source->ncolumns);
	for (uint32_t i = 0; i < source->ncolumns; i++)
		buf_put_bytes(out, bytes_from_cstr(source->columns[i].name));
}

void
rowpage_put_row(const RowSource *source, const RowValue *row, Buf *out)
{
	for (const RowValue *value = row; value < row + source->ncolumns; value++)
	{
		uint64_t number = (uint64_t) value->number;

		if (value->kind == ROW_REAL)
			memcpy(&number, &value->real, sizeof(number));
		buf_put_u8(out, (uint8_t) value->kind);
		buf_put_varint(out, number);
		buf_put_bytes(out, value->bytes);
	}
}

/*
 * Validate a page from another member by decoding all of it.  Returns the
 * number of rows, or -1.
 */
int64_t
rowpage_count_rows(const RowSource *source, Bytes page)
{
	RowPages pages = {.source = source};
	RowValue row[ROWPAGE_MAX_COLUMNS];
	int64_t nrows = 0;

	Assert(source->ncolumns <= lengthof(row));
	if (!open_page(&pages, page))
		return -1;
	for (; cursor_left(&pages.rows) > 0; nrows++)
	{
		if (!get_row(&pages, row))
			return -1;
	}
	return nrows;
}

void
rowpage_begin_reading(RowPages *pages, const RowSource *source, Bytes list)
{
	*pages = (RowPages) {.source = source, .list = cursor_make(list)};
}

/*
 * Read the next row of this reader's table, skipping the pages of other tables.
 * The pages must have passed rowpage_count_rows(), because a malformed row
 * looks like the end here.
 */
bool
rowpage_read_row(RowPages *pages, RowValue *row)
{
	Bytes page;

	while (cursor_left(&pages->rows) == 0)
	{
		if (!cursor_get_bytes(&pages->list, &page))
			return false;
		(void) open_page(pages, page);
	}
	return get_row(pages, row);
}

/*
 * Read a page's head, and map its columns to ours by name.  Returns false if
 * the head is malformed or belongs to another table.
 */
static bool
open_page(RowPages *pages, Bytes page)
{
	const RowSource *source = pages->source;
	Cursor cur = cursor_make(page);
	Bytes name;

	if (!cursor_get_bytes(&cur, &name) ||
		!bytes_equal_cstr(name, source->name) ||
		!cursor_get_u8(&cur, &pages->ncolumns) || pages->ncolumns == 0 ||
		pages->ncolumns > ROWPAGE_MAX_COLUMNS)
		return false;
	for (uint32_t i = 0; i < pages->ncolumns; i++)
	{
		uint8_t own = 0;

		if (!cursor_get_bytes(&cur, &name))
			return false;
		while (own < source->ncolumns &&
			   !bytes_equal_cstr(name, source->columns[own].name))
			own++;
		pages->columns[i] = own;
	}
	pages->rows = cur;
	return true;
}

/*
 * Decode one row into the source's column order.  Returns false if it is
 * truncated.
 */
static bool
get_row(RowPages *pages, RowValue *row)
{
	memset(row, 0, pages->source->ncolumns * sizeof(*row));
	for (uint32_t i = 0; i < pages->ncolumns; i++)
	{
		RowValue value = {.is_lasting = true};
		uint64_t number;
		uint8_t kind;

		if (!cursor_get_u8(&pages->rows, &kind) ||
			!cursor_get_varint(&pages->rows, &number) ||
			!cursor_get_bytes(&pages->rows, &value.bytes))
			return false;
		if (kind > ROW_BYTES || pages->columns[i] == pages->source->ncolumns)
			continue;
		value.kind = (RowValueKind) kind;
		if (kind == ROW_REAL)
			memcpy(&value.real, &number, sizeof(number));
		else
			value.number = (int64_t) number;
		row[pages->columns[i]] = value;
	}
	return true;
}
