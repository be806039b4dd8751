/*
 * pageformat.h
 *    The pages of a table's file, for code that reads them without Berkeley DB.
 *
 * The format is version 9 of the library's B-tree, in the machine's byte order:
 *
 *  page 0     MetaPage, with the head of the list of free pages
 *  page 1     the root
 *  internal   header, u16 offsets of items, unused space, items; an item has a
 *             child and the lower bound of its keys, which the first one ignores
 *  leaf       the same; items alternate between key and record.  Leaves form a
 *             doubly linked list, which scans follow
 *  overflow   header, a part of a long key or record; doubly linked
 */
#ifndef STORAGE_TABLES_PAGEFORMAT_H
#define STORAGE_TABLES_PAGEFORMAT_H

#include <assert.h>
#include <stdint.h>

#include <db.h>

#include "pagecheck.h"
#include "persist_internal.h"

#define NO_PAGE 0

#define PAGE_FREE 0
#define PAGE_INTERNAL 3
#define PAGE_LEAF 5
#define PAGE_OVERFLOW 7
#define PAGE_META 9

typedef struct MetaPage
{
	DB_LSN lsn;
	uint32_t number;
	uint32_t magic;
	uint32_t version;
	uint32_t page_bytes;
	uint8_t cipher;
	uint8_t type;
	uint8_t file_flags;
	uint32_t first_free;
	uint32_t last_page;
	uint32_t npartitions;
	uint32_t statistics[2];
	uint32_t tree_flags; /* duplicate keys, compression and the like */
	uint8_t file_id[PAGECHECK_FILE_ID_BYTES];
	uint32_t unused;
	uint32_t min_keys;
	uint32_t for_fixed_records[2];
	uint32_t root;
} MetaPage;

typedef struct PageHeader
{
	DB_LSN lsn;
	uint32_t number;
	uint32_t previous;
	uint32_t next;
	uint16_t nitems; /* overflow: the number of references */
	uint16_t upper;	 /* offset of the lowest item; overflow: bytes of data */
	uint8_t level;
	uint8_t type;
	uint32_t checksum;
} PageHeader;

#define BODY_BYTES (PAGE_BYTES - sizeof(PageHeader))
static_assert(BODY_BYTES == PAGE_BODY_BYTES, "a large chunk fills one page");

#endif /* STORAGE_TABLES_PAGEFORMAT_H */
