/*
 * rowset.h
 *    The rows of a result, as the files that print them see them.
 */
#ifndef CLAVSQL_ROWSET_H
#define CLAVSQL_ROWSET_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#include "lib/bytes.h"

/* how a value looks in JSON, and at which side of its column it stands */
typedef enum ValueKind
{
	VALUE_TEXT,
	VALUE_NUMBER,
	VALUE_BOOL, /* "t" or "f" */
	VALUE_JSON,
	VALUE_ARRAY /* PostgreSQL's form of text[]: {a,"b c",NULL} */
} ValueKind;

typedef struct Column
{
	const char *name;
	ValueKind kind;
} Column;

typedef struct Cell
{
	Bytes text;
	bool is_null;
} Cell;

typedef struct Rowset
{
	const Column *columns;
	uint32_t ncolumns;
	const Cell *cells; /* row by row */
	uint32_t nrows;
} Rowset;

static inline const Cell *
rowset_cell(const Rowset *rows, uint32_t row, uint32_t column)
{
	return &rows->cells[(size_t) row * rows->ncolumns + column];
}

typedef enum Format
{
	FORMAT_ALIGNED,
	FORMAT_EXPANDED,  /* a line for each value */
	FORMAT_UNALIGNED, /* values with | between them */
	FORMAT_CSV,
	FORMAT_JSON
} Format;

typedef struct Style
{
	Format format;
	bool rows_only;	   /* no names of columns, no count of rows */
	bool for_terminal; /* escape what would harm it */
	const char *null_text;
} Style;

/* ---- table.c: for people ---- */

/* FORMAT_ALIGNED */
extern void table_print(FILE *out, const Rowset *rows, const Style *style);
/* FORMAT_EXPANDED */
extern void table_print_expanded(FILE *out, const Rowset *rows,
								 const Style *style);

/* ---- records.c: for programs ---- */

/*
 * A result may come in parts, so that its size does not matter: begin, any
 * number of rows, end.  For the other formats.
 */
extern void records_begin(FILE *out, const Rowset *rows, const Style *style);
/* nbefore: how many rows were printed before these */
extern void records_print(FILE *out, const Rowset *rows, const Style *style,
						  uint64_t nbefore);
extern void records_end(FILE *out, const Style *style, uint64_t nrows);

#endif /* CLAVSQL_ROWSET_H */
