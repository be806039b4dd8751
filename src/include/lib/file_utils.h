/*
 * file_utils.h
 *    Reads whole files, and writes them durably.
 *
 * Each function with an int result returns 0 or an errno.  New files and
 * directories are accessible to their owner only.
 */
#ifndef LIB_FILE_UTILS_H
#define LIB_FILE_UTILS_H

#include "lib/buf.h"

/* more than any memory, but less than the largest size of a Buf */
#define FILE_NO_LIMIT (SIZE_MAX / 8)

/*
 * Append the contents of a regular file to out.  EISDIR or EINVAL: the file is
 * not regular.  EFBIG: it has more than max_bytes.  After a failure, out may
 * contain a part of the file.
 *
 * The buffer does not move if it has room for max_bytes + 1, so a caller that
 * reads a secret can reserve that much and wipe the only copy.
 */
extern int file_read(const char *path, size_t max_bytes, Buf *out);

/* The same for a file of any type.  A FIFO blocks until it has a writer. */
extern int file_read_any(const char *path, size_t max_bytes, Buf *out);

/* The same for the rest of an open file, which may also be a pipe. */
extern int file_read_fd(int fd, size_t max_bytes, Buf *out);

/* strerror() for the result of file_read(). */
extern const char *file_read_strerror(int rc);

/* write() until all bytes are written.  Does not sync. */
extern int file_write_all(int fd, Bytes bytes);

/*
 * Could this process write the file or directory, or create it?  Its parent
 * must exist unless may_make_parents.  False with errno set.
 */
extern bool file_may_write(const char *path, bool may_make_parents);

/* ---- the results of these are durable when they return 0 ---- */

/* Create a file.  EEXIST: the name is in use, even if by a symbolic link. */
extern int file_create(const char *path, Bytes contents);

/* Create or replace a file atomically, by way of the file .NAME.tmp. */
extern int file_replace(const char *dir, const char *name, Bytes contents);

/* Rename a file within its directory. */
extern int file_rename(const char *from, const char *to);

/* Create a directory.  EEXIST: the name is in use. */
extern int file_make_dir(const char *path);

extern int file_sync_dir(const char *dir);

#endif /* LIB_FILE_UTILS_H */
