/*
 * archiver.c
 *    The thread that moves closed files from the spool to archive_directory.
 *
 * A file is copied durably, then the state is written, then the file is
 * removed. After a crash or a failure the same steps give the same file again.
 * No other thread touches the archive or waits for this thread, except briefly
 * at a stop.
 *
 * <data>/archive/timeline has the state, as text: the timeline, the last
 * archived index, and the time of the last gap.  Files move in the order of
 * their indexes, so this thread sees every gap, whatever has caused it.
 */
#include "server.h"

/* system */
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "lib/file_utils.h"
#include "lib/random.h"
#include "lib/thread.h"
#include "utils/clock.h"
#include "utils/guc.h"
#include "utils/injection.h"

/* this layer and below */
#include "raftworker/archive/archiver.h"
#include "spool.h"
#include "storage/encryption/filetag.h"
#include "storage/ipc/raftstatus.h"

#define RETRY_MS 1000
/* between two warnings about failures in a row */
#define WARN_MS 60000
#define STOP_WAIT_SEC 5

/* set by archiver_start(), never changed */
static ArchiveStatus *status; /* NULL: archiving is off */
static char *spool_dir;
static char *archive_dir;
static ArchiveRoomFn archive_has_room;
static pthread_t thread;

/* archive thread only; 0: the last attempt has succeeded */
static int64_t warn_again_ms;

static bool load_state(void);
static void begin_timeline(uint64_t applied_index);
static int store_state(void);
static void *archiver_main(void *arg);
static bool move_closed_files(void);
static bool move_file(const ArchiveFile *file);
static bool copy_records(ArchiveName name, Bytes contents);
static int add_file(ArchiveName name, Bytes contents);
static void note_archived(const ArchiveName *name);
static bool succeeds(int rc, const char *action, const char *path);

/*
 * FATAL if the data directory cannot have a spool.  The archive need not work.
 */
void
archiver_start(const PersistMeta *meta, ArchiveRoomFn has_room)
{
	if (guc_archive_directory[0] == '\0')
		return;
	status = &raftstatus_get()->archive;
	archive_has_room = has_room;
	/* copies, because a reload may replace the strings of settings */
	if (asprintf(&spool_dir, "%s/" SPOOL_DIR, guc_data_dir) < 0 ||
		(archive_dir = strdup(guc_archive_directory)) == NULL)
		elog_fatal_errno(ENOMEM, "out of memory");
	if (!load_state())
		begin_timeline(meta->applied_index);
	spool_open(spool_dir, &(ArchiveHeader) {
							  .timeline = status->timeline,
							  .cluster_id = meta->cluster_id,
							  .member_id = meta->member_id,
						  });
	elog_info("archiving timeline " ARCHIVE_TIMELINE " to \"%s\"",
			  status->timeline, archive_dir);
	thread = thread_start(archiver_main, "the archive thread");
}

/* Archive the rest.  If the archive hangs, the thread ends with the process. */
void
archiver_stop(void)
{
	if (status == NULL)
		return;
	spool_close();
	(void) pthread_timedjoin_np(
		thread, NULL,
		&(struct timespec) {
			.tv_sec = clock_system_ms() / 1000 + STOP_WAIT_SEC,
		});
	if (status->pending_bytes > 0)
		elog_warning(
			"%" PRIu64
			" bytes in \"%s\" will not be archived until the next start",
			status->pending_bytes, spool_dir);
}

/*
 * Make the next start begin a new timeline.  The member must never have applied
 * an entry, so that no file and no snapshot belongs to the present one.  A
 * failure only causes a false report of a gap.
 */
void
archiver_discard_timeline(void)
{
	char path[PATH_MAX];

	if (status == NULL)
		return;
	snprintf(path, sizeof(path), "%s/%s", spool_dir, SPOOL_STATE_FILE);
	if (unlink(path) != 0)
		elog_warning("could not remove \"%s\": %m", path);
}

/* False if the data directory has no timeline yet. */
static bool
load_state(void)
{
	char path[PATH_MAX];
	SpoolState state;
	int rc;

	snprintf(path, sizeof(path), "%s/%s", spool_dir, SPOOL_STATE_FILE);
	rc = archive_read_state(path, &state);
	if (rc == ENOENT)
		return false;
	/* a problem of the machine is no reason to give up the timeline */
	if (elog_errno_hint(rc) != NULL)
		elog_fatal_errno(rc, "could not read \"%s\": %m", path);
	if (rc != 0)
		elog_fatal_hint(NULL, SPOOL_STATE_HINT, "could not read \"%s\": %s",
						path, rc == EBADMSG ? "it is damaged" : strerror(rc));
	status->timeline = state.timeline;
	status->archived_index = state.archived_index;
	status->gap_ms = state.gap_ms;
	return true;
}

static void
begin_timeline(uint64_t applied_index)
{
	status->timeline = random_id();
	status->archived_index = applied_index;
	if ((mkdir(spool_dir, 0700) != 0 && errno != EEXIST) ||
		(errno = file_sync_dir(guc_data_dir)) != 0 ||
		(errno = store_state()) != 0)
		elog_fatal("could not create \"%s/%s\": %m", spool_dir,
				   SPOOL_STATE_FILE);
	elog_write(LOG_LEVEL_INFO, NULL,
			   "Take a snapshot, because recovery must start from one.",
			   "a new timeline begins after index %" PRIu64, applied_index);
}

/* Returns 0 or an errno. */
static int
store_state(void)
{
	Buf text = {0};
	int rc;

	buf_printf(&text,
			   "timeline " ARCHIVE_TIMELINE "\narchived %" PRIu64
			   "\ngap %" PRId64 "\n",
			   status->timeline, status->archived_index, status->gap_ms);
	filetag_set(SPOOL_STATE_FILE, &text);
	rc = file_replace(spool_dir, SPOOL_STATE_FILE, buf_bytes(&text));
	buf_free(&text);
	return rc;
}

/* Thread: archive, like all functions below. */
static void *
archiver_main(void *arg)
{
	bool is_done;

	(void) pthread_setname_np(pthread_self(), "clav archive");
	do
		is_done = move_closed_files();
	while (spool_wait(is_done ? -1 : clock_monotonic_ms() + RETRY_MS));
	(void) move_closed_files();
	return NULL;
}

/*
 * False at the first failure.  A missing archive is reported even if no file
 * waits.  It is never created, because its volume may not be mounted.
 */
static bool
move_closed_files(void)
{
	ArchiveList list = {0};
	bool ok = succeeds(archive_list_add(&list, spool_dir), "read", spool_dir);

	for (uint32_t i = 0; ok && i < list.n; i++)
	{
		if (list.files[i].name.last_index != 0)
			continue;
		if (spool_is_writing(&list.files[i].name))
			break;
		ok = move_file(&list.files[i]);
	}
	archive_list_free(&list);
	if (!ok || !succeeds(access(archive_dir, W_OK) == 0 ? 0 : errno, "write to",
						 archive_dir))
		return false;
	if (warn_again_ms != 0)
		elog_info("archiving has resumed");
	warn_again_ms = 0;
	return true;
}

static bool
move_file(const ArchiveFile *file)
{
	Buf contents = {0};
	bool ok =
		succeeds(file_read(file->path, FILE_NO_LIMIT, &contents), "read",
				 file->path) &&
		copy_records(file->name, buf_bytes(&contents)) &&
		succeeds(unlink(file->path) == 0 ? 0 : errno, "remove", file->path);

	if (ok)
		spool_note_removal(contents.len);
	buf_free(&contents);
	return ok;
}

/* Archive the valid records of a partial file.  A crash may have left none. */
static bool
copy_records(ArchiveName name, Bytes contents)
{
	ArchiveReader reader;
	ArchiveRecord record;
	int rc;

	if (!archive_reader_open(&reader, contents) ||
		!archive_reader_next(&reader, &record))
		return true;
	status->pending_since_ms = record.time_ms;
	do
		name.last_index = record.entry.index;
	while (archive_reader_next(&reader, &record));
	contents.len -= cursor_left(&reader.rest);

	/* a member that is set aside gives no snapshot to replace these files */
	if (!archive_has_room(archive_dir, contents.len))
		return succeeds(ENOSPC, "find room beside the data for", archive_dir);
	rc = INJECTION_POINT("archive-before-copy");
	if (rc == 0)
		rc = add_file(name, contents);
	if (!succeeds(rc, "write to", archive_dir))
		return false;
	(void) INJECTION_POINT("archive-after-copy");
	note_archived(&name);
	/*
	 * The file goes anyway, to free a full disk.  An old state only causes a
	 * false alarm.
	 */
	(void) succeeds(store_state(), "write to", spool_dir);
	return true;
}

/*
 * Write a file to the archive, under the next tag if its name is taken by other
 * contents.  An equal file is written again, because it may not be durable yet.
 * Returns 0 or an errno.
 */
static int
add_file(ArchiveName name, Bytes contents)
{
	char text[ARCHIVE_NAME_BYTES];
	char path[PATH_MAX + ARCHIVE_NAME_BYTES];
	Buf existing = {0};
	int rc;

	do
	{
		archive_format_name(&name, text);
		name.tag++;
		snprintf(path, sizeof(path), "%s/%s", archive_dir, text);
		existing.len = 0;
		rc = file_read(path, FILE_NO_LIMIT, &existing);
	} while (rc == 0 && !bytes_equal(buf_bytes(&existing), contents));
	buf_free(&existing);
	return rc == 0 || rc == ENOENT ? file_replace(archive_dir, text, contents) :
									 rc;
}

static void
note_archived(const ArchiveName *name)
{
	uint64_t expected = status->archived_index + 1;

	if (name->timeline != status->timeline)
		return;
	if (name->first_index > expected)
	{
		status->gap_ms = clock_system_ms();
		elog_write(LOG_LEVEL_ERROR,
				   "The member has fetched a snapshot, has run without "
				   "archiving, or could not keep the entries.",
				   SPOOL_GAP_HINT,
				   "the archive lacks entries %" PRIu64 " to %" PRIu64,
				   expected, name->first_index - 1);
	}
	if (name->last_index >= expected)
		status->archived_index = name->last_index;
}

/* True if rc is 0.  Otherwise the errno is counted and reported. */
static bool
succeeds(int rc, const char *action, const char *path)
{
	if (rc == 0)
		return true;
	status->failures++;
	if (clock_monotonic_ms() < warn_again_ms)
		return false;
	warn_again_ms = clock_monotonic_ms() + WARN_MS;
	elog_write_errno(
		rc, LOG_LEVEL_WARNING,
		"Entries wait in the data directory, up to archive_max_pending_bytes. The server retries every second.",
		NULL, "archiving failed: could not %s \"%s\": %m", action, path);
	return false;
}
