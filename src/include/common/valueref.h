/*
 * valueref.h
 *    A reply that refers to keys and values in the store instead of copying
 *    them.
 *
 *  body | ValueRef | ValueRef | ... | fields, without the referenced bytes |
 *
 * The apply thread makes such a body (state/mvcc/valueref.c).  The requesting
 * backend assembles the response in its own memory (request/result.c).
 */
#ifndef COMMON_VALUEREF_H
#define COMMON_VALUEREF_H

#include <stddef.h>

#include "lib/bytes.h"

typedef struct ValueRef
{
	size_t offset; /* in the fields; ascending */
	Bytes bytes;   /* store memory, to be inserted there */
} ValueRef;

#endif /* COMMON_VALUEREF_H */
