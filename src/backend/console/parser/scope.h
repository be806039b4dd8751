/*
 * scope.h
 *    What the columns in a SELECT refer to.
 *
 * PostgreSQL has functions in FROM whose column is named by an alias: FROM
 * unnest(roles) AS r.  In SQLite that is json_each(...) AS r, and its column is
 * r.value.  But the list of columns is parsed before FROM.  So each mention of
 * a column is remembered, and settled at the end of its SELECT.  The types of
 * columns that a sub-select makes are found in the same way.
 */
#ifndef CONSOLE_PARSER_SCOPE_H
#define CONSOLE_PARSER_SCOPE_H

#include "parser.h"

typedef struct Column
{
	struct Column *next;
	Piece *piece;
	const char *table; /* NULL: it is not said */
	const char *name;
	PgType type;   /* final when the SELECT has ended */
	bool is_guess; /* from sql_column_hook: good for operators, not for clients
					*/
	bool has_nulls;
} Column;

typedef struct Scope Scope;

extern void scope_open(Parser *p);
extern Scope *scope_outer(const Scope *scope);

/*
 * Settle what is mentioned in the innermost SELECT.  What is not of its own
 * FROM belongs to the one around it.
 */
extern void scope_close(Parser *p);

/* Mention a column. */
extern Column *scope_mention(Parser *p, const char *table, const char *name,
							 Text *text);

/* a column of something in FROM */
typedef struct Source
{
	struct Source *next;
	const char *table;
	const char *column;
	PgType type;	 /* PG_UNKNOWN: the text does not show it */
	bool is_guess;	 /* the type is that of other columns of this name */
	bool is_element; /* it is the value of a json_each() */
} Source;

/* FROM has this column.  Copies the source. */
extern void scope_add(Parser *p, const Source *source);

/* FROM has columns that the text does not show. */
extern void scope_add_unknown(Parser *p);

/*
 * What * means, or table.* if a table is given: the last column first.  NULL if
 * the text does not show it.
 */
extern const Source *scope_columns(Parser *p, const char *table);

#endif /* CONSOLE_PARSER_SCOPE_H */
