/*
 * file_utils.c
 *    Reads whole files, and writes them durably.
 *
 * A new file survives a power cut only if both the file and its directory have
 * been synced.  The raft log and the tables have their own I/O, because they
 * write a file piece by piece.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "lib/file_utils.h"
#include "utils/injection.h"

static int check_regular(const struct stat *st, size_t max_bytes);
static int write_new_file(const char *path, Bytes contents);

/*
 * A FIFO would block and a device may never end, so neither is opened.  The
 * second check is for a file that is exchanged after the first.
 */
int
file_read(const char *path, size_t max_bytes, Buf *out)
{
	struct stat st;
	int fd;
	int rc;

	if (stat(path, &st) == 0 && (rc = check_regular(&st, max_bytes)) != 0)
		return rc;
	fd = open(path, O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
	if (fd < 0)
		return errno;
	rc = fstat(fd, &st) == 0 ? check_regular(&st, max_bytes) : errno;
	if (rc == 0)
	{
		/* the read that finds the end needs room for one byte */
		(void) buf_reserve(out, (size_t) st.st_size + 1);
		rc = file_read_fd(fd, max_bytes, out);
	}
	close(fd);
	return rc;
}

int
file_read_any(const char *path, size_t max_bytes, Buf *out)
{
	int fd = open(path, O_RDONLY | O_NOCTTY | O_CLOEXEC);
	int rc;

	if (fd < 0)
		return errno;
	rc = file_read_fd(fd, max_bytes, out);
	close(fd);
	return rc;
}

/* The buffer grows only when it is full. */
int
file_read_fd(int fd, size_t max_bytes, Buf *out)
{
	const size_t start = out->len;

	while (out->len - start <= max_bytes)
	{
		uint8_t *room = buf_reserve(out, 1);
		ssize_t n = read(fd, room, out->cap - out->len);

		if (n == 0)
			return 0;
		if (n > 0)
			out->len += (size_t) n;
		else if (errno != EINTR)
			return errno;
	}
	return EFBIG;
}

const char *
file_read_strerror(int rc)
{
	return rc == EINVAL ? "not a regular file" : strerror(rc);
}

int
file_write_all(int fd, Bytes bytes)
{
	for (size_t done = 0; done < bytes.len;)
	{
		ssize_t n = write(fd, bytes.data + done, bytes.len - done);

		if (n <= 0)
			return n == 0 ? EIO : errno;
		done += (size_t) n;
	}
	return 0;
}

/* A crash can leave a part of the file; file_replace() avoids that. */
int
file_create(const char *path, Bytes contents)
{
	int rc = write_new_file(path, contents);

	return rc != 0 ? rc : file_sync_dir(dirname(strdupa(path)));
}

/*
 * The next call for the same name removes a temporary file that a crash has
 * left.  The raft worker's sandbox and the check of the data directory's owner
 * know the form of the temporary name.
 */
int
file_replace(const char *dir, const char *name, Bytes contents)
{
	char from[PATH_MAX];
	char to[PATH_MAX];
	int rc;

	Assert(strchr(name, '/') == NULL);
	if (snprintf(from, sizeof(from), "%s/.%s.tmp", dir, name) >=
		(int) sizeof(from))
		return ENAMETOOLONG;
	snprintf(to, sizeof(to), "%s/%s", dir, name);
	(void) unlink(from);
	rc = write_new_file(from, contents);
	if (rc == 0)
		rc = INJECTION_POINT("replace-before-rename");
	if (rc == 0)
		rc = rename(from, to) == 0 ? file_sync_dir(dir) : errno;
	if (rc != 0)
		(void) unlink(from);
	return rc;
}

int
file_rename(const char *from, const char *to)
{
	return rename(from, to) == 0 ? file_sync_dir(dirname(strdupa(to))) : errno;
}

/* A parent that this user may write but not read cannot be synced. */
int
file_make_dir(const char *path)
{
	int rc;

	if (mkdir(path, 0700) != 0)
		return errno;
	rc = file_sync_dir(dirname(strdupa(path)));
	return rc == EACCES ? 0 : rc;
}

int
file_sync_dir(const char *dir)
{
	int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	int rc;

	if (fd < 0)
		return errno;
	rc = fsync(fd) == 0 ? 0 : errno;
	close(fd);
	return rc;
}

/* Looks for the nearest ancestor that exists, and changes nothing. */
bool
file_may_write(const char *path, bool may_make_parents)
{
	char above[PATH_MAX];
	char *slash;

	if (access(path, W_OK) == 0)
		return true;
	if (snprintf(above, sizeof(above), "%s", path) >= (int) sizeof(above))
		errno = ENAMETOOLONG;
	while (errno == ENOENT)
	{
		slash = strrchr(above, '/');
		if (slash == NULL)
			return access(".", W_OK) == 0;
		slash[slash == above] = '\0';
		if (access(above, W_OK) == 0)
			return true;
		if (!may_make_parents || slash == above)
			break;
	}
	return false;
}

/* Returns the error of file_read() for a file with this status, or 0. */
static int
check_regular(const struct stat *st, size_t max_bytes)
{
	if (!S_ISREG(st->st_mode))
		return S_ISDIR(st->st_mode) ? EISDIR : EINVAL;
	return (size_t) st->st_size > max_bytes ? EFBIG : 0;
}

/* Syncs the file, but not its directory.  A failure leaves no file. */
static int
write_new_file(const char *path, Bytes contents)
{
	int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	int rc;

	if (fd < 0)
		return errno;
	rc = file_write_all(fd, contents);
	if (rc == 0 && fsync(fd) != 0)
		rc = errno;
	if (close(fd) != 0 && rc == 0)
		rc = errno;
	if (rc != 0)
		(void) unlink(path);
	return rc;
}
