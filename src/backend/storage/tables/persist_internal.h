/*
 * persist_internal.h
 *    What the files of this directory share.
 */
#ifndef STORAGE_TABLES_PERSIST_INTERNAL_H
#define STORAGE_TABLES_PERSIST_INTERNAL_H

#include "storage/tables/persist.h"
#include "utils/elog.h"

#define PAGE_BYTES (16 * 1024)
/* without the header and its checksum */
#define PAGE_BODY_BYTES (PAGE_BYTES - 32)
/* of Berkeley DB's log */
#define LOG_FILE_BYTES (16 * 1024 * 1024)

/* names of the records in meta */
#define META_FORMAT BYTES_LITERAL("format")
#define META_CLUSTER_ID BYTES_LITERAL("clusterId")
#define META_MEMBER_ID BYTES_LITERAL("memberId")
#define META_APPLIED_INDEX BYTES_LITERAL("appliedIndex")
#define META_APPLIED_TERM BYTES_LITERAL("appliedTerm")
#define META_KV_REVISION BYTES_LITERAL("kvRevision")
#define META_COMPACTED_REVISION BYTES_LITERAL("compactedRevision")
#define META_CONFIGURATION BYTES_LITERAL("configuration")
#define META_CONFIGURATION_INDEX BYTES_LITERAL("configurationIndex")
#define META_DIGEST BYTES_LITERAL("digest")

/* the hint for a failed operation: a full disk is no damage */
static inline const char *
tables_hint(int rc)
{
	const char *hint = elog_errno_hint(rc);

	return hint != NULL ? hint : DAMAGE_HINT;
}

/* version byte and a u64 big-endian */
#define NUMBER_RECORD_BYTES 9

/* For a reader with bdb_table_ops: do the rows need a key? */
extern bool tables_are_encrypted(const TableReader *reader);

/* Fill meta from the table "meta"; FATAL if a record there is invalid. */
extern void tables_read_meta(const TableReader *reader, PersistMeta *meta);

/* Call put for each record of a new table "meta"; 0, or its first error. */
typedef int (*MetaPutFn)(void *arg, Bytes key, Bytes value);
extern int tables_write_meta(const PersistMeta *meta, MetaPutFn put, void *arg);

#endif /* STORAGE_TABLES_PERSIST_INTERNAL_H */
