/*
 * tablefile.c
 *    The directory of the tables, and the I/O on a file in it.
 *
 * Each file gets a random id, so no name is ever used for different contents,
 * not even after a crash or on a cloned volume.
 *
 * A write that finds the volume full is repeated once there may be room.  A
 * sync is never repeated: the kernel may have dropped the data, and would
 * report success the second time.
 */
#include "server.h"

/* system */
#include <dirent.h>
#include <fcntl.h>
#include <stdarg.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "lib/file_utils.h"
#include "utils/elog.h"
#include "utils/injection.h"

/* this layer and below */
#include "storage/tables/reserve.h"
#include "tablefile.h"

#define ID_DIGITS 16
/* a file system may report ENOSPC while it still has this much */
#define SLACK_BYTES (1024 * 1024)

static bool parse_name(const char *name, uint64_t *id);
static int compare_ids(const void *a, const void *b);

/* Make the names of the files durable. */
bool
tabledir_sync(TableDir *dir)
{
	const int rc = file_sync_dir(dir->path);

	return rc == 0 ||
		   tabledir_fail(dir, rc, "could not sync directory \"%s\": %s",
						 dir->path, strerror(rc));
}

/*
 * Delete each file whose name has an id other than these.  The array is
 * reordered.  A file that cannot be deleted is left for the next call.  Returns
 * how many of the ids were found.
 */
size_t
tabledir_sweep(TableDir *dir, uint64_t *kept_ids, size_t nkept)
{
	DIR *stream = opendir(dir->path);
	const struct dirent *entry;
	size_t nfound = 0;

	Assert(dir->rc == 0);
	if (stream == NULL)
	{
		elog_warning("could not read directory \"%s\": %m", dir->path);
		return 0;
	}
	qsort(kept_ids, nkept, sizeof(*kept_ids), compare_ids);
	while ((entry = readdir(stream)) != NULL)
	{
		char path[PATH_MAX + sizeof(entry->d_name)];
		uint64_t id;

		if (!parse_name(entry->d_name, &id))
			continue;
		if (bsearch(&id, kept_ids, nkept, sizeof(id), compare_ids) != NULL)
		{
			nfound++;
			continue;
		}
		snprintf(path, sizeof(path), "%s/%s", dir->path, entry->d_name);
		if (unlink(path) != 0)
			elog_warning("could not remove \"%s\": %m", path);
		(void) INJECTION_POINT("tables-file-removed");
		tabledir_note_progress(dir);
	}
	closedir(stream);
	return nfound;
}

/*
 * Should a call be repeated that has ended with this errno, which may be 0?  On
 * a full volume, this draws about so many bytes from the reserve, or waits.
 * Never use it for a sync.
 */
bool
tabledir_may_retry(TableDir *dir, int error, uint64_t bytes)
{
	if (!reserve_is_needed(error))
		return false;
	/*
	 * If something other than blocks is short, such as inodes, the reserve
	 * would grow back faster than small draws can use it up.
	 */
	if (reserve_lacks_room(dir->path, bytes + SLACK_BYTES) ?
			reserve_draw_bytes(dir->path, error, bytes) :
			reserve_draw(dir->path, error))
		return true;
	return dir->hooks.wait_for_space != NULL &&
		   dir->hooks.wait_for_space(error);
}

/* Report that the disk still responds. */
void
tabledir_note_progress(const TableDir *dir)
{
	if (dir->hooks.on_progress != NULL)
		dir->hooks.on_progress();
}

/* A copy that takes the failure of a read, so that the tables can continue. */
TableDir
tabledir_for_reading(const TableDir *dir)
{
	TableDir copy = *dir;

	copy.rc = 0;
	return copy;
}

/* Record a failure, unless there is an earlier one.  Returns false. */
bool
tabledir_fail(TableDir *dir, int rc, const char *fmt, ...)
{
	va_list args;

	Assert(rc > 0);
	if (dir->rc != 0)
		return false;
	dir->rc = rc;
	va_start(args, fmt);
	vsnprintf(dir->error, sizeof(dir->error), fmt, args);
	va_end(args);
	return false;
}

/* Describe a closed, empty file.  The suffix is "run", "db" or "tmp". */
TableFile
tablefile_make(TableDir *dir, const char *name, uint64_t id, const char *suffix)
{
	TableFile file = {.dir = dir, .id = id, .fd = -1};

	snprintf(file.name, sizeof(file.name), "%s.%0*" PRIx64 ".%s", name,
			 ID_DIGITS, id, suffix);
	return file;
}

/* Fill in the path of the file, and return it. */
char *
tablefile_path(const TableFile *file, char path[TABLEFILE_PATH_BYTES])
{
	snprintf(path, TABLEFILE_PATH_BYTES, "%s/%s", file->dir->path, file->name);
	return path;
}

/* Create the file, and open it for reading and writing. */
bool
tablefile_create(TableFile *file)
{
	char path[TABLEFILE_PATH_BYTES];
	int rc;

	Assert(file->fd < 0 && file->bytes == 0 && file->dir->rc == 0);
	do
	{
		file->fd = open(tablefile_path(file, path),
						O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
		rc = file->fd < 0 ? errno : 0;
	} while (tabledir_may_retry(file->dir, rc, 0));
	return rc == 0 || tablefile_fail(file, "create", rc);
}

/* Write at the end of a file that was created.  Does not sync. */
bool
tablefile_append(TableFile *file, Bytes bytes)
{
	int rc;

	Assert(file->fd >= 0 && file->dir->rc == 0);
	/* a failed attempt may have written a part */
	do
	{
		if ((rc = INJECTION_POINT("tables-write")) == 0)
			rc = file_write_all(file->fd, bytes);
	} while (tabledir_may_retry(file->dir, rc, bytes.len) &&
			 lseek(file->fd, (off_t) file->bytes, SEEK_SET) >= 0);
	if (rc != 0)
		return tablefile_fail(file, "write", rc);
	file->bytes += bytes.len;
	/*
	 * Start the disk now, so that a sync of the raft log does not wait behind a
	 * burst.  tablefile_sync() learns of any error.
	 */
	(void) sync_file_range(file->fd, 0, 0, SYNC_FILE_RANGE_WRITE);
	tabledir_note_progress(file->dir);
	return true;
}

/* Make the contents of the file durable, but not its name. */
bool
tablefile_sync(TableFile *file)
{
	int rc = INJECTION_POINT("tables-sync");

	Assert(file->fd >= 0 && file->dir->rc == 0);
	if (rc == 0 && fdatasync(file->fd) != 0)
		rc = errno;
	tabledir_note_progress(file->dir);
	return rc == 0 || tablefile_fail(file, "sync", rc);
}

/*
 * Open the file for reading, and set *size to its actual size, which is at
 * least file->bytes.  The caller closes the file, even after a failure.
 */
bool
tablefile_open(TableFile *file, uint64_t *size)
{
	char path[TABLEFILE_PATH_BYTES];
	struct stat st;

	Assert(file->fd < 0);
	*size = 0;
	/* a FIFO must not block */
	file->fd = open(tablefile_path(file, path),
					O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
	if (file->fd < 0 && errno == ENOENT)
		return tabledir_fail(file->dir, TABLES_DAMAGED,
							 "file \"%s\" is missing%s", path,
							 file->id == 0 ? "" :
											 ", or the file \"" MANIFEST_NAME
											 "\" beside it was replaced");
	if (file->fd < 0 || fstat(file->fd, &st) != 0)
		return tablefile_fail(file, "open", errno);
	if (!S_ISREG(st.st_mode))
		return tablefile_reject(file, "it is not a regular file");
	*size = (uint64_t) st.st_size;
	return *size >= file->bytes || tablefile_reject(file, "it is too short");
}

/*
 * Replace the contents of out with n bytes of the file.  n may come from the
 * disk: it is checked against file->bytes before any memory is allocated.
 */
bool
tablefile_read(const TableFile *file, uint64_t offset, size_t n, Buf *out)
{
	Assert(file->fd >= 0 && offset <= file->bytes);
	out->len = 0;
	if (n > file->bytes - offset)
		return tablefile_reject(file, "a block extends beyond its end");
	while (out->len < n)
	{
		const ssize_t got = pread(file->fd, buf_reserve(out, n - out->len),
								  n - out->len, (off_t) (offset + out->len));

		if (got == 0)
			return tablefile_reject(file, "it is too short");
		if (got > 0)
			out->len += (size_t) got;
		else if (errno != EINTR)
			return tablefile_fail(file, "read", errno);
	}
	tabledir_note_progress(file->dir);
	return true;
}

/* Close the file if it is open.  Does not sync. */
void
tablefile_close(TableFile *file)
{
	if (file->fd >= 0)
		close(file->fd);
	file->fd = -1;
}

/*
 * Has a read of the file through tabledir_for_reading() failed in a way that
 * would also stop a start?  If so, mark the file, and report it unless it was
 * marked before.
 */
bool
tablefile_note_damage(TableFile *file, const TableDir *read_dir,
					  bool is_repairable)
{
	const int rc = read_dir->rc;

	Assert(read_dir != file->dir);
	if (rc == 0 || rc == EMFILE || rc == ENFILE || rc == ENOMEM)
		return false;
	if (!file->is_damaged && read_dir->hooks.on_damage != NULL)
		read_dir->hooks.on_damage(read_dir->error, is_repairable);
	file->is_damaged = true;
	return true;
}

/* Record that a call on the file has failed with an errno.  Returns false. */
bool
tablefile_fail(const TableFile *file, const char *verb, int error)
{
	return tabledir_fail(file->dir, error, "could not %s file \"%s/%s\": %s",
						 verb, file->dir->path, file->name, strerror(error));
}

/* Record that the file is not what was written.  Returns false. */
bool
tablefile_reject(const TableFile *file, const char *reason)
{
	return tabledir_fail(file->dir, TABLES_DAMAGED,
						 "file \"%s/%s\" is damaged or was replaced: %s",
						 file->dir->path, file->name, reason);
}

/* Get the id from a name; false unless it is a name of tablefile_make(). */
static bool
parse_name(const char *name, uint64_t *id)
{
	const char *dot = strchr(name, '.');
	char *suffix;

	if (dot == NULL || strspn(dot + 1, "0123456789abcdef") != ID_DIGITS)
		return false;
	*id = strtoull(dot + 1, &suffix, 16);
	return strcmp(suffix, ".run") == 0 || strcmp(suffix, ".db") == 0 ||
		   strcmp(suffix, ".tmp") == 0;
}

/* For qsort() and bsearch(). */
static int
compare_ids(const void *a, const void *b)
{
	const uint64_t x = *(const uint64_t *) a;
	const uint64_t y = *(const uint64_t *) b;

	return (x > y) - (x < y);
}
