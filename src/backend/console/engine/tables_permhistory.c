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

/* The next change, for administrators and auditors. */
static RowStep
permhistory_next(RowScan *scan, RowValue *row)
{
	uint64_t *last_number = scan->state;
	PermHistoryRecord record;

	if (!row_access_auditor(scan->view) ||
		!permhistory_seek(scan->view->version, *last_number + 1, &record))
		return ROW_END;
	Assert(record.number > *last_number);
	*last_number = record.number;
	row[0] = row_number((int64_t) record.number);
	tables_put_attribution(&row[1], record.attribution);
	row[4] = row_text(bytes_from_cstr(
		changetext_statement(rowsource_row_memory(scan), &record.change)));
	if (record.change.user.len > 0)
		row[5] = row_stored(record.change.user);
	if (record.change.role.len > 0)
		row[6] = row_stored(record.change.role);
	return ROW_FOUND;
}

static const RowColumn permhistory_columns[] = {
	ROW_COLUMN("number", PG_INT8, "Position in the order of all changes."),
	ATTRIBUTION_COLUMNS,
	ROW_COLUMN("statement", PG_TEXT, "The effect, written as a statement."),
	ROW_COLUMN_OR_NULL("target_user", PG_TEXT, "The user named in the change."),
	ROW_COLUMN_OR_NULL("target_role", PG_TEXT, "The role named in the change."),
};

const RowSource table_permission_history = {
	.schema = "public",
	.name = "permission_history",
	.oid = 20090,
	.comment = "The latest changes to users, roles and credentials.",
	ROW_COLUMNS(permhistory_columns),
	.usual_rows = 10000,
	.state_bytes = sizeof(uint64_t),
	.next = permhistory_next,
};
