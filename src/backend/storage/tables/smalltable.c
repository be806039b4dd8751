/*
 * smalltable.c
 *    Any table except "key": a Berkeley DB file, and the changes since then.
 *
 * Changes gather in memory.  A checkpoint merges them with the old file into a
 * new one, so a removed record leaves no trace in a free page.
 *
 * In encrypted tables each record is an envelope, whose context is its table
 * and its key.  The merge copies unchanged envelopes as they are.
 */
#include "server.h"

/* system */
#include <search.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "smalltable.h"
#include "storage/encryption/keyring.h"

/* a node of the tree, and the allocator's overhead */
#define NODE_BYTES 48

typedef struct Change
{
	Bytes key;
	Bytes value;
	bool is_removal;
	uint8_t bytes[]; /* of key and value */
} Change;

/* buffers for the encryption of one table's records */
typedef struct RecordCipher
{
	const SmallTable *table;
	Buf context;
	Buf result;
} RecordCipher;

typedef struct Merge
{
	BdbReader from;
	bool has_row; /* `from` is at a row that has not been handled */
	BdbWriter to;
	RecordCipher cipher;
} Merge;

static int write_merged(const SmallTable *table, BdbFile *to);
static void merge_change(const void *node, VISIT visit, void *arg);
static void copy_rows(Merge *merge, const Bytes *end_key);
static Bytes encrypt_record(RecordCipher *cipher, Bytes key, Bytes record);
static bool decrypt_record(RecordCipher *cipher, Bytes key, Bytes *record);
static Bytes begin_record(RecordCipher *cipher, Bytes key);
static void cipher_fini(RecordCipher *cipher);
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

/*
 * Pass the records of the file to fn, in the order of their keys.  Unless
 * only_key is NULL, records with other keys are skipped.
 */
bool
smalltable_scan(const SmallTable *table, const Bytes *only_key,
				TableRecordFn fn, void *arg)
{
	RecordCipher cipher = {.table = table};
	BdbReader reader;

	Assert(table->changes == NULL);
	bdbfile_reader_open(&reader, &table->stored);
	while (bdbfile_reader_next(&reader))
	{
		const int order =
			only_key == NULL ? 0 : bytes_compare(reader.key, *only_key);

		if (order > 0)
			break;
		if (order == 0 && decrypt_record(&cipher, reader.key, &reader.value))
			fn(arg, reader.key, reader.value);
	}
	bdbfile_reader_close(&reader);
	cipher_fini(&cipher);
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
		elog_fatal("out of memory");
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

/* Write and sync a new file if the table has changed.  The old file remains. */
bool
smalltable_write(SmallTable *table)
{
	TableDir *dir = table->stored.file.dir;
	SmallTable next;
	int rc;

	if (table->changes == NULL && table->stored.file.id != 0)
		return true;
	do
	{
		smalltable_init(&next, dir, table->id, tablefile_new_id());
		rc = write_merged(table, &next.stored);
	} while (dir->rc == 0 && tabledir_may_retry(dir, rc));
	if (rc != 0)
		return tablefile_fail(&next.stored.file, "write", rc);
	smalltable_fini(table);
	*table = next;
	return true;
}

/* One attempt to write the new file.  Returns as bdbfile_writer_close(). */
static int
write_merged(const SmallTable *table, BdbFile *to)
{
	Merge merge = {.cipher.table = table};

	bdbfile_writer_open(&merge.to, to,
						table->stored.file.bytes + table->growth_bytes);
	if (table->stored.file.id != 0)
	{
		bdbfile_reader_open(&merge.from, &table->stored);
		merge.has_row = bdbfile_reader_next(&merge.from);
	}
	twalk_r(table->changes, merge_change, &merge);
	copy_rows(&merge, NULL);
	bdbfile_reader_close(&merge.from);
	cipher_fini(&merge.cipher);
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
		merge->has_row = bdbfile_reader_next(&merge->from);
	if (!change->is_removal)
		bdbfile_writer_put(
			&merge->to, change->key,
			encrypt_record(&merge->cipher, change->key, change->value));
}

/* Copy the old rows before end_key, or all remaining ones if it is NULL. */
static void
copy_rows(Merge *merge, const Bytes *end_key)
{
	while (merge->has_row &&
		   (end_key == NULL || bytes_compare(merge->from.key, *end_key) < 0))
	{
		bdbfile_writer_put(&merge->to, merge->from.key, merge->from.value);
		merge->has_row = bdbfile_reader_next(&merge->from);
	}
}

/* The record as it is stored; valid until the cipher is used again. */
static Bytes
encrypt_record(RecordCipher *cipher, Bytes key, Bytes record)
{
	if (!cipher->table->stored.file.dir->is_encrypted)
		return record;
	envelope_encrypt(&keyring_current()->key, begin_record(cipher, key), record,
					 &cipher->result);
	return buf_bytes(&cipher->result);
}

/* The reverse of encrypt_record(). */
static bool
decrypt_record(RecordCipher *cipher, Bytes key, Bytes *record)
{
	const TableFile *file = &cipher->table->stored.file;

	if (!file->dir->is_encrypted)
		return true;
	if (!keyring_decrypt(begin_record(cipher, key), *record, &cipher->result))
		return tablefile_reject(file, "a record is not authentic");
	*record = buf_bytes(&cipher->result);
	return true;
}

/* Empty the cipher's result, and return the context for this key. */
static Bytes
begin_record(RecordCipher *cipher, Bytes key)
{
	cipher->context.len = cipher->result.len = 0;
	buf_append(&cipher->context, "row", strlen("row"));
	buf_put_u8(&cipher->context, (uint8_t) cipher->table->id);
	buf_append(&cipher->context, key.data, key.len);
	return buf_bytes(&cipher->context);
}

/* Free the cipher's buffers. */
static void
cipher_fini(RecordCipher *cipher)
{
	buf_free(&cipher->context);
	buf_free(&cipher->result);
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
	return bdbfile_item_bytes(change->key.len) +
		   bdbfile_item_bytes(change->value.len + ENVELOPE_BYTES);
}

/* For tsearch().  This is also Berkeley DB's order of keys. */
static int
compare_changes(const void *a, const void *b)
{
	return bytes_compare(((const Change *) a)->key, ((const Change *) b)->key);
}
