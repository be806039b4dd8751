/*
 * claviger/file.h
 *    Files that a module holds in memory and reads again when they have
 *    changed.
 *
 *  int64_t work(void)
 *  {
 *      if (file_is_new(&file))
 *          text = file_read(&file, MAX_BYTES, &bytes);
 *      return FILE_LOOK_MS;
 *  }
 */
#ifndef CLAVIGER_FILE_H
#define CLAVIGER_FILE_H

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <claviger/module.h>

/*
 * A change is found at the first look and read at the second, so after 0.2 s.
 */
#define FILE_LOOK_MS 80

typedef struct WatchedFile
{
	const char *path; /* set by the module */
	struct stat seen; /* at the last look; all zero: the file was missing */
	struct stat read; /* before it was last read */
} WatchedFile;

static inline void
file_look(WatchedFile *file)
{
	if (stat(file->path, &file->seen) != 0)
		memset(&file->seen, 0, sizeof(file->seen));
}

/*
 * The time of the last change of status moves with each write, and nobody can
 * set it.
 */
static inline bool
file_is_same(const struct stat *a, const struct stat *b)
{
	return a->st_dev == b->st_dev && a->st_ino == b->st_ino &&
		   a->st_size == b->st_size && a->st_ctim.tv_sec == b->st_ctim.tv_sec &&
		   a->st_ctim.tv_nsec == b->st_ctim.tv_nsec;
}

/*
 * Look at the file.  Has it changed since it was read, and was it then left
 * alone since the last look?  So no half-written file is read.
 */
static inline bool
file_is_new(WatchedFile *file)
{
	struct stat before = file->seen;

	file_look(file);
	return file_is_same(&file->seen, &before) &&
		   !file_is_same(&file->seen, &file->read);
}

/* Returns false if the file has become shorter, or cannot be read. */
static inline bool
file_fill(int fd, char *text, size_t bytes)
{
	while (bytes > 0)
	{
		ssize_t n = read(fd, text, bytes);

		if (n <= 0)
			return false;
		text += n;
		bytes -= (size_t) n;
	}
	return true;
}

/*
 * The whole file with a zero byte behind it; the caller frees it.  NULL after
 * clav_log() if that is not possible, or if the file is larger than max_bytes.
 */
static inline char *
file_read(WatchedFile *file, size_t max_bytes, size_t *bytes)
{
	const char *path = file->path;
	char *text = NULL;
	struct stat status;
	int fd;

	*bytes = 0;
	/* before it is read: a change during that is new at the next look */
	file_look(file);
	file->read = file->seen;
	/* without O_NONBLOCK, opening a pipe would wait for a writer */
	fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	if (fd < 0 || fstat(fd, &status) != 0)
		clav_log(CLAV_ERROR, "%s: %s", path, strerror(errno));
	else if (!S_ISREG(status.st_mode))
		clav_log(CLAV_ERROR, "%s: not a regular file", path);
	else if ((uint64_t) status.st_size > max_bytes)
		clav_log(CLAV_ERROR, "%s: the file is larger than %zu bytes", path,
				 max_bytes);
	else if ((text = calloc(1, (size_t) status.st_size + 1)) == NULL)
		clav_log(CLAV_ERROR, "%s: there is not enough memory", path);
	else if (!file_fill(fd, text, (size_t) status.st_size))
	{
		clav_log(CLAV_ERROR, "%s: could not read the entire file", path);
		free(text);
		text = NULL;
	}
	else
		*bytes = (size_t) status.st_size;
	if (fd >= 0)
		close(fd);
	return text;
}

#endif /* CLAVIGER_FILE_H */
