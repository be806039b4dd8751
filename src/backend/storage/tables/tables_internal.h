/*
 * tables_internal.h
 *    The open tables, for tables.c, manifest.c and vacuum.c.
 */
#ifndef STORAGE_TABLES_TABLES_INTERNAL_H
#define STORAGE_TABLES_TABLES_INTERNAL_H

#include "keytable.h"
#include "smalltable.h"

struct Tables
{
	TableDir dir;
	KeyTable keys;
	SmallTable small[TABLE_SMALL_COUNT];
	TableFile manifest;	   /* never open */
	uint32_t manifest_crc; /* of the contents that the file should have */
};

extern bool manifest_read(Tables *tables);
extern void manifest_verify(Tables *tables);
extern bool manifest_write(Tables *tables);

#endif /* STORAGE_TABLES_TABLES_INTERNAL_H */
