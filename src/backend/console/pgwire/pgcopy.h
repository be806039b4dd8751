/*
 * pgcopy.h
 *    Lines of COPY ... TO STDOUT: PostgreSQL's text format, and CSV.
 */
#ifndef CONSOLE_PGWIRE_PGCOPY_H
#define CONSOLE_PGWIRE_PGCOPY_H

#include "console/console.h"
#include "lib/buf.h"

/* Append the values of a row as one line, with its end. */
extern void pgcopy_put_row(Buf *out, const ConsoleValue *values, uint32_t n,
						   bool is_csv);
/* The names of the columns as the first line. */
extern void pgcopy_put_header(Buf *out, const ConsoleColumn *columns,
							  uint32_t n, bool is_csv);

#endif /* CONSOLE_PGWIRE_PGCOPY_H */
