/*
 * arraytext.h
 *    PostgreSQL's arrays as text: {a,"b c",NULL}.
 */
#ifndef CONSOLE_ENGINE_ARRAYTEXT_H
#define CONSOLE_ENGINE_ARRAYTEXT_H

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
 * Reads an array of one dimension, and also the form of int2vector and
 * oidvector: 1 2 3. What is malformed is read in some way, and always to its
 * end.
 */
typedef struct ArrayReader
{
	Cursor text;
	bool is_vector;
	Buf element; /* where quoted elements are unescaped */
} ArrayReader;

extern void arraytext_open(ArrayReader *reader, Bytes text);
/*
 * False: there are no more.  *element is good until the next call; its data is
 * NULL for an element that is NULL.
 */
extern bool arraytext_next(ArrayReader *reader, Bytes *element);
extern void arraytext_close(ArrayReader *reader);

#endif /* CONSOLE_ENGINE_ARRAYTEXT_H */
