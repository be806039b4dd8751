/*
 * sqlexec.c
 *    Runs a SELECT with SQLite over virtual tables on one version of the store.
 *
 *  sqlexec_prepare()    sqlite3_prepare_v3()   the authorizer permits to read, and nothing else
 *  sqlexec_begin()      binds parameters, holds the version
 *  sqlexec_next()       sqlite3_step() on the stack of fiber.c, so that it can pause
 *  sqlexec_end()        sqlite3_reset(), releases the version
 *
 * SQLite opens no file: the database is in memory, and so are its temporary
 * tables.  What it reads from the system at its first use, it reads in
 * sqlexec_prepare_process().
 *
 * A process serves one connection, and the kernel limits its memory to
 * sqlexec_memory_bytes() (session/consolelimit.c).  A failed allocation of our
 * own ends the process.  So SQLite's memory and a row have lower limits, at
 * which only the query fails.
 */
#include "server.h"

/* libraries */
#include <sqlite3.h>

/* lib and utils */
#include "lib/buf.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/limitlog.h"

/* this layer and below */
#include "common/keytext.h"
#include "console/arraytext.h"
#include "console/sqlexec.h"
#include "console/sqlfunctions.h"
#include "fiber.h"
#include "rowsource.h"
#include "sqlexec_internal.h"
#include "storedvalue.h"
#include "tables.h"

/* of one value, and of one row; more if a request can be larger */
#define VALUE_BYTES ((int64_t) 16 * 1024 * 1024)
/* the memory of the process, in such values */
#define PROCESS_VALUES 8
/*
 * SQLite's part of it, for sorting and grouping too: about a million short rows
 */
#define SQLITE_VALUES 6
/* see charge() */
#define SMALL_QUERY_BYTES (2 * 1024 * 1024)
/*
 * sqlexec_next() returns about then.
 *
 * XXX SQLite does not look at the time while it sorts in memory.  With a
 * million rows, that takes up to half a second, in which the backend does not
 * respond to its client; other connections have their own processes.
 */
#define SLICE_US 10000
/* about 20 us */
#define INSTRUCTIONS_BETWEEN_RESTS 1000

struct SqlExec
{
	sqlite3 *db;
	const RowView
		*view; /* of the query that runs SQLite at this moment; else NULL */
	const SqlExecQuery *paused; /* the one that fiber.c holds; NULL: none */
	RowNeeds needs;				/* of the query that is being prepared */
	LIST_HEAD(, SqlExecQuery) holders; /* queries that hold a version */
};

struct SqlExecQuery
{
	SqlExec *executor;
	sqlite3_stmt *stmt;
	const ConsoleColumn *columns;
	uint32_t ncolumns;
	ConsoleValue *values;
	size_t *offsets; /* of values in text; see put_value() */
	Buf text;		 /* of the row, as far as SQLite does not have it */

	RowNeeds needs;
	bool is_running;
	bool is_expired; /* the query runs, but has lost its version */
	bool is_too_old; /* expired by the raft worker, not by age */
	LIST_ENTRY(SqlExecQuery) link; /* in holders, unless it is expired */
	int64_t end_ms;				   /* of its time to hold the version */
	StoreHold hold;
	RowView view;
	int rc; /* of the last sqlite3_step() */
};

/* SQLite's own allocator */
static sqlite3_mem_methods allocator;

static int64_t value_bytes(void);
static bool set_up(SqlExec *executor);
static int hide_lazy_modules(sqlite3 *db);
static int refuse_create(sqlite3 *db, void *arg, int argc,
						 const char *const *argv, sqlite3_vtab **table,
						 char **error);
static void set_limits(sqlite3 *db);
static int authorize_action(void *arg, int action, const char *a, const char *b,
							const char *database, const char *trigger);
static int on_progress(void *unused);
static const SqlColumn *describe_table(const char *schema, const char *name,
									   MemContext *mcx);
static bool bind(SqlExecQuery *query, const ConsoleValue *parameters,
				 uint32_t n, ConsoleError *error);
static void release_version(SqlExecQuery *query);
static void step(void *arg);
static bool read_row(SqlExecQuery *query);
static bool put_value(Buf *out, sqlite3_stmt *stmt, int i, PgType type);
static void limit_allocator(void);
static void *limited_malloc(int bytes);
static void *limited_realloc(void *old, int bytes);
static bool charge(int bytes);
static void put_number(Buf *out, int64_t number);

/* Set up the fiber and SQLite, while the process may still open files. */
void
sqlexec_prepare_process(void)
{
	uint8_t byte;

	if (!fiber_prepare())
		elog_fatal("out of memory in the console: %m");
	limit_allocator();
	sqlite3_initialize();
	/* opens /dev/urandom */
	sqlite3_randomness(sizeof(byte), &byte);
	sqlite3_hard_heap_limit64(SQLITE_VALUES * value_bytes());
	sql_table_hook = describe_table;
}

int64_t
sqlexec_memory_bytes(void)
{
	return PROCESS_VALUES * value_bytes();
}

/* Open an SQLite database in memory with all tables.  Returns NULL on error. */
SqlExec *
sqlexec_open(ConsoleError *error)
{
	SqlExec *executor = xcalloc(1, sizeof(*executor));
	int rc = sqlite3_open_v2(
		":memory:", &executor->db,
		SQLITE_OPEN_READWRITE | SQLITE_OPEN_MEMORY | SQLITE_OPEN_NOMUTEX, NULL);

	if (rc == SQLITE_OK && set_up(executor))
		return executor;
	(void) sqlexec_fail(executor->db, sqlite3_errcode(executor->db), error);
	sqlexec_close(executor);
	return NULL;
}

void
sqlexec_close(SqlExec *executor)
{
	int rc = sqlite3_close(executor->db);

	/* a query that was not forgotten */
	Assert(rc == SQLITE_OK);
	(void) rc;
	free(executor);
}

/* Compile a query.  Returns NULL on error. */
SqlExecQuery *
sqlexec_prepare(SqlExec *executor, const Statement *statement, MemContext *mcx,
				ConsoleError *error)
{
	SqlExecQuery *query;
	sqlite3_stmt *stmt = NULL;
	int rc;

	Assert(statement->sqlite != NULL);
	Assert(!fiber_is_paused());
	executor->needs = (RowNeeds) {0};
	rc = sqlite3_prepare_v3(executor->db, statement->sqlite, -1,
							SQLITE_PREPARE_PERSISTENT, &stmt, NULL);
	if (rc != SQLITE_OK)
	{
		(void) sqlexec_fail(executor->db, rc, error);
		return NULL;
	}
	query = mcx_alloc0(mcx, sizeof(*query));
	query->executor = executor;
	query->needs = executor->needs;
	query->stmt = stmt;
	buf_init(&query->text, NULL);
	Assert((uint32_t) sqlite3_column_count(stmt) == statement->ncolumns);
	query->columns = statement->columns;
	query->ncolumns = statement->ncolumns;
	query->values = mcx_alloc0(mcx, query->ncolumns * sizeof(*query->values));
	query->offsets = mcx_alloc0(mcx, query->ncolumns * sizeof(*query->offsets));
	return query;
}

const char *
sqlexec_cluster_wide_table(const SqlExecQuery *query, uint32_t i)
{
	const RowSource *source = query->needs.cluster_wide[i];

	return source == NULL ? NULL : source->name;
}

bool
sqlexec_reads_keys(const SqlExecQuery *query)
{
	return query->needs.stored_keys;
}

/*
 * Bind the parameters, and hold the current version of the store for at most
 * read_snapshot_max_age.
 */
bool
sqlexec_begin(SqlExecQuery *query, const SqlExecReader *reader,
			  const ConsoleValue *parameters, uint32_t n, ConsoleError *error)
{
	SqlExec *executor = query->executor;

	Assert(n == 0 || parameters != NULL);
	Assert(!query->is_running);
	if (!bind(query, parameters, n, error))
		return false;
	query->view = (RowView) {.version = store_hold(&query->hold),
							 .identity = reader->identity,
							 .user = reader->user,
							 .member_pages = reader->member_pages,
							 .on_scan = reader->on_scan,
							 .arg = reader->arg,
							 .on_use = reader->on_use,
							 .now_ms = clock_realtime_ms()};
	query->view.observer = observer_of(query->view.version, reader->identity);
	query->end_ms = clock_coarse_ms() + guc_read_snapshot_max_age;
	LIST_INSERT_HEAD(&executor->holders, query, link);
	query->is_running = true;
	query->is_expired = false;
	return true;
}

/*
 * Compute the next row, which is valid until the next call.  SQLEXEC_PAUSE
 * means that the time slice is used up: call again.
 */
SqlExecStep
sqlexec_next(SqlExecQuery *query, const ConsoleValue **values,
			 ConsoleError *error)
{
	SqlExec *executor = query->executor;
	bool is_complete;

	Assert(query->is_running &&
		   (executor->paused == NULL || executor->paused == query));
	if (query->is_expired && query->is_too_old)
	{
		(void) console_fail(
			error, "72000",
			"the query was canceled because its snapshot holds memory that the server needs");
		snprintf(error->hint, sizeof(error->hint),
				 "See the setting read_snapshot_max_bytes.");
		limitlog_report(LIMIT_SNAPSHOT_BYTES);
		return SQLEXEC_FAILED;
	}
	if (query->is_expired)
	{
		(void) console_fail(
			error, "72000",
			"the query has been reading one version of the store for too long");
		snprintf(error->hint, sizeof(error->hint),
				 "The limit is the setting read_snapshot_max_age, %" PRId64
				 " ms.",
				 guc_read_snapshot_max_age);
		limitlog_report(LIMIT_SNAPSHOT_AGE);
		return SQLEXEC_FAILED;
	}
	store_hold_note_progress(&query->hold, 0);
	executor->view = &query->view;
	is_complete = fiber_run(step, query, SLICE_US);
	executor->view = NULL;
	executor->paused = is_complete ? NULL : query;
	if (!is_complete)
		return SQLEXEC_PAUSE;
	if (query->rc == SQLITE_DONE)
		return SQLEXEC_DONE;
	if (query->rc != SQLITE_ROW)
	{
		(void) sqlexec_fail(executor->db, query->rc, error);
		return SQLEXEC_FAILED;
	}
	if (!read_row(query))
	{
		(void) console_fail(error, "54000",
							"a row is longer than %" PRId64 " bytes",
							value_bytes());
		return SQLEXEC_FAILED;
	}
	*values = query->values;
	return SQLEXEC_ROW;
}

void
sqlexec_end(SqlExecQuery *query)
{
	if (!query->is_running)
		return;
	if (!query->is_expired)
		release_version(query);
	query->is_running = false;
}

/*
 * Release the versions that queries have held for too long.  These queries fail
 * at their next step.
 */
void
sqlexec_expire(SqlExec *executor, int64_t now_ms)
{
	SqlExecQuery *query = LIST_FIRST(&executor->holders);

	while (query != NULL)
	{
		SqlExecQuery *next = LIST_NEXT(query, link);

		query->is_too_old = store_hold_is_too_old(&query->hold);
		if (now_ms >= query->end_ms || query->is_too_old)
		{
			release_version(query);
			query->is_expired = true;
		}
		query = next;
	}
}

/* The time for the next sqlexec_expire(), or -1 if no query holds a version. */
int64_t
sqlexec_next_expiry_ms(const SqlExec *executor)
{
	const SqlExecQuery *query;
	int64_t next_ms = -1;

	LIST_FOREACH (query, &executor->holders, link)
	{
		if (next_ms < 0 || query->end_ms < next_ms)
			next_ms = query->end_ms;
	}
	return next_ms;
}

bool
sqlexec_is_expired(const SqlExecQuery *query)
{
	return query->is_expired;
}

void
sqlexec_forget(SqlExecQuery *query)
{
	sqlexec_end(query);
	(void) sqlite3_finalize(query->stmt);
	query->stmt = NULL;
}

/* ---- setting up ---- */

static int64_t
value_bytes(void)
{
	/* a value in hexadecimal, with \x */
	int64_t largest = 2 * guc_max_request_bytes + 2;

	return largest > VALUE_BYTES ? largest : VALUE_BYTES;
}

/* Give a new SQLite connection its limits, functions, tables and authorizer. */
static bool
set_up(SqlExec *executor)
{
	static const char *kept[] = {"json_each", NULL};
	sqlite3 *db = executor->db;
	const RowSource *source;
	int rc;

	set_limits(db);
	rc = sqlite3_exec(db,
					  "PRAGMA temp_store = MEMORY; PRAGMA trusted_schema = OFF",
					  NULL, NULL, NULL);
	if (rc == SQLITE_OK)
		rc = sqlite3_drop_modules(db, kept);
	if (rc == SQLITE_OK)
		rc = hide_lazy_modules(db);
	if (rc == SQLITE_OK)
		rc = sqlite3_create_collation(db, KEYTEXT_COLLATION, SQLITE_UTF8, NULL,
									  storedvalue_compare);
	if (rc == SQLITE_OK)
		rc = sqlite3_create_collation(db, ARRAYTEXT_COLLATION, SQLITE_UTF8,
									  NULL, arraytext_compare);
	if (rc == SQLITE_OK)
		rc = functions_register(db, &executor->view);
	for (uint32_t i = 0; rc == SQLITE_OK && (source = tables_get(i)) != NULL;
		 i++)
		rc = rowsource_register(db, source, &executor->view, &executor->needs);
	/*
	 * this table declares itself at its first use, which the authorizer
	 * would refuse
	 */
	if (rc == SQLITE_OK)
		rc =
			sqlite3_exec(db, "SELECT 1 FROM json_each('[]')", NULL, NULL, NULL);
	if (rc == SQLITE_OK)
		rc = sqlite3_set_authorizer(db, authorize_action, NULL);
	sqlite3_progress_handler(db, INSTRUCTIONS_BETWEEN_RESTS, on_progress, NULL);
	return rc == SQLITE_OK;
}

/*
 * Recent versions of SQLite register these modules when a query first names
 * them, so sqlite3_drop_modules() misses them.  Take their names with a module
 * that provides no table of its own.  Returns a result code of SQLite.
 */
static int
hide_lazy_modules(sqlite3 *db)
{
	static const char *const names[] = {"json_tree", "jsonb_each", "jsonb_tree",
										"carray"};
	static const sqlite3_module placeholder = {.xCreate = refuse_create};
	int rc = SQLITE_OK;

	for (size_t i = 0; rc == SQLITE_OK && i < lengthof(names); i++)
		rc = sqlite3_create_module(db, names[i], &placeholder, NULL);
	return rc;
}

/* A module with a separate xCreate has tables only after CREATE. */
static int
refuse_create(sqlite3 *db, void *arg, int argc, const char *const *argv,
			  sqlite3_vtab **table, char **error)
{
	return SQLITE_ERROR;
}

/*
 * Turn off the features of SQLite that a client must not use, and limit sizes.
 */
static void
set_limits(sqlite3 *db)
{
	/* a misspelt "column" is an error, and not a string */
	sqlite3_db_config(db, SQLITE_DBCONFIG_DQS_DML, 0, NULL);
	sqlite3_db_config(db, SQLITE_DBCONFIG_DQS_DDL, 0, NULL);
	sqlite3_db_config(db, SQLITE_DBCONFIG_ENABLE_LOAD_EXTENSION, 0, NULL);
	sqlite3_db_config(db, SQLITE_DBCONFIG_DEFENSIVE, 1, NULL);
	sqlite3_limit(db, SQLITE_LIMIT_ATTACHED, 0);
	sqlite3_limit(db, SQLITE_LIMIT_SQL_LENGTH, SQL_MAX_WORK_BYTES);
	sqlite3_limit(db, SQLITE_LIMIT_LENGTH, (int) value_bytes());
	sqlite3_limit(db, SQLITE_LIMIT_WORKER_THREADS, 0);
}

/*
 * The grammar lets only queries through.  This is the second lock: whatever
 * SQLite has understood, it may only read our tables and call the functions
 * of sqlfunctionlist.h.
 *
 * No query gets a rowid, because in many tables it is an address in shared
 * memory, which would help an attacker.  The grammar never names one.  But
 * newer versions of SQLite name the rowids of all tables in a nested join, so
 * each rowid is replaced by NULL.
 */
static int
authorize_action(void *arg, int action, const char *a, const char *b,
				 const char *database, const char *trigger)
{
	if (rowsource_is_declaring())
		return SQLITE_OK;
	switch (action)
	{
		case SQLITE_SELECT:
		case SQLITE_RECURSIVE:
			return SQLITE_OK;
		case SQLITE_READ:
			if (sqlite3_strnicmp(a, "sqlite_", 7) == 0 ||
				sqlite3_strnicmp(a, "pragma_", 7) == 0)
				return SQLITE_DENY;
			return strcmp(b, "ROWID") == 0 ? SQLITE_IGNORE : SQLITE_OK;
		case SQLITE_FUNCTION:
			return functions_is_listed(b) ? SQLITE_OK : SQLITE_DENY;
		default:
			return SQLITE_DENY;
	}
}

/* SQLite ends the statement if the result is not 0. */
static int
on_progress(void *unused)
{
	return !fiber_rest();
}

/* ---- columns and parameters ---- */

/* sql_table_hook */
static const SqlColumn *
describe_table(const char *schema, const char *name, MemContext *mcx)
{
	const RowSource *table;
	SqlColumn *columns;

	for (uint32_t i = 0; (table = tables_get(i)) != NULL; i++)
		if (strcmp(table->name, name) == 0 &&
			(schema != NULL ? strcmp(table->schema, schema) == 0 :
							  strcmp(table->schema, "information_schema") != 0))
			break;
	if (table == NULL)
		return NULL;
	columns = mcx_alloc0(mcx, (table->ncolumns + 2) * sizeof(*columns));
	for (uint32_t i = 0; i < table->ncolumns; i++)
		columns[i] = (SqlColumn) {.name = table->columns[i].name,
								  .type = table->columns[i].type,
								  .is_sorted = table->is_sorted &&
											   i + 1 == table->key_column};
	columns[table->ncolumns] =
		(SqlColumn) {"tableoid", PG_OID, .is_hidden = true};
	return columns;
}

/* Parameters are texts, which the query itself casts. */
static bool
bind(SqlExecQuery *query, const ConsoleValue *parameters, uint32_t n,
	 ConsoleError *error)
{
	int rc = SQLITE_OK;

	for (uint32_t i = 0; i < n && rc == SQLITE_OK; i++)
	{
		const ConsoleValue *p = &parameters[i];

		/* the statement may not use the last ones */
		if (i >= (uint32_t) sqlite3_bind_parameter_count(query->stmt))
			break;
		if (p->is_null)
			rc = sqlite3_bind_null(query->stmt, (int) i + 1);
		else
			rc = sqlite3_bind_text64(
				query->stmt, (int) i + 1,
				p->text.len == 0 ? "" : (const char *) p->text.data,
				p->text.len, SQLITE_TRANSIENT, SQLITE_UTF8);
	}
	return rc == SQLITE_OK || sqlexec_fail(query->executor->db, rc, error);
}

/* ---- rows ---- */

/* Stop a query, even a paused one, and release its version of the store. */
static void
release_version(SqlExecQuery *query)
{
	Assert(!query->is_expired);
	query->executor->view = &query->view;
	if (query->executor->paused == query)
	{
		fiber_cancel();
		query->executor->paused = NULL;
	}
	/* SQLite may have pointers into the store until then */
	(void) sqlite3_reset(query->stmt);
	(void) sqlite3_clear_bindings(query->stmt);
	query->executor->view = NULL;
	store_release(&query->hold);
	buf_free(&query->text);
	LIST_REMOVE(query, link);
}

/* Runs in the fiber. */
static void
step(void *arg)
{
	SqlExecQuery *query = arg;

	query->rc = sqlite3_step(query->stmt);
}

/*
 * Texts are SQLite's own memory, which is good until the next step.  Converted
 * values go to query->text, which may move while it grows.  So its pointers are
 * set last.
 *
 * Returns false if the row is too long.  SQLite's limit does not ensure that,
 * because many columns can share the memory of one value.
 */
static bool
read_row(SqlExecQuery *query)
{
	int64_t row_bytes = 0;

	query->text.len = 0;
	for (uint32_t i = 0; i < query->ncolumns; i++)
	{
		ConsoleValue *value = &query->values[i];

		query->offsets[i] = query->text.len;
		value->is_null =
			sqlite3_column_type(query->stmt, (int) i) == SQLITE_NULL;
		value->text = BYTES_EMPTY;
		if (value->is_null || put_value(&query->text, query->stmt, (int) i,
										query->columns[i].type))
			continue;
		value->text.data = sqlite3_column_blob(query->stmt, (int) i);
		value->text.len = (size_t) sqlite3_column_bytes(query->stmt, (int) i);
	}
	for (uint32_t i = 0; i < query->ncolumns; i++)
	{
		ConsoleValue *value = &query->values[i];
		size_t end =
			i + 1 < query->ncolumns ? query->offsets[i + 1] : query->text.len;

		if (end > query->offsets[i])
			value->text = bytes_make(query->text.data + query->offsets[i],
									 end - query->offsets[i]);
		row_bytes += (int64_t) value->text.len;
	}
	return row_bytes <= value_bytes();
}

/*
 * Write a value in PostgreSQL's form.  False: it is a text, and nothing was
 * written.
 */
static bool
put_value(Buf *out, sqlite3_stmt *stmt, int i, PgType type)
{
	const int form = sqlite3_column_type(stmt, i);
	char text[SQLVALUE_BYTES];
	SqlValue value = {.type = PG_FLOAT8};

	if (form == SQLITE_INTEGER)
	{
		if (type == PG_BOOL)
			buf_put_u8(out, sqlite3_column_int(stmt, i) != 0 ? 't' : 'f');
		else
			put_number(out, sqlite3_column_int64(stmt, i));
		return true;
	}
	if (form == SQLITE_FLOAT)
		value.real = sqlite3_column_double(stmt, i);
	else if (type == PG_TIMESTAMPTZ || !sqlvalue_has_type(type))
		return false;
	else
	{
		/* the call of sqlite3_column_bytes() must be the second one */
		const void *data = sqlite3_column_blob(stmt, i);

		storedvalue_read(
			bytes_make(data, (size_t) sqlite3_column_bytes(stmt, i)), &value);
		if (type == PG_DATE || type == PG_TIMESTAMP)
			value.type = type;
	}
	sqlvalue_write(&value, text);
	buf_append(out, text, strlen(text));
	return true;
}

/* Rows have many numbers, and printf() would take half of the time. */
static void
put_number(Buf *out, int64_t number)
{
	uint64_t rest = number < 0 ? -(uint64_t) number : (uint64_t) number;
	char text[24];
	char *at = text + sizeof(text);

	do
		*--at = (char) ('0' + rest % 10);
	while ((rest /= 10) > 0);
	if (number < 0)
		*--at = '-';
	buf_append(out, at, (size_t) (text + sizeof(text) - at));
}

/* ---- memory ---- */

/* Make SQLite's allocations count for the budget; too late once it is in use.
 */
static void
limit_allocator(void)
{
	sqlite3_mem_methods limited;

	if (sqlite3_config(SQLITE_CONFIG_GETMALLOC, &allocator) != SQLITE_OK)
		return;
	/* otherwise charge() would wait for a mutex that its caller holds */
	(void) sqlite3_config(SQLITE_CONFIG_SINGLETHREAD);
	limited = allocator;
	limited.xMalloc = limited_malloc;
	limited.xRealloc = limited_realloc;
	(void) sqlite3_config(SQLITE_CONFIG_MALLOC, &limited);
}

/* sqlite3_mem_methods.xMalloc */
static void *
limited_malloc(int bytes)
{
	return charge(bytes) ? allocator.xMalloc(bytes) : NULL;
}

/* sqlite3_mem_methods.xRealloc */
static void *
limited_realloc(void *old, int bytes)
{
	return charge(bytes) ? allocator.xRealloc(old, bytes) : NULL;
}

/*
 * When the server is out of memory, a large query fails.  A small one waits,
 * because an administrator needs it most at such a time.  A large query leaves
 * SMALL_QUERY_BYTES for the code around SQLite, whose allocations cannot fail.
 */
static bool
charge(int bytes)
{
	if (sqlite3_memory_used() + bytes > SMALL_QUERY_BYTES &&
		!mmgr_try_reserve((size_t) bytes + SMALL_QUERY_BYTES))
	{
		limitlog_report(LIMIT_REQUEST_MEMORY);
		return false;
	}
	mmgr_charge((size_t) bytes);
	return true;
}
