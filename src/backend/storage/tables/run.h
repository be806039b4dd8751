/*
 * run.h
 *    A run: one file with rows of the table "key", in the order of their keys.
 */
#ifndef STORAGE_TABLES_RUN_H
#define STORAGE_TABLES_RUN_H

#include "block.h"
#include "rowindex.h"

/* a run is finished as soon as it has reached this size */
#define RUN_BYTES ((uint64_t) 8 * 1024 * 1024)

/* Others may read the fields. */
typedef struct Run
{
	/* in the manifest */
	TableFile file; /* open while rows can be appended */
	Buf dead;		/* a bit for each row, up to the last removed one */

	/* known after run_load(), or from the rows that were appended */
	RowIndex index;
	uint32_t nlive;
	uint64_t live_bytes;
	uint64_t dead_bytes;
	bool has_excess; /* a crash has left bytes beyond file.bytes */

	/* while the file is open */
	Buf unwritten; /* the rows of the next block */
	Buf scratch;
	uint64_t synced_bytes;
} Run;

typedef struct RunReader
{
	/* the current row, valid until the next call */
	Bytes key;
	RowKey decoded_key;
	Bytes value;
	bool is_dead;

	const Run *run;
	TableFile file;
	uint64_t file_size;
	BlockReader blocks;
	Cursor rows; /* the rest of the current block */
	uint32_t nread;
} RunReader;

extern Run *run_make(TableDir *dir, uint64_t id);
extern void run_free(Run *run);

extern Run *run_create(TableDir *dir);
extern bool run_is_open(const Run *run);
extern bool run_append(Run *run, RowKey key, Bytes value);
extern bool run_sync(Run *run);
extern bool run_finish(Run *run);
extern bool run_remove(Run *run, RowKey key);

extern bool run_load(Run *run, RowKey after, TableRecordFn fn, void *arg);
extern void run_verify(Run *run);
extern bool run_truncate(Run *run);
extern void run_reader_open(RunReader *reader, const Run *run, TableDir *dir);
extern bool run_reader_next(RunReader *reader);
extern void run_reader_close(RunReader *reader);

#endif /* STORAGE_TABLES_RUN_H */
