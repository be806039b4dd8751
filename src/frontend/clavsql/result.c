/*
 * result.c
 *    Where results go: stdout, a file, or a pager if they are longer than the
 *    terminal.
 *
 * For programs the rows are printed as they come, so that the size of a result
 * does not matter.  A table for people needs all of them for its widths.
 */
#include "server.h"

/* system */
#include <signal.h>
#include <sys/ioctl.h>
#include <unistd.h>

/* lib and utils */
#include "utils/mmgr.h"

/* this layer and below */
#include "common/keytext.h"

/* this program */
#include "clavsql.h"
#include "interrupt.h"

/* numbers of PostgreSQL's types, which the server uses */
enum
{
	TYPE_BOOL = 16,
	TYPE_INT8 = 20,
	TYPE_INT2 = 21,
	TYPE_INT4 = 23,
	TYPE_TEXT = 25,
	TYPE_OID = 26,
	TYPE_JSON = 114,
	TYPE_FLOAT4 = 700,
	TYPE_FLOAT8 = 701,
	TYPE_TEXT_ARRAY = 1009,
	TYPE_NAME_ARRAY = 1003,
	TYPE_NUMERIC = 1700,
	TYPE_JSONB = 3802
};

/* a table's head, its rule and its last two lines */
#define LINES_AROUND_ROWS 4

static Rowset rowset_create(MemContext *mcx, const PGresult *result,
							bool escapes_keys);
static ValueKind kind_of_type(Oid type);
static bool is_for_people(const Session *session);
static uint64_t count_lines(const Rowset *rows, Format format);
static FILE *pager_open(const Session *session, uint64_t nlines);
static void pager_close(FILE *pager);
static void on_broken_pipe(int signo);

bool
result_comes_in_parts(const Session *session)
{
	return session->style.format >= FORMAT_UNALIGNED && !is_for_people(session);
}

/* Print a result, or one part of it, in the session's format. */
void
result_print(Session *session, PrintProgress *progress, const PGresult *result,
			 bool is_last)
{
	MemContext *mcx = mcx_create(NULL, "result");
	Style style = session->style;
	const char *key_output = PQparameterStatus(session->conn, "key_output");
	const bool is_escaped =
		key_output != NULL && strcmp(key_output, "escape") == 0;
	Rowset rows = rowset_create(mcx, result,
								style.format < FORMAT_UNALIGNED && !is_escaped);
	FILE *pager = is_for_people(session) ?
					  pager_open(session, count_lines(&rows, style.format)) :
					  NULL;
	FILE *out = pager == NULL ? session->out : pager;

	style.for_terminal &= session->out == stdout;
	if (style.format == FORMAT_ALIGNED)
		table_print(out, &rows, &style);
	else if (style.format == FORMAT_EXPANDED)
		table_print_expanded(out, &rows, &style);
	else
	{
		if (!progress->has_begun)
			records_begin(out, &rows, &style);
		records_print(out, &rows, &style, progress->nrows);
		progress->has_begun = true;
		progress->nrows += rows.nrows;
		if (is_last)
			records_end(out, &style, progress->nrows);
	}
	if (pager != NULL)
		pager_close(pager);
	mcx_destroy(mcx);
}

/* ---- from libpq's result ---- */

/* The rows are allocated in mcx, and borrow from the result. */
static Rowset
rowset_create(MemContext *mcx, const PGresult *result, bool escapes_keys)
{
	uint32_t ncolumns = (uint32_t) PQnfields(result);
	uint32_t nrows = (uint32_t) PQntuples(result);
	Column *columns = mcx_alloc0(mcx, size_max(ncolumns, 1) * sizeof(*columns));
	Cell *cells = mcx_alloc0(mcx, size_max((size_t) nrows * ncolumns, 1) *
									  sizeof(*cells));
	Cell *cell = cells;

	for (uint32_t j = 0; j < ncolumns; j++)
	{
		columns[j].name = PQfname(result, (int) j);
		columns[j].kind = kind_of_type(PQftype(result, (int) j));
	}
	for (int i = 0; i < (int) nrows; i++)
		for (int j = 0; j < (int) ncolumns; j++, cell++)
		{
			Buf escaped = {.mcx = mcx};

			cell->is_null = PQgetisnull(result, i, j);
			cell->text = bytes_make(PQgetvalue(result, i, j),
									(size_t) PQgetlength(result, i, j));
			if (escapes_keys && PQftype(result, j) == TYPE_TEXT &&
				keytext_put_cell(&escaped, columns[j].name, cell->text))
				cell->text = buf_bytes(&escaped);
		}
	return (Rowset) {columns, ncolumns, cells, nrows};
}

/* Decide from a column's type how its values are printed. */
static ValueKind
kind_of_type(Oid type)
{
	switch (type)
	{
		case TYPE_BOOL:
			return VALUE_BOOL;
		case TYPE_INT2:
		case TYPE_INT4:
		case TYPE_INT8:
		case TYPE_OID:
		case TYPE_FLOAT4:
		case TYPE_FLOAT8:
		case TYPE_NUMERIC:
			return VALUE_NUMBER;
		case TYPE_JSON:
		case TYPE_JSONB:
			return VALUE_JSON;
		case TYPE_TEXT_ARRAY:
		case TYPE_NAME_ARRAY:
			return VALUE_ARRAY;
		default:
			return VALUE_TEXT;
	}
}

/* ---- the pager ---- */

static bool
is_for_people(const Session *session)
{
	return session->uses_pager && session->out == stdout &&
		   session->style.for_terminal && isatty(STDIN_FILENO);
}

static uint64_t
count_lines(const Rowset *rows, Format format)
{
	if (format == FORMAT_EXPANDED)
		return (uint64_t) rows->nrows * (rows->ncolumns + 1) + 1;
	return (uint64_t) rows->nrows + LINES_AROUND_ROWS;
}

/* NULL: the terminal is high enough, or there is no pager. */
static FILE *
pager_open(const Session *session, uint64_t nlines)
{
	struct sigaction action = {.sa_handler = on_broken_pipe};
	struct winsize size = {0};
	const char *program = getenv("PAGER");
	FILE *pager;

	if (ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) != 0 || size.ws_row == 0 ||
		nlines < size.ws_row)
		return NULL;
	if (program == NULL || program[0] == '\0')
	{
		program = "less";
		/* long lines are cut, and can be scrolled */
		setenv("LESS", "-SX", 0);
	}
	fflush(session->out);
	pager = popen(program, "we");
	if (pager != NULL)
		/* the user may leave the pager before it has read all */
		sigaction(SIGPIPE, &action, NULL);
	return pager;
}

static void
pager_close(FILE *pager)
{
	(void) pclose(pager);
	signal(SIGPIPE, SIG_DFL);
	/* a Ctrl-C was meant for the pager */
	(void) interrupt_take();
}

/* A handler, not SIG_IGN, which the pager would inherit. */
static void
on_broken_pipe(int signo UNUSED)
{
}
