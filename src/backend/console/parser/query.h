/*
 * query.h
 *    SELECT and its kind: put together in SQLite's dialect.
 *
 * In SQLite, the columns of each query are called column1, column2 and so on,
 * as those of VALUES are.
 */
#ifndef CONSOLE_PARSER_QUERY_H
#define CONSOLE_PARSER_QUERY_H

#include "expr.h"

typedef struct Query Query;

typedef struct NameList
{
	const char **items;
	uint32_t n;
	uint32_t cap;
} NameList;

/* list NULL: a new one */
extern NameList *query_name_list(Parser *p, NameList *list, const char *name);

/* ---- one SELECT, whose scope is open from its first word to HAVING ---- */

/* e AS name, or without the word AS: a list of this one column */
extern ExprList *query_alias(Parser *p, Expr *e, uint32_t at, const char *name,
							 bool has_as);
/* from: without the word FROM; empty if there is none */
extern Query *query_select(Parser *p, Text from, bool is_distinct,
						   ExprList *columns);
/* Add the clauses that are not NULL, and close the scope. */
extern void query_end_select(Parser *p, Query *query, Expr *where,
							 ExprList *group, Expr *having);

/* Append a row of VALUES to the list of all values, which is NULL at first. */
extern ExprList *query_row(Parser *p, uint32_t at, ExprList *values,
						   const ExprList *row);
/* Like a SELECT, VALUES has a scope, which this closes. */
extern Query *query_values(Parser *p, const ExprList *values);

/* ---- several, and what follows ---- */

/* what: "UNION ALL".  at: of b */
extern Query *query_combine(Parser *p, Query *a, uint32_t at, const char *what,
							Query *b);

/* ORDER BY is parsed between these two, so that it sees the query's names. */
extern void query_begin_sort(Parser *p, uint32_t at, Query *query);
extern void query_sort(Parser *p, Query *query, Sort *sorts);
/* The text behind the ORDER BY of a window. */
extern Text query_sort_text(Parser *p, Sort *sorts);

typedef struct Limits
{
	Expr *limit; /* NULL: none, as in the following */
	Expr *offset;
} Limits;

extern void query_limit(Parser *p, uint32_t at, Query *query,
						const Limits *limits);

/* with: the text behind the word WITH */
extern void query_with(Parser *p, uint32_t at, Query *query, Text with);
/*
 * May the query's last part name the whole?  SQLite runs that part for one row
 * at a time, so it must not have DISTINCT.
 */
extern bool query_can_recurse(const Query *query);

/* ---- a complete query; it can be used once ---- */

/* The names and types of its columns, in expressions of their own. */
extern ExprList *query_describe(Parser *p, const Query *query);
extern Text query_text(Parser *p, Query *query);

extern Expr *query_as_value(Parser *p, uint32_t at, Query *query);
extern Expr *query_as_array(Parser *p, uint32_t at, Query *query);
extern Expr *query_exists(Parser *p, uint32_t at, Query *query);
extern Expr *query_in(Parser *p, Expr *e, Query *query, bool is_negated);

/* e = ANY (query), e <> ALL (query); others are refused */
extern Expr *query_any(Parser *p, Expr *e, uint32_t at, const char *name,
					   Query *query, bool is_all);

/* Put the whole into the statement: its text and its columns. */
extern void query_finish(Parser *p, Query *query);

/* ---- things in FROM; each returns its text and adds its columns ---- */

/* A table or subquery whose columns are as described. */
extern Text query_add_table(Parser *p, Text source, const char *table,
							const ExprList *described);
/* The rows of a set-returning function. */
extern Text query_add_set(Parser *p, const Expr *set, const char *table,
						  const char *column);

#endif /* CONSOLE_PARSER_QUERY_H */
