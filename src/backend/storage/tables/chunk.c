/*
 * chunk.c
 *    Stores the long records of the table "key" in several rows.
 *
 * Berkeley DB gives a record of more than a quarter page whole overflow pages,
 * so 4200 bytes would take 16 kB.  A long record is therefore split, much as
 * PostgreSQL's TOAST does it:
 *
 *  key                    header: HEADER_MARK, length of the record u32be
 *  key, number u32be      chunks, numbered from 0
 *
 * The first chunks fill exactly one overflow page each.  The remainder goes
 * into small chunks, which share the leaves with other rows.
 *
 * This happens below encrypted.c, which sees only whole records.  So a record's
 * tag covers the contents and the order of all its chunks.  No whole record
 * looks like a header: an envelope is longer, and plaintext begins with
 * TABLES_RECORD_VERSION.
 */
#include "server.h"

/* system */
#include <endian.h>

/* this layer and below */
#include "chunk.h"
#include "persist_internal.h"

#define HEADER_MARK 0xff
#define HEADER_BYTES (1 + sizeof(uint32_t))
/* eight of these fit into a leaf */
#define SMALL_CHUNK_BYTES 2000
#define CHUNK_KEY_BYTES (TABLE_KEY_BYTES + sizeof(uint32_t))

static bool is_header(Bytes row);
static size_t next_chunk_bytes(size_t left);
static void first_key(Bytes record_key, uint8_t *key);
static void advance_key(uint8_t *key);
static int insert_row(DB *db, DB_TXN *txn, Bytes key, Bytes value);
static uint32_t load_number(const uint8_t *from);
static void store_number(uint8_t *to, uint32_t number);

/*
 * Insert a record, in chunks if it is long.
 * Returns DB_KEYEXIST, without a change, if there is a record with this key.
 */
int
chunk_insert_record(DB *db, DB_TXN *txn, Bytes key, Bytes record)
{
	uint8_t header[HEADER_BYTES] = {HEADER_MARK};
	uint8_t row_key[CHUNK_KEY_BYTES];
	int rc;

	Assert(record.len <= UINT32_MAX && !is_header(record));
	if (record.len <= SMALL_CHUNK_BYTES)
		return insert_row(db, txn, key, record);
	store_number(header + 1, (uint32_t) record.len);
	rc = insert_row(db, txn, key, bytes_make(header, sizeof(header)));
	for (first_key(key, row_key); rc == 0 && record.len > 0;
		 advance_key(row_key))
	{
		size_t n = next_chunk_bytes(record.len);

		rc = insert_row(db, txn, bytes_make(row_key, sizeof(row_key)),
						bytes_make(record.data, n));
		record = bytes_make(record.data + n, record.len - n);
	}
	return rc;
}

/* Remove the chunks of a record, if it has any.  Its header stays. */
int
chunk_remove_all(DB *db, DB_TXN *txn, Bytes key)
{
	uint8_t row_key[CHUNK_KEY_BYTES];
	DBT k = {.data = row_key, .size = sizeof(row_key)};
	int rc;

	first_key(key, row_key);
	while ((rc = db->del(db, txn, &k, 0)) == 0)
		advance_key(row_key);
	return rc == DB_NOTFOUND ? 0 : rc;
}

/*
 * Take the next row of a table.  If reader->missing_bytes is 0 afterwards, *key
 * and *value are a whole record, valid until the next call.  Returns false if
 * the row is not the chunk that is due.
 *
 * A chunk without a header comes out as a record, which the callers refuse
 * because of the length of its key.
 */
bool
chunk_take_row(ChunkReader *reader, TableId table, Bytes *key, Bytes *value)
{
	if (reader->missing_bytes == 0)
	{
		if (chunk_is_possible(table, *key) && is_header(*value))
		{
			first_key(*key, reader->key);
			reader->missing_bytes = load_number(value->data + 1);
			reader->record.len = 0;
		}
		return true;
	}
	if (!bytes_equal(*key, bytes_make(reader->key, CHUNK_KEY_BYTES)) ||
		value->len != next_chunk_bytes(reader->missing_bytes))
		return false;
	buf_append(&reader->record, value->data, value->len);
	reader->missing_bytes -= (uint32_t) value->len;
	advance_key(reader->key);
	*key = bytes_make(reader->key, TABLE_KEY_BYTES);
	*value = buf_bytes(&reader->record);
	return true;
}

/* Does this row announce chunks? */
static bool
is_header(Bytes row)
{
	return row.len == HEADER_BYTES && row.data[0] == HEADER_MARK;
}

/* The size of the next chunk, if so many bytes of its record are left. */
static size_t
next_chunk_bytes(size_t left)
{
	return left >= PAGE_BODY_BYTES ? PAGE_BODY_BYTES :
									 size_min(left, SMALL_CHUNK_BYTES);
}

/* Set key to that of a record's first chunk. */
static void
first_key(Bytes record_key, uint8_t *key)
{
	Assert(record_key.len == TABLE_KEY_BYTES);
	memcpy(key, record_key.data, TABLE_KEY_BYTES);
	store_number(key + TABLE_KEY_BYTES, 0);
}

/* Turn the key of a chunk into that of the next one. */
static void
advance_key(uint8_t *key)
{
	store_number(key + TABLE_KEY_BYTES, load_number(key + TABLE_KEY_BYTES) + 1);
}

/* Returns DB_KEYEXIST instead of replacing a row. */
static int
insert_row(DB *db, DB_TXN *txn, Bytes key, Bytes value)
{
	DBT k = dbt_make(key);
	DBT v = dbt_make(value);

	return db->put(db, txn, &k, &v, DB_NOOVERWRITE);
}

/* Read a big-endian u32. */
static uint32_t
load_number(const uint8_t *from)
{
	uint32_t number;

	memcpy(&number, from, sizeof(number));
	return be32toh(number);
}

/* Write a big-endian u32. */
static void
store_number(uint8_t *to, uint32_t number)
{
	number = htobe32(number);
	memcpy(to, &number, sizeof(number));
}
