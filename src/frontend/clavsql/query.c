/*
 * query.c
 *    Statements, and their results.
 *
 * The program waits in interrupt_wait(), so that a Ctrl-C becomes a cancel
 * request.  The server still responds, with an error that reports the
 * cancellation.
 */
#include "server.h"

/* system */
#include <stdarg.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/mmgr.h"

/* this program */
#include "clavsql.h"
#include "interrupt.h"
#include "safetext.h"

/* after so many without a response the connection is given up */
#define MAX_CANCELS 3

static PGresult *fetch_rows(Session *session, const char *query);
static char *make_query(PGconn *conn, const char *format, va_list args);
static PGresult *next_result(Session *session);
static bool send_cancel(PGconn *conn);
static bool take_result(Session *session, PrintProgress *progress,
						PGresult *result);
static void copy_out(Session *session);
static void show_error(Session *session, const char *message);
static void check_connection(Session *session);

/*
 * Send a statement and print its results, connecting first if needed.  Returns
 * false if the statement fails.
 */
bool
query_run(Session *session, const char *statement)
{
	int64_t began_us = clock_monotonic_us();
	PrintProgress progress = {0};
	PGresult *result;
	bool is_done = true;

	if (!session_connect(session))
	{
		session->has_failed = true;
		return false;
	}
	if (!PQsendQuery(session->conn, statement))
	{
		show_error(session, PQerrorMessage(session->conn));
		is_done = false;
	}
	else if (result_comes_in_parts(session))
		PQsetSingleRowMode(session->conn);
	while ((result = next_result(session)) != NULL)
	{
		is_done &= take_result(session, &progress, result);
		PQclear(result);
	}
	if (fflush(session->out) != 0)
	{
		session_fail(session, "could not write: %s", strerror(errno));
		session->is_over = !session->is_interactive;
	}
	/* not among the rows, which may be for a program */
	if (session->shows_times)
		fprintf(stderr, "Time: %.3f ms\n",
				(double) (clock_monotonic_us() - began_us) / 1000);
	session->has_failed |= !is_done;
	check_connection(session);
	return is_done;
}

bool
query_print(Session *session, const char *format, ...)
{
	char *query;
	bool is_done;
	va_list args;

	if (!session_connect(session))
		return false;
	va_start(args, format);
	query = make_query(session->conn, format, args);
	va_end(args);
	is_done = query_run(session, query);
	free(query);
	return is_done;
}

/*
 * Run a query for clavsql's own use.  Returns rows for the caller to PQclear(),
 * or NULL on error.
 */
PGresult *
query_ask(Session *session, const char *format, ...)
{
	PGresult *rows;
	char *query;
	va_list args;

	if (session->conn == NULL ||
		PQtransactionStatus(session->conn) == PQTRANS_INERROR)
		return NULL;
	va_start(args, format);
	query = make_query(session->conn, format, args);
	va_end(args);
	rows = fetch_rows(session, query);
	free(query);
	return rows;
}

/* Like query_ask(), but an error is shown and counts as a failure. */
PGresult *
query_fetch(Session *session, const char *statement)
{
	PGresult *rows = fetch_rows(session, statement);

	if (rows != NULL)
		return rows;
	if (session->conn != NULL)
		show_error(session, PQerrorMessage(session->conn));
	session->has_failed = true;
	check_connection(session);
	return NULL;
}

/* Returns the first result with rows, or NULL. */
static PGresult *
fetch_rows(Session *session, const char *query)
{
	PGresult *rows = NULL;
	PGresult *result;

	if (PQsendQuery(session->conn, query))
	{
		while ((result = next_result(session)) != NULL)
		{
			if (rows == NULL && PQresultStatus(result) == PGRES_TUPLES_OK)
				rows = result;
			else
				PQclear(result);
		}
	}
	return rows;
}

/* Put string constants into the format.  The caller frees the result. */
static char *
make_query(PGconn *conn, const char *format, va_list args)
{
	Buf query;

	buf_init(&query, NULL);
	for (const char *c = format; *c != '\0'; c++)
	{
		if (c[0] == '%' && c[1] == 's')
		{
			const char *value = va_arg(args, const char *);
			char *constant = PQescapeLiteral(conn, value, strlen(value));

			/* NULL: it is not UTF-8 */
			buf_printf(&query, "%s", constant == NULL ? "''" : constant);
			PQfreemem(constant);
			c++;
		}
		else
			buf_put_u8(&query, (uint8_t) *c);
	}
	buf_put_u8(&query, '\0');
	return (char *) query.data;
}

/* ---- waiting ---- */

/*
 * Like PQgetResult(), but Ctrl-C cancels the statement.  If cancelling does not
 * help, session->conn is closed and set to NULL.
 */
static PGresult *
next_result(Session *session)
{
	int ncancels = 0;

	if (session->conn == NULL)
		return NULL;
	while (PQisBusy(session->conn) || interrupt_is_pending())
	{
		if (!interrupt_wait(PQsocket(session->conn), -1) && interrupt_take())
		{
			/* a script ends, also one that goes on after errors */
			if (session->is_interactive)
				fputc('\n', stderr);
			else
				session->is_over = true;
			if (++ncancels > MAX_CANCELS || !send_cancel(session->conn))
			{
				session_fail(
					session,
					"the server is not responding; the connection was closed");
				PQfinish(session->conn);
				session->conn = NULL;
				return NULL;
			}
		}
		if (!PQconsumeInput(session->conn))
			break;
	}
	return PQgetResult(session->conn);
}

static bool
send_cancel(PGconn *conn)
{
	char error[256];
	PGcancel *cancel = PQgetCancel(conn);
	bool is_sent = cancel != NULL && PQcancel(cancel, error, sizeof(error));

	if (cancel != NULL)
		PQfreeCancel(cancel);
	return is_sent;
}

/* ---- results ---- */

/* False if it is an error. */
static bool
take_result(Session *session, PrintProgress *progress, PGresult *result)
{
	switch (PQresultStatus(result))
	{
		case PGRES_SINGLE_TUPLE:
			result_print(session, progress, result, false);
			return true;
		case PGRES_TUPLES_OK:
			result_print(session, progress, result, true);
			*progress = (PrintProgress) {0};
			return true;
		case PGRES_COMMAND_OK:
			if (!session->is_quiet && !session->style.rows_only &&
				session->style.format <= FORMAT_UNALIGNED)
				fprintf(session->out, "%s\n", PQcmdStatus(result));
			return true;
		case PGRES_COPY_OUT:
			copy_out(session);
			return true;
		case PGRES_COPY_IN:
			PQputCopyEnd(session->conn,
						 "clavsql does not support sending COPY data");
			return true;
		case PGRES_EMPTY_QUERY:
			return true;
		default:
			show_error(session, PQresultErrorMessage(result));
			return false;
	}
}

/*
 * The lines of COPY (SELECT ...) TO STDOUT are for programs: nothing is added.
 */
static void
copy_out(Session *session)
{
	char *line;
	int len;

	while ((len = PQgetCopyData(session->conn, &line, 0)) > 0)
	{
		if (session->style.for_terminal && session->out == stdout)
			safetext_print(session->out, line);
		else
			fwrite(line, 1, (size_t) len, session->out);
		PQfreemem(line);
		if (interrupt_take())
			send_cancel(session->conn);
	}
}

/* libpq's message has the detail, the hint, and a mark at the position. */
static void
show_error(Session *session, const char *message)
{
	fflush(session->out);
	session_show_location(session);
	safetext_print(stderr, message);
}

/*
 * If the server has closed the connection, the next statement makes a new one.
 */
static void
check_connection(Session *session)
{
	if (session->conn == NULL || PQstatus(session->conn) == CONNECTION_OK)
		return;
	PQfinish(session->conn);
	session->conn = NULL;
	session->is_unreachable = true;
	if (session->is_interactive)
		fputs("The connection was lost.  The next statement will reconnect.\n",
			  stderr);
}
