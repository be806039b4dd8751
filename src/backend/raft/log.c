/*
 * log.c
 *    The raft log: a directory of segments.
 *
 *  <data>/log/0000000000000001.log    segments, numbered without a gap
 *  <data>/log/spare-0000000000000007  full size, for the next segment
 *  <data>/log/new.tmp                 a segment that is being made
 *  <data>/log/spare.tmp               a spare that is being made
 *  <data>/log/vote                    see vote.c
 *
 * A batch is one pwrite() and one fdatasync().  The file has its full size
 * before: it was filled with zeros, or held an earlier part of the log.  So a
 * sync changes neither size nor extents of the file, which makes it 1.2 to 5
 * times faster than with a growing file.  For large batches that gain is small,
 * and the zeros would double the bytes written, so the file is only allocated.
 *
 * No entry is ever overwritten.  If another leader's entries replace the last
 * ones, or a crash has cut the last write short, the next batch begins a new
 * segment.  A segment replaces all entries of earlier segments from its own
 * first index on.  It gets its name only after its first batch has been synced,
 * so at any moment the directory holds either the old entries or the new ones.
 *
 * After an error it is unknown what is on disk: a second fdatasync() may
 * succeed although the kernel has dropped the pages.  So the log refuses all
 * further calls, and the caller ends the process.
 */
#include "server.h"

/* system */
#include <dirent.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "lib/array.h"
#include "lib/buf.h"
#include "lib/errtext.h"
#include "lib/random.h"
#include "utils/elog.h"
#include "utils/injection.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "raft/log.h"
#include "raft/segment.h"
#include "storage/encryption/keyring.h"

#define PATH_BYTES 4096
/* as many as a checkpoint frees by default, and one more */
#define MAX_SPARES 5
#define NEW_FILE "new.tmp"
#define SPARE_STEP_BYTES ((size_t) 1024 * 1024)
#define READ_STEP_BYTES ((size_t) 1024 * 1024)
/* a write buffer larger than this is given back after use */
#define KEEP_BUFFER_BYTES ((size_t) 4 * 1024 * 1024)
#define FILE_MODE 0600

struct RaftLog
{
	char *dir;
	uint64_t segment_bytes;
	uint64_t cluster_id;
	const LogIo *io;
	int load_errno; /* why log_load() fails; 0 if the log is damaged */

	SegmentHeader *segments; /* by number; at least one */
	uint32_t nsegments;
	uint32_t cap;

	/* the last segment */
	int fd;
	bool is_closed; /* the next batch begins a new one */
	SegmentChain chain;

	uint64_t next_index;

	uint64_t spares[MAX_SPARES]; /* numbers in their names */
	uint32_t nspares;
	uint64_t next_spare;
	int spare_fd; /* being filled; -1: none */
	uint64_t spare_filled;

	Buf buf;
	bool has_failed;
};

/* The state of log_load() while it reads one segment. */
typedef struct Loader
{
	void (*fn)(void *arg, const LogEntry *entry);
	void *arg;
	uint64_t limit; /* later segments replace the entries above it */
	const SegmentHeader *header;
	Buf plain;
	uint64_t forged_index; /* of the first entry that is not authentic, or 0 */
} Loader;

/* The state of log_rewrite() in one segment. */
typedef struct Rewriter
{
	const SegmentHeader *from;
	SegmentHeader to;
	SegmentChain chain;
	Buf *out;
	Buf plain;
	bool has_forgery;
} Rewriter;

static RaftLog *log_make(const LogOptions *options);
static bool list_dir(RaftLog *log, char *error, size_t error_size);
static void add_spare(RaftLog *log, uint64_t number);
static bool read_headers(RaftLog *log, char *error, size_t error_size);
static int read_range(const char *path, uint64_t offset, size_t size, Buf *out);
static bool read_segment(RaftLog *log, uint32_t i, Loader *loader, char *error,
						 size_t error_size);
static bool check_bounds(const RaftLog *log, uint64_t min_index, char *error,
						 size_t error_size);
static uint64_t lowest_first_index(const RaftLog *log, uint32_t from);
static void deliver(void *arg, const LogEntry *entry);
static const char *check_encryption(const SegmentHeader *header);
static int rewrite_segment(RaftLog *log, const SegmentHeader *from);
static void measure_entry(void *arg, const LogEntry *entry);
static void rewrite_entry(void *arg, const LogEntry *entry);
static size_t record_size(const LogEntry *entry);
static void encode_batch(RaftLog *log, const SegmentHeader *header,
						 SegmentChain *chain, const LogEntry *entries,
						 uint32_t n);
static bool decrypt_in_place(const SegmentHeader *header, LogEntry *entry,
							 Buf *room, Buf *plain);
static int check_batch(const RaftLog *log, const LogEntry *entries, uint32_t n);
static uint32_t count_fitting(const LogEntry *entries, uint32_t n,
							  uint64_t room, uint64_t *bytes);
static int append_here(RaftLog *log, const LogEntry *entries, uint32_t n);
static int append_new_segment(RaftLog *log, const LogEntry *entries, uint32_t n,
							  uint64_t bytes);
static int open_new_file(RaftLog *log, uint64_t size, char *path, int *fd);
static int write_zeros(const LogIo *io, int fd, uint64_t from, uint64_t to);
static int write_records(const RaftLog *log, int fd, uint64_t offset);
static int write_all(const LogIo *io, int fd, const uint8_t *data, size_t n,
					 uint64_t offset);
static int sync_file(const LogIo *io, int fd);
static int rename_file(const RaftLog *log, const char *from, const char *to);
static int retire_first_segment(RaftLog *log);
static void add_segment(RaftLog *log, SegmentHeader info);
static void segment_path(const RaftLog *log, uint64_t number, char *path);
static void spare_path(const RaftLog *log, uint64_t number, char *path);
static void release_buffer(RaftLog *log);
static uint64_t random_salt(void);
static int fail_spare(RaftLog *log, const char *path, int rc);
static bool fail_to_load(RaftLog *log, int rc, const char *action,
						 const char *path, char *error, size_t error_size);
static int fail(RaftLog *log, int rc);

/*
 * Create the first segment of an empty log durably.  The log is not left open.
 */
bool
log_create(const LogOptions *options, uint64_t first_index, char *error,
		   size_t error_size)
{
	RaftLog *log = log_make(options);
	SegmentHeader header = {
		.number = 1,
		.cluster_id = options->cluster_id,
		.first_index = first_index,
		.size = log->segment_bytes,
		.salt = random_salt(),
		.is_encrypted = keyring_current() != NULL,
	};
	uint8_t bytes[SEGMENT_HEADER_BYTES];
	char from[PATH_BYTES];
	char to[PATH_BYTES];
	int fd = -1;
	int rc;

	segment_header_encode(&header, bytes);
	buf_append(&log->buf, bytes, sizeof(bytes));
	segment_path(log, header.number, to);
	if ((rc = open_new_file(log, header.size, from, &fd)) == 0 &&
		(rc = write_records(log, fd, 0)) == 0 &&
		(rc = sync_file(log->io, fd)) == 0)
		rc = rename_file(log, from, to);
	if (fd >= 0)
		close(fd);
	if (rc != 0)
		snprintf(error, error_size, "could not create log segment \"%s\": %s",
				 to, strerror(rc));
	log_close(log);
	errno = rc;
	return rc == 0;
}

/*
 * Open the log and call fn for its entries.  Returns NULL with a text in
 * `error` if the log cannot be used.
 */
RaftLog *
log_load(const LogOptions *options, uint64_t min_index,
		 void (*fn)(void *arg, const LogEntry *entry), void *arg, char *error,
		 size_t error_size)
{
	RaftLog *log = log_make(options);
	Loader loader = {.fn = fn, .arg = arg};
	int rc;

	if (!list_dir(log, error, error_size) ||
		!read_headers(log, error, error_size))
		goto failed;
	/* no caller can use entries behind a gap; check_bounds() reports it */
	if (log_first_index(log) - 1 > min_index)
		loader.fn = NULL;
	log->next_index = log->segments[0].first_index;
	for (uint32_t i = 0; i < log->nsegments; i++)
	{
		if (!read_segment(log, i, &loader, error, error_size))
			goto failed;
		(void) INJECTION_POINT("log-segment-read");
	}
	if (min_index != LOG_ANY_INDEX &&
		!check_bounds(log, min_index, error, error_size))
		goto failed;
	/*
	 * The log may come from the page cache, written by a process that
	 * died before its sync.  From here on it counts as durable.
	 */
	rc = sync_file(log->io, log->fd);
	if (rc == 0 && log->io->fsync_dir(log->dir) != 0)
		rc = errno;
	if (rc != 0)
	{
		(void) fail_to_load(log, rc, "sync the log in", log->dir, error,
							error_size);
		goto failed;
	}
	return log;

failed:
	rc = log->load_errno;
	log_close(log);
	errno = rc;
	return NULL;
}

void
log_close(RaftLog *log)
{
	if (log == NULL)
		return;
	if (log->fd >= 0)
		close(log->fd);
	if (log->spare_fd >= 0)
		close(log->spare_fd);
	buf_free(&log->buf);
	free(log->segments);
	free(log->dir);
	free(log);
}

/*
 * Write and sync entries, replacing any from the first one's index on.  Returns
 * 0 or an errno.  After a failed write, all further writes fail.
 */
int
log_append(RaftLog *log, const LogEntry *entries, uint32_t n)
{
	int rc;

	Assert(log->nsegments > 0);
	if (log->has_failed)
		return EIO;
	if (n == 0)
		return 0;
	rc = check_batch(log, entries, n);
	if (rc != 0)
		return rc;
	if (entries[0].index < log->next_index)
		log->is_closed = true; /* a new segment replaces these entries */
	while (n > 0)
	{
		const SegmentHeader *last = &log->segments[log->nsegments - 1];
		uint64_t room = log->is_closed ? 0 : last->size - log->chain.offset;
		uint64_t bytes;
		uint32_t k = count_fitting(entries, n, room, &bytes);

		if (k > 0)
			rc = append_here(log, entries, k);
		else
		{
			room = log->segment_bytes - SEGMENT_HEADER_BYTES;
			k = count_fitting(entries, n, room, &bytes);
			if (k == 0)
			{
				/* an entry that is too large gets a segment of its own size */
				k = 1;
				bytes = record_size(&entries[0]);
			}
			rc = append_new_segment(log, entries, k, bytes);
		}
		if (rc != 0)
			return fail(log, rc);
		log->next_index = entries[k - 1].index + 1;
		entries += k;
		n -= k;
	}
	release_buffer(log);
	return 0;
}

/*
 * Read one chunk from disk, and call fn for its entries from `first` on.  The
 * chunk may end before `first`; the cursor lets the next call continue.
 * Returns 0 or an errno.
 */
int
log_read(const RaftLog *log, LogCursor *cursor, uint64_t first, Buf *room,
		 void (*fn)(void *arg, const LogEntry *entry), void *arg)
{
	const SegmentHeader *info = &log->segments[log->nsegments - 1];
	uint64_t end = log->next_index; /* of the segment's entries that count */
	uint64_t offset;
	uint64_t left;
	char path[PATH_BYTES];
	LogEntry entry;

	if (first < log_first_index(log) || first >= end)
		return ERANGE;
	for (; info->first_index > first; info--)
		end = info->first_index < end ? info->first_index : end;
	if (cursor->segment != info->number || cursor->index > first)
		*cursor = (LogCursor) {info->number, info->first_index,
							   segment_chain_begin(info)};
	segment_path(log, info->number, path);
	offset = cursor->chain.offset;
	left = (end == log->next_index ? log->chain.offset : info->size) - offset;

	/* the loop repeats if one record is larger than a step */
	for (size_t size = READ_STEP_BYTES;; size *= 2)
	{
		int rc = read_range(path, offset, size_min(size, left), room);
		Buf plain = {0};

		for (; rc == 0 && cursor->index < end &&
			   segment_next(buf_bytes(room), offset, &cursor->chain, &entry);
			 cursor->index++)
		{
			if (entry.index < first)
				continue;
			if (decrypt_in_place(info, &entry, room, &plain))
				fn(arg, &entry);
			else
				rc = EBADMSG;
		}
		buf_free(&plain);
		if (rc != 0 || cursor->chain.offset > offset)
			return rc;
		if (size >= left)
			return EBADMSG;
	}
}

/*
 * Remove the segments that are not needed for first_kept and later entries.
 * The last segment stays.  Returns 0 or an errno.
 */
int
log_trim(RaftLog *log, uint64_t first_kept)
{
	Assert(log->nsegments > 0);
	if (log->has_failed)
		return EIO;
	/*
	 * Oldest first, so that a crash leaves numbers without a gap.  That takes a
	 * sync for each segment, because not every file system keeps changes of
	 * names in order.  A later segment may begin at a lower index than this one
	 * ends; it replaces those entries.
	 */
	while (log->nsegments > 1 && lowest_first_index(log, 1) <= first_kept)
	{
		int rc = retire_first_segment(log);

		if (rc == 0)
			rc = INJECTION_POINT("log-before-dir-sync");
		if (rc == 0 && log->io->fsync_dir(log->dir) != 0)
			rc = errno;
		if (rc != 0)
			return fail(log, rc);
	}
	return 0;
}

/*
 * Fill one more part of a spare segment with zeros, or allocate all of it.
 * Returns 0 when a spare is ready, EAGAIN if more calls are needed, or another
 * errno.
 */
int
log_prepare_spare(RaftLog *log, bool is_bulk)
{
	char from[PATH_BYTES];
	char to[PATH_BYTES];
	uint64_t until;
	int rc;

	if (log->has_failed)
		return EIO;
	if (log->nspares > 0)
		return 0;
	snprintf(from, sizeof(from), "%s/spare.tmp", log->dir);
	if (log->spare_fd < 0)
	{
		log->spare_fd = log->io->open(
			from, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, FILE_MODE);
		if (log->spare_fd < 0)
			return fail_spare(log, from, errno);
		log->spare_filled = 0;
	}
	until = log->spare_filled + SPARE_STEP_BYTES;
	if (until > log->segment_bytes)
		until = log->segment_bytes;
	rc = INJECTION_POINT("log-spare-before-write");
	/* if the allocation fails, the write tells whether the disk is full */
	if (rc == 0 && is_bulk &&
		posix_fallocate(log->spare_fd, 0, (off_t) log->segment_bytes) == 0)
		until = log->segment_bytes;
	else if (rc == 0)
		rc = write_zeros(log->io, log->spare_fd, log->spare_filled, until);
	if (rc != 0)
		return fail_spare(log, from, rc);
	rc = INJECTION_POINT("log-spare-before-sync");
	if (rc == 0 && log->io->fdatasync(log->spare_fd) != 0)
		rc = errno;
	if (rc != 0)
		return fail(log, rc);
	log->spare_filled = until;
	(void) INJECTION_POINT("log-spare-step");
	if (until < log->segment_bytes)
		return EAGAIN;
	close(log->spare_fd);
	log->spare_fd = -1;
	spare_path(log, log->next_spare, to);
	rc = rename_file(log, from, to);
	if (rc != 0)
		return fail(log, rc);
	add_spare(log, log->next_spare);
	return 0;
}

/* If a spare cannot be removed, the next start finds it again. */
uint64_t
log_fit(RaftLog *log, uint64_t max_bytes)
{
	uint32_t first = log->nsegments - 1;
	uint64_t bytes = log->segments[first].size;
	char path[PATH_BYTES];

	while (first > 0 && bytes + log->segments[first - 1].size <= max_bytes)
		bytes += log->segments[--first].size;
	while (log->nspares > 1 &&
		   bytes + log->nspares * log->segment_bytes > max_bytes)
	{
		spare_path(log, log->spares[--log->nspares], path);
		(void) unlink(path);
	}
	return first > 0 ? lowest_first_index(log, first) : 0;
}

/* Is any segment encrypted?  FATAL if the segments cannot be listed. */
bool
log_is_encrypted(const char *dir)
{
	DIR *stream = opendir(dir);
	bool is_encrypted = false;
	struct dirent *e;
	Buf front = {0};

	if (stream == NULL)
		elog_fatal("could not open log directory \"%s\": %m", dir);
	for (errno = 0; !is_encrypted && (e = readdir(stream)) != NULL; errno = 0)
	{
		char path[PATH_BYTES];
		SegmentHeader header;
		const char *why;

		snprintf(path, sizeof(path), "%s/%s", dir, e->d_name);
		is_encrypted =
			segment_name_decode(e->d_name, &header.number) &&
			read_range(path, 0, SEGMENT_HEADER_BYTES, &front) == 0 &&
			segment_header_decode(buf_bytes(&front), &header, &why) &&
			header.is_encrypted;
	}
	if (errno != 0)
		elog_fatal("could not read log directory \"%s\": %m", dir);
	closedir(stream);
	buf_free(&front);
	return is_encrypted;
}

/* The log is loaded first, so that damage does not vanish with a rewrite. */
bool
log_rewrite(const LogOptions *options, char *error, size_t error_size)
{
	RaftLog *log =
		log_load(options, LOG_ANY_INDEX, NULL, NULL, error, error_size);
	char path[PATH_BYTES];
	int rc = 0;

	if (log == NULL)
		return false;
	while (rc == 0 && log->nspares > 0)
	{
		spare_path(log, log->spares[--log->nspares], path);
		rc = unlink(path) == 0 ? 0 : errno;
	}
	for (uint32_t i = 0; rc == 0 && i < log->nsegments; i++)
		rc = rewrite_segment(log, &log->segments[i]);
	log_close(log);
	return rc == 0 || errtext_fail(error, error_size,
								   "could not rewrite the log in \"%s\": %s",
								   options->dir, strerror(rc));
}

uint64_t
log_first_index_without(const RaftLog *log, uint64_t nsegments)
{
	if (nsegments >= log->nsegments)
		return UINT64_MAX;
	return lowest_first_index(log, (uint32_t) nsegments);
}

uint64_t
log_first_index(const RaftLog *log)
{
	return lowest_first_index(log, 0);
}

uint64_t
log_last_index(const RaftLog *log)
{
	return log->next_index - 1;
}

/* ---- loading ---- */

/* A log in memory, with no segment yet. */
static RaftLog *
log_make(const LogOptions *options)
{
	RaftLog *log = xcalloc(1, sizeof(*log));

	log->dir = xmalloc(strlen(options->dir) + 1);
	strcpy(log->dir, options->dir);
	log->segment_bytes = options->segment_bytes;
	log->cluster_id = options->cluster_id;
	log->io = options->io == NULL ? &log_io_system : options->io;
	log->fd = -1;
	log->spare_fd = -1;
	log->next_spare = 1;
	buf_init(&log->buf, NULL);
	Assert(log->segment_bytes > SEGMENT_HEADER_BYTES + SEGMENT_RECORD_BYTES);
	return log;
}

static int
compare_segments(const void *a, const void *b)
{
	uint64_t x = ((const SegmentHeader *) a)->number;
	uint64_t y = ((const SegmentHeader *) b)->number;

	return x < y ? -1 : x > y;
}

/* Record an error of the system for log_load().  Returns false. */
static bool
fail_to_load(RaftLog *log, int rc, const char *action, const char *path,
			 char *error, size_t error_size)
{
	log->load_errno = rc;
	return errtext_fail(error, error_size, "could not %s \"%s\": %s", action,
						path, strerror(rc));
}

/* Find segments and spares, and remove files that were not finished. */
static bool
list_dir(RaftLog *log, char *error, size_t error_size)
{
	DIR *dir = opendir(log->dir);
	struct dirent *e;
	int rc;

	if (dir == NULL)
		return fail_to_load(log, errno, "open log directory", log->dir, error,
							error_size);
	for (errno = 0; (e = readdir(dir)) != NULL; errno = 0)
	{
		char path[PATH_BYTES];
		uint64_t number;
		int end = 0;
		struct stat st;

		snprintf(path, sizeof(path), "%s/%s", log->dir, e->d_name);
		if (segment_name_decode(e->d_name, &number))
			add_segment(log, (SegmentHeader) {.number = number});
		else if (sscanf(e->d_name, "spare-%16" SCNx64 "%n", &number, &end) ==
					 1 &&
				 end == 22 && e->d_name[end] == '\0')
		{
			if (log->nspares < MAX_SPARES && stat(path, &st) == 0 &&
				(uint64_t) st.st_size == log->segment_bytes)
				add_spare(log, number);
			else
				unlink(path);
		}
		else if (strcmp(e->d_name, NEW_FILE) == 0 ||
				 strcmp(e->d_name, "spare.tmp") == 0)
			unlink(path);
	}
	rc = errno;
	closedir(dir);
	/* an incomplete list might lack the newest segments */
	if (rc != 0)
		return fail_to_load(log, rc, "read log directory", log->dir, error,
							error_size);
	if (log->nsegments == 0)
	{
		snprintf(error, error_size,
				 "log directory \"%s\" contains no segments; " DAMAGE_ADVICE,
				 log->dir);
		return false;
	}
	qsort(log->segments, log->nsegments, sizeof(*log->segments),
		  compare_segments);
	return true;
}

static void
add_spare(RaftLog *log, uint64_t number)
{
	Assert(log->nspares < MAX_SPARES);
	log->spares[log->nspares++] = number;
	if (number >= log->next_spare)
		log->next_spare = number + 1;
}

/*
 * Read the headers of all segments before their records: how far a segment
 * counts depends on where later ones begin.
 */
static bool
read_headers(RaftLog *log, char *error, size_t error_size)
{
	for (uint32_t i = 0; i < log->nsegments; i++)
	{
		SegmentHeader *info = &log->segments[i];
		uint8_t bytes[SEGMENT_HEADER_BYTES];
		SegmentHeader header;
		struct stat st;
		const char *why = NULL;
		char path[PATH_BYTES];
		int fd;
		ssize_t got = -1;
		bool is_valid;

		segment_path(log, info->number, path);
		if (i > 0 && info->number != log->segments[i - 1].number + 1)
		{
			segment_path(log, log->segments[i - 1].number + 1, path);
			snprintf(error, error_size,
					 "log segment \"%s\" is missing; " DAMAGE_ADVICE, path);
			return false;
		}
		fd = open(path, O_RDONLY | O_CLOEXEC);
		if (fd >= 0 && fstat(fd, &st) == 0)
			got = pread(fd, bytes, sizeof(bytes), 0);
		/* an error of the system is not damage */
		if (got < 0)
			(void) fail_to_load(log, errno, "read log segment", path, error,
								error_size);
		if (fd >= 0)
			close(fd);
		if (got < 0)
			return false;
		is_valid = segment_header_decode(bytes_make(bytes, (size_t) got),
										 &header, &why);
		if (is_valid && log->cluster_id == 0)
			log->cluster_id = header.cluster_id;
		is_valid = is_valid &&
				   segment_header_fits(&header, info->number, log->cluster_id,
									   (uint64_t) st.st_size, &why) &&
				   (why = check_encryption(&header)) == NULL;
		if (!is_valid)
		{
			snprintf(error, error_size,
					 "log segment \"%s\" is damaged: %s; " DAMAGE_ADVICE, path,
					 why);
			return false;
		}
		*info = header;
	}
	return true;
}

/* NULL, or why this process must not read the segment. */
static const char *
check_encryption(const SegmentHeader *header)
{
	if (keyring_current() == NULL)
		return header->is_encrypted ? "it is encrypted, unlike the tables" :
									  NULL;
	return header->is_encrypted || keyring_is_converting() ?
			   NULL :
			   "it is not encrypted";
}

/*
 * Replace the contents of *out by size bytes of a file.  Returns 0 or an errno,
 * EIO if the file is shorter.
 */
static int
read_range(const char *path, uint64_t offset, size_t size, Buf *out)
{
	int fd = open(path, O_RDONLY | O_CLOEXEC);
	int rc = 0;

	if (fd < 0)
		return errno;
	/* pages that are read ahead could miss a write that bypasses the cache */
	if (offset > 0)
		(void) posix_fadvise(fd, 0, 0, POSIX_FADV_RANDOM);
	out->len = 0;
	buf_reserve(out, size);
	while (rc == 0 && out->len < size)
	{
		ssize_t n = pread(fd, out->data + out->len, size - out->len,
						  (off_t) (offset + out->len));

		if (n > 0)
			out->len += (size_t) n;
		else
			rc = n == 0 ? EIO : errno;
	}
	close(fd);
	return rc;
}

/*
 * Deliver the entries of a segment.  The last segment stays open for the next
 * batch.  False, with an explanation, if entries are missing or damaged.
 */
static bool
read_segment(RaftLog *log, uint32_t i, Loader *loader, char *error,
			 size_t error_size)
{
	SegmentHeader *info = &log->segments[i];
	bool is_last = i + 1 == log->nsegments;
	SegmentScan scan;
	char path[PATH_BYTES];
	Buf data = {0};
	Bytes file;
	int rc;

	segment_path(log, info->number, path);
	rc = read_range(path, 0, (size_t) info->size, &data);
	if (rc != 0)
	{
		(void) fail_to_load(log, rc, "read log segment", path, error,
							error_size);
		buf_free(&data);
		return false;
	}
	file = buf_bytes(&data);
	if (info->first_index > log->next_index)
	{
		char before[PATH_BYTES];

		segment_path(log, log->segments[i - 1].number, before);
		snprintf(error, error_size,
				 "log segment \"%s\" is damaged: it ends "
				 "before index %" PRIu64 ", but \"%s\" begins at index %" PRIu64
				 "; " DAMAGE_ADVICE,
				 before, log->next_index, path, info->first_index);
		buf_free(&data);
		return false;
	}
	loader->limit = is_last ? UINT64_MAX : lowest_first_index(log, i + 1) - 1;
	loader->header = info;
	segment_scan(file, info, deliver, loader, &scan);
	buf_free(&loader->plain);
	buf_free(&data);
	segment_judge_first_batch(info->number, &scan);
	if (loader->forged_index != 0)
		return errtext_fail(error, error_size,
							"log segment \"%s\" is damaged: entry %" PRIu64
							" is not authentic; " DAMAGE_ADVICE,
							path, loader->forged_index);

	/*
	 * Damaged entries that a later segment replaces do not count.  But only an
	 * entry authenticates a header, which says what the segment itself
	 * replaces.
	 */
	if (scan.end == SEGMENT_DAMAGED &&
		(scan.next_index <= loader->limit ||
		 (keyring_current() != NULL && scan.next_index == info->first_index)))
	{
		snprintf(error, error_size,
				 "log segment \"%s\" is damaged at offset %" PRIu64
				 ", index %" PRIu64 ": %s; " DAMAGE_ADVICE,
				 path, scan.chain.offset, scan.next_index, scan.why);
		return false;
	}
	log->next_index = scan.next_index;
	if (!is_last)
		return true;

	if (scan.end == SEGMENT_TORN)
		elog_warning(
			"the last write to log segment \"%s\" was incomplete: truncated at offset %" PRIu64
			", the log ends at index %" PRIu64,
			path, scan.chain.offset, scan.next_index - 1);
	/* behind a write that was cut short the log goes on in a new segment */
	log->is_closed = scan.end != SEGMENT_CLEAN;
	log->chain = scan.chain;
	log->fd = log->io->open(path, O_RDWR | O_CLOEXEC, 0);
	if (log->fd < 0)
		return fail_to_load(log, errno, "open log segment", path, error,
							error_size);
	return true;
}

static void
deliver(void *arg, const LogEntry *entry)
{
	Loader *loader = arg;
	LogEntry plain = *entry;

	if (loader->forged_index != 0)
		return;
	if (!segment_decrypt_entry(loader->header, &plain, &loader->plain))
		loader->forged_index = entry->index;
	else if (entry->index <= loader->limit && loader->fn != NULL)
		loader->fn(loader->arg, &plain);
}

/* Do log and tables meet?  The tables hold everything up to min_index. */
static bool
check_bounds(const RaftLog *log, uint64_t min_index, char *error,
			 size_t error_size)
{
	uint64_t first = lowest_first_index(log, 0);

	if (log->next_index - 1 < min_index)
	{
		snprintf(error, error_size,
				 "the log in \"%s\" ends at index %" PRIu64
				 ", but the tables hold everything up to index %" PRIu64
				 "; part of the log is missing; " DAMAGE_ADVICE,
				 log->dir, log->next_index - 1, min_index);
		return false;
	}
	if (first > min_index + 1)
	{
		snprintf(error, error_size,
				 "the log in \"%s\" begins at index %" PRIu64
				 ", but the tables end at index %" PRIu64
				 "; the entries in between are missing; " DAMAGE_ADVICE,
				 log->dir, first, min_index);
		return false;
	}
	return true;
}

/* Where the entries of the segments from this one on begin. */
static uint64_t
lowest_first_index(const RaftLog *log, uint32_t from)
{
	uint64_t lowest = UINT64_MAX;

	Assert(from < log->nsegments);
	for (uint32_t i = from; i < log->nsegments; i++)
	{
		if (log->segments[i].first_index < lowest)
			lowest = log->segments[i].first_index;
	}
	return lowest;
}

/* ---- appending ---- */

/* Do the entries follow one another, and fit behind the log?  0 or EINVAL. */
static int
check_batch(const RaftLog *log, const LogEntry *entries, uint32_t n)
{
	if (entries[0].index > log->next_index ||
		entries[0].index < log_first_index(log))
		return EINVAL;
	for (uint32_t i = 0; i < n; i++)
	{
		if (entries[i].index != entries[0].index + i || entries[i].term == 0 ||
			entries[i].data.len > SEGMENT_MAX_DATA_BYTES - ENVELOPE_BYTES)
			return EINVAL;
	}
	return 0;
}

/* how many of the entries fit into room, and their bytes */
static uint32_t
count_fitting(const LogEntry *entries, uint32_t n, uint64_t room,
			  uint64_t *bytes)
{
	uint32_t k;

	*bytes = 0;
	for (k = 0; k < n; k++)
	{
		size_t size = record_size(&entries[k]);

		if (*bytes + size > room)
			break;
		*bytes += size;
	}
	return k;
}

/* Write and sync entries that fit into the last segment. */
static int
append_here(RaftLog *log, const LogEntry *entries, uint32_t n)
{
	uint64_t offset = log->chain.offset;
	int rc;

	Assert(n > 0 && log->fd >= 0 && !log->is_closed);
	log->buf.len = 0;
	encode_batch(log, &log->segments[log->nsegments - 1], &log->chain, entries,
				 n);
	rc = write_records(log, log->fd, offset);
	return rc != 0 ? rc : sync_file(log->io, log->fd);
}

/*
 * Begin the next segment with these entries, which take `bytes`.  The segment
 * gets its name when all these entries are on disk.
 */
static int
append_new_segment(RaftLog *log, const LogEntry *entries, uint32_t n,
				   uint64_t bytes)
{
	SegmentHeader header = {
		.number = log->segments[log->nsegments - 1].number + 1,
		.cluster_id = log->cluster_id,
		.first_index = entries[0].index,
		.size = log->segment_bytes,
		.salt = random_salt(),
		.is_encrypted = keyring_current() != NULL,
	};
	SegmentChain chain;
	uint8_t header_bytes[SEGMENT_HEADER_BYTES];
	char from[PATH_BYTES];
	char to[PATH_BYTES];
	int fd = -1;
	int rc;

	if (SEGMENT_HEADER_BYTES + bytes > header.size)
		header.size = SEGMENT_HEADER_BYTES + bytes;
	segment_header_encode(&header, header_bytes);
	chain = segment_chain_begin(&header);
	log->buf.len = 0;
	buf_append(&log->buf, header_bytes, sizeof(header_bytes));
	encode_batch(log, &header, &chain, entries, n);

	segment_path(log, header.number, to);
	if ((rc = open_new_file(log, header.size, from, &fd)) != 0 ||
		(rc = write_records(log, fd, 0)) != 0 ||
		(rc = sync_file(log->io, fd)) != 0 ||
		(rc = rename_file(log, from, to)) != 0)
	{
		if (fd >= 0)
			close(fd);
		return rc;
	}
	close(log->fd);
	log->fd = fd;
	log->chain = chain;
	log->is_closed = false;
	add_segment(log, header);
	return 0;
}

/*
 * Open a file for a segment of this size, a spare or a new one; path becomes
 * its present name.  A segment for one large record is written once, so it is
 * not filled with zeros before.
 */
static int
open_new_file(RaftLog *log, uint64_t size, char *path, int *fd)
{
	bool is_standard = size == log->segment_bytes;
	int rc = 0;

	if (is_standard && log->nspares > 0)
	{
		spare_path(log, log->spares[--log->nspares], path);
		*fd = log->io->open(path, O_RDWR | O_CLOEXEC, 0);
		return *fd < 0 ? errno : 0;
	}
	snprintf(path, PATH_BYTES, "%s/%s", log->dir, NEW_FILE);
	*fd =
		log->io->open(path, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, FILE_MODE);
	if (*fd < 0)
		return errno;
	if (is_standard)
		rc = write_zeros(log->io, *fd, 0, size);
	return rc;
}

static int
write_zeros(const LogIo *io, int fd, uint64_t from, uint64_t to)
{
	uint8_t *zeros = xcalloc(1, SPARE_STEP_BYTES);
	int rc = 0;

	Assert(from <= to);
	while (rc == 0 && from < to)
	{
		size_t n = size_min(SPARE_STEP_BYTES, (size_t) (to - from));

		rc = write_all(io, fd, zeros, n, from);
		from += n;
	}
	free(zeros);
	return rc;
}

/* Write what has been encoded into the buffer. */
static int
write_records(const RaftLog *log, int fd, uint64_t offset)
{
	int rc = INJECTION_POINT("log-before-write");

	if (rc == 0)
		rc = write_all(log->io, fd, log->buf.data, log->buf.len, offset);
	return rc != 0 ? rc : INJECTION_POINT("log-after-write");
}

/* After a short write the next call reports the reason. */
static int
write_all(const LogIo *io, int fd, const uint8_t *data, size_t n,
		  uint64_t offset)
{
	while (n > 0)
	{
		int64_t done = io->pwrite(fd, data, n, (int64_t) offset);

		if (done <= 0)
			return done == 0 ? EIO : errno;
		data += done;
		n -= (size_t) done;
		offset += (uint64_t) done;
	}
	return 0;
}

static int
sync_file(const LogIo *io, int fd)
{
	int rc = INJECTION_POINT("log-before-sync");

	if (rc != 0)
		return rc;
	if (io->fdatasync(fd) != 0)
		return errno;
	return INJECTION_POINT("log-after-sync");
}

/* Rename a file and sync the directory.  Returns 0 or an errno. */
static int
rename_file(const RaftLog *log, const char *from, const char *to)
{
	int rc = INJECTION_POINT("log-before-rename");

	if (rc != 0)
		return rc;
	if (log->io->rename(from, to) != 0)
		return errno;
	rc = INJECTION_POINT("log-renamed");
	if (rc != 0)
		return rc;
	if (log->io->fsync_dir(log->dir) != 0)
		return errno;
	return INJECTION_POINT("log-after-rename");
}

/* ---- encryption ---- */

/* The bytes that an entry will take in a segment. */
static size_t
record_size(const LogEntry *entry)
{
	return segment_record_size(
		entry->data.len + (keyring_current() != NULL ? ENVELOPE_BYTES : 0));
}

/* Append the records of a batch to log->buf. */
static void
encode_batch(RaftLog *log, const SegmentHeader *header, SegmentChain *chain,
			 const LogEntry *entries, uint32_t n)
{
	Assert(header->is_encrypted == (keyring_current() != NULL));
	if (header->is_encrypted)
		segment_encrypt_batch(header, chain, entries, n, &log->buf);
	else
		segment_batch_encode(chain, entries, n, &log->buf);
}

/* The plaintext takes the place of the envelope in *room. */
static bool
decrypt_in_place(const SegmentHeader *header, LogEntry *entry, Buf *room,
				 Buf *plain)
{
	uint8_t *place = room->data + (entry->data.data - room->data);

	if (!segment_decrypt_entry(header, entry, plain))
		return false;
	if (header->is_encrypted)
		entry->data.data = memcpy(place, plain->data, plain->len);
	return true;
}

/*
 * Replace a segment by one with the same entries, which has no room for more.
 * Replaced entries stay, because the next segment may begin behind them.
 */
static int
rewrite_segment(RaftLog *log, const SegmentHeader *from)
{
	Rewriter r = {.from = from, .to = *from, .out = &log->buf};
	char temporary[PATH_BYTES];
	char path[PATH_BYTES];
	SegmentScan scan;
	Buf old = {0};
	int fd = -1;
	int rc;

	segment_path(log, from->number, path);
	rc = read_range(path, 0, (size_t) from->size, &old);
	if (rc == 0)
	{
		r.to.is_encrypted = true;
		r.to.salt = random_salt();
		r.to.size = SEGMENT_HEADER_BYTES;
		segment_scan(buf_bytes(&old), from, measure_entry, &r, &scan);
		log->buf.len = 0;
		segment_header_encode(&r.to, buf_reserve(r.out, SEGMENT_HEADER_BYTES));
		log->buf.len = SEGMENT_HEADER_BYTES;
		r.chain = segment_chain_begin(&r.to);
		segment_scan(buf_bytes(&old), from, rewrite_entry, &r, &scan);
		rc = r.has_forgery ? EBADMSG : 0;
	}
	if (rc == 0 && (rc = open_new_file(log, r.to.size, temporary, &fd)) == 0 &&
		(rc = write_records(log, fd, 0)) == 0 &&
		(rc = sync_file(log->io, fd)) == 0)
		rc = rename_file(log, temporary, path);
	if (fd >= 0)
		close(fd);
	buf_free(&r.plain);
	buf_free(&old);
	return rc;
}

static void
measure_entry(void *arg, const LogEntry *entry)
{
	Rewriter *r = arg;

	r->to.size += r->from->is_encrypted ? segment_record_size(entry->data.len) :
										  record_size(entry);
}

/*
 * Each entry is a batch, so that later damage does not look like a torn write.
 */
static void
rewrite_entry(void *arg, const LogEntry *entry)
{
	Rewriter *r = arg;
	LogEntry plain = *entry;

	if (segment_decrypt_entry(r->from, &plain, &r->plain))
		segment_encrypt_batch(&r->to, &r->chain, &plain, 1, r->out);
	else
		r->has_forgery = true;
}

/* ---- recycling ---- */

/* Make a spare of the oldest segment, or remove it if there are enough. */
static int
retire_first_segment(RaftLog *log)
{
	SegmentHeader *first = &log->segments[0];
	char from[PATH_BYTES];
	char to[PATH_BYTES];

	Assert(log->nsegments > 1);
	segment_path(log, first->number, from);
	if (first->size == log->segment_bytes && log->nspares < MAX_SPARES)
	{
		int rc = INJECTION_POINT("log-before-recycle");

		if (rc != 0)
			return rc;
		spare_path(log, log->next_spare, to);
		if (log->io->rename(from, to) != 0)
			return errno;
		add_spare(log, log->next_spare);
		rc = INJECTION_POINT("log-after-recycle");
		if (rc != 0)
			return rc;
	}
	else if ((errno = INJECTION_POINT("log-before-unlink")) != 0 ||
			 unlink(from) != 0)
		return errno;
	log->nsegments--;
	memmove(log->segments, log->segments + 1,
			log->nsegments * sizeof(*log->segments));
	return 0;
}

static void
add_segment(RaftLog *log, SegmentHeader info)
{
	array_reserve(NULL, log->segments, log->cap, log->nsegments + 1);
	log->segments[log->nsegments++] = info;
}

static void
segment_path(const RaftLog *log, uint64_t number, char *path)
{
	snprintf(path, PATH_BYTES, "%s/%016" PRIx64 ".log", log->dir, number);
}

static void
spare_path(const RaftLog *log, uint64_t number, char *path)
{
	snprintf(path, PATH_BYTES, "%s/spare-%016" PRIx64, log->dir, number);
}

static void
release_buffer(RaftLog *log)
{
	if (log->buf.cap > KEEP_BUFFER_BYTES)
		buf_free(&log->buf);
}

static uint64_t
random_salt(void)
{
	uint64_t salt = 0;

	/* the tag, its low half, must differ from the zeros of a new file */
	while ((uint32_t) salt == 0)
		salt = random_uint64();
	return salt;
}

/*
 * A full disk is no failure of the log while it only makes a spare.  The
 * unfinished spare is removed to free its space.
 */
static int
fail_spare(RaftLog *log, const char *path, int rc)
{
	if (rc != ENOSPC && rc != EDQUOT)
		return fail(log, rc);
	if (log->spare_fd >= 0)
		close(log->spare_fd);
	log->spare_fd = -1;
	(void) unlink(path);
	return rc;
}

/* The log refuses everything from now on; see the head of this file. */
static int
fail(RaftLog *log, int rc)
{
	Assert(rc != 0);
	log->has_failed = true;
	return rc;
}
