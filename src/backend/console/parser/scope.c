/*
 * scope.c
 *    What the names in a SELECT refer to, and the rules for aggregates.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"

/* this layer and below */
#include "scope.h"

typedef struct Span
{
	struct Span *next;
	Text text;
} Span;

static void mark_grouped(Parser *p, const Scope *scope, Text text);

void
scope_open(Parser *p)
{
	Scope *scope = parser_alloc(p, sizeof(*scope));

	scope->outer = p->scope;
	scope->level = p->scope == NULL ? 0 : p->scope->level + 1;
	p->scope = scope;
}

void
scope_close(Parser *p)
{
	Assert(p->scope->outer != NULL);
	p->scope = p->scope->outer;
}

void
scope_insert(Parser *p, uint32_t index, const Column *column)
{
	Scope *scope = p->scope;

	Assert(index <= scope->ncolumns);
	parser_spend(p, 2 * sizeof(*column) + scope->ncolumns - index);
	array_reserve(p->work_mcx, scope->columns, scope->cap, scope->ncolumns + 1);
	memmove(&scope->columns[index + 1], &scope->columns[index],
			(scope->ncolumns++ - index) * sizeof(*column));
	scope->columns[index] = *column;
}

uint32_t
scope_search(Parser *p, const Scope *scope, uint32_t first, uint32_t end,
			 const char *table, const char *name, Column **found)
{
	uint32_t n = 0;

	parser_spend(p, 1 + end - first);
	for (uint32_t i = first; i < end && !parser_has_failed(p); i++)
	{
		Column *column = &scope->columns[i];

		if (strcmp(column->name, name) != 0 ||
			(table == NULL ? column->is_merged :
							 strcmp(column->table, table) != 0))
			continue;
		*found = column;
		n++;
	}
	return n;
}

bool
scope_has_table(Parser *p, const Scope *scope, const char *table)
{
	parser_spend(p, scope->ncolumns);
	for (uint32_t i = scope->first_visible; i < scope->ncolumns; i++)
		if (strcmp(scope->columns[i].table, table) == 0)
			return true;
	return false;
}

/* ---- aggregates ---- */

Text
scope_piece(Parser *p, const Scope *scope, PieceKind kind, uint32_t at,
			const char *name, const char *sqlite)
{
	Text text = text_literal(p, sqlite);

	parser_spend(p, text.first->len / 16);
	text.first->kind = kind;
	text.first->name = name;
	text.first->at = at;
	text.first->level = scope->level;
	return text;
}

void
scope_note(Parser *p, Scope *scope, Text text)
{
	Span *span = parser_alloc(p, sizeof(*span));

	*span = (Span) {scope->spans, text};
	scope->spans = span;
}

const Piece *
scope_find_piece(Parser *p, const Scope *scope, Text text, PieceKind kind)
{
	const Piece *piece = NULL;

	while ((piece = text_next(p, text, piece)) != NULL)
		if (piece->kind == kind && piece->level == scope->level)
			break;
	return piece;
}

void
scope_forbid_windows(Parser *p, Text text, const char *clause)
{
	const Piece *piece = scope_find_piece(p, p->scope, text, PIECE_WINDOW);

	if (piece != NULL)
		parser_fail_hint(
			p, piece->at, "42P20",
			parser_printf(p, "window functions are not allowed in %s", clause),
			"Compute the value in a subquery.");
}

void
scope_forbid_aggregates(Parser *p, Text text, const char *clause)
{
	const Piece *piece = scope_find_piece(p, p->scope, text, PIECE_AGGREGATE);

	if (piece != NULL)
		parser_fail_hint(
			p, piece->at, "42803",
			parser_printf(p, "aggregate functions are not allowed in %s",
						  clause),
			"Use HAVING for a condition on groups, or compute the value in a subquery.");
	scope_forbid_windows(p, text, clause);
}

/* Of outer columns alone, it would be an aggregate of the outer query. */
void
scope_aggregate(Parser *p, uint32_t at, Text text)
{
	const bool has_own = scope_find_piece(p, p->scope, text, PIECE_COLUMN);

	scope_forbid_aggregates(p, text, "the arguments of an aggregate");
	for (const Piece *piece = NULL;
		 (piece = text_next(p, text, piece)) != NULL;)
		if (piece->kind == PIECE_COLUMN && piece->level < p->scope->level &&
			!has_own)
			parser_fail_hint(
				p, at, "0A000",
				"an aggregate of an outer query's columns is not supported",
				"Compute the aggregate in the outer query.");
	mark_grouped(p, p->scope, text);
}

void
scope_group(Parser *p, const Scope *scope, Text text)
{
	for (const Span *span = scope->spans; span != NULL && !parser_has_failed(p);
		 span = span->next)
		if (text_equal(p, span->text, text))
			mark_grouped(p, scope, span->text);
}

void
scope_check_grouped(Parser *p, const Scope *scope, Text text)
{
	for (const Piece *piece = NULL;
		 (piece = text_next(p, text, piece)) != NULL;)
		if (piece->kind == PIECE_COLUMN && piece->level == scope->level &&
			!piece->is_grouped)
			parser_fail_hint(
				p, piece->at, "42803",
				parser_printf(
					p,
					"column \"%s\" must appear in the GROUP BY clause or be used in an aggregate function",
					piece->name),
				"Add it to GROUP BY, or choose one of its values with min() or max().");
}

static void
mark_grouped(Parser *p, const Scope *scope, Text text)
{
	for (Piece *piece = NULL; (piece = text_next(p, text, piece)) != NULL;)
		piece->is_grouped |= piece->level == scope->level;
}
