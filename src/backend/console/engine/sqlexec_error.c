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
	const char *format; /* %s: the rest of the text; none: the text of SQLite */
} Phrase;

static const Phrase phrases[] = {
	{"no such table: ", "42P01", "relation \"%s\" does not exist"},
	/* newer versions of SQLite quote the name, and add advice */
	{"no such column: \"", "42703", "column \"%s\" does not exist"},
	{"no such column: ", "42703", "column \"%s\" does not exist"},
	{"no such function: ", "42883", "function %s() does not exist"},
	{"wrong number of arguments to function ", "42883",
	 "function %s does not exist with this number of arguments"},
	{"ambiguous column name: ", "42702",
	 "column reference \"%s\" is ambiguous"},
	{"misuse of aggregate", "42803",
	 "aggregate functions are not allowed here"},
	{"misuse of window function", "42P20",
	 "window functions are not allowed here"},
	{"SELECTs to the left and right of ", "42601",
	 "each %s query must have the same number of columns"},
	{"Expression tree is too large", "54001", "statement is too complex"},
	{"parser stack overflow", "54001", "statement is too complex"},
	{"Recursion limit", "54001", "statement is too complex"},
	{"too many ", "54001", NULL},
	{"at most ", "54001", NULL},
	{"not authorized", "42501", "permission denied"},
	/* of our own functions */
	{"relation \"", "42P01", NULL},
	{"type \"", "42704", NULL},
	{"schema \"", "3F000", NULL},
	{"role \"", "42704", NULL},
	{"function \"", "42883", NULL},
	{"unrecognized configuration parameter", "42704", NULL},
	{"invalid input syntax", "22P02", NULL},
	{"invalid regular expression", "2201B", NULL},
	{"regular expression is too complex", "54001", NULL},
	{"not supported", "0A000", NULL},

	{"near ", "42601", "syntax error at or near %s"},
};

/* what SQLite says after the name that fills a phrase's %s */
static const char *const endings[] = {
	" do not have",
	": syntax error",
	"\" - should this be a string literal",
};

static bool fail_by_code(int rc, ConsoleError *error);

/* Fill *error from SQLite's last error.  Always returns false. */
bool
sqlexec_fail(sqlite3 *db, int rc, ConsoleError *error)
{
	const char *text = sqlite3_errmsg(db);

	if (fail_by_code(rc & 0xff, error))
		return false;
	for (size_t i = 0; i < lengthof(phrases); i++)
	{
		const Phrase *phrase = &phrases[i];
		size_t len = strlen(phrase->sqlite);
		char rest[256];

		if (strncmp(text, phrase->sqlite, len) != 0)
			continue;
		snprintf(rest, sizeof(rest), "%s", text + len);
		for (size_t j = 0; j < lengthof(endings); j++)
		{
			char *ending = strstr(rest, endings[j]);

			if (ending != NULL)
				*ending = '\0';
		}
		if (phrase->format == NULL)
			return console_fail(error, phrase->sqlstate, "%s", text);
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wformat-nonliteral"
		(void) console_fail(error, phrase->sqlstate, phrase->format, rest);
#pragma GCC diagnostic pop
		snprintf(error->name, sizeof(error->name), "%s", rest);
		/* name = "alice" is the usual mistake */
		if (strcmp(phrase->sqlstate, "42703") == 0)
			snprintf(
				error->hint, sizeof(error->hint),
				"String constants use single quotes; double quotes enclose a column name.");
		return false;
	}
	return console_fail(error, "22000", "%s", text);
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
