/*
 * scope.h
 *    What the names in a SELECT refer to, and the rules for aggregates.
 *
 * The parser resolves every name itself, by PostgreSQL's rules.  For SQLite,
 * each table gets a name that is unique in the statement, so SQLite's own rules
 * for names never decide anything.
 */
#ifndef CONSOLE_PARSER_SCOPE_H
#define CONSOLE_PARSER_SCOPE_H

#include "parser.h"

/* a column of something in FROM */
typedef struct Column
{
	const char *table; /* alias or name of the table; may be empty */
	const char *name;
	const char *sqlite; /* an operand that needs no parentheses */
	PgType type;
	bool is_hidden; /* * leaves it out */
	bool is_merged; /* USING has replaced it, so it needs its table's name */
	bool is_never_null;
} Column;

/* The names of one SELECT. */
typedef struct Scope
{
	struct Scope *outer;
	uint16_t level;	 /* the number of scopes around it */
	Column *columns; /* in the order of * */
	uint32_t ncolumns;
	uint32_t cap;
	uint32_t first_visible;	  /* ON sees only the tables of its join */
	struct ExprList *outputs; /* NULL until the select list is complete */
	struct Span *spans;		  /* see scope_note() */
} Scope;

extern void scope_open(Parser *p);
extern void scope_close(Parser *p);

/* Insert a copy into the innermost scope, before the column at this index. */
extern void scope_insert(Parser *p, uint32_t index, const Column *column);

/*
 * Look for a column in the columns from first up to end of a scope.  table may
 * be NULL.  Returns how many there are, and one of them in *found.
 */
extern uint32_t scope_search(Parser *p, const Scope *scope, uint32_t first,
							 uint32_t end, const char *table, const char *name,
							 Column **found);

/* Is there a visible table of this name in the scope? */
extern bool scope_has_table(Parser *p, const Scope *scope, const char *table);

/* ---- aggregates; these concern the innermost scope, unless one is given ---- */

/* A piece of the given kind that belongs to the scope. */
extern Text scope_piece(Parser *p, const Scope *scope, PieceKind kind,
						uint32_t at, const char *name, const char *sqlite);

/* Remember the text of an expression, because GROUP BY may repeat it. */
extern void scope_note(Parser *p, Scope *scope, Text text);

/* The first piece of this kind in the text that belongs to the scope. */
extern const Piece *scope_find_piece(Parser *p, const Scope *scope, Text text,
									 PieceKind kind);

/* Refuse window functions, or also aggregates, in a clause such as "WHERE". */
extern void scope_forbid_windows(Parser *p, Text text, const char *clause);
extern void scope_forbid_aggregates(Parser *p, Text text, const char *clause);

/* The text is the arguments of an aggregate, which begins at `at`. */
extern void scope_aggregate(Parser *p, uint32_t at, Text text);

/* The rows are grouped by this expression, wherever it has been noted. */
extern void scope_group(Parser *p, const Scope *scope, Text text);

/* Refuse columns that are neither grouped nor aggregated. */
extern void scope_check_grouped(Parser *p, const Scope *scope, Text text);

#endif /* CONSOLE_PARSER_SCOPE_H */
