/*
 * command.c
 *    What begins with a backslash: commands for clavsql, not for the server.
 */
#include "server.h"

/* system */
#include <ctype.h>
#include <time.h>
#include <unistd.h>

/* lib and utils */
#include "utils/mmgr.h"

/* this program */
#include "clavsql.h"
#include "interrupt.h"
#include "nearest.h"
#include "password.h"

#define WATCH_SECONDS 2
#define MAX_WATCH_SECONDS 86400

typedef struct Command
{
	const char *name;
	/* argument: the rest of the line without blanks around it */
	void (*run)(Session *session, const char *argument);
	const char *operand;
	const char *text;
} Command;

static void run_help(Session *session, const char *argument);
static void run_statement_help(Session *session, const char *argument);
static void run_quit(Session *session, const char *argument);
static void run_expanded(Session *session, const char *argument);
static void run_json(Session *session, const char *argument);
static void run_csv(Session *session, const char *argument);
static void run_unaligned(Session *session, const char *argument);
static void run_rows_only(Session *session, const char *argument);
static void run_null(Session *session, const char *argument);
static void run_pager(Session *session, const char *argument);
static void run_output(Session *session, const char *argument);
static void run_script(Session *session, const char *argument);
static void run_again(Session *session, const char *argument);
static void run_watch(Session *session, const char *argument);
static void run_timing(Session *session, const char *argument);
static void run_connect(Session *session, const char *argument);
static void run_password(Session *session, const char *argument);
static void run_connection_info(Session *session, const char *argument);
static void run_shell(Session *session, const char *argument);

static const Command commands[] = {
	{"\\?", run_help, "", "show this help"},
	{"\\h", run_statement_help, "[STATEMENT]",
	 "show help on a statement, or list all statements"},
	{"\\q", run_quit, "", "quit (or use exit, quit or Ctrl-D)"},
	{"\\dt", describe_tables, "[PREFIX]", "list tables"},
	{"\\d", describe_table, "[TABLE]", "describe the columns of a table"},
	{"\\du", describe_users, "[PREFIX]", "list users and their roles"},
	{"\\dr", describe_roles, "[PREFIX]", "list roles and their permissions"},
	{"\\x", run_expanded, "", "toggle expanded output (one line per value)"},
	{"\\json", run_json, "", "toggle JSON output"},
	{"\\csv", run_csv, "", "toggle CSV output"},
	{"\\a", run_unaligned, "",
	 "toggle unaligned output (values separated by |)"},
	{"\\t", run_rows_only, "", "toggle the display of column names"},
	{"\\null", run_null, "[TEXT]", "set the text that is shown for NULL"},
	{"\\pager", run_pager, "", "toggle the use of $PAGER for long results"},
	{"\\o", run_output, "[FILE]",
	 "send results to a file, or back to the terminal"},
	{"\\i", run_script, "FILE", "run a script"},
	{"\\g", run_again, "", "run the current statement, or repeat the last one"},
	{"\\e", external_editor_run, "[FILE]",
	 "edit the statement or a file, and run it if changed"},
	{"\\watch", run_watch, "[SECONDS]",
	 "run the statement repeatedly until Ctrl-C"},
	{"\\timing", run_timing, "", "toggle the timing of statements"},
	{"\\c", run_connect, "[USER]", "reconnect, optionally as another user"},
	{"\\password", run_password, "[USER]", "change a password"},
	{"\\conninfo", run_connection_info, "",
	 "show the current user and connection"},
	{"\\!", run_shell, "[COMMAND]", "run a shell command"},
};

static const Command *find_command(const char *name);
static void toggle_format(Session *session, Format format);
static void say(Session *session, const char *text);
static char *ask_new_password(Session *session, const char *user);

/*
 * Run a backslash command.  A command that repeats or edits a statement takes
 * the unfinished one, if there is any.
 */
void
command_run(Session *session, const char *line, Buf *statement)
{
	size_t name_len = line[1] == '!' || line[1] == '?' ?
						  2 :
						  1 + strcspn(line + 1, " \t\r;\\");
	const char *rest = line + name_len + strspn(line + name_len, " \t");
	size_t rest_len = strlen(rest);
	char *name = xcalloc(1, name_len + 1);
	char *argument = xcalloc(1, rest_len + 1);
	const Command *command;

	Assert(line[0] == '\\');
	/* psql allows a semicolon, and fingers add one */
	while (rest_len > 0 && (isspace((unsigned char) rest[rest_len - 1]) ||
							rest[rest_len - 1] == ';'))
		rest_len--;
	memcpy(name, line, name_len);
	memcpy(argument, rest, rest_len);
	command = find_command(name);
	if (command == NULL)
	{
		const char *names[lengthof(commands) + 1] = {NULL};

		for (size_t i = 0; i < lengthof(commands); i++)
			names[i] = commands[i].name;
		session_fail(session,
					 "unknown command %s; did you mean %s?  Type \\? for help",
					 name, nearest_name(name, names));
	}
	else
	{
		if (statement->len > 0 &&
			(command->run == run_again || command->run == run_watch ||
			 command->run == external_editor_run))
		{
			buf_put_u8(statement, '\0');
			session->last.len = 0;
			buf_append(&session->last, statement->data, statement->len);
			statement->len = 0;
		}
		command->run(session, argument);
	}
	free(name);
	free(argument);
}

const char *
command_name(size_t i)
{
	return i < lengthof(commands) ? commands[i].name : NULL;
}

static const Command *
find_command(const char *name)
{
	for (size_t i = 0; i < lengthof(commands); i++)
		if (strcmp(commands[i].name, name) == 0)
			return &commands[i];
	return NULL;
}

/* ---- help ---- */

static void
run_help(Session *session, const char *argument UNUSED)
{
	fputs(
		"Statements end with a semicolon and can span lines.  Press Tab to complete.\n"
		"\n",
		session->out);
	for (size_t i = 0; i < lengthof(commands); i++)
		fprintf(session->out, "  %-9s %-12s %s\n", commands[i].name,
				commands[i].operand, commands[i].text);
}

static void
run_statement_help(Session *session, const char *argument)
{
	help_print_statement(session->out, argument);
}

static void
run_quit(Session *session, const char *argument UNUSED)
{
	session->is_over = true;
}

/* ---- how results look ---- */

static void
run_expanded(Session *session, const char *argument UNUSED)
{
	toggle_format(session, FORMAT_EXPANDED);
}

static void
run_json(Session *session, const char *argument UNUSED)
{
	toggle_format(session, FORMAT_JSON);
}

static void
run_csv(Session *session, const char *argument UNUSED)
{
	toggle_format(session, FORMAT_CSV);
}

static void
run_unaligned(Session *session, const char *argument UNUSED)
{
	toggle_format(session, FORMAT_UNALIGNED);
}

static void
toggle_format(Session *session, Format format)
{
	static const char *const names[] = {
		[FORMAT_ALIGNED] = "Output format is table.",
		[FORMAT_EXPANDED] = "Output format is expanded.",
		[FORMAT_UNALIGNED] = "Output format is unaligned.",
		[FORMAT_CSV] = "Output format is CSV.",
		[FORMAT_JSON] = "Output format is JSON."};

	session->style.format =
		session->style.format == format ? FORMAT_ALIGNED : format;
	say(session, names[session->style.format]);
}

static void
run_rows_only(Session *session, const char *argument UNUSED)
{
	session->style.rows_only = !session->style.rows_only;
	say(session, session->style.rows_only ? "Only rows are shown." :
											"Column names are shown.");
}

static void
run_null(Session *session, const char *argument)
{
	free(session->null_text);
	session->null_text = strdup(argument);
	session->style.null_text = session->null_text;
}

static void
run_pager(Session *session, const char *argument UNUSED)
{
	session->uses_pager = !session->uses_pager;
	say(session, session->uses_pager ? "The pager is used for long results." :
									   "The pager is off.");
}

static void
run_timing(Session *session, const char *argument UNUSED)
{
	session->shows_times = !session->shows_times;
	say(session, session->shows_times ? "Timing is on." : "Timing is off.");
}

static void
run_output(Session *session, const char *argument)
{
	FILE *file = argument[0] == '\0' ? stdout : fopen(argument, "we");

	if (file == NULL)
	{
		session_fail(session, "could not write to \"%s\": %s", argument,
					 strerror(errno));
		return;
	}
	session_set_output(session, file);
}

/* For people who try things out; a script knows what it has switched. */
static void
say(Session *session, const char *text)
{
	if (session->is_interactive && !session->is_quiet)
		puts(text);
}

/* ---- statements ---- */

static void
run_script(Session *session, const char *argument)
{
	if (argument[0] == '\0')
		session_fail(session, "\\i requires a file name");
	else
		(void) input_run_file(session, argument);
}

static void
run_again(Session *session, const char *argument UNUSED)
{
	if (session->last.len == 0)
		session_fail(session, "there is no statement to run");
	else
		(void) query_run(session, (char *) session->last.data);
}

/*
 * \watch: repeat the last statement until it fails or the user presses Ctrl-C.
 */
static void
run_watch(Session *session, const char *argument)
{
	char *end;
	double seconds = strtod(argument, &end);

	if (argument[0] == '\0')
		seconds = WATCH_SECONDS;
	if (*end != '\0' || !(seconds > 0 && seconds <= MAX_WATCH_SECONDS))
	{
		session_fail(session, "\\watch requires a number of seconds");
		return;
	}
	if (session->last.len == 0)
	{
		session_fail(session, "there is no statement to run");
		return;
	}
	do
	{
		time_t now = time(NULL);
		char text[64];

		strftime(text, sizeof(text), "%F %T", localtime(&now));
		if (session->style.format <= FORMAT_EXPANDED)
			fprintf(session->out, "%s (every %g s)\n", text, seconds);
		if (!query_run(session, (char *) session->last.data))
			return;
		(void) interrupt_wait(-1, (int) (seconds * 1000));
	} while (!interrupt_take());
	say(session, "");
}

/* ---- the connection ---- */

/*
 * Connect again, as another user if one is named.  After a failure the old
 * connection stays.
 */
static void
run_connect(Session *session, const char *argument)
{
	PGconn *before = session->conn;
	char *user_before = session->user;
	Target target_before = session->target;

	if (argument[0] != '\0')
	{
		/* the password is that of the earlier user */
		session->user = strdup(argument);
		session->target.user = session->user;
		session->target.password = NULL;
	}
	session->conn = NULL;
	if (session_connect(session))
	{
		PQfinish(before);
		if (session->user != user_before)
		{
			free(user_before);
			secret_free(target_before.password);
		}
		run_connection_info(session, "");
		return;
	}
	session->has_failed = true;
	if (session->user != user_before)
	{
		free(session->user);
		secret_free(session->target.password);
	}
	session->conn = before;
	session->user = user_before;
	session->target = target_before;
}

/*
 * The server hashes the password, so it gets it as it is.  The statement is in
 * no history.
 */
static void
run_password(Session *session, const char *argument)
{
	char *password;
	char *name;
	char *constant;
	Buf statement;

	if (!session_connect(session))
		return;
	if (argument[0] == '\0')
		argument = PQuser(session->conn);
	password = ask_new_password(session, argument);
	if (password == NULL)
		return;
	name = PQescapeIdentifier(session->conn, argument, strlen(argument));
	constant = PQescapeLiteral(session->conn, password, strlen(password));
	buf_init(&statement, NULL);
	if (name == NULL || constant == NULL)
		session_fail(session, "the user name and password must be valid UTF-8");
	else
	{
		buf_printf(&statement, "ALTER USER %s PASSWORD %s", name, constant);
		buf_put_u8(&statement, '\0');
		if (query_run(session, (char *) statement.data) &&
			session->conn != NULL &&
			strcmp(argument, PQuser(session->conn)) == 0)
		{
			/* the login has ended, so the next statement makes a new one */
			PQfinish(session->conn);
			session->conn = NULL;
			secret_free(session->target.password);
			session->target.password = strdup(password);
		}
	}
	secret_wipe(statement.data, statement.len);
	buf_free(&statement);
	if (constant != NULL)
		secret_wipe(constant, strlen(constant));
	PQfreemem(constant);
	PQfreemem(name);
	secret_free(password);
}

/* NULL after a message.  The caller ends it with secret_free(). */
static char *
ask_new_password(Session *session, const char *user)
{
	char prompt[256];
	char *first;
	char *second = NULL;

	snprintf(prompt, sizeof(prompt), "New password for %s: ", user);
	first = password_ask(prompt);
	if (first != NULL)
		second = password_ask("Enter it again: ");
	if (second != NULL && strcmp(first, second) == 0)
	{
		secret_free(second);
		return first;
	}
	session_fail(session,
				 second == NULL ?
					 "no password was entered" :
					 "passwords do not match; the password was not changed");
	secret_free(first);
	secret_free(second);
	return NULL;
}

/* Print the user, address, encryption and server version of the connection. */
static void
run_connection_info(Session *session, const char *argument UNUSED)
{
	PGconn *conn = session->conn;
	const char *version;
	char where[256];

	if (conn == NULL)
	{
		fputs("You are not connected to a server.\n", session->out);
		return;
	}
	connect_describe(conn, where, sizeof(where));
	version = PQparameterStatus(conn, "server_version");
	fprintf(session->out,
			"You are connected as \"%s\" at %s (%s), server version %s.\n",
			PQuser(conn), where,
			PQsslInUse(conn) ? PQsslAttribute(conn, "protocol") :
			where[0] == '/'	 ? "a Unix socket" :
							   "not encrypted",
			version == NULL ? "?" : version);
}

static void
run_shell(Session *session, const char *argument)
{
	const char *shell = getenv("SHELL");

	fflush(NULL);
	if (system(argument[0] != '\0' ? argument :
			   shell != NULL	   ? shell :
									 "/bin/sh") != 0)
		session->has_failed = true;
	(void) interrupt_take();
}
