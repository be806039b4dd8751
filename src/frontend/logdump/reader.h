/*
 * reader.h
 *    Reads segments of the raft log, or an archive, without changing them.
 */
#ifndef LOGDUMP_READER_H
#define LOGDUMP_READER_H

#include "raft/log.h"
#include "raftworker/archive/archive.h"
#include "utils/confine.h"

typedef struct EntryLocation
{
	const char *path;
	uint64_t segment;
	uint64_t offset;
	uint64_t record_bytes;
	bool is_replaced; /* by an entry of a later leader */

	/* in an archive, instead of the fields above; else NULL and 0 */
	const ArchiveRecord *record;
	uint64_t timeline;
} EntryLocation;

typedef struct Reader
{
	/* set by the caller; entry and location are valid during the call */
	void (*on_entry)(void *arg, const LogEntry *entry,
					 const EntryLocation *location);
	void *arg;
	MemContext *mcx;
	uint64_t timeline; /* of an archive; 0: all */

	/* results; each cause has been reported on standard error */
	bool has_damage;
	bool has_failed; /* a file could not be read */

	/* for reader.c */
	struct SegmentFile *files;
	uint32_t nfiles;
	uint32_t cap;

	/* for archivereader.c */
	ArchiveList archive;
} Reader;

/* For a sandbox: the files that have been added, and their keyrings. */
extern void reader_list_paths(Reader *reader, PathList *paths);

/* Add a segment, a directory of segments, or a data directory. */
extern void reader_add(Reader *reader, const char *path);
/*
 * Call on_entry for all valid entries, in the order in which they were written.
 */
extern void reader_run(Reader *reader);

/* The same for directories of an archive, and a range of indexes. */
extern void reader_add_archive(Reader *reader, const char *dir);
extern void reader_run_archive(Reader *reader, uint64_t first_index,
							   uint64_t last_index);

#endif /* LOGDUMP_READER_H */
