/*
 * filemark.h
 *    Notices that a file has changed, without reading it.
 */
#ifndef LIB_FILEMARK_H
#define LIB_FILEMARK_H

#include <stdbool.h>
#include <sys/stat.h>

/* changes if the file is written or replaced; zeros: there is no file */
typedef struct FileMark
{
	dev_t device;
	ino_t inode;
	off_t size;
	struct timespec changed; /* ctime: unlike mtime, nobody can set it */
} FileMark;

/* The path may be empty.  Symbolic links are followed. */
static inline FileMark
filemark_take(const char *path)
{
	struct stat st;

	if (path[0] == '\0' || stat(path, &st) != 0)
		return (FileMark) {.size = 0};
	return (FileMark) {st.st_dev, st.st_ino, st.st_size, st.st_ctim};
}

static inline bool
filemark_equal(const FileMark *a, const FileMark *b)
{
	return a->device == b->device && a->inode == b->inode &&
		   a->size == b->size && a->changed.tv_sec == b->changed.tv_sec &&
		   a->changed.tv_nsec == b->changed.tv_nsec;
}

#endif /* LIB_FILEMARK_H */
