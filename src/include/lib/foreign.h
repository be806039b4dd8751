/*
 * foreign.h
 *    Did another user put this file into the server's directory?
 */
#ifndef LIB_FOREIGN_H
#define LIB_FOREIGN_H

#include <stdbool.h>
#include <sys/types.h>

/*
 * True if the entry may have been made by a user whom the server must not
 * trust, with that user's number in *owner.  False if there is no such entry.
 */
extern bool foreign_entry(const char *dir, const char *name, uid_t *owner);

/* True if this process is root and the directory belongs to another user. */
extern bool foreign_to_root(const char *dir);

/* False, with a line in error, if there is a link or special file below dir. */
extern bool foreign_check_tree(const char *dir, char *error, size_t error_size);

#endif /* LIB_FOREIGN_H */
