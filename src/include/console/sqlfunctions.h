/*
 * sqlfunctions.h
 *    The functions that a query may call, and what else the texts of the
 *    grammar expect of SQLite.
 *
 * The grammar takes only functions of sqlfunctionlist.h, so none that SQLite
 * has besides can be reached by a client.  The SQL executor implements those
 * that SQLite lacks.  Values inside SQLite:
 *
 *  bool            0 and 1
 *  int, oid        integers; also regclass and its kind, which become names where a result shows them
 *  timestamptz     what pg_timestamptz() returns: its order is that of time
 *  interval        seconds, as a number
 *  bytea           text in the form '\x6162'
 *  arrays          text in PostgreSQL's form: '{a,"b c"}'
 *  others          text
 *
 * Parameters are bound as texts; the grammar writes what makes values of them.
 *
 * LIKE is written without ESCAPE and means PostgreSQL's LIKE: case counts, and
 * \ escapes.  REGEXP is PostgreSQL's ~. The elements of an array are written as
 * json_each(pg_json(array)).  Tables lose the schemas pg_catalog and public;
 * information_schema.tables becomes information_schema_tables.
 */
#ifndef CONSOLE_SQLFUNCTIONS_H
#define CONSOLE_SQLFUNCTIONS_H

#include "console/console.h"

typedef struct SqlFunction
{
	const char *name; /* PostgreSQL's */
	const char *sqlite_name;
	int nargs;	 /* -1: one or more */
	PgType type; /* PG_UNKNOWN: that of the arguments */
} SqlFunction;

/* The function with this name and number of arguments, or NULL. */
extern const SqlFunction *sql_function(const char *name, uint32_t nargs);
/* Is there a function of this name? */
extern bool sql_has_function(const char *name);

/* What the grammar has to know of a column, by its name alone. */
typedef struct SqlColumn
{
	PgType type; /* PG_UNKNOWN: there is no such column, or several of different
					types */
	bool has_nulls; /* Then ORDER BY says where they go.  SQLite sorts such a
					   column itself. */
} SqlColumn;

/*
 * Set by the SQL executor, which knows the tables.  The grammar uses this hook
 * to write a constant next to a column in the form of the column's type
 * (is_leader = 't'), and to infer the types of parameters.  NULL: the grammar
 * does without.
 */
extern SqlColumn (*sql_column_hook)(const char *name);

#endif /* CONSOLE_SQLFUNCTIONS_H */
