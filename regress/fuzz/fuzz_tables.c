/*
 * fuzz_tables.c
 *    Any manifest and runs, with correct checksums and envelopes.
 *
 * Tables that are accepted must have ascending keys, and their rows go to the
 * store's loader.  After removals, a put, vacuum steps and a checkpoint,
 * another open must find exactly the remaining rows.
 *
 *  input   := flags u8, rows to remove u8 (a bit for each, cyclic), command ...
 *  command := Command u8, length varint, bytes
 *
 * The small tables are empty, because Berkeley DB reads only verified files.
 */
#include "server.h"

/* lib and utils */
#include "lib/file_utils.h"

/* this layer and below */
#include "state/lease/lease.h"
#include "state/mvcc/mvcc.h"
#include "storage/tables/tables_internal.h"

/* what the tests share */
#include "disk_double.h"
#include "unit_tables.h"

/* this directory */
#include "fuzz.h"

#define FLAG_ENCRYPTED 1
#define FLAG_FULL_PASS 2
/* the other bits are the number of vacuum steps */
#define STEPS_SHIFT 2

#define MAX_COMMANDS 40
/* the magic and the block header of a manifest */
#define MANIFEST_HEAD_BYTES 16

typedef enum Command
{
	RUN_BLOCK,		 /* append a block to the run */
	RUN_RAW,		 /* append the bytes as they are */
	RUN_END,		 /* add it to the manifest with these bits; begin another */
	MANIFEST_APPEND, /* extend the manifest's contents */
	MANIFEST_XOR,	 /* change their end */
	MANIFEST_CUT,	 /* shorten them by so many bytes */
	MANIFEST_RAW,	 /* write the bytes before the magic */
	COMMAND_COUNT
} Command;

/* the rows of one scan */
typedef struct Scan
{
	uint8_t removals;
	uint32_t nrows;
	RowKey last;
	Buf kept;	 /* keys and values */
	Buf removed; /* keys */
	bool is_loading;
} Scan;

/* the contents of a manifest without runs */
static Bytes empty_manifest;

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* For atexit(). */
static void
remove_home(void)
{
	(void) home_teardown(NULL);
}

/* Create the small tables, which all inputs share. */
static void
create_home(void)
{
	static Buf file;
	Tables *tables;

	require(home_setup(NULL) == 0 && atexit(remove_home) == 0);
	(void) tables_create(home, &tables);
	checkpoint_and_close(tables);
	require(file_read(*home_files(MANIFEST_NAME), FILE_NO_LIMIT, &file) == 0);
	empty_manifest = bytes_make(file.data + MANIFEST_HEAD_BYTES,
								file.len - MANIFEST_HEAD_BYTES);
}

/* Close a run, and create the one with the next id. */
static void
begin_run(TableFile *run)
{
	tablefile_close(run);
	*run = tablefile_make(run->dir, "key", run->id + 1, "run");
	require(tablefile_create(run));
}

/* Append a valid block with any contents. */
static void
append_block(TableFile *file, Bytes contents)
{
	Buf scratch = {0};

	require(block_append(file, contents, &scratch));
	buf_free(&scratch);
}

/* Carry out the next command; false if there is none. */
static bool
run_command(Cursor *input, TableFile *run, TableFile *manifest, Buf *contents)
{
	uint8_t command;
	Bytes bytes;

	if (!cursor_get_u8(input, &command) || !cursor_get_bytes(input, &bytes))
		return false;
	switch (command % COMMAND_COUNT)
	{
		case RUN_BLOCK:
			append_block(run, bytes);
			break;
		case RUN_RAW:
			require(tablefile_append(run, bytes));
			break;
		case RUN_END:
			buf_put_u64(contents, run->id);
			buf_put_u64(contents, run->bytes);
			buf_put_bytes(contents, bytes);
			begin_run(run);
			break;
		case MANIFEST_APPEND:
			buf_append(contents, bytes.data, bytes.len);
			break;
		case MANIFEST_XOR:
			for (size_t i = 0; i < size_min(bytes.len, contents->len); i++)
				contents->data[contents->len - 1 - i] ^= bytes.data[i];
			break;
		case MANIFEST_CUT:
			contents->len -= size_min(bytes.len, contents->len);
			break;
		case MANIFEST_RAW:
			require(tablefile_append(manifest, bytes));
	}
	return true;
}

/* Write the files.  Returns false if the small tables' entries have changed. */
static bool
write_files(Cursor input)
{
	TableDir dir = {.is_encrypted = keyring_current() != NULL};
	TableFile manifest = {.dir = &dir, .name = MANIFEST_NAME, .fd = -1};
	TableFile run = {.dir = &dir, .fd = -1};
	Buf contents = {0};
	bool is_intact;

	strcpy(dir.path, home);
	home_remove("*.run");
	home_remove(MANIFEST_NAME);
	require(tablefile_create(&manifest));
	begin_run(&run);
	buf_append(&contents, empty_manifest.data, empty_manifest.len);
	for (int i = 0;
		 i < MAX_COMMANDS && run_command(&input, &run, &manifest, &contents);
		 i++)
		continue;
	require(tablefile_append(
		&manifest,
		bytes_from_cstr(dir.is_encrypted ? "CLAVTBE1" : "CLAVTBL1")));
	append_block(&manifest, buf_bytes(&contents));
	is_intact =
		contents.len >= empty_manifest.len &&
		memcmp(contents.data, empty_manifest.data, empty_manifest.len) == 0;
	tablefile_close(&manifest);
	tablefile_close(&run);
	buf_free(&contents);
	return is_intact;
}

/* A TableRecordFn for a Scan.  Loading ends at the first invalid record. */
static void
see_row(void *arg, Bytes key, Bytes value)
{
	Scan *scan = arg;
	const RowKey previous = scan->last;

	require(rowkey_decode(key, &scan->last) &&
			rowkey_precedes(previous, scan->last));
	if (scan->is_loading)
		scan->is_loading = mvcc_load(store_draft(), key, value) == NULL;
	if (scan->removals >> scan->nrows++ % 8 & 1)
		buf_put_bytes(&scan->removed, key);
	else
	{
		buf_put_bytes(&scan->kept, key);
		buf_put_bytes(&scan->kept, value);
	}
}

/* Remove the chosen rows, append one, and vacuum.  Nothing may fail. */
static void
change_tables(Tables *tables, Scan *scan, uint8_t flags)
{
	const KeyTable *keys = &tables->keys;
	Cursor removed = cursor_make(buf_bytes(&scan->removed));
	Vacuum *vacuum;
	uint64_t dropped_bytes;
	Bytes key;

	(void) tables_begin_writing(tables, &(TableHooks) {0});
	while (cursor_get_bytes(&removed, &key))
		(void) tables_remove(tables, TABLE_KEY, key);
	vacuum = vacuum_begin(tables, flags & FLAG_FULL_PASS);
	if (keys->nruns == 0 ||
		keys->runs[keys->nruns - 1]->index.last.revision < UINT32_MAX)
	{
		scan->removals = 0;
		see_row(scan, row_key(INT64_MAX), zeros(1));
		(void) tables_put(tables, TABLE_KEY, row_key(INT64_MAX), zeros(1));
	}
	for (int i = 0; i < flags >> STEPS_SHIFT && !vacuum_is_done(vacuum); i++)
		(void) vacuum_step(vacuum, &dropped_bytes);
	if (vacuum_is_done(vacuum) && (flags & FLAG_FULL_PASS))
		require(tables_measure(tables).dead_bytes == 0);
	require(vacuum_end(vacuum) == 0 && tables_checkpoint(tables) == 0);
}

/* The tables on disk must have exactly these rows. */
static void
expect_rows(Bytes rows)
{
	Scan scan = {0};
	Tables *tables;

	(void) tables_open(home, &tables);
	require(tables_scan(tables, TABLE_KEY, see_row, &scan) == 0 &&
			bytes_equal(buf_bytes(&scan.kept), rows));
	tables_close(tables);
	buf_free(&scan.kept);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	Cursor input = cursor_make(bytes_make(data, size));
	Scan scan = {.is_loading = true};
	Tables *tables;
	uint8_t flags;
	bool is_intact;
	int rc;

	if (!cursor_get_u8(&input, &flags) ||
		!cursor_get_u8(&input, &scan.removals))
		return 0;
	if (empty_manifest.len == 0)
		create_home();
	use_encryption(flags & FLAG_ENCRYPTED);
	is_intact = write_files(input);
	store_create_private();
	store_draft()->kv_revision = INT32_MAX;

	(void) tables_open(home, &tables);
	for (TableId table = 0; !is_intact && table < TABLE_SMALL_COUNT; table++)
		(void) tables_scan(tables, table, ignore_record, NULL);
	if ((rc = tables_scan(tables, TABLE_KEY, see_row, &scan)) == 0)
	{
		require(is_intact);
		(void) lease_load_keys(store_draft());
		change_tables(tables, &scan, flags);
		expect_rows(buf_bytes(&scan.kept));
	}
	else
		require((rc == TABLES_DAMAGED || rc == TABLES_NEED_KEY) &&
				strstr(tables_error(tables), home) != NULL);
	tables_close(tables);
	store_destroy();
	buf_free(&scan.kept);
	buf_free(&scan.removed);
	return 0;
}
