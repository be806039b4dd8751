/*
 * sqltypes.h
 *    PostgreSQL's types, as far as a translation needs them.
 */
#ifndef CONSOLE_SQLTYPES_H
#define CONSOLE_SQLTYPES_H

#include "console/console.h"

/* Types that the grammar treats alike. */
typedef enum SqlKind
{
	SQL_KIND_TEXT, /* also bytea, json and arrays, which are texts in SQLite */
	SQL_KIND_BOOL,
	SQL_KIND_INTEGER,
	SQL_KIND_REAL,
	SQL_KIND_TIME,
	SQL_KIND_INTERVAL,
	SQL_KIND_OBJECT /* regclass and the like: an oid that is shown as a name */
} SqlKind;

/*
 * In lower case, without a schema: "int4", "integer".  PG_UNKNOWN: there is no
 * such type.
 */
extern PgType sqltype_by_name(const char *name);
/* PostgreSQL's name for a column that is only a cast: "int4" */
extern const char *sqltype_name(PgType type);
extern SqlKind sqltype_kind(PgType type);

/*
 * The type of a result of arithmetic.  PG_UNKNOWN is given for an operand whose
 * type is not known.
 */
extern PgType sqltype_wider(PgType a, PgType b);

/* Functions that turn a text into an oid and back, for SQL_KIND_OBJECT. */
extern const char *sqltype_in_function(PgType type);
extern const char *sqltype_out_function(PgType type);

#endif /* CONSOLE_SQLTYPES_H */
