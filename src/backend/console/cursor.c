/*
 * cursor.c
 *    Cursors: DECLARE, FETCH, CLOSE.
 *
 * A cursor has a portal of its own, which reads one version of the store.  It
 * ends with the transaction.
 */
#include "server.h"

/* lib and utils */
#include "utils/mmgr.h"

/* this layer and below */
#include "execute_internal.h"

#define MAX_CURSORS 64

static bool has_columns_of(const Prepared *fetch, const Statement *query);
static void close_cursor(ConsoleSession *session, ConsoleCursor *cursor);

/* Run DECLARE: bind the query to a second portal, which the new cursor owns. */
bool
cursor_declare(Portal *portal, ConsoleError *error)
{
	ConsoleSession *session = portal->prepared->session;
	const char *name = portal->prepared->statement->name;
	ConsoleCursor *cursor;

	Assert(portal->prepared->statement->kind == STATEMENT_DECLARE);
	Assert(!portal->is_cursor);
	if (session->transaction != 'T')
		return console_fail(
			error, "25P01",
			"DECLARE CURSOR can only be used in transaction blocks");
	if (cursor_find(session, name) != NULL)
		return console_fail(error, "42P03", "cursor \"%s\" already exists",
							name);
	if (session->ncursors >= MAX_CURSORS)
		return console_fail(error, "54000", "more than %d cursors are open",
							MAX_CURSORS);
	cursor = xcalloc(1, sizeof(*cursor));
	snprintf(cursor->name, sizeof(cursor->name), "%s", name);
	/* cannot fail within a good transaction */
	cursor->portal = execute_bind(portal->prepared, portal->values, error);
	cursor->portal->is_cursor = true;
	cursor->number = ++session->ndeclared;
	LIST_INSERT_HEAD(&session->cursors, cursor, link);
	session->ncursors++;
	return true;
}

/* May have to be called again, as execute_run(). */
ExecuteResult
cursor_fetch(Portal *portal, const RowSink *rows, ConsoleError *error)
{
	const Statement *s = portal->prepared->statement;
	ConsoleCursor *cursor = cursor_find(portal->prepared->session, s->name);
	ExecuteResult result = EXECUTE_DONE;
	uint64_t before;

	if (cursor == NULL)
	{
		(void) console_fail(error, "34000", "cursor \"%s\" does not exist",
							s->name);
		return EXECUTE_FAILED;
	}
	if (!has_columns_of(portal->prepared, cursor->portal->prepared->statement))
	{
		(void) console_fail(error, "0A000",
							"cached plan must not change result type");
		return EXECUTE_FAILED;
	}
	before = cursor->portal->nrows;
	if (s->number > 0)
		result = execute_run(cursor->portal,
							 s->number > UINT32_MAX ? 0 : (uint32_t) s->number,
							 rows, error);
	portal->nrows += cursor->portal->nrows - before;
	if (result != EXECUTE_DONE && result != EXECUTE_SUSPENDED)
		return result;
	snprintf(portal->tag, sizeof(portal->tag), "FETCH %" PRIu64, portal->nrows);
	return EXECUTE_DONE;
}

/*
 * Do the rows of the query fit the columns that the client was told?  Since the
 * FETCH was prepared, another cursor may have taken the name.
 */
static bool
has_columns_of(const Prepared *fetch, const Statement *query)
{
	if (fetch->ncolumns != query->ncolumns)
		return false;
	for (uint32_t i = 0; i < query->ncolumns; i++)
	{
		if (fetch->columns[i].type != query->columns[i].type ||
			strcmp(fetch->columns[i].name, query->columns[i].name) != 0)
			return false;
	}
	return true;
}

ConsoleCursor *
cursor_find(const ConsoleSession *session, const char *name)
{
	ConsoleCursor *cursor;

	LIST_FOREACH (cursor, &session->cursors, link)
	{
		if (strcmp(cursor->name, name) == 0)
			break;
	}
	return cursor;
}

/*
 * Close a cursor, or all cursors if name is NULL.  Returns false for an unknown
 * name.
 */
bool
cursor_close(ConsoleSession *session, const char *name)
{
	ConsoleCursor *cursor = LIST_FIRST(&session->cursors);
	bool is_found = name == NULL;

	while (cursor != NULL)
	{
		ConsoleCursor *next = LIST_NEXT(cursor, link);

		if (name == NULL || strcmp(cursor->name, name) == 0)
		{
			close_cursor(session, cursor);
			is_found = true;
		}
		cursor = next;
	}
	return is_found;
}

/* Close the cursors that were declared after the one with this number. */
void
cursor_close_after(ConsoleSession *session, uint64_t number)
{
	ConsoleCursor *newest;

	while ((newest = LIST_FIRST(&session->cursors)) != NULL &&
		   newest->number > number)
		close_cursor(session, newest);
}

static void
close_cursor(ConsoleSession *session, ConsoleCursor *cursor)
{
	LIST_REMOVE(cursor, link);
	session->ncursors--;
	execute_drop(cursor->portal);
	free(cursor);
}
