/*
 * chunk.h
 *    Stores the long records of the table "key" in several rows.
 *
 * Results are 0 or a code of Berkeley DB.  txn is NULL for a table without an
 * environment.
 */
#ifndef STORAGE_TABLES_CHUNK_H
#define STORAGE_TABLES_CHUNK_H

#include <db.h>

#include "storage/tables/tables.h"

/* Reassembles records from rows.  Begin with zeros; free `record` at the end.
 */
typedef struct ChunkReader
{
	uint8_t key[TABLE_KEY_BYTES + sizeof(uint32_t)]; /* of the next chunk */
	uint32_t missing_bytes;							 /* 0: between records */
	Buf record;
} ChunkReader;

/* The library does not write to the bytes. */
static inline DBT
dbt_make(Bytes b)
{
	return (DBT) {.data = (void *) (uintptr_t) b.data,
				  .size = (uint32_t) b.len};
}

/* Can the record with this key have chunks? */
static inline bool
chunk_is_possible(TableId table, Bytes key)
{
	return table == TABLE_KEY && key.len == TABLE_KEY_BYTES;
}

extern int chunk_insert_record(DB *db, DB_TXN *txn, Bytes key, Bytes record);
extern int chunk_remove_all(DB *db, DB_TXN *txn, Bytes key);
extern bool chunk_take_row(ChunkReader *reader, TableId table, Bytes *key,
						   Bytes *value);

#endif /* STORAGE_TABLES_CHUNK_H */
