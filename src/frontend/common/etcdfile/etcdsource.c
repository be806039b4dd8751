/*
 * etcdsource.c
 *    Opens a snapshot of etcd, or the data directory of a stopped etcd.
 *
 * A snapshot is complete if its SHA-256 matches.  The database in a directory
 * is complete only after a clean stop: etcd acknowledges a write when it is in
 * the log, and commits the database later.  doc/reference/etcd-files.md 6 has
 * the signs of a clean stop.  In doubt the directory is refused, because a
 * snapshot is always possible.  Nothing in the source is changed.
 */
#include "server.h"

/* system */
#include <dirent.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "utils/elog.h"

/* this program */
#include "../snapinput.h"
#include "etcdsource.h"
#include "etcdwal.h"

#define DATABASE "member/snap/db"
#define LOG_DIR "member/wal"
#define SAVE_HINT "\"etcdctl snapshot save FILE\", and restore that file."

static Bytes map_locked(const char *path);
static void check_hash(const EtcdSource *source);
static const char *check_stop(const EtcdSource *source, MemContext *mcx);
static const char *read_log(const char *dir, EtcdWal *wal, MemContext *mcx);
static bool read_log_file(const char *path, EtcdWal *wal);
static bool is_not_older(const char *path, const char *other);
static bool is_directory(const char *path);
static void unmap(Bytes file);

bool
etcdsource_is_at(const char *path)
{
	int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	uint8_t start[32];
	ssize_t n = fd < 0 ? -1 : pread(fd, start, sizeof(start), 0);

	if (fd >= 0)
		close(fd);
	return is_directory(path) ||
		   (n > 0 && bolt_has_magic(bytes_make(start, (size_t) n)));
}

void
etcdsource_open(EtcdSource *source, const char *path, bool skip_hash_check)
{
	MemContext *mcx = mcx_create(NULL, "etcd's files");
	bool is_dir = is_directory(path);
	const char *problem;

	*source = (EtcdSource) {
		.path = path,
		.file =
			map_locked(is_dir ? mcx_printf(mcx, "%s/" DATABASE, path) : path),
	};
	problem = bolt_open(&source->bolt, source->file);
	if (problem != NULL)
		elog_fatal("etcd's data in \"%s\" cannot be used: %s", path, problem);
	if (!is_dir && !skip_hash_check)
		check_hash(source);
	etcdsource_scan(source, "meta", etcdrecord_take_meta, &source->meta);
	etcdsource_scan(source, "auth", etcdrecord_take_auth, &source->meta);
	if (is_dir && (problem = check_stop(source, mcx)) != NULL)
		elog_fatal_hint(
			NULL, "Start this etcd, run " SAVE_HINT,
			"the database in \"%s\" may lack etcd's last changes: %s", path,
			problem);
	mcx_destroy(mcx);
}

void
etcdsource_scan(const EtcdSource *source, const char *bucket,
				BoltRecordFn visit, void *arg)
{
	const char *problem = bolt_scan(&source->bolt, bucket, visit, arg);

	if (problem != NULL)
		elog_fatal("etcd's data in \"%s\" cannot be used: %s (bucket \"%s\")",
				   source->path, problem, bucket);
}

void
etcdsource_close(EtcdSource *source)
{
	unmap(source->file);
}

/*
 * The lock lasts as long as the mapping, and an etcd that starts waits for it.
 */
static Bytes
map_locked(const char *path)
{
	int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	Bytes file;

	if (fd < 0)
		elog_fatal_hint(
			NULL,
			errno != ENOENT ?
				NULL :
				"Name a snapshot file, or the data directory of an etcd.",
			"could not open \"%s\": %s", path, strerror(errno));
	if (flock(fd, LOCK_SH | LOCK_NB) != 0)
		elog_fatal_hint(
			NULL, "Run " SAVE_HINT, "could not lock \"%s\": %s", path,
			errno == EWOULDBLOCK ? "etcd is running" : strerror(errno));
	file = snapinput_map_fd(fd, path);
	close(fd);
	return file;
}

static void
check_hash(const EtcdSource *source)
{
	if (source->file.len % SNAPFILE_ALIGN != SNAPFILE_HASH_BYTES)
		elog_fatal_hint("A copy of " DATABASE " may lack the last changes; "
						"--skip-hash-check accepts it.",
						"Name etcd's data directory, or run " SAVE_HINT,
						"snapshot \"%s\" cannot be used: it has no SHA-256 at "
						"its end",
						source->path);
	snapinput_check_hash(source->path, source->file);
}

/* Returns NULL if the database has all changes of the log, else the doubt. */
static const char *
check_stop(const EtcdSource *source, MemContext *mcx)
{
	const EtcdMeta *meta = &source->meta;
	const char *log_dir = mcx_printf(mcx, "%s/" LOG_DIR, source->path);
	EtcdWal wal = {.applied_index = meta->applied_index};
	const char *problem = read_log(log_dir, &wal, mcx);

	if (problem != NULL)
		return problem;
	if (wal.last_index == 0 || wal.last_index < meta->applied_index)
		return "the end of the log is missing";
	if (wal.snapshot_index > meta->applied_index)
		return "etcd was receiving the data of its leader";
	if (wal.first_change == 0)
		return NULL;

	/*
	 * etcd 3.4 saves its index only when keys change.  So changes of users and
	 * leases, and refused requests, follow the index after a clean stop too.
	 * The database has them if etcd wrote it after it closed the log.  Copying
	 * can fake these times, so a Put that cannot have been refused for lack of
	 * permissions still counts.
	 */
	if (!meta->is_index_exact && (wal.first_put == 0 || meta->auth_enabled) &&
		is_not_older(mcx_printf(mcx, "%s/" DATABASE, source->path), log_dir))
		return NULL;
	return mcx_printf(mcx,
					  "entries %" PRIu64 " to %" PRIu64 " are only known "
					  "to be in the log",
					  wal.first_change, wal.last_index);
}

/* Returns NULL, or why the log is not that of a cleanly stopped etcd. */
static const char *
read_log(const char *dir, EtcdWal *wal, MemContext *mcx)
{
	struct dirent **entries;
	int n = scandir(dir, &entries, NULL, alphasort);
	const char *problem = NULL;

	if (n < 0)
		return mcx_printf(mcx, "could not read " LOG_DIR ": %s",
						  strerror(errno));
	for (int i = 0; i < n; i++)
	{
		const char *name = entries[i]->d_name;

		/* etcd keeps a spare file ready, and removes it when it stops */
		if (fnmatch("[01].tmp", name, 0) == 0)
			problem = mcx_printf(
				mcx, "etcd did not stop cleanly, and left " LOG_DIR "/%s",
				name);
		else if (problem == NULL && fnmatch("*.wal", name, 0) == 0 &&
				 !read_log_file(mcx_printf(mcx, "%s/%s", dir, name), wal))
			problem = mcx_printf(mcx, LOG_DIR "/%s is damaged", name);
		free(entries[i]);
	}
	free(entries);
	return problem;
}

static bool
read_log_file(const char *path, EtcdWal *wal)
{
	Bytes file = map_locked(path);
	bool is_valid = etcdwal_read(wal, file);

	unmap(file);
	return is_valid;
}

/* Compares the times of the last changes.  False if one is not known. */
static bool
is_not_older(const char *path, const char *other)
{
	struct stat a;
	struct stat b;

	if (stat(path, &a) != 0 || stat(other, &b) != 0)
		return false;
	if (a.st_mtim.tv_sec != b.st_mtim.tv_sec)
		return a.st_mtim.tv_sec > b.st_mtim.tv_sec;
	return a.st_mtim.tv_nsec >= b.st_mtim.tv_nsec;
}

static bool
is_directory(const char *path)
{
	struct stat st;

	return stat(path, &st) == 0 && S_ISDIR(st.st_mode);
}

static void
unmap(Bytes file)
{
	(void) munmap((void *) (uintptr_t) file.data, file.len);
}
