/*
 * safetext.h
 *    Text of others on a terminal: how wide it is, and what must be escaped.
 *
 * A key or value may have any character, also those that move the cursor,
 * change the title of the window or change the direction of writing.  On a
 * terminal they are shown as escapes.  All functions need a UTF-8 locale.
 */
#ifndef CLAVSQL_SAFETEXT_H
#define CLAVSQL_SAFETEXT_H

#include <stdbool.h>
#include <stdio.h>

#include "lib/buf.h"
#include "lib/bytes.h"

/* The user's locale if it has UTF-8, as the server's texts do, else C.UTF-8. */
extern void safetext_set_locale(void);

typedef enum SafeLines
{
	SAFE_ONE_LINE,	/* a line break is shown as \n */
	SAFE_KEEP_LINES /* it stays one, and so does a tab */
} SafeLines;

/*
 * Append the text with escapes: \n, \t, \x1b, \u202e.  Returns the columns that
 * it takes on a terminal.
 */
extern size_t safetext_put(Buf *out, Bytes text, SafeLines lines);

/* The columns that safetext_put() would take, in one line. */
extern size_t safetext_width(Bytes text);

/* The same to a file; for messages of the server, whose lines are kept. */
extern void safetext_print(FILE *out, const char *text);

/*
 * The length of the character at text.data[pos], and its columns.  -1: it has
 * to be escaped.  Malformed UTF-8 is one byte long.
 */
extern size_t safetext_next(Bytes text, size_t pos, uint32_t *code,
							int *columns);

#endif /* CLAVSQL_SAFETEXT_H */
