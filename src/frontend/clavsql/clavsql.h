/*
 * clavsql.h
 *    What the parts of clavsql share: the session with the server.
 */
#ifndef CLAVSQL_H
#define CLAVSQL_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#include "connect.h"
#include "lib/buf.h"
#include "rowset.h"

/* exit statuses */
#define EXIT_ALL_DONE 0
#define EXIT_STATEMENT_FAILED 1
#define EXIT_NO_CONNECTION 2
#define EXIT_WRONG_USAGE 3
#define EXIT_PLAN_DIFFERS 4
#define EXIT_PLAN_BREAKS 5 /* it differs, and takes away what was used */

typedef struct Session
{
	Target target;
	char *user;	  /* of \c; the target points to it */
	PGconn *conn; /* NULL: it is lost */

	Style style;
	char *null_text; /* of \null; the style points to it */
	FILE *out;		 /* stdout, or the file of \o */
	bool uses_pager;
	bool shows_times;
	bool is_quiet; /* no greeting, no command tags such as GRANT */

	bool is_interactive;
	bool keeps_going;	 /* scripts go on after an error */
	bool has_failed;	 /* a statement, or a command */
	bool is_unreachable; /* no connection could be made */
	bool is_over;		 /* \q, or nothing more can be done */

	const char *source; /* name of the script, or NULL */
	uint32_t line;		/* of the statement in it */
	Buf last;			/* the last statement, for \watch */
	Buf edited;			/* the result of \e, which is read as input next */
} Session;

/* ---- session.c ---- */

/* Connect if there is no connection.  False after a message. */
extern bool session_connect(Session *session);
extern void session_close(Session *session);

/* Results go to this file from now on; the earlier one is closed. */
extern void session_set_output(Session *session, FILE *out);

/* An error of a command: a message, with file and line if it is in a script. */
extern void session_fail(Session *session, const char *format, ...)
	__attribute__((format(printf, 2, 3)));
/* "file:line: " before an error, as compilers write it */
extern void session_show_location(const Session *session);

/* ---- query.c: statements, and their results ---- */

/*
 * Run a statement and print its result or error.  False if it failed.  Ctrl-C
 * cancels it.
 */
extern bool query_run(Session *session, const char *statement);

/*
 * For queries of our own: each %s in the format becomes a string constant.
 * query_print() runs it like a statement of the user.  query_ask() returns the
 * rows; NULL, without a message, if there are none to be had (PQntuples() and
 * PQclear() take NULL).
 */
extern bool query_print(Session *session, const char *format, ...)
	__attribute__((format(printf, 2, 3)));
extern PGresult *query_ask(Session *session, const char *format, ...)
	__attribute__((format(printf, 2, 3)));

/*
 * Return the rows of a complete statement.  After an error, which is shown and
 * counts as a failure, the result is NULL.
 */
extern PGresult *query_fetch(Session *session, const char *statement);

/* ---- permissions.c: dump, plan and apply ---- */

/* pattern: of the roles; NULL: all roles and users */
extern void permissions_dump(Session *session, const char *pattern);

/* --name-prefix, --key-prefix or --shared-role */
typedef struct ScopeOption
{
	const char *keywords; /* of its item after WITHIN */
	const char *text;
} ScopeOption;

typedef struct PlanOptions
{
	char **files; /* their paths; "-" is stdin */
	int nfiles;
	ScopeOption *scope; /* none: anything may change */
	int nscope;
	int nname_prefixes;
	const char *plan_id; /* that the operator has reviewed; NULL: none */
} PlanOptions;

/*
 * Print the plan for the files, and apply it if wanted.  Returns the exit
 * status, unless the session has failed.
 */
extern int permissions_plan(Session *session, const PlanOptions *options,
							bool applies);

/* ---- result.c: where results go ---- */

/* How much of a result is printed already, if it comes in parts. */
typedef struct PrintProgress
{
	uint64_t nrows;
	bool has_begun;
} PrintProgress;

/* true if results should come row by row, because nothing needs all of them */
extern bool result_comes_in_parts(const Session *session);

/* Print rows.  is_last: no others follow. */
extern void result_print(Session *session, PrintProgress *progress,
						 const PGresult *result, bool is_last);

/* ---- input.c: texts with statements and commands ---- */

/* False if the file cannot be read.  "-" is stdin. */
extern bool input_run_file(Session *session, const char *path);
extern void input_run_text(Session *session, const char *text);
extern void input_run_terminal(Session *session);

/* ---- command.c: what begins with a backslash ---- */

/*
 * Run a command such as "\d keys".  `statement` is what was typed before it,
 * and becomes empty if the command has used it.
 */
extern void command_run(Session *session, const char *line, Buf *statement);
/* "\\?" and so on; NULL behind the last one */
extern const char *command_name(size_t i);

/* ---- external_editor.c ---- */

/*
 * \e: let the user edit the file, or the last statement if path is empty.  A
 * changed text is appended to session->edited.
 */
extern void external_editor_run(Session *session, const char *path);

/* ---- describe.c: \d and its kin ---- */

extern void describe_tables(Session *session, const char *argument);
extern void describe_table(Session *session, const char *argument);
extern void describe_users(Session *session, const char *argument);
extern void describe_roles(Session *session, const char *argument);

/* ---- help.c ---- */

extern void help_print_usage(FILE *out);
/* \h: one statement, or a list of all if the name is empty */
extern void help_print_statement(FILE *out, const char *name);

#endif /* CLAVSQL_H */
