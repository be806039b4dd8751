/*
 * permissions.c
 *    clavsql dump, plan and apply: users and roles as a file.
 *
 * The server reads the file and makes the plan, so these commands only pass
 * texts on.  apply always names a plan.  So it changes what it has printed, or
 * nothing.  A plan that breaks a user must be named by the operator.
 */
#include "server.h"

/* lib and utils */
#include "lib/utf8.h"

/* this program */
#include "clavsql.h"
#include "safetext.h"

/* the server takes statements of 1 MiB, and quotes are doubled */
#define MAX_FILE_BYTES (1024 * 1024)

static char *read_file(Session *session, const char *path);
static void print_line(const Session *session, const char *line);

/*
 * Print the permissions file for all roles, or for those that match the
 * pattern.
 */
void
permissions_dump(Session *session, const char *pattern)
{
	PGresult *rows =
		pattern == NULL ?
			query_fetch(session, "DUMP PERMISSIONS") :
			query_fetch(session, "DUMP PERMISSIONS FOR ROLES LIKE %s", pattern);

	for (int i = 0; i < PQntuples(rows); i++)
		print_line(session, PQgetvalue(rows, i, 0));
	PQclear(rows);
}

/*
 * Print the plan for a file, and apply it if `applies` is set.  plan_id is the
 * id that the operator has reviewed, or NULL; without it, a plan that may break
 * a user is not applied.  Returns the exit status for the plan; errors are
 * recorded in the session.
 */
int
permissions_plan(Session *session, const char *path, bool applies,
				 const char *plan_id)
{
	char *text = read_file(session, path);
	PGresult *rows =
		text == NULL ?
			NULL :
			query_fetch(session, "EXPLAIN APPLY PERMISSIONS %s", text);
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
			"clavsql: nothing was changed, because the plan may break a user\n"
			"HINT:  If that is right, add --plan %s\n",
			plan_id);
	else if (applies && rows != NULL && plan_id != NULL)
	{
		(void) query_print(session, "APPLY PERMISSIONS %s IF PLAN %s", text,
						   plan_id);
		status = EXIT_ALL_DONE;
	}
	PQclear(rows);
	free(text);
	return status;
}

/* Returns the text, which the caller frees, or NULL after a message. */
static char *
read_file(Session *session, const char *path)
{
	FILE *file = strcmp(path, "-") == 0 ? stdin : fopen(path, "re");
	char *text = xmalloc(MAX_FILE_BYTES + 1);
	size_t len = file == NULL ? 0 : fread(text, 1, MAX_FILE_BYTES, file);
	const char *problem = NULL;

	text[len] = '\0';
	if (file == NULL || ferror(file))
		problem = strerror(errno);
	else if (len == MAX_FILE_BYTES)
		problem = "it is larger than 1 MiB";
	else if (strlen(text) != len || !utf8_is_valid(bytes_make(text, len)))
		problem = "it is not a text in UTF-8";
	if (file != NULL && file != stdin)
		fclose(file);
	if (problem == NULL)
		return text;
	session_fail(session, "clavsql: could not read \"%s\": %s", path, problem);
	free(text);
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
