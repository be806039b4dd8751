/*
 * tablecheck.c
 *    Prepares tables that an attacker may have changed, so that a process with
 *    keys can open them.
 *
 * Rows can be authenticated only after recovery, but recovery executes Berkeley
 * DB's log, which has no tags.  A record there can name any file, or corrupt
 * the library's memory.  So the work is divided (doc/design/tablecheck.md):
 *
 *  1. A child without keys, confined to the directory, recovers the tables.
 *  2. The parent trusts nothing that the child has left.  It checks the pages
 *     (pagecheck.c), and discards the log and the doublewrite batch.
 *
 * Pages refer to positions in the log, so the new log continues the numbering.
 * It reuses the newest file, and thus needs no free space:
 *
 *  log.N  -->  log.N.done  -->  log.N+1
 *
 * While log.N.done exists, the tables need no recovery, and the other files of
 * the log may be incomplete.
 */
#include "server.h"

/* system */
#include <dirent.h>
#include <fcntl.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

/* libraries */
#include <db.h>

/* lib and utils */
#include "lib/file_utils.h"
#include "utils/confine.h"
#include "utils/elog.h"
#include "utils/injection.h"

/* this layer and below */
#include "doublewrite.h"
#include "guard.h"
#include "pagecheck.h"
#include "persist_internal.h"
#include "storage/tables/tablecheck.h"

/* the first record of each log file, in the machine's byte order */
typedef struct LogFileHeader
{
	uint32_t previous;
	uint32_t len;
	uint32_t checksum;
	uint32_t magic;
	uint32_t version;
	uint32_t file_bytes;
	uint32_t unused[2];
} LogFileHeader;

typedef struct TablesDir
{
	const char *path;
	DIR *entries;
	uint32_t newest_log; /* 0: there is no log */
	bool is_recovered;	 /* that file has DONE_SUFFIX */
} TablesDir;

#define LOG_PREFIX "log."
#define LOG_NAME LOG_PREFIX "%010" PRIu32
#define DONE_SUFFIX ".done"
#define NAME_BYTES 32

static_assert(DB_LOGVERSION == 19, "LogFileHeader is that of this version");

static void recover(const char *path);
static void wait_for_recovery(const TableCheck *check, bool is_needed);
static void scan_dir(TablesDir *dir);
static const char *next_entry(const TablesDir *dir);
static void check_pages(const TablesDir *dir);
static void replace_log(const TablesDir *dir);
static void write_empty_log(const TablesDir *dir, const char *name);
static bool cut_off(int fd, off_t size);
static void overwrite(const TablesDir *dir, const char *name, Bytes contents);
static int open_file(const TablesDir *dir, const char *name, int flags);
static void step(const TablesDir *dir, bool has_succeeded);
static void fail(const char *path, int rc) __attribute__((noreturn));

/* If the caller ends early, the child ends without having opened a file. */
TableCheck
tablecheck_begin(const char *dir, void (*in_child)(void))
{
	int start[2];
	bool is_needed;
	pid_t pid;

	if (pipe2(start, O_CLOEXEC) != 0 || (pid = fork()) < 0)
		elog_fatal("could not start the recovery of the tables: %s",
				   strerror(errno));
	if (pid == 0)
	{
		(void) prctl(PR_SET_PDEATHSIG, SIGKILL);
		close(start[1]);
		if (in_child != NULL)
			in_child();
		if (read(start[0], &is_needed, 1) == 1 && is_needed)
			recover(dir);
		_exit(EXIT_SUCCESS);
	}
	close(start[0]);
	return (TableCheck) {.dir = dir, .pid = pid, .start_fd = start[1]};
}

/* The directory is read twice, because recovery can create files. */
void
tablecheck_end(const TableCheck *check)
{
	static const uint8_t no_batch[DOUBLEWRITE_HEADER_BYTES];
	TablesDir dir = {.path = check->dir, .entries = opendir(check->dir)};

	if (dir.entries == NULL)
		fail(dir.path, errno);
	scan_dir(&dir);
	wait_for_recovery(check, !dir.is_recovered);
	scan_dir(&dir);
	check_pages(&dir);
	overwrite(&dir, DOUBLEWRITE_NAME, bytes_make(no_batch, sizeof(no_batch)));
	replace_log(&dir);
	closedir(dir.entries);
}

/* In the child: make all committed changes durable in the tables, or FATAL. */
static void
recover(const char *path)
{
	TableEnv *env;
	int rc;

	(void) confine_process(&(Confinement) {.writable = CONFINE_PATHS(path)});
	guard_restrict_to(path);
	if ((rc = bdb_table_ops.open(path, false, &env)) != 0 ||
		(rc = bdb_table_ops.checkpoint(env)) != 0)
		fail(path, rc);
	bdb_table_ops.close(env);
}

/* Start the child or let it end, and wait for it.  FATAL if it fails. */
static void
wait_for_recovery(const TableCheck *check, bool is_needed)
{
	int status = -1;

	/* closing is not enough, because a file broker has inherited the pipe */
	if (write(check->start_fd, &is_needed, 1) != 1)
		fail(check->dir, errno);
	close(check->start_fd);
	while (waitpid(check->pid, &status, 0) < 0 && errno == EINTR)
		continue;
	if (status != 0)
		elog_fatal("could not recover the tables in \"%s\": %s", check->dir,
				   WIFSIGNALED(status) ? strsignal(WTERMSIG(status)) :
										 "see the previous messages");
}

/*
 * Find the newest file of the log.  FATAL if there is a file from which the
 * library would take settings, shared regions or the state of a replication.
 */
static void
scan_dir(TablesDir *dir)
{
	const char *name;

	dir->newest_log = 0;
	dir->is_recovered = false;
	rewinddir(dir->entries);
	while ((name = next_entry(dir)) != NULL)
	{
		unsigned long number;
		char *suffix;

		if (strcasecmp(name, "DB_CONFIG") == 0 ||
			strncasecmp(name, "__db", strlen("__db")) == 0)
			elog_fatal_hint(
				"Berkeley DB would act on it without any authentication.",
				"Find out who created the file, and remove it.",
				"\"%s/%s\" does not belong to the encrypted tables", dir->path,
				name);
		if (!bytes_has_prefix(bytes_from_cstr(name), LOG_PREFIX))
			continue;
		number = strtoul(name + strlen(LOG_PREFIX), &suffix, 10);
		if (number > dir->newest_log && number < INT32_MAX)
		{
			dir->newest_log = (uint32_t) number;
			dir->is_recovered = strcmp(suffix, DONE_SUFFIX) == 0;
		}
	}
}

/* The next name in the directory, or NULL at its end.  FATAL on errors. */
static const char *
next_entry(const TablesDir *dir)
{
	const struct dirent *entry;

	errno = 0;
	entry = readdir(dir->entries);
	if (entry == NULL && errno != 0)
		fail(dir->path, errno);
	return entry != NULL ? entry->d_name : NULL;
}

/* FATAL unless all tables are well-formed.  They are durable afterwards. */
static void
check_pages(const TablesDir *dir)
{
	PageCheckResult results[TABLE_COUNT];

	for (TableId table = 0; table < TABLE_COUNT; table++)
	{
		PageCheckResult *result = &results[table];
		char name[NAME_BYTES];
		int fd;
		int rc;

		snprintf(name, sizeof(name), "%s.db", table_name(table));
		fd = open_file(dir, name, O_RDWR);
		rc = pagecheck_file(fd, dir->newest_log, result);
		for (TableId other = 0; rc == 0 && other < table; other++)
		{
			if (memcmp(result->file_id, results[other].file_id,
					   sizeof(result->file_id)) == 0)
				elog_fatal_hint(NULL, DAMAGE_HINT,
								"table \"%s\" is a copy of table \"%s\"",
								table_name(table), table_name(other));
		}
		if (result->flaw != NULL)
			elog_fatal_hint(NULL, DAMAGE_HINT,
							"page %" PRIu32 " of table \"%s\" in \"%s\" is "
							"damaged: %s",
							result->page, table_name(table), dir->path,
							result->flaw);
		/* a later recovery would adopt surplus pages as the table grows */
		if (rc != 0 || !cut_off(fd, (off_t) result->npages * PAGE_BYTES) ||
			fdatasync(fd) != 0)
			fail(dir->path, rc != 0 ? rc : errno);
		close(fd);
	}
}

/* See the head of this file.  Each step is durable before the next one. */
static void
replace_log(const TablesDir *dir)
{
	const int fd = dirfd(dir->entries);
	char newest[NAME_BYTES];
	char done[NAME_BYTES];
	char next[NAME_BYTES];
	const char *name;

	snprintf(newest, sizeof(newest), LOG_NAME, dir->newest_log);
	snprintf(done, sizeof(done), LOG_NAME DONE_SUFFIX, dir->newest_log);
	snprintf(next, sizeof(next), LOG_NAME, dir->newest_log + 1);
	step(dir, dir->is_recovered || renameat(fd, newest, fd, done) == 0);
	rewinddir(dir->entries);
	while ((name = next_entry(dir)) != NULL)
	{
		if (bytes_has_prefix(bytes_from_cstr(name), LOG_PREFIX) &&
			strcmp(name, done) != 0)
			step(dir, unlinkat(fd, name, 0) == 0);
	}
	write_empty_log(dir, done);
	step(dir, renameat(fd, done, fd, next) == 0);
}

/* Leave only a header in the file, followed by zeros. */
static void
write_empty_log(const TablesDir *dir, const char *name)
{
	LogFileHeader header = {
		.len = sizeof(header),
		.magic = DB_LOGMAGIC,
		.version = DB_LOGVERSION,
		.file_bytes = LOG_FILE_BYTES,
	};
	const Bytes bytes = bytes_make(&header, sizeof(header));
	int fd = open_file(dir, name, O_RDWR);

	for (size_t i = offsetof(LogFileHeader, magic); i < bytes.len; i++)
		header.checksum = header.checksum * 33 + bytes.data[i];
	header.checksum ^= header.len;
	if (!cut_off(fd, LOG_FILE_BYTES) || (errno = file_clear(fd)) != 0)
		fail(dir->path, errno);
	/* as in doublewrite.c, a full disk only leaves holes */
	(void) posix_fallocate(fd, 0, LOG_FILE_BYTES);
	close(fd);
	overwrite(dir, name, bytes);
}

/*
 * Truncate a file only if it is longer, because any truncation frees the blocks
 * that are allocated beyond its end.  False with errno set.
 */
static bool
cut_off(int fd, off_t size)
{
	const off_t end = lseek(fd, 0, SEEK_END);

	return end >= 0 && (end <= size || ftruncate(fd, size) == 0);
}

/* Durably replace the first bytes of a file. */
static void
overwrite(const TablesDir *dir, const char *name, Bytes contents)
{
	int fd = open_file(dir, name, O_WRONLY);

	/* a short write sets no errno */
	errno = ENOSPC;
	if (pwrite(fd, contents.data, contents.len, 0) != (ssize_t) contents.len ||
		fsync(fd) != 0)
		fail(dir->path, errno);
	close(fd);
}

/* Open an existing file of the directory, or FATAL. */
static int
open_file(const TablesDir *dir, const char *name, int flags)
{
	int fd = openat(dirfd(dir->entries), name, flags | O_NOFOLLOW | O_CLOEXEC);

	if (fd < 0)
		elog_fatal_hint(NULL, tables_hint(errno),
						"could not open \"%s/%s\": %s", dir->path, name,
						strerror(errno));
	return fd;
}

/* Make a change of the directory durable.  If it has failed, errno says why. */
static void
step(const TablesDir *dir, bool has_succeeded)
{
	if (!has_succeeded || fsync(dirfd(dir->entries)) != 0 ||
		(errno = INJECTION_POINT("tablecheck-step")) != 0)
		fail(dir->path, errno);
}

/* FATAL with an errno, or a code of Berkeley DB. */
static void
fail(const char *path, int rc)
{
	Assert(rc != 0);
	elog_fatal_hint(NULL, tables_hint(rc),
					"could not open the tables in \"%s\": %s", path,
					bdb_table_ops.text(NULL, rc));
}
