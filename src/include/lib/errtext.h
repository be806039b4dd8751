/*
 * errtext.h
 *    For functions that return false and explain why in the caller's buffer.
 */
#ifndef LIB_ERRTEXT_H
#define LIB_ERRTEXT_H

#include <stdbool.h>
#include <stdio.h>

/* snprintf(), then false.  A macro, so that the compiler sees the result. */
#define errtext_fail(error, error_size, ...) \
	(snprintf(error, error_size, __VA_ARGS__), false)

#endif /* LIB_ERRTEXT_H */
