/*
 * fuzz_sql.c
 *    Any text into the console's grammar.
 *
 * A result is an error if SQLite cannot read the text that was made for it, if
 * that text has a comment or a second statement, or if the first statement of a
 * text is longer than the text.
 */
#include "server.h"

/* libraries */
#include <sqlite3.h>

/* this layer and below */
#include "console/sql.h"
#include "console/sqlfunctions.h"

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Every table with a plain name exists, and has columns of each kind. */
static const SqlColumn *
table_double(const char *schema, const char *name, MemContext *mcx)
{
	static const SqlColumn columns[] = {
		{.name = "key", .type = PG_TEXT, .is_sorted = true},
		{.name = "name", .type = PG_NAME},
		{.name = "version", .type = PG_INT8},
		{.name = "seconds", .type = PG_FLOAT8},
		{.name = "deleted", .type = PG_BOOL},
		{.name = "at", .type = PG_TIMESTAMPTZ},
		{.name = "roles", .type = PG_TEXT_ARRAY},
		{.name = "oid", .type = PG_OID, .is_hidden = true},
		{.name = NULL},
	};

	return name[strspn(name, "abcdefghijklmnopqrstuvwxyz_")] == '\0' ? columns :
																	   NULL;
}

/* Tables and most functions are missing; only the syntax counts. */
static void
check_sqlite(const char *sqlite)
{
	static const char *const mistakes[] = {"syntax error", "unrecognized token",
										   "incomplete input"};
	static sqlite3 *db;
	sqlite3_stmt *prepared = NULL;

	if (db == NULL && sqlite3_open(":memory:", &db) != SQLITE_OK)
		abort();
	if (sqlite3_prepare_v2(db, sqlite, -1, &prepared, NULL) != SQLITE_OK)
		for (size_t i = 0; i < lengthof(mistakes); i++)
			if (strstr(sqlite3_errmsg(db), mistakes[i]) != NULL)
			{
				fprintf(stderr, "%s: %s\n", sqlite3_errmsg(db), sqlite);
				abort();
			}
	sqlite3_finalize(prepared);
}

static void
check_outside_of_quotes(const char *sqlite)
{
	for (const char *c = sqlite; *c != '\0'; c++)
	{
		if (*c == '\'' || *c == '"')
			c = strchr(c + 1, *c);
		if (c == NULL || *c == ';' || strncmp(c, "--", 2) == 0 ||
			strncmp(c, "/*", 2) == 0)
		{
			fprintf(stderr, "not only tokens of one query: %s\n", sqlite);
			abort();
		}
	}
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	Bytes text = bytes_make(data, size);
	MemContext *mcx = mcx_create(NULL, "fuzz");
	ConsoleError error;
	Statement *statement;
	size_t first = sql_first_length(text);

	sql_table_hook = table_double;
	if (first > size)
		abort();
	statement = sql_parse(bytes_make(data, first), NULL, 0, mcx, &error);
	if ((statement == NULL) != (error.sqlstate[0] != '\0'))
		abort();
	if (statement != NULL && statement->sqlite != NULL)
	{
		check_outside_of_quotes(statement->sqlite);
		check_sqlite(statement->sqlite);
	}
	mcx_destroy(mcx);
	return 0;
}
