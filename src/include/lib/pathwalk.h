/*
 * pathwalk.h
 *    Where does a path lead, and through which directories?
 *
 * The files need not exist.
 */
#ifndef LIB_PATHWALK_H
#define LIB_PATHWALK_H

#include <stdbool.h>

/* Like realpath().  resolved has PATH_MAX bytes. */
extern bool pathwalk_resolve(const char *path, char *resolved);

/* Does the path name dir, lead into it, or pass through it? */
extern bool pathwalk_enters(const char *path, const char *dir);

/* Do both paths name the same file? */
extern bool pathwalk_is_same(const char *a, const char *b);

#endif /* LIB_PATHWALK_H */
