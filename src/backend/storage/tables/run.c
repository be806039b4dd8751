/*
 * run.c
 *    A run: one file with rows of the table "key", in the order of their keys.
 *
 *  run      := block ...                               (block.c)
 *  contents := row ...
 *  row      := key (12 bytes), length varint, record
 *
 * Only the process that has created a run appends to it.  Removing a row sets a
 * bit, which is stored in the manifest; the file is neither read nor written.
 * The bits are needed for correctness too: without them, dropping a run with a
 * tombstone would revive the deleted key from an older run.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <unistd.h>

/* lib and utils */
#include "lib/random.h"

/* this layer and below */
#include "run.h"

/* a block ends with the row that reaches this size */
#define BLOCK_BYTES (256 * 1024)

static bool write_block(Run *run);
static void count_row(Run *run, RowKey key, Bytes value);
static bool is_dead(const Run *run, uint32_t number);

/* Describe a closed, empty run.  The caller frees it with run_free(). */
Run *
run_make(TableDir *dir, uint64_t id)
{
	Run *run = xcalloc(1, sizeof(*run));

	run->file = tablefile_make(dir, table_name(TABLE_KEY), id, "run");
	return run;
}

/* Free a run without writing anything.  Its file remains. */
void
run_free(Run *run)
{
	tablefile_close(&run->file);
	rowindex_fini(&run->index);
	buf_free(&run->dead);
	buf_free(&run->unwritten);
	buf_free(&run->scratch);
	free(run);
}

/* Begin a new run, which is open.  Returns NULL after a failure. */
Run *
run_create(TableDir *dir)
{
	Run *run = run_make(dir, random_id());

	if (tablefile_create(&run->file))
		return run;
	run_free(run);
	return NULL;
}

/* Can rows be appended?  If not, all rows of the run are durable. */
bool
run_is_open(const Run *run)
{
	return run->file.fd >= 0;
}

/* Add a row, whose key must be the greatest.  A full run is finished. */
bool
run_append(Run *run, RowKey key, Bytes value)
{
	Assert(run_is_open(run));
	count_row(run, key, value);
	buf_put_u64be(&run->unwritten, key.revision);
	buf_put_u32be(&run->unwritten, key.sub_revision);
	buf_put_bytes(&run->unwritten, value);
	if (run->file.bytes + run->unwritten.len >= RUN_BYTES)
		return run_finish(run);
	return run->unwritten.len < BLOCK_BYTES || write_block(run);
}

/* Make all rows durable.  Harmless if the run is finished. */
bool
run_sync(Run *run)
{
	if (run->unwritten.len > 0 && !write_block(run))
		return false;
	if (!run_is_open(run) || run->synced_bytes == run->file.bytes)
		return true;
	run->synced_bytes = run->file.bytes;
	return tablefile_sync(&run->file);
}

/* Sync and close the run.  Harmless if it is finished. */
bool
run_finish(Run *run)
{
	if (!run_sync(run))
		return false;
	tablefile_close(&run->file);
	rowindex_trim(&run->index);
	buf_free(&run->unwritten);
	buf_free(&run->scratch);
	return true;
}

/* Mark a row as dead.  Returns false if the run has no such live row. */
bool
run_remove(Run *run, RowKey key)
{
	uint32_t number;
	uint64_t row_bytes;

	if (!rowindex_find(&run->index, key, &number, &row_bytes) ||
		is_dead(run, number))
		return false;
	while (run->dead.len <= number / 8)
		buf_put_u8(&run->dead, 0);
	run->dead.data[number / 8] |= (uint8_t) (1 << number % 8);
	Assert(run->nlive > 0 && run->live_bytes >= row_bytes);
	run->nlive--;
	run->live_bytes -= row_bytes;
	run->dead_bytes += row_bytes;
	return true;
}

/*
 * Read a run that the manifest names, pass its live rows to fn, and build the
 * index.  The live rows and the last row must have greater keys than `after`.
 */
bool
run_load(Run *run, RowKey after, TableRecordFn fn, void *arg)
{
	RunReader reader;

	rowindex_fini(&run->index);
	run->live_bytes = run->dead_bytes = run->nlive = 0;
	run_reader_open(&reader, run, run->file.dir);
	while (run_reader_next(&reader) &&
		   (reader.is_dead || rowkey_precedes(after, reader.decoded_key)))
	{
		count_row(run, reader.decoded_key, reader.value);
		if (!reader.is_dead)
			fn(arg, reader.key, reader.value);
	}
	run->has_excess = reader.file_size > run->file.bytes;
	run_reader_close(&reader);
	rowindex_trim(&run->index);
	if (!rowkey_precedes(after, run->index.last))
		return tablefile_reject(&run->file, "it overlaps the previous run");
	return run->file.dir->rc == 0;
}

/*
 * Read the blocks that have been written, and update file.is_damaged.  The run
 * may be open.
 */
void
run_verify(Run *run)
{
	TableDir read_dir = tabledir_for_reading(run->file.dir);
	TableFile file = run->file;
	BlockReader reader = {0};
	Bytes contents;
	uint64_t size;

	file.dir = &read_dir;
	file.fd = -1;
	(void) tablefile_open(&file, &size);
	while (read_dir.rc == 0 && reader.offset < file.bytes)
		(void) block_read(&reader, &file, &contents);
	block_reader_fini(&reader);
	tablefile_close(&file);
	if (read_dir.rc == 0)
		run->file.is_damaged = false;
	(void) tablefile_note_damage(&run->file, &read_dir, false);
}

/*
 * Cut off the rows that were appended after the last checkpoint.  Their values
 * must not outlast a compaction.  No sync is needed, as each start does this.
 */
bool
run_truncate(Run *run)
{
	char path[TABLEFILE_PATH_BYTES];
	int fd;

	if (!run->has_excess)
		return true;
	fd = open(tablefile_path(&run->file, path),
			  O_WRONLY | O_NOFOLLOW | O_CLOEXEC);
	if (fd >= 0 && ftruncate(fd, (off_t) run->file.bytes) == 0)
		run->has_excess = false;
	else
		(void) tablefile_fail(&run->file, "truncate", errno);
	if (fd >= 0)
		close(fd);
	return !run->has_excess;
}

/*
 * Begin to read a finished run.  Failures are recorded in dir, which may be a
 * copy of the run's directory.  The caller closes the reader in any case.
 */
void
run_reader_open(RunReader *reader, const Run *run, TableDir *dir)
{
	Assert(!run_is_open(run));
	*reader = (RunReader) {.run = run, .file = run->file};
	reader->file.dir = dir;
	(void) tablefile_open(&reader->file, &reader->file_size);
}

/* Move to the next row, live or dead.  False at the end or after a failure. */
bool
run_reader_next(RunReader *reader)
{
	const RowKey previous = reader->decoded_key;
	Bytes contents;

	if (reader->file.dir->rc != 0)
		return false;
	if (cursor_left(&reader->rows) == 0)
	{
		if (reader->blocks.offset == reader->file.bytes ||
			!block_read(&reader->blocks, &reader->file, &contents))
			return false;
		reader->rows = cursor_make(contents);
	}
	if (!cursor_get_raw(&reader->rows, TABLE_KEY_BYTES, &reader->key) ||
		!rowkey_decode(reader->key, &reader->decoded_key) ||
		!cursor_get_bytes(&reader->rows, &reader->value))
		return tablefile_reject(&reader->file, "a row is incomplete");
	if (!rowkey_precedes(previous, reader->decoded_key))
		return tablefile_reject(&reader->file, "its rows are out of order");
	reader->is_dead = is_dead(reader->run, reader->nread++);
	return true;
}

/* Close a reader.  Harmless if it is closed, or was only zeroed. */
void
run_reader_close(RunReader *reader)
{
	if (reader->run == NULL)
		return;
	tablefile_close(&reader->file);
	block_reader_fini(&reader->blocks);
	reader->run = NULL;
}

/* Write the rows that have gathered. */
static bool
write_block(Run *run)
{
	const Bytes rows = buf_bytes(&run->unwritten);

	run->unwritten.len = 0;
	return block_append(&run->file, rows, &run->scratch);
}

/* Add the next row to the index and the totals. */
static void
count_row(Run *run, RowKey key, Bytes value)
{
	const uint64_t row_bytes = TABLE_KEY_BYTES + 1 + value.len;

	if (is_dead(run, run->index.nrows))
		run->dead_bytes += row_bytes;
	else
	{
		run->nlive++;
		run->live_bytes += row_bytes;
	}
	rowindex_add(&run->index, key, row_bytes);
}

/* Has the row with this number been removed? */
static bool
is_dead(const Run *run, uint32_t number)
{
	return number / 8 < run->dead.len &&
		   (run->dead.data[number / 8] >> number % 8 & 1) != 0;
}
