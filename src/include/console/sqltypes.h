/*
 * sqltypes.h
 *    The types that a query can use, and which of them convert to which.
 */
#ifndef CONSOLE_SQLTYPES_H
#define CONSOLE_SQLTYPES_H

#include "console/console.h"

/* Types that are treated alike. */
typedef enum SqlKind
{
	SQL_KIND_UNKNOWN, /* a string constant, a parameter or NULL, not yet used */
	SQL_KIND_TEXT,
	SQL_KIND_BYTEA,
	SQL_KIND_BOOL,
	SQL_KIND_INTEGER,
	SQL_KIND_REAL, /* numeric and float8 */
	SQL_KIND_TIME, /* also date */
	SQL_KIND_INTERVAL,
	SQL_KIND_OBJECT, /* oid, and those like regclass that are shown as a name */
	SQL_KIND_ARRAY
} SqlKind;

/*
 * name: in lower case, without a schema: "int4", "integer".  Returns PG_UNKNOWN
 * if there is no such type.  *is_pretended: the name is that of a type of the
 * catalogue, and the result is only the nearest one.
 */
extern PgType sqltype_by_name(const char *name, bool *is_pretended);

/* PostgreSQL's name for a column that is only a cast: "int4" */
extern const char *sqltype_name(PgType type);
/* PostgreSQL's name in messages: "integer" */
extern const char *sqltype_title(PgType type);

/* SQL_KIND_UNKNOWN for any number that is no type of the console */
extern SqlKind sqltype_kind(PgType type);

/* These two return PG_UNKNOWN if there is none. */
extern PgType sqltype_array(PgType element);
extern PgType sqltype_element(PgType array);

/* Does PostgreSQL convert such a value without being asked to? */
extern bool sqltype_is_implicit(PgType from, PgType to);
/* Is there a cast at all? */
extern bool sqltype_is_castable(PgType from, PgType to);

/* The type that both convert to implicitly, or PG_UNKNOWN. */
extern PgType sqltype_common(PgType a, PgType b);

/* The type that a client is told for a column of this type. */
extern PgType sqltype_shown(PgType type);

#endif /* CONSOLE_SQLTYPES_H */
