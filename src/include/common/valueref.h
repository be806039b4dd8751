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

#include <stdbool.h>
#include <stddef.h>

typedef struct ValueRef
{
	size_t offset; /* in the fields; ascending */
	const struct KvVersion *kv;
	bool is_value; /* its value is to be inserted there, and not its key */
} ValueRef;

#endif /* COMMON_VALUEREF_H */
