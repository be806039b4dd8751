/*
 * rowsource.h
 *    How a table of the console is described, and how it gives its rows.
 *
 * Each table is a RowSource: its columns, and two functions.  rowsource.c makes
 * a virtual table of SQLite from it, and catalogue.c describes it to
 * PostgreSQL's clients.
 */
#ifndef CONSOLE_ENGINE_ROWSOURCE_H
#define CONSOLE_ENGINE_ROWSOURCE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <sqlite3.h>

#include "authz/authorize.h"
#include "authz/observer.h"
#include "common/keyrange.h"
#include "common/logop.h"
#include "console/console.h"
#include "storage/cow/store.h"
#include "utils/mmgr.h"

/* What the running query reads, and for whom.  Valid until the query ends. */
typedef struct RowView
{
	const StoreVersion *version;
	const Identity *identity;
	Observer observer; /* of the identity, or of another member's client */
	const char *user;
	int64_t now_ms; /* since 1970: when the query began */

	/* see SqlExecReader */
	Bytes member_pages;
	bool (*on_scan)(void *arg, const KeyRange *range);
	void *arg;
	void (*on_use)(const StoreVersion *v, const Identity *identity,
				   const AccessList *access);
} RowView;

/*
 * A value.  Zeroed, it is NULL.  The functions below make one.  These numbers
 * are sent to other members: new kinds come last.
 */
typedef enum RowValueKind
{
	ROW_NULL,
	ROW_NUMBER, /* also for PG_BOOL: 0 or 1 */
	ROW_REAL,
	ROW_TIME, /* number: ms since 1970 */
	ROW_TEXT,
	ROW_BYTES, /* shown as text: see keytext.h */
	ROW_VALUE  /* the same for the value of kv; never sent to a member */
} RowValueKind;

typedef struct RowValue
{
	RowValueKind kind;
	/*
	 * The bytes are good until the query ends, as those of the store are.
	 * SQLite copies others, which are good until the next row.
	 */
	bool is_lasting;
	int64_t number;
	double real;
	Bytes bytes;
	const struct KvVersion *kv;
} RowValue;

typedef struct RowColumn
{
	const char *name;
	PgType type;
	const char *comment;
	bool has_nulls;
} RowColumn;

/*
 * A table lists its columns once, in a macro:
 *
 *    #define PETS_COLUMNS(COLUMN) \
 *        COLUMN(name, PG_TEXT, NOT_NULL, "The pet's name.") \
 *        COLUMN(age, PG_INT8, NULLABLE, "Its age in years.")
 *    ROW_DEFINE(PetsRow, pets_columns, PETS_COLUMNS);
 *
 * This defines pets_columns[] for the RowSource, and the struct PetsRow with a
 * RowValue for each column.  The table's next() sets row->name and row->age,
 * and rowsource.c reads the same memory as an array.
 */
#define ROW_DEFINE(Row, array, LIST) \
	ROW_TYPE(Row, LIST); \
	static const RowColumn array[] = {LIST(ROW_COLUMN)}; \
	static_assert(sizeof(Row) == lengthof(array) * sizeof(RowValue), \
				  "a row is laid out like an array")
#define ROW_TYPE(Row, LIST) \
	typedef struct Row \
	{ \
		LIST(ROW_FIELD) \
	} Row
#define ROW_FIELD(name, type, nulls, comment) RowValue name;
#define ROW_COLUMN(name, type, nulls, comment) \
	{#name, type, comment, ROW_COLUMN_##nulls},
#define ROW_COLUMN_NOT_NULL false
#define ROW_COLUMN_NULLABLE true

/* The position of a column, counted from 1. */
#define ROW_COLUMN_NUMBER(Row, name) \
	(offsetof(Row, name) / sizeof(RowValue) + 1)

#define MEMBER_COLUMN(COLUMN) \
	COLUMN(member, PG_TEXT, NOT_NULL, \
		   "Name of the member that this row comes from.")

/* The last column of a table that names a user; see RowSource.labels. */
#define LABEL_COLUMN(COLUMN) \
	COLUMN( \
		label, PG_TEXT, NULLABLE, \
		"The user's current label, as in users; NULL: none, or not visible.")

/* Columns by their ROW_COLUMN_NUMBER; 0: none. */
typedef struct RowLabel
{
	uint32_t column;
	uint32_t user_column;
	uint32_t kind_column; /* the name is a user's only if this says "user" */
} RowLabel;

#define ROW_LABEL(Row, label, user) \
	{.column = ROW_COLUMN_NUMBER(Row, label), \
	 .user_column = ROW_COLUMN_NUMBER(Row, user)}

typedef struct RowSource RowSource;

/* One pass over a table. */
typedef struct RowScan
{
	const RowSource *source;
	const RowView *view;

	/*
	 * Only rows in both are asked for.  The source may give others, too: SQLite
	 * checks again.
	 */
	KeyRange keys; /* of key_column */
	int64_t low;   /* of number_column, low <= x <= high */
	int64_t high;

	void *state; /* the source's own: state_bytes, zeroed at first */
	/*
	 * Differs from row to row, and is the same in each scan of a query.
	 * rowsource.c counts the rows; a source that does not begin each scan at
	 * the same row sets it itself.
	 */
	int64_t rowid;
} RowScan;

typedef enum RowStep
{
	ROW_FOUND,
	ROW_HIDDEN, /* expired, or the user may not see it: continue */
	ROW_END
} RowStep;

struct RowSource
{
	const char *schema; /* "public", "pg_catalog" or "information_schema" */
	const char *name;
	uint32_t oid; /* by which clients know the table */
	const char *comment;
	const RowColumn *columns;
	uint32_t ncolumns;

	/* the columns whose conditions a scan gets (ROW_COLUMN_NUMBER); 0: none */
	uint32_t key_column;
	uint32_t number_column;
	bool has_stored_keys; /* RowView.on_scan is told of each scan */
	bool is_sorted;		  /* by key_column; few rows share a key */
	uint32_t usual_rows;  /* for SQLite's plans; 0: a few */

	/*
	 * The columns with the label of a user.  next() leaves them NULL, and
	 * rowsource.c looks the label up when a query reads one.
	 */
	RowLabel labels[2];

	/*
	 * The table has the rows of all members, and next() gives those of this
	 * one.  Then these rules hold:
	 * - The first column is MEMBER_COLUMN, which rowsource.c fills in.
	 * - The state begins with a uint32_t position, from which a new scan can
	 *   go on.  There is no begin().
	 * - next() decides by RowView.observer, because it also runs in the admin
	 *   worker, without an identity.
	 */
	bool is_cluster_wide;

	size_t state_bytes;
	void (*begin)(RowScan *scan); /* may be NULL */
	/*
	 * Fill in the table's row struct, whose values are all NULL before.  A step
	 * takes a few microseconds.
	 */
	RowStep (*next)(RowScan *scan, void *row);
};

#define ROW_COLUMNS(array) .columns = (array), .ncolumns = lengthof(array)

/* what the tables of a query need before it runs */
typedef struct RowNeeds
{
	bool stored_keys;
	const RowSource *cluster_wide[8]; /* NULL after the last one */
} RowNeeds;

/*
 * Make the table known to SQLite.  *view is read when a scan begins, and *needs
 * is added to when SQLite plans one.  Returns an error code of SQLite.  The
 * table is found under any schema; one of information_schema has the name
 * information_schema_NAME.  It has a hidden column more, tableoid.
 */
extern int rowsource_register(sqlite3 *db, const RowSource *source,
							  const RowView *const *view, RowNeeds *needs);

/* A scan without SQLite.  The view must outlive it. */
extern RowScan *rowsource_open(const RowSource *source, const RowView *view);
/*
 * The next of this member's rows.  *row has all columns, and is valid until the
 * next step.
 */
extern RowStep rowsource_step(RowScan *scan, const RowValue **row);
extern void rowsource_close(RowScan *scan);

/*
 * For the authorizer: SQLite reads the declaration of a table at its first use
 * as if it were a statement of the query.
 */
extern bool rowsource_is_declaring(void);

/*
 * Memory for what a source makes for one row.  It is reset before the next one.
 */
extern MemContext *rowsource_row_memory(RowScan *scan);
/* The same until the next scan begins. */
extern MemContext *rowsource_scan_memory(RowScan *scan);

/* ---- values ---- */

/* The keys in the words of GRANT, for this row. */
extern RowValue rowsource_keys(RowScan *scan, const KeyRange *keys);

static inline RowValue
row_number(int64_t number)
{
	return (RowValue) {.kind = ROW_NUMBER, .number = number};
}

static inline RowValue
row_time(int64_t realtime_ms)
{
	return (RowValue) {.kind = ROW_TIME, .number = realtime_ms};
}

/* Since 1970; 0 is NULL. */
static inline RowValue
row_seconds(int64_t seconds)
{
	return seconds == 0 ? (RowValue) {.kind = ROW_NULL} :
						  row_time(seconds * 1000);
}

static inline RowValue
row_real(double real)
{
	return (RowValue) {.kind = ROW_REAL, .real = real};
}

/* Made for this row, in rowsource_row_memory() for example. */
static inline RowValue
row_text(Bytes text)
{
	return (RowValue) {.kind = ROW_TEXT, .bytes = text};
}

/* A literal, or NULL. */
static inline RowValue
row_literal(const char *text)
{
	return (RowValue) {.kind = text == NULL ? ROW_NULL : ROW_TEXT,
					   .is_lasting = true,
					   .bytes = bytes_from_cstr(text)};
}

/* A name or key that is valid until the next row, and may be no text. */
static inline RowValue
row_bytes(Bytes bytes)
{
	return (RowValue) {.kind = ROW_BYTES, .bytes = bytes};
}

/* The same, of the version that the query reads. */
static inline RowValue
row_stored(Bytes bytes)
{
	return (RowValue) {.kind = ROW_BYTES, .is_lasting = true, .bytes = bytes};
}

/* The value of a version, which is decrypted only if the query reads it. */
static inline RowValue
row_value_of(const struct KvVersion *kv)
{
	return (RowValue) {.kind = ROW_VALUE, .kv = kv};
}

#endif /* CONSOLE_ENGINE_ROWSOURCE_H */
