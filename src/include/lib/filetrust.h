/*
 * filetrust.h
 *    Did another user put this file into the server's directory?
 */
#ifndef LIB_FILETRUST_H
#define LIB_FILETRUST_H

#include <stdbool.h>
#include <sys/types.h>

/*
 * True if the entry may have been made by a user whom the server must not
 * trust, with that user's number in *owner.  False if there is no such entry.
 */
extern bool filetrust_has_untrusted_owner(const char *dir, const char *name,
										  uid_t *owner);

/*
 * True if files that this process creates in dir belong to `owner`.  That is
 * its own user, unless the volume maps it to another one, as NFS does with
 * root_squash.  May create and remove a hidden file in dir to find out.
 */
extern bool filetrust_is_own(const char *dir, uid_t owner);

/* True if this process is root and the directory belongs to another user. */
extern bool filetrust_is_unsafe_for_root(const char *dir);

/* False, with a line in error, if there is a link or special file below dir. */
extern bool filetrust_check_tree(const char *dir, char *error,
								 size_t error_size);

#endif /* LIB_FILETRUST_H */
