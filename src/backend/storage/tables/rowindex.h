/*
 * rowindex.h
 *    Finds the number and the size of a row in a run, without reading the run.
 */
#ifndef STORAGE_TABLES_ROWINDEX_H
#define STORAGE_TABLES_ROWINDEX_H

#include "lib/buf.h"

/* a key of the table "key", decoded */
typedef struct RowKey
{
	uint64_t revision;
	uint32_t sub_revision;
} RowKey;

/* Zero it to begin. */
typedef struct RowIndex
{
	/* others may read these */
	uint32_t nrows;
	RowKey last; /* zero if there are no rows */

	Buf entries;
	Buf groups;
} RowIndex;

extern bool rowkey_decode(Bytes bytes, RowKey *key);
extern bool rowkey_precedes(RowKey a, RowKey b);

extern void rowindex_add(RowIndex *index, RowKey key, uint64_t row_bytes);
extern bool rowindex_find(const RowIndex *index, RowKey key, uint32_t *number,
						  uint64_t *row_bytes);
extern void rowindex_trim(RowIndex *index);
extern void rowindex_fini(RowIndex *index);

#endif /* STORAGE_TABLES_ROWINDEX_H */
