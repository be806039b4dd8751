/*
 * bulk.h
 *    Writes new tables in one go, without log and transactions.
 *
 * The tables are valid only after bulk_finish(), so the caller writes them in a
 * directory that nothing opens after a crash.  All calls come from one thread,
 * which uses no other tables meanwhile.  Other threads may use open tables, but
 * must not open or close them.  Results are 0 or a code for TableOps.text.
 */
#ifndef STORAGE_TABLES_BULK_H
#define STORAGE_TABLES_BULK_H

#include "storage/tables/persist.h"

typedef struct BulkTables BulkTables;

/* dir exists and is empty.  The table "meta" is filled, unless meta is NULL. */
extern int bulk_open(const char *dir, const PersistMeta *meta,
					 BulkTables **result);
/* Fastest in the order of the keys.  A key that comes twice is an error. */
extern int bulk_put(BulkTables *bulk, TableId table, Bytes key, Bytes value);
/* Make the files durable; the caller syncs the directory. */
extern int bulk_finish(BulkTables *bulk);
/* harmless with NULL */
extern void bulk_close(BulkTables *bulk);

/*
 * All of the above for a copy of closed tables, encrypted with the current data
 * key.  No other thread may use tables.
 */
extern int bulk_copy(const char *from_dir, const char *to_dir);

#endif /* STORAGE_TABLES_BULK_H */
