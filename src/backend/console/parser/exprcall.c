/*
 * exprcall.c
 *    Function calls, CASE and arrays in SQLite's dialect.
 */
#include "server.h"

/* system */
#include <ctype.h>

/* this layer and below */
#include "expr.h"

typedef enum FunctionKind
{
	FUNCTION_PLAIN,
	FUNCTION_FOR_CATALOGUE,
	FUNCTION_SET,
	FUNCTION_AGGREGATE,
	FUNCTION_WINDOW
} FunctionKind;

/* a line of sqlfunctionlist.h */
typedef struct Function
{
	const char *name;
	const char *arguments;
	PgType type;
	const char *sqlite_name;
	FunctionKind kind;
} Function;

static const Function functions[] = {
#define SQL_FUNCTION(name, arguments, type) \
	{#name, arguments, type, "\"" #name "\"", FUNCTION_PLAIN},
#define SQL_CATALOGUE(name, arguments, type) \
	{#name, arguments, type, #name, FUNCTION_FOR_CATALOGUE},
#define SQL_SET(name, arguments, type) \
	{#name, arguments, type, #name, FUNCTION_SET},
#define SQL_RENAMED(name, arguments, type, sqlite_name) \
	{#name, arguments, type, sqlite_name, FUNCTION_PLAIN},
#define SQL_AGGREGATE(name, arguments, type, sqlite_name) \
	{#name, arguments, type, sqlite_name, FUNCTION_AGGREGATE},
#define SQL_WINDOW(name, arguments, type) \
	{#name, arguments, type, #name, FUNCTION_WINDOW},
#include "console/sqlfunctionlist.h"
};

/* the letters of sqlfunctionlist.h that stand for one type */
static const PgType letter_types[128] = {
	['b'] = PG_BOOL,	  ['s'] = PG_INT2,		  ['i'] = PG_INT4,
	['l'] = PG_INT8,	  ['n'] = PG_NUMERIC,	  ['f'] = PG_FLOAT8,
	['t'] = PG_TEXT,	  ['y'] = PG_BYTEA,		  ['d'] = PG_DATE,
	['x'] = PG_TIMESTAMP, ['z'] = PG_TIMESTAMPTZ, ['v'] = PG_INTERVAL,
	['o'] = PG_OID,		  ['c'] = PG_REGCLASS,
};

static const Function *find_function(Parser *p, const Call *call);
static bool takes_all(const Function *function, const Call *call,
					  bool is_exact);
static bool takes(char letter, PgType type, bool is_exact);
static void check_form(Parser *p, const Function *function, const Call *call);
static PgType convert_arguments(Parser *p, const Function *function,
								const Call *call);
static Expr *write_call(Parser *p, const Function *function, const Call *call,
						PgType type);
static Expr *aggregate_to_array(Parser *p, const Function *function,
								const Call *call);
static PgType array_of(Parser *p, Expr *element);
static bool has_column(Parser *p, Text text);
static const Expr *deepest(const ExprList *list);

void
expr_check_function(Parser *p, uint32_t at, const char *name)
{
	for (size_t i = 0; i < lengthof(functions); i++)
		if (strcmp(functions[i].name, name) == 0)
			return;
	parser_fail_hint(
		p, at, "42883", parser_printf(p, "function %s() does not exist", name),
		"The manual's chapter on the console lists its functions.");
}

/* Choose the function by the types of the arguments, and translate the call. */
Expr *
expr_call(Parser *p, const Call *call)
{
	const Function *function = find_function(p, call);
	Expr *first = call->arguments == NULL ? NULL : call->arguments->first;
	const char *name = call->name;
	Expr *e;

	if (function != NULL)
		check_form(p, function, call);
	if (function == NULL || parser_has_failed(p))
		e = expr_null(p, call->at);
	else if (strcmp(name, "mod") == 0)
		e = expr_binary(p, first, call->at, "%", first->next);
	else if (strcmp(name, "date") == 0)
		e = expr_cast(p, first, call->at, PG_DATE);
	else if (strcmp(function->sqlite_name, "array_agg") == 0)
		e = aggregate_to_array(p, function, call);
	else
		e = write_call(p, function, call, convert_arguments(p, function, call));
	e->name = name;
	e->has_weak_name = false;
	return e;
}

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

/*
 * The line that has exactly these types, or else the first that they convert
 * to.  NULL with the error set.
 */
static const Function *
find_function(Parser *p, const Call *call)
{
	const Function *found = NULL;
	Text types = {NULL, NULL};

	parser_spend(p, lengthof(functions));
	for (const Function *f = functions; f < functions + lengthof(functions);
		 f++)
	{
		if (strcmp(f->name, call->name) != 0)
			continue;
		if (takes_all(f, call, true))
			return f;
		if (found == NULL && takes_all(f, call, false))
			found = f;
	}
	if (found != NULL)
		return found;
	for (const Expr *e = call->arguments == NULL ? NULL :
												   call->arguments->first;
		 e != NULL; e = e->next)
		types =
			text_list(p, types, ", ", text_literal(p, sqltype_title(e->type)));
	parser_fail_hint(
		p, call->at, "42883",
		parser_printf(p, "function %s(%s) does not exist", call->name,
					  text_join(p, types)),
		"Check the number of arguments, or cast them, as in x::numeric, x::float8 or x::text.");
	return NULL;
}

static bool
takes_all(const Function *function, const Call *call, bool is_exact)
{
	const char *letter = function->arguments;
	const Expr *e = call->arguments == NULL ? NULL : call->arguments->first;

	for (; e != NULL; e = e->next)
	{
		if (*letter == '+')
			letter--;
		if (*letter == '\0' || !takes(*letter++, e->type, is_exact))
			return false;
	}
	return *letter == '\0' || *letter == '+';
}

static bool
takes(char letter, PgType type, bool is_exact)
{
	const SqlKind kind = sqltype_kind(type);
	const PgType wanted = letter_types[tolower(letter)];

	if (kind == SQL_KIND_UNKNOWN && isupper(letter))
		return false;
	switch (tolower(letter))
	{
		case 'a':
			return kind == SQL_KIND_ARRAY;
		case 'm':
			return kind != SQL_KIND_BOOL && kind != SQL_KIND_BYTEA &&
				   kind != SQL_KIND_ARRAY;
		case 'w':
			return sqltype_is_implicit(type, PG_TEXT) ||
				   sqltype_is_implicit(type, PG_OID);
		default:
			break;
	}
	if (wanted == PG_UNKNOWN || wanted == type || type == PG_UNKNOWN)
		return true;
	/* PostgreSQL has functions of its own for numeric, which are more exact. */
	if (is_exact || (type == PG_NUMERIC && wanted == PG_FLOAT8))
		return false;
	return sqltype_is_implicit(type, wanted) ||
		   (kind == SQL_KIND_TEXT &&
			(wanted == PG_BYTEA || wanted == PG_REGCLASS));
}

/* Refuse *, DISTINCT, ORDER BY, FILTER and OVER where they do not belong. */
static void
check_form(Parser *p, const Function *function, const Call *call)
{
	const bool is_aggregate = function->kind == FUNCTION_AGGREGATE;
	const bool is_array = strcmp(function->sqlite_name, "array_agg") == 0;
	const bool has_over = !text_is_empty(call->over);
	const bool needs_over = function->kind == FUNCTION_WINDOW;
	const bool takes_over = needs_over || (is_aggregate && !is_array);

	if (function->kind == FUNCTION_FOR_CATALOGUE)
		parser_pretend(p, call->at,
					   parser_printf(p, "function %s()", call->name));
	if (call->is_star != (is_aggregate && call->arguments == NULL) ||
		(call->is_distinct && (!is_aggregate || has_over)) ||
		(call->sorts != NULL && !is_array) ||
		(!text_is_empty(call->filter) && !is_aggregate) ||
		(has_over ? !takes_over : needs_over))
		parser_fail_hint(
			p, call->at, "42809",
			parser_printf(p, "%s() cannot be called in this form", call->name),
			"Check its *, DISTINCT, ORDER BY, FILTER and OVER.");
}

/* Give each argument the type of its letter.  Returns that of the result. */
static PgType
convert_arguments(Parser *p, const Function *function, const Call *call)
{
	const char *letter = function->arguments;
	Expr *first = call->arguments == NULL ? NULL : call->arguments->first;
	PgType type = first == NULL ? PG_UNKNOWN : first->type;

	if (*letter == '=' || *letter == '<' || *letter == 'm')
	{
		const PgType common = expr_unify(p, call->arguments, call->name);

		if (*letter == '<')
			expr_check_order(p, call->at, common);
		/* nullif() gives its first argument, if = can take that unchanged */
		if (strcmp(call->name, "nullif") != 0 ||
			sqltype_kind(type) != sqltype_kind(common) || common == PG_FLOAT8)
			type = common;
	}
	for (Expr *e = first; e != NULL; e = e->next, letter += letter[1] != '+')
	{
		if (*letter == 'p')
			expr_print(p, e);
		/* A function reads the bytes of a key from its text. */
		else if (*letter != 'y' || e->type == PG_UNKNOWN)
			expr_convert(p, e, letter_types[tolower(*letter)]);
	}
	if (function->type != PG_UNKNOWN)
		return function->type;
	return function->kind == FUNCTION_SET ? sqltype_element(type) : type;
}

static Expr *
write_call(Parser *p, const Function *function, const Call *call, PgType type)
{
	const bool has_over = !text_is_empty(call->over);
	const PieceKind kind = has_over ? PIECE_WINDOW :
						   function->kind == FUNCTION_AGGREGATE ?
									  PIECE_AGGREGATE :
									  PIECE_PLAIN;
	Text rest = call->arguments == NULL ? (Text) {NULL, NULL} :
										  expr_list_text(p, call->arguments);
	Expr *e;

	/* SQLite's coalesce() needs two arguments. */
	rest = text_fill(p,
					 call->is_distinct					 ? "(DISTINCT @)@@" :
					 strcmp(call->name, "coalesce") == 0 ? "(@, NULL)@@" :
														   "(@)@@",
					 rest, call->filter, call->over);
	if (kind == PIECE_AGGREGATE)
		scope_aggregate(p, call->at, rest);
	if (kind == PIECE_WINDOW)
		scope_forbid_windows(p, rest, "a window function");
	e = expr_make(p, call->at, type, BIND_WHOLE,
				  text_fill(p, "@@",
							scope_piece(p, p->scope, kind, call->at, call->name,
										function->sqlite_name),
							rest),
				  deepest(call->arguments), NULL);
	/* The absolute value of the lowest integer needs a larger type. */
	if (strcmp(function->sqlite_name, "abs") == 0)
	{
		e->type = PG_INT8;
		e = expr_cast(p, e, call->at, type);
	}
	e->is_set = function->kind == FUNCTION_SET;
	return e;
}

/*
 * array_agg() and string_agg().  SQLite 3.40 cannot sort in an aggregate, so
 * the finished array is sorted.  Any other order would need the rows.
 */
static Expr *
aggregate_to_array(Parser *p, const Function *function, const Call *call)
{
	Expr *element = call->arguments->first;
	Expr *separator = element->next;
	const Sort *sort = call->sorts;
	const bool is_integer = sqltype_kind(element->type) == SQL_KIND_INTEGER ||
							element->type == PG_OID;
	Call plain = *call;
	Expr *e;

	if (sort != NULL && (sort->next != NULL || sort->nulls != NULL ||
						 !text_equal(p, sort->by->text, element->text)))
		parser_fail_hint(
			p, sort->by->at, "0A000",
			parser_printf(p, "%s() can be sorted by its own argument only",
						  call->name),
			"Sort the rows in a subquery.");
	if (separator != NULL && has_column(p, separator->text))
		parser_fail_hint(p, separator->at, "0A000",
						 "the separator must be the same for all rows",
						 "Join it to the value with ||.");
	plain.arguments = expr_list(p, NULL, element);
	e = write_call(p, function, &plain, array_of(p, element));
	if (sort != NULL || call->is_distinct)
		e->text =
			text_fill(p, "pg_array_sort(@, @)", e->text,
					  text_literal(p, parser_printf(p, "%d, %d", is_integer,
													sort != NULL &&
														sort->is_descending)));
	if (separator == NULL)
		return e;
	scope_forbid_aggregates(p, separator->text,
							"the arguments of an aggregate");
	return expr_make(p, call->at, PG_TEXT, BIND_WHOLE,
					 text_fill(p, "pg_array_join(@, @)", e->text,
							   expr_text(p, separator, BIND_NONE)),
					 e, separator);
}

/* Make the expression the text of an element, and return the array's type. */
static PgType
array_of(Parser *p, Expr *element)
{
	const PgType type = expr_array_type(
		p, element->at, element->type == PG_UNKNOWN ? PG_TEXT : element->type);

	expr_print(p, element);
	return type;
}

/* Does it name a column of any query? */
static bool
has_column(Parser *p, Text text)
{
	const Piece *piece = NULL;

	while ((piece = text_next(p, text, piece)) != NULL)
		if (piece->kind == PIECE_COLUMN)
			return true;
	return false;
}

static const Expr *
deepest(const ExprList *list)
{
	const Expr *found = list == NULL ? NULL : list->first;

	for (const Expr *e = found; e != NULL; e = e->next)
		if (e->depth > found->depth)
			found = e;
	return found;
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

/* Translate CASE, with or without a subject. */
Expr *
expr_case(Parser *p, uint32_t at, const CaseExpr *parts)
{
	Expr *subject = parts->subject;
	Expr *otherwise =
		parts->otherwise != NULL ? parts->otherwise : expr_null(p, at);
	const PgType type =
		expr_unify(p, expr_list(p, parts->results, otherwise), "CASE");
	PgType compared = PG_BOOL;
	Expr *result = parts->results->first;
	Text text = text_literal(p, "CASE");
	Expr *e;

	if (subject != NULL)
	{
		compared = subject->type == PG_UNKNOWN ? PG_TEXT : subject->type;
		for (Expr *when = parts->conditions->first; when; when = when->next)
		{
			if (when->type == PG_UNKNOWN)
				expr_convert(p, when, subject->type);
			compared = expr_compared_type(
				p, compared, when->at, "=",
				when->type == PG_UNKNOWN ? PG_TEXT : when->type);
		}
		for (Expr *when = parts->conditions->first; when; when = when->next)
			expr_convert_item(p, subject->type, when, compared);
		expr_convert(p, subject, compared);
		text = text_fill(p, "@@", text, expr_text(p, subject, BIND_NONE));
	}
	for (Expr *when = parts->conditions->first; when; when = when->next)
	{
		expr_require(p, when, compared, "CASE/WHEN");
		text =
			text_fill(p, "@ WHEN @ THEN @", text, expr_text(p, when, BIND_NONE),
					  expr_text(p, result, BIND_NONE));
		result = result->next;
	}
	Assert(result == otherwise);
	e = expr_make(
		p, at, type, BIND_WHOLE,
		text_fill(p, "@ ELSE @ END", text, expr_text(p, otherwise, BIND_NONE)),
		deepest(parts->conditions), deepest(parts->results));
	e->has_weak_name = otherwise->name == NULL || otherwise->has_weak_name;
	e->name = e->has_weak_name ? "case" : otherwise->name;
	return e;
}

Expr *
expr_array(Parser *p, uint32_t at, ExprList *elements)
{
	PgType type = expr_unify(p, elements, "ARRAY");
	Expr *e;

	for (Expr *element = elements->first; element; element = element->next)
		type = array_of(p, element);
	e = expr_make(p, at, type, BIND_WHOLE,
				  text_fill(p, "pg_array(@)", expr_list_text(p, elements)),
				  deepest(elements), NULL);
	e->name = "array";
	return e;
}

Expr *
expr_element(Parser *p, Expr *array, Expr *number)
{
	Expr *e;

	if (sqltype_kind(array->type) != SQL_KIND_ARRAY)
		parser_fail_hint(p, array->at, "42804",
						 parser_printf(p, "cannot subscript type %s",
									   sqltype_title(array->type)),
						 "Use substr() or split_part() for a part of a text.");
	expr_require(p, number, PG_INT4, "a subscript");
	e = expr_make(p, array->at, PG_TEXT, BIND_WHOLE,
				  text_fill(p, "pg_element(@, @)",
							expr_text(p, array, BIND_NONE),
							expr_text(p, number, BIND_NONE)),
				  array, number);
	e = expr_cast(p, e, array->at,
				  parser_has_failed(p) ? PG_TEXT :
										 sqltype_element(array->type));
	e->name = array->name;
	e->has_weak_name = array->has_weak_name;
	return e;
}

/*
 * JDBC asks for the columns of indexes:
 * (information_schema._pg_expandarray(i.indkey)).n is their number, and .x the
 * column.  There are no indexes, so the first element will do.
 */
Expr *
expr_field(Parser *p, Expr *row, const char *field)
{
	Expr *e = expr_number(p, row->at, "1");

	parser_pretend(p, row->at, "a field of a row");
	if (row->type != PG_INT2_ARRAY ||
		(strcmp(field, "n") != 0 && strcmp(field, "x") != 0))
		parser_fail(p, row->at, "42703",
					"column \"%s\" not found in data type %s", field,
					sqltype_title(row->type));
	if (strcmp(field, "x") == 0)
		e = expr_element(p, row, e);
	e->name = field;
	e->number = NULL;
	e->is_constant = false;
	return e;
}
