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
	BIND_EQUAL, /* also IS, IN, LIKE, BETWEEN */
	BIND_LESS,
	BIND_BITS,
	BIND_ADD,
	BIND_MULTIPLY,
	BIND_CONCAT,
	BIND_SIGN,
	BIND_WHOLE
} Binding;

typedef struct Expr
{
	struct Expr *next; /* in a list */
	Text text;
	PgType type;	  /* PG_UNKNOWN: SQLite knows it, or nobody */
	const char *name; /* of its column; NULL: "?column?" */
	uint32_t at;
	uint16_t depth;
	uint8_t binding;
	bool is_star; /* * or name.* */
	bool is_null;
	bool is_set;	/* an array whose elements are rows: unnest() */
	bool is_string; /* a constant whose form depends on what stands beside it */
	Bytes string;
	uint32_t parameter;			/* its number, or 0 */
	uint32_t ordinal;			/* it is this whole number, or 0 */
	const struct ExprList *row; /* it is (a, b) */
	Column *column;				/* it is only a column */
} Expr;

typedef struct ExprList
{
	Expr *first;
	Expr *last;
	uint32_t n;
} ExprList;

/* list NULL: a new one */
extern ExprList *expr_list(Parser *p, ExprList *list, Expr *item);
extern ExprList *expr_list_prepend(Expr *item, ExprList *list);
/* list NULL: a new one.  more: not empty, and not to be used any more */
extern ExprList *expr_list_join(Parser *p, ExprList *list,
								const ExprList *more);

/* The text of an expression, for use as an operand of this binding. */
extern Text expr_text(Parser *p, Expr *e, Binding binding);
/* The same for a condition: a constant or parameter is a boolean there. */
extern Text expr_condition(Parser *p, Expr *e, Binding binding);
/* all of them, with commas */
extern Text expr_list_text(Parser *p, const ExprList *list);
/* A new expression.  a and b: its deepest parts, or NULL. */
extern Expr *expr_make(Parser *p, uint32_t at, PgType type, Binding binding,
					   Text text, const Expr *a, const Expr *b);
extern PgType expr_type(const Expr *e);

/*
 * Give constants and parameters the form of a value of this type.  is_certain:
 * refuse what does not have it.
 */
extern void expr_match(Parser *p, Expr *e, PgType type, bool is_certain);

/* the same for two that are compared: one takes the form of the other */
extern void expr_match_both(Parser *p, Expr *a, Expr *b);

/* ---- operands ---- */
extern Expr *expr_string(Parser *p, uint32_t at, Bytes string);
extern Expr *expr_number(Parser *p, uint32_t at, const char *number);
extern Expr *expr_parameter(Parser *p, uint32_t at, uint32_t number);
extern Expr *expr_literal(Parser *p, uint32_t at, PgType type, const char *name,
						  const char *text);
extern Expr *expr_column(Parser *p, uint32_t at, const char *table,
						 const char *column);
/* * or table.* in a list of columns; table may be NULL */
extern Expr *expr_star(Parser *p, uint32_t at, const char *table);
/* CURRENT_USER and the like */
extern Expr *expr_session_word(Parser *p, uint32_t at, const char *word);

/* ---- operators ---- */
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

/* LIKE pattern ESCAPE string: only the backslash, which escapes anyway */
extern void expr_check_escape(Parser *p, uint32_t at, Bytes string);

/* ---- casts ---- */
extern Expr *expr_cast(Parser *p, Expr *e, PgType type);
/* Refuses the statement if there is no such type. */
extern PgType expr_type_named(Parser *p, uint32_t at, const char *name);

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
	Text tail;		   /* FILTER (...) OVER (...) */
} Call;

/* A function that returns a set gives an array of its rows. */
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

/* ARRAY[...]; NULL: empty */
extern Expr *expr_array(Parser *p, uint32_t at, ExprList *elements);
extern Expr *expr_element(Parser *p, Expr *array, Expr *number);
/* (a, b) */
extern Expr *expr_row(Parser *p, uint32_t at, ExprList *items);
/* (row).field: only _pg_expandarray() makes such rows */
extern Expr *expr_field(Parser *p, Expr *row, const char *field);

#endif /* CONSOLE_PARSER_EXPR_H */
