/*
 * scope.c
 *    What the columns in a SELECT refer to.
 */
#include "server.h"

/* this layer and below */
#include "scope.h"
#include "console/sqlfunctions.h"

struct Scope
{
	Scope *outer;
	Column *mentioned;
	Source *sources;  /* the newest first */
	bool has_unknown; /* and others */
};

static void settle(Parser *p, Column *column, const Source *source);

void
scope_open(Parser *p)
{
	Scope *scope = parser_alloc(p, sizeof(*scope));

	scope->outer = p->scope;
	p->scope = scope;
}

Scope *
scope_outer(const Scope *scope)
{
	return scope->outer;
}

/*
 * Leave a scope and resolve the columns that it mentions.  Unresolved columns
 * pass to the outer scope.
 */
void
scope_close(Parser *p)
{
	Scope *scope = p->scope;
	Column *next;

	Assert(scope != NULL);
	for (Column *column = scope->mentioned; column != NULL; column = next)
	{
		const Source *source = scope->sources;

		next = column->next;
		while (source != NULL && !parser_has_failed(p) &&
			   (strcmp(source->column, column->name) != 0 ||
				(column->table != NULL &&
				 strcmp(source->table, column->table) != 0)))
		{
			parser_spend(p, 1);
			source = source->next;
		}
		if (source != NULL)
			settle(p, column, source);
		else if (scope->outer != NULL)
		{
			column->next = scope->outer->mentioned;
			scope->outer->mentioned = column;
		}
		parser_spend(p, 1);
	}
	p->scope = scope->outer;
}

/*
 * Give a column the type of its source.  An element of a set is renamed to the
 * column `value` of json_each().
 */
static void
settle(Parser *p, Column *column, const Source *source)
{
	Assert(column->piece != NULL);
	if (source->type != PG_UNKNOWN)
	{
		column->type = source->type;
		column->is_guess = source->is_guess;
	}
	if (source->is_element)
	{
		Text text = text_fill(p, "@.value", text_name(p, source->table));

		/*
		 * the piece is already part of a text: it takes the bytes of the new
		 * ones
		 */
		column->piece->text = text_join(p, text);
		column->piece->len = (uint32_t) strlen(column->piece->text);
	}
}

/*
 * Note a reference to a column, and set *text.  The type is a guess until
 * scope_close(), because FROM may come later.
 */
Column *
scope_mention(Parser *p, const char *table, const char *name, Text *text)
{
	Column *column = parser_alloc(p, sizeof(*column));
	Text quoted = text_name(p, name);

	Assert(p->scope != NULL);
	if (table != NULL)
		quoted = text_fill(p, "@.@", text_name(p, table), quoted);
	*text = text_literal(p, text_join(p, quoted));
	column->piece = text->first;
	column->piece->is_column = true;
	column->table = table;
	column->name = name;
	if (sql_column_hook != NULL)
	{
		SqlColumn known = sql_column_hook(name);

		column->type = known.type;
		column->is_guess = true;
		column->has_nulls = known.has_nulls;
	}
	column->next = p->scope->mentioned;
	p->scope->mentioned = column;
	return column;
}

void
scope_add(Parser *p, const Source *source)
{
	Source *copy = parser_alloc(p, sizeof(*copy));

	*copy = *source;
	copy->next = p->scope->sources;
	p->scope->sources = copy;
}

void
scope_add_unknown(Parser *p)
{
	p->scope->has_unknown = true;
}

/*
 * The columns that `table.*` stands for, or `*` if table is NULL.  Returns NULL
 * if SQLite must expand the star.
 */
const Source *
scope_columns(Parser *p, const char *table)
{
	const Source *sources = p->scope->sources;
	Source *found = NULL;
	Source **end = &found;

	if (table == NULL && p->scope->has_unknown)
		return NULL;
	for (const Source *source = sources; source != NULL; source = source->next)
	{
		if (table != NULL && strcmp(source->table, table) != 0)
			continue;
		/* Of two columns with the same name, only * can mean the second one. */
		for (const Source *other = found; other != NULL; other = other->next)
		{
			parser_spend(p, 1);
			if (strcmp(other->column, source->column) == 0 &&
				strcmp(other->table, source->table) == 0)
				return NULL;
		}
		*end = parser_alloc(p, sizeof(*source));
		**end = *source;
		(*end)->next = NULL;
		end = &(*end)->next;
	}
	return found;
}
