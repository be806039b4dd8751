/*
 * tables_procstat.c
 *    Tables over the process statistics (storage/ipc/procstat.h): watches, log.
 */
#include "server.h"

/* lib and utils */
#include "lib/buf.h"
#include "utils/elog.h"

/* this layer and below */
#include "rowaccess.h"
#include "storage/ipc/procstat_log.h"
#include "storage/ipc/procstat_watch.h"
#include "tables.h"

/* ---- watches ---- */

typedef struct WatchesScan
{
	uint32_t position;
	ProcStatWatch entry;
} WatchesScan;

#define WATCHES_COLUMNS(COLUMN) \
	MEMBER_COLUMN(COLUMN) \
	COLUMN(pid, PG_INT4, NOT_NULL, \
		   "Process of the connection, as in sessions.") \
	COLUMN(username, PG_TEXT, NOT_NULL, \
		   "The user who is watching; empty: no user was logged in.") \
	COLUMN( \
		keys, PG_TEXT, NULLABLE, \
		"The watched keys, in GRANT syntax; long keys are truncated.  Only administrators and auditors see the keys of other users.") \
	COLUMN(since, PG_TIMESTAMPTZ, NOT_NULL, "When the watch began.") \
	LABEL_COLUMN(COLUMN)
ROW_DEFINE(WatchesRow, watches_columns, WATCHES_COLUMNS);

/*
 * The next row of watches.  Only a reader who may see the user sees the keys.
 */
static RowStep
watches_next(RowScan *scan, void *out)
{
	WatchesRow *row = out;
	WatchesScan *s = scan->state;
	const ProcStatWatch *entry = &s->entry;
	KeyRange range;
	int32_t pid;
	bool is_own;

	if (!procstat_watch_next(&s->position, &s->entry, &pid))
		return ROW_END;
	is_own = row_access_slot_user(scan->view, entry->user);
	if (!is_own && !row_access_server(scan->view))
		return ROW_HIDDEN;
	range = (KeyRange) {
		.kind = (KeyRangeKind) entry->range_kind,
		.begin = bytes_make(entry->begin, entry->begin_len),
		.end = bytes_make(entry->end, entry->end_len),
	};
	scan->rowid = s->position;
	row->pid = row_number(pid);
	row->username = row_bytes(bytes_from_cstr(entry->user));
	if (is_own)
		row->keys = rowsource_keys(scan, &range);
	row->since = row_time(entry->began_ms);
	return ROW_FOUND;
}

const RowSource table_watches = {
	.schema = "public",
	.name = "watches",
	.oid = 20023,
	.comment = "Client watches on all members, up to 500 per connection.",
	ROW_COLUMNS(watches_columns),
	.labels = {ROW_LABEL(WatchesRow, label, username)},
	.is_cluster_wide = true,
	.usual_rows = 100,
	.state_bytes = sizeof(WatchesScan),
	.next = watches_next,
};

/* ---- log ---- */

typedef struct LogScan
{
	uint32_t position;
	ProcStatLogLine line;
} LogScan;

#define LOG_COLUMNS(COLUMN) \
	COLUMN(at, PG_TIMESTAMPTZ, NOT_NULL, "When it was written.") \
	COLUMN(level, PG_TEXT, NOT_NULL, "info, warning, error, fatal or panic.") \
	COLUMN(process, PG_TEXT, NOT_NULL, "The process that wrote it.") \
	COLUMN(pid, PG_INT4, NOT_NULL, "The process ID.") \
	COLUMN(message, PG_TEXT, NOT_NULL, \
		   "The message; long messages are truncated.")
ROW_DEFINE(LogRow, log_columns, LOG_COLUMNS);

/* The next row of log, for readers who may observe the server. */
static RowStep
log_next(RowScan *scan, void *out)
{
	LogRow *row = out;
	static const char *const levels[] = {"debug", "info",  "warning",
										 "error", "fatal", "panic"};
	LogScan *s = scan->state;
	const ProcStatLogLine *line = &s->line;

	if (!row_access_server(scan->view) ||
		!procstat_log_next(&s->position, &s->line))
		return ROW_END;
	scan->rowid = s->position;
	row->at = row_time(line->at_ms);
	row->level = row_literal(line->level >= 0 &&
									 line->level < (int32_t) lengthof(levels) ?
								 levels[line->level] :
								 NULL);
	row->process = row_text(bytes_from_cstr(line->process));
	row->pid = row_number(line->pid);
	row->message = row_text(bytes_from_cstr(line->message));
	return ROW_FOUND;
}

const RowSource table_log = {
	.schema = "public",
	.name = "log",
	.oid = 20024,
	.comment =
		"The last 10 log lines of each backend, and the last 50 of every other process.",
	ROW_COLUMNS(log_columns),
	.usual_rows = 500,
	.state_bytes = sizeof(LogScan),
	.next = log_next,
};
