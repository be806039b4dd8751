/*
 * sqlfunctions.h
 *    What the texts of the grammar expect of SQLite, and what the grammar has
 *    to know of the tables.
 *
 * The grammar takes only functions of sqlfunctionlist.h, so none that SQLite
 * has besides can be reached by a client.  The SQL executor implements those
 * that SQLite lacks.  Values inside SQLite:
 *
 *  bool            0 and 1
 *  int, oid        integers; also regclass and its kind
 *  float8          floating-point numbers
 *  date, times     texts of timetext.h, whose order is that of time
 *  numeric         a text: the byte 0xff, which no other text has, and "1.50"
 *  interval        the same with its length in microseconds, and then its parts
 *  bytea           text in the form '\x6162'
 *  arrays          text in PostgreSQL's form: '{a,"b c"}'
 *  others          text
 *
 * The collation KEYTEXT_COLLATION compares the texts with 0xff by their
 * numbers. Parameters are bound as texts; the grammar writes what makes values
 * of them.
 *
 * LIKE is written without ESCAPE and means PostgreSQL's LIKE: case counts, and
 * \ escapes.  REGEXP is PostgreSQL's ~.  The elements of an array are read with
 * json_each().  Tables lose the schemas pg_catalog and public;
 * information_schema.tables becomes information_schema_tables.
 */
#ifndef CONSOLE_SQLFUNCTIONS_H
#define CONSOLE_SQLFUNCTIONS_H

#include "console/console.h"
#include "utils/mmgr.h"

typedef struct SqlColumn
{
	const char *name;
	PgType type;
	bool is_hidden; /* * leaves it out */
	bool is_sorted; /* the table gives its rows in this order; never NULL */
} SqlColumn;

/*
 * Set by the SQL executor.  Returns the columns of a table in mcx, with a last
 * one whose name is NULL, or NULL if there is no such table.  schema is NULL if
 * the query names none.  Without the hook, no table exists.
 */
extern const SqlColumn *(*sql_table_hook)(const char *schema, const char *name,
										  MemContext *mcx);

#endif /* CONSOLE_SQLFUNCTIONS_H */
