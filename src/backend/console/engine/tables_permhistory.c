/*
 * tables_permhistory.c
 *    The table permission_history.
 */
#include "server.h"

/* this layer and below */
#include "authstore/permhistory.h"
#include "console/changetext.h"
#include "rowaccess.h"
#include "tables.h"

#define PERMHISTORY_COLUMNS(COLUMN) \
	COLUMN(number, PG_INT8, NOT_NULL, "Position in the order of all changes.") \
	ATTRIBUTION_COLUMNS(COLUMN) \
	COLUMN(statement, PG_TEXT, NOT_NULL, \
		   "The effect, written as a statement.") \
	COLUMN(target_user, PG_TEXT, NULLABLE, "The user named in the change.") \
	COLUMN(target_role, PG_TEXT, NULLABLE, "The role named in the change.") \
	LABEL_COLUMN(COLUMN) \
	COLUMN(target_label, PG_TEXT, NULLABLE, "The current label of target_user.")
ROW_DEFINE(PermhistoryRow, permhistory_columns, PERMHISTORY_COLUMNS);

/* The next change, for administrators and auditors. */
static RowStep
permhistory_next(RowScan *scan, void *out)
{
	PermhistoryRow *row = out;
	uint64_t *last_number = scan->state;
	PermHistoryRecord record;

	if (!row_access_auditor(scan->view) ||
		!permhistory_seek(scan->view->version, *last_number + 1, &record))
		return ROW_END;
	Assert(record.number > *last_number);
	*last_number = record.number;
	row->number = row_number((int64_t) record.number);
	tables_put_attribution(record.attribution, &row->at, &row->username,
						   &row->author_kind);
	row->statement = row_text(bytes_from_cstr(
		changetext_statement(rowsource_row_memory(scan), &record.change)));
	if (record.change.user.len > 0)
		row->target_user = row_stored(record.change.user);
	if (record.change.role.len > 0)
		row->target_role = row_stored(record.change.role);
	return ROW_FOUND;
}

const RowSource table_permission_history = {
	.schema = "public",
	.name = "permission_history",
	.oid = 20090,
	.comment = "The latest changes to users, roles and credentials.",
	ROW_COLUMNS(permhistory_columns),
	.labels = {ROW_LABEL(PermhistoryRow, label, username),
			   ROW_LABEL(PermhistoryRow, target_label, target_user)},
	.usual_rows = 10000,
	.state_bytes = sizeof(uint64_t),
	.next = permhistory_next,
};
