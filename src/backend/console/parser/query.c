/*
 * query.c
 *    SELECT and its kind: put together in SQLite's dialect.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"

/* this layer and below */
#include "query.h"
#include "console/sqlfunctions.h"
#include "console/sqltypes.h"

/* PostgreSQL's limit; SQLite's is 2000 */
#define MAX_COLUMNS 1664

/* a column of a result */
typedef struct Output
{
	const char *name;
	Expr *expr;
	Piece
		*before; /* both empty until query_finish(): around the column's text */
	Piece *after;
} Output;

/*
 * A SELECT, or several that UNION and the like combine.  Then the outputs are
 * those of the first, and the others follow in a list.
 */
struct Query
{
	Text text;
	Output *outputs;
	uint32_t noutputs;
	bool has_star;
	bool is_simple;		 /* may stand beside UNION as it is */
	bool ends_in_values; /* SQLite accepts no ORDER BY or LIMIT behind it */
	Scope *outer;		 /* the scope around it */
	Query *next;		 /* the next SELECT of a combination */
	Query *last;
};

/* WITH name AS (query) */
typedef struct NamedQuery
{
	struct NamedQuery *next;
	const char *name;
	const Query *query;
	const NameList *columns;
} NamedQuery;

static Query *make(Parser *p, Scope *outer, uint32_t max_outputs);
static ExprList *without_stars(Parser *p, const ExprList *columns);
static Text column_text(Parser *p, Query *query, Expr *e, Text *from);
static Text set_as_table(Parser *p, Expr *e, Text *from);
static Piece *empty_piece(Parser *p, Text *text);
static PgType output_type(const Query *query, uint32_t i, bool *is_guess);
static const Expr *sorted_expr(const Query *query, const Expr *by);
static bool may_be_null(const Expr *e);
static Text wrapped(Parser *p, const Query *query, bool always);
static void add_outputs(Parser *p, const char *table, const Query *query,
						const NameList *names);
static void show_objects(const Query *query);

/* Append a name to the list, which is created if it is NULL. */
NameList *
query_name_list(Parser *p, NameList *list, const char *name)
{
	uint32_t cap;

	if (list == NULL)
		list = parser_alloc(p, sizeof(*list));
	cap = list->cap;
	array_reserve(p->mcx, list->items, list->cap, list->n + 1);
	parser_spend(p, (list->cap - cap) * sizeof(*list->items));
	list->items[list->n++] = name;
	return list;
}

/* ---- one SELECT ---- */

static Query *
make(Parser *p, Scope *outer, uint32_t max_outputs)
{
	Query *query = parser_alloc(p, sizeof(*query));

	query->outputs = parser_alloc(p, max_outputs * sizeof(*query->outputs));
	query->is_simple = true;
	query->outer = outer;
	query->last = query;
	return query;
}

/* Assemble a SELECT up to its HAVING clause; query_tail() adds the rest. */
Query *
query_select(Parser *p, const SelectParts *parts)
{
	ExprList *list = without_stars(p, parts->columns);
	Query *query = make(p, scope_outer(p->scope), list->n);
	Text columns = {NULL, NULL};
	Text from = parts->from;
	Text text;

	Assert(p->scope != NULL);
	if (list->n > MAX_COLUMNS)
		parser_fail(p, list->first->at, "54011",
					"a query can have at most %d columns", MAX_COLUMNS);
	for (Expr *e = list->first; e != NULL; e = e->next)
		columns = text_list(p, columns, ", ", column_text(p, query, e, &from));
	text = text_fill(p, parts->is_distinct ? "SELECT DISTINCT @" : "SELECT @",
					 columns);
	if (!text_is_empty(from))
		text = text_fill(p, "@ FROM @", text, from);
	if (parts->where != NULL)
		text = text_fill(p, "@ WHERE @", text,
						 expr_condition(p, parts->where, BIND_NONE));
	if (parts->group != NULL)
		text =
			text_fill(p, "@ GROUP BY @", text, expr_list_text(p, parts->group));
	if (parts->having != NULL)
		text = text_fill(p, "@ HAVING @", text,
						 expr_condition(p, parts->having, BIND_NONE));
	query->text = text;
	return query;
}

/*
 * SQLite could tell the names behind *, but not the types of columns that are
 * expressions of a sub-select.  So they are listed if the text shows them.
 */
static ExprList *
without_stars(Parser *p, const ExprList *columns)
{
	ExprList *list = NULL;
	Expr *next;

	for (Expr *e = columns->first; e != NULL; e = next)
	{
		const Source *source = e->is_star ? scope_columns(p, e->name) : NULL;
		ExprList named = {NULL, NULL, 0};

		next = e->next;
		e->next = NULL;
		if (source == NULL)
			named = (ExprList) {e, e, 1};
		/* the last column comes first */
		for (; source != NULL; source = source->next)
			(void) expr_list_prepend(
				expr_column(p, e->at, source->table, source->column), &named);
		list = expr_list_join(p, list, &named);
	}
	return list;
}

/* A column with its name.  from: a set becomes a table there. */
static Text
column_text(Parser *p, Query *query, Expr *e, Text *from)
{
	Output *output = &query->outputs[query->noutputs++];
	Text before;
	Text after;

	output->name = e->name == NULL ? "?column?" : e->name;
	output->expr = e;
	if (e->is_star)
	{
		query->has_star = true;
		return e->text;
	}
	output->before = empty_piece(p, &before);
	output->after = empty_piece(p, &after);
	return text_fill(p, "@@@ AS @", before,
					 e->is_set ? set_as_table(p, e, from) :
								 expr_text(p, e, BIND_NONE),
					 after, text_name(p, output->name));
}

/*
 * SELECT unnest(a) FROM t is SELECT rows1.value FROM t, json_each(a) AS rows1.
 */
static Text
set_as_table(Parser *p, Expr *e, Text *from)
{
	char *name = parser_alloc(p, 16);

	snprintf(name, 16, "rows%u", ++p->nsets);
	*from = text_list(p, *from, ", ",
					  text_fill(p, "json_each(pg_json(@)) AS @", e->text,
								text_literal(p, name)));
	return text_fill(p, "@.value", text_literal(p, name));
}

static Piece *
empty_piece(Parser *p, Text *text)
{
	*text = text_literal(p, "");
	return text->first;
}

/* Translate VALUES.  The columns are named column1, column2 and so on. */
Query *
query_values(Parser *p, ExprList *rows)
{
	const ExprList *first = rows->first->row;
	Query *query = make(p, p->scope, first->n);
	Text text = {NULL, NULL};

	Assert(rows->n > 0);
	for (Expr *row = rows->first; row != NULL; row = row->next)
	{
		if (row->row->n != first->n)
			parser_fail(p, row->at, "42601",
						"VALUES lists must all be the same length");
		text = text_list(p, text, ", ", row->text);
	}
	for (Expr *e = first->first; e != NULL; e = e->next)
	{
		char *name = parser_alloc(p, 20);
		Output *output = &query->outputs[query->noutputs++];

		snprintf(name, 20, "column%u", query->noutputs);
		output->name = name;
		output->expr = e;
	}
	query->text = text_fill(p, "VALUES @", text);
	query->ends_in_values = true;
	return query;
}

Query *
query_table(Parser *p, uint32_t at, const char *schema, const char *name)
{
	Alias alias = {NULL, NULL};
	Query *query = make(p, p->scope, 1);

	query->has_star = true;
	query->text = text_fill(p, "SELECT * FROM @",
							query_from_table(p, at, schema, name, &alias));
	return query;
}

/* ---- combinations, ORDER BY and LIMIT ---- */

/* Join b to a with UNION, INTERSECT or EXCEPT.  Returns a. */
Query *
query_combine(Parser *p, Query *a, const char *what, Query *b)
{
	bool is_several = b->last != b;

	Assert(a != b);
	a->text = text_fill(p, "@ @ @", wrapped(p, a, false), text_literal(p, what),
						wrapped(p, b, is_several));
	a->is_simple = true;
	a->ends_in_values = b->ends_in_values;
	a->last->next = b;
	a->last = b->last;
	return a;
}

/* SQLite wants a part with its own ORDER BY or LIMIT in a sub-select. */
static Text
wrapped(Parser *p, const Query *query, bool always)
{
	return query->is_simple && !always ?
			   query->text :
			   text_fill(p, "SELECT * FROM (@)", query->text);
}

/* Add ORDER BY, LIMIT and OFFSET.  SQLite accepts OFFSET only after a LIMIT. */
void
query_tail(Parser *p, Query *query, const QueryTail *tail)
{
	Expr *limit =
		tail->limit != NULL && tail->limit->is_null ? NULL : tail->limit;
	Text text = wrapped(p, query, query->ends_in_values);

	if (tail->sorts != NULL)
		text = text_fill(p, "@ ORDER BY @", text,
						 query_sort_text(p, query, tail->sorts));
	if (limit != NULL)
	{
		expr_match(p, limit, PG_INT8, true);
		text = text_fill(p, "@ LIMIT @", text, expr_text(p, limit, BIND_NONE));
	}
	if (tail->offset != NULL)
	{
		expr_match(p, tail->offset, PG_INT8, true);
		text =
			text_fill(p, limit == NULL ? "@ LIMIT -1 OFFSET @" : "@ OFFSET @",
					  text, expr_text(p, tail->offset, BIND_NONE));
	}
	query->text = text;
	query->is_simple = false;
}

/*
 * PostgreSQL puts NULL behind all other values, and SQLite before them.  But a
 * virtual table that is sorted already gets neither ORDER BY nor LIMIT if NULLS
 * is written: then a million keys are read for the first five.  So it is
 * written only where it makes a difference.
 */
Text
query_sort_text(Parser *p, const Query *query, Sort *sorts)
{
	/* each further part of a combination may bring NULLs */
	const bool is_combined = query != NULL && query->next != NULL;
	Text text = {NULL, NULL};

	for (Sort *sort = sorts; sort != NULL; sort = sort->next)
	{
		bool nulls_first = sort->is_descending;
		const char *format = sort->is_descending ? "@ DESC" : "@";

		if (sort->nulls != NULL)
		{
			nulls_first = strcmp(sort->nulls, "first") == 0;
			if (!nulls_first && strcmp(sort->nulls, "last") != 0)
				parser_fail(p, sort->nulls_at, "42601",
							"NULLS must be followed by FIRST or LAST");
		}
		if (nulls_first == sort->is_descending &&
			(is_combined || may_be_null(sorted_expr(query, sort->by))))
			format = nulls_first ? "@ DESC NULLS FIRST" : "@ NULLS LAST";
		text = text_list(
			p, text, ", ",
			text_fill_array(p, format,
							(const Text[]) {expr_text(p, sort->by, BIND_NONE)},
							1));
	}
	return text;
}

/* ORDER BY 1 and ORDER BY alias mean a column of the result. */
static const Expr *
sorted_expr(const Query *query, const Expr *by)
{
	if (query == NULL || query->has_star)
		return by;
	if (by->ordinal > 0 && by->ordinal <= query->noutputs)
		return query->outputs[by->ordinal - 1].expr;
	if (by->column != NULL && by->column->table == NULL)
		for (uint32_t i = 0; i < query->noutputs; i++)
			if (strcmp(query->outputs[i].name, by->name) == 0)
				return query->outputs[i].expr;
	return by;
}

static bool
may_be_null(const Expr *e)
{
	return e->column == NULL || e->column->has_nulls;
}

/* ---- WITH ---- */

Text
query_name(Parser *p, const char *name, const NameList *columns, Query *query)
{
	NamedQuery *named = parser_alloc(p, sizeof(*named));

	named->name = name;
	named->query = query;
	named->columns = columns;
	named->next = p->with;
	p->with = named;
	return text_fill(p, "@@ AS (@)", text_name(p, name),
					 query_name_list_text(p, columns), query->text);
}

void
query_with(Parser *p, Query *query, Text with)
{
	query->text = text_fill(p, "WITH @ @", with, query->text);
	query->is_simple = false;
}

Query *
query_end(Parser *p, Query *query)
{
	while (p->scope != query->outer)
		scope_close(p);
	return query;
}

/* ---- a query inside of others ---- */

Expr *
query_as_value(Parser *p, uint32_t at, Query *query)
{
	Expr *e = expr_make(p, at, output_type(query, 0, NULL), BIND_WHOLE,
						text_fill(p, "(@)", query->text), NULL, NULL);

	if (!query->has_star)
		e->name = query->outputs[0].name;
	return e;
}

/* Translate ARRAY(SELECT ...). */
Expr *
query_as_array(Parser *p, uint32_t at, Query *query)
{
	Expr *e;

	if (query->has_star)
		parser_fail(p, at, "0A000", "ARRAY(SELECT *) is not supported");
	show_objects(query);
	e = expr_make(
		p, at, PG_TEXT_ARRAY, BIND_WHOLE,
		text_fill(p, "(SELECT coalesce(array_agg(@), '{}') FROM (@))",
				  text_name(p, query->has_star ? "" : query->outputs[0].name),
				  query->text),
		NULL, NULL);
	e->name = "array";
	return e;
}

Expr *
query_exists(Parser *p, uint32_t at, Query *query)
{
	Expr *e = expr_make(p, at, PG_BOOL, BIND_WHOLE,
						text_fill(p, "EXISTS (@)", query->text), NULL, NULL);

	e->name = "exists";
	return e;
}

Expr *
query_in(Parser *p, Expr *e, Query *query, bool is_negated)
{
	expr_match(p, e, output_type(query, 0, NULL), false);
	return expr_make(p, e->at, PG_BOOL, BIND_EQUAL,
					 text_fill(p, is_negated ? "@ NOT IN (@)" : "@ IN (@)",
							   expr_text(p, e, BIND_LESS), query->text),
					 e, NULL);
}

Expr *
query_any(Parser *p, Expr *e, uint32_t at, const char *name, Query *query,
		  bool is_all)
{
	if (strcmp(name, is_all ? "<>" : "=") != 0)
		parser_fail(p, at, "0A000", "only = ANY and <> ALL are supported");
	return query_in(p, e, query, is_all);
}

/* ---- in FROM ---- */

/*
 * Translate a name in FROM, of a table or of a WITH query, and add it to the
 * scope.
 */
Text
query_from_table(Parser *p, uint32_t at, const char *schema, const char *name,
				 const Alias *alias)
{
	const char *shown = alias->name != NULL ? alias->name : name;
	const NamedQuery *with = schema == NULL ? p->with : NULL;

	if (alias->columns != NULL)
		parser_fail(p, at, "0A000",
					"column aliases for a table are not supported");
	if (schema != NULL)
		scope_add_unknown(p);
	if (schema != NULL && strcmp(schema, "information_schema") == 0)
		return text_fill(
			p, "@ AS @",
			text_name(p, text_join(p, text_fill(p, "information_schema_@",
												text_literal(p, name)))),
			text_name(p, shown));
	if (schema != NULL && strcmp(schema, "pg_catalog") != 0 &&
		strcmp(schema, "public") != 0)
		parser_fail(p, at, "3F000", "schema \"%s\" does not exist", schema);
	while (with != NULL && strcmp(with->name, name) != 0)
		with = with->next;
	if (with != NULL)
		add_outputs(p, shown, with->query, with->columns);
	else
		scope_add_unknown(p);
	return alias->name == NULL ?
			   text_name(p, name) :
			   text_fill(p, "@ AS @", text_name(p, name), text_name(p, shown));
}

Text
query_from_query(Parser *p, Query *query, const Alias *alias)
{
	Text text = text_fill(p, "(@)", query->text);

	/* SQLite names the columns of a sub-select only by WITH. */
	if (alias->columns != NULL)
		text = text_fill(p, "(WITH renamed@ AS @ SELECT * FROM renamed)",
						 query_name_list_text(p, alias->columns), text);
	add_outputs(p, alias->name, query, alias->columns);
	return alias->name == NULL ?
			   text :
			   text_fill(p, "@ AS @", text, text_name(p, alias->name));
}

/*
 * A set is a sub-select, whose column has the right name.  But a sub-select in
 * FROM does not see the tables beside it.  So if the arguments name columns,
 * the set is the table-valued function itself, and scope.h renames its column.
 */
Text
query_from_function(Parser *p, Expr *call, const Alias *alias)
{
	const char *name = alias->name != NULL ? alias->name : call->name;
	const char *column = alias->columns != NULL ? alias->columns->items[0] :
						 strcmp(call->name, "pg_get_keywords") == 0	  ? "word" :
						 strcmp(call->name, "pg_timezone_names") == 0 ? "name" :
																		name;
	Source source = {.table = name, .column = column, .type = call->type};

	if (strcmp(call->name, "pg_show_all_settings") == 0)
		return query_from_table(p, call->at, "pg_catalog", "pg_settings",
								&(Alias) {name, alias->columns});
	source.is_element = call->is_set && text_has_column(p, call->text);
	if (call->is_set)
		source.type =
			strcmp(call->name, "generate_series") == 0 ? PG_INT4 : PG_TEXT;
	scope_add(p, &source);
	if (source.is_element)
		return text_fill(p, "json_each(pg_json(@)) AS @", call->text,
						 text_name(p, name));
	return text_fill(
		p,
		call->is_set ? "(SELECT value AS @ FROM json_each(pg_json(@))) AS @" :
					   "(SELECT @ AS @) AS @",
		call->is_set ? text_name(p, column) : call->text,
		call->is_set ? call->text : text_name(p, column), text_name(p, name));
}

/* The columns of a sub-select, for scope.h. */
static void
add_outputs(Parser *p, const char *table, const Query *query,
			const NameList *names)
{
	if (query->has_star || table == NULL)
	{
		scope_add_unknown(p);
		return;
	}
	for (uint32_t i = 0; i < query->noutputs; i++)
	{
		Source source = {.table = table};

		source.column = names != NULL && i < names->n ? names->items[i] :
														query->outputs[i].name;
		source.type = output_type(query, i, &source.is_guess);
		scope_add(p, &source);
	}
}

Text
query_name_list_text(Parser *p, const NameList *names)
{
	Text text = {NULL, NULL};

	if (names == NULL)
		return text;
	for (uint32_t i = 0; i < names->n; i++)
		text = text_list(p, text, ", ", text_name(p, names->items[i]));
	return text_fill(p, "(@)", text);
}

/* ---- the result ---- */

/*
 * Store the text and the columns of the outermost query in the statement.  If a
 * * remains, the SQL executor finds the columns later.
 */
void
query_finish(Parser *p, Query *query)
{
	Statement *statement = p->statement;
	bool has_star = false;

	for (const Query *part = query; part != NULL; part = part->next)
		has_star |= part->has_star;
	show_objects(query);
	statement->sqlite = text_write(p, query->text);
	if (has_star)
		return;
	statement->ncolumns = query->noutputs;
	statement->columns =
		mcx_alloc0(p->mcx, query->noutputs * sizeof(*statement->columns));
	for (uint32_t i = 0; i < query->noutputs; i++)
	{
		bool is_guess;
		PgType type = output_type(query, i, &is_guess);
		SqlKind kind = sqltype_kind(type);

		/* SQLite knows the declared type of a column */
		statement->columns[i].name = mcx_strdup(p->mcx, query->outputs[i].name);
		statement->columns[i].type = kind == SQL_KIND_OBJECT   ? PG_TEXT :
									 kind == SQL_KIND_INTERVAL ? PG_FLOAT8 :
									 is_guess				   ? PG_UNKNOWN :
																 type;
	}
}

/* A regclass is a number inside of queries, and a name in results. */
static void
show_objects(const Query *query)
{
	for (; query != NULL; query = query->next)
		for (uint32_t i = 0; i < query->noutputs; i++)
		{
			const Output *output = &query->outputs[i];
			PgType type = expr_type(output->expr);

			if (output->before == NULL || sqltype_kind(type) != SQL_KIND_OBJECT)
				continue;
			output->before->text = sqltype_out_function(type);
			output->before->len = (uint32_t) strlen(output->before->text);
			output->after->text = ")";
			output->after->len = 1;
		}
}

/*
 * Of the first SELECT that has one.  A constant is a text in the end.
 * *is_guess: the type is that of other columns with the same name; may be NULL.
 */
static PgType
output_type(const Query *query, uint32_t i, bool *is_guess)
{
	PgType type = PG_UNKNOWN;
	bool is_constant = true;
	bool guess = false;

	for (; query != NULL && type == PG_UNKNOWN; query = query->next)
	{
		const Expr *e = i < query->noutputs && !query->has_star ?
							query->outputs[i].expr :
							NULL;

		if (e == NULL)
			return PG_UNKNOWN;
		type = expr_type(e);
		guess = e->column != NULL && e->column->is_guess;
		is_constant &= e->is_string || e->is_null;
	}
	if (is_guess != NULL)
		*is_guess = guess;
	return type == PG_UNKNOWN && is_constant ? PG_TEXT : type;
}
