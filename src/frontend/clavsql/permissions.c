/*
 * permissions.c
 *    clavsql dump, plan and apply: users and roles as a file.
 *
 * The server reads the file and makes the plan, so these commands only pass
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

static char *read_permissions(Session *session, const char *path);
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
	char *text = read_permissions(session, path);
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
			"clavsql: nothing was changed, because the plan may revoke access that a user relies on\n"
			"HINT:  If this is intended, add --plan %s\n",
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
	else if (memchr(text.data, '\0', text.len) != NULL ||
			 !utf8_is_valid(buf_bytes(&text)))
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
