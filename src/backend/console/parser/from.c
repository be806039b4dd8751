/*
 * from.c
 *    The tables of a query: FROM, joins and WITH.
 */
#include "server.h"

/* this layer and below */
#include "console/sqlfunctions.h"
#include "from.h"

/* a name that some FROM has had; see from_declare() */
typedef struct TableUse
{
	struct TableUse *next;
	const char *name;
} TableUse;

struct NamedQuery
{
	NamedQuery *next;			/* in Parser.with */
	NamedQuery *outer;			/* the newest that is not of the same WITH */
	const TableUse *outer_uses; /* Parser.uses before the WITH */
	Alias alias;
	const char *sqlite;
	const Scope *scope; /* around the WITH */
	ExprList *columns;	/* NULL: they are not known yet */
	Text text;			/* of the WITH up to this query; empty until then */
	Text before;		/* the same up to the previous one */
	bool is_recursive;	/* it may name itself, */
	bool is_self_named; /* and has done so */
};

const SqlColumn *(*sql_table_hook)(const char *schema, const char *name,
								   MemContext *mcx);

static From begin_table(Parser *p, uint32_t at, const char *table);
static void rename_columns(Parser *p, uint32_t at, const From *from,
						   const NameList *names);
static Text add_stored_table(Parser *p, uint32_t at, const char *schema,
							 const char *name, const char *table);
static void shield_columns(Parser *p, Text condition, uint32_t first,
						   uint32_t end);
static Expr *merge_column(Parser *p, const From *a, JoinKind kind,
						  const From *b, uint32_t at, const char *name,
						  Column *merged);
static NamedQuery *find_named(Parser *p, const char *name);
static void fail_recursion(Parser *p, uint32_t at);

From
from_table(Parser *p, uint32_t at, const char *schema, const char *name,
		   const Alias *alias)
{
	const char *table = alias->name != NULL ? alias->name : name;
	NamedQuery *named = schema == NULL ? find_named(p, name) : NULL;
	From from = begin_table(p, at, table);

	if (schema == NULL)
	{
		TableUse *use = parser_alloc(p, sizeof(*use));

		*use = (TableUse) {p->uses, name};
		p->uses = use;
	}
	if (named == NULL)
		from.text = add_stored_table(p, at, schema, name, table);
	else if (named->columns == NULL ||
			 (text_is_empty(named->text) && named->is_self_named))
		fail_recursion(p, at);
	else
	{
		from.is_recursive = text_is_empty(named->text);
		named->is_self_named |= from.is_recursive;
		from.text = query_add_table(p, text_literal(p, named->sqlite), table,
									named->columns);
		rename_columns(p, at, &from, named->alias.columns);
	}
	rename_columns(p, at, &from, alias->columns);
	return from;
}

From
from_query(Parser *p, uint32_t at, Query *query, const Alias *alias)
{
	const char *table = alias->name != NULL ? alias->name : "";
	const Text text = text_fill(p, "(@)", query_text(p, query));
	const Piece *beside = scope_find_piece(p, p->scope, text, PIECE_COLUMN);
	From from = begin_table(p, at, table);

	if (beside != NULL)
		parser_fail_hint(
			p, beside->at, "0A000",
			"a subquery in FROM cannot refer to the tables beside it",
			"Use a join, or a subquery in the select list.");
	from.text = query_add_table(p, text, table, query_describe(p, query));
	rename_columns(p, at, &from, alias->columns);
	return from;
}

From
from_function(Parser *p, Expr *call, const Alias *alias)
{
	const char *table = alias->name != NULL ? alias->name : call->name;
	const char *column = strcmp(call->name, "pg_get_keywords") == 0	  ? "word" :
						 strcmp(call->name, "pg_timezone_names") == 0 ? "name" :
																		table;
	From from;

	if (strcmp(call->name, "pg_show_all_settings") == 0)
		return from_table(p, call->at, "pg_catalog", "pg_settings",
						  &(Alias) {table, alias->columns});
	/* Any other function is a set of one row. */
	if (!call->is_set)
	{
		const PgType type = call->type == PG_UNKNOWN ? PG_TEXT : call->type;

		expr_print(p, call);
		call->text = text_fill(p, "pg_array(@)", call->text);
		call->type = type;
	}
	from = begin_table(p, call->at, table);
	from.is_lateral =
		scope_find_piece(p, p->scope, call->text, PIECE_COLUMN) != NULL;
	from.text = query_add_set(p, call, table, column);
	rename_columns(p, call->at, &from, alias->columns);
	return from;
}

From
from_list(Parser *p, const From *a, const From *b)
{
	return (From) {text_fill(p, "@, @", a->text, b->text), .first = a->first};
}

/*
 * A right join is written as a left join, because SQLite's own loses rows of
 * virtual tables.  The order of the columns is that of the scope.
 */
From
from_join(Parser *p, const From *a, JoinKind kind, const From *b, Expr *on)
{
	const bool is_outer = kind == JOIN_LEFT || kind == JOIN_RIGHT;
	const From *left = kind == JOIN_RIGHT ? b : a;
	const From *right = kind == JOIN_RIGHT ? a : b;
	const uint32_t end = right == a ? b->first : p->scope->ncolumns;
	Text text = text_fill(p, right->is_join ? "@ @ (@)" : "@ @ @", left->text,
						  text_literal(p, is_outer			 ? "LEFT JOIN" :
										  kind == JOIN_CROSS ? "CROSS JOIN" :
															   "JOIN"),
						  right->text);

	if (kind == JOIN_RIGHT && b->is_lateral)
		parser_fail_hint(
			p, p->token_at, "42P10",
			"a function on the right of RIGHT JOIN cannot refer to other tables",
			"Use an inner or a left join.");
	if (is_outer && right->is_recursive)
		fail_recursion(p, p->token_at);
	if (on != NULL)
		text = text_fill(p, "@ ON @", text, expr_clause(p, on, "JOIN/ON"));
	if (on != NULL && is_outer)
		shield_columns(p, on->text, left->first,
					   left == a ? b->first : p->scope->ncolumns);
	parser_spend(p, end - right->first);
	for (uint32_t i = right->first; i < end && is_outer; i++)
		p->scope->columns[i].is_never_null = false;
	p->scope->first_visible = 0;
	return (From) {.text = text,
				   .first = a->first,
				   .is_join = true,
				   .is_lateral = a->is_lateral || b->is_lateral,
				   .is_recursive = a->is_recursive || b->is_recursive};
}

/* The columns of USING appear once each, before all others of the join. */
From
from_join_using(Parser *p, const From *a, JoinKind kind, const From *b,
				uint32_t at, const NameList *names)
{
	NameList *common = parser_alloc(p, sizeof(*common));
	Column *merged;
	Expr *on = NULL;
	From from;

	for (uint32_t i = a->first; i < b->first && names == NULL; i++)
	{
		const Column *column = &p->scope->columns[i];
		Column *other;

		if (!column->is_merged && !column->is_hidden &&
			scope_search(p, p->scope, b->first, p->scope->ncolumns, NULL,
						 column->name, &other) > 0)
			(void) query_name_list(p, common, column->name);
	}
	names = names != NULL ? names : common;
	merged = parser_alloc(p, (names->n + 1) * sizeof(*merged));
	for (uint32_t i = 0; i < names->n && !parser_has_failed(p); i++)
	{
		Expr *e = merge_column(p, a, kind, b, at, names->items[i], &merged[i]);

		on = on == NULL ? e : expr_and(p, on, e);
	}
	from = from_join(p, a, kind, b, on);
	for (uint32_t i = 0; i < names->n && !parser_has_failed(p); i++)
		scope_insert(p, a->first + i, &merged[i]);
	return from;
}

Query *
from_table_query(Parser *p, uint32_t at, const char *schema, const char *name)
{
	From from;
	Query *query;

	scope_open(p);
	from = from_table(p, at, schema, name, &(Alias) {NULL, NULL});
	query = query_select(p, from.text, false, expr_star(p, at, NULL));
	query_end_select(p, query, NULL, NULL, NULL);
	return query;
}

/* The columns that are added next belong to a table of this name. */
static From
begin_table(Parser *p, uint32_t at, const char *table)
{
	if (table[0] != '\0' && scope_has_table(p, p->scope, table))
		parser_fail_hint(
			p, at, "42712",
			parser_printf(p, "table name \"%s\" specified more than once",
						  table),
			"Give one of them another name with AS.");
	return (From) {.first = p->scope->ncolumns};
}

/* Give the first columns of the newest table other names, if there are any. */
static void
rename_columns(Parser *p, uint32_t at, const From *from, const NameList *names)
{
	for (uint32_t i = 0; names != NULL && i < names->n; i++)
	{
		const uint32_t index = from->first + i;

		if (index == p->scope->ncolumns || p->scope->columns[index].is_hidden)
		{
			parser_fail(p, at, "42P10",
						"%u columns are available but %u are specified", i,
						names->n);
			return;
		}
		p->scope->columns[index].name = names->items[i];
	}
}

static Text
add_stored_table(Parser *p, uint32_t at, const char *schema, const char *name,
				 const char *table)
{
	const bool is_information =
		schema != NULL && strcmp(schema, "information_schema") == 0;
	const uint32_t number = ++p->ntables;
	const SqlColumn *column = NULL;

	if (schema != NULL)
		(void) expr_in_schema(p, at, schema, name);
	if (sql_table_hook != NULL)
		column = sql_table_hook(schema, name, p->work_mcx);
	if (column == NULL)
	{
		parser_fail(p, at, "42P01", "relation \"%s\" does not exist", name);
		return (Text) {NULL, NULL};
	}
	p->reads_catalogue |= is_information || strncmp(name, "pg_", 3) == 0;
	for (; column->name != NULL; column++)
		scope_insert(p, p->scope->ncolumns,
					 &(Column) {.table = table,
								.name = column->name,
								.sqlite = parser_printf(p, "t%u.\"%s\"", number,
														column->name),
								.type = column->type,
								.is_hidden = column->is_hidden,
								.is_never_null = column->is_sorted});
	/* The name is one of ours, since the table exists. */
	return text_literal(
		p, parser_printf(p, "\"%s%s\" AS t%u",
						 is_information ? "information_schema_" : "", name,
						 number));
}

/*
 * The condition of a left join must not remove rows of its left side.  SQLite
 * lets it do so if it is LIKE on a column of a virtual table, or a bare column
 * of a subquery.  It leaves alone a column that has a + before it, so the
 * scope's columns from first up to end get one.
 */
static void
shield_columns(Parser *p, Text condition, uint32_t first, uint32_t end)
{
	for (Piece *piece = NULL; (piece = text_next(p, condition, piece)) != NULL;)
	{
		if (piece->kind != PIECE_COLUMN)
			continue;
		parser_spend(p, end - first);
		for (uint32_t i = first; i < end; i++)
			if (piece->text == p->scope->columns[i].sqlite)
			{
				piece->text = parser_printf(p, "+%s", piece->text);
				piece->len++;
			}
	}
}

/* Make *merged of the name's column on each side.  Returns their comparison. */
static Expr *
merge_column(Parser *p, const From *a, JoinKind kind, const From *b,
			 uint32_t at, const char *name, Column *merged)
{
	Scope *scope = p->scope;
	Column *left;
	Column *right;
	const Column *kept;
	ExprList *both;
	PgType type;

	if (scope_search(p, scope, a->first, b->first, NULL, name, &left) != 1 ||
		scope_search(p, scope, b->first, scope->ncolumns, NULL, name, &right) !=
			1)
	{
		parser_fail(p, at, "42703",
					"column \"%s\" must appear once on each side of the join",
					name);
		return expr_null(p, at);
	}
	both = expr_list(p, NULL, expr_of_column(p, at, scope, left));
	both = expr_list(p, both, expr_of_column(p, at, scope, right));
	type = expr_unify(p, both, "JOIN/USING");
	kept = kind == JOIN_RIGHT || (kind == JOIN_INNER && left->type != type) ?
			   right :
			   left;
	*merged = (Column) {"", name, kept->sqlite, .type = type};
	if (kept->type != type)
		merged->sqlite = text_write(
			p, text_fill(p, "(@)",
						 kept == left ? both->first->text : both->last->text));
	else
		merged->is_never_null = kept->is_never_null;
	left->is_merged = right->is_merged = true;
	return expr_binary(p, expr_of_column(p, at, scope, left), at, "=",
					   expr_of_column(p, at, scope, right));
}

/* ---- WITH ---- */

NamedQuery *
from_declare(Parser *p, NamedQuery *previous, bool is_recursive, uint32_t at,
			 const Alias *alias)
{
	NamedQuery *named = parser_alloc(p, sizeof(*named));
	const NamedQuery *same = find_named(p, alias->name);

	*named = (NamedQuery) {
		.next = p->with,
		.outer = previous != NULL ? previous->outer : p->with,
		.outer_uses = previous != NULL ? previous->outer_uses : p->uses,
		.alias = *alias,
		.sqlite = parser_printf(p, "w%u", ++p->ntables),
		.scope = p->scope,
		.is_recursive =
			previous != NULL ? previous->is_recursive : is_recursive,
	};
	if (previous != NULL)
		named->before = previous->text;
	if (same != NULL && same->outer == named->outer)
		parser_fail(p, at, "42712",
					"WITH query name \"%s\" specified more than once",
					alias->name);
	/* With RECURSIVE, an earlier use of the name may mean this query. */
	for (const TableUse *use = p->uses;
		 named->is_recursive && use != named->outer_uses &&
		 !parser_has_failed(p);
		 use = use->next)
	{
		parser_spend(p, 1);
		if (strcmp(use->name, alias->name) == 0)
			fail_recursion(p, at);
	}
	p->with = named;
	return named;
}

void
from_note_union(Parser *p, const Query *query)
{
	NamedQuery *named = p->with;

	if (named != NULL && named->is_recursive && !named->is_self_named &&
		text_is_empty(named->text) && named->scope == p->scope)
	{
		named->columns = query_describe(p, query);
		for (Expr *e = named->columns->first; e != NULL; e = e->next)
			e->is_never_null = false;
	}
}

void
from_define(Parser *p, NamedQuery *named, uint32_t at, Query *query)
{
	ExprList *columns = query_describe(p, query);
	const NameList *names = named->alias.columns;

	if (named->is_self_named)
	{
		bool is_same = columns->n == named->columns->n;

		for (const Expr *a = columns->first, *b = named->columns->first;
			 a != NULL && is_same; a = a->next, b = b->next)
			is_same = a->type == b->type;
		if (!is_same || !query_can_recurse(query))
			fail_recursion(p, at);
	}
	if (names != NULL && names->n > columns->n)
		parser_fail(p, at, "42P10",
					"%u columns are available but %u are specified", columns->n,
					names->n);
	named->columns = columns;
	named->text =
		text_list(p, named->before, ", ",
				  text_fill(p, "@ AS (@)", text_literal(p, named->sqlite),
							query_text(p, query)));
}

/* SQLite needs no word RECURSIVE. */
Query *
from_with(Parser *p, const NamedQuery *last, uint32_t at, Query *query)
{
	query_with(p, at, query, last->text);
	p->with = last->outer;
	return query;
}

/* A query that is still being defined is known only if it is recursive. */
static NamedQuery *
find_named(Parser *p, const char *name)
{
	NamedQuery *named = p->with;

	while (named != NULL &&
		   (strcmp(named->alias.name, name) != 0 ||
			(text_is_empty(named->text) && !named->is_recursive)))
	{
		parser_spend(p, 1);
		named = named->next;
	}
	return named;
}

static void
fail_recursion(Parser *p, uint32_t at)
{
	parser_fail_hint(
		p, at, "42P19", "this form of recursion is not supported",
		"Write the first rows, then UNION, then a plain SELECT of the same types that names the query once.  Define each query before its use.");
}
