/*
 * meta.h
 *    The records of the table "meta" that tie the tables to the raft log.
 */
#ifndef STORAGE_TABLES_META_H
#define STORAGE_TABLES_META_H

#include "storage/tables/tables.h"

typedef struct PersistMeta
{
	uint64_t cluster_id;
	uint64_t member_id;
	uint64_t applied_index;
	uint64_t applied_term;
	int64_t kv_revision;
	int64_t compacted_revision;
	Buf configuration; /* encoded by raft/engine.h; heap */
	uint64_t configuration_index;
} PersistMeta;

extern int meta_write(Tables *tables, const PersistMeta *meta);
extern void meta_read(Tables *tables, PersistMeta *meta);

#endif /* STORAGE_TABLES_META_H */
