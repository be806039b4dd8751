/*
 * catalogue.c
 *    PostgreSQL's catalogue: its tables as sources of rows, and the types that
 *    it knows.
 *
 * cataloguelist.h has the columns.  The rows come from catalogue_tables.c,
 * which describes all tables, and catalogue_server.c, which describes users,
 * roles and the server.
 */
#include "server.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "catalogue.h"

/* oid of the first user; see catalogue_user_oid() */
#define FIRST_PERSON 100000

#define CATALOGUE(schema, name, oid, rows) \
	static const RowColumn name##_columns[] = {
#define COLUMN(name, type) {#name, PG_##type, NULL, true},
#define CATALOGUE_END(name) \
	} \
	;
#include "cataloguelist.h"

static const RowSource sources[] = {
#define CATALOGUE(schema_, name_, oid_, rows) \
	{.schema = #schema_, \
	 .name = #name_, \
	 .oid = oid_, \
	 ROW_COLUMNS(name_##_columns), \
	 .number_column = 1, \
	 .state_bytes = sizeof(CatalogueScan), \
	 .next = rows},
#define COLUMN(name, type)
#define CATALOGUE_END(name)
#include "cataloguelist.h"
};

/*
 * those of results and of the catalogue, and their arrays; PostgreSQL's numbers
 */
static const CatalogueType types[] = {
	{16, "bool", "boolean", 1, 'B', 0, 1000, 1242, "boolin"},
	{17, "bytea", "bytea", -1, 'U', 0, 1001, 1244, "byteain"},
	{18, "char", "\"char\"", 1, 'Z', 0, 1002, 1245, "charin"},
	{19, "name", "name", 64, 'S', 18, 1003, 34, "namein"},
	{20, "int8", "bigint", 8, 'N', 0, 1016, 460, "int8in"},
	{21, "int2", "smallint", 2, 'N', 0, 1005, 38, "int2in"},
	{22, "int2vector", "int2vector", -1, 'A', 21, 1006, 40, "int2vectorin"},
	{23, "int4", "integer", 4, 'N', 0, 1007, 42, "int4in"},
	{24, "regproc", "regproc", 4, 'N', 0, 1008, 44, "regprocin"},
	{25, "text", "text", -1, 'S', 0, 1009, 46, "textin"},
	{26, "oid", "oid", 4, 'N', 0, 1028, 1798, "oidin"},
	{30, "oidvector", "oidvector", -1, 'A', 26, 1013, 54, "oidvectorin"},
	{114, "json", "json", -1, 'U', 0, 199, 321, "json_in"},
	{199, "_json", "json[]", -1, 'A', 114, 0, 750, "array_in"},
	{700, "float4", "real", 4, 'N', 0, 1021, 200, "float4in"},
	{701, "float8", "double precision", 8, 'N', 0, 1022, 214, "float8in"},
	{1000, "_bool", "boolean[]", -1, 'A', 16, 0, 750, "array_in"},
	{1001, "_bytea", "bytea[]", -1, 'A', 17, 0, 750, "array_in"},
	{1002, "_char", "\"char\"[]", -1, 'A', 18, 0, 750, "array_in"},
	{1003, "_name", "name[]", -1, 'A', 19, 0, 750, "array_in"},
	{1005, "_int2", "smallint[]", -1, 'A', 21, 0, 750, "array_in"},
	{1007, "_int4", "integer[]", -1, 'A', 23, 0, 750, "array_in"},
	{1008, "_regproc", "regproc[]", -1, 'A', 24, 0, 750, "array_in"},
	{1009, "_text", "text[]", -1, 'A', 25, 0, 750, "array_in"},
	{1015, "_varchar", "character varying[]", -1, 'A', 1043, 0, 750,
	 "array_in"},
	{1016, "_int8", "bigint[]", -1, 'A', 20, 0, 750, "array_in"},
	{1021, "_float4", "real[]", -1, 'A', 700, 0, 750, "array_in"},
	{1022, "_float8", "double precision[]", -1, 'A', 701, 0, 750, "array_in"},
	{1028, "_oid", "oid[]", -1, 'A', 26, 0, 750, "array_in"},
	{1042, "bpchar", "bpchar", -1, 'S', 0, 1014, 1044, "bpcharin"},
	{1043, "varchar", "character varying", -1, 'S', 0, 1015, 1046, "varcharin"},
	{1082, "date", "date", 4, 'D', 0, 1182, 1084, "date_in"},
	{1114, "timestamp", "timestamp without time zone", 8, 'D', 0, 1115, 1312,
	 "timestamp_in"},
	{1184, "timestamptz", "timestamp with time zone", 8, 'D', 0, 1185, 1150,
	 "timestamptz_in"},
	{1185, "_timestamptz", "timestamp with time zone[]", -1, 'A', 1184, 0, 750,
	 "array_in"},
	{1186, "interval", "interval", 16, 'T', 0, 1187, 1160, "interval_in"},
	{1187, "_interval", "interval[]", -1, 'A', 1186, 0, 750, "array_in"},
	{1231, "_numeric", "numeric[]", -1, 'A', 1700, 0, 750, "array_in"},
	{1700, "numeric", "numeric", -1, 'N', 0, 1231, 1701, "numeric_in"},
	{2205, "regclass", "regclass", 4, 'N', 0, 2210, 2218, "regclassin"},
	{2206, "regtype", "regtype", 4, 'N', 0, 2211, 2220, "regtypein"},
	{2210, "_regclass", "regclass[]", -1, 'A', 2205, 0, 750, "array_in"},
	{2211, "_regtype", "regtype[]", -1, 'A', 2206, 0, 750, "array_in"},
	{4089, "regnamespace", "regnamespace", 4, 'N', 0, 4090, 4084,
	 "regnamespacein"},
	{4090, "_regnamespace", "regnamespace[]", -1, 'A', 4089, 0, 750,
	 "array_in"},
	{4096, "regrole", "regrole", 4, 'N', 0, 4097, 4098, "regrolein"},
	{4097, "_regrole", "regrole[]", -1, 'A', 4096, 0, 750, "array_in"},
};

const RowSource *
catalogue_get(uint32_t i)
{
	return i < lengthof(sources) ? &sources[i] : NULL;
}

RowStep
catalogue_no_row(RowScan *scan, void *row)
{
	return ROW_END;
}

/* Set numbers to 0, booleans to false, and "char" columns to the empty text. */
void
catalogue_clear_row(const RowScan *scan, RowValue *row)
{
	for (uint32_t i = 0; i < scan->source->ncolumns; i++)
	{
		switch (scan->source->columns[i].type)
		{
			case PG_BOOL:
			case PG_INT2:
			case PG_INT4:
			case PG_INT8:
			case PG_OID:
			case PG_REGPROC:
			case PG_FLOAT8:
				row[i] = row_number(0);
				break;
			case PG_CHAR:
				row[i] = row_literal("");
				break;
			default:
				break;
		}
	}
}

uint32_t
catalogue_schema_oid(const char *schema)
{
	if (strcmp(schema, "public") == 0)
		return OID_PUBLIC;
	return strcmp(schema, "pg_catalog") == 0 ? OID_PG_CATALOG :
											   OID_INFORMATION_SCHEMA;
}

const CatalogueType *
catalogue_type(uint32_t i)
{
	return i < lengthof(types) ? &types[i] : NULL;
}

const CatalogueType *
catalogue_find_type(uint32_t oid)
{
	for (uint32_t i = 0; i < lengthof(types); i++)
	{
		if (types[i].oid == oid)
			return &types[i];
	}
	return NULL;
}

/*
 * The position in the list of names gives the oid: even numbers for users, odd
 * ones for roles.  Another name may have that oid in a later version, but no
 * two names have the same one at a time, which could happen with a hash.
 */
uint32_t
catalogue_user_oid(const StoreVersion *v, Bytes name)
{
	return FIRST_PERSON + 2 * (uint32_t) cowtree_live_below(&v->users, name);
}

/* A predefined role has an oid even if it was not added. */
uint32_t
catalogue_role_oid(const StoreVersion *v, Bytes name)
{
	for (uint32_t i = 0; auth_predefined_role(i).len > 0; i++)
	{
		if (bytes_equal(name, auth_predefined_role(i)))
			return OID_PREDEFINED_ROLE + i;
	}
	return FIRST_PERSON + 1 +
		   2 * (uint32_t) cowtree_live_below(&v->roles, name);
}

/*
 * The name for an oid, or an empty text.  Users have even oids and roles odd
 * ones, in the order of their names.
 */
Bytes
catalogue_person(const StoreVersion *v, int64_t oid, bool *is_user)
{
	const CowTree *tree = oid % 2 == 0 ? &v->users : &v->roles;
	const CowItem *item;
	CowCursor cursor;

	*is_user = oid >= FIRST_PERSON && oid % 2 == 0;
	if (oid < OID_PREDEFINED_ROLE)
		return BYTES_EMPTY;
	if (oid < FIRST_PERSON)
		return auth_predefined_role((uint32_t) (oid - OID_PREDEFINED_ROLE));
	item = cowtree_seek(tree, &cursor, BYTES_EMPTY);
	for (int64_t i = (oid - FIRST_PERSON) / 2; i > 0 && item != NULL; i--)
		item = cowtree_next(&cursor);
	return item == NULL ? BYTES_EMPTY : cowitem_key(item);
}
