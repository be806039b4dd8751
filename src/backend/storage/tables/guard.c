/*
 * guard.c
 *    Keeps Berkeley DB from removing tables after an error, and from writing
 *    old contents of the heap to its files.
 *
 * When the library opens an environment, it reads its log forward until an
 * error, and takes that position for the end of the log.  The error may be a
 * torn record, but also an allocation or a read that fails.  The library then
 * rolls back every transaction without a commit before that position.  If the
 * position is near the front of the first log file, that includes the
 * transaction that made the tables: the library removes them and overwrites the
 * end of its log.  In tests, a single failed allocation or read was enough.
 * Other failed allocations during recovery crash the library.
 *
 * Three guards prevent this:
 * - An allocation that fails ends the process at once.  Recovery has written
 *   nothing by then, so the next start can succeed.
 * - The whole log is read once before the library reads it.  Its own reads
 *   cannot be checked, because with a function for them it takes the end of a
 *   file for an error.
 * - Only a process that makes new tables may remove or rename one.  If the log
 *   is damaged where it says how the tables were made, the start fails and
 *   leaves them.
 *
 * The library does not clear the unused part of a page.  So it gets only zeroed
 * memory, or encrypted tables would have values and keys that the process has
 * freed.
 *
 * The library keeps these functions for the whole process.
 * Thread: the one that opens the environment; later persist also calls them.
 */
#include "server.h"

/* system */
#include <dirent.h>
#include <fcntl.h>
#include <malloc.h>
#include <unistd.h>

/* libraries */
#include <db.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/injection.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "guard.h"
#include "persist_internal.h"

#define READ_BYTES (1024 * 1024)

/* only changes while no thread uses the library */
static bool makes_tables;
static const char *only_dir; /* NULL: any */
static _Thread_local bool is_exempt;

static int read_through(int dir_fd, const char *name, void *buf);
static void *allocate_zeroed(size_t size);
static void *reallocate_zeroed(void *old, size_t size);
static int guarded_unlink(const char *path);
static int guarded_rename(const char *from, const char *to);
static void check_not_table(const char *path);

int
guard_set(bool create)
{
	int rc;

	makes_tables = create;
	if ((rc = db_env_set_func_malloc(allocate_zeroed)) != 0 ||
		(rc = db_env_set_func_realloc(reallocate_zeroed)) != 0 ||
		(rc = db_env_set_func_unlink(guarded_unlink)) != 0)
		return rc;
	return db_env_set_func_rename(guarded_rename);
}

/* There is no way back, because only a short-lived child calls this. */
void
guard_restrict_to(const char *dir)
{
	only_dir = dir;
}

/* The library puts the directory before each name that is not absolute. */
void
guard_check_path(const char *path)
{
	if (only_dir != NULL &&
		(!bytes_has_prefix(bytes_from_cstr(path), only_dir) ||
		 strrchr(path, '/') != path + strlen(only_dir)))
		elog_fatal_hint(NULL, DAMAGE_HINT,
						"the log of the tables has been tampered with: it "
						"names a file outside \"%s\"",
						only_dir);
}

void
guard_exempt_thread(bool on)
{
	is_exempt = on;
}

int
guard_read_log(const char *dir)
{
	DIR *d = opendir(dir);
	void *buf;
	struct dirent *entry;
	int rc = 0;

	if (d == NULL)
		return errno;
	buf = xmalloc(READ_BYTES);
	while (rc == 0 && (entry = readdir(d)) != NULL)
	{
		if (strncmp(entry->d_name, "log.", 4) != 0)
			continue;
		rc = read_through(dirfd(d), entry->d_name, buf);
		if (rc != 0)
			elog_error("could not read \"%s/%s\": %s", dir, entry->d_name,
					   strerror(rc));
	}
	free(buf);
	closedir(d);
	return rc;
}

/*
 * Read and sync a log file.  After a kill its end may be in the page cache
 * only.  Recovery takes it for durable, and writes pages that depend on it.
 * Returns 0 or an errno.
 */
static int
read_through(int dir_fd, const char *name, void *buf)
{
	int fd = openat(dir_fd, name, O_RDONLY | O_CLOEXEC);
	ssize_t n;
	int rc = 0;

	if (fd < 0)
		return errno;
	do
	{
		n = read(fd, buf, READ_BYTES);
		if (n < 0 && errno != EINTR)
			rc = errno;
		if (rc == 0)
			rc = INJECTION_POINT("bdb-read-log");
	} while (rc == 0 && n != 0);
	if (rc == 0 && fdatasync(fd) != 0)
		rc = errno;
	close(fd);
	return rc;
}

static void *
allocate_zeroed(size_t size)
{
	return xcalloc(1, size);
}

static void *
reallocate_zeroed(void *old, size_t size)
{
	void *new = allocate_zeroed(size);

	if (old != NULL)
		memcpy(new, old, size_min(size, malloc_usable_size(old)));
	free(old);
	return new;
}

/* recovery removes the files that an aborted transaction has created */
static int
guarded_unlink(const char *path)
{
	guard_check_path(path);
	check_not_table(path);
	return unlink(path) == 0 ? 0 : errno;
}

/* the library renames a new table when its first pages are written */
static int
guarded_rename(const char *from, const char *to)
{
	guard_check_path(from);
	guard_check_path(to);
	check_not_table(from);
	return rename(from, to) == 0 ? 0 : errno;
}

/* FATAL if this file is a table and no tables are being made. */
static void
check_not_table(const char *path)
{
	const char *slash = strrchr(path, '/');
	const char *name = slash == NULL ? path : slash + 1;

	if (is_exempt || makes_tables)
		return;
	for (int i = 0; i < TABLE_COUNT; i++)
	{
		size_t len = strlen(table_name((TableId) i));

		if (strncmp(name, table_name((TableId) i), len) == 0 &&
			strcmp(name + len, ".db") == 0)
			elog_fatal_hint(NULL, DAMAGE_HINT,
							"the log of the tables is damaged: recovery would "
							"remove table \"%s\"",
							table_name((TableId) i));
	}
}
