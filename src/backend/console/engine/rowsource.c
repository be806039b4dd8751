/*
 * rowsource.c
 *    One virtual table of SQLite for all tables of the console.
 *
 *  SQLite        xBestIndex    which conditions can be used?    --> a plan: a letter for each
 *                xFilter       their values                     --> RowScan.keys, low, high; source->begin()
 *                xNext                                          --> source->next()
 *                xColumn                                        --> a value of the current row
 *
 * A condition only narrows the scan.  SQLite checks it again, so a RowSource
 * may give too many rows, but never too few.
 *
 * The module has no xCreate.  So the tables exist without a schema, under each
 * name of a schema that a query may use.
 */
#include "server.h"

/* libraries */
#include <sqlite3.h>

/* lib and utils */
#include "lib/buf.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authstore/usage.h"
#include "common/keytext.h"
#include "common/timetext.h"
#include "fiber.h"
#include "rowaccess.h"
#include "rowpage.h"
#include "rowsource.h"
#include "state/membership/member.h"
#include "state/mvcc/valuecipher.h"

/* a plan is a text of these, in the order of the values for xFilter */
typedef enum PlanLetter
{
	PLAN_KEY_EQUAL = 'a',
	PLAN_KEY_BELOW,
	PLAN_KEY_UP_TO,
	PLAN_KEY_FROM, /* also for above */
	PLAN_KEY_LIKE,
	PLAN_NUMBER_EQUAL,
	PLAN_NUMBER_UP_TO, /* also for below */
	PLAN_NUMBER_FROM
} PlanLetter;

#define PLAN_MAX_CONDITIONS 16
#define USUAL_ROWS 20
/* so many hidden rows are skipped before the time is looked at */
#define HIDDEN_ROWS_AT_ONCE 64

/* one for each module, that is, for each table */
typedef struct Binding
{
	const RowSource *source;
	const RowView *const *view;
	RowNeeds *needs;
} Binding;

typedef struct Table
{
	sqlite3_vtab base; /* first */
	const Binding *binding;
} Table;

typedef struct TableCursor
{
	sqlite3_vtab_cursor base; /* first */
	RowScan scan;
	bool is_over;
	int64_t nrows;
	Buf begin; /* of scan.keys */
	Buf end;
	bool has_end;
	RowValue *row;
	MemContext *mcx;	  /* rowsource_row_memory(); NULL: not used yet */
	bool has_memory;	  /* there is something in it */
	MemContext *scan_mcx; /* rowsource_scan_memory(); NULL: not used yet */

	/* the rows of other members, which follow those of this one */
	bool is_in_pages;
	RowPages pages;
} TableCursor;

/* in sqlite3_declare_vtab(), which asks the authorizer of the connection */
static bool is_declaring;

static int table_connect(sqlite3 *db, void *binding, int argc,
						 const char *const *argv, sqlite3_vtab **table,
						 char **error);
static int table_disconnect(sqlite3_vtab *table);
static int table_plan(sqlite3_vtab *table, sqlite3_index_info *info);
static int cursor_open(sqlite3_vtab *table, sqlite3_vtab_cursor **cursor);
static int cursor_close(sqlite3_vtab_cursor *cursor);
static int cursor_filter(sqlite3_vtab_cursor *cursor, int unused,
						 const char *plan, int nvalues, sqlite3_value **values);
static int cursor_next(sqlite3_vtab_cursor *cursor);
static int cursor_is_over(sqlite3_vtab_cursor *cursor);
static int cursor_column(sqlite3_vtab_cursor *cursor, sqlite3_context *context,
						 int column);
static int cursor_rowid(sqlite3_vtab_cursor *cursor, sqlite3_int64 *rowid);
static void add_needs(RowNeeds *needs, const RowSource *source);
static char plan_letter(const RowSource *source, int column, unsigned char op);
static RowStep step_all_members(TableCursor *c);
static void narrow(TableCursor *cursor, char letter, sqlite3_value *value);
static void narrow_keys(TableCursor *cursor, char letter, Bytes bytes);
static void raise_begin(TableCursor *cursor, Bytes bytes);
static void lower_end(TableCursor *cursor, Bytes bytes, bool is_included);
static void narrow_to_pattern(TableCursor *cursor, Bytes pattern);
static void narrow_number(RowScan *scan, char letter, int64_t number);
static RowValue column_value(const TableCursor *c, uint32_t column);
static RowValue find_label(const TableCursor *c, const RowLabel *label);
static void give_value(sqlite3_context *context, const KvVersion *kv);
static void give_bytes(sqlite3_context *context, const RowValue *value);
static void give_text(sqlite3_context *context, const RowValue *value);
static void give_hex(sqlite3_context *context, Bytes bytes);

static const sqlite3_module module = {
	.xConnect = table_connect,
	.xBestIndex = table_plan,
	.xDisconnect = table_disconnect,
	.xOpen = cursor_open,
	.xClose = cursor_close,
	.xFilter = cursor_filter,
	.xNext = cursor_next,
	.xEof = cursor_is_over,
	.xColumn = cursor_column,
	.xRowid = cursor_rowid,
};

int
rowsource_register(sqlite3 *db, const RowSource *source,
				   const RowView *const *view, RowNeeds *needs)
{
	Binding *binding = xmalloc(sizeof(*binding));
	char name[128];

	*binding = (Binding) {source, view, needs};
	snprintf(name, sizeof(name), "%s%s",
			 strcmp(source->schema, "information_schema") == 0 ?
				 "information_schema_" :
				 "",
			 source->name);
	return sqlite3_create_module_v2(db, name, &module, binding, free);
}

bool
rowsource_is_declaring(void)
{
	return is_declaring;
}

/* ---- tables ---- */

/*
 * SQLite's xConnect: declare the columns of the source.  They get no types, so
 * SQLite converts none of their values.
 */
static int
table_connect(sqlite3 *db, void *binding, int argc, const char *const *argv,
			  sqlite3_vtab **table, char **error)
{
	const RowSource *source = ((const Binding *) binding)->source;
	Table *t;
	Buf sql;
	int rc;

	buf_init(&sql, NULL);
	for (uint32_t i = 0; i < source->ncolumns; i++)
		buf_printf(&sql, "%s\"%s\"%s", i == 0 ? "CREATE TABLE t(" : ", ",
				   source->columns[i].name,
				   source->columns[i].type == PG_TEXT ?
					   " COLLATE " KEYTEXT_COLLATION :
					   "");
	buf_printf(&sql, ", tableoid HIDDEN)");
	buf_put_u8(&sql, 0);
	is_declaring = true;
	rc = sqlite3_declare_vtab(db, (const char *) sql.data);
	is_declaring = false;
	buf_free(&sql);
	if (rc != SQLITE_OK)
		return rc;
	t = xcalloc(1, sizeof(*t));
	t->binding = binding;
	*table = &t->base;
	return SQLITE_OK;
}

static int
table_disconnect(sqlite3_vtab *table)
{
	free(table);
	return SQLITE_OK;
}

/*
 * SQLite's xBestIndex: choose the conditions that narrow a scan.  The plan has
 * one letter for each.  SQLite still checks them on every row.
 */
static int
table_plan(sqlite3_vtab *table, sqlite3_index_info *info)
{
	const Binding *binding = ((const Table *) table)->binding;
	const RowSource *source = binding->source;
	double rows = source->usual_rows > 0 ? source->usual_rows : USUAL_ROWS;
	char plan[PLAN_MAX_CONDITIONS + 1] = "";
	int n = 0;

	/*
	 * SQLite's authorizer is not told of a table that is only joined with USING
	 */
	add_needs(binding->needs, source);
	for (int i = 0; i < info->nConstraint && n < PLAN_MAX_CONDITIONS; i++)
	{
		char letter = !info->aConstraint[i].usable ?
						  '\0' :
						  plan_letter(source, info->aConstraint[i].iColumn,
									  info->aConstraint[i].op);

		if (letter == '\0')
			continue;
		plan[n++] = letter;
		info->aConstraintUsage[i].argvIndex = n;
		if (letter == PLAN_KEY_EQUAL && source->is_sorted)
			rows = 1;
		else if (letter == PLAN_KEY_EQUAL || letter == PLAN_NUMBER_EQUAL)
			rows = 1 + rows / 1000;
		else
			rows = 1 + rows / 4;
	}
	info->idxStr = sqlite3_mprintf("%s", plan);
	info->needToFreeIdxStr = 1;
	info->estimatedRows = (sqlite3_int64) rows;
	info->estimatedCost = 10 + rows;
	info->orderByConsumed =
		source->is_sorted && info->nOrderBy == 1 &&
		info->aOrderBy[0].iColumn == (int) source->key_column - 1 &&
		!info->aOrderBy[0].desc;
	return info->idxStr == NULL ? SQLITE_NOMEM : SQLITE_OK;
}

static void
add_needs(RowNeeds *needs, const RowSource *source)
{
	size_t i = 0;

	needs->stored_keys |= source->has_stored_keys;
	while (needs->cluster_wide[i] != NULL && needs->cluster_wide[i] != source)
		i++;
	Assert(i + 1 < lengthof(needs->cluster_wide));
	if (source->is_cluster_wide)
		needs->cluster_wide[i] = source;
}

/* 0: the condition does not help. */
static char
plan_letter(const RowSource *source, int column, unsigned char op)
{
	bool is_key = column >= 0 && column + 1 == (int) source->key_column;

	if (!is_key && (column < 0 || column + 1 != (int) source->number_column))
		return '\0';
	switch (op)
	{
		case SQLITE_INDEX_CONSTRAINT_EQ:
			return is_key ? PLAN_KEY_EQUAL : PLAN_NUMBER_EQUAL;
		case SQLITE_INDEX_CONSTRAINT_LT:
			return is_key ? PLAN_KEY_BELOW : PLAN_NUMBER_UP_TO;
		case SQLITE_INDEX_CONSTRAINT_LE:
			return is_key ? PLAN_KEY_UP_TO : PLAN_NUMBER_UP_TO;
		case SQLITE_INDEX_CONSTRAINT_GT:
		case SQLITE_INDEX_CONSTRAINT_GE:
			return is_key ? PLAN_KEY_FROM : PLAN_NUMBER_FROM;
		case SQLITE_INDEX_CONSTRAINT_LIKE:
			return is_key ? PLAN_KEY_LIKE : '\0';
		default:
			return '\0';
	}
}

/* ---- scans ---- */

RowScan *
rowsource_open(const RowSource *source, const RowView *view)
{
	TableCursor *c = xcalloc(1, sizeof(*c));

	c->scan.source = source;
	c->scan.view = view;
	c->scan.state = xcalloc(1, source->state_bytes + 1);
	c->row = xcalloc(source->ncolumns, sizeof(*c->row));
	buf_init(&c->begin, NULL);
	buf_init(&c->end, NULL);
	return &c->scan;
}

RowStep
rowsource_step(RowScan *scan, const RowValue **row)
{
	TableCursor *c = container_of(scan, TableCursor, scan);
	const RowSource *source = scan->source;
	RowStep step;

	memset(c->row, 0, source->ncolumns * sizeof(*c->row));
	if (c->has_memory)
		mcx_reset(c->mcx);
	c->has_memory = false;
	scan->rowid = ++c->nrows;
	*row = c->row;
	step = source->next(scan, c->row);
	if (step == ROW_FOUND && source->is_cluster_wide)
		c->row[0] = row_text(bytes_from_cstr(member_name(
			scan->view->version, atomic_load(&raftstatus_get()->member_id),
			rowsource_row_memory(scan))));
	return step;
}

void
rowsource_close(RowScan *scan)
{
	TableCursor *c = container_of(scan, TableCursor, scan);

	buf_free(&c->begin);
	buf_free(&c->end);
	if (c->mcx != NULL)
		mcx_destroy(c->mcx);
	if (c->scan_mcx != NULL)
		mcx_destroy(c->scan_mcx);
	free(c->row);
	free(c->scan.state);
	free(c);
}

/* SQLite's xOpen.  The scan starts in cursor_filter(). */
static int
cursor_open(sqlite3_vtab *table, sqlite3_vtab_cursor **cursor)
{
	RowScan *scan =
		rowsource_open(((const Table *) table)->binding->source, NULL);

	*cursor = &container_of(scan, TableCursor, scan)->base;
	return SQLITE_OK;
}

static int
cursor_close(sqlite3_vtab_cursor *cursor)
{
	rowsource_close(&((TableCursor *) cursor)->scan);
	return SQLITE_OK;
}

/*
 * SQLite's xFilter: start a scan with the plan of table_plan(), and go to the
 * first row.
 */
static int
cursor_filter(sqlite3_vtab_cursor *cursor, int unused, const char *plan,
			  int nvalues, sqlite3_value **values)
{
	TableCursor *c = (TableCursor *) cursor;
	const RowSource *source = c->scan.source;

	Assert(nvalues <= PLAN_MAX_CONDITIONS);
	c->scan.view = *((const Table *) cursor->pVtab)->binding->view;
	if (c->scan.view == NULL)
		return SQLITE_MISUSE;
	memset(c->scan.state, 0, source->state_bytes);
	if (c->scan_mcx != NULL)
		mcx_reset(c->scan_mcx);
	c->nrows = 0;
	c->is_over = c->is_in_pages = false;
	c->begin.len = c->end.len = 0;
	c->has_end = false;
	c->scan.low = INT64_MIN;
	c->scan.high = INT64_MAX;
	for (int i = 0; i < nvalues; i++)
		narrow(c, plan[i], values[i]);
	c->scan.keys =
		(KeyRange) {.kind = c->has_end ? KEYRANGE_SPAN : KEYRANGE_FROM,
					.begin = buf_bytes(&c->begin),
					.end = c->has_end ? buf_bytes(&c->end) : BYTES_EMPTY};
	if (keyrange_is_empty(&c->scan.keys) || c->scan.low > c->scan.high)
		c->is_over = true;
	if (c->is_over)
		return SQLITE_OK;
	if (source->has_stored_keys && c->scan.view->on_scan != NULL &&
		c->scan.view->on_scan(c->scan.view->arg, &c->scan.keys) &&
		!fiber_pause())
		return SQLITE_INTERRUPT;
	if (source->begin != NULL)
		source->begin(&c->scan);
	return cursor_next(cursor);
}

/* SQLite's xNext: go to the next row that the reader may see. */
static int
cursor_next(sqlite3_vtab_cursor *cursor)
{
	TableCursor *c = (TableCursor *) cursor;

	Assert(c->scan.view != NULL);
	for (;;)
	{
		switch (step_all_members(c))
		{
			case ROW_FOUND:
				return SQLITE_OK;
			case ROW_END:
				c->is_over = true;
				return SQLITE_OK;
			case ROW_HIDDEN:
				/*
				 * SQLite does not see this loop, so its progress handler is not
				 * called
				 */
				if (c->nrows % HIDDEN_ROWS_AT_ONCE == 0 && !fiber_rest())
					return SQLITE_INTERRUPT;
		}
	}
}

/* The rows of other members get negative ids, unlike those of this one. */
static RowStep
step_all_members(TableCursor *c)
{
	if (!c->is_in_pages)
	{
		const RowValue *row;
		RowStep step = rowsource_step(&c->scan, &row);

		if (step != ROW_END || !c->scan.source->is_cluster_wide)
			return step;
		rowpage_begin_reading(&c->pages, c->scan.source,
							  c->scan.view->member_pages);
		c->is_in_pages = true;
		c->scan.rowid = 0;
	}
	c->scan.rowid--;
	return rowpage_read_row(&c->pages, c->row) ? ROW_FOUND : ROW_END;
}

MemContext *
rowsource_row_memory(RowScan *scan)
{
	TableCursor *c = container_of(scan, TableCursor, scan);

	if (c->mcx == NULL)
		c->mcx = mcx_create(NULL, "console row");
	c->has_memory = true;
	return c->mcx;
}

RowValue
rowsource_keys(RowScan *scan, const KeyRange *keys)
{
	Buf text = {.mcx = rowsource_row_memory(scan)};

	keytext_put_range(&text, keys);
	return row_text(buf_bytes(&text));
}

MemContext *
rowsource_scan_memory(RowScan *scan)
{
	TableCursor *c = container_of(scan, TableCursor, scan);

	if (c->scan_mcx == NULL)
		c->scan_mcx = mcx_create(NULL, "console scan");
	return c->scan_mcx;
}

static int
cursor_is_over(sqlite3_vtab_cursor *cursor)
{
	return ((const TableCursor *) cursor)->is_over;
}

static int
cursor_rowid(sqlite3_vtab_cursor *cursor, sqlite3_int64 *rowid)
{
	*rowid = ((const TableCursor *) cursor)->scan.rowid;
	return SQLITE_OK;
}

/* ---- conditions ---- */

/*
 * Narrow the scan by one condition of the plan, if the type of the value allows
 * that.
 */
static void
narrow(TableCursor *cursor, char letter, sqlite3_value *value)
{
	Buf buf;
	int type = sqlite3_value_type(value);

	if (type == SQLITE_NULL)
	{
		/* nothing is equal to NULL, greater or less */
		cursor->is_over = true;
		return;
	}
	if (letter >= PLAN_NUMBER_EQUAL)
	{
		if (sqlite3_value_numeric_type(value) == SQLITE_INTEGER)
			narrow_number(&cursor->scan, letter, sqlite3_value_int64(value));
		return;
	}
	/* SQLite compares a blob by another order */
	if (type == SQLITE_BLOB)
		return;
	buf_init(&buf, NULL);
	{
		const void *text = sqlite3_value_text(value);
		Bytes bytes = bytes_make(text, (size_t) sqlite3_value_bytes(value));

		if (letter == PLAN_KEY_LIKE)
			narrow_to_pattern(cursor, bytes);
		else
			narrow_keys(cursor, letter, keytext_bytes(bytes, &buf));
	}
	buf_free(&buf);
}

static void
narrow_keys(TableCursor *cursor, char letter, Bytes bytes)
{
	if (letter == PLAN_KEY_FROM || letter == PLAN_KEY_EQUAL)
		raise_begin(cursor, bytes);
	if (letter != PLAN_KEY_FROM)
		lower_end(cursor, bytes, letter != PLAN_KEY_BELOW);
}

static void
raise_begin(TableCursor *cursor, Bytes bytes)
{
	if (bytes_compare(bytes, buf_bytes(&cursor->begin)) <= 0)
		return;
	cursor->begin.len = 0;
	buf_append(&cursor->begin, bytes.data, bytes.len);
}

/*
 * is_included: the range ends behind these bytes, which is at the same bytes
 * with a zero byte
 */
static void
lower_end(TableCursor *cursor, Bytes bytes, bool is_included)
{
	if (cursor->has_end && bytes_compare(bytes, buf_bytes(&cursor->end)) >= 0)
		return;
	cursor->end.len = 0;
	buf_append(&cursor->end, bytes.data, bytes.len);
	if (is_included)
		buf_put_u8(&cursor->end, 0);
	cursor->has_end = true;
}

/* The keys that begin like the pattern of a LIKE up to its first wildcard. */
static void
narrow_to_pattern(TableCursor *cursor, Bytes pattern)
{
	Buf prefix;

	buf_init(&prefix, NULL);
	for (size_t i = 0; i < pattern.len; i++)
	{
		if (pattern.data[i] == '%' || pattern.data[i] == '_')
			break;
		if (pattern.data[i] == '\\' && ++i == pattern.len)
			break;
		buf_put_u8(&prefix, pattern.data[i]);
	}
	raise_begin(cursor, buf_bytes(&prefix));
	/* the end is the next text that does not begin so */
	while (prefix.len > 0 && prefix.data[prefix.len - 1] == 0xff)
		prefix.len--;
	if (prefix.len > 0)
	{
		prefix.data[prefix.len - 1]++;
		lower_end(cursor, buf_bytes(&prefix), false);
	}
	buf_free(&prefix);
}

static void
narrow_number(RowScan *scan, char letter, int64_t number)
{
	if (letter != PLAN_NUMBER_UP_TO && number > scan->low)
		scan->low = number;
	if (letter != PLAN_NUMBER_FROM && number < scan->high)
		scan->high = number;
}

/* ---- values ---- */

/* SQLite's xColumn.  The column after the last one is the hidden tableoid. */
static int
cursor_column(sqlite3_vtab_cursor *cursor, sqlite3_context *context, int column)
{
	const TableCursor *c = (const TableCursor *) cursor;
	RowValue value;
	char time[TIMETEXT_BYTES];

	Assert(column <= (int) c->scan.source->ncolumns);
	if (column == (int) c->scan.source->ncolumns)
	{
		sqlite3_result_int64(context, c->scan.source->oid);
		return SQLITE_OK;
	}
	value = column_value(c, (uint32_t) column);
	switch (value.kind)
	{
		case ROW_NULL:
			sqlite3_result_null(context);
			break;
		case ROW_NUMBER:
			if (c->scan.source->columns[column].type == PG_FLOAT8)
				sqlite3_result_double(context, (double) value.number);
			else
				sqlite3_result_int64(context, value.number);
			break;
		case ROW_REAL:
			sqlite3_result_double(context, value.real);
			break;
		case ROW_TIME:
			timetext_write(value.number, time);
			sqlite3_result_text(context, time, -1, SQLITE_TRANSIENT);
			break;
		case ROW_TEXT:
			give_text(context, &value);
			break;
		case ROW_BYTES:
			give_bytes(context, &value);
			break;
		case ROW_VALUE:
			give_value(context, value.kv);
			break;
	}
	return SQLITE_OK;
}

/* A value of the current row.  The column is counted from 0. */
static RowValue
column_value(const TableCursor *c, uint32_t column)
{
	const RowSource *source = c->scan.source;

	for (size_t i = 0; i < lengthof(source->labels); i++)
	{
		if (source->labels[i].column == column + 1)
			return find_label(c, &source->labels[i]);
	}
	return c->row[column];
}

/*
 * The label of the current row's user, if the reader may see that user in the
 * table users.  The cluster-wide tables cut long names, and a cut name may be
 * another user's, so it gets no label.
 */
static RowValue
find_label(const TableCursor *c, const RowLabel *label)
{
	const Bytes name = c->row[label->user_column - 1].bytes;
	const Bytes text = usage_label(usage_of_user(c->scan.view->version, name));

	if (text.len == 0 ||
		(c->scan.source->is_cluster_wide && name.len == SLOT_USER_BYTES - 1) ||
		(label->kind_column != 0 &&
		 !bytes_equal_cstr(c->row[label->kind_column - 1].bytes, "user")) ||
		!row_access_user(c->scan.view, name))
		return row_literal(NULL);
	return row_stored(text);
}

/* sqlexec_fail() knows the code of the error. */
static void
give_value(sqlite3_context *context, const KvVersion *kv)
{
	Buf plain = {0};

	if (valuecipher_read(kv, &plain))
		give_bytes(context,
				   &(RowValue) {.kind = ROW_BYTES, .bytes = buf_bytes(&plain)});
	else
		sqlite3_result_error_code(context, SQLITE_BUSY);
	buf_free(&plain);
}

static void
give_bytes(sqlite3_context *context, const RowValue *value)
{
	if (value->bytes.len == 0 || keytext_is_plain(value->bytes))
		give_text(context, value);
	else
		give_hex(context, value->bytes);
}

static void
give_text(sqlite3_context *context, const RowValue *value)
{
	const char *text =
		value->bytes.len == 0 ? "" : (const char *) value->bytes.data;

	sqlite3_result_text64(context, text, value->bytes.len,
						  value->is_lasting ? SQLITE_STATIC : SQLITE_TRANSIENT,
						  SQLITE_UTF8);
}

static void
give_hex(sqlite3_context *context, Bytes bytes)
{
	Buf hex;

	buf_init(&hex, NULL);
	keytext_put_hex(&hex, bytes);
	sqlite3_result_text64(context, (const char *) hex.data, hex.len,
						  SQLITE_TRANSIENT, SQLITE_UTF8);
	buf_free(&hex);
}
