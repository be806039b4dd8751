/*
 * rowpage.h
 *    Rows of a table as bytes, for another member.
 */
#ifndef CONSOLE_ENGINE_ROWPAGE_H
#define CONSOLE_ENGINE_ROWPAGE_H

#include "lib/buf.h"
#include "rowsource.h"

#define ROWPAGE_MAX_COLUMNS 128

/* A reader of a list of pages; its fields are for rowpage.c. */
typedef struct RowPages
{
	const RowSource *source;
	Cursor list;	  /* the pages after the current one */
	Cursor rows;	  /* the rest of the current one */
	uint8_t ncolumns; /* of that page */
	/*
	 * for each of them the column of the source; ncolumns of the source: none
	 */
	uint8_t columns[ROWPAGE_MAX_COLUMNS];
} RowPages;

/* A page is a head, and any number of rows with all columns of the source. */
extern void rowpage_put_head(const RowSource *source, Buf *out);
extern void rowpage_put_row(const RowSource *source, const RowValue *row,
							Buf *out);

/* The number of rows, or -1 if this is not a valid page of the table. */
extern int64_t rowpage_count_rows(const RowSource *source, Bytes page);

/*
 * list: valid pages, each written with buf_put_bytes().  The reader skips those
 * of other tables.
 */
extern void rowpage_begin_reading(RowPages *pages, const RowSource *source,
								  Bytes list);
/*
 * Set all columns of the row, which borrows from the list.  False at the end.
 */
extern bool rowpage_read_row(RowPages *pages, RowValue *row);

#endif /* CONSOLE_ENGINE_ROWPAGE_H */
