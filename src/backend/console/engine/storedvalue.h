/*
 * storedvalue.h
 *    SqlValue in the forms that it has inside SQLite (console/sqlfunctions.h).
 */
#ifndef CONSOLE_ENGINE_STOREDVALUE_H
#define CONSOLE_ENGINE_STOREDVALUE_H

#include <sqlite3.h>

#include "console/sqlvalue.h"

/*
 * Read a value that has one of the types of sqlvalue.h.  Its form tells the
 * type as far as arithmetic needs it: a boolean or integer becomes an int8, and
 * a date or time a timestamptz.  Returns false for NULL.
 */
extern bool storedvalue_get(sqlite3_value *stored, SqlValue *value);

/* The same for a value that SQLite has as text. */
extern void storedvalue_read(Bytes text, SqlValue *value);

/* Make the value the result of a function. */
extern void storedvalue_give(sqlite3_context *context, const SqlValue *value);

/* The collation KEYTEXT_COLLATION, for sqlite3_create_collation(). */
extern int storedvalue_compare(void *unused, int a_bytes, const void *a,
							   int b_bytes, const void *b);

#endif /* CONSOLE_ENGINE_STOREDVALUE_H */
