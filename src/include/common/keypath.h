/*
 * keypath.h
 *    The directories that the names of keys imply.
 *
 * A path is a key or a prefix.  A directory includes its final separator.
 * Results borrow from the first argument.  Any thread.
 */
#ifndef COMMON_KEYPATH_H
#define COMMON_KEYPATH_H

#include <stdbool.h>

#include "lib/bytes.h"

/* "/a/" for "/a/b.c" and for "/a/"; "a:" for "a:b"; empty for "/a" and "a". */
extern Bytes keypath_directory(Bytes path);

/* The directory above a directory: "/a/" for "/a/b/", and empty for "/a/". */
extern Bytes keypath_parent(Bytes directory);

/* The name that starts at this offset, without the separator after it. */
extern Bytes keypath_entry(Bytes path, size_t offset);

/* Is `name` the last component of the directory? */
extern bool keypath_is_named(Bytes directory, Bytes name);

/*
 * The directory into which the usage record merges two paths.  Unlike the
 * functions above, it ends at any punctuation, even in a path with slashes.
 * Without a common one, it is the stem of two numbered names, such as "node"
 * for "node1" and "node12".  Otherwise it is empty.
 */
extern Bytes keypath_common_directory(Bytes a, Bytes b);

#endif /* COMMON_KEYPATH_H */
