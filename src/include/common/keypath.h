/*
 * keypath.h
 *    The directories that the names of keys imply.
 *
 * Results borrow from the first argument.  Any thread.
 */
#ifndef COMMON_KEYPATH_H
#define COMMON_KEYPATH_H

#include <stdbool.h>

#include "lib/bytes.h"

/*
 * The directory of a key or of another directory, with its final separator:
 * "/a/" for "/a/b" and for "/a/b/".  Empty for "/a" and for "a".
 */
extern Bytes keypath_parent(Bytes path);

/*
 * The deepest directory that contains both paths, or is one of them.  Without
 * one, it is the stem of two numbered names, such as "node" for "node1" and
 * "node12".  Otherwise it is empty.
 */
extern Bytes keypath_common_directory(Bytes a, Bytes b);

/* Is `name` the last component of the directory? */
extern bool keypath_is_named(Bytes directory, Bytes name);

extern bool keypath_is_separator(uint8_t byte);

#endif /* COMMON_KEYPATH_H */
