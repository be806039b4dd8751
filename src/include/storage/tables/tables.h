/*
 * tables.h
 *    The tables in Berkeley DB: their records, and the functions to use them.
 *
 * Only the raft worker opens the environment, and only its persist thread
 * writes.  Numbers in keys are big-endian, so that records are in order.  Each
 * record begins with a version byte (TABLES_RECORD_VERSION), except the two of
 * auth.
 *
 *  table      key                          record
 *  auth       "authEnabled"                u8, auth_encode_mode()
 *             "authRevision"               u64 big-endian
 *             name of 8 bytes, log index   see authstore/simpletoken.c
 *             "usage", subject             see authstore/usage.c
 *             "certificate/", fingerprint  see authstore/revokedcert.c
 *  authUsers  user name                    user_encode()
 *  authRoles  role name                    role_encode()
 *  key        mod revision u64be, sub u32be  state/mvcc/kvrecord.h
 *             the same, chunk u32be        storage/tables/chunk.c
 *  lease      lease id u64be               lease_encode()
 *  member     member id u64be              memberrecord, state/membership/member.h
 *  alarm      member id u64be, type u32be  version
 *  meta       "format", "clusterId", "memberId", "appliedIndex",
 *             "appliedTerm", "kvRevision", "compactedRevision",
 *             "configuration", "configurationIndex":
 *                                          version, u64 big-endian; for
 *                                          "configuration" its bytes
 *             "dataFormat"                 state/membership/format.h
 *             "timeHorizon"                state/mvcc/timehorizon.h
 *             "digest"                     storage/tables/rowcipher.c
 *
 * Encryption at rest covers the records, but not the keys of the rows.  So a
 * key of a row must never contain a key or a value of the store.
 */
#ifndef STORAGE_TABLES_TABLES_H
#define STORAGE_TABLES_TABLES_H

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
	TABLE_KEY,
	TABLE_LEASE,
	TABLE_MEMBER,
	TABLE_ALARM,
	TABLE_META,
	TABLE_COUNT
} TableId;

typedef struct TableEnv TableEnv;

/*
 * Access to the tables.  It is a struct of functions, so that another library
 * can replace Berkeley DB, and tests can cause errors.  All functions return
 * 0 or an error code: an errno, or a negative code of Berkeley DB.  text()
 * explains a code; its env may be NULL.  After an error of commit or
 * checkpoint, the worker must end.
 *
 * open: with create, the tables must not exist yet (EEXIST), otherwise they
 * must exist (ENOENT).  There is one transaction at a time, and put, remove
 * and commit belong to it.  To remove a record that does not exist is no
 * error.  One thread at a time may use the tables, but any thread may call
 * size_bytes and text.
 */
typedef struct TableOps
{
	int (*open)(const char *dir, bool create, TableEnv **env);
	void (*close)(TableEnv *env);
	int (*txn_begin)(TableEnv *env);
	int (*put)(TableEnv *env, TableId table, Bytes key, Bytes value);
	int (*remove)(TableEnv *env, TableId table, Bytes key);
	int (*commit)(TableEnv *env); /* DB_TXN_NOSYNC */
	void (*abort)(TableEnv *env);
	int (*checkpoint)(TableEnv *env); /* durable when it returns */

	/*
	 * Move records together, and release the free end of the file.  One call
	 * handles about *bytes of records from *from on, in its own transaction. It
	 * sets *bytes to what it has handled, and *from to the next key, or to an
	 * empty one at the end.
	 */
	int (*compact)(TableEnv *env, TableId table, Buf *from, uint64_t *bytes);
	/* appends the value to out; sees the changes of a running transaction */
	int (*get)(TableEnv *env, TableId table, Bytes key, Buf *out, bool *found);
	/*
	 * calls fn for each record in key order; if fn returns false, the scan
	 * stops and returns ECANCELED
	 */
	int (*scan)(TableEnv *env, TableId table,
				bool (*fn)(void *arg, Bytes key, Bytes value), void *arg);
	uint64_t (*size_bytes)(TableEnv *env);
	/* about what compact would release, as of the last checkpoint */
	uint64_t (*reclaimable_bytes)(TableEnv *env);
	const char *(*text)(TableEnv *env, int code);
} TableOps;

extern const TableOps bdb_table_ops;
/* These, or ones that encrypt the records if the process has a keyring. */
extern const TableOps *tables_ops(void);
extern const char *table_name(TableId table);

/*
 * Check all pages of a table, also those that no scan reads.  The environment
 * must be recovered and closed.  Logs what is wrong; returns 0 or an error
 * code.
 */
extern int table_verify(const char *dir, TableId table);

/* ---- reading at start, before the persist thread writes ---- */

typedef struct TableReader
{
	const TableOps *ops;
	TableEnv *env;
} TableReader;

/* Append the value of a record to out.  FATAL if the record is missing. */
extern void table_get(const TableReader *reader, TableId table, Bytes key,
					  Buf *out);

/*
 * Call fn for each record of a table, in key order.  Returns the number of
 * records.  FATAL if the table cannot be read.
 */
typedef void (*TableRecordFn)(void *arg, Bytes key, Bytes value);
extern uint64_t table_scan(const TableReader *reader, TableId table,
						   TableRecordFn fn, void *arg);

/*
 * End the process with FATAL, because a record is invalid.  The message says
 * what to do.
 */
extern void table_refuse(TableId table, Bytes key, const char *fmt, ...)
	__attribute__((format(printf, 3, 4), noreturn));

#endif /* STORAGE_TABLES_TABLES_H */
