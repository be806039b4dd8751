/*
 * smalltable.c
 *    Any table except "key": a Berkeley DB file, and the changes since then.
 *
 * Changes gather in memory.  A checkpoint merges them with the old file into a
 * new one, so a removed record leaves no trace in a free page.  If the old file
 * is damaged, the old rows come from TableHooks.read_row instead, one at a
 * time.
 *
 * Keys need encryption too: they contain user names and prefixes of the store.
 * The rows are written in order and never searched, so an encrypted row is
 *
 *  key    number of the row u64be
 *  value  envelope of (length varint, real key, record); context "row"
 *
 * The file's hash in the manifest ties the envelope to its place.
 */
#include "server.h"

/* system */
#include <endian.h>
#include <search.h>

/* lib and utils */
#include "lib/random.h"
#include "utils/elog.h"

/* this layer and below */
#include "smalltable.h"
#include "storage/encryption/keyring.h"

/* a node of the tree, and the allocator's overhead */
#define NODE_BYTES 48
#define ROW_CONTEXT BYTES_LITERAL("row")
/* encryption adds at most this much to a row, beside its number */
#define ROW_ENVELOPE_BYTES (ENVELOPE_BYTES + 5)

typedef struct Change
{
	Bytes key;
	Bytes value;
	bool is_removal;
	uint8_t bytes[]; /* of key and value */
} Change;

typedef struct RowReader
{
	BdbReader stored;
	Bytes key; /* of the current row, decrypted */
	Bytes record;
	Buf decrypted;
} RowReader;

typedef struct Merge
{
	const SmallTable *table;
	bool is_from_memory;
	RowReader from; /* from memory, only its key and its record are set */
	Buf memory_key;
	Buf memory_record;
	bool has_row; /* `from` is at a row that has not been handled */
	BdbWriter to;
	bool is_encrypted;
	Buf plain;
	Buf envelope;
} Merge;

static bool can_repair(const SmallTable *table);
static int write_merged(SmallTable *table, BdbFile *to);
static void merge_change(const void *node, VISIT visit, void *arg);
static void copy_rows(Merge *merge, const Bytes *end_key);
static void next_old_row(Merge *merge);
static Bytes stored_value(Merge *merge, Bytes key, Bytes record);
static void write_row(Merge *merge, Bytes key, Bytes value);
static bool read_row(RowReader *reader);
static void close_reader(RowReader *reader);
static uint64_t memory_of(const Change *change);
static uint64_t growth_of(const Change *change);
static int compare_changes(const void *a, const void *b);

/* Describe a table without changes.  file_id is 0 if it has no file yet. */
void
smalltable_init(SmallTable *table, TableDir *dir, TableId id, uint64_t file_id)
{
	Assert(id < TABLE_COUNT && id != TABLE_KEY);
	*table = (SmallTable) {
		.id = id,
		.stored.file = tablefile_make(dir, table_name(id), file_id, "db"),
	};
}

/* Free the changes that were not written. */
void
smalltable_fini(SmallTable *table)
{
	tdestroy(table->changes, free);
}

/* Pass the records of the file to fn, in the order of their keys. */
bool
smalltable_scan(const SmallTable *table, TableRecordFn fn, void *arg)
{
	RowReader reader = {0};

	Assert(table->changes == NULL);
	bdbfile_reader_open(&reader.stored, &table->stored);
	while (read_row(&reader))
		fn(arg, reader.key, reader.record);
	close_reader(&reader);
	return table->stored.file.dir->rc == 0;
}

/* Put a record, or remove it if value is NULL.  The bytes are copied. */
void
smalltable_change(SmallTable *table, Bytes key, const Bytes *value)
{
	const size_t value_len = value != NULL ? value->len : 0;
	Change *change = xmalloc(sizeof(*change) + key.len + value_len);
	Change **slot;

	Assert(key.len > 0);
	change->key = bytes_make(memcpy(change->bytes, key.data, key.len), key.len);
	change->value = bytes_make(change->bytes + key.len, value_len);
	change->is_removal = value == NULL;
	if (value_len > 0)
		memcpy(change->bytes + key.len, value->data, value_len);

	if ((slot = tsearch(change, &table->changes, compare_changes)) == NULL)
		elog_fatal_errno(ENOMEM, "out of memory");
	if (*slot != change)
	{
		table->change_bytes -= memory_of(*slot);
		table->growth_bytes -= growth_of(*slot);
		free(*slot);
		*slot = change;
	}
	table->change_bytes += memory_of(change);
	table->growth_bytes += growth_of(change);
}

/* Mark the file as damaged unless it matches its hash. */
void
smalltable_verify(SmallTable *table)
{
	TableDir read_dir = tabledir_for_reading(table->stored.file.dir);
	BdbFile stored = table->stored;

	Assert(stored.file.id != 0);
	stored.file.dir = &read_dir;
	(void) bdbfile_verify(&stored);
	(void) tablefile_note_damage(&table->stored.file, &read_dir,
								 can_repair(table));
}

/*
 * Write and sync a new file if the table has changed, or if its file is
 * damaged.  The old file remains.
 */
bool
smalltable_write(SmallTable *table)
{
	const TableFile *old = &table->stored.file;
	TableDir *dir = old->dir;
	SmallTable next;
	bool was_damaged;
	int rc;

	if (table->changes == NULL && old->id != 0 && !old->is_damaged)
		return true;
	do
	{
		was_damaged = old->is_damaged;
		smalltable_init(&next, dir, table->id, random_id());
		rc = write_merged(table, &next.stored);
	} while (dir->rc == 0 &&
			 (old->is_damaged != was_damaged ||
			  tabledir_may_retry(dir, rc, table->growth_bytes)));
	if (rc != 0)
		return tablefile_fail(&next.stored.file, "write", rc);
	next.is_rewritten = table->is_rewritten || old->is_damaged;
	smalltable_fini(table);
	*table = next;
	return true;
}

/*
 * May the rows come from memory?  Only once in a checkpoint, which otherwise
 * would never end on a disk that damages every file.
 */
static bool
can_repair(const SmallTable *table)
{
	return table->stored.file.dir->hooks.read_row != NULL &&
		   !table->is_rewritten;
}

/*
 * One attempt to write the new file.  Returns as bdbfile_writer_close().  An
 * old file that cannot be read either fails the tables, or is marked as
 * damaged, so that the next attempt does without it.
 */
static int
write_merged(SmallTable *table, BdbFile *to)
{
	TableDir *dir = to->file.dir;
	TableDir read_dir = tabledir_for_reading(dir);
	BdbFile old = table->stored;
	Merge merge = {
		.table = table,
		.is_from_memory = old.file.is_damaged && can_repair(table),
		.is_encrypted = dir->is_encrypted,
	};

	old.file.dir = &read_dir;
	bdbfile_writer_open(&merge.to, to, old.file.bytes + table->growth_bytes);
	if (dir->rc == 0 && old.file.id != 0)
	{
		if (!merge.is_from_memory)
			bdbfile_reader_open(&merge.from.stored, &old);
		next_old_row(&merge);
	}
	twalk_r(table->changes, merge_change, &merge);
	copy_rows(&merge, NULL);
	close_reader(&merge.from);
	buf_free(&merge.memory_key);
	buf_free(&merge.memory_record);
	buf_free(&merge.plain);
	buf_free(&merge.envelope);
	if (read_dir.rc != 0)
	{
		Assert(!merge.is_from_memory);
		merge.to.rc = ECANCELED;
		if (!can_repair(table) ||
			!tablefile_note_damage(&table->stored.file, &read_dir, true))
			(void) tabledir_fail(dir, read_dir.rc, "%s", read_dir.error);
	}
	return bdbfile_writer_close(&merge.to);
}

/* For twalk_r(): write the old rows that precede a change, and the change. */
static void
merge_change(const void *node, VISIT visit, void *arg)
{
	const Change *change = *(Change *const *) node;
	Merge *merge = arg;

	/* "postorder" is the visit between a node's two subtrees */
	if (visit != postorder && visit != leaf)
		return;
	copy_rows(merge, &change->key);
	if (merge->has_row && bytes_equal(merge->from.key, change->key))
		next_old_row(merge);
	if (!change->is_removal)
		write_row(merge, change->key,
				  stored_value(merge, change->key, change->value));
}

/* Copy the old rows before end_key, or all remaining ones if it is NULL. */
static void
copy_rows(Merge *merge, const Bytes *end_key)
{
	while (merge->has_row &&
		   (end_key == NULL || bytes_compare(merge->from.key, *end_key) < 0))
	{
		const RowReader *from = &merge->from;

		write_row(merge, from->key,
				  merge->is_from_memory ?
					  stored_value(merge, from->key, from->record) :
					  from->stored.value);
		next_old_row(merge);
	}
}

/* Move to the next old row, in the file or in memory. */
static void
next_old_row(Merge *merge)
{
	const TableHooks *hooks = &merge->table->stored.file.dir->hooks;

	if (!merge->is_from_memory)
		merge->has_row = read_row(&merge->from);
	else
	{
		/* no more rows are needed for a file that has failed */
		merge->has_row = merge->to.rc == 0 &&
						 hooks->read_row(merge->table->id, &merge->memory_key,
										 &merge->memory_record);
		merge->from.key = buf_bytes(&merge->memory_key);
		merge->from.record = buf_bytes(&merge->memory_record);
	}
}

/* The value to store for a record; valid until the next call. */
static Bytes
stored_value(Merge *merge, Bytes key, Bytes record)
{
	if (!merge->is_encrypted)
		return record;
	merge->plain.len = merge->envelope.len = 0;
	buf_put_bytes(&merge->plain, key);
	buf_append(&merge->plain, record.data, record.len);
	envelope_encrypt(&keyring_current()->key, ROW_CONTEXT,
					 buf_bytes(&merge->plain), &merge->envelope);
	return buf_bytes(&merge->envelope);
}

/* Write the next row, whose value is already in its stored form. */
static void
write_row(Merge *merge, Bytes key, Bytes value)
{
	const uint64_t number = htobe64(merge->to.to->nrows);

	if (merge->is_encrypted)
		key = bytes_make(&number, sizeof(number));
	bdbfile_writer_put(&merge->to, key, value);
}

/* Move to the next row and decrypt it.  False at the end or after a failure. */
static bool
read_row(RowReader *reader)
{
	const TableFile *file = &reader->stored.from->file;
	Cursor cur;

	if (!bdbfile_reader_next(&reader->stored))
		return false;
	reader->key = reader->stored.key;
	reader->record = reader->stored.value;
	if (!file->dir->is_encrypted)
		return true;
	reader->decrypted.len = 0;
	if (!keyring_decrypt(ROW_CONTEXT, reader->record, &reader->decrypted))
		return tablefile_reject(file, "a record is not authentic");
	cur = cursor_make(buf_bytes(&reader->decrypted));
	if (!cursor_get_bytes(&cur, &reader->key))
		return tablefile_reject(file, "a row is incomplete");
	reader->record = bytes_make(cur.pos, cursor_left(&cur));
	return true;
}

/* Close a reader, which may also have been only zeroed. */
static void
close_reader(RowReader *reader)
{
	bdbfile_reader_close(&reader->stored);
	buf_free(&reader->decrypted);
}

/* The heap that a change takes. */
static uint64_t
memory_of(const Change *change)
{
	return NODE_BYTES + sizeof(*change) + change->key.len + change->value.len;
}

/* About the most that a change adds to the file. */
static uint64_t
growth_of(const Change *change)
{
	if (change->is_removal)
		return 0;
	return bdbfile_item_bytes(size_max(change->key.len, sizeof(uint64_t))) +
		   bdbfile_item_bytes(change->key.len + change->value.len +
							  ROW_ENVELOPE_BYTES);
}

/* For tsearch().  This is also Berkeley DB's order of keys. */
static int
compare_changes(const void *a, const void *b)
{
	return bytes_compare(((const Change *) a)->key, ((const Change *) b)->key);
}
