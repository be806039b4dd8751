/*
 * expr.c
 *    Operands, their types, and casts in SQLite's dialect.
 *
 * Each expression has the type that PostgreSQL would give it, and its value in
 * SQLite has the one form of that type (console/sqlfunctions.h).  All
 * conversions are written out, so SQLite never converts a value by its own
 * rules.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "lib/utf8.h"

/* this layer and below */
#include "common/keytext.h"
#include "console/sqlvalue.h"
#include "expr.h"

/* SQLite's limit is 1000, and it counts some of our expressions twice. */
#define MAX_DEPTH 900

static Expr *make_in(Parser *p, Scope *scope, const Expr *model);
static void collate(Parser *p, Expr *e);
static Expr *unresolved(Parser *p, uint32_t at, const char *table,
						const char *name, uint32_t nfound);
static void fail_no_column(Parser *p, uint32_t at, const char *name);
static void fail_no_table(Parser *p, uint32_t at, const char *table);
static void check_cast(Parser *p, const Expr *e, uint32_t at, PgType type);
static void settle(Parser *p, Expr *e, PgType type);
static bool is_valid_constant(Bytes string, PgType type, ConsoleError *error);
static Text conversion(Parser *p, Expr *e, PgType type);

ExprList *
expr_list(Parser *p, ExprList *list, Expr *item)
{
	item->next = NULL;
	return expr_list_join(p, list, &(ExprList) {item, item, 1});
}

ExprList *
expr_list_join(Parser *p, ExprList *list, const ExprList *more)
{
	if (list == NULL)
		list = parser_alloc(p, sizeof(*list));
	if (list->last == NULL)
		list->first = more->first;
	else
		list->last->next = more->first;
	list->last = more->last;
	list->n += more->n;
	return list;
}

Text
expr_text(Parser *p, Expr *e, Binding binding)
{
	if (e->is_alias)
		fail_no_column(p, e->at, e->bare_name);
	if (e->is_set)
		parser_fail_hint(p, e->at, "0A000",
						 "set-returning functions are not supported here",
						 "Call it in FROM, or as a separate column.");
	if (e->type == PG_UNKNOWN)
		settle(p, e, PG_TEXT);
	if (e->binding < binding)
		return text_fill(p, "(@)", e->text);
	return e->text;
}

Text
expr_condition(Parser *p, Expr *e, Binding binding, const char *what)
{
	expr_require(p, e, PG_BOOL, what);
	return expr_text(p, e, binding);
}

Text
expr_clause(Parser *p, Expr *e, const char *clause)
{
	scope_forbid_aggregates(p, e->text, clause);
	return expr_condition(p, e, BIND_NONE, clause);
}

Text
expr_list_text(Parser *p, const ExprList *list)
{
	Text text = {NULL, NULL};

	for (Expr *e = list->first; e != NULL; e = e->next)
		text = text_list(p, text, ", ", expr_text(p, e, BIND_NONE));
	return text;
}

Expr *
expr_make(Parser *p, uint32_t at, PgType type, Binding binding, Text text,
		  const Expr *a, const Expr *b)
{
	const size_t depth =
		1 + size_max(a == NULL ? 0 : a->depth, b == NULL ? 0 : b->depth);

	if (depth > MAX_DEPTH)
		parser_fail(p, at, "54001",
					"statement is too long or too deeply nested");
	return make_in(p, p->scope,
				   &(Expr) {.text = text,
							.type = type,
							.at = at,
							.depth = (uint16_t) depth,
							.binding = (uint8_t) binding});
}

bool
expr_needs_collation(PgType type)
{
	return type == PG_NUMERIC || type == PG_INTERVAL || type == PG_BYTEA;
}

/* A copy of the model that the scope's GROUP BY can recognize. */
static Expr *
make_in(Parser *p, Scope *scope, const Expr *model)
{
	Expr *e = parser_alloc(p, sizeof(*e));

	*e = *model;
	collate(p, e);
	scope_note(p, scope, e->text);
	return e;
}

/* Then SQLite compares, sorts and groups such an expression by its value. */
static void
collate(Parser *p, Expr *e)
{
	if (!expr_needs_collation(e->type))
		return;
	e->text = e->binding == BIND_WHOLE ?
				  text_fill(p, "@ COLLATE " KEYTEXT_COLLATION, e->text) :
				  text_fill(p, "(@) COLLATE " KEYTEXT_COLLATION, e->text);
	e->binding = BIND_WHOLE;
}

/* ---- operands ---- */

Expr *
expr_null(Parser *p, uint32_t at)
{
	Expr *e = expr_literal(p, at, PG_UNKNOWN, NULL, "NULL");

	e->is_constant = e->is_null = true;
	return e;
}

/* Not 0, because SQLite would drop the aggregate from 0 AND count(*) > 1. */
Expr *
expr_bool(Parser *p, uint32_t at, bool value)
{
	Expr *e = expr_literal(p, at, PG_BOOL, NULL, value ? "TRUE" : "FALSE");

	e->is_constant = true;
	return e;
}

Expr *
expr_string(Parser *p, uint32_t at, Bytes string)
{
	Expr *e = expr_make(p, at, PG_UNKNOWN, BIND_WHOLE, text_string(p, string),
						NULL, NULL);

	e->is_constant = true;
	e->string = string;
	return e;
}

/* A constant has the first of int4, int8 and numeric that can hold it. */
Expr *
expr_number(Parser *p, uint32_t at, const char *number)
{
	long long value;
	char *end;
	Expr *e;

	errno = 0;
	value = strtoll(number, &end, 10);
	if (errno == 0 && *end == '\0')
		e = expr_literal(p, at, value == (int32_t) value ? PG_INT4 : PG_INT8,
						 NULL, number);
	else
	{
		e = expr_string(p, at, bytes_from_cstr(number));
		expr_convert(p, e, PG_NUMERIC);
	}
	e->is_constant = true;
	e->number = number;
	return e;
}

/* The parameter $number.  Extends the statement's list of them as needed. */
Expr *
expr_parameter(Parser *p, uint32_t at, uint32_t number)
{
	/* the type "unknown", as some drivers declare it */
	const PgType undeclared = (PgType) 705;
	Statement *statement = p->statement;
	Expr *e =
		expr_literal(p, at, PG_UNKNOWN, NULL, parser_printf(p, "?%u", number));
	PgType type;

	Assert(number > 0 && number <= SQL_MAX_PARAMETERS);
	array_reserve(p->mcx, statement->parameters, p->parameter_cap, number);
	for (uint32_t i = statement->nparameters; i < number; i++)
		statement->parameters[statement->nparameters++] =
			i < p->ntypes && p->types[i] != undeclared ? p->types[i] :
														 PG_UNKNOWN;
	e->parameter = number;
	type = statement->parameters[number - 1];
	if (type != PG_UNKNOWN && sqltype_kind(type) == SQL_KIND_UNKNOWN)
		parser_fail_hint(p, at, "0A000",
						 "the type of this parameter is not supported",
						 "Pass it as text, and cast it in the query.");
	else
		expr_convert(p, e, type);
	return e;
}

Expr *
expr_literal(Parser *p, uint32_t at, PgType type, const char *name,
			 const char *text)
{
	Expr *e =
		expr_make(p, at, type, BIND_WHOLE, text_literal(p, text), NULL, NULL);

	e->name = name;
	return e;
}

/* The innermost scope that has the table, or else the column, decides. */
Expr *
expr_column(Parser *p, uint32_t at, const char *table, const char *name)
{
	Scope *scope = p->scope;
	Column *column = NULL;
	uint32_t n = 0;
	Expr *e;

	for (; scope != NULL; scope = scope->outer)
	{
		n = scope_search(p, scope, scope->first_visible, scope->ncolumns, table,
						 name, &column);
		if (n > 0 || (table != NULL && scope_has_table(p, scope, table)))
			break;
	}
	if (scope == NULL && table != NULL)
		fail_no_table(p, at, table);
	e = n == 1 ? expr_of_column(p, at, scope, column) :
				 unresolved(p, at, table, name, n);
	e->bare_name = table == NULL ? name : NULL;
	return e;
}

Expr *
expr_of_column(Parser *p, uint32_t at, Scope *scope, const Column *column)
{
	return make_in(p, scope,
				   &(Expr) {.text = scope_piece(p, scope, PIECE_COLUMN, at,
												column->name, column->sqlite),
							.type = column->type,
							.name = column->name,
							.at = at,
							.depth = 1,
							.binding = BIND_WHOLE,
							.is_never_null = column->is_never_null});
}

ExprList *
expr_star(Parser *p, uint32_t at, const char *table)
{
	ExprList *list = NULL;

	parser_spend(p, p->scope->ncolumns);
	for (uint32_t i = 0; i < p->scope->ncolumns && !parser_has_failed(p); i++)
	{
		const Column *column = &p->scope->columns[i];

		if (!column->is_hidden &&
			(table == NULL ? !column->is_merged :
							 strcmp(column->table, table) == 0))
			list = expr_list(p, list, expr_of_column(p, at, p->scope, column));
	}
	if (list != NULL)
		return list;
	if (table != NULL)
		fail_no_table(p, at, table);
	parser_fail(p, at, "42601",
				"SELECT * with no tables specified is not valid");
	return expr_list(p, NULL, expr_null(p, at));
}

Expr *
expr_session_word(Parser *p, uint32_t at, const char *word)
{
	Expr *e;

	if (strcmp(word, "current_catalog") == 0)
		return expr_literal(p, at, PG_NAME, word, "current_database()");
	if (strcmp(word, "current_schema") == 0)
		return expr_literal(p, at, PG_NAME, word, "current_schema()");
	if (strcmp(word, "current_date") != 0 && strstr(word, "timestamp") == NULL)
		return expr_literal(p, at, PG_NAME, word, "pg_current_user()");
	e = expr_literal(p, at, PG_TIMESTAMPTZ, word, "now()");
	if (strcmp(word, "current_timestamp") != 0)
		expr_convert(p, e, word[0] == 'c' ? PG_DATE : PG_TIMESTAMP);
	return e;
}

const char *
expr_in_schema(Parser *p, uint32_t at, const char *schema, const char *name)
{
	if (strcmp(schema, "pg_catalog") != 0 && strcmp(schema, "public") != 0 &&
		strcmp(schema, "information_schema") != 0)
		parser_fail(p, at, "3F000", "schema \"%s\" does not exist", schema);
	return name;
}

/*
 * A name that nfound columns have, which is not one.  It may still be a whole
 * item of ORDER BY or GROUP BY, so for a name of the select list the error is
 * left to expr_text().
 */
static Expr *
unresolved(Parser *p, uint32_t at, const char *table, const char *name,
		   uint32_t nfound)
{
	const ExprList *outputs = table == NULL ? p->scope->outputs : NULL;
	Expr *e = expr_null(p, at);

	for (const Expr *output = outputs == NULL ? NULL : outputs->first;
		 output != NULL && !e->is_alias; output = output->next)
	{
		parser_spend(p, 1);
		e->is_alias = strcmp(output->name, name) == 0;
	}
	if (e->is_alias)
		return e;
	if (nfound > 1)
		parser_fail_hint(
			p, at, "42702",
			parser_printf(p, "column reference \"%s\" is ambiguous", name),
			"Write the name of its table before it.");
	fail_no_column(
		p, at, table == NULL ? name : parser_printf(p, "%s.%s", table, name));
	return e;
}

static void
fail_no_column(Parser *p, uint32_t at, const char *name)
{
	/* name = "alice" is the usual mistake */
	parser_fail_hint(
		p, at, "42703", parser_printf(p, "column \"%s\" does not exist", name),
		p->text.data[at] == '"' ?
			"String constants use single quotes; double quotes enclose a column name." :
		p->ntables == 0 ? "The query has no FROM clause." :
						  "");
}

static void
fail_no_table(Parser *p, uint32_t at, const char *table)
{
	parser_fail(p, at, "42P01", "missing FROM-clause entry for table \"%s\"",
				table);
}

/* ---- types ---- */

PgType
expr_type_named(Parser *p, uint32_t at, const char *name)
{
	bool is_pretended;
	const PgType type = sqltype_by_name(name, &is_pretended);

	if (is_pretended)
		parser_pretend(p, at, parser_printf(p, "type \"%s\"", name));
	if (type != PG_UNKNOWN)
		return type;
	parser_fail_hint(
		p, at, "42704", parser_printf(p, "type \"%s\" does not exist", name),
		"The console has text, bytea, boolean, smallint, integer, bigint, numeric, double precision, date, timestamp, timestamptz and interval.");
	return PG_TEXT;
}

PgType
expr_array_type(Parser *p, uint32_t at, PgType element)
{
	const PgType type = sqltype_array(element);

	/* An array of objects keeps the names or numbers that it was given. */
	if (sqltype_kind(element) == SQL_KIND_OBJECT && element != PG_OID)
		parser_pretend(p, at, "an array of this type");
	if (type != PG_UNKNOWN)
		return type;
	parser_fail_hint(p, at, "0A000",
					 parser_printf(p, "arrays of type %s are not supported",
								   sqltype_title(element)),
					 "Cast the elements to text.");
	return PG_TEXT_ARRAY;
}

void
expr_convert(Parser *p, Expr *e, PgType type)
{
	if (e->type == type || type == PG_UNKNOWN)
		return;
	if (e->type == PG_UNKNOWN)
		settle(p, e, type);
	if (!e->is_null)
		e->text = conversion(p, e, type);
	e->type = type;
	collate(p, e);
}

void
expr_require(Parser *p, Expr *e, PgType type, const char *what)
{
	if (sqltype_is_implicit(e->type, type))
		expr_convert(p, e, type);
	else
		parser_fail_hint(
			p, e->at, "42804",
			parser_printf(p, "argument of %s must be type %s, not type %s",
						  what, sqltype_title(type), sqltype_title(e->type)),
			type == PG_BOOL ? "Compare the value with another, as in x <> 0." :
							  "Add an explicit cast.");
}

void
expr_print(Parser *p, Expr *e)
{
	const bool is_bool = e->type == PG_BOOL;

	check_cast(p, e, e->at, PG_TEXT);
	expr_convert(p, e, PG_TEXT);
	/* A cast gives "true", but a client is shown "t". */
	if (is_bool)
		e->text = text_fill(p, "substr(@, 1, 1)", e->text);
}

PgType
expr_common_type(Parser *p, PgType type, const Expr *e, const char *what)
{
	const PgType common = sqltype_common(type, e->type);

	if (common != PG_UNKNOWN || type == PG_UNKNOWN)
		return common;
	parser_fail_hint(p, e->at, "42804",
					 parser_printf(p, "%s types %s and %s cannot be matched",
								   what, sqltype_title(type),
								   sqltype_title(e->type)),
					 "Cast the values to one type.");
	return type;
}

PgType
expr_unify(Parser *p, const ExprList *list, const char *what)
{
	PgType type = PG_UNKNOWN;

	for (const Expr *e = list->first; e != NULL; e = e->next)
		type = expr_common_type(p, type, e, what);
	if (type == PG_UNKNOWN)
		type = PG_TEXT;
	for (Expr *e = list->first; e != NULL; e = e->next)
		expr_convert(p, e, type);
	return type;
}

Expr *
expr_cast(Parser *p, Expr *e, uint32_t at, PgType type)
{
	const PgType element = sqltype_element(type);
	Text text;
	Expr *result;

	check_cast(p, e, at, type);
	/* The empty piece keeps GROUP BY from taking x::bigint for x. */
	text = e->type == type ? (Text) {NULL, NULL} : text_literal(p, "");
	expr_convert(p, e, type);
	result = expr_make(p, e->at, type, (Binding) e->binding,
					   text_fill(p, "@@", expr_text(p, e, BIND_NONE), text), e,
					   NULL);
	result->is_never_null = e->is_never_null;
	result->has_weak_name = e->name == NULL || e->has_weak_name;
	result->name = !result->has_weak_name ?
					   e->name :
					   sqltype_name(element != PG_UNKNOWN ? element : type);
	return result;
}

static void
check_cast(Parser *p, const Expr *e, uint32_t at, PgType type)
{
	if (!sqltype_is_castable(e->type, type))
		parser_fail_hint(
			p, at, "42846",
			parser_printf(p, "cannot cast type %s to %s",
						  sqltype_title(e->type), sqltype_title(type)),
			sqltype_kind(e->type) == SQL_KIND_TIME || e->type == PG_INTERVAL ?
				"extract(epoch FROM x) gives a number of seconds." :
				"Convert the value by way of another type, such as text.");
}

/*
 * A constant or parameter is first used as a value of this type.  In SQLite it
 * is a text.  A constant is checked now, so that its error does not depend on
 * the rows.
 */
static void
settle(Parser *p, Expr *e, PgType type)
{
	ConsoleError error;

	e->type = PG_TEXT;
	if (e->parameter > 0)
	{
		PgType *known = &p->statement->parameters[e->parameter - 1];

		if (*known != PG_UNKNOWN && *known != type)
			parser_fail_hint(p, e->at, "42P08",
							 "inconsistent types deduced for a parameter",
							 "Cast the parameter where it first appears.");
		*known = type;
	}
	else if (!e->is_null && !is_valid_constant(e->string, type, &error))
		parser_fail_with(p, e->at, &error);
}

/* False with the error set. */
static bool
is_valid_constant(Bytes string, PgType type, ConsoleError *error)
{
	bool is_valid = true;
	SqlValue value;
	Buf unused = {0};

	if (sqltype_kind(type) == SQL_KIND_ARRAY)
		is_valid = sqlvalue_read_array(string, type, 0, &unused, error);
	else if (type == PG_BYTEA && utf8_is_text(string))
		is_valid = sqlvalue_read_bytea(string, &unused, error);
	else if (sqlvalue_has_type(type))
		is_valid = sqlvalue_read(string, type, 0, &value, error);
	buf_free(&unused);
	return is_valid;
}

/* The text of a value that is converted to the type. */
static Text
conversion(Parser *p, Expr *e, PgType type)
{
	const SqlKind from = sqltype_kind(e->type);
	const SqlKind to = sqltype_kind(type);
	const Text text = expr_text(p, e, BIND_NONE);

	/* These have the same form in SQLite. */
	if (from == to ?
			from != SQL_KIND_REAL && sqltype_is_implicit(e->type, type) :
			to == SQL_KIND_TEXT &&
				(from == SQL_KIND_ARRAY || from == SQL_KIND_BYTEA))
		return text;
	e->binding = BIND_WHOLE;
	if (to == SQL_KIND_OBJECT && from == SQL_KIND_TEXT && type != PG_OID)
		return text_fill(
			p, "@@)",
			text_literal(p, parser_printf(p, "pg_%s_in(", sqltype_name(type))),
			text);
	if (from == SQL_KIND_OBJECT && to == SQL_KIND_TEXT && e->type != PG_OID)
		return text_fill(p, "@@)",
						 text_literal(p, parser_printf(p, "pg_%s_out(",
													   sqltype_name(e->type))),
						 text);
	return text_fill(
		p, "pg_cast(@@@)", text,
		text_literal(p,
					 parser_printf(p, ", %d, %d, ",
								   from == SQL_KIND_OBJECT ? PG_OID : e->type,
								   to == SQL_KIND_OBJECT ? PG_OID : type)),
		text_position(p, e->at));
}
