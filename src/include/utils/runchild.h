/*
 * runchild.h
 *    Work of the postmaster that leaves nothing in its memory.
 */
#ifndef UTILS_RUNCHILD_H
#define UTILS_RUNCHILD_H

#include <stdbool.h>
#include <stddef.h>

#include "lib/buf.h"

/* False with a line in error. */
typedef bool (*ChildFn)(const void *arg, char *error, size_t error_size);

/*
 * Call work in a child that ends afterwards, and wait for it.  Returns its
 * result, with its error.
 */
extern bool run_in_child(ChildFn work, const void *arg, char *error,
						 size_t error_size);

/* The same for work that has a result, which it appends to `output`. */
typedef bool (*ChildOutputFn)(const void *arg, Buf *output, char *error,
							  size_t error_size);

/* On success the child's result replaces the contents of *output. */
extern bool run_in_child_with_output(ChildOutputFn work, const void *arg,
									 Buf *output, char *error,
									 size_t error_size);

#endif /* UTILS_RUNCHILD_H */
