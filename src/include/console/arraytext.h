/*
 * arraytext.h
 *    PostgreSQL's arrays as text: {a,"b c",NULL}.
 */
#ifndef CONSOLE_ARRAYTEXT_H
#define CONSOLE_ARRAYTEXT_H

#include <stdbool.h>

#include "lib/buf.h"

/*
 * Append an element to an array that begins in an empty buffer.  NULL is an
 * element, too.
 */
extern void arraytext_add(Buf *out, const Bytes *element);
/* Close the array.  Without elements, it is {}. */
extern void arraytext_end(Buf *out);

/*
 * Reads an array of one dimension.  It stops where the text is malformed.
 */
typedef struct ArrayReader
{
	Cursor text;
	bool is_over;
	bool is_malformed;
	Buf element; /* where quoted elements are unescaped */
} ArrayReader;

extern void arraytext_open(ArrayReader *reader, Bytes text);
/*
 * False: there are no more.  *element is good until the next call; its data is
 * NULL for an element that is NULL.
 */
extern bool arraytext_next(ArrayReader *reader, Bytes *element);
extern void arraytext_close(ArrayReader *reader);

/* Order two elements, given as Bytes, as qsort() wants.  NULL comes last. */
extern int arraytext_compare_elements(const void *a, const void *b);

/*
 * The collation for text[], for sqlite3_create_collation().
 */
#define ARRAYTEXT_COLLATION "arrays"
extern int arraytext_compare(void *unused, int a_bytes, const void *a,
							 int b_bytes, const void *b);

#endif /* CONSOLE_ARRAYTEXT_H */
