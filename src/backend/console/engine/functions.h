/*
 * functions.h
 *    PostgreSQL's functions in SQLite: what their files share.
 *
 * sqlfunctionlist.h has all of them.  The function NAME is fn_NAME(), whatever
 * its number of arguments.  It must leave its result or an error in the
 * context; without either, the result is NULL.  The grammar has converted each
 * argument to the type in the list.
 *
 *  functions_catalogue.c   what the catalogue knows of tables, types and users
 *  functions_array.c       arrays and sets
 *  functions_number.c      arithmetic, casts and aggregates
 *  functions_text.c        texts, LIKE and ~
 *  functions_time.c        times and intervals
 */
#ifndef CONSOLE_ENGINE_FUNCTIONS_H
#define CONSOLE_ENGINE_FUNCTIONS_H

#include <sqlite3.h>

#include "lib/buf.h"
#include "rowsource.h"

/*
 * one for each function; several numbers of arguments declare it several times
 */
#define SQL_FUNCTION(name, arguments, type) \
	extern void fn_##name(sqlite3_context *context, int n, \
						  sqlite3_value **args);
#define SQL_INTERNAL(name, nargs) SQL_FUNCTION(name, "", PG_UNKNOWN)
#include "console/sqlfunctionlist.h"

extern void fn_like(sqlite3_context *context, int n, sqlite3_value **args);
extern void fn_regexp(sqlite3_context *context, int n, sqlite3_value **args);

/* the aggregates */
extern void fn_array_agg_step(sqlite3_context *context, int n,
							  sqlite3_value **args);
extern void fn_array_agg_final(sqlite3_context *context);
extern void fn_sum_step(sqlite3_context *context, int n, sqlite3_value **args);
extern void fn_sum_final(sqlite3_context *context);
extern void fn_avg_final(sqlite3_context *context);
extern void fn_single_step(sqlite3_context *context, int n,
						   sqlite3_value **args);
extern void fn_single_final(sqlite3_context *context);

/* The view of the query that calls the function. */
extern const RowView *fn_view(sqlite3_context *context);

/*
 * The text of an argument, good until the function returns; data is NULL if the
 * argument is.
 */
extern Bytes fn_text(sqlite3_value *value);
extern bool fn_is_null(sqlite3_value *value);

/* The result is the text in out, which is on the heap and is freed. */
extern void fn_give(sqlite3_context *context, Buf *out);
/* The result is a copy. */
extern void fn_give_text(sqlite3_context *context, Bytes text);
/*
 * Append to the result in out.  False if it becomes longer than a value may be:
 * then the error is set, and out is freed.
 */
extern bool fn_append(sqlite3_context *context, Buf *out, Bytes text);

/* End the query with an error. */
extern void fn_raise(sqlite3_context *context, const ConsoleError *error);
extern void fn_fail(sqlite3_context *context, const char *sqlstate,
					const char *format, ...)
	__attribute__((format(printf, 3, 4)));

#endif /* CONSOLE_ENGINE_FUNCTIONS_H */
