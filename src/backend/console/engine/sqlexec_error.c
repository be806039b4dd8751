/*
 * sqlexec_error.c
 *    Errors of SQLite in PostgreSQL's words.
 *
 * Clients decide by the SQLSTATE, and people know the texts.  SQLite has a code
 * of its own for few errors; the others are recognised by the beginning of the
 * text.
 */
#include "server.h"

/* libraries */
#include <sqlite3.h>

/* this layer and below */
#include "authn/valuekeys.h"
#include "sqlexec_internal.h"

typedef struct Phrase
{
	const char *sqlite; /* how the text begins */
	const char *sqlstate;
	const char *message; /* NULL: the text of SQLite */
} Phrase;

static const Phrase phrases[] = {
	{"integer overflow", "22003", "bigint out of range"},
	{"Expression tree is too large", "54001", "statement is too complex"},
	{"parser stack overflow", "54001", "statement is too complex"},
	{"Recursion limit", "54001", "statement is too complex"},
	{"too many ", "54001", NULL},
	{"at most ", "54001", NULL},
	{"not authorized", "42501", "permission denied"},
};

static bool fail_by_code(int rc, ConsoleError *error);

/* Fill *error from SQLite's last error.  Always returns false. */
bool
sqlexec_fail(sqlite3 *db, int rc, ConsoleError *error)
{
	const char *text = sqlite3_errmsg(db);

	if (fail_by_code(rc & 0xff, error))
		return false;
	for (const Phrase *p = phrases; p < phrases + lengthof(phrases); p++)
		if (strncmp(text, p->sqlite, strlen(p->sqlite)) == 0)
			return console_fail(error, p->sqlstate, "%s",
								p->message != NULL ? p->message : text);
	/* The grammar has accepted the query, so this is a limit of SQLite. */
	(void) console_fail(error, "0A000", "this form of query is not supported");
	snprintf(error->detail, sizeof(error->detail), "SQLite reports: %s.", text);
	return console_hint(error, "Compute a part of it in a subquery in FROM.");
}

/* False: the code alone does not tell what is wrong. */
static bool
fail_by_code(int rc, ConsoleError *error)
{
	switch (rc)
	{
		case SQLITE_NOMEM:
			(void) console_fail(error, "53200", "out of memory");
			snprintf(
				error->detail, sizeof(error->detail),
				"The query needs more memory than a console connection is allowed to use.");
			snprintf(error->hint, sizeof(error->hint),
					 "Select fewer rows, or omit ORDER BY and GROUP BY.");
			return true;
		case SQLITE_CONSTRAINT:
			*error = *functions_raised_error();
			return true;
		case SQLITE_AUTH:
			(void) console_fail(error, "42501", "permission denied");
			return true;
		case SQLITE_BUSY:
		{
			const ErrCode cause = valuekeys_refine_error(ERR_NO_VALUE_KEY);

			(void) console_fail(error, err_info(cause)->sqlstate, "%s",
								err_info(cause)->text);
			return true;
		}
		case SQLITE_TOOBIG:
			(void) console_fail(error, "54000", "a value is too large");
			return true;
		case SQLITE_INTERRUPT:
			(void) console_fail(error, "57014",
								"canceling statement due to user request");
			return true;
		default:
			return false;
	}
}
