/*
 * log.h
 *    The raft log on disk: preallocated, recycled segments, one write and one
 *    fdatasync per batch.
 *
 * The directory is drawn in log.c, a segment in segment.c.  Thread: log, or the
 * only thread before the log thread starts.  If the process has a keyring
 * (storage/encryption/keyring.h), entries are encrypted on disk.
 */
#ifndef RAFT_LOG_H
#define RAFT_LOG_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/buf.h"
#include "lib/bytes.h"

typedef struct LogEntry
{
	uint64_t index;
	uint64_t term;
	uint8_t type; /* engine.h: ENTRY_* */
	Bytes data;
} LogEntry;

typedef struct RaftLog RaftLog;

/* Where the next record goes, and which checksum it continues. */
typedef struct SegmentChain
{
	uint32_t crc;
	uint32_t tag;
	uint32_t batch; /* of the last record */
	uint64_t offset;
} SegmentChain;

/* Where log_read() goes on.  All zeros at first; the fields are log.c's. */
typedef struct LogCursor
{
	uint64_t segment;
	uint64_t index;
	SegmentChain chain;
} LogCursor;

/* The system calls, so that tests can make the nth one fail. */
typedef struct LogIo
{
	int (*open)(const char *path, int flags, int mode);
	int64_t (*pwrite)(int fd, const void *data, size_t n, int64_t offset);
	int (*fdatasync)(int fd);
	int (*rename)(const char *from, const char *to);
	int (*fsync_dir)(const char *path);
} LogIo;

extern const LogIo log_io_system;

typedef struct LogOptions
{
	const char *dir;
	uint64_t segment_bytes;
	const LogIo *io; /* NULL: log_io_system */
	uint64_t
		cluster_id; /* in each segment's header; 0: as the first one says */
} LogOptions;

/*
 * When log_create(), log_load() or vote_load() fails, errno is the error of the
 * system, or 0 if the contents of the files are at fault.
 */

/* make an empty log, whose first entry will have index first_index */
extern bool log_create(const LogOptions *options, uint64_t first_index,
					   char *error, size_t error_size);

/*
 * Open the log and call fn for each entry, in order.  An entry's data is valid
 * during the call.  If a crash cut the last write short, the log ends before
 * it, with a warning.  The tables hold the entries up to min_index.  Returns
 * NULL, with an explanation in error, if the log is damaged or does not reach
 * min_index.  LOG_ANY_INDEX: log and tables need not meet.
 */
#define LOG_ANY_INDEX UINT64_MAX
extern RaftLog *log_load(const LogOptions *options, uint64_t min_index,
						 void (*fn)(void *arg, const LogEntry *entry),
						 void *arg, char *error, size_t error_size);
extern void log_close(RaftLog *log);

/* Has the directory an encrypted segment?  Changes nothing. */
extern bool log_is_encrypted(const char *dir);

/*
 * Write each segment of a closed log again, encrypted with the current data
 * key, and remove the spares.  A crash leaves each segment old or new.  False
 * with an explanation.
 */
extern bool log_rewrite(const LogOptions *options, char *error,
						size_t error_size);

/*
 * Append and sync.  entries[0] may replace an older entry and all after it.
 * Returns 0 or an errno.  After an error it is unknown what is on disk: the log
 * refuses all further calls, and the caller ends the process with a PANIC.
 */
extern int log_append(RaftLog *log, const LogEntry *entries, uint32_t n);

/*
 * Read about 1 MB of the log into *room, and call fn for the entries in it from
 * first on; their data lies in *room.  A segment has no index, so the first
 * calls may only move the cursor towards that entry.  Returns 0, ERANGE if the
 * log does not have the entry, EBADMSG if it is damaged, or another errno.
 */
extern int log_read(const RaftLog *log, LogCursor *cursor, uint64_t first,
					Buf *room, void (*fn)(void *arg, const LogEntry *entry),
					void *arg);

/*
 * Recycle the segments that hold only entries below first_kept, with one sync
 * for each.  Returns 0 or an errno.
 */
extern int log_trim(RaftLog *log, uint64_t first_kept);

/*
 * Prepare a file for the next segment, in steps of 1 MB, so that an append
 * never waits for long.  Returns 0 when such a file is ready, and EAGAIN if
 * further calls are needed.  ENOSPC and EDQUOT mean that the disk has no room
 * for it: the log still works, and log_append() fails when the running segment
 * is full.  is_bulk: the batches are large, so one call allocates the whole
 * file and writes no zeros.
 */
extern int log_prepare_spare(RaftLog *log, bool is_bulk);

/*
 * Remove the spares that do not fit into max_bytes, except one.  Returns the
 * first index of the newest segments that fit, or 0 if all do.  The last
 * segment always fits.
 */
extern uint64_t log_fit(RaftLog *log, uint64_t max_bytes);

/*
 * The first index that the log would have without its oldest nsegments, or
 * UINT64_MAX if it has no others.
 */
extern uint64_t log_first_index_without(const RaftLog *log, uint64_t nsegments);

extern uint64_t log_first_index(const RaftLog *log);
extern uint64_t log_last_index(const RaftLog *log);

/* ---- term and vote: a small double-slot file; synced on return ---- */

/* make the file; 0 or an errno, EEXIST if there is one */
extern int vote_create(const char *dir, uint64_t term, uint64_t voted_for);
/* False, with an explanation, also if the file is missing: see vote.c. */
extern bool vote_load(const char *dir, uint64_t *term, uint64_t *voted_for,
					  char *error, size_t error_size);
extern int vote_store(const char *dir, uint64_t term, uint64_t voted_for);
/* With encryption a vote has a tag, which vote_load() does not check. */
extern int vote_check_tag(const char *dir);
extern int vote_renew_tag(const char *dir);

#endif /* RAFT_LOG_H */
