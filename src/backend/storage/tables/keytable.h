/*
 * keytable.h
 *    The table "key", which is a list of runs.
 */
#ifndef STORAGE_TABLES_KEYTABLE_H
#define STORAGE_TABLES_KEYTABLE_H

#include "run.h"

/* Zero it and set dir to begin.  Others may read the fields. */
typedef struct KeyTable
{
	TableDir *dir;
	Run **runs;
	uint32_t nruns;
	uint32_t cap;
	Run *tail; /* the last run if new rows go there, or NULL */
} KeyTable;

extern bool keytable_load(KeyTable *table, TableRecordFn fn, void *arg);
extern bool keytable_put(KeyTable *table, Bytes key, Bytes value);
extern void keytable_remove(KeyTable *table, Bytes key);
extern void keytable_insert_run(KeyTable *table, uint32_t position, Run *run);
extern void keytable_drop_run(KeyTable *table, uint32_t position);
extern void keytable_fini(KeyTable *table);

#endif /* STORAGE_TABLES_KEYTABLE_H */
