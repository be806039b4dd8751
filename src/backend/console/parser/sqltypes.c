/*
 * sqltypes.c
 *    Types and functions that a query may name.
 */
#include "server.h"

/* this layer and below */
#include "console/sqlfunctions.h"
#include "console/sqltypes.h"

typedef struct TypeName
{
	const char *name;
	PgType type;
} TypeName;

typedef struct ObjectType
{
	PgType type;
	const char *in; /* with its parenthesis */
	const char *out;
} ObjectType;

/*
 * The first name of a type is the one that its column gets.  Types without a
 * line of their own in PgType are shown as the nearest one.
 */
static const TypeName type_names[] = {
	{"bool", PG_BOOL},
	{"boolean", PG_BOOL},
	{"bytea", PG_BYTEA},
	{"char", PG_CHAR},
	{"name", PG_NAME},
	{"sql_identifier", PG_NAME},
	{"int8", PG_INT8},
	{"bigint", PG_INT8},
	{"int2", PG_INT2},
	{"smallint", PG_INT2},
	{"int4", PG_INT4},
	{"integer", PG_INT4},
	{"int", PG_INT4},
	{"cardinal_number", PG_INT4},
	{"text", PG_TEXT},
	{"unknown", PG_TEXT},
	{"pg_node_tree", PG_TEXT},
	{"uuid", PG_TEXT},
	{"inet", PG_TEXT},
	{"oid", PG_OID},
	{"xid", PG_OID},
	{"json", PG_JSON},
	{"jsonb", PG_JSON},
	{"float8", PG_FLOAT8},
	{"float4", PG_FLOAT8},
	{"real", PG_FLOAT8},
	{"double precision", PG_FLOAT8},
	{"text[]", PG_TEXT_ARRAY},
	{"int2vector", PG_TEXT_ARRAY},
	{"oidvector", PG_TEXT_ARRAY},
	{"varchar", PG_VARCHAR},
	{"character varying", PG_VARCHAR},
	{"bpchar", PG_VARCHAR},
	{"character", PG_VARCHAR},
	{"character_data", PG_VARCHAR},
	{"yes_or_no", PG_VARCHAR},
	{"timestamptz", PG_TIMESTAMPTZ},
	{"timestamp", PG_TIMESTAMPTZ},
	{"date", PG_TIMESTAMPTZ},
	{"time_stamp", PG_TIMESTAMPTZ},
	{"interval", PG_INTERVAL},
	{"numeric", PG_NUMERIC},
	{"decimal", PG_NUMERIC},
	{"regclass", PG_REGCLASS},
	{"regtype", PG_REGTYPE},
	{"regproc", PG_REGPROC},
	{"regprocedure", PG_REGPROC},
	{"regnamespace", PG_REGNAMESPACE},
	{"regrole", PG_REGROLE},
};

static const ObjectType object_types[] = {
	{PG_REGCLASS, "pg_regclass_in(", "pg_regclass_out("},
	{PG_REGTYPE, "pg_regtype_in(", "pg_regtype_out("},
	{PG_REGPROC, "pg_regproc_in(", "pg_regproc_out("},
	{PG_REGNAMESPACE, "pg_regnamespace_in(", "pg_regnamespace_out("},
	{PG_REGROLE, "pg_regrole_in(", "pg_regrole_out("},
};

static const SqlFunction functions[] = {
#define SQL_FUNCTION(name, nargs, type) {#name, #name, nargs, type},
#define SQL_BUILTIN(name, nargs, type, sqlite_name) \
	{#name, sqlite_name, nargs, type},
#include "console/sqlfunctionlist.h"
};

SqlColumn (*sql_column_hook)(const char *name);

static const ObjectType *object_type(PgType type);

/* Find a function by its name and number of arguments, or return NULL. */
const SqlFunction *
sql_function(const char *name, uint32_t nargs)
{
	for (size_t i = 0; i < lengthof(functions); i++)
	{
		const SqlFunction *f = &functions[i];

		if (strcmp(f->name, name) == 0 &&
			(f->nargs < 0 ? nargs > 0 : nargs == (uint32_t) f->nargs))
			return f;
	}
	return NULL;
}

bool
sql_has_function(const char *name)
{
	for (size_t i = 0; i < lengthof(functions); i++)
		if (strcmp(functions[i].name, name) == 0)
			return true;
	return false;
}

PgType
sqltype_by_name(const char *name)
{
	for (size_t i = 0; i < lengthof(type_names); i++)
		if (strcmp(type_names[i].name, name) == 0)
			return type_names[i].type;
	return PG_UNKNOWN;
}

const char *
sqltype_name(PgType type)
{
	for (size_t i = 0; i < lengthof(type_names); i++)
		if (type_names[i].type == type)
			return type_names[i].name;
	return "text";
}

/* The group of types that are converted and compared alike. */
SqlKind
sqltype_kind(PgType type)
{
	switch (type)
	{
		case PG_BOOL:
			return SQL_KIND_BOOL;
		case PG_INT2:
		case PG_INT4:
		case PG_INT8:
		case PG_OID:
			return SQL_KIND_INTEGER;
		case PG_FLOAT8:
		case PG_NUMERIC:
			return SQL_KIND_REAL;
		case PG_TIMESTAMPTZ:
			return SQL_KIND_TIME;
		case PG_INTERVAL:
			return SQL_KIND_INTERVAL;
		default:
			return object_type(type) == NULL ? SQL_KIND_TEXT : SQL_KIND_OBJECT;
	}
}

PgType
sqltype_wider(PgType a, PgType b)
{
	static const PgType order[] = {PG_INTERVAL, PG_FLOAT8, PG_NUMERIC, PG_INT8,
								   PG_OID,		PG_INT4,   PG_INT2};

	for (size_t i = 0; i < lengthof(order); i++)
		if (a == order[i] || b == order[i])
			return order[i];
	return PG_UNKNOWN;
}

const char *
sqltype_in_function(PgType type)
{
	return object_type(type)->in;
}

const char *
sqltype_out_function(PgType type)
{
	return object_type(type)->out;
}

static const ObjectType *
object_type(PgType type)
{
	for (size_t i = 0; i < lengthof(object_types); i++)
		if (object_types[i].type == type)
			return &object_types[i];
	return NULL;
}
