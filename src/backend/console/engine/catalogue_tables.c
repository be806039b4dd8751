/*
 * catalogue_tables.c
 *    What the catalogue says of tables: their names, columns, types and
 *    comments.
 *
 * Each row is made from the descriptions of the tables (tables_get()) when a
 * query reads that row.
 */
#include "server.h"

/* this layer and below */
#include "catalogue.h"
#include "tables.h"

static const char *const schemas[] = {"pg_catalog", "public",
									  "information_schema"};

static bool is_wanted(const RowScan *scan, uint32_t oid);
static const RowSource *next_column(CatalogueScan *s, const RowScan *scan);

/* ---- pg_catalog ---- */

/* The next row of pg_namespace. */
RowStep
catalogue_namespace(RowScan *scan, void *row)
{
	struct pg_namespace_row *r = row;
	CatalogueScan *s = scan->state;

	if (s->i == lengthof(schemas))
		return ROW_END;
	r->oid = row_number(catalogue_schema_oid(schemas[s->i]));
	r->nspname = row_literal(schemas[s->i]);
	r->nspowner = row_number(OID_OWNER);
	s->i++;
	return ROW_FOUND;
}

/* The next row of pg_class. */
RowStep
catalogue_class(RowScan *scan, void *row)
{
	struct pg_class_row *r = row;
	CatalogueScan *s = scan->state;
	const RowSource *table = tables_get(s->i++);

	if (table == NULL)
		return ROW_END;
	if (!is_wanted(scan, table->oid))
		return ROW_HIDDEN;
	catalogue_clear_row(scan, row);
	r->oid = row_number(table->oid);
	r->relname = row_literal(table->name);
	r->relnamespace = row_number(catalogue_schema_oid(table->schema));
	r->relowner = row_number(OID_OWNER);
	r->reltuples = row_number(-1);
	r->relpersistence = row_literal("p");
	r->relkind = row_literal("r");
	r->relnatts = row_number(table->ncolumns);
	r->relispopulated = row_number(1);
	r->relreplident = row_literal("d");
	return ROW_FOUND;
}

/* The next row of pg_attribute: one column of a table. */
RowStep
catalogue_attribute(RowScan *scan, void *row)
{
	struct pg_attribute_row *r = row;
	CatalogueScan *s = scan->state;
	const RowSource *table = next_column(s, scan);
	const RowColumn *column;
	const CatalogueType *type;

	if (table == NULL)
		return ROW_END;
	column = &table->columns[s->j - 1];
	type = catalogue_find_type(column->type);
	catalogue_clear_row(scan, row);
	r->attrelid = row_number(table->oid);
	r->attname = row_literal(column->name);
	r->atttypid = row_number(column->type);
	r->attstattarget = row_number(-1);
	r->attlen = row_number(type->len);
	r->attnum = row_number(s->j);
	r->attcacheoff = row_number(-1);
	r->atttypmod = row_number(-1);
	r->attbyval = row_number(type->len > 0 && type->len <= 8);
	r->attalign = row_literal("i");
	r->attstorage = row_literal(type->len > 0 ? "p" : "x");
	r->attnotnull = row_number(!column->has_nulls);
	r->attislocal = row_number(1);
	scan->rowid = (int64_t) table->oid << 16 | s->j;
	return ROW_FOUND;
}

/* The next row of pg_type. */
RowStep
catalogue_type_rows(RowScan *scan, void *row)
{
	struct pg_type_row *r = row;
	CatalogueScan *s = scan->state;
	const CatalogueType *type = catalogue_type(s->i++);

	if (type == NULL)
		return ROW_END;
	if (!is_wanted(scan, type->oid))
		return ROW_HIDDEN;
	catalogue_clear_row(scan, row);
	r->oid = row_number(type->oid);
	r->typname = row_literal(type->name);
	r->typnamespace = row_number(OID_PG_CATALOG);
	r->typowner = row_number(OID_OWNER);
	r->typlen = row_number(type->len);
	r->typbyval = row_number(type->len > 0 && type->len <= 8);
	r->typtype = row_literal("b");
	r->typcategory = row_text(bytes_make(&type->category, 1));
	r->typisdefined = row_number(1);
	r->typdelim = row_literal(",");
	r->typelem = row_number(type->element);
	r->typarray = row_number(type->array);
	r->typinput = row_number(type->input);
	r->typalign = row_literal("i");
	r->typstorage = row_literal(type->len > 0 ? "p" : "x");
	r->typtypmod = row_number(-1);
	return ROW_FOUND;
}

/* Comments of tables (column 0) and of their columns. */
RowStep
catalogue_description(RowScan *scan, void *row)
{
	struct pg_description_row *r = row;
	CatalogueScan *s = scan->state;
	const RowSource *table;

	while ((table = tables_get(s->i)) != NULL)
	{
		uint32_t column = s->j++;

		if (table->comment == NULL || column > table->ncolumns ||
			!is_wanted(scan, table->oid))
		{
			s->i++;
			s->j = 0;
			continue;
		}
		r->objoid = row_number(table->oid);
		r->classoid = row_number(OID_PG_CLASS);
		r->objsubid = row_number(column);
		r->description = row_literal(
			column == 0 ? table->comment : table->columns[column - 1].comment);
		scan->rowid = (int64_t) table->oid << 16 | column;
		return ROW_FOUND;
	}
	return ROW_END;
}

/* The next row of pg_tables. */
RowStep
catalogue_tables(RowScan *scan, void *row)
{
	struct pg_tables_row *r = row;
	CatalogueScan *s = scan->state;
	const RowSource *table = tables_get(s->i++);

	if (table == NULL)
		return ROW_END;
	catalogue_clear_row(scan, row);
	r->schemaname = row_literal(table->schema);
	r->tablename = row_literal(table->name);
	r->tableowner = row_literal(CATALOGUE_OWNER);
	return ROW_FOUND;
}

/* ---- information_schema ---- */

/* The next row of information_schema.schemata. */
RowStep
catalogue_info_schemata(RowScan *scan, void *row)
{
	struct schemata_row *r = row;
	CatalogueScan *s = scan->state;

	if (s->i == lengthof(schemas))
		return ROW_END;
	r->catalog_name = row_literal(CATALOGUE_DATABASE);
	r->schema_name = row_literal(schemas[s->i++]);
	r->schema_owner = row_literal(CATALOGUE_OWNER);
	return ROW_FOUND;
}

/* The next row of information_schema.tables. */
RowStep
catalogue_info_tables(RowScan *scan, void *row)
{
	struct tables_row *r = row;
	CatalogueScan *s = scan->state;
	const RowSource *table = tables_get(s->i++);

	if (table == NULL)
		return ROW_END;
	r->table_catalog = row_literal(CATALOGUE_DATABASE);
	r->table_schema = row_literal(table->schema);
	r->table_name = row_literal(table->name);
	r->table_type = row_literal("BASE TABLE");
	r->is_insertable_into = row_literal("NO");
	r->is_typed = row_literal("NO");
	return ROW_FOUND;
}

/* The next row of information_schema.columns. */
RowStep
catalogue_info_columns(RowScan *scan, void *row)
{
	struct columns_row *r = row;
	CatalogueScan *s = scan->state;
	const RowSource *table = next_column(s, scan);
	const RowColumn *column;
	const CatalogueType *type;

	if (table == NULL)
		return ROW_END;
	column = &table->columns[s->j - 1];
	type = catalogue_find_type(column->type);
	r->table_catalog = row_literal(CATALOGUE_DATABASE);
	r->table_schema = row_literal(table->schema);
	r->table_name = row_literal(table->name);
	r->column_name = row_literal(column->name);
	r->ordinal_position = row_number(s->j);
	r->is_nullable = row_literal(column->has_nulls ? "YES" : "NO");
	r->data_type = row_literal(
		type->element != 0 && type->category == 'A' ? "ARRAY" : type->title);
	r->udt_catalog = row_literal(CATALOGUE_DATABASE);
	r->udt_schema = row_literal("pg_catalog");
	r->udt_name = row_literal(type->name);
	r->dtd_identifier = row_literal("1");
	r->is_self_referencing = row_literal("NO");
	r->is_identity = row_literal("NO");
	r->is_generated = row_literal("NEVER");
	r->is_updatable = row_literal("NO");
	return ROW_FOUND;
}

/* ---- both ---- */

/* Does a query that has asked for an oid want this one? */
static bool
is_wanted(const RowScan *scan, uint32_t oid)
{
	return oid >= scan->low && oid <= scan->high;
}

/*
 * Go to the next column of all tables.  Returns its table, or NULL at the end;
 * s->j is the number of the column, from 1.
 */
static const RowSource *
next_column(CatalogueScan *s, const RowScan *scan)
{
	const RowSource *table;

	while ((table = tables_get(s->i)) != NULL)
	{
		if (s->j < table->ncolumns && is_wanted(scan, table->oid))
		{
			s->j++;
			return table;
		}
		s->i++;
		s->j = 0;
	}
	return NULL;
}
