/*
 * from.h
 *    The tables of a query: FROM, joins and WITH.
 *
 * Each thing in FROM appends its columns to the innermost scope.
 */
#ifndef CONSOLE_PARSER_FROM_H
#define CONSOLE_PARSER_FROM_H

#include "query.h"

/* one table, or several that are joined */
typedef struct From
{
	Text text;
	uint32_t first; /* of its columns in the scope, which follow each other */
	bool is_join;
	bool is_lateral;   /* it has a function of the tables before it */
	bool is_recursive; /* it has the WITH query that is being defined */
} From;

typedef struct Alias
{
	const char *name;  /* NULL: none */
	NameList *columns; /* NULL: none */
} Alias;

typedef enum JoinKind
{
	JOIN_INNER,
	JOIN_CROSS,
	JOIN_LEFT,
	JOIN_RIGHT
} JoinKind;

/* A table or a WITH query.  schema may be NULL. */
extern From from_table(Parser *p, uint32_t at, const char *schema,
					   const char *name, const Alias *alias);
extern From from_query(Parser *p, uint32_t at, Query *query,
					   const Alias *alias);
extern From from_function(Parser *p, Expr *call, const Alias *alias);

/* a, b */
extern From from_list(Parser *p, const From *a, const From *b);
/* on: NULL for CROSS JOIN */
extern From from_join(Parser *p, const From *a, JoinKind kind, const From *b,
					  Expr *on);
/* names: NULL for NATURAL JOIN */
extern From from_join_using(Parser *p, const From *a, JoinKind kind,
							const From *b, uint32_t at, const NameList *names);

/* TABLE name */
extern Query *from_table_query(Parser *p, uint32_t at, const char *schema,
							   const char *name);

/* ---- WITH ---- */

typedef struct NamedQuery NamedQuery;

/*
 * name (columns) AS, before its query.  previous: the one before it in the same
 * WITH, or NULL; is_recursive counts only for the first.
 */
extern NamedQuery *from_declare(Parser *p, NamedQuery *previous,
								bool is_recursive, uint32_t at,
								const Alias *alias);
/* The query before a UNION tells the columns of a recursive one. */
extern void from_note_union(Parser *p, const Query *query);
extern void from_define(Parser *p, NamedQuery *named, uint32_t at,
						Query *query);
/* Put WITH before the query, and forget its names.  last: of its queries */
extern Query *from_with(Parser *p, const NamedQuery *last, uint32_t at,
						Query *query);

#endif /* CONSOLE_PARSER_FROM_H */
