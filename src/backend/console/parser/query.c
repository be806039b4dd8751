/*
 * query.c
 *    SELECT and its kind: put together in SQLite's dialect.
 *
 * A Query keeps its parts until query_text(), because UNION and IN may still
 * convert its columns.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"

/* this layer and below */
#include "console/arraytext.h"
#include "query.h"

/* PostgreSQL's limit; SQLite's is 2000 */
#define MAX_COLUMNS 1664

struct Query
{
	ExprList *outputs;
	Text body; /* of a SELECT: from FROM to HAVING; of others: all of it */
	Text with;
	Text sorts;
	Text limits;

	/* of a SELECT; for VALUES and UNION, scope is NULL */
	Scope *scope;
	ExprList *group; /* NULL: none, as for having */
	Expr *having;
	bool is_distinct; /* for UNION: its last part is */
	bool has_set;	  /* in the select list */
	bool has_one_row; /* at most */

	bool is_combined; /* by UNION and the like, or made of such a query */
};

static Text key_text(Parser *p, Expr *e);
static uint32_t find_output(Parser *p, const Query *query, const Expr *by,
							const char *clause, Expr **output);
static Text sorts_text(Parser *p, const Query *query, Sort *sorts);
static Text limit_text(Parser *p, Expr *e, const char *clause);
static bool has_tail(const Query *query);
static void wrap(Parser *p, Query *query);
static void prepare_conversion(Parser *p, Query *query, bool may_merge);
static bool is_lossy(PgType from, PgType to);
static Text column_text(Parser *p, const Scope *scope, Expr *e,
						uint32_t number);
static void check_grouping(Parser *p, Query *query, Text columns);
static Expr *only_output(Parser *p, uint32_t at, const Query *query);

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

ExprList *
query_alias(Parser *p, Expr *e, uint32_t at, const char *name, bool has_as)
{
	/* In PostgreSQL, interval '1' day is a day. */
	if (!has_as && p->text.data[at] != '"' &&
		parser_is_listed(name, "year month day hour minute second"))
		parser_fail_hint(
			p, at, "42601",
			parser_printf(p, "syntax error at or near \"%s\"", name),
			"Write AS before a column's name, and a unit inside the quotes of an interval.");
	e->name = name;
	return expr_list(p, NULL, e);
}

/* SELECT unnest(a) FROM t is SELECT r FROM t, unnest(a) AS r. */
Query *
query_select(Parser *p, Text from, bool is_distinct, ExprList *columns)
{
	Query *query = parser_alloc(p, sizeof(*query));
	Scope *scope = p->scope;

	if (columns->n > MAX_COLUMNS)
		parser_fail(p, columns->first->at, "54011",
					"a query can have at most %d columns", MAX_COLUMNS);
	for (Expr *e = columns->first; e != NULL; e = e->next)
	{
		if (e->is_set && !query->has_set)
		{
			Expr *row;

			from = text_list(p, from, ", ", query_add_set(p, e, "", e->name));
			row = expr_of_column(p, e->at, scope,
								 &scope->columns[--scope->ncolumns]);
			row->next = e->next;
			*e = *row;
			query->has_set = true;
		}
		e->name = e->name == NULL ? "?column?" : e->name;
		if (is_distinct || e->is_set)
			(void) expr_text(p, e, BIND_NONE);
	}
	query->outputs = scope->outputs = columns;
	query->scope = scope;
	query->is_distinct = is_distinct;
	query->has_one_row = text_is_empty(from);
	query->body = text_is_empty(from) ? from : text_fill(p, " FROM @", from);
	return query;
}

void
query_end_select(Parser *p, Query *query, Expr *where, ExprList *group,
				 Expr *having)
{
	Text keys = {NULL, NULL};

	Assert(p->scope == query->scope);
	if (where != NULL)
		query->body = text_fill(p, "@ WHERE @", query->body,
								expr_clause(p, where, "WHERE"));
	for (Expr *e = group == NULL ? NULL : group->first; e != NULL; e = e->next)
	{
		Column *input;
		Expr *key = e;
		/* Unlike in ORDER BY, a column of FROM comes before an alias. */
		const uint32_t number =
			e->bare_name != NULL &&
					scope_search(p, p->scope, 0, p->scope->ncolumns, NULL,
								 e->bare_name, &input) > 0 ?
				0 :
				find_output(p, query, e, "GROUP BY", &key);

		keys = text_list(p, keys, ", ",
						 number == 0 ?
							 key_text(p, e) :
							 text_literal(p, parser_printf(p, "%u", number)));
		e->text = expr_text(p, key, BIND_NONE);
		scope_forbid_aggregates(p, e->text, "GROUP BY");
	}
	if (group != NULL)
		query->body = text_fill(p, "@ GROUP BY @", query->body, keys);
	if (having != NULL)
	{
		scope_forbid_windows(p, having->text, "HAVING");
		query->body = text_fill(p, "@ HAVING @", query->body,
								expr_condition(p, having, BIND_NONE, "HAVING"));
	}
	query->group = group;
	query->having = having;
	scope_close(p);
}

/* An item of GROUP BY or ORDER BY that SQLite cannot take for a number. */
static Text
key_text(Parser *p, Expr *e)
{
	const Text text = expr_text(p, e, BIND_NONE);

	return scope_find_piece(p, p->scope, text, PIECE_COLUMN) != NULL ?
			   text :
			   text_fill(p, "coalesce(@, NULL)", text);
}

/*
 * The number of the column that an item of the clause means by its number, its
 * name or its expression; 0 if there is none.  Sets *output to that column.
 */
static uint32_t
find_output(Parser *p, const Query *query, const Expr *by, const char *clause,
			Expr **output)
{
	const long long wanted =
		by->number != NULL && by->type == PG_INT4 ? atoll(by->number) : 0;
	uint32_t found = 0;
	uint32_t same = 0;
	uint32_t i = 1;

	for (Expr *e = query->outputs->first; e != NULL && !parser_has_failed(p);
		 e = e->next, i++)
	{
		if (same == 0 && e->type == by->type &&
			text_equal(p, e->text, by->text))
			same = i;
		if (i != wanted &&
			(by->bare_name == NULL || strcmp(e->name, by->bare_name) != 0))
			continue;
		if (found > 0 && !text_equal(p, e->text, (*output)->text))
			parser_fail(p, by->at, "42702", "%s \"%s\" is ambiguous", clause,
						e->name);
		found = i;
		*output = e;
	}
	if (found == 0 && by->is_constant)
		parser_fail_hint(
			p, by->at, "42P10",
			parser_printf(p, "%s constant is not in select list", clause),
			"A constant here must be the number of a column, counted from 1.");
	return found > 0 ? found : same;
}

/* All values are in one list.  The first of each row has that row's length. */
ExprList *
query_row(Parser *p, uint32_t at, ExprList *values, const ExprList *row)
{
	row->first->row_length = row->n;
	if (values == NULL || values->first->row_length == row->n)
		return expr_list_join(p, values, row);
	parser_fail(p, at, "42601", "VALUES lists must all be the same length");
	return values;
}

Query *
query_values(Parser *p, const ExprList *values)
{
	const uint32_t n = values->first->row_length;
	PgType *types = parser_alloc(p, n * sizeof(*types));
	Query *query = parser_alloc(p, sizeof(*query));
	uint32_t i = 0;

	for (const Expr *e = values->first; e != NULL; e = e->next, i = (i + 1) % n)
		types[i] = expr_common_type(p, types[i], e, "VALUES");
	for (Expr *e = values->first; e != NULL; e = e->next, i = (i + 1) % n)
	{
		const bool is_first_row =
			query->outputs == NULL || query->outputs->n < n;
		Text text;

		expr_convert(p, e, types[i]);
		scope_forbid_aggregates(p, e->text, "VALUES");
		text = expr_text(p, e, is_first_row ? BIND_WHOLE : BIND_NONE);
		/* SQLite would name the column after a bare column in the first row. */
		if (is_first_row)
			text = text_fill(p, "+@", text);
		query->body = text_fill(p,
								e == values->first ? "@VALUES (@" :
								i == 0			   ? "@), (@" :
													 "@, @",
								query->body, text);
		if (is_first_row)
			query->outputs = expr_list(
				p, query->outputs,
				expr_literal(p, e->at, e->type,
							 parser_printf(p, "column%u", i + 1), "NULL"));
	}
	query->body = text_fill(p, "@)", query->body);
	scope_close(p);
	return query;
}

/* ---- combinations, ORDER BY and LIMIT ---- */

Query *
query_combine(Parser *p, Query *a, uint32_t at, const char *what, Query *b)
{
	Query *query = parser_alloc(p, sizeof(*query));
	bool keeps_types = true;
	bool may_merge = false;
	Expr *x;
	Expr *y;

	if (a->outputs->n != b->outputs->n)
	{
		parser_fail(p, at, "42601",
					"each %s query must have the same number of columns", what);
		return a;
	}
	for (x = a->outputs->first, y = b->outputs->first; x != NULL;
		 x = x->next, y = y->next)
	{
		keeps_types &= expr_common_type(p, x->type, y, what) == x->type;
		may_merge |= is_lossy(x->type, y->type) || is_lossy(y->type, x->type);
	}
	/* SQLite combines from the left, so a long chain needs no nesting. */
	if (!keeps_types || has_tail(a))
		prepare_conversion(p, a, may_merge);
	prepare_conversion(p, b, may_merge);
	if (parser_has_failed(p))
		return a;
	for (x = a->outputs->first, y = b->outputs->first; x != NULL;
		 x = x->next, y = y->next)
	{
		expr_convert(p, x, expr_common_type(p, x->type, y, what));
		expr_convert(p, y, x->type);
	}
	query->body = text_fill(p, "@ @ @", query_text(p, a), text_literal(p, what),
							query_text(p, b));
	query->outputs = query_describe(p, a);
	for (x = query->outputs->first; x != NULL; x = x->next)
		x->is_never_null = false;
	query->is_combined = true;
	query->is_distinct = b->is_distinct;
	return query;
}

void
query_begin_sort(Parser *p, uint32_t at, Query *query)
{
	if (has_tail(query))
		parser_fail_hint(
			p, at, "0A000",
			"ORDER BY cannot follow parentheses that have WITH, ORDER BY or LIMIT",
			"Select from the query in parentheses.");
	if (query->scope == NULL)
		wrap(p, query);
	Assert(query->scope->outer == p->scope);
	p->scope = query->scope;
}

void
query_sort(Parser *p, Query *query, Sort *sorts)
{
	query->sorts = text_fill(p, " ORDER BY @", sorts_text(p, query, sorts));
	scope_close(p);
}

Text
query_sort_text(Parser *p, Sort *sorts)
{
	return sorts_text(p, NULL, sorts);
}

/*
 * query: whose columns the items may mean, or NULL.
 *
 * PostgreSQL puts NULL behind all other values, and SQLite before them.  But a
 * virtual table that is sorted already gets neither ORDER BY nor LIMIT if NULLS
 * is written: then a million keys are read for the first five.  So it is
 * written only where it makes a difference.
 */
static Text
sorts_text(Parser *p, const Query *query, Sort *sorts)
{
	Text text = {NULL, NULL};

	for (Sort *sort = sorts; sort != NULL; sort = sort->next)
	{
		bool nulls_first = sort->is_descending;
		const char *format = sort->is_descending ? "@ DESC" : "@";
		Expr *by = sort->by;
		const uint32_t number =
			query == NULL ? 0 : find_output(p, query, by, "ORDER BY", &by);
		Text key;

		if (query != NULL && number == 0 &&
			(query->is_distinct || query->is_combined))
			parser_fail_hint(
				p, by->at, "42P10",
				"ORDER BY expressions must appear in select list",
				"After DISTINCT or UNION, only the columns of the result are left.");
		key = number == 0 ? key_text(p, by) :
							text_literal(p, parser_printf(p, "%u", number));
		if (by->type == PG_TEXT_ARRAY)
			key = text_fill(p, "(@) COLLATE " ARRAYTEXT_COLLATION, key);
		else
			expr_check_order(p, sort->by->at, by->type);
		if (sort->nulls != NULL)
		{
			nulls_first = strcmp(sort->nulls, "first") == 0;
			if (!nulls_first && strcmp(sort->nulls, "last") != 0)
				parser_fail(p, sort->nulls_at, "42601",
							"NULLS must be followed by FIRST or LAST");
		}
		if (nulls_first == sort->is_descending && !by->is_never_null)
			format = nulls_first ? "@ DESC NULLS FIRST" : "@ NULLS LAST";
		text = text_list(p, text, ", ", text_fill(p, format, key));
	}
	return text;
}

/* SQLite accepts OFFSET only after a LIMIT, and neither after VALUES. */
void
query_limit(Parser *p, uint32_t at, Query *query, const Limits *limits)
{
	const Expr *limit = limits->limit;

	if (!text_is_empty(query->limits))
		parser_fail_hint(p, at, "42601", "multiple LIMIT clauses not allowed",
						 "Select from the query in parentheses.");
	if (query->scope == NULL)
		wrap(p, query);
	query->has_one_row |= limit != NULL && limit->number != NULL &&
						  strcmp(limit->number, "1") == 0;
	query->limits =
		text_fill(p, " LIMIT @", limit_text(p, limits->limit, "LIMIT"));
	if (limits->offset != NULL)
		query->limits = text_fill(p, "@ OFFSET @", query->limits,
								  limit_text(p, limits->offset, "OFFSET"));
}

/* For SQLite, a negative number means that there is no limit or offset. */
static Text
limit_text(Parser *p, Expr *e, const char *clause)
{
	if (e == NULL)
		return text_literal(p, "-1");
	expr_require(p, e, PG_INT8, clause);
	scope_forbid_aggregates(p, e->text, clause);
	return text_fill(
		p, e->number != NULL && e->number[0] != '-' ? "@" : "pg_limit(@)",
		expr_text(p, e, BIND_NONE));
}

void
query_with(Parser *p, uint32_t at, Query *query, Text with)
{
	if (!text_is_empty(query->with))
		parser_fail(p, at, "42601", "multiple WITH clauses not allowed");
	query->with = text_fill(p, "WITH @ ", with);
}

bool
query_can_recurse(const Query *query)
{
	return query->is_combined && !query->is_distinct && !has_tail(query);
}

/* Does it have WITH, ORDER BY, LIMIT or OFFSET? */
static bool
has_tail(const Query *query)
{
	return !text_is_empty(query->with) || !text_is_empty(query->sorts) ||
		   !text_is_empty(query->limits);
}

/* Make the query SELECT * FROM (query).  SQLite keeps the order of its rows. */
static void
wrap(Parser *p, Query *query)
{
	const Query old = *query;
	const Text inner = text_fill(p, "(@)", query_text(p, query));
	Text from;

	scope_open(p);
	from = query_add_table(p, inner, "", query_describe(p, &old));
	*query = *query_select(p, from, false,
						   expr_star(p, old.outputs->first->at, NULL));
	query->is_combined = old.is_combined;
	query->has_one_row = old.has_one_row;
	scope_close(p);
}

/* Make it a plain SELECT, in which converting a column changes nothing else. */
static void
prepare_conversion(Parser *p, Query *query, bool may_merge)
{
	if (query->scope == NULL || has_tail(query) ||
		(may_merge && (query->is_distinct || query->group != NULL)))
		wrap(p, query);
}

/* Can the implicit conversion make different values equal? */
static bool
is_lossy(PgType from, PgType to)
{
	return to == PG_FLOAT8 && (from == PG_INT8 || from == PG_NUMERIC);
}

/* ---- a complete query ---- */

ExprList *
query_describe(Parser *p, const Query *query)
{
	ExprList *list = NULL;

	for (const Expr *e = query->outputs->first; e != NULL; e = e->next)
	{
		list = expr_list(p, list,
						 expr_literal(p, e->at,
									  e->type == PG_UNKNOWN ? PG_TEXT : e->type,
									  e->name, "NULL"));
		list->last->is_never_null = e->is_never_null;
	}
	return list;
}

Text
query_text(Parser *p, Query *query)
{
	Text columns = {NULL, NULL};
	uint32_t i = 0;

	if (query->scope == NULL)
		return text_fill(p, "@@", query->with, query->body);
	for (Expr *e = query->outputs->first; e != NULL; e = e->next)
		columns =
			text_list(p, columns, ", ", column_text(p, query->scope, e, ++i));
	check_grouping(p, query, columns);
	return text_fill(
		p, query->is_distinct ? "@SELECT DISTINCT @@@@" : "@SELECT @@@@",
		query->with, columns, query->body, query->sorts, query->limits);
}

/*
 * An item of the select list.  On the right of a left join, SQLite 3.40 would
 * never make a bare column of an outer query NULL, so that gets a +.
 */
static Text
column_text(Parser *p, const Scope *scope, Expr *e, uint32_t number)
{
	const Text text = expr_text(p, e, BIND_NONE);
	const bool is_outer =
		text.first->kind == PIECE_COLUMN && text.first->level < scope->level;

	return text_fill(p, is_outer ? "+@@" : "@@", text,
					 text_literal(p, parser_printf(p, " AS column%u", number)));
}

/* SQLite would take a column that is not grouped from any row of the group. */
static void
check_grouping(Parser *p, Query *query, Text columns)
{
	const Text texts[] = {columns, query->sorts,
						  query->having == NULL ? (Text) {NULL, NULL} :
												  query->having->text};
	bool is_grouped = query->group != NULL || query->having != NULL;

	for (size_t i = 0; i < lengthof(texts); i++)
	{
		const Piece *window =
			scope_find_piece(p, query->scope, texts[i], PIECE_WINDOW);

		is_grouped |= scope_find_piece(p, query->scope, texts[i],
									   PIECE_AGGREGATE) != NULL;
		/* PostgreSQL would compute the window before it expands the set. */
		if (window != NULL && query->has_set)
			parser_fail_hint(
				p, window->at, "0A000",
				"a window function cannot stand beside a set-returning function",
				"Call the set-returning function in FROM.");
	}
	if (!is_grouped)
		return;
	/* SQLite would not always know that such a query has one row. */
	if (query->group == NULL &&
		scope_find_piece(p, query->scope, columns, PIECE_AGGREGATE) == NULL)
		parser_fail_hint(
			p, query->outputs->first->at, "0A000",
			"without GROUP BY, the select list must have an aggregate",
			"Add count(*) to the select list.");
	query->has_one_row |= query->group == NULL;
	for (const Expr *e = query->group == NULL ? NULL : query->group->first;
		 e != NULL; e = e->next)
		scope_group(p, query->scope, e->text);
	for (size_t i = 0; i < lengthof(texts); i++)
		scope_check_grouped(p, query->scope, texts[i]);
}

/* SQLite would take the first of several rows. */
Expr *
query_as_value(Parser *p, uint32_t at, Query *query)
{
	const Expr *output = only_output(p, at, query);
	Text text = query_text(p, query);
	Expr *e;

	text = query->has_one_row ?
			   text_fill(p, "(@)", text) :
			   text_fill(p, "(SELECT pg_single(column1, @) FROM (@))",
						 text_position(p, at), text);
	e = expr_make(p, at, output->type, BIND_WHOLE, text, NULL, NULL);
	e->name = output->name;
	return e;
}

/* Translate ARRAY(SELECT ...). */
Expr *
query_as_array(Parser *p, uint32_t at, Query *query)
{
	const Text text = query_text(p, query);
	Expr *e =
		expr_literal(p, at, only_output(p, at, query)->type, NULL, "column1");
	const PgType type = expr_array_type(p, at, e->type);

	expr_print(p, e);
	e = expr_make(p, at, type, BIND_WHOLE,
				  text_fill(p, "(SELECT coalesce(array_agg(@), '{}') FROM (@))",
							e->text, text),
				  NULL, NULL);
	e->name = "array";
	return e;
}

Expr *
query_exists(Parser *p, uint32_t at, Query *query)
{
	Expr *e;

	/* SQLite would drop DISTINCT here, although OFFSET depends on it. */
	if (query->is_distinct && has_tail(query))
		wrap(p, query);
	e = expr_make(p, at, PG_BOOL, BIND_WHOLE,
				  text_fill(p, "EXISTS (@)", query_text(p, query)), NULL, NULL);
	e->name = "exists";
	return e;
}

Expr *
query_in(Parser *p, Expr *e, Query *query, bool is_negated)
{
	const PgType own = only_output(p, e->at, query)->type;
	const PgType type = expr_compared_type(p, e->type, e->at, "=",
										   own == PG_UNKNOWN ? PG_TEXT : own);

	if (type != own)
		prepare_conversion(p, query, is_lossy(own, type));
	expr_convert(p, query->outputs->first, type);
	expr_convert(p, e, type);
	return expr_make(p, e->at, PG_BOOL, BIND_COMPARE,
					 text_fill(p, is_negated ? "@ NOT IN (@)" : "@ IN (@)",
							   expr_text(p, e, BIND_COMPARE + 1),
							   query_text(p, query)),
					 e, NULL);
}

Expr *
query_any(Parser *p, Expr *e, uint32_t at, const char *name, Query *query,
		  bool is_all)
{
	expr_check_any(p, at, name, is_all);
	return query_in(p, e, query, is_all);
}

static Expr *
only_output(Parser *p, uint32_t at, const Query *query)
{
	if (query->outputs->n != 1)
		parser_fail(p, at, "42601", "subquery must return only one column");
	return query->outputs->first;
}

void
query_finish(Parser *p, Query *query)
{
	Statement *statement = p->statement;
	bool has_objects = false;

	if (p->pretended != NULL && !p->reads_catalogue)
		parser_fail_hint(
			p, p->pretended_at, "0A000",
			parser_printf(p, "%s is not supported", p->pretended),
			"It exists only for the queries that clients send to the system catalogs.");

	/* A regclass is a number inside of queries, and a name in results. */
	for (const Expr *e = query->outputs->first; e != NULL; e = e->next)
		has_objects |=
			sqltype_kind(e->type) == SQL_KIND_OBJECT && e->type != PG_OID;
	if (has_objects)
		prepare_conversion(p, query, false);
	statement->columns =
		mcx_alloc0(p->mcx, query->outputs->n * sizeof(*statement->columns));
	for (Expr *e = query->outputs->first; e != NULL; e = e->next)
	{
		if (sqltype_shown(e->type) == PG_TEXT || e->type == PG_UNKNOWN)
			expr_convert(p, e, PG_TEXT);
		statement->columns[statement->ncolumns++] = (ConsoleColumn) {
			mcx_strdup(p->mcx, e->name), sqltype_shown(e->type)};
	}
	statement->sqlite = mcx_strdup(p->mcx, text_write(p, query_text(p, query)));

	/* A client that leaves these types to us sends their texts. */
	for (uint32_t i = 0; i < statement->nparameters; i++)
	{
		PgType *type = &statement->parameters[i];

		if (i >= p->ntypes || p->types[i] != *type)
			*type = *type == PG_INTERVAL ? PG_TEXT : sqltype_shown(*type);
	}
}

/* ---- things in FROM ---- */

Text
query_add_table(Parser *p, Text source, const char *table,
				const ExprList *described)
{
	const uint32_t number = ++p->ntables;
	uint32_t i = 0;

	for (const Expr *e = described->first; e != NULL; e = e->next)
		scope_insert(
			p, p->scope->ncolumns,
			&(Column) {.table = table,
					   .name = e->name,
					   .sqlite = parser_printf(p, "t%u.column%u", number, ++i),
					   .type = e->type,
					   .is_never_null = e->is_never_null});
	return text_fill(p, "@@", source,
					 text_literal(p, parser_printf(p, " AS t%u", number)));
}

Text
query_add_set(Parser *p, const Expr *set, const char *table, const char *column)
{
	const char *name = parser_printf(p, "t%u", ++p->ntables);
	Expr *row = expr_literal(p, set->at, PG_TEXT, NULL,
							 parser_printf(p, "%s.value", name));

	scope_forbid_aggregates(p, set->text, "a set-returning function");
	expr_convert(p, row, set->type);
	scope_insert(p, p->scope->ncolumns,
				 &(Column) {.table = table,
							.name = column,
							.sqlite = text_write(p, row->text),
							.type = set->type});
	return text_fill(p, "json_each(pg_json(@, NULL)) AS @", set->text,
					 text_literal(p, name));
}
