/*
 * spool.c
 *    Keeps applied entries in <data>/archive until the archive has them.
 *
 * Each batch is written before its responses are sent, so the times of entries
 * survive a killed process.  The file is synced before the tables get the
 * batch.  So an entry that a power cut takes from the spool is applied and
 * spooled again.
 *
 * The spool never stops the server.  If it is full or cannot be written, new
 * entries are left out, with an error in the log and in the metrics.  The old
 * entries stay, because they continue the last snapshot.
 *
 * The lock is held during system calls on the open file, because the archive
 * thread closes that file after archive_timeout.  It is never held during a
 * call on the archive, which may hang.
 */
#include "server.h"

/* system */
#include <fcntl.h>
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
#include "storage/encryption/keyring.h"
#include "storage/ipc/raftstatus.h"
#include "storage/tables/reserve.h"

/* a larger batch is written in parts */
#define WRITE_BYTES ((size_t) 256 * 1024)
/*
 * after a failed write, so that a full disk does not get a file for each batch
 */
#define FAILURE_PAUSE_MS 1000
/* steps of the disk reserve that the spool may take while the archive lags */
#define MAX_DRAWS 4
/* the spool may take one part in so many of the volume's spare room */
#define ROOM_SHARE 4
/* On a full volume it may still hold two files and so much more. */
#define SLACK_BYTES ((uint64_t) 8 * 1024 * 1024)

static struct
{
	/* set by spool_open(), never changed */
	const char *dir; /* NULL: archiving is off */
	ArchiveStatus *status;
	uint64_t max_bytes;
	uint64_t max_file_bytes;
	int64_t timeout_ms;

	/* atomic: see spool_note_room() */
	_Atomic uint64_t share_bytes;

	/* only for the thread that applies (raftworker/applythread.c) */
	ArchiveHeader header; /* first_index is that of the batch */
	const DataKey *key;	  /* of the batch and the open file; NULL: none */
	Buf envelope;
	Buf batch;
	bool is_losing;
	bool is_half_full;
	int64_t pause_until_ms;

	/* protected by lock */
	int fd; /* -1: no file is open */
	ArchiveName name;
	uint64_t file_bytes;
	int64_t opened_ms;	 /* since 1970 */
	int64_t close_at_ms; /* monotonic */
	uint32_t ndraws;	 /* since the archive last had all closed files */
	bool is_dirty;
	bool has_closed_file;
	bool is_over;
} spool = {.share_bytes = UINT64_MAX, .fd = -1};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t has_news = PTHREAD_COND_INITIALIZER;

static void follow_rotation(void);
static bool is_dispensable(const LogEntry *entry);
static void end_file(void);
static uint64_t limit_bytes(void);
static bool has_room(void);
static void lose_batch(const char *why);
static int write_batch(void);
static int open_file(void);
static int append(Bytes bytes);
static bool draw_on_reserve(int error);
static void close_file(void);
static void sync_and_close(int fd);

/* dir is not copied.  Files of an earlier start count as closed. */
void
spool_open(const char *dir, const ArchiveHeader *header)
{
	ArchiveList list = {0};
	int rc = archive_list_add(&list, dir);
	struct stat st;

	if (rc != 0)
		elog_fatal_errno(rc, "could not read directory \"%s\": %m", dir);
	spool.dir = dir;
	spool.header = *header;
	spool.status = &raftstatus_get()->archive;
	spool.max_bytes = (uint64_t) guc_archive_max_pending_bytes;
	spool.max_file_bytes =
		size_min((size_t) guc_raft_log_segment_bytes, spool.max_bytes / 4);
	spool.timeout_ms = guc_archive_timeout;
	for (uint32_t i = 0; i < list.n; i++)
	{
		if (list.files[i].name.last_index == 0 &&
			stat(list.files[i].path, &st) == 0)
			spool.status->pending_bytes += (uint64_t) st.st_size;
	}
	archive_list_free(&list);
}

/* No more entries come.  spool_wait() returns false from now on. */
void
spool_close(void)
{
	pthread_mutex_lock(&lock);
	close_file();
	spool.is_over = true;
	pthread_cond_signal(&has_news);
	pthread_mutex_unlock(&lock);
}

/* The time is only recorded; apply has decided without it. */
void
spool_add(const LogEntry *entry, const ApplyResult *result)
{
	ArchiveRecord record;

	if (likely(spool.dir == NULL))
		return;
	Assert(entry->index == store_draft()->applied_index);
	if (unlikely(is_dispensable(entry)))
	{
		/* the entries of a file follow each other */
		spool_end_batch();
		end_file();
		return;
	}
	follow_rotation();
	if (spool.batch.len == 0)
		spool.header.first_index = entry->index;
	record = (ArchiveRecord) {
		.entry = *entry,
		.time_ms = clock_realtime_ms(),
		.is_refused = err_info(result->error)->effect != EFFECT_APPLIED,
		.revision = store_draft()->kv_revision,
		.auth_revision = store_draft()->auth_revision,
	};
	if (spool.key != NULL)
		archive_encrypt_record(&spool.header, &spool.key->key, &record,
							   &spool.envelope);
	archive_put_record(spool.header.timeline, &record, &spool.batch);
	if (spool.batch.len >= WRITE_BYTES)
		spool_end_batch();
}

void
spool_end_batch(void)
{
	int rc;

	if (likely(spool.batch.len == 0))
		return;
	/* The tables wait for the spool, so a stall here counts as theirs. */
	atomic_fetch_add(&raftstatus_get()->table_waits, 1);
	if (!has_room())
		lose_batch(limit_bytes() < spool.max_bytes ?
					   "the volume has too little free space" :
					   "archive_max_pending_bytes has been reached");
	else if ((rc = write_batch()) != 0)
	{
		spool.pause_until_ms = clock_monotonic_ms() + FAILURE_PAUSE_MS;
		lose_batch(strerror(rc));
	}
	else if (spool.is_losing)
	{
		spool.is_losing = false;
		elog_write(LOG_LEVEL_WARNING, NULL, SPOOL_GAP_HINT,
				   "entries are kept for the archive "
				   "again from index %" PRIu64,
				   spool.header.first_index);
	}
	atomic_fetch_add(&raftstatus_get()->table_waits, 1);
	spool.batch.len = 0;
}

/* Uses a second descriptor, so that apply can write and close meanwhile. */
void
spool_sync(void)
{
	int fd = -1;

	if (likely(spool.dir == NULL))
		return;
	pthread_mutex_lock(&lock);
	if (spool.is_dirty && (fd = fcntl(spool.fd, F_DUPFD_CLOEXEC, 0)) < 0)
		close_file();
	spool.is_dirty = false;
	pthread_mutex_unlock(&lock);
	if (fd >= 0)
		sync_and_close(fd);
}

/*
 * Wait until a file has been closed, or until until_ms (-1: no limit).  Closes
 * the open file when its time is over.  False after spool_close().
 */
bool
spool_wait(int64_t until_ms)
{
	bool go_on;

	pthread_mutex_lock(&lock);
	for (;;)
	{
		int64_t now_ms = clock_monotonic_ms();
		int64_t wake_ms =
			clock_earlier(until_ms, spool.fd < 0 ? -1 : spool.close_at_ms);

		if (now_ms >= spool.close_at_ms)
			close_file();
		if (spool.has_closed_file || spool.is_over ||
			(until_ms >= 0 && now_ms >= until_ms))
			break;
		if (wake_ms < 0)
			pthread_cond_wait(&has_news, &lock);
		else
			(void) thread_wait_until(&has_news, &lock, wake_ms);
	}
	spool.has_closed_file = false;
	go_on = !spool.is_over;
	pthread_mutex_unlock(&lock);
	return go_on;
}

bool
spool_is_writing(const ArchiveName *name)
{
	bool is_writing;

	pthread_mutex_lock(&lock);
	is_writing = spool.fd >= 0 && name->first_index == spool.name.first_index &&
				 name->tag == spool.name.tag;
	pthread_mutex_unlock(&lock);
	return is_writing;
}

/* A closed file of this size has left the spool. */
void
spool_note_removal(uint64_t bytes)
{
	pthread_mutex_lock(&lock);
	spool.status->pending_bytes -= size_min(bytes, spool.status->pending_bytes);
	spool.status->pending_since_ms = spool.fd < 0 ? 0 : spool.opened_ms;
	if (spool.status->pending_bytes <= (spool.fd < 0 ? 0 : spool.file_bytes))
		spool.ndraws = 0;
	pthread_mutex_unlock(&lock);
}

/* The room that the spool has already taken counts as spare. */
void
spool_note_room(uint64_t spare_bytes)
{
	spool.share_bytes =
		(spare_bytes + raftstatus_get()->archive.pending_bytes) / ROOM_SHARE;
}

/* A file has one data key, so a new key begins a new file. */
static void
follow_rotation(void)
{
	const DataKey *current = keyring_current();

	if (likely(current == spool.key))
		return;
	spool_end_batch();
	end_file();
	spool.key = current;
	spool.header.wrapped_key = keywrap_wrapped(current);
}

/*
 * After a crash, entries are applied again that the archive has passed already.
 * They may close a gap, but must not take the room that new entries need.
 */
static bool
is_dispensable(const LogEntry *entry)
{
	return entry->index <= spool.status->archived_index &&
		   spool.status->pending_bytes + spool.batch.len + entry->data.len >
			   limit_bytes() / 2;
}

/* The next batch begins a new file. */
static void
end_file(void)
{
	pthread_mutex_lock(&lock);
	close_file();
	pthread_mutex_unlock(&lock);
}

/*
 * The size at which the spool is full.  All members may share the archive, so
 * spools that filled their volumes would raise the alarm NOSPACE together.  The
 * lower limit is what an archive that works can leave waiting.
 */
static uint64_t
limit_bytes(void)
{
	return size_min(
		spool.max_bytes,
		size_max(spool.share_bytes, 2 * spool.max_file_bytes + SLACK_BYTES));
}

/*
 * A full spool takes entries again when it is half empty, so that gaps are few.
 */
static bool
has_room(void)
{
	uint64_t pending = spool.status->pending_bytes;
	bool was_half_full = spool.is_half_full;

	spool.is_half_full = pending > limit_bytes() / 2;
	if (spool.is_half_full && !was_half_full)
		elog_write(
			LOG_LEVEL_WARNING,
			"If archive_max_pending_bytes is reached, or the volume runs low on space, the archive will have a gap.",
			NULL, "%" PRIu64 " bytes in \"%s\" are waiting to be archived",
			pending, spool.dir);
	if (spool.is_losing)
		return !spool.is_half_full &&
			   clock_monotonic_ms() >= spool.pause_until_ms;
	return pending < limit_bytes();
}

static void
lose_batch(const char *why)
{
	spool.status->gap_ms = clock_system_ms();
	if (spool.is_losing)
		return;
	spool.is_losing = true;
	elog_write(LOG_LEVEL_ERROR,
			   "The server continues to run, and its own data is complete.",
			   SPOOL_GAP_HINT,
			   "entries from index %" PRIu64
			   " are not kept for the archive in \"%s\": %s",
			   spool.header.first_index, spool.dir, why);
	end_file();
}

/* Returns 0 or an errno. */
static int
write_batch(void)
{
	int rc;

	pthread_mutex_lock(&lock);
	rc = spool.fd < 0 ? open_file() : 0;
	if (rc == 0)
		rc = INJECTION_POINT("spool-before-write");
	if (rc == 0)
		rc = append(buf_bytes(&spool.batch));
	if (rc != 0 || spool.file_bytes >= spool.max_file_bytes)
		close_file();
	pthread_mutex_unlock(&lock);
	return rc;
}

/* Lock held.  Begin a file for the batch; returns 0 or an errno. */
static int
open_file(void)
{
	char name[ARCHIVE_NAME_BYTES];
	char path[PATH_MAX + ARCHIVE_NAME_BYTES];
	Buf header = {0};
	int rc;

	spool.name = (ArchiveName) {
		.timeline = spool.header.timeline,
		.first_index = spool.header.first_index,
		.tag = (uint32_t) random_id(),
	};
	archive_format_name(&spool.name, name);
	snprintf(path, sizeof(path), "%s/%s", spool.dir, name);
	do
		spool.fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	while (spool.fd < 0 && draw_on_reserve(errno));
	if (spool.fd < 0)
		return errno;
	spool.file_bytes = 0;
	spool.opened_ms = clock_realtime_ms();
	spool.close_at_ms = clock_monotonic_ms() + spool.timeout_ms;
	if (spool.status->pending_since_ms == 0)
		spool.status->pending_since_ms = spool.opened_ms;
	pthread_cond_signal(&has_news);

	archive_put_header(&spool.header, &header);
	rc = append(buf_bytes(&header));
	buf_free(&header);
	return rc != 0 ? rc : file_sync_dir(spool.dir);
}

/* Lock held.  Returns 0 or an errno. */
static int
append(Bytes bytes)
{
	int rc;

	/* a failed attempt may have written a part */
	do
		rc = file_write_all(spool.fd, bytes);
	while (rc != 0 && draw_on_reserve(rc) &&
		   lseek(spool.fd, (off_t) spool.file_bytes, SEEK_SET) >= 0);
	if (rc != 0)
		return rc;
	spool.file_bytes += bytes.len;
	spool.status->pending_bytes += bytes.len;
	spool.is_dirty = true;
	return 0;
}

/*
 * Lock held.  Like reserve_draw(), but limited, so that an archive that hangs
 * leaves the member enough space to recover.
 */
static bool
draw_on_reserve(int error)
{
	char dir[PATH_MAX];

	Assert(spool.ndraws <= MAX_DRAWS);
	snprintf(dir, sizeof(dir), "%s/tables", guc_data_dir);
	if (spool.ndraws == MAX_DRAWS || !reserve_draw(dir, error))
		return false;
	spool.ndraws++;
	return true;
}

/* Lock held.  Give the open file, if there is one, to the archive thread. */
static void
close_file(void)
{
	if (spool.fd < 0)
		return;
	sync_and_close(spool.fd);
	spool.fd = -1;
	spool.is_dirty = false;
	spool.has_closed_file = true;
	pthread_cond_signal(&has_news);
}

/* If a failed sync has lost entries, the archive thread reports the gap. */
static void
sync_and_close(int fd)
{
	if (fdatasync(fd) != 0)
	{
		spool.status->failures++;
		elog_error("could not sync a file in \"%s\": %m", spool.dir);
	}
	close(fd);
}
