/*
 * like.h
 *    The patterns of SQL's LIKE.
 */
#ifndef LIB_LIKE_H
#define LIB_LIKE_H

#include <stdbool.h>

#include "lib/bytes.h"

/*
 * Does the whole text match?  % is any text, _ is one character, and a
 * backslash escapes.  The time is at most the product of the lengths.  Unless
 * go_on is NULL it is called now and then, and false from it gives the result
 * false.
 */
extern bool like_matches(Bytes pattern, Bytes text, bool (*go_on)(void));

#endif /* LIB_LIKE_H */
