/*
 * sqltypes.c
 *    The types that a query can use, and which of them convert to which.
 */
#include "server.h"

/* this layer and below */
#include "console/sqltypes.h"

typedef struct TypeInfo
{
	PgType type;
	SqlKind kind;
	const char *name;
	const char *title;
	uint32_t array; /* its oid; 0: there are no such arrays */
} TypeInfo;

typedef struct TypeAlias
{
	const char *name;
	PgType type;
	bool is_pretended;
} TypeAlias;

/* Numbers and times convert implicitly to those that follow them. */
static const TypeInfo types[] = {
	{PG_UNKNOWN, SQL_KIND_UNKNOWN, "unknown", "unknown", 0},
	{PG_TEXT, SQL_KIND_TEXT, "text", "text", PG_TEXT_ARRAY},
	{PG_VARCHAR, SQL_KIND_TEXT, "varchar", "character varying", PG_TEXT_ARRAY},
	{PG_NAME, SQL_KIND_TEXT, "name", "name", PG_TEXT_ARRAY},
	{PG_CHAR, SQL_KIND_TEXT, "char", "\"char\"", PG_TEXT_ARRAY},
	{PG_BYTEA, SQL_KIND_BYTEA, "bytea", "bytea", 1001},
	{PG_BOOL, SQL_KIND_BOOL, "bool", "boolean", 1000},
	{PG_INT2, SQL_KIND_INTEGER, "int2", "smallint", PG_INT2_ARRAY},
	{PG_INT4, SQL_KIND_INTEGER, "int4", "integer", 1007},
	{PG_INT8, SQL_KIND_INTEGER, "int8", "bigint", 1016},
	{PG_NUMERIC, SQL_KIND_REAL, "numeric", "numeric", 0},
	{PG_FLOAT8, SQL_KIND_REAL, "float8", "double precision", 0},
	{PG_DATE, SQL_KIND_TIME, "date", "date", 1182},
	{PG_TIMESTAMP, SQL_KIND_TIME, "timestamp", "timestamp without time zone",
	 1115},
	{PG_TIMESTAMPTZ, SQL_KIND_TIME, "timestamptz", "timestamp with time zone",
	 1185},
	{PG_INTERVAL, SQL_KIND_INTERVAL, "interval", "interval", 0},
	{PG_OID, SQL_KIND_OBJECT, "oid", "oid", PG_OID_ARRAY},
	{PG_REGCLASS, SQL_KIND_OBJECT, "regclass", "regclass", 2210},
	{PG_REGTYPE, SQL_KIND_OBJECT, "regtype", "regtype", 2211},
	{PG_REGPROC, SQL_KIND_OBJECT, "regproc", "regproc", 1008},
	{PG_REGNAMESPACE, SQL_KIND_OBJECT, "regnamespace", "regnamespace", 4090},
	{PG_REGROLE, SQL_KIND_OBJECT, "regrole", "regrole", 4097},
};

/* These come before the names in types[]. */
static const TypeAlias aliases[] = {
	{"int", PG_INT4, false},
	{"decimal", PG_NUMERIC, false},
	{"float", PG_FLOAT8, false},
	{"name", PG_NAME, true},
	{"char", PG_CHAR, true},
	{"xid", PG_OID, true},
	{"regprocedure", PG_REGPROC, true},
	{"pg_node_tree", PG_TEXT, true},
	{"int2vector", PG_INT2_ARRAY, true},
	{"oidvector", PG_OID_ARRAY, true},
	{"sql_identifier", PG_NAME, true},
	{"cardinal_number", PG_INT4, true},
	{"character_data", PG_VARCHAR, true},
	{"yes_or_no", PG_VARCHAR, true},
	{"time_stamp", PG_TIMESTAMPTZ, true},
};

static const TypeInfo *find(PgType type);
static bool is_number(SqlKind kind);

PgType
sqltype_by_name(const char *name, bool *is_pretended)
{
	*is_pretended = false;
	for (size_t i = 0; i < lengthof(aliases); i++)
		if (strcmp(aliases[i].name, name) == 0)
		{
			*is_pretended = aliases[i].is_pretended;
			return aliases[i].type;
		}
	for (size_t i = 0; i < lengthof(types); i++)
		if (strcmp(types[i].name, name) == 0 ||
			strcmp(types[i].title, name) == 0)
			return types[i].type;
	return PG_UNKNOWN;
}

const char *
sqltype_name(PgType type)
{
	return sqltype_kind(type) == SQL_KIND_ARRAY ? "text[]" : find(type)->name;
}

const char *
sqltype_title(PgType type)
{
	if (type == PG_TEXT_ARRAY)
		return "text[]";
	return sqltype_kind(type) == SQL_KIND_ARRAY ? "array" : find(type)->title;
}

SqlKind
sqltype_kind(PgType type)
{
	const SqlKind kind = find(type)->kind;

	return kind == SQL_KIND_UNKNOWN && sqltype_element(type) != PG_UNKNOWN ?
			   SQL_KIND_ARRAY :
			   kind;
}

PgType
sqltype_array(PgType element)
{
	return (PgType) find(element)->array;
}

PgType
sqltype_element(PgType array)
{
	for (size_t i = 0; i < lengthof(types); i++)
		if (types[i].array == (uint32_t) array)
			return types[i].type;
	return PG_UNKNOWN;
}

bool
sqltype_is_implicit(PgType from, PgType to)
{
	const SqlKind a = sqltype_kind(from);
	const SqlKind b = sqltype_kind(to);

	if (from == to || from == PG_UNKNOWN)
		return true;
	if (b == SQL_KIND_OBJECT)
		return a == b || a == SQL_KIND_INTEGER;
	if ((is_number(a) && is_number(b)) || (a == SQL_KIND_TIME && a == b))
		return find(from) < find(to);
	return a == SQL_KIND_TEXT && a == b;
}

bool
sqltype_is_castable(PgType from, PgType to)
{
	const SqlKind a = sqltype_kind(from);
	const SqlKind b = sqltype_kind(to);

	if (sqltype_is_implicit(from, to) || a == SQL_KIND_TEXT)
		return true;
	/* An interval is shown as seconds, which is not PostgreSQL's text. */
	if (b == SQL_KIND_TEXT)
		return a != SQL_KIND_INTERVAL;
	/* Arrays are converted by way of the texts of their elements. */
	if (a == SQL_KIND_ARRAY && b == SQL_KIND_ARRAY)
		return sqltype_element(from) != PG_BOOL &&
			   sqltype_element(to) != PG_BOOL &&
			   sqltype_is_castable(sqltype_element(from), sqltype_element(to));
	if (a == SQL_KIND_OBJECT)
		return to == PG_INT4 || to == PG_INT8;
	if (a == SQL_KIND_BOOL || b == SQL_KIND_BOOL)
		return from == PG_INT4 || to == PG_INT4;
	return a == b || (is_number(a) && is_number(b));
}

PgType
sqltype_common(PgType a, PgType b)
{
	const bool to_a = sqltype_is_implicit(b, a);
	const bool to_b = sqltype_is_implicit(a, b);

	if (to_a && to_b && a != b)
		return sqltype_kind(a) == SQL_KIND_TEXT ? PG_TEXT : PG_OID;
	return to_a ? a : to_b ? b : PG_UNKNOWN;
}

PgType
sqltype_shown(PgType type)
{
	switch (sqltype_kind(type))
	{
		case SQL_KIND_INTERVAL:
			return PG_FLOAT8;
		case SQL_KIND_OBJECT:
			return type == PG_OID ? PG_OID : PG_TEXT;
		case SQL_KIND_ARRAY:
			return PG_TEXT_ARRAY;
		default:
			return type;
	}
}

/* The line of PG_UNKNOWN stands for all types that have none. */
static const TypeInfo *
find(PgType type)
{
	for (size_t i = 0; i < lengthof(types); i++)
		if (types[i].type == type)
			return &types[i];
	return &types[0];
}

static bool
is_number(SqlKind kind)
{
	return kind == SQL_KIND_INTEGER || kind == SQL_KIND_REAL;
}
