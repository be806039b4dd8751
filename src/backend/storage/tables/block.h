/*
 * block.h
 *    The unit in which runs and the manifest are checksummed and encrypted.
 */
#ifndef STORAGE_TABLES_BLOCK_H
#define STORAGE_TABLES_BLOCK_H

#include "tablefile.h"

/* Zero it and set offset to begin. */
typedef struct BlockReader
{
	uint64_t offset; /* of the next block */
	Buf stored;
	Buf decrypted;
} BlockReader;

extern bool block_append(TableFile *file, Bytes contents, Buf *scratch);
extern bool block_read(BlockReader *reader, const TableFile *file,
					   Bytes *contents);
extern void block_reader_fini(BlockReader *reader);

#endif /* STORAGE_TABLES_BLOCK_H */
