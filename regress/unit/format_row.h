/*
 * format_row.h
 *    The row without which the loader refuses a test's tables.
 */
#ifndef REGRESS_FORMAT_ROW_H
#define REGRESS_FORMAT_ROW_H

/* this layer and below */
#include "common/dataformat.h"
#include "state/membership/format.h"
#include "storage/tables/tables.h"

/* A PersistFillFn: store the format that an empty store has. */
static void
fill_format_row(void *arg, Tables *tables)
{
	Buf record = {0};

	format_encode(DATA_FORMAT_OLDEST, &record);
	(void) tables_put(tables, TABLE_META, FORMAT_KEY, buf_bytes(&record));
	buf_free(&record);
}

#endif /* REGRESS_FORMAT_ROW_H */
