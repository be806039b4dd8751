/*
 * manifest.c
 *    The file that says what the tables consist of.
 *
 *  manifest := "CLAVTBL1", or "CLAVTBE1" if encrypted; one block with id 0
 *  contents := small table (7 times, in the order of TableId), run ...
 *
 *  small table := id u64, bytes u64, rows u64, SHA-256
 *  run         := id u64, bytes u64, length varint, bits of the dead rows
 *
 * Renaming a new manifest into place commits a checkpoint.  The manifest
 * determines every byte that is read from the other files, so authenticating it
 * authenticates all tables.
 */
#include "server.h"

/* libraries */
#include <isa-l/crc.h>

/* lib and utils */
#include "lib/random.h"
#include "utils/injection.h"

/* this layer and below */
#include "storage/encryption/keyring.h"
#include "tables_internal.h"

#define MAGIC_PLAIN BYTES_LITERAL("CLAVTBL1")
#define MAGIC_ENCRYPTED BYTES_LITERAL("CLAVTBE1")

static bool read_contents(TableFile *file, BlockReader *reader,
						  Bytes *contents);
static uint32_t crc_of(Bytes contents);
static bool check_magic(const TableFile *file, Bytes magic);
static bool decode(Tables *tables, Bytes contents);
static void encode(const Tables *tables, Buf *out);
static bool install(Tables *tables, const TableFile *temporary, uint32_t crc);

/* Fill empty tables from the manifest.  The other files are not opened. */
bool
manifest_read(Tables *tables)
{
	TableFile file = tables->manifest;
	BlockReader reader;
	Bytes contents;

	if (read_contents(&file, &reader, &contents))
	{
		if (decode(tables, contents))
			tables->manifest_crc = crc_of(contents);
		else
			(void) tablefile_reject(&file, "it is malformed");
	}
	block_reader_fini(&reader);
	return tables->dir.rc == 0;
}

/* Mark the manifest as damaged unless it is the one last read or written. */
void
manifest_verify(Tables *tables)
{
	TableDir read_dir = tabledir_for_reading(&tables->dir);
	TableFile file = tables->manifest;
	BlockReader reader;
	Bytes contents;

	file.dir = &read_dir;
	if (read_contents(&file, &reader, &contents) &&
		crc_of(contents) != tables->manifest_crc)
		(void) tablefile_reject(&file, "it is not the current one");
	block_reader_fini(&reader);
	(void) tablefile_note_damage(&tables->manifest, &read_dir, true);
}

/* Replace the manifest durably.  The files that it names must be synced. */
bool
manifest_write(Tables *tables)
{
	TableDir *dir = &tables->dir;
	TableFile file = tablefile_make(dir, MANIFEST_NAME, random_id(), "tmp");
	Buf contents = {0};
	Buf scratch = {0};
	bool is_written;
	uint32_t crc;

	/* the block is read under the final name, which has no id */
	file.id = 0;
	encode(tables, &contents);
	crc = crc_of(buf_bytes(&contents));
	is_written = tablefile_create(&file) &&
				 tablefile_append(&file, dir->is_encrypted ? MAGIC_ENCRYPTED :
															 MAGIC_PLAIN) &&
				 block_append(&file, buf_bytes(&contents), &scratch) &&
				 tablefile_sync(&file);
	tablefile_close(&file);
	buf_free(&contents);
	buf_free(&scratch);
	return is_written && install(tables, &file, crc);
}

/*
 * Read the only block of a manifest.  *contents lives in the reader, which the
 * caller ends with block_reader_fini() in any case.
 */
static bool
read_contents(TableFile *file, BlockReader *reader, Bytes *contents)
{
	Buf magic = {0};
	bool is_read;

	*reader = (BlockReader) {.offset = MAGIC_PLAIN.len};
	is_read = tablefile_open(file, &file->bytes) &&
			  tablefile_read(file, 0, MAGIC_PLAIN.len, &magic) &&
			  check_magic(file, buf_bytes(&magic)) &&
			  block_read(reader, file, contents);
	buf_free(&magic);
	tablefile_close(file);
	if (is_read && reader->offset != file->bytes)
		return tablefile_reject(file, "it is malformed");
	return is_read;
}

/* Tells one manifest from another. */
static uint32_t
crc_of(Bytes contents)
{
	return crc32_iscsi((uint8_t *) (uintptr_t) contents.data,
					   (int) contents.len, UINT32_MAX);
}

/*
 * Find out whether the tables are encrypted.  Anyone can forge plaintext, so a
 * process with keys accepts it only during a conversion.
 */
static bool
check_magic(const TableFile *file, Bytes magic)
{
	TableDir *dir = file->dir;

	if (bytes_equal(magic, MAGIC_ENCRYPTED))
		return dir->is_encrypted ||
			   tabledir_fail(
				   dir, TABLES_NEED_KEY,
				   "file \"%s/%s\" is encrypted, but there is no keyring",
				   dir->path, file->name);
	if (!bytes_equal(magic, MAGIC_PLAIN))
		return tablefile_reject(file, "it is not a manifest");
	if (dir->is_encrypted && !keyring_is_converting())
		return tablefile_reject(file, "it is not encrypted");
	dir->is_encrypted = false;
	return true;
}

/* Returns false if the contents are malformed. */
static bool
decode(Tables *tables, Bytes contents)
{
	Cursor cur = cursor_make(contents);
	uint64_t id;
	Bytes bytes;

	for (TableId table = 0; table < TABLE_SMALL_COUNT; table++)
	{
		BdbFile *stored = &tables->small[table].stored;

		if (!cursor_get_u64(&cur, &id) || id == 0)
			return false;
		smalltable_init(&tables->small[table], &tables->dir, table, id);
		if (!cursor_get_u64(&cur, &stored->file.bytes) ||
			!cursor_get_u64(&cur, &stored->nrows) ||
			!cursor_get_raw(&cur, sizeof(stored->sha256), &bytes))
			return false;
		memcpy(stored->sha256, bytes.data, bytes.len);
	}
	while (cursor_get_u64(&cur, &id))
	{
		Run *run = run_make(&tables->dir, id);

		keytable_insert_run(&tables->keys, tables->keys.nruns, run);
		if (!cursor_get_u64(&cur, &run->file.bytes) ||
			!cursor_get_bytes(&cur, &bytes))
			return false;
		buf_append(&run->dead, bytes.data, bytes.len);
	}
	return cursor_left(&cur) == 0;
}

/* Append the contents of a manifest for the tables as they are now. */
static void
encode(const Tables *tables, Buf *out)
{
	for (TableId table = 0; table < TABLE_SMALL_COUNT; table++)
	{
		const BdbFile *stored = &tables->small[table].stored;

		Assert(stored->file.id != 0 && tables->small[table].changes == NULL);
		buf_put_u64(out, stored->file.id);
		buf_put_u64(out, stored->file.bytes);
		buf_put_u64(out, stored->nrows);
		buf_append(out, stored->sha256, sizeof(stored->sha256));
	}
	for (uint32_t i = 0; i < tables->keys.nruns; i++)
	{
		const Run *run = tables->keys.runs[i];

		Assert(run->file.bytes > 0 && run->unwritten.len == 0);
		buf_put_u64(out, run->file.id);
		buf_put_u64(out, run->file.bytes);
		buf_put_bytes(out, buf_bytes(&run->dead));
	}
}

/*
 * Rename a new manifest into place.  Without the first sync of the directory,
 * the rename could outlast the names of the new files.  Without the second, the
 * old manifest could return after its files and its raft log are gone.
 */
static bool
install(Tables *tables, const TableFile *temporary, uint32_t crc)
{
	TableDir *dir = temporary->dir;
	char from[TABLEFILE_PATH_BYTES];
	char to[TABLEFILE_PATH_BYTES];
	int rc;

	if (!tabledir_sync(dir))
		return false;
	snprintf(to, sizeof(to), "%s/" MANIFEST_NAME, dir->path);
	(void) INJECTION_POINT("manifest-before-rename");
	do
		rc = rename(tablefile_path(temporary, from), to) == 0 ? 0 : errno;
	while (tabledir_may_retry(dir, rc, 0));
	if (rc != 0)
		return tablefile_fail(temporary, "rename", rc);
	tables->manifest_crc = crc;
	(void) INJECTION_POINT("manifest-after-rename");
	return tabledir_sync(dir);
}
