/*
 * query.h
 *    SELECT and its kind: put together in SQLite's dialect.
 *
 * The scope of a SELECT (scope.h) is opened at its first word, and closed by
 * query_end(): ORDER BY, which comes last, may name the same columns.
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
/* ("a", "b"); empty without a list */
extern Text query_name_list_text(Parser *p, const NameList *names);

/* ---- one SELECT ---- */

typedef struct SelectParts
{
	bool is_distinct;
	ExprList *columns;
	Text from;	 /* without FROM; empty: none */
	Expr *where; /* NULL: none, as in the following */
	ExprList *group;
	Expr *having;
} SelectParts;

extern Query *query_select(Parser *p, const SelectParts *parts);
/* rows: each of them made by expr_row() */
extern Query *query_values(Parser *p, ExprList *rows);
/* TABLE name */
extern Query *query_table(Parser *p, uint32_t at, const char *schema,
						  const char *name);

/* ---- several, and what follows ---- */

/* what: "UNION ALL" */
extern Query *query_combine(Parser *p, Query *a, const char *what, Query *b);

typedef struct QueryTail
{
	Sort *sorts; /* NULL: none, as in the following */
	Expr *limit;
	Expr *offset;
} QueryTail;

extern void query_tail(Parser *p, Query *query, const QueryTail *tail);
/*
 * The text behind ORDER BY.  query: whose columns may be meant by their number
 * or alias, or NULL.
 */
extern Text query_sort_text(Parser *p, const Query *query, Sort *sorts);

/*
 * name (columns) AS (query): known from now on.  Returns its text for
 * query_with().
 */
extern Text query_name(Parser *p, const char *name, const NameList *columns,
					   Query *query);
extern void query_with(Parser *p, Query *query, Text with);

/*
 * The query is complete.  Do this once, before it is used in any of the
 * following.
 */
extern Query *query_end(Parser *p, Query *query);

/* ---- a query inside of others ---- */
extern Expr *query_as_value(Parser *p, uint32_t at, Query *query);
extern Expr *query_as_array(Parser *p, uint32_t at, Query *query);
extern Expr *query_exists(Parser *p, uint32_t at, Query *query);
extern Expr *query_in(Parser *p, Expr *e, Query *query, bool is_negated);

/* e = ANY (query), e <> ALL (query); others are refused */
extern Expr *query_any(Parser *p, Expr *e, uint32_t at, const char *name,
					   Query *query, bool is_all);

/* ---- in FROM ---- */

typedef struct Alias
{
	const char *name;  /* NULL: none */
	NameList *columns; /* NULL: none */
} Alias;

extern Text query_from_table(Parser *p, uint32_t at, const char *schema,
							 const char *name, const Alias *alias);
extern Text query_from_query(Parser *p, Query *query, const Alias *alias);
extern Text query_from_function(Parser *p, Expr *call, const Alias *alias);

/* Put the whole into the statement: its text and its columns. */
extern void query_finish(Parser *p, Query *query);

#endif /* CONSOLE_PARSER_QUERY_H */
