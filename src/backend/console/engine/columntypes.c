/*
 * columntypes.c
 *    What the grammar has to know of a column, by its name alone.
 *
 * The grammar does not resolve names as SQLite does.  But nearly all columns of
 * the same name have the same type.  Where they differ, those of our own tables
 * count more than those of PostgreSQL's catalogue; a query can say the type
 * with a cast.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"

/* this layer and below */
#include "columntypes.h"
#include "console/sqlfunctions.h"
#include "console/sqltypes.h"
#include "tables.h"

typedef struct NamedColumn
{
	const char *name;
	SqlColumn column;
	bool is_own; /* not of PostgreSQL's catalogue */
} NamedColumn;

/* sorted by name; made once, and kept */
static NamedColumn *columns;
static uint32_t ncolumns;

static void collect(void);
static void merge(void);
static int compare_columns(const void *a, const void *b);
static int compare_names(const void *a, const void *b);
static SqlColumn find(const char *name);

void
columntypes_prepare(void)
{
	if (sql_column_hook != NULL)
		return;
	collect();
	qsort(columns, ncolumns, sizeof(*columns), compare_columns);
	merge();
	sql_column_hook = find;
}

/* List the columns of all tables in `columns`. */
static void
collect(void)
{
	const RowSource *source;
	uint32_t cap = 0;

	for (uint32_t i = 0; (source = tables_get(i)) != NULL; i++)
		for (uint32_t k = 0; k < source->ncolumns; k++)
		{
			bool is_key =
				k + 1 == source->key_column || k + 1 == source->number_column;

			array_reserve(NULL, columns, cap, ncolumns + 1);
			columns[ncolumns++] =
				(NamedColumn) {source->columns[k].name,
							   {source->columns[k].type, !is_key},
							   strcmp(source->schema, "public") == 0};
		}
}

/* One of each name is left. */
static void
merge(void)
{
	uint32_t n = 0;

	for (uint32_t i = 0; i < ncolumns; i++)
	{
		const NamedColumn *next = &columns[i];
		NamedColumn *known = n == 0 ? NULL : &columns[n - 1];

		if (n == 0 || strcmp(known->name, next->name) != 0)
		{
			columns[n++] = *next;
			continue;
		}
		known->column.has_nulls &= next->column.has_nulls;
		if (known->is_own == next->is_own &&
			sqltype_kind(known->column.type) != sqltype_kind(next->column.type))
			known->column.type = PG_UNKNOWN;
	}
	ncolumns = n;
}

/* by name, our own tables first */
static int
compare_columns(const void *a, const void *b)
{
	const NamedColumn *x = a;
	const NamedColumn *y = b;
	int order = strcmp(x->name, y->name);

	return order != 0 ? order : y->is_own - x->is_own;
}

static int
compare_names(const void *a, const void *b)
{
	return strcmp(((const NamedColumn *) a)->name,
				  ((const NamedColumn *) b)->name);
}

static SqlColumn
find(const char *name)
{
	NamedColumn wanted = {.name = name};
	const NamedColumn *found =
		bsearch(&wanted, columns, ncolumns, sizeof(*columns), compare_names);

	return found == NULL ? (SqlColumn) {PG_UNKNOWN, false} : found->column;
}
