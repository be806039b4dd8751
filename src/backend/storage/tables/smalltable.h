/*
 * smalltable.h
 *    Any table except "key": a Berkeley DB file, and the changes since then.
 */
#ifndef STORAGE_TABLES_SMALLTABLE_H
#define STORAGE_TABLES_SMALLTABLE_H

#include "bdbfile.h"

/* Others may read the fields. */
typedef struct SmallTable
{
	TableId id;
	BdbFile stored; /* in the manifest; its id is 0 before the first write */
	void *changes;	/* a tree of tsearch() */
	uint64_t change_bytes; /* their memory */
	uint64_t growth_bytes; /* about the most that they add to the file */
	bool is_rewritten;	   /* from memory, since the last manifest */
} SmallTable;

extern void smalltable_init(SmallTable *table, TableDir *dir, TableId id,
							uint64_t file_id);
extern void smalltable_fini(SmallTable *table);
extern bool smalltable_scan(const SmallTable *table, TableRecordFn fn,
							void *arg);
extern void smalltable_change(SmallTable *table, Bytes key, const Bytes *value);
extern void smalltable_verify(SmallTable *table);
extern bool smalltable_write(SmallTable *table);

#endif /* STORAGE_TABLES_SMALLTABLE_H */
