/*
 * exprop.c
 *    Operators: the types that each one takes, and its text for SQLite.
 *
 * SQLite compares, but does no arithmetic: it would round, overflow into
 * floating point, and divide by zero without an error.
 */
#include "server.h"

/* this layer and below */
#include "expr.h"

/* an operator on two texts, or on two integers */
typedef struct Operator
{
	const char *name;
	const char *format;
	Binding binding;
} Operator;

/* arithmetic with times; operands convert implicitly to a and b */
typedef struct TimeOperator
{
	PgType a;
	const char *names; /* one character each */
	PgType b;
	PgType result;
} TimeOperator;

static const Operator operators[] = {
	{"~", "@ REGEXP @", BIND_COMPARE},
	{"!~", "@ NOT REGEXP @", BIND_COMPARE},
	{"~*", "@ REGEXP ('(?i)' || @)", BIND_COMPARE},
	{"!~*", "@ NOT REGEXP ('(?i)' || @)", BIND_COMPARE},
	{"~~", "@ LIKE @", BIND_COMPARE},
	{"!~~", "@ NOT LIKE @", BIND_COMPARE},
	{"~~*", "lower(@) LIKE lower(@)", BIND_COMPARE},
	{"!~~*", "lower(@) NOT LIKE lower(@)", BIND_COMPARE},
	{"&", "@ & @", BIND_BITS},
	{"|", "@ | @", BIND_BITS},
};

/* The first that fits is taken.  + and * also take their operands swapped. */
static const TimeOperator time_operators[] = {
	{PG_DATE, "-", PG_DATE, PG_INT4},
	{PG_DATE, "+-", PG_INT4, PG_DATE},
	{PG_TIMESTAMPTZ, "-", PG_TIMESTAMPTZ, PG_INTERVAL},
	{PG_TIMESTAMP, "+-", PG_INTERVAL, PG_TIMESTAMP},
	{PG_TIMESTAMPTZ, "+-", PG_INTERVAL, PG_TIMESTAMPTZ},
	{PG_INTERVAL, "+-", PG_INTERVAL, PG_INTERVAL},
	{PG_INTERVAL, "*/", PG_FLOAT8, PG_INTERVAL},
};

static Expr *compare(Parser *p, Expr *a, uint32_t at, const char *name,
					 Expr *b);
static Expr *arithmetic(Parser *p, Expr *a, uint32_t at, const char *name,
						Expr *b);
static Expr *time_arithmetic(Parser *p, Expr *a, const char *name, Expr *b);
static PgType operand_type(const Expr *e, char op, const Expr *other);
static Expr *operate(Parser *p, Expr *a, char op, Expr *b, PgType type);
static Expr *concatenate(Parser *p, Expr *a, uint32_t at, Expr *b);
static Text array_operand(Parser *p, Expr *e, PgType array);
static Expr *make_binary(Parser *p, PgType type, Binding binding,
						 const char *format, Expr *a, Expr *b);
static void fail_operator(Parser *p, PgType a, uint32_t at, const char *name,
						  PgType b);

Expr *
expr_binary(Parser *p, Expr *a, uint32_t at, const char *name, Expr *b)
{
	const PgType common = sqltype_common(a->type, b->type);

	if (name[1] == '\0' && strchr("+-*/%^", name[0]) != NULL)
		return arithmetic(p, a, at, name, b);
	if (strcmp(name, "||") == 0)
		return concatenate(p, a, at, b);
	if (parser_is_listed(name, "= <> < <= > >="))
		return compare(p, a, at, name, b);
	for (const Operator *op = operators; op < operators + lengthof(operators);
		 op++)
	{
		const bool is_bits = op->binding == BIND_BITS;

		if (strcmp(op->name, name) != 0)
			continue;
		if (is_bits ? sqltype_kind(common) != SQL_KIND_INTEGER :
					  !sqltype_is_implicit(a->type, PG_TEXT) ||
						  !sqltype_is_implicit(b->type, PG_TEXT))
			fail_operator(p, a->type, at, name, b->type);
		expr_convert(p, a, common);
		expr_convert(p, b, common);
		return make_binary(p, is_bits ? common : PG_BOOL, op->binding,
						   op->format, a, b);
	}
	parser_fail_hint(
		p, at, "42883",
		parser_printf(p, "operator does not exist: %.32s", name),
		"The manual's chapter on the console lists its operators.");
	return a;
}

Expr *
expr_sign(Parser *p, uint32_t at, const char *name, Expr *e)
{
	const SqlKind kind = sqltype_kind(e->type);
	Expr *factor;

	/* Many signs are reduced at once, and each would copy the number. */
	if (parser_has_failed(p))
		return e;
	/* The sign is part of a constant, so -2147483648 is an integer. */
	if (e->number != NULL && name[0] == '-')
		return expr_number(p, at,
						   e->number[0] == '-' ?
							   e->number + 1 :
							   parser_printf(p, "-%s", e->number));
	if (kind != SQL_KIND_INTEGER && kind != SQL_KIND_REAL &&
		(kind != SQL_KIND_INTERVAL || name[0] != '-'))
		parser_fail_hint(p, at, "42883",
						 parser_printf(p, "operator does not exist: %s %s",
									   name, sqltype_title(e->type)),
						 "Cast the value to a number.");
	factor = expr_number(p, at, name[0] == '-' ? "-1" : "1");
	if (kind != SQL_KIND_INTEGER)
		expr_convert(p, factor, e->type == PG_NUMERIC ? PG_NUMERIC : PG_FLOAT8);
	return operate(p, e, '*', factor, e->type);
}

Expr *
expr_and(Parser *p, Expr *a, Expr *b)
{
	return expr_make(p, a->at, PG_BOOL, BIND_AND,
					 text_fill(p, "@ AND @",
							   expr_condition(p, a, BIND_AND, "AND"),
							   expr_condition(p, b, BIND_AND + 1, "AND")),
					 a, b);
}

Expr *
expr_or(Parser *p, Expr *a, Expr *b)
{
	return expr_make(p, a->at, PG_BOOL, BIND_OR,
					 text_fill(p, "@ OR @", expr_condition(p, a, BIND_OR, "OR"),
							   expr_condition(p, b, BIND_OR + 1, "OR")),
					 a, b);
}

Expr *
expr_not(Parser *p, uint32_t at, Expr *e)
{
	return expr_make(
		p, at, PG_BOOL, BIND_NOT,
		text_fill(p, "NOT @", expr_condition(p, e, BIND_NOT + 1, "NOT")), e,
		NULL);
}

Expr *
expr_is(Parser *p, Expr *e, const char *what)
{
	if (strstr(what, "NULL") == NULL)
		expr_require(p, e, PG_BOOL, parser_printf(p, "IS %s", what));
	/* This tells nothing of a parameter's type. */
	if (e->type == PG_UNKNOWN)
		e->type = PG_TEXT;
	return expr_make(p, e->at, PG_BOOL, BIND_COMPARE,
					 text_fill(p, "@ IS @", expr_text(p, e, BIND_COMPARE + 1),
							   text_literal(p, what)),
					 e, NULL);
}

Expr *
expr_is_distinct(Parser *p, Expr *a, Expr *b, bool is_negated)
{
	return compare(p, a, b->at, is_negated ? "IS" : "IS NOT", b);
}

Expr *
expr_between(Parser *p, Expr *e, Expr *low, Expr *high, bool is_negated)
{
	PgType type;

	/* A string constant gets the type of e, whatever the other bound is. */
	if (low->type == PG_UNKNOWN)
		expr_convert(p, low, e->type);
	if (high->type == PG_UNKNOWN)
		expr_convert(p, high, e->type);
	if (e->type == PG_UNKNOWN && low->type != high->type)
		fail_operator(p, e->type, high->at, "<=", high->type);
	type = expr_compared_type(p, e->type, low->at, ">=", low->type);
	type = expr_compared_type(p, type, high->at, "<=", high->type);
	expr_convert_item(p, e->type, low, type);
	expr_convert_item(p, e->type, high, type);
	expr_convert(p, e, type);
	return expr_make(
		p, e->at, PG_BOOL, BIND_COMPARE,
		text_fill(p, is_negated ? "@ NOT BETWEEN @ AND @" : "@ BETWEEN @ AND @",
				  expr_text(p, e, BIND_COMPARE + 1),
				  expr_text(p, low, BIND_COMPARE + 1),
				  expr_text(p, high, BIND_COMPARE + 1)),
		e, low->depth > high->depth ? low : high);
}

Expr *
expr_in(Parser *p, Expr *e, ExprList *list, bool is_negated)
{
	PgType type = e->type;

	for (const Expr *item = list->first; item != NULL; item = item->next)
		if (item->type != PG_UNKNOWN)
			type = expr_compared_type(p, type, item->at, "=", item->type);
	for (Expr *item = list->first; item != NULL; item = item->next)
	{
		const Expr *string = e->type == PG_UNKNOWN ? e : item;
		const Expr *other = string == e ? item : e;

		/* PostgreSQL's choice would depend on which items are constants. */
		if (string->type == PG_UNKNOWN && !string->is_null && !other->is_null &&
			other->type != type && sqltype_kind(type) != SQL_KIND_TEXT &&
			type != PG_UNKNOWN)
			fail_operator(p, type, string->at, "=", string->type);
		expr_convert_item(p, e->type, item, type);
	}
	expr_convert(p, e, type);
	return expr_make(p, e->at, PG_BOOL, BIND_COMPARE,
					 text_fill(p, is_negated ? "@ NOT IN (@)" : "@ IN (@)",
							   expr_text(p, e, BIND_COMPARE + 1),
							   expr_list_text(p, list)),
					 e, list->first);
}

/* Translate `= ANY (array)` to IN, and `<> ALL (array)` to NOT IN. */
Expr *
expr_any(Parser *p, Expr *a, uint32_t at, const char *name, Expr *array,
		 bool is_all)
{
	Expr *element = expr_literal(p, array->at, PG_TEXT, NULL, "value");
	PgType type;

	expr_check_any(p, at, name, is_all);
	if (array->type == PG_UNKNOWN)
		expr_convert(
			p, array,
			expr_array_type(p, array->at,
							a->type == PG_UNKNOWN ? PG_TEXT : a->type));
	if (sqltype_kind(array->type) != SQL_KIND_ARRAY)
		expr_require(p, array, PG_TEXT_ARRAY, "ANY or ALL");
	expr_convert(p, element, sqltype_element(array->type));
	type = expr_compared_type(p, a->type, at, name, element->type);
	expr_convert(p, a, type);
	expr_convert(p, element, type);
	/* An array that is NULL gives NULL, as one with a NULL in it does. */
	return expr_make(
		p, a->at, PG_BOOL, BIND_COMPARE,
		text_fill(p, "@ @ (SELECT @ FROM json_each(pg_json(@, '[null]')))",
				  expr_text(p, a, BIND_COMPARE + 1),
				  text_literal(p, is_all ? "NOT IN" : "IN"), element->text,
				  expr_text(p, array, BIND_NONE)),
		a, array);
}

void
expr_check_any(Parser *p, uint32_t at, const char *name, bool is_all)
{
	if (strcmp(name, is_all ? "<>" : "=") != 0)
		parser_fail_hint(p, at, "0A000", "only = ANY and <> ALL are supported",
						 "Compare with min() or max(), or use EXISTS.");
}

Expr *
expr_collate(Parser *p, Expr *e, uint32_t at, const char *name)
{
	if (strcmp(name, "C") != 0 && strcmp(name, "default") != 0)
		parser_fail_hint(
			p, at, "42704",
			parser_printf(p, "collation \"%s\" does not exist", name),
			"Text is always sorted by its bytes, as in the collation \"C\".");
	if (sqltype_kind(e->type) != SQL_KIND_TEXT)
		expr_require(p, e, PG_TEXT, "COLLATE");
	(void) expr_text(p, e, BIND_NONE);
	e->bare_name = NULL;
	e->is_constant = false;
	return e;
}

void
expr_check_escape(Parser *p, uint32_t at, Bytes string)
{
	if (!bytes_equal_cstr(string, "\\"))
		parser_fail(p, at, "0A000",
					"LIKE supports only the backslash as an escape character");
}

PgType
expr_compared_type(Parser *p, PgType a, uint32_t at, const char *name, PgType b)
{
	const PgType type = sqltype_common(a, b);

	if (name[0] == '>' || (name[0] == '<' && name[1] != '>'))
		expr_check_order(p, at, type);
	if (type != PG_UNKNOWN)
		return type;
	/* Keys are text, but drivers pass their bytes as bytea. */
	if (a != b && !(a == PG_BYTEA && b == PG_TEXT) &&
		!(a == PG_TEXT && b == PG_BYTEA))
		fail_operator(p, a, at, name, b);
	return PG_TEXT;
}

void
expr_convert_item(Parser *p, PgType subject, Expr *item, PgType type)
{
	if (type == PG_FLOAT8 && subject != type && item->type != type &&
		(item->type == PG_INT8 ||
		 sqltype_common(subject, item->type) == PG_NUMERIC))
		parser_fail_hint(
			p, item->at, "42804",
			"exact numbers cannot be mixed with double precision here",
			"Cast the values to one type.");
	expr_convert(p, item, type);
}

void
expr_check_order(Parser *p, uint32_t at, PgType type)
{
	if (sqltype_kind(type) == SQL_KIND_ARRAY)
		parser_fail_hint(p, at, "0A000",
						 "the order of these arrays is not supported",
						 "Use an element, or cast the array to text.");
}

/* name is also SQLite's operator. */
static Expr *
compare(Parser *p, Expr *a, uint32_t at, const char *name, Expr *b)
{
	const PgType type = expr_compared_type(
		p, a->type, at, name[0] == 'I' ? "=" : name, b->type);

	expr_convert(p, a, type);
	expr_convert(p, b, type);
	/*
	 * The + keeps SQLite from building an index for a join.  In version 3.40,
	 * that would miss equal values whose texts differ in length.
	 */
	return make_binary(
		p, PG_BOOL, BIND_COMPARE,
		parser_printf(p, expr_needs_collation(type) ? "+(@ %s @)" : "@ %s @",
					  name),
		a, b);
}

static Expr *
arithmetic(Parser *p, Expr *a, uint32_t at, const char *name, Expr *b)
{
	const char op = name[0];
	PgType type = sqltype_common(a->type, b->type);
	const SqlKind kind = sqltype_kind(type);
	Expr *e = time_arithmetic(p, a, name, b);

	if (e != NULL)
		return e;
	if ((kind != SQL_KIND_INTEGER && kind != SQL_KIND_REAL) ||
		(op == '%' && type == PG_FLOAT8) || (op == '^' && type == PG_NUMERIC))
	{
		fail_operator(p, a->type, at, name, b->type);
		return a;
	}
	if (op == '^')
		type = PG_FLOAT8;
	expr_convert(p, a, type);
	expr_convert(p, b, type);
	return op == '^' ? make_binary(p, type, BIND_WHOLE, "power(@, @)", a, b) :
					   operate(p, a, op, b, type);
}

/* Returns NULL if none of time_operators[] fits. */
static Expr *
time_arithmetic(Parser *p, Expr *a, const char *name, Expr *b)
{
	const char op = name[0];

	for (size_t i = 0; i < 2 * lengthof(time_operators); i++)
	{
		const TimeOperator *o = &time_operators[i / 2];
		Expr *left = i % 2 == 0 ? a : b;
		Expr *right = i % 2 == 0 ? b : a;
		const PgType left_type = operand_type(left, op, right);
		const PgType right_type = operand_type(right, op, left);

		if (strchr(o->names, op) == NULL ||
			(left == b && op != '+' && op != '*') || left_type == PG_UNKNOWN ||
			!sqltype_is_implicit(left_type, o->a) ||
			!sqltype_is_implicit(right_type, o->b))
			continue;
		expr_convert(p, left, left_type);
		expr_convert(p, right, right_type);
		expr_convert(p, right, o->b);
		return operate(p, left, op, right, o->result);
	}
	return NULL;
}

/* The type of an operand.  That of a constant follows from the other one. */
static PgType
operand_type(const Expr *e, char op, const Expr *other)
{
	if (e->type != PG_UNKNOWN)
		return e->type;
	if (op == '+' &&
		(other->type == PG_TIMESTAMP || other->type == PG_TIMESTAMPTZ))
		return PG_INTERVAL;
	return other->type == PG_INTERVAL && (op == '*' || op == '/') ? PG_FLOAT8 :
																	other->type;
}

static Expr *
operate(Parser *p, Expr *a, char op, Expr *b, PgType type)
{
	return make_binary(
		p, type, BIND_WHOLE,
		parser_printf(p, "pg_operate(@, '%c', @, %d)", op, (int) type), a, b);
}

/* a || b: arrays with arrays or elements, or a text with anything else */
static Expr *
concatenate(Parser *p, Expr *a, uint32_t at, Expr *b)
{
	const PgType array = sqltype_kind(a->type) == SQL_KIND_ARRAY ? a->type :
						 sqltype_kind(b->type) == SQL_KIND_ARRAY ? b->type :
																   PG_UNKNOWN;

	if (array != PG_UNKNOWN)
		return expr_make(p, a->at, array, BIND_WHOLE,
						 text_fill(p, "pg_array_cat(@, @)",
								   array_operand(p, a, array),
								   array_operand(p, b, array)),
						 a, b);
	if ((!sqltype_is_implicit(a->type, PG_TEXT) &&
		 !sqltype_is_implicit(b->type, PG_TEXT)) ||
		a->type == PG_BYTEA || b->type == PG_BYTEA)
		fail_operator(p, a->type, at, "||", b->type);
	return make_binary(p, PG_TEXT, BIND_CONCAT, "@ || @",
					   expr_cast(p, a, at, PG_TEXT),
					   expr_cast(p, b, at, PG_TEXT));
}

/* An array of the type, which is made of e if that is an element. */
static Text
array_operand(Parser *p, Expr *e, PgType array)
{
	if (e->type == PG_UNKNOWN || sqltype_kind(e->type) == SQL_KIND_ARRAY)
	{
		expr_require(p, e, array, "||");
		return expr_text(p, e, BIND_NONE);
	}
	expr_require(p, e, sqltype_element(array), "||");
	expr_print(p, e);
	return text_fill(p, "pg_array(@)", expr_text(p, e, BIND_NONE));
}

/* binding: that of the format; BIND_WHOLE if it is a function call */
static Expr *
make_binary(Parser *p, PgType type, Binding binding, const char *format,
			Expr *a, Expr *b)
{
	const Binding right = binding == BIND_WHOLE	  ? BIND_NONE :
						  binding == BIND_COMPARE ? BIND_CONCAT :
													binding + 1;
	const Binding left =
		binding == BIND_WHOLE || binding == BIND_COMPARE ? right : binding;

	return expr_make(
		p, a->at, type, binding,
		text_fill(p, format, expr_text(p, a, left), expr_text(p, b, right)), a,
		b);
}

static void
fail_operator(Parser *p, PgType a, uint32_t at, const char *name, PgType b)
{
	const bool is_time_and_number = sqltype_kind(a) == SQL_KIND_TIME &&
									b != PG_UNKNOWN &&
									sqltype_is_implicit(b, PG_FLOAT8);

	parser_fail_hint(
		p, at, "42883",
		parser_printf(p, "operator does not exist: %s %.32s %s",
					  sqltype_title(a), name, sqltype_title(b)),
		is_time_and_number ?
			"Write an interval such as interval '1 day', or a time such as '2027-01-31'." :
			"Cast the operands to types that the operator takes.");
}
