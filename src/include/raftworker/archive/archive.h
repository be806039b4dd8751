/*
 * archive.h
 *    The files of an archive: their bytes, their names, and reading many of
 *    them.
 *
 * An archive has the entries that a member has applied, each with its time and
 * outcome (doc/internals/design/backup.md, "The archive").
 * raftworker/archive/archiver.h writes it.
 */
#ifndef RAFTWORKER_ARCHIVE_ARCHIVE_H
#define RAFTWORKER_ARCHIVE_ARCHIVE_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/buf.h"
#include "raft/log.h"
#include "storage/encryption/envelope.h"

#define ARCHIVE_NAME_BYTES 96
#define ARCHIVE_TIMELINE "%016" PRIx64

/* the spool in a data directory */
#define SPOOL_DIR "archive"
#define SPOOL_STATE_FILE "timeline"
#define SPOOL_STATE_HINT \
	"Remove the file to begin a new timeline, then take a snapshot."

/* ---- format.c: no I/O ---- */

typedef struct ArchiveHeader
{
	uint64_t timeline; /* random; names the life of one data directory */
	uint64_t cluster_id;
	uint64_t member_id;
	uint64_t first_index;
	Bytes wrapped_key; /* the data key (keywrap.h); empty: not encrypted */
} ArchiveHeader;

typedef struct ArchiveRecord
{
	LogEntry entry;
	int64_t time_ms;		/* since 1970, when the member applied the entry */
	bool is_refused;		/* by apply, so the entry changed nothing */
	int64_t revision;		/* after the entry */
	uint64_t auth_revision; /* after the entry */
} ArchiveRecord;

/* of a file, and of the log entries in it; 1 to 3 are not used again */
#define ARCHIVE_FORMAT 4
#define ARCHIVE_FORMAT_ENCRYPTED 5

typedef struct ArchiveReader
{
	uint32_t format; /* also set if it is refused; 0: unreadable */
	ArchiveHeader header;
	uint64_t next_index;
	Cursor rest; /* the bytes behind the last valid record */
} ArchiveReader;

typedef struct ArchiveName
{
	uint64_t timeline;
	uint64_t first_index;
	uint64_t last_index; /* 0: a partial file, whose end is not known */
	uint32_t tag;		 /* random, so that no file replaces another */
} ArchiveName;

extern void archive_put_header(const ArchiveHeader *header, Buf *out);
extern void archive_put_record(uint64_t timeline, const ArchiveRecord *record,
							   Buf *out);
extern bool archive_reader_open(ArchiveReader *reader, Bytes file);
extern const char *archive_format_problem(const ArchiveReader *reader);
extern bool archive_reader_next(ArchiveReader *reader, ArchiveRecord *record);
extern void archive_encrypt_record(const ArchiveHeader *header,
								   const EnvelopeKey *key,
								   ArchiveRecord *record, Buf *room);
extern bool archive_decrypt_record(const ArchiveHeader *header,
								   const EnvelopeKey *key,
								   ArchiveRecord *record, Buf *room,
								   HeaderCheck *check);
extern bool archive_records_agree(const ArchiveRecord *a,
								  const ArchiveRecord *b);

extern void archive_format_name(const ArchiveName *name,
								char text[ARCHIVE_NAME_BYTES]);
extern bool archive_parse_name(const char *text, ArchiveName *name);
extern bool archive_parse_timeline(const char *text, uint64_t *timeline);

/* ---- directory.c: an int is 0 or an errno ---- */

typedef struct ArchiveFile
{
	ArchiveName name;
	char *path;
} ArchiveFile;

/* All zeros at first. */
typedef struct ArchiveList
{
	ArchiveFile *files; /* by first index */
	uint32_t n;
	uint32_t cap;
} ArchiveList;

typedef struct SpoolState
{
	uint64_t timeline;
	uint64_t archived_index;
	int64_t gap_ms; /* since 1970; 0: no gap so far */
} SpoolState;

extern int archive_list_add(ArchiveList *list, const char *dir);
extern void archive_list_free(ArchiveList *list);
extern int archive_read_state(const char *path, SpoolState *state);

/* ---- archive_scan.c: for tools ---- */

#define ARCHIVE_MAX_TIMELINES 64

typedef struct ArchiveChoice
{
	uint64_t timelines[ARCHIVE_MAX_TIMELINES];
	uint32_t ntimelines;
	uint64_t first_index;	  /* earlier entries are left out */
	bool skips_other_formats; /* otherwise such a file is FATAL */
	bool skips_plaintext;	  /* with a warning, because it may be forged */
} ArchiveChoice;

typedef struct ArchiveScan ArchiveScan;

extern bool archive_choice_add(ArchiveChoice *choice, uint64_t timeline);
extern bool archive_choice_has(const ArchiveChoice *choice, uint64_t timeline);

extern ArchiveScan *archive_scan_begin(const ArchiveList *list,
									   const ArchiveChoice *choice);
extern bool archive_scan_next(ArchiveScan *scan, ArchiveRecord *record,
							  ArchiveHeader *source);
extern uint64_t archive_scan_end(ArchiveScan *scan);

#endif /* RAFTWORKER_ARCHIVE_ARCHIVE_H */
