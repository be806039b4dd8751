/*
 * etcddir.c
 *    Reads the data directory of an etcd: is it complete, and whose is it?
 *
 * The database is complete only after a restore or a clean stop: etcd
 * acknowledges a write when it is in the log, and commits the database later.
 * doc/internals/etcd-files.md 6 has the signs of a clean stop.  If there is any
 * doubt, the directory is rejected, because the operator can always take a
 * snapshot instead.
 */
#include "server.h"

/* system */
#include <dirent.h>
#include <fnmatch.h>
#include <sys/stat.h>
#include <unistd.h>

/* libraries */
#include <isa-l/crc.h>
#include <jansson.h>

/* lib and utils */
#include "lib/array.h"
#include "utils/confine.h"
#include "utils/elog.h"

/* this layer and below */
#include "backup/etcddir.h"
#include "etcd34.h"
#include "etcddb.h"
#include "etcdwal.h"

#define LOG_DIR ETCD_DIR "/wal"
#define SAVE_HINT "\"etcdctl snapshot save FILE\", and restore that file."

typedef struct MemberList
{
	MemContext *mcx;
	uint64_t own_id;
	EtcdMember *members;
	uint32_t n;
	uint32_t capacity;
} MemberList;

static void refuse(const char *dir, const char *doubt) NORETURN;
static const char *add_to_crc(void *arg, Bytes key, Bytes value);
static const char *log_dir_of(const char *dir, const char *wal_dir,
							  MemContext *mcx);
static const char *check_stop(const char *log_dir, const EtcdDb *source,
							  EtcdWal *wal);
static const char *read_log(const char *log_dir, EtcdWal *wal, MemContext *mcx);
static const char *read_log_file(const char *path, EtcdWal *wal);
static bool is_not_older(const char *path, const char *other);
static void read_cluster(EtcdDb *source, const EtcdWal *wal,
						 EtcdCluster *cluster);
static const char *take_stored_member(void *arg, Bytes key, Bytes value);
static const char *add_member(MemberList *list, uint64_t id, Bytes text);

/*
 * Might the directory contain etcd's data?  A path that cannot be examined is
 * assumed to exist.
 */
bool
etcddir_exists(const char *dir)
{
	static const char *const names[] = {ETCD_DATABASE, LOG_DIR};
	char path[PATH_MAX + sizeof(ETCD_DATABASE)];
	struct stat st;

	for (size_t i = 0; i < lengthof(names); i++)
	{
		/* files that this user may not see can exist too */
		snprintf(path, sizeof(path), "%s/%s", dir, names[i]);
		if (lstat(path, &st) == 0 || (errno != ENOENT && errno != ENOTDIR))
			return true;
	}
	return false;
}

/*
 * List the database and the log separately, because either may be a link to
 * another volume.
 */
void
etcddir_list_paths(const char *dir, const char *wal_dir, PathList *paths)
{
	pathlist_add(paths, "%s/" ETCD_DATABASE, dir);
	if (wal_dir[0] != '\0')
		pathlist_add(paths, "%s", wal_dir);
	else
		pathlist_add(paths, "%s/" LOG_DIR, dir);
}

/*
 * Load etcd's database after checking it against etcd's log.  Every failure is
 * FATAL.  The database stays locked until snapfile_close().
 */
SnapFile *
etcddir_open(const char *dir, const char *wal_dir, EtcdCluster *cluster)
{
	MemContext *mcx = mcx_create(NULL, "etcd's directory");
	const char *path = mcx_printf(mcx, "%s/" ETCD_DATABASE, dir);
	const char *log_dir = log_dir_of(dir, wal_dir, mcx);
	Bytes contents;
	const char *problem = etcddb_map(mcx, path, true, &contents);
	EtcdWal wal = {.first_members.mcx = mcx, .changes.mcx = mcx};
	EtcdDb *source;
	SnapFile *file;

	if (problem != NULL && errno == EWOULDBLOCK)
		elog_fatal_hint(NULL, "Stop etcd with SIGTERM; or run " SAVE_HINT,
						"could not lock \"%s\": etcd is running", path);
	if (problem != NULL)
		elog_fatal_hint(
			NULL,
			errno == EACCES ?
				"Use chown -R to make this user the owner of etcd's files." :
				"Specify a snapshot file or an etcd data directory.",
			"could not open \"%s\": %s", path, problem);
	source = etcddb_open(mcx, path, contents);
	etcddb_require(source);
	if (access(log_dir, F_OK) != 0 && errno == ENOENT)
		elog_fatal_hint(
			NULL,
			"If etcd used --wal-dir, specify the same setting for this server, or make " LOG_DIR
			" a link to that directory.",
			"etcd's log \"%s\" is missing", log_dir);
	if ((problem = check_stop(log_dir, source, &wal)) != NULL)
		refuse(dir, problem);
	read_cluster(source, &wal, cluster);
	file = snapfile_load(source);
	etcddb_require(source);
	if (wal.first_change != 0 &&
		(source->meta.is_index_exact || !is_not_older(path, log_dir) ||
		 !etcd34_shows_changes(file, buf_bytes(&wal.changes))))
		refuse(dir, mcx_printf(mcx,
							   "entries %" PRIu64 " to %" PRIu64 " are only "
							   "known to be in the log",
							   wal.first_change, wal.last_index));
	return file;
}

/*
 * Fingerprint etcd's files, so that a later change can be detected.  This takes
 * no lock.  An unreadable log leaves log_index 0, and a damaged database
 * contributes the records that can be read.
 */
EtcdStamp
etcddir_stamp(const char *dir, const char *wal_dir)
{
	static const char *const buckets[] = {"auth", "authRoles", "authUsers",
										  "key", "lease"};
	MemContext *mcx = mcx_create(NULL, "etcd's files");
	const char *path = mcx_printf(mcx, "%s/" ETCD_DATABASE, dir);
	EtcdWal wal = {.applied_index = UINT64_MAX, .first_members.mcx = mcx};
	EtcdStamp stamp = {0};
	Bytes contents;

	if (read_log(log_dir_of(dir, wal_dir, mcx), &wal, mcx) == NULL)
		stamp.log_index = wal.last_index;
	if (etcddb_map(mcx, path, false, &contents) == NULL)
	{
		EtcdDb *source = etcddb_open(mcx, path, contents);

		for (size_t i = 0; i < lengthof(buckets); i++)
			etcddb_scan(source, buckets[i], add_to_crc, &stamp.records_crc);
	}
	mcx_destroy(mcx);
	return stamp;
}

/*
 * Probe etcd's lock on the database.  The lock is released again before
 * returning.
 */
bool
etcddir_is_in_use(const char *dir)
{
	MemContext *mcx = mcx_create(NULL, "etcd's database");
	Bytes contents;
	bool is_locked = etcddb_map(mcx, mcx_printf(mcx, "%s/" ETCD_DATABASE, dir),
								true, &contents) != NULL &&
					 errno == EWOULDBLOCK;

	mcx_destroy(mcx);
	return is_locked;
}

/*
 * Exit because the database may be incomplete.  The hint suggests a put,
 * because after a key has changed, even etcd 3.4 saves an exact index.
 */
static void
refuse(const char *dir, const char *doubt)
{
	elog_fatal_hint(
		NULL,
		"Start this etcd, put any key, and stop it with SIGTERM; or run " SAVE_HINT,
		"the database in \"%s\" may be missing etcd's latest changes: %s", dir,
		doubt);
}

static const char *
add_to_crc(void *arg, Bytes key, Bytes value)
{
	uint32_t *crc = arg;

	if (key.len > INT_MAX || value.len > INT_MAX)
		return "a record is too long";
	/* the library only reads */
	*crc = crc32_iscsi((uint8_t *) (uintptr_t) key.data, (int) key.len, *crc);
	*crc =
		crc32_iscsi((uint8_t *) (uintptr_t) value.data, (int) value.len, *crc);
	return NULL;
}

static const char *
log_dir_of(const char *dir, const char *wal_dir, MemContext *mcx)
{
	return wal_dir[0] != '\0' ? wal_dir : mcx_printf(mcx, "%s/" LOG_DIR, dir);
}

/*
 * Read the log into *wal.  Returns NULL if etcd appears to have stopped
 * cleanly, and otherwise the reason for doubt.
 */
static const char *
check_stop(const char *log_dir, const EtcdDb *source, EtcdWal *wal)
{
	const EtcdMeta *meta = &source->meta;
	MemContext *mcx = source->mcx;
	const char *problem;

	wal->applied_index = meta->applied_index;
	problem = read_log(log_dir, wal, mcx);

	/*
	 * etcd keeps a spare file ready, and removes it when it stops.  Each run
	 * begins with 0.tmp, so 1.tmp may be from an old crash.
	 */
	if (access(mcx_printf(mcx, "%s/0.tmp", log_dir), F_OK) == 0 ||
		(wal->first_change != 0 &&
		 access(mcx_printf(mcx, "%s/1.tmp", log_dir), F_OK) == 0))
		return "etcd did not stop cleanly";
	if (problem != NULL)
		return problem;
	if (wal->last_index == 0 || wal->last_index < meta->applied_index)
		return "the end of the log is missing";
	if (wal->has_run && wal->snapshot_index > meta->applied_index)
		return "etcd was receiving data from its leader";
	return NULL;
}

/*
 * Read all *.wal files in order.  Returns NULL, or why the log cannot be read.
 */
static const char *
read_log(const char *log_dir, EtcdWal *wal, MemContext *mcx)
{
	struct dirent **entries;
	int n = scandir(log_dir, &entries, NULL, alphasort);
	const char *problem = NULL;
	const char *why;

	if (n < 0)
		return mcx_printf(mcx, "could not read its log \"%s\": %s", log_dir,
						  strerror(errno));
	for (int i = 0; i < n; i++)
	{
		const char *path =
			mcx_printf(mcx, "%s/%s", log_dir, entries[i]->d_name);

		if (problem == NULL && fnmatch("*.wal", entries[i]->d_name, 0) == 0 &&
			(why = read_log_file(path, wal)) != NULL)
			problem = mcx_printf(mcx, "could not read \"%s\": %s", path, why);
		free(entries[i]);
	}
	free(entries);
	return problem;
}

static const char *
read_log_file(const char *path, EtcdWal *wal)
{
	MemContext *mapping = mcx_create(NULL, "file of etcd's log");
	Bytes file;
	const char *problem = etcddb_map(mapping, path, false, &file);

	if (problem == NULL && !etcdwal_read(wal, file))
		problem = "it is damaged";
	mcx_destroy(mapping);
	return problem;
}

/* Was path modified no earlier than other?  False if either time is unknown. */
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

/*
 * Find the cluster's ids and members.  The log is preferred, because the
 * restore of etcd 3.4 does not write the members to the database, and may leave
 * those of the old cluster there.
 */
static void
read_cluster(EtcdDb *source, const EtcdWal *wal, EtcdCluster *cluster)
{
	MemberList list = {.mcx = source->mcx, .own_id = wal->member_id};
	Cursor first = cursor_make(buf_bytes(&wal->first_members));
	uint64_t id;
	Bytes text;

	if (wal->has_member_changes || cursor_left(&first) == 0)
		etcddb_scan(source, "members", take_stored_member, &list);
	else
	{
		while (source->problem == NULL && cursor_get_u64(&first, &id) &&
			   cursor_get_bytes(&first, &text))
			source->problem = add_member(&list, id, text);
	}
	*cluster = (EtcdCluster) {
		.cluster_id = wal->cluster_id,
		.member_id = wal->member_id,
		.has_run = wal->has_run,
		.members = list.members,
		.nmembers = list.n,
	};
}

/* Scan callback for the bucket "members", whose keys are ids in hexadecimal. */
static const char *
take_stored_member(void *arg, Bytes key, Bytes value)
{
	MemberList *list = arg;

	return add_member(
		list, strtoull(mcx_strndup(list->mcx, key.data, key.len), NULL, 16),
		value);
}

/*
 * Add a member from etcd's JSON, unless it is a learner other than this member.
 * Returns NULL or an error message.
 */
static const char *
add_member(MemberList *list, uint64_t id, Bytes text)
{
	/* the id may be too large for jansson's integers */
	json_t *object = json_loadb((const char *) text.data, text.len,
								JSON_DECODE_INT_AS_REAL, NULL);
	const char *name = json_string_value(json_object_get(object, "name"));
	EtcdMember member = {
		.id = id,
		.name = mcx_strdup(list->mcx, name != NULL ? name : ""),
	};
	Buf urls = {.mcx = list->mcx};
	bool is_learner = json_is_true(json_object_get(object, "isLearner"));
	bool is_valid = id != 0 && object != NULL;
	size_t i;
	json_t *url;

	json_array_foreach (json_object_get(object, "peerURLs"), i, url)
	{
		if (json_is_string(url))
			buf_printf(&urls, "%s%s", i > 0 ? "," : "", json_string_value(url));
	}
	json_decref(object);
	if (is_learner && id != list->own_id)
		return NULL;
	buf_put_u8(&urls, '\0');
	member.peer_urls = (const char *) urls.data;
	array_reserve(list->mcx, list->members, list->capacity, list->n + 1);
	list->members[list->n++] = member;
	return is_valid ? NULL : "a member is malformed";
}
