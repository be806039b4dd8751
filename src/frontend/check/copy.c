/*
 * copy.c
 *    Copies the files that a start reads.
 *
 * This is the only file that opens the data directory, and it opens nothing
 * there for writing.  A shared lock keeps servers out while the copy is made.
 *
 * The owner of the data can prepare symbolic links, so root becomes that user
 * before it reads a file.  The copy lies below a directory that only the caller
 * can enter.
 */
#include "server.h"

/* system */
#include <dirent.h>
#include <fcntl.h>
#include <grp.h>
#include <pwd.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/gucsystem.h"
#include "utils/injection.h"

/* this layer and below */
#include "raftworker/archive/archive.h"
#include "raftworker/bootstrap/datadir.h"
#include "raftworker/worker.h"

/* this program */
#include "check.h"

#define COPY_DIR "copy"
#define CHUNK_BYTES (64 * 1024)

static const char *const top_files[] = {MARKER_FILE,  PROGRESS_FILE,
										RESTORE_FILE, FORCE_FILE,
										KEYRING_FILE, SYSTEM_FILE};
static const char *const subdirs[] = {"tables", "tables.new", "log", SPOOL_DIR};

static void become_owner(const struct stat *st);
static void copy_subdir(int data_fd, const char *name);
static bool is_wanted(const char *name);
static void warn_if_read_only(int data_fd, const char *path);
static void copy_file(int data_fd, const char *path);
static void copy_contents(int from, const char *path);
static int open_source(int data_fd, const char *path);
static void fail_to_read(const char *path) __attribute__((noreturn));
static void fail_to_write(void) __attribute__((noreturn));

void
copy_and_enter(const char *data_dir, const char *scratch_dir)
{
	int data_fd = open(data_dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	int lock_fd;
	struct stat st;

	/* the root of a volume may belong to root although the data does not */
	if (data_fd < 0 ||
		(fstatat(data_fd, MARKER_FILE, &st, AT_SYMLINK_NOFOLLOW) != 0 &&
		 fstatat(data_fd, "tables", &st, AT_SYMLINK_NOFOLLOW) != 0))
		elog_fatal("no Claviger data found in \"%s\": %m", data_dir);
	if (chdir(scratch_dir) != 0 || mkdir(COPY_DIR, 0700) != 0 ||
		chdir(COPY_DIR) != 0)
		fail_to_write();
	if (geteuid() == 0 && st.st_uid != 0)
		become_owner(&st);

	lock_fd = open_source(data_fd, LOCK_FILE);
	if (lock_fd >= 0 && flock(lock_fd, LOCK_SH | LOCK_NB) != 0)
		elog_fatal_hint(NULL, "Stop the server first.",
						"could not lock data directory \"%s\": %s", data_dir,
						errno == EWOULDBLOCK ? "it is in use" :
											   strerror(errno));
	for (size_t i = 0; i < lengthof(top_files); i++)
		copy_file(data_fd, top_files[i]);
	for (size_t i = 0; i < lengthof(subdirs); i++)
		copy_subdir(data_fd, subdirs[i]);
	if (lock_fd >= 0)
		close(lock_fd);
	close(data_fd);
	(void) INJECTION_POINT("check-copied");
}

/* The user of a container may have no account on this machine. */
static void
become_owner(const struct stat *st)
{
	const struct passwd *account = getpwuid(st->st_uid);
	gid_t group = account != NULL ? account->pw_gid : st->st_gid;

	if (chown(".", st->st_uid, group) != 0 ||
		(account != NULL ? initgroups(account->pw_name, group) :
						   setgroups(0, NULL)) != 0 ||
		setgid(group) != 0 || setuid(st->st_uid) != 0)
		elog_fatal("could not switch to the owner of the data (uid %u): %m",
				   (unsigned) st->st_uid);
}

static void
copy_subdir(int data_fd, const char *name)
{
	int fd = open_source(data_fd, name);
	char path[PATH_MAX];
	DIR *dir;
	struct dirent *e;

	/* a link to a volume that is not mounted */
	if (fd < 0 && readlinkat(data_fd, name, path, sizeof(path)) >= 0)
		elog_fatal("could not read \"%s\": the target of the link is missing",
				   name);
	if (fd < 0)
		return;
	if ((dir = fdopendir(fd)) == NULL)
		fail_to_read(name);
	if (mkdir(name, 0700) != 0)
		fail_to_write();
	for (errno = 0; (e = readdir(dir)) != NULL; errno = 0)
	{
		if (!is_wanted(e->d_name))
			continue;
		datadir_path(path, name, e->d_name);
		copy_file(data_fd, path);
		warn_if_read_only(data_fd, path);
	}
	if (errno != 0)
		fail_to_read(name);
	closedir(dir);
}

/* Does a start read this file? */
static bool
is_wanted(const char *name)
{
	return !datadir_ignores(name) &&
		   !bytes_has_prefix(bytes_from_cstr(name), "spare");
}

/* Only a warning, because a backup may be read-only on purpose. */
static void
warn_if_read_only(int data_fd, const char *path)
{
	static bool has_warned;

	if (has_warned || faccessat(data_fd, path, W_OK, 0) == 0)
		return;
	has_warned = true;
	elog_warning("a server with uid %u could not write \"%s\": %m",
				 (unsigned) getuid(), path);
}

/*
 * A file that is missing or not regular is missing in the copy.  For the state
 * of the spool that would hide the damage, because a server creates a missing
 * one.
 */
static void
copy_file(int data_fd, const char *path)
{
	int fd = open_source(data_fd, path);
	struct stat st;

	if (fd < 0)
		return;
	if (fstat(fd, &st) != 0)
		fail_to_read(path);
	if (S_ISREG(st.st_mode))
		copy_contents(fd, path);
	else if (strcmp(path, SPOOL_DIR "/" SPOOL_STATE_FILE) == 0)
		elog_fatal_hint(NULL, SPOOL_STATE_HINT, "\"%s\" is not a regular file",
						path);
	close(fd);
}

/* Zeros become holes, because log files have their full size in advance. */
static void
copy_contents(int from, const char *path)
{
	static uint8_t zeros[CHUNK_BYTES];
	static uint8_t chunk[CHUNK_BYTES];
	FILE *to = fopen(path, "wxe");
	ssize_t n;

	if (to == NULL)
		fail_to_write();
	while ((n = read(from, chunk, sizeof(chunk))) > 0)
	{
		if (memcmp(chunk, zeros, (size_t) n) == 0 ?
				fseeko(to, n, SEEK_CUR) != 0 :
				fwrite(chunk, (size_t) n, 1, to) != 1)
			fail_to_write();
	}
	if (n < 0)
		fail_to_read(path);
	if (ftruncate(fileno(to), ftello(to)) != 0 || fclose(to) != 0)
		fail_to_write();
}

/*
 * Returns -1 if there is no such file.  Does not wait for the writer of a FIFO.
 */
static int
open_source(int data_fd, const char *path)
{
	int fd =
		openat(data_fd, path, O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);

	if (fd < 0 && errno != ENOENT)
		fail_to_read(path);
	return fd;
}

static void
fail_to_read(const char *path)
{
	elog_fatal("could not read \"%s\" with uid %u: %m", path,
			   (unsigned) getuid());
}

static void
fail_to_write(void)
{
	elog_fatal_hint(
		NULL,
		"Use --temp-dir to specify a directory with enough space for the tables and the log.",
		"could not write the copy of the data: %m");
}
