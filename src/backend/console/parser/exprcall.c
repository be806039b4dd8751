/*
 * exprcall.c
 *    Function calls, CASE, arrays and rows in SQLite's dialect.
 */
#include "server.h"

/* this layer and below */
#include "expr.h"
#include "console/sqlfunctions.h"
#include "console/sqltypes.h"

static bool is_of_array(const SqlFunction *function, const Call *call);
static Expr *aggregate_of_array(Parser *p, const Call *call);
static Expr *unnest(Parser *p, const Call *call);
static Text function_name(Parser *p, const SqlFunction *function);
static const SqlFunction *find_function(Parser *p, const Call *call,
										uint32_t nargs);
static PgType match_all(Parser *p, ExprList *list);
static bool returns_set(const char *name);
static Expr *deepest(const ExprList *list);

/* Translate a function call, and derive the type of its result. */
Expr *
expr_call(Parser *p, const Call *call)
{
	uint32_t nargs = call->arguments == NULL ? 0 : call->arguments->n;
	const SqlFunction *function;
	Text arguments = {NULL, NULL};
	PgType type;
	Expr *e;

	if (strcmp(call->name, "unnest") == 0 && nargs == 1)
		return unnest(p, call);
	function = find_function(p, call, nargs);
	if (function != NULL && is_of_array(function, call))
		return aggregate_of_array(p, call);
	if (function == NULL)
		return expr_literal(p, call->at, PG_UNKNOWN, call->name, "NULL");
	type = function->type;
	if (type == PG_UNKNOWN && nargs > 0)
		type = match_all(p, call->arguments);
	/* the sum of many int4 may be longer */
	if (strcmp(function->name, "sum") == 0 &&
		sqltype_kind(type) == SQL_KIND_INTEGER)
		type = PG_INT8;

	/*
	 * With one argument, max() is an aggregate for SQLite, and coalesce() an
	 * error.
	 */
	if (function->nargs < 0 && function->type == PG_UNKNOWN && nargs == 1)
		e = expr_make(p, call->at, type, BIND_WHOLE,
					  text_fill(p, "(@)", expr_list_text(p, call->arguments)),
					  call->arguments->first, NULL);
	else
	{
		if (call->is_star)
			arguments = text_literal(p, "*");
		else if (nargs > 0)
			arguments = text_fill(p, call->is_distinct ? "DISTINCT @" : "@",
								  expr_list_text(p, call->arguments));
		e = expr_make(p, call->at, type, BIND_WHOLE,
					  text_fill(p, "@(@)@", function_name(p, function),
								arguments, call->tail),
					  nargs == 0 ? NULL : deepest(call->arguments), NULL);
	}
	e->name = call->name;
	e->is_set = returns_set(call->name);
	return e;
}

/*
 * SQLite 3.40 cannot sort in an aggregate, nor has string_agg(DISTINCT a, b).
 */
static bool
is_of_array(const SqlFunction *function, const Call *call)
{
	return (call->sorts != NULL && strcmp(function->name, "array_agg") == 0) ||
		   ((call->sorts != NULL || call->is_distinct) &&
			strcmp(function->name, "string_agg") == 0);
}

/*
 * array_agg(a ORDER BY a) and string_agg(a, b ORDER BY a), by way of an array.
 * Any other order would need the rows.
 */
static Expr *
aggregate_of_array(Parser *p, const Call *call)
{
	Expr *element = call->arguments->first;
	Expr *separator = element->next;
	const Sort *sort = call->sorts;
	Call plain = {.name = "array_agg",
				  .at = call->at,
				  .is_distinct = call->is_distinct,
				  .tail = call->tail};
	Expr *array;

	if (sort != NULL &&
		(sort->next != NULL || strcmp(text_join(p, sort->by->text),
									  text_join(p, element->text)) != 0))
		parser_fail(p, sort->by->at, "0A000",
					"%s() can be sorted by its own argument only", call->name);
	element->next = NULL;
	plain.arguments = expr_list(p, NULL, element);
	array = expr_call(p, &plain);
	if (sort != NULL)
		array->text = text_fill(p,
								sort->is_descending ? "pg_array_sort(@, 1)" :
													  "pg_array_sort(@, 0)",
								array->text);
	if (separator != NULL)
		array = expr_call_simple(p, call->at, "array_to_string", array,
								 separator, NULL);
	array->name = call->name;
	return array;
}

static Expr *
unnest(Parser *p, const Call *call)
{
	Expr *array = call->arguments->first;
	Expr *e;

	expr_match(p, array, PG_TEXT_ARRAY, false);
	e = expr_make(p, call->at, PG_TEXT, BIND_WHOLE,
				  expr_text(p, array, BIND_NONE), array, NULL);
	e->name = call->name;
	e->is_set = true;
	return e;
}

/* two of PostgreSQL's functions are keywords of SQLite */
static Text
function_name(Parser *p, const SqlFunction *function)
{
	const char *name = function->sqlite_name;

	return strcmp(name, "left") == 0 || strcmp(name, "right") == 0 ?
			   text_name(p, name) :
			   text_literal(p, name);
}

/* NULL with the error set. */
static const SqlFunction *
find_function(Parser *p, const Call *call, uint32_t nargs)
{
	const SqlFunction *function = sql_function(call->name, nargs);

	if (function != NULL)
		return function;
	if (sql_has_function(call->name))
		parser_fail(p, call->at, "42883",
					"function %s() does not exist with %u arguments",
					call->name, nargs);
	else
		parser_fail(p, call->at, "42883", "function %s() does not exist",
					call->name);
	return NULL;
}

/* Give all the type of the first whose type is known. */
static PgType
match_all(Parser *p, ExprList *list)
{
	PgType type = PG_UNKNOWN;

	for (const Expr *e = list->first; e != NULL && type == PG_UNKNOWN;
		 e = e->next)
		type = expr_type(e);
	for (Expr *e = list->first; e != NULL; e = e->next)
		expr_match(p, e, type, false);
	return type;
}

static bool
returns_set(const char *name)
{
	static const char *const sets[] = {"generate_series", "pg_get_keywords",
									   "pg_timezone_names"};

	for (size_t i = 0; i < lengthof(sets); i++)
		if (strcmp(sets[i], name) == 0)
			return true;
	return false;
}

static Expr *
deepest(const ExprList *list)
{
	Expr *found = list->first;

	for (Expr *e = list->first; e != NULL; e = e->next)
		if (e->depth > found->depth)
			found = e;
	return found;
}

/* A call with those of the three arguments that are not NULL. */
Expr *
expr_call_simple(Parser *p, uint32_t at, const char *name, Expr *a, Expr *b,
				 Expr *c)
{
	Call call = {.name = name, .at = at};

	if (a != NULL)
		call.arguments = expr_list(p, call.arguments, a);
	if (b != NULL)
		call.arguments = expr_list(p, call.arguments, b);
	if (c != NULL)
		call.arguments = expr_list(p, call.arguments, c);
	return expr_call(p, &call);
}

CaseExpr *
expr_when(Parser *p, CaseExpr *parts, Expr *condition, Expr *result)
{
	if (parts == NULL)
		parts = parser_alloc(p, sizeof(*parts));
	parts->conditions = expr_list(p, parts->conditions, condition);
	parts->results = expr_list(p, parts->results, result);
	return parts;
}

/*
 * Translate CASE, with or without a subject, and give all its results one type.
 */
Expr *
expr_case(Parser *p, uint32_t at, const CaseExpr *parts)
{
	Text text = text_literal(p, "CASE");
	PgType type = match_all(p, parts->results);
	Expr *condition = parts->conditions->first;
	Expr *e;

	Assert(parts->conditions->n == parts->results->n);
	if (parts->otherwise != NULL && type == PG_UNKNOWN)
	{
		type = expr_type(parts->otherwise);
		for (Expr *result = parts->results->first; result != NULL;
			 result = result->next)
			expr_match(p, result, type, false);
	}
	if (parts->subject != NULL)
	{
		for (Expr *when = condition; when != NULL; when = when->next)
			expr_match_both(p, parts->subject, when);
		text =
			text_fill(p, "@ @", text, expr_text(p, parts->subject, BIND_NONE));
	}
	for (Expr *result = parts->results->first; result != NULL;
		 result = result->next)
	{
		if (parts->subject == NULL)
			expr_match(p, condition, PG_BOOL, true);
		text = text_fill(p, "@ WHEN @ THEN @", text,
						 expr_text(p, condition, BIND_NONE),
						 expr_text(p, result, BIND_NONE));
		condition = condition->next;
	}
	if (parts->otherwise != NULL)
	{
		expr_match(p, parts->otherwise, type, false);
		text = text_fill(p, "@ ELSE @", text,
						 expr_text(p, parts->otherwise, BIND_NONE));
	}
	/* Constants alone make a text. */
	e = expr_make(p, at, type == PG_UNKNOWN ? PG_TEXT : type, BIND_WHOLE,
				  text_fill(p, "@ END", text), deepest(parts->conditions),
				  deepest(parts->results));
	if (parts->otherwise != NULL && parts->otherwise->depth >= e->depth)
		e->depth = parts->otherwise->depth + 1;
	e->name = parts->otherwise != NULL && parts->otherwise->name != NULL ?
				  parts->otherwise->name :
				  "case";
	return e;
}

/* Translate ARRAY[...]; elements is NULL for an empty array. */
Expr *
expr_array(Parser *p, uint32_t at, ExprList *elements)
{
	Expr *e;

	if (elements == NULL)
		e = expr_literal(p, at, PG_TEXT_ARRAY, NULL, "'{}'");
	else
		e = expr_make(p, at, PG_TEXT_ARRAY, BIND_WHOLE,
					  text_fill(p, "pg_array(@)", expr_list_text(p, elements)),
					  deepest(elements), NULL);
	e->name = "array";
	return e;
}

Expr *
expr_element(Parser *p, Expr *array, Expr *number)
{
	Expr *e = expr_make(p, array->at, PG_TEXT, BIND_WHOLE,
						text_fill(p, "pg_element(@, @)",
								  expr_text(p, array, BIND_NONE),
								  expr_text(p, number, BIND_NONE)),
						array, number);

	e->name = array->name;
	return e;
}

Expr *
expr_row(Parser *p, uint32_t at, ExprList *items)
{
	Expr *e = expr_make(p, at, PG_UNKNOWN, BIND_WHOLE,
						text_fill(p, "(@)", expr_list_text(p, items)),
						deepest(items), NULL);

	e->name = "row";
	e->row = items;
	return e;
}

/*
 * JDBC asks for the columns of indexes:
 * (information_schema._pg_expandarray(i.indkey)).n is their number, and .x the
 * column.  There are no indexes with several columns, so the first element will
 * do.
 */
Expr *
expr_field(Parser *p, Expr *row, const char *field)
{
	Expr *e;

	if (strcmp(field, "n") == 0)
		e = expr_literal(p, row->at, PG_INT4, NULL, "1");
	else if (strcmp(field, "x") == 0)
		e = expr_make(
			p, row->at, PG_INT4, BIND_WHOLE,
			text_fill(p, "pg_element(@, 1)", expr_text(p, row, BIND_NONE)), row,
			NULL);
	else
	{
		parser_fail(p, row->at, "42703",
					"column \"%s\" not found in data type record", field);
		return row;
	}
	e->name = field;
	return e;
}
