/*
 * datadir.c
 *    The data directory: its owner, its contents and its lock.
 *
 * A directory that an operator makes for the server has mode 0700 and belongs
 * to the server's user.  The root of a volume often does not: it has a
 * lost+found, belongs to root, and is open to a group.  Keys, password hashes
 * and log lie in subdirectories, so these are closed to other users (tables/,
 * log/, tls/: mode 0700).  Kubernetes opens them to the group again
 * each time that it mounts the volume.
 *
 * In a directory into which every user may write, the server refuses files that
 * another user has made (common/lib/filetrust.c).
 */
#include "server.h"

/* system */
#include <dirent.h>
#include <fcntl.h>
#include <signal.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

/* lib and utils */
#include "lib/file_utils.h"
#include "lib/filetrust.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/injection.h"

/* this layer and below */
#include "common/dataformat.h"
#include "raft/log.h"
#include "raftworker/bootstrap/datadir.h"
#include "raftworker/worker.h"
#include "storage/tables/reserve.h"

#define OTHERS (S_IRWXG | S_IRWXO)
#define LEFTOVERS_WAIT_MS 10000
/* of a file that datadir_publish() is writing, or will write next */
#define SPARE_SUFFIX ".new"

static int lock_fd = -1;

static bool make_with_parents(char *path);
static int open_for_lock(const char *path, int write_fd);
static bool take_lock(const char *path, pid_t *holder);
static int64_t written_ms(int fd);
static void remove_stale_files(const char *data_dir);
static void spare_path(char *path, const char *dir, const char *name);
static bool is_private_file(const struct stat *st);
static int overwrite(const char *path, int flags, Bytes contents);
static void check_makers(const char *data_dir);
static const char *hint_for_owner(const char *data_dir);
static struct dirent *next_entry(DIR *dir, const char *path);
static void close_to_others(const char *data_dir);
static bool is_expected(const char *name);
static bool is_unknown(const char *name);
static bool is_in_the_way(const char *name);
static void check_contents(const char *data_dir);

/*
 * Create the directory and its parents.  Returns false if it exists already; a
 * failure is FATAL.
 */
bool
datadir_create(const char *data_dir)
{
	char path[PATH_MAX];

	if ((errno = file_make_dir(data_dir)) == 0)
		return true;
	if (errno == EEXIST)
		return false;
	if (snprintf(path, sizeof(path), "%s", data_dir) >= (int) sizeof(path))
		errno = ENAMETOOLONG;
	else if (make_with_parents(path))
		return true;
	elog_fatal("could not create data directory \"%s\": %m", data_dir);
}

/*
 * A server that runs as root can use any directory, but the files that it makes
 * there would lock out the user to whom the data belongs.  For other users the
 * system refuses access by itself.
 */
void
datadir_check_owner(const char *data_dir)
{
	char path[PATH_MAX];
	struct stat st;

	if (stat(data_dir, &st) != 0)
		elog_fatal("could not access data directory \"%s\": %m", data_dir);
	if (!S_ISDIR(st.st_mode))
		elog_fatal("data directory \"%s\" is not a directory", data_dir);
	if ((st.st_mode & OTHERS) != 0)
		elog_write(
			LOG_LEVEL_WARNING,
			(st.st_mode & S_IWOTH) != 0 ?
				"Other users can replace the data with their own files." :
				"The data is in subdirectories with mode 0700.",
			"If no other user needs the directory, restrict it with chmod 700.",
			"data directory \"%s\" is accessible to other users (mode %04o)",
			data_dir, (unsigned) st.st_mode & 07777);

	datadir_path(path, data_dir, MARKER_FILE);
	if (geteuid() == 0 && stat(path, &st) == 0 &&
		!filetrust_is_own(data_dir, st.st_uid))
		elog_fatal_hint(NULL, hint_for_owner(data_dir),
						"the data in \"%s\" belongs to another user (uid %u)",
						data_dir, (unsigned) st.st_uid);
}

/*
 * Lock the directory, and write this process's id to the lock file.  FATAL if
 * another server has the lock.
 *
 * All children inherit the lock, so that no server starts while a process of
 * its predecessor could still serve or write.  Their descriptor is read-only,
 * because clav_ctl trusts the file and a backend must not fill the volume.
 */
DataDirStarts
datadir_lock(const char *data_dir)
{
	char path[PATH_MAX];
	char text[32] = "";
	DataDirStarts starts;
	pid_t holder;
	int write_fd;
	int n;

	datadir_check_owner(data_dir);
	datadir_path(path, data_dir, LOCK_FILE);
	write_fd = open(path, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
	if (write_fd < 0 || (lock_fd = open_for_lock(path, write_fd)) < 0)
		elog_fatal("could not open lock file \"%s\": %m", path);
	if (!take_lock(path, &holder))
		elog_fatal_hint(
			NULL,
			"Stop that server first, or specify another directory with --data-dir.",
			"data directory \"%s\" is in use by process %d", data_dir,
			(int) holder);
	remove_stale_files(data_dir);
	datadir_use_reserve(data_dir, "tables", reserve_draw_if_full);
	starts.previous_ms = written_ms(write_fd);
	n = snprintf(text, sizeof(text), "%d\n", (int) getpid());
	/* in this order, so that the file keeps its block */
	if (pwrite(write_fd, text, (size_t) n, 0) != n ||
		ftruncate(write_fd, n) != 0)
		elog_fatal("could not write lock file \"%s\": %m", path);
	starts.current_ms = written_ms(write_fd);
	close(write_fd);
	close_to_others(data_dir);
	return starts;
}

/*
 * Returns false if the directory can be initialised.  FATAL if it can be
 * neither used nor initialised.
 */
bool
datadir_is_initialised(const char *data_dir)
{
	check_makers(data_dir);
	if (datadir_has(data_dir, RESTORE_FILE))
		elog_fatal_hint(NULL, "Run clav_restore again.",
						"data directory \"%s\" was only partially restored",
						data_dir);
	if (datadir_has(data_dir, MARKER_FILE))
	{
		datadir_check_format(data_dir);
		return true;
	}
	/* after a crash during initialisation the next one begins again */
	if (!datadir_has(data_dir, PROGRESS_FILE))
		check_contents(data_dir);
	return false;
}

int
datadir_read_format(const char *data_dir)
{
	char path[PATH_MAX];
	char text[256];
	int format = 0;
	int rc = datadir_read(data_dir, MARKER_FILE, text, sizeof(text));

	datadir_path(path, data_dir, MARKER_FILE);
	if (rc != 0)
		elog_fatal_errno(rc, "could not read \"%s\": %m", path);
	if (sscanf(text, "format %d\n", &format) != 1 || format < 1)
		elog_fatal_hint(
			NULL, DAMAGE_HINT,
			"\"%s\" is damaged: it does not specify the format of the data directory",
			path);
	return format;
}

/* FATAL unless this release supports the format in the directory's marker. */
void
datadir_check_format(const char *data_dir)
{
	char owner[PATH_MAX + 32];

	snprintf(owner, sizeof(owner), "data directory \"%s\"", data_dir);
	dataformat_require((uint64_t) datadir_read_format(data_dir), owner);
}

bool
datadir_ignores(const char *name)
{
	return name[0] == '.' || strcmp(name, "lost+found") == 0;
}

bool
datadir_is_data(const char *name)
{
	static const char *const names[] = {
		MARKER_FILE,   PROGRESS_FILE, UNUSED_FILE, NEW_MEMBER_FILE, FORCE_FILE,
		IMPORTED_FILE, KEYRING_FILE,  "tables",	   "log",			"archive"};

	for (size_t i = 0; i < lengthof(names); i++)
	{
		if (strcmp(name, names[i]) == 0)
			return true;
	}
	return strncmp(name, "tables.", strlen("tables.")) == 0;
}

void
datadir_path(char *path, const char *dir, const char *name)
{
	if (snprintf(path, PATH_MAX, "%s/%s", dir, name) >= PATH_MAX)
		elog_fatal("the path of data directory \"%s\" is too long", dir);
}

/*
 * Does the entry exist?  FATAL after an error of the disk or the kernel,
 * because an overlooked marker could let a member use data that it must not
 * use.  If the path is unusable, the caller's next access reports that more
 * precisely.
 */
bool
datadir_has(const char *dir, const char *name)
{
	const int rc = datadir_lookup(dir, name);

	if (rc != 0 && rc != ENOENT && rc != ENOTDIR && rc != EACCES &&
		rc != ELOOP && rc != ENAMETOOLONG)
		elog_fatal_errno(rc, "could not access \"%s/%s\": %m", dir, name);
	return rc == 0;
}

/* The same for callers that must survive any error.  Returns 0 or an errno. */
int
datadir_lookup(const char *dir, const char *name)
{
	char path[PATH_MAX];
	struct stat st;

	datadir_path(path, dir, name);
	return lstat(path, &st) == 0 ? 0 : errno;
}

/* This may run before the directory has been checked for planted links. */
void
datadir_use_reserve(const char *dir, const char *subdir,
					void (*use)(const char *path))
{
	char path[PATH_MAX];
	struct stat st;

	datadir_path(path, dir, subdir);
	if (lstat(path, &st) == 0 && S_ISDIR(st.st_mode))
		use(path);
}

void
datadir_warn_of_unknown(const char *dir)
{
	char name[NAME_MAX + 1];

	if (!datadir_has(dir, SETTINGS_FILE) && datadir_find(dir, is_unknown, name))
		elog_write(
			LOG_LEVEL_WARNING, NULL,
			"If you expected data here, check --data-dir.",
			"the new data directory \"%s\" contains other files, such as \"%s\"",
			dir, name);
}

bool
datadir_find(const char *path, bool (*fits)(const char *name), char *name)
{
	DIR *dir = opendir(path);
	struct dirent *e;
	bool is_found = false;

	if (dir == NULL && errno == ENOENT)
		return false;
	if (dir == NULL)
		elog_fatal("could not open data directory \"%s\": %m", path);
	while (!is_found && (e = next_entry(dir, path)) != NULL)
	{
		snprintf(name, NAME_MAX + 1, "%s", e->d_name);
		is_found = fits(name);
	}
	closedir(dir);
	return is_found;
}

int
datadir_read(const char *dir, const char *name, char *text, size_t size)
{
	char path[PATH_MAX];
	ssize_t n;
	int fd;
	int rc;

	datadir_path(path, dir, name);
	/* a FIFO must not block */
	fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
	if (fd < 0)
		return errno;
	n = read(fd, text, size - 1);
	rc = n < 0 ? errno : 0;
	text[n < 0 ? 0 : n] = '\0';
	close(fd);
	return rc;
}

/*
 * Create or overwrite a file durably.  Unlike file_replace(), this writes in
 * place, so a crash can leave the file empty.
 */
int
datadir_write(const char *dir, const char *name, const char *text)
{
	char path[PATH_MAX];
	int fd;
	int rc;

	datadir_path(path, dir, name);
	fd =
		open(path,
			 O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC,
			 0600);
	if (fd < 0)
		return errno;
	(void) INJECTION_POINT("init-file-opened");
	rc = file_write_all(fd, bytes_from_cstr(text));
	if (rc == 0)
		rc = fsync(fd) == 0 ? file_sync_dir(dir) : errno;
	close(fd);
	return rc;
}

int
datadir_touch(const char *dir, const char *name)
{
	return datadir_write(dir, name, "");
}

int
datadir_rename(const char *dir, const char *from, const char *to)
{
	char from_path[PATH_MAX];
	char to_path[PATH_MAX];

	datadir_path(from_path, dir, from);
	datadir_path(to_path, dir, to);
	return rename(from_path, to_path) == 0 ? file_sync_dir(dir) : errno;
}

int
datadir_remove(const char *dir, const char *name)
{
	char path[PATH_MAX];

	datadir_path(path, dir, name);
	return remove(path) == 0 ? file_sync_dir(dir) : errno;
}

/*
 * Write a file that describes the running server, without a sync.  The file is
 * replaced in one step, so that a reader never sees half of it.  On a full
 * volume the file is overwritten instead.  Returns 0 or an errno.
 */
int
datadir_publish(const char *dir, const char *name, Bytes contents)
{
	char path[PATH_MAX];
	char spare[PATH_MAX];
	int rc;

	datadir_path(path, dir, name);
	spare_path(spare, dir, name);
	if ((rc = overwrite(spare, 0, contents)) != 0)
	{
		(void) unlink(spare);
		rc = overwrite(spare, O_CREAT | O_EXCL, contents);
	}
	if (rc == 0 && rename(spare, path) == 0)
		return 0;
	rc = rc != 0 ? rc : errno;
	(void) unlink(spare);
	if ((rc == ENOSPC || rc == EDQUOT) && overwrite(path, 0, contents) == 0)
		return 0;
	return rc;
}

/*
 * Remove such a file from its readers' view, but keep its block for the next
 * datadir_publish().  A block that is freed on a full volume may go to root or
 * to another program.  Errors are ignored.
 */
void
datadir_unpublish(const char *dir, const char *name)
{
	char path[PATH_MAX];
	char spare[PATH_MAX];
	struct stat st;

	datadir_path(path, dir, name);
	spare_path(spare, dir, name);
	if (lstat(path, &st) != 0 || !is_private_file(&st) ||
		rename(path, spare) != 0)
		(void) unlink(path);
}

/* The directory may be the root of a volume, with its lost+found. */
int
datadir_clear(const char *path, const char *kept)
{
	DIR *dir = opendir(path);
	struct dirent *e;
	int rc;

	if (dir == NULL)
		return errno;
	for (errno = 0; (e = readdir(dir)) != NULL; errno = 0)
	{
		if ((kept == NULL || strcmp(e->d_name, kept) != 0) &&
			unlinkat(dirfd(dir), e->d_name, 0) != 0 &&
			!datadir_ignores(e->d_name))
			break;
	}
	rc = errno;
	closedir(dir);
	return rc != 0 ? rc : file_sync_dir(path);
}

/*
 * Return a new descriptor of the lock file, or -1 with errno set.  It is
 * read-only unless the file system, like NFS, refuses to lock such a one.
 */
static int
open_for_lock(const char *path, int write_fd)
{
	const int fd = open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);

	if (fd < 0 || flock(fd, LOCK_EX | LOCK_NB) == 0 || errno != EBADF)
		return fd;
	close(fd);
	return fcntl(write_fd, F_DUPFD_CLOEXEC, 0);
}

/*
 * Take the lock.  If a postmaster was killed, its other processes hold the lock
 * until they notice; this function waits for them, but not for a running
 * server.  False, with the process that took the lock in *holder, if it is
 * still held.
 */
static bool
take_lock(const char *path, pid_t *holder)
{
	int64_t deadline = clock_monotonic_ms() + LEFTOVERS_WAIT_MS;

	Assert(lock_fd >= 0);
	while (flock(lock_fd, LOCK_EX | LOCK_NB) != 0)
	{
		char text[32] = "";

		if (errno != EWOULDBLOCK)
			elog_fatal("could not lock \"%s\": %m", path);
		*holder =
			pread(lock_fd, text, sizeof(text) - 1, 0) > 0 ? atoi(text) : 0;
		if (*holder <= 0 || kill(*holder, 0) == 0 || errno != ESRCH ||
			clock_monotonic_ms() >= deadline)
			return false;
		nanosleep(&(struct timespec) {.tv_nsec = 10000000}, NULL);
	}
	return true;
}

/*
 * Remove the files through which clav_ctl and a running server communicate.
 * clav_ctl has no key, and trusts them if they name the holder of the lock.  A
 * process id is easy to guess, so none of them may be older than the lock.
 */
static void
remove_stale_files(const char *data_dir)
{
	static const char *const names[] = {OPTS_FILE, PIDFILE_NAME, ROTATE_FILE};
	char path[PATH_MAX];

	datadir_unpublish(data_dir, OPTS_FILE);
	datadir_unpublish(data_dir, PIDFILE_NAME);
	for (size_t i = 0; i < lengthof(names); i++)
	{
		datadir_path(path, data_dir, names[i]);
		if (unlink(path) != 0 && errno != ENOENT)
			elog_fatal("could not remove \"%s\": %m", path);
	}
}

/* path has PATH_MAX bytes. */
static void
spare_path(char *path, const char *dir, const char *name)
{
	char spare[NAME_MAX + 1];

	Assert(strlen(name) + strlen(SPARE_SUFFIX) <= NAME_MAX);
	snprintf(spare, sizeof(spare), "%s" SPARE_SUFFIX, name);
	datadir_path(path, dir, spare);
}

/* Is this a regular file with one name, which only this user can access? */
static bool
is_private_file(const struct stat *st)
{
	return S_ISREG(st->st_mode) && st->st_nlink == 1 &&
		   st->st_uid == geteuid() && (st->st_mode & OTHERS) == 0;
}

/*
 * Replace the contents of a file without freeing its first block.  Returns 0 or
 * an errno; EPERM for an existing file that another user may have planted.
 */
static int
overwrite(const char *path, int flags, Bytes contents)
{
	const int fd = open(
		path, flags | O_WRONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC, 0600);
	struct stat st;
	int rc = EPERM;

	if (fd < 0)
		return errno;
	if ((flags & O_EXCL) != 0 || (fstat(fd, &st) == 0 && is_private_file(&st)))
		rc = file_write_all(fd, contents);
	if (rc == 0 && ftruncate(fd, (off_t) contents.len) != 0)
		rc = errno;
	return close(fd) != 0 && rc == 0 ? errno : rc;
}

/* Like mkdir -p; false with errno set. */
static bool
make_with_parents(char *path)
{
	char *slash;
	bool is_made;

	if ((errno = file_make_dir(path)) == 0 || errno == EEXIST)
		return true;
	slash = strrchr(path, '/');
	if (errno != ENOENT || slash == NULL || slash == path)
		return false;
	*slash = '\0';
	is_made = make_with_parents(path);
	*slash = '/';
	return is_made && ((errno = file_make_dir(path)) == 0 || errno == EEXIST);
}

/* FATAL if an untrusted user may have made an entry of the directory. */
static void
check_makers(const char *data_dir)
{
	DIR *dir = opendir(data_dir);
	struct dirent *e;
	uid_t owner;

	/* the callers report a directory that is missing or cannot be read */
	if (dir == NULL)
		return;
	while ((e = next_entry(dir, data_dir)) != NULL)
	{
		if (!datadir_ignores(e->d_name) &&
			filetrust_has_untrusted_owner(data_dir, e->d_name, &owner))
			elog_fatal_hint(
				"Another user owns the directory or can write to it, and may have planted the data.",
				hint_for_owner(data_dir),
				"\"%s/%s\" belongs to another user (uid %u)", data_dir,
				e->d_name, (unsigned) owner);
	}
	closedir(dir);
}

/* The hint for a refusal of another user's data, in a static buffer. */
static const char *
hint_for_owner(const char *data_dir)
{
	static char hint[PATH_MAX + 256];

	snprintf(
		hint, sizeof(hint),
		"Run the command as that user.  Only if the server should run as uid %u and you trust the data, run \"chown -R %u '%s/'\", and correct any script that changes the owner.",
		(unsigned) geteuid(), (unsigned) geteuid(), data_dir);
	return hint;
}

/* Like readdir(), but an error is FATAL, so NULL always means the end. */
static struct dirent *
next_entry(DIR *dir, const char *path)
{
	struct dirent *e;

	errno = 0;
	if ((e = readdir(dir)) == NULL && errno != 0)
		elog_fatal("could not read data directory \"%s\": %m", path);
	return e;
}

/* Give the subdirectories mode 0700 again, or warn. */
static void
close_to_others(const char *data_dir)
{
	static const char *const subdirs[] = {"tables", "tables.new", "log", "tls",
										  "archive"};
	char path[PATH_MAX];
	struct stat st;

	for (size_t i = 0; i < lengthof(subdirs); i++)
	{
		datadir_path(path, data_dir, subdirs[i]);
		if (stat(path, &st) == 0 && (st.st_mode & OTHERS) != 0 &&
			chmod(path, 0700) != 0)
			elog_warning("other users can read \"%s\" (mode %04o), which could "
						 "not be changed: %m",
						 path, (unsigned) st.st_mode & 07777);
	}
}

/* May a directory without data hold this entry? */
static bool
is_expected(const char *name)
{
	return datadir_ignores(name) ||
		   strncmp(name, "claviger.", strlen("claviger.")) == 0 ||
		   strncmp(name, "claviger_", strlen("claviger_")) == 0 ||
		   strcmp(name, "tls") == 0;
}

static bool
is_unknown(const char *name)
{
	return !is_expected(name) && !datadir_is_data(name);
}

/* Would an initialisation take this entry for its own? */
static bool
is_in_the_way(const char *name)
{
	return !is_expected(name) && datadir_is_data(name);
}

/*
 * FATAL if the directory holds anything that an initialisation could harm.
 * Other files may be there, as with etcd.
 */
static void
check_contents(const char *data_dir)
{
	char name[NAME_MAX + 1];

	if (datadir_find(data_dir, is_in_the_way, name))
		elog_fatal_hint(
			"The server needs that name for its data.",
			"Move it elsewhere, or specify another directory with --data-dir.",
			"directory \"%s\" contains \"%s\" but was not created by claviger",
			data_dir, name);
}

/* When a file was last written, in ms since 1970; 0 if it is empty. */
static int64_t
written_ms(int fd)
{
	struct stat status;

	if (fstat(fd, &status) != 0 || status.st_size == 0)
		return 0;
	return (int64_t) status.st_mtim.tv_sec * 1000 +
		   status.st_mtim.tv_nsec / 1000000;
}
