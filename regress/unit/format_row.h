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
static int
fill_format_row(void *arg, const TableOps *ops, TableEnv *env)
{
	Buf record = {0};
	int rc;

	format_encode(DATA_FORMAT_OLDEST, &record);
	if ((rc = ops->txn_begin(env)) == 0 &&
		(rc = ops->put(env, TABLE_META, FORMAT_KEY, buf_bytes(&record))) == 0)
		rc = ops->commit(env);
	buf_free(&record);
	return rc;
}

#endif /* REGRESS_FORMAT_ROW_H */
