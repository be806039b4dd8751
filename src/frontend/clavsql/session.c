/*
 * session.c
 *    The session with the server: its connection, its output, its errors.
 */
#include "server.h"

/* system */
#include <stdarg.h>

/* lib and utils */
#include "utils/mmgr.h"

/* this program */
#include "clavsql.h"
#include "safetext.h"

static void on_notice(void *arg, const char *message);

bool
session_connect(Session *session)
{
	if (session->conn != NULL)
		return true;
	session->conn = connect_open(&session->target);
	session->is_unreachable = session->conn == NULL;
	if (session->is_unreachable)
		return false;
	PQsetNoticeProcessor(session->conn, on_notice, NULL);
	return true;
}

void
session_close(Session *session)
{
	PQfinish(session->conn);
	session_set_output(session, stdout);
	secret_free(session->target.password);
	secret_free(session->target.conninfo);
	secret_wipe(session->last.data, session->last.len);
	buf_free(&session->last);
	buf_free(&session->edited);
	free(session->user);
	free(session->null_text);
}

void
session_set_output(Session *session, FILE *out)
{
	if (session->out != stdout && fclose(session->out) != 0)
		session_fail(session, "could not write: %s", strerror(errno));
	session->out = out;
}

void
session_fail(Session *session, const char *format, ...)
{
	char message[1024];
	va_list args;

	va_start(args, format);
	vsnprintf(message, sizeof(message), format, args);
	va_end(args);
	fflush(session->out);
	session_show_location(session);
	safetext_print(stderr, message);
	fputc('\n', stderr);
	session->has_failed = true;
}

void
session_show_location(const Session *session)
{
	if (session->source != NULL)
		fprintf(stderr, "%s:%" PRIu32 ": ", session->source, session->line);
}

/* libpq's message ends with a line break. */
static void
on_notice(void *arg UNUSED, const char *message)
{
	safetext_print(stderr, message);
}
