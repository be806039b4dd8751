/*
 * permissions.c
 *    clavsql dump, plan and apply: users and roles as a file.
 *
 * The server reads the files and makes the plan, so these commands only pass
 * texts on.  apply always names a plan.  So it changes what it has printed, or
 * nothing.  A plan that breaks a user must be named by the operator.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <unistd.h>

/* lib and utils */
#include "lib/file_utils.h"
#include "lib/utf8.h"

/* this program */
#include "clavsql.h"
#include "safetext.h"

/* the server takes statements of 1 MiB, and quotes are doubled */
#define MAX_FILE_BYTES (1024 * 1024)
#define EXPLAIN_WORD "EXPLAIN "

static bool make_statement(Session *session, const PlanOptions *options,
						   Buf *out);
static bool put_constant(Session *session, Buf *out, const char *before,
						 const char *text);
static const char *text_of(Buf *statement);
static char *read_permissions(Session *session, const char *path);
static void print_line(const Session *session, const char *line);

/*
 * Print the permissions file for all roles, or for those that match the
 * pattern.
 */
void
permissions_dump(Session *session, const char *pattern)
{
	Buf statement = {0};
	PGresult *rows = NULL;

	buf_printf(&statement, "DUMP PERMISSIONS");
	if (pattern == NULL ||
		put_constant(session, &statement, " FOR ROLES LIKE ", pattern))
		rows = query_fetch(session, text_of(&statement));
	for (int i = 0; i < PQntuples(rows); i++)
		print_line(session, PQgetvalue(rows, i, 0));
	PQclear(rows);
	buf_free(&statement);
}

/*
 * Print the plan for the files, and apply it if `applies` is set.  Without the
 * id of a reviewed plan, a plan that may break a user is not applied.  Returns
 * the exit status for the plan; errors are recorded in the session.
 */
int
permissions_plan(Session *session, const PlanOptions *options, bool applies)
{
	Buf statement = {0};
	PGresult *rows = make_statement(session, options, &statement) ?
						 query_fetch(session, text_of(&statement)) :
						 NULL;
	const char *plan_id = options->plan_id;
	const bool is_reviewed = plan_id != NULL;
	int status = EXIT_ALL_DONE;

	for (int i = 0; i < PQntuples(rows); i++)
	{
		const char *kind = PQgetvalue(rows, i, 0);
		const char *line = PQgetvalue(rows, i, 1);

		if (strcmp(kind, "plan") == 0)
		{
			fprintf(session->out, "-- plan %s\n", line);
			if (plan_id == NULL)
				plan_id = line;
			continue;
		}
		print_line(session, line);
		if (strcmp(kind, "change") == 0)
			status = EXIT_PLAN_DIFFERS;
		else if (strstr(kind, "break") != NULL)
			status = EXIT_PLAN_BREAKS;
	}
	if (applies && status == EXIT_PLAN_BREAKS && !is_reviewed)
		fprintf(
			stderr,
			"clavsql: nothing was changed, because the plan may revoke access that a user relies on\n"
			"HINT:  If this is intended, add --plan %s\n",
			plan_id);
	else if (applies && rows != NULL && plan_id != NULL)
	{
		if (put_constant(session, &statement, " IF PLAN ", plan_id))
			(void) query_run(session,
							 text_of(&statement) + strlen(EXPLAIN_WORD));
		status = EXIT_ALL_DONE;
	}
	PQclear(rows);
	buf_free(&statement);
	return status;
}

/*
 * Write EXPLAIN APPLY PERMISSIONS for the files and their scope.  A single file
 * needs no name in messages.  False after a message.
 */
static bool
make_statement(Session *session, const PlanOptions *options, Buf *out)
{
	bool is_made = true;

	buf_printf(out, EXPLAIN_WORD "APPLY PERMISSIONS");
	for (int i = 0; is_made && i < options->nfiles; i++)
	{
		char *text = read_permissions(session, options->files[i]);

		is_made = text != NULL &&
				  put_constant(session, out, i == 0 ? " " : ", ", text) &&
				  (options->nfiles == 1 ||
				   put_constant(session, out, " FROM ", options->files[i]));
		free(text);
	}
	for (int i = 0; is_made && i < options->nscope; i++)
	{
		buf_printf(out, "%s %s", i == 0 ? " WITHIN" : ",",
				   options->scope[i].keywords);
		is_made = put_constant(session, out, " ", options->scope[i].text);
	}
	return is_made;
}

/* Append `before` and then the text as a constant.  False after a message. */
static bool
put_constant(Session *session, Buf *out, const char *before, const char *text)
{
	char *constant = utf8_is_valid(bytes_from_cstr(text)) ?
						 PQescapeLiteral(session->conn, text, strlen(text)) :
						 NULL;

	if (constant == NULL)
	{
		session_fail(session, "clavsql: an argument is not valid UTF-8 text");
		return false;
	}
	buf_printf(out, "%s%s", before, constant);
	PQfreemem(constant);
	return true;
}

/* The statement as a string, which is valid until more is appended. */
static const char *
text_of(Buf *statement)
{
	buf_put_u8(statement, '\0');
	statement->len--;
	return (const char *) statement->data;
}

/* Returns the text, which the caller frees, or NULL after a message. */
static char *
read_permissions(Session *session, const char *path)
{
	/* the path may also name a pipe, as in <(command) */
	int fd = strcmp(path, "-") == 0 ? STDIN_FILENO :
									  open(path, O_RDONLY | O_CLOEXEC);
	Buf text = {0};
	int rc = fd < 0 ? errno : file_read_fd(fd, MAX_FILE_BYTES - 1, &text);
	const char *problem = NULL;

	if (fd > STDIN_FILENO)
		close(fd);
	if (rc != 0)
		problem = rc == EFBIG ? "it is larger than 1 MiB" : strerror(rc);
	else if (!utf8_is_text(buf_bytes(&text)))
		problem = "it is not valid UTF-8 text";
	buf_put_u8(&text, '\0');
	if (problem == NULL)
		return (char *) text.data;
	session_fail(session, "clavsql: could not read \"%s\": %s", path, problem);
	buf_free(&text);
	return NULL;
}

/*
 * Print a line from the server, made safe for display if it goes to a terminal.
 */
static void
print_line(const Session *session, const char *line)
{
	if (session->style.for_terminal && session->out == stdout)
		safetext_print(session->out, line);
	else
		fputs(line, session->out);
	fputc('\n', session->out);
}
