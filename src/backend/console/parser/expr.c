/*
 * expr.c
 *    Operands, operators and casts in SQLite's dialect.
 *
 * The type of an expression is known as far as the text shows it.  That is
 * needed in three places: a constant beside a value takes its form (PostgreSQL
 * writes true as 't'); clients learn the types of columns and parameters before
 * a statement runs; and an oid of type regclass is shown as a name.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"

/* this layer and below */
#include "expr.h"
#include "console/sqlfunctions.h"
#include "console/sqltypes.h"

/* SQLite's limit is 1000, and it counts some of our expressions twice. */
#define MAX_DEPTH 900

typedef enum ResultRule
{
	GIVES_BOOL,
	GIVES_NUMBER, /* the wider type of both; times and intervals, too */
	GIVES_TEXT,
	GIVES_JSON,
	GIVES_FLOAT
} ResultRule;

static const PgType given_types[] = {
	[GIVES_BOOL] = PG_BOOL,
	[GIVES_TEXT] = PG_TEXT,
	[GIVES_JSON] = PG_JSON,
	[GIVES_FLOAT] = PG_FLOAT8,
};

typedef struct Operator
{
	const char *name;
	const char *format; /* SQLite's text of both operands */
	Binding binding;
	ResultRule gives;
} Operator;

static const Operator operators[] = {
	{"=", "@ = @", BIND_EQUAL, GIVES_BOOL},
	{"<>", "@ <> @", BIND_EQUAL, GIVES_BOOL},
	{"!=", "@ <> @", BIND_EQUAL, GIVES_BOOL},
	{"<", "@ < @", BIND_LESS, GIVES_BOOL},
	{">", "@ > @", BIND_LESS, GIVES_BOOL},
	{"<=", "@ <= @", BIND_LESS, GIVES_BOOL},
	{">=", "@ >= @", BIND_LESS, GIVES_BOOL},
	{"+", "@ + @", BIND_ADD, GIVES_NUMBER},
	{"-", "@ - @", BIND_ADD, GIVES_NUMBER},
	{"*", "@ * @", BIND_MULTIPLY, GIVES_NUMBER},
	{"/", "@ / @", BIND_MULTIPLY, GIVES_NUMBER},
	{"%", "@ % @", BIND_MULTIPLY, GIVES_NUMBER},
	{"^", "power(@, @)", BIND_NONE, GIVES_FLOAT},
	{"&", "@ & @", BIND_BITS, GIVES_NUMBER},
	{"|", "@ | @", BIND_BITS, GIVES_NUMBER},
	{"<<", "@ << @", BIND_BITS, GIVES_NUMBER},
	{">>", "@ >> @", BIND_BITS, GIVES_NUMBER},
	{"||", "@ || @", BIND_CONCAT, GIVES_TEXT},
	{"->", "@ -> @", BIND_CONCAT, GIVES_JSON},
	{"->>", "@ ->> @", BIND_CONCAT, GIVES_TEXT},
	{"~", "@ REGEXP @", BIND_EQUAL, GIVES_BOOL},
	{"!~", "@ NOT REGEXP @", BIND_EQUAL, GIVES_BOOL},
	{"~*", "@ REGEXP ('(?i)' || (@))", BIND_EQUAL, GIVES_BOOL},
	{"!~*", "@ NOT REGEXP ('(?i)' || (@))", BIND_EQUAL, GIVES_BOOL},
	{"~~", "@ LIKE @", BIND_EQUAL, GIVES_BOOL},
	{"!~~", "@ NOT LIKE @", BIND_EQUAL, GIVES_BOOL},
	{"~~*", "lower(@) LIKE lower(@)", BIND_EQUAL, GIVES_BOOL},
	{"!~~*", "lower(@) NOT LIKE lower(@)", BIND_EQUAL, GIVES_BOOL},
};

static const Operator *find_operator(const char *name);
static Expr *time_arithmetic(Parser *p, Expr *a, const char *name, Expr *b);
static void match_parameter(Parser *p, Expr *e, PgType type);
static void match_string(Parser *p, Expr *e, PgType type, bool is_certain);
static int bool_of(Bytes string);
static bool is_number(Bytes string);

ExprList *
expr_list(Parser *p, ExprList *list, Expr *item)
{
	return expr_list_join(p, list, &(ExprList) {item, item, 1});
}

/*
 * Link the items of `more` to the end of the list, which is created if it is
 * NULL.
 */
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

ExprList *
expr_list_prepend(Expr *item, ExprList *list)
{
	item->next = list->first;
	list->first = item;
	if (list->last == NULL)
		list->last = item;
	list->n++;
	return list;
}

Text
expr_text(Parser *p, Expr *e, Binding binding)
{
	if (e->is_set)
		parser_fail_hint(p, e->at, "0A000",
						 "set-returning functions are not supported here",
						 "Call it in FROM, or as a separate column.");
	if (e->binding < binding)
		return text_fill(p, "(@)", e->text);
	return e->text;
}

Text
expr_condition(Parser *p, Expr *e, Binding binding)
{
	expr_match(p, e, PG_BOOL, true);
	return expr_text(p, e, binding);
}

Text
expr_list_text(Parser *p, const ExprList *list)
{
	Text text = {NULL, NULL};

	for (Expr *e = list->first; e != NULL; e = e->next)
		text = text_list(p, text, ", ", expr_text(p, e, BIND_NONE));
	return text;
}

/*
 * Create an expression.  The operands a and b may be NULL; they serve only to
 * limit the depth.
 */
Expr *
expr_make(Parser *p, uint32_t at, PgType type, Binding binding, Text text,
		  const Expr *a, const Expr *b)
{
	Expr *e = parser_alloc(p, sizeof(*e));

	e->at = at;
	e->type = type;
	e->binding = (uint8_t) binding;
	e->text = text;
	e->depth = 1;
	if (a != NULL && a->depth >= e->depth)
		e->depth = a->depth + 1;
	if (b != NULL && b->depth >= e->depth)
		e->depth = b->depth + 1;
	if (e->depth > MAX_DEPTH)
		parser_fail(p, at, "54001",
					"statement is too long or too deeply nested");
	return e;
}

PgType
expr_type(const Expr *e)
{
	return e->column != NULL ? e->column->type : e->type;
}

/* ---- operands ---- */

Expr *
expr_string(Parser *p, uint32_t at, Bytes string)
{
	Expr *e = expr_make(p, at, PG_UNKNOWN, BIND_WHOLE, text_string(p, string),
						NULL, NULL);

	e->is_string = true;
	e->string = string;
	return e;
}

/*
 * A numeric constant, with the first of int4, int8 and numeric that can hold
 * it.
 */
Expr *
expr_number(Parser *p, uint32_t at, const char *number)
{
	PgType type = PG_NUMERIC;
	long long value = 0;
	Expr *e;

	if (strpbrk(number, ".eE") == NULL)
	{
		errno = 0;
		value = strtoll(number, NULL, 10);
		type = errno != 0 ? PG_NUMERIC : value > INT32_MAX ? PG_INT8 : PG_INT4;
	}
	e = expr_literal(p, at, type, NULL, number);
	e->ordinal = type == PG_INT4 ? (uint32_t) value : 0;
	return e;
}

/*
 * The parameter $number.  Extends the statement's list of parameters as needed.
 */
Expr *
expr_parameter(Parser *p, uint32_t at, uint32_t number)
{
	Statement *statement = p->statement;
	char *text = parser_alloc(p, 8);
	Expr *e;

	snprintf(text, 8, "?%u", number);
	if (number > statement->nparameters)
	{
		array_reserve(p->mcx, statement->parameters, p->parameter_cap, number);
		for (uint32_t i = statement->nparameters; i < number; i++)
			statement->parameters[i] = i < p->ntypes ? p->types[i] : PG_UNKNOWN;
		statement->nparameters = number;
	}
	e = expr_literal(p, at, PG_UNKNOWN, NULL, text);
	e->parameter = number;
	expr_match(p, e, statement->parameters[number - 1], true);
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

/* A reference to a column; table may be NULL. */
Expr *
expr_column(Parser *p, uint32_t at, const char *table, const char *column)
{
	Text text;
	Column *mention;
	Expr *e;

	/*
	 * Only descriptions of objects are looked up by it, and only for pg_class.
	 */
	if (strcmp(column, "tableoid") == 0)
		return expr_literal(p, at, PG_OID, column, "1259");
	mention = scope_mention(p, table, column, &text);
	e = expr_make(p, at, PG_UNKNOWN, BIND_WHOLE, text, NULL, NULL);
	e->column = mention;
	e->name = column;
	return e;
}

Expr *
expr_star(Parser *p, uint32_t at, const char *table)
{
	Text text = table == NULL ? text_literal(p, "*") :
								text_fill(p, "@.*", text_name(p, table));
	Expr *e = expr_make(p, at, PG_UNKNOWN, BIND_WHOLE, text, NULL, NULL);

	e->is_star = true;
	e->name = table;
	return e;
}

Expr *
expr_session_word(Parser *p, uint32_t at, const char *word)
{
	if (strcmp(word, "current_catalog") == 0)
		return expr_literal(p, at, PG_NAME, word, "current_database()");
	if (strcmp(word, "current_date") == 0)
		return expr_literal(p, at, PG_TIMESTAMPTZ, word,
							"date_trunc('day', now())");
	if (strstr(word, "timestamp") != NULL)
		return expr_literal(p, at, PG_TIMESTAMPTZ, word, "now()");
	return expr_literal(p, at, PG_NAME, word, "pg_current_user()");
}

/* ---- operators ---- */

/*
 * Translate `a name b`, with parentheses where SQLite's precedence needs them.
 */
Expr *
expr_binary(Parser *p, Expr *a, uint32_t at, const char *name, Expr *b)
{
	const Operator *op = find_operator(name);
	PgType type;
	Binding left;
	Expr *e;

	Assert(a != NULL && b != NULL);
	if (op == NULL)
	{
		parser_fail(p, at, "42883", "operator does not exist: %.32s", name);
		return a;
	}
	if (op->gives == GIVES_BOOL || op->gives == GIVES_NUMBER)
		expr_match_both(p, a, b);
	e = time_arithmetic(p, a, name, b);
	if (e != NULL)
		return e;
	if (strcmp(name, "||") == 0 &&
		(expr_type(a) == PG_TEXT_ARRAY || expr_type(b) == PG_TEXT_ARRAY))
		return expr_make(p, a->at, PG_TEXT_ARRAY, BIND_WHOLE,
						 text_fill(p, "pg_array_cat(@, @)",
								   expr_text(p, a, BIND_NONE),
								   expr_text(p, b, BIND_NONE)),
						 a, b);
	type = op->gives == GIVES_NUMBER ?
			   sqltype_wider(expr_type(a), expr_type(b)) :
			   given_types[op->gives];
	/*
	 * SQLite reads a chain of operators from the left, but a chain of
	 * comparisons confuses people.
	 */
	left = op->binding == BIND_NONE ? BIND_NONE :
									  op->binding + (op->gives == GIVES_BOOL);
	return expr_make(
		p, a->at, type, op->binding == BIND_NONE ? BIND_WHOLE : op->binding,
		text_fill(
			p, op->format, expr_text(p, a, left),
			expr_text(p, b,
					  op->binding == BIND_NONE ? BIND_NONE : op->binding + 1)),
		a, b);
}

static const Operator *
find_operator(const char *name)
{
	for (size_t i = 0; i < lengthof(operators); i++)
		if (strcmp(operators[i].name, name) == 0)
			return &operators[i];
	return NULL;
}

/*
 * time - interval, time + interval, interval + time, time - time; NULL: it is
 * none of these.
 */
static Expr *
time_arithmetic(Parser *p, Expr *a, const char *name, Expr *b)
{
	SqlKind left = sqltype_kind(expr_type(a));
	SqlKind right = sqltype_kind(expr_type(b));
	bool is_minus = strcmp(name, "-") == 0;

	if (!is_minus && strcmp(name, "+") != 0)
		return NULL;
	if (left == SQL_KIND_TIME && right == SQL_KIND_TIME && is_minus)
		return expr_make(p, a->at, PG_INTERVAL, BIND_WHOLE,
						 text_fill(p, "pg_time_diff(@, @)",
								   expr_text(p, a, BIND_NONE),
								   expr_text(p, b, BIND_NONE)),
						 a, b);
	if (left == SQL_KIND_INTERVAL && right == SQL_KIND_TIME && !is_minus)
		return time_arithmetic(p, b, name, a);
	if (right != SQL_KIND_INTERVAL || left == SQL_KIND_INTERVAL)
		return NULL;
	return expr_make(
		p, a->at, PG_TIMESTAMPTZ, BIND_WHOLE,
		text_fill(p, is_minus ? "pg_time_add(@, -@)" : "pg_time_add(@, @)",
				  expr_text(p, a, BIND_NONE), expr_text(p, b, BIND_WHOLE)),
		a, b);
}

Expr *
expr_sign(Parser *p, uint32_t at, const char *name, Expr *e)
{
	if (strcmp(name, "+") == 0)
		return e;
	if (strcmp(name, "-") != 0)
		parser_fail(p, at, "42883", "operator does not exist: %.32s", name);
	return expr_make(p, at, expr_type(e), BIND_SIGN,
					 text_fill(p, "-@", expr_text(p, e, BIND_WHOLE)), e, NULL);
}

Expr *
expr_and(Parser *p, Expr *a, Expr *b)
{
	return expr_make(p, a->at, PG_BOOL, BIND_AND,
					 text_fill(p, "@ AND @", expr_condition(p, a, BIND_AND),
							   expr_condition(p, b, BIND_AND + 1)),
					 a, b);
}

Expr *
expr_or(Parser *p, Expr *a, Expr *b)
{
	return expr_make(p, a->at, PG_BOOL, BIND_OR,
					 text_fill(p, "@ OR @", expr_condition(p, a, BIND_OR),
							   expr_condition(p, b, BIND_OR + 1)),
					 a, b);
}

Expr *
expr_not(Parser *p, uint32_t at, Expr *e)
{
	return expr_make(p, at, PG_BOOL, BIND_NOT,
					 text_fill(p, "NOT @", expr_condition(p, e, BIND_NOT + 1)),
					 e, NULL);
}

Expr *
expr_is(Parser *p, Expr *e, const char *what)
{
	return expr_make(p, e->at, PG_BOOL, BIND_EQUAL,
					 text_fill(p, "@ IS @", expr_text(p, e, BIND_LESS),
							   text_literal(p, what)),
					 e, NULL);
}

Expr *
expr_is_distinct(Parser *p, Expr *a, Expr *b, bool is_negated)
{
	expr_match_both(p, a, b);
	return expr_make(p, a->at, PG_BOOL, BIND_EQUAL,
					 text_fill(p, is_negated ? "@ IS @" : "@ IS NOT @",
							   expr_text(p, a, BIND_LESS),
							   expr_text(p, b, BIND_LESS)),
					 a, b);
}

Expr *
expr_between(Parser *p, Expr *e, Expr *low, Expr *high, bool is_negated)
{
	expr_match_both(p, e, low);
	expr_match_both(p, e, high);
	return expr_make(
		p, e->at, PG_BOOL, BIND_EQUAL,
		text_fill(p, is_negated ? "@ NOT BETWEEN @ AND @" : "@ BETWEEN @ AND @",
				  expr_text(p, e, BIND_LESS), expr_text(p, low, BIND_LESS),
				  expr_text(p, high, BIND_LESS)),
		e, low);
}

Expr *
expr_in(Parser *p, Expr *e, ExprList *list, bool is_negated)
{
	for (Expr *item = list->first; item != NULL; item = item->next)
		expr_match_both(p, e, item);
	return expr_make(p, e->at, PG_BOOL, BIND_EQUAL,
					 text_fill(p, is_negated ? "@ NOT IN (@)" : "@ IN (@)",
							   expr_text(p, e, BIND_LESS),
							   expr_list_text(p, list)),
					 e, list->first);
}

/* Translate `= ANY (array)` to IN, and `<> ALL (array)` to NOT IN. */
Expr *
expr_any(Parser *p, Expr *a, uint32_t at, const char *name, Expr *array,
		 bool is_all)
{
	bool is_supported = strcmp(name, is_all ? "<>" : "=") == 0;
	bool is_text = a->column == NULL && sqltype_kind(a->type) == SQL_KIND_TEXT;

	if (!is_supported)
		parser_fail(p, at, "0A000", "only = ANY and <> ALL are supported");
	expr_match(p, array, PG_TEXT_ARRAY, false);

	/*
	 * Beside a column SQLite compares by the type of the column.  Other texts
	 * have none, so that the element 1 would not be equal to '1'.
	 */
	return expr_make(
		p, a->at, PG_BOOL, BIND_EQUAL,
		text_fill(p, "@ @ (SELECT @ FROM json_each(pg_json(@)))",
				  expr_text(p, a, BIND_LESS),
				  text_literal(p, is_all ? "NOT IN" : "IN"),
				  text_literal(p, is_text ? "CAST(value AS TEXT)" : "value"),
				  expr_text(p, array, BIND_NONE)),
		a, array);
}

void
expr_check_escape(Parser *p, uint32_t at, Bytes string)
{
	if (!bytes_equal_cstr(string, "\\"))
		parser_fail(p, at, "0A000",
					"LIKE supports only the backslash as an escape character");
}

/* ---- constants beside values ---- */

void
expr_match_both(Parser *p, Expr *a, Expr *b)
{
	if (expr_type(b) != PG_UNKNOWN)
		expr_match(p, a, expr_type(b), false);
	else
		expr_match(p, b, expr_type(a), false);
}

void
expr_match(Parser *p, Expr *e, PgType type, bool is_certain)
{
	if (type == PG_UNKNOWN || e->type != PG_UNKNOWN)
		return;
	if (e->parameter > 0)
		match_parameter(p, e, type);
	else if (e->is_string)
		match_string(p, e, type, is_certain);
}

/*
 * The SQL executor binds each parameter as a text.  Beside a column SQLite
 * would make a number of it, but not elsewhere.
 */
static void
match_parameter(Parser *p, Expr *e, PgType type)
{
	PgType *known = &p->statement->parameters[e->parameter - 1];
	SqlKind kind = sqltype_kind(type);

	/* the client sends a name for a regclass */
	if (*known == PG_UNKNOWN)
		*known = kind == SQL_KIND_OBJECT || kind == SQL_KIND_INTERVAL ?
					 PG_TEXT :
					 type;
	if (kind == SQL_KIND_OBJECT)
		e->text = text_fill(
			p, "@@)", text_literal(p, sqltype_in_function(type)), e->text);
	else if (kind == SQL_KIND_BOOL)
		e->text = text_fill(p, "pg_bool(@)", e->text);
	else if (kind == SQL_KIND_INTEGER)
		e->text = text_fill(p, "CAST(@ AS INTEGER)", e->text);
	else if (kind == SQL_KIND_REAL)
		e->text = text_fill(p, "CAST(@ AS NUMERIC)", e->text);
	else if (kind == SQL_KIND_TIME)
		e->text = text_fill(p, "pg_timestamptz(@)", e->text);
	else if (kind == SQL_KIND_INTERVAL)
		e->text = text_fill(p, "pg_interval(@)", e->text);
	e->type = type;
}

/*
 * Give a string constant the type that its context expects.  A mismatch is an
 * error only if is_certain is set.
 */
static void
match_string(Parser *p, Expr *e, PgType type, bool is_certain)
{
	SqlKind kind = sqltype_kind(type);
	bool is_good = true;

	if (kind == SQL_KIND_BOOL)
	{
		is_good = bool_of(e->string) >= 0;
		if (is_good)
			e->text = text_literal(p, bool_of(e->string) ? "1" : "0");
	}
	else if (kind == SQL_KIND_INTEGER || kind == SQL_KIND_REAL)
	{
		is_good = is_number(e->string);
		if (is_good)
			e->text = text_literal(
				p, mcx_strndup(p->work_mcx, e->string.data, e->string.len));
	}
	else if (kind == SQL_KIND_TIME)
		e->text = text_fill(p, "pg_timestamptz(@)", e->text);
	else if (kind == SQL_KIND_INTERVAL)
		e->text = text_fill(p, "pg_interval(@)", e->text);
	else if (kind == SQL_KIND_OBJECT)
		e->text = text_fill(
			p, "@@)", text_literal(p, sqltype_in_function(type)), e->text);
	if (is_good)
		e->type = type;
	else if (is_certain)
		parser_fail(p, e->at, "22P02", "invalid input syntax for type %s",
					sqltype_name(type));
}

/* -1: neither */
static int
bool_of(Bytes string)
{
	static const char *const names[] = {"f", "false", "no",	 "off", "0",
										"t", "true",  "yes", "on",	"1"};

	for (size_t i = 0; i < lengthof(names); i++)
		if (bytes_equal_nocase(string, names[i]))
			return i >= lengthof(names) / 2;
	return -1;
}

/* such as SQLite reads: -12.5e3 */
static bool
is_number(Bytes string)
{
	size_t i = string.len > 0 && string.data[0] == '-';
	size_t ndigits = 0;

	for (; i < string.len && strchr("0123456789.", string.data[i]) != NULL &&
		   string.data[i] != 0;
		 i++)
		ndigits += string.data[i] != '.';
	return ndigits > 0 && i == string.len && string.len < 40 &&
		   bytes_find(string, '.') == memrchr(string.data, '.', string.len);
}

/* ---- casts ---- */

PgType
expr_type_named(Parser *p, uint32_t at, const char *name)
{
	PgType type = sqltype_by_name(name);

	if (type == PG_UNKNOWN)
		parser_fail(p, at, "42704", "type \"%s\" does not exist", name);
	return type;
}

/*
 * Translate a cast into SQLite's CAST, a conversion function, or just a change
 * of the noted type.
 */
Expr *
expr_cast(Parser *p, Expr *e, PgType type)
{
	SqlKind to = sqltype_kind(type);
	SqlKind from = sqltype_kind(expr_type(e));
	const char *name = e->name != NULL ? e->name : sqltype_name(type);
	const char *format = "@";
	bool is_known = expr_type(e) != PG_UNKNOWN;
	Expr *result;

	if (type == PG_TEXT_ARRAY && e->name == NULL)
		name = "text";
	expr_match(p, e, type, true);
	if (e->type == type || (is_known && from == to && to != SQL_KIND_OBJECT &&
							to != SQL_KIND_REAL))
		format = "@";
	else if (to == SQL_KIND_OBJECT)
		format =
			from == SQL_KIND_INTEGER || from == SQL_KIND_OBJECT ? "@" : NULL;
	else if (to == SQL_KIND_BOOL)
		format = "pg_bool(@)";
	else if (to == SQL_KIND_INTEGER)
		format = from == SQL_KIND_OBJECT || from == SQL_KIND_BOOL ?
					 "@" :
					 "CAST(@ AS INTEGER)";
	else if (to == SQL_KIND_REAL)
		format = type == PG_FLOAT8 ? "CAST(@ AS REAL)" : "CAST(@ AS NUMERIC)";
	else if (to == SQL_KIND_TIME)
		format = "pg_timestamptz(@)";
	else if (to == SQL_KIND_INTERVAL)
		format = "pg_interval(@)";
	else if (from == SQL_KIND_BOOL)
		format = "pg_bool_out(@)";
	else if (type != PG_TEXT_ARRAY && !e->is_null &&
			 (from != SQL_KIND_TEXT || !is_known))
		format = "CAST(@ AS TEXT)";

	if (format == NULL || (to == SQL_KIND_TEXT && from == SQL_KIND_OBJECT))
	{
		const char *function = format == NULL ?
								   sqltype_in_function(type) :
								   sqltype_out_function(expr_type(e));

		result = expr_make(p, e->at, type, BIND_WHOLE,
						   text_fill(p, "@@)", text_literal(p, function),
									 expr_text(p, e, BIND_NONE)),
						   e, NULL);
	}
	else if (strcmp(format, "@") == 0)
		result = expr_make(p, e->at, type, (Binding) e->binding,
						   expr_text(p, e, BIND_NONE), NULL, e);
	else
		result = expr_make(
			p, e->at, type, BIND_WHOLE,
			text_fill_array(p, format,
							(const Text[]) {expr_text(p, e, BIND_NONE)}, 1),
			e, NULL);
	result->name = name;
	result->is_null = e->is_null;
	return result;
}
