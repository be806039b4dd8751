/*
 * tables.h
 *    The tables on disk: their records, and the functions to use them.
 *
 * Only the raft worker opens the tables, and only its persist thread
 * writes.  Numbers in keys are big-endian, so that records are in order.  Each
 * record begins with a version byte (TABLES_RECORD_VERSION), except the two of
 * auth.
 *
 * state/statelist.h lists the records of each table, and the functions that
 * encode them.  The table "meta" also has the records of meta.c.
 */
#ifndef STORAGE_TABLES_TABLES_H
#define STORAGE_TABLES_TABLES_H

#include <errno.h>
#include <stdbool.h>
#include <stdint.h>

#include "lib/buf.h"
#include "lib/bytes.h"

#define TABLES_RECORD_VERSION 1
#define TABLES_FORMAT_VERSION 1
/* of a key in the table "key" */
#define TABLE_KEY_BYTES 12

/* keys in the table "auth" */
#define AUTH_KEY_ENABLED BYTES_LITERAL("authEnabled")
#define AUTH_KEY_REVISION BYTES_LITERAL("authRevision")

typedef enum TableId
{
	TABLE_AUTH,
	TABLE_USERS,
	TABLE_ROLES,
	TABLE_LEASE,
	TABLE_MEMBER,
	TABLE_ALARM,
	TABLE_META,
	TABLE_KEY,
	TABLE_COUNT
} TableId;

/* the tables before "key" are Berkeley DB files */
#define TABLE_SMALL_COUNT TABLE_KEY

/* codes of the functions below, beside those of system calls */
#define TABLES_DAMAGED EBADMSG /* a file is damaged, missing or exchanged */
#define TABLES_NEED_KEY \
	ENOKEY /* they are encrypted, and the process has none */

typedef struct Tables Tables;

/* key and value are valid only during the call */
typedef void (*TableRecordFn)(void *arg, Bytes key, Bytes value);

/* These are called by the thread that uses the tables, and may be NULL. */
typedef struct TableHooks
{
	/* A read or write is done. */
	void (*on_progress)(void);
	/*
	 * A write has failed with this errno, and the reserve is used up.  Wait a
	 * little and return true for another attempt, or false to let it fail.
	 */
	bool (*wait_for_space)(int error);
	/*
	 * A file is damaged, missing or unreadable, but the tables can continue.
	 * It is reported once.  If is_repairable, the next checkpoint replaces it.
	 */
	void (*on_damage)(const char *message, bool is_repairable);
	/*
	 * Replace *key (at first empty) with the next greater key of a small table,
	 * and *record with its record, from a copy in memory.  False at the end.
	 * Without this hook, a damaged small table cannot be repaired.
	 */
	bool (*read_row)(TableId table, Buf *key, Buf *record);
} TableHooks;

typedef struct TableSizes
{
	uint64_t file_bytes; /* of all tables */
	uint64_t dead_bytes; /* of those, what a defragmentation would release */
	uint64_t rewritable_bytes; /* of those, the small tables and the manifest */
	uint64_t checkpoint_bytes; /* about what the next checkpoint will write */
} TableSizes;

/*
 * One thread at a time may use a Tables.  The functions return 0 or an errno.
 * The first failure is final: every later call does nothing and returns the
 * same code, so a caller may check only the last of several calls.  tables.c
 * describes each function.
 */
extern int tables_create(const char *dir, Tables **result);
extern int tables_open(const char *dir, Tables **result);
extern void tables_close(Tables *tables);
extern const char *tables_error(const Tables *tables);
extern const char *tables_hint(const Tables *tables);

extern int tables_scan(Tables *tables, TableId table, TableRecordFn fn,
					   void *arg);

extern int tables_begin_writing(Tables *tables, const TableHooks *hooks);
extern int tables_put(Tables *tables, TableId table, Bytes key, Bytes value);
extern int tables_remove(Tables *tables, TableId table, Bytes key);
extern bool tables_need_checkpoint(const Tables *tables);
extern int tables_prepare_checkpoint(Tables *tables);
extern int tables_checkpoint(Tables *tables);

extern void tables_verify(Tables *tables);
extern uint32_t tables_verify_run(Tables *tables, uint32_t position);
extern bool tables_are_damaged(const Tables *tables);

extern int tables_fill(Tables *tables, TableId table, Bytes key, Bytes value);
extern int tables_copy(Tables *to, const char *from_dir);

extern TableSizes tables_measure(const Tables *tables);
extern const char *table_name(TableId table);

/* ---- at a start, where a failure is FATAL ---- */

/* Exit with the tables' message and hint unless rc is 0. */
extern void tables_require(const Tables *tables, int rc);

/*
 * Call fn for each record of a table, in key order.  Returns the number of
 * records.  FATAL if the table cannot be read.
 */
extern uint64_t table_scan(Tables *tables, TableId table, TableRecordFn fn,
						   void *arg);

/*
 * End the process with FATAL, because a record is invalid.  The message says
 * what to do.
 */
extern void table_refuse(TableId table, Bytes key, const char *fmt, ...)
	__attribute__((format(printf, 3, 4), noreturn));

#endif /* STORAGE_TABLES_TABLES_H */
