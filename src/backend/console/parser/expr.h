/*
 * expr.h
 *    Expressions: PostgreSQL's on one side, SQLite's text with its type on the
 *    other.
 *
 * All functions return an expression, also after an error.  An expression may
 * be used once.  "at" is where it begins in the statement, for errors.
 */
#ifndef CONSOLE_PARSER_EXPR_H
#define CONSOLE_PARSER_EXPR_H

#include "console/sqltypes.h"
#include "parser.h"
#include "scope.h"

/*
 * How tightly SQLite binds the outermost operator; the operands of a tighter
 * one need parentheses.
 */
typedef enum Binding
{
	BIND_NONE,
	BIND_OR,
	BIND_AND,
	BIND_NOT,
	BIND_COMPARE, /* also IS, IN, LIKE, BETWEEN */
	BIND_BITS,
	BIND_CONCAT,
	BIND_WHOLE
} Binding;

typedef struct Expr
{
	struct Expr *next; /* in a list */
	Text text;
	PgType type;	  /* PG_UNKNOWN: a string constant, a parameter or NULL */
	const char *name; /* of its column; NULL: "?column?" */
	uint32_t at;
	uint32_t row_length; /* if it begins a row of VALUES */
	uint16_t depth;
	uint8_t binding;
	bool has_weak_name; /* a cast replaces it */
	bool is_never_null;
	bool is_set;   /* the text is an array of rows that have the type */
	bool is_alias; /* only a column of the select list has the bare name */

	/* if it is nothing but that; else false, NULL or 0 */
	bool is_constant;
	bool is_null;
	uint32_t parameter;
	Bytes string;
	const char *number;
	const char *bare_name; /* of a column, without a table */
} Expr;

typedef struct ExprList
{
	Expr *first;
	Expr *last;
	uint32_t n;
} ExprList;

/* list NULL: a new one */
extern ExprList *expr_list(Parser *p, ExprList *list, Expr *item);
/* list NULL: a new one.  more: not empty, and not to be used any more */
extern ExprList *expr_list_join(Parser *p, ExprList *list,
								const ExprList *more);

/*
 * The text of an expression, for use as an operand of this binding.  If its
 * type is still unknown, it becomes text.
 */
extern Text expr_text(Parser *p, Expr *e, Binding binding);
/* The same for a boolean.  what: "AND", for the error */
extern Text expr_condition(Parser *p, Expr *e, Binding binding,
						   const char *what);
/* The condition of a clause that allows no aggregates, such as "WHERE". */
extern Text expr_clause(Parser *p, Expr *e, const char *clause);
/* all of them, with commas */
extern Text expr_list_text(Parser *p, const ExprList *list);

/* A new expression.  a and b: its deepest parts, or NULL. */
extern Expr *expr_make(Parser *p, uint32_t at, PgType type, Binding binding,
					   Text text, const Expr *a, const Expr *b);
/* Do equal values of the type have different texts, such as 1.5 and 1.50? */
extern bool expr_needs_collation(PgType type);

/* ---- operands ---- */
extern Expr *expr_null(Parser *p, uint32_t at);
extern Expr *expr_bool(Parser *p, uint32_t at, bool value);
extern Expr *expr_string(Parser *p, uint32_t at, Bytes string);
extern Expr *expr_number(Parser *p, uint32_t at, const char *number);
extern Expr *expr_parameter(Parser *p, uint32_t at, uint32_t number);
extern Expr *expr_literal(Parser *p, uint32_t at, PgType type, const char *name,
						  const char *text);
/* table may be NULL */
extern Expr *expr_column(Parser *p, uint32_t at, const char *table,
						 const char *name);
extern Expr *expr_of_column(Parser *p, uint32_t at, Scope *scope,
							const Column *column);
/* The columns that * or table.* stands for; table may be NULL. */
extern ExprList *expr_star(Parser *p, uint32_t at, const char *table);
/* CURRENT_USER and the like */
extern Expr *expr_session_word(Parser *p, uint32_t at, const char *word);
/* Check that the schema exists, and return the name. */
extern const char *expr_in_schema(Parser *p, uint32_t at, const char *schema,
								  const char *name);

/* ---- types ---- */

/* These two refuse the statement if there is no such type. */
extern PgType expr_type_named(Parser *p, uint32_t at, const char *name);
extern PgType expr_array_type(Parser *p, uint32_t at, PgType element);

/* Change an expression to a type that it can be cast to. */
extern void expr_convert(Parser *p, Expr *e, PgType type);
/* The same where PostgreSQL needs no cast; else refuse it.  what: "LIMIT" */
extern void expr_require(Parser *p, Expr *e, PgType type, const char *what);
/* Change it to the text that a client would be shown. */
extern void expr_print(Parser *p, Expr *e);

/*
 * The type that e has in common with others of the given type, which is
 * PG_UNKNOWN at first.  what: "CASE", for the error if there is none.
 */
extern PgType expr_common_type(Parser *p, PgType type, const Expr *e,
							   const char *what);
/* Convert all to their common type, which is text if none has a type. */
extern PgType expr_unify(Parser *p, const ExprList *list, const char *what);

/* e::type.  at: of the type */
extern Expr *expr_cast(Parser *p, Expr *e, uint32_t at, PgType type);

/* ---- operators: exprop.c ---- */
extern Expr *expr_binary(Parser *p, Expr *a, uint32_t at, const char *name,
						 Expr *b);
extern Expr *expr_sign(Parser *p, uint32_t at, const char *name, Expr *e);
extern Expr *expr_and(Parser *p, Expr *a, Expr *b);
extern Expr *expr_or(Parser *p, Expr *a, Expr *b);
extern Expr *expr_not(Parser *p, uint32_t at, Expr *e);
/* what: "NULL", "TRUE", "NOT NULL" */
extern Expr *expr_is(Parser *p, Expr *e, const char *what);
extern Expr *expr_is_distinct(Parser *p, Expr *a, Expr *b, bool is_negated);
extern Expr *expr_between(Parser *p, Expr *e, Expr *low, Expr *high,
						  bool is_negated);
extern Expr *expr_in(Parser *p, Expr *e, ExprList *list, bool is_negated);
/* a = ANY (array), a <> ALL (array); others are refused */
extern Expr *expr_any(Parser *p, Expr *a, uint32_t at, const char *name,
					  Expr *array, bool is_all);
extern void expr_check_any(Parser *p, uint32_t at, const char *name,
						   bool is_all);
extern Expr *expr_collate(Parser *p, Expr *e, uint32_t at, const char *name);

/* LIKE pattern ESCAPE string: only the backslash, which escapes anyway */
extern void expr_check_escape(Parser *p, uint32_t at, Bytes string);

/* The type in which the operator compares the two; it may be refused. */
extern PgType expr_compared_type(Parser *p, PgType a, uint32_t at,
								 const char *name, PgType b);
/*
 * Convert an item that a subject is compared with to the type in which all its
 * items are compared.  Refuses it if PostgreSQL would compare the two more
 * exactly.
 */
extern void expr_convert_item(Parser *p, PgType subject, Expr *item,
							  PgType type);
/* Refuse a type whose order in SQLite is not PostgreSQL's. */
extern void expr_check_order(Parser *p, uint32_t at, PgType type);

/* ---- others: exprcall.c ---- */

/* a part of ORDER BY */
typedef struct Sort
{
	struct Sort *next;
	Expr *by;
	bool is_descending;
	const char *nulls; /* "first", "last", or NULL: PostgreSQL's rule */
	uint32_t nulls_at;
} Sort;

typedef struct Call
{
	const char *name;
	uint32_t at;
	ExprList *arguments; /* NULL: none */
	bool is_star;		 /* count(*) */
	bool is_distinct;
	const Sort *sorts; /* array_agg(a ORDER BY a), or NULL */
	Text filter;	   /* FILTER (...), or empty */
	Text over;		   /* OVER (...), or empty */
} Call;

/* Refuse an unknown function, before its arguments can cause other errors. */
extern void expr_check_function(Parser *p, uint32_t at, const char *name);
extern Expr *expr_call(Parser *p, const Call *call);
/*
 * the same for functions that the grammar writes itself, with up to three
 * arguments, NULL behind the last
 */
extern Expr *expr_call_simple(Parser *p, uint32_t at, const char *name, Expr *a,
							  Expr *b, Expr *c);

typedef struct CaseExpr
{
	Expr *subject; /* CASE subject WHEN, or NULL */
	ExprList *conditions;
	ExprList *results; /* as many */
	Expr *otherwise;   /* ELSE, or NULL */
} CaseExpr;

/* Add WHEN condition THEN result.  parts NULL: new ones */
extern CaseExpr *expr_when(Parser *p, CaseExpr *parts, Expr *condition,
						   Expr *result);
extern Expr *expr_case(Parser *p, uint32_t at, const CaseExpr *parts);

/* ARRAY[...] */
extern Expr *expr_array(Parser *p, uint32_t at, ExprList *elements);
extern Expr *expr_element(Parser *p, Expr *array, Expr *number);
/* (row).field: only _pg_expandarray() makes such rows */
extern Expr *expr_field(Parser *p, Expr *row, const char *field);

#endif /* CONSOLE_PARSER_EXPR_H */
