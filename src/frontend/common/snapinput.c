/*
 * snapinput.c
 *    Gets a snapshot for a tool: from a file, a directory or a server.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <libgen.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "lib/file_utils.h"
#include "lib/pbfields.h"
#include "utils/elog.h"

/* this layer and below */
#include "backup/etcddir.h"
#include "storage/encryption/keywrap.h"

/* this program */
#include "snapinput.h"

/* of SnapshotResponse */
#define FIELD_BLOB 3
#define TEMPORARY_HINT \
	"Set TMPDIR to a directory with enough space for a copy of the data."

static FILE *create_temporary(void);
static bool download(Remote *remote, FILE *file);

/* The path is a snapshot file, or the data directory of an etcd. */
void
snapinput_list_paths(const char *path, PathList *paths)
{
	if (etcddir_exists(path))
		etcddir_list_paths(path, "", paths);
	else
		pathlist_add(paths, "%s", path);
}

/* The output is written under a temporary name, and then renamed. */
void
snapinput_confine(const PathList *inputs, const char *output)
{
	static PathList writable;

	if (output != NULL)
		pathlist_add(&writable, "%s", dirname(strdupa(output)));
	(void) confine_process(&(Confinement) {.readable = inputs->paths,
										   .writable = writable.paths,
										   .keeps_locks = true});
}

SnapFile *
snapinput_open(const char *path, bool skip_hash_check)
{
	struct stat st;
	EtcdCluster cluster = {0};
	SnapFile *file = NULL;

	if (stat(path, &st) != 0 || !S_ISDIR(st.st_mode))
		file = snapfile_open(path, skip_hash_check);
	else if (!keywrap_master_is_required())
		file = etcddir_open(path, "", &cluster);
	if (file == NULL || (file->key == NULL && keywrap_master_is_required()))
		elog_fatal_hint(NULL, KEYWRAP_UNAUTHENTICATED_HINT,
						"\"%s\" is not encrypted, so no key proves its origin",
						path);
	if (cluster.has_run && cluster.nmembers > 1)
		elog_warning("\"%s\" is one of %u members of an etcd cluster; the "
					 "others may have later writes",
					 path, cluster.nmembers);
	return file;
}

SnapFile *
snapinput_fetch(const RemoteOptions *options)
{
	Remote *remote = remote_create(options);
	SnapFile *snapshot = snapinput_download(remote);

	if (snapshot == NULL)
		elog_fatal("%s", remote_error(remote));
	remote_destroy(remote);
	return snapshot;
}

/* The temporary file has no name, and goes when the snapshot is closed. */
SnapFile *
snapinput_download(Remote *remote)
{
	FILE *file = create_temporary();
	SnapFile *snapshot = NULL;
	char path[64];

	snprintf(path, sizeof(path), "/proc/self/fd/%d", fileno(file));
	if (download(remote, file))
		snapshot = snapfile_open(path, false);
	fclose(file);
	return snapshot;
}

void
snapinput_export(const SnapFile *file, const char *path)
{
	const Bytes database = snapfile_database(file);
	Buf out = {0};
	int rc;

	(void) buf_reserve(&out, database.len + SNAPFILE_HASH_BYTES);
	buf_append(&out, database.data, database.len);
	snapfile_append_hash(&out);
	rc = access(path, F_OK) == 0 ?
			 EEXIST :
			 file_replace(dirname(strdupa(path)), basename(strdupa(path)),
						  buf_bytes(&out));
	if (rc != 0)
		elog_fatal_errno(rc, "could not write \"%s\": %m", path);
	buf_free(&out);
}

/* The default is /var/tmp, because /tmp is often memory. */
const char *
snapinput_temporary_dir(void)
{
	const char *dir = getenv("TMPDIR");

	if (dir != NULL && dir[0] != '\0')
		return dir;
	return access("/var/tmp", W_OK) == 0 ? "/var/tmp" : "/tmp";
}

static FILE *
create_temporary(void)
{
	const char *dir = snapinput_temporary_dir();
	char path[PATH_MAX];
	FILE *file;
	int fd;

	snprintf(path, sizeof(path), "%s/claviger-XXXXXX", dir);
	fd = mkostemp(path, O_CLOEXEC);
	if (fd < 0 || unlink(path) != 0 || (file = fdopen(fd, "w+")) == NULL)
		elog_fatal_hint(NULL, TEMPORARY_HINT,
						"could not create a temporary file in \"%s\": %m", dir);
	return file;
}

/* Write the stream of a snapshot to the file; false if the call fails. */
static bool
download(Remote *remote, FILE *file)
{
	RemoteEvent event;
	Bytes message;
	Bytes blob;

	if (!remote_begin(remote, CALL_STREAM, "/etcdserverpb.Maintenance/Snapshot",
					  &BYTES_EMPTY, 1))
		return false;
	while ((event = remote_next(remote, remote_timeout_ms(remote), &message)) ==
		   REMOTE_MESSAGE)
	{
		Cursor fields = cursor_make(message);

		if (pbfields_next_of(&fields, FIELD_BLOB, &blob) &&
			fwrite(blob.data, 1, blob.len, file) != blob.len)
			break;
	}
	if (ferror(file) || fflush(file) != 0)
		elog_fatal_hint(NULL, TEMPORARY_HINT,
						"could not write to a temporary file: %m");
	return event == REMOTE_END;
}
