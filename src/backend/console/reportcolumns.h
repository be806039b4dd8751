/*
 * reportcolumns.h
 *    The columns of the statements that return more than one.
 *
 * Each list defines a row type with a text for each column; a NULL pointer is
 * an SQL NULL.  Set the fields by name, and pass `texts` to reportrows_put().
 */
#ifndef CONSOLE_REPORTCOLUMNS_H
#define CONSOLE_REPORTCOLUMNS_H

#include "console/console.h"

#define REPORT_COLUMN(name, type) {#name, type},
#define REPORT_FIELD(name, type) const char *name;
#define REPORT_COUNT(name, type) +1
#define REPORT_ROW_TYPE(Row, LIST) \
	typedef union Row \
	{ \
		struct \
		{ \
			LIST(REPORT_FIELD) \
		}; \
		const char *texts[LIST(REPORT_COUNT)]; \
	} Row

/* The texts of a row, as in REPORT_ROW(UndoRow, .created = "1"). */
#define REPORT_ROW(Row, ...) ((Row) {__VA_ARGS__}.texts)

/* EXPLAIN ACCESS */
#define EXPLAIN_ACCESS_COLUMNS(COLUMN) \
	COLUMN(role, PG_TEXT) \
	COLUMN(access, PG_TEXT) \
	COLUMN(keys, PG_TEXT) \
	COLUMN(effect, PG_TEXT)
REPORT_ROW_TYPE(ExplainAccessRow, EXPLAIN_ACCESS_COLUMNS);

/* EXPLAIN WHO CAN */
#define WHO_CAN_COLUMNS(COLUMN) \
	COLUMN(user, PG_TEXT) \
	COLUMN(role, PG_TEXT) \
	COLUMN(keys, PG_TEXT) \
	COLUMN(access, PG_TEXT) \
	COLUMN(covers, PG_TEXT) \
	COLUMN(via, PG_TEXT)
REPORT_ROW_TYPE(WhoCanRow, WHO_CAN_COLUMNS);

/* EXPLAIN APPLY PERMISSIONS */
#define PERM_PLAN_COLUMNS(COLUMN) \
	COLUMN(kind, PG_TEXT) \
	COLUMN(line, PG_TEXT)
REPORT_ROW_TYPE(PermPlanRow, PERM_PLAN_COLUMNS);

/* EXPLAIN RESTORE and EXPLAIN UNDO REVISION */
#define UNDO_PLAN_COLUMNS(COLUMN) \
	COLUMN(key, PG_TEXT) \
	COLUMN(action, PG_TEXT) \
	COLUMN(reason, PG_TEXT) \
	COLUMN(mod_revision, PG_INT8) \
	COLUMN(restored_revision, PG_INT8)
REPORT_ROW_TYPE(UndoPlanRow, UNDO_PLAN_COLUMNS);

/* RESTORE and UNDO REVISION */
#define UNDO_COLUMNS(COLUMN) \
	COLUMN(created, PG_INT8) \
	COLUMN(updated, PG_INT8) \
	COLUMN(deleted, PG_INT8) \
	COLUMN(skipped, PG_INT8) \
	COLUMN(transactions, PG_INT8) \
	COLUMN(revision, PG_INT8)
REPORT_ROW_TYPE(UndoRow, UNDO_COLUMNS);

/* EXPLAIN GRANT, REVOKE, DROP and AUTH ENABLE */
#define DRY_RUN_COLUMNS(COLUMN) \
	COLUMN(effect, PG_TEXT) \
	COLUMN(username, PG_TEXT) \
	COLUMN(address, PG_TEXT) \
	COLUMN(access, PG_TEXT) \
	COLUMN(keys, PG_TEXT) \
	COLUMN(last_used, PG_TIMESTAMPTZ) \
	COLUMN(known_since, PG_TIMESTAMPTZ)
REPORT_ROW_TYPE(DryRunRow, DRY_RUN_COLUMNS);

/* SUGGEST GRANTS */
#define SUGGEST_GRANTS_COLUMNS(COLUMN) \
	COLUMN(key_group, PG_INT8) \
	COLUMN(level, PG_INT8) \
	COLUMN(access, PG_TEXT) \
	COLUMN(keys, PG_TEXT) \
	COLUMN(preselected, PG_BOOL) \
	COLUMN(other_keys, PG_INT8) \
	COLUMN(is_approximate, PG_BOOL) \
	COLUMN(used_by, PG_TEXT) \
	COLUMN(granted_to, PG_TEXT) \
	COLUMN(note, PG_TEXT)
REPORT_ROW_TYPE(SuggestGrantsRow, SUGGEST_GRANTS_COLUMNS);

#endif /* CONSOLE_REPORTCOLUMNS_H */
