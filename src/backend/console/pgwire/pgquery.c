/*
 * pgquery.c
 *    Queries of a session that is logged in: what each message does.
 *
 * A message that has to wait is given again, and the fields of PgQuery know how
 * far it came:
 *
 *  Query      text_at, text_end: where the statement that runs stands; running: its portal, an unnamed one
 *  Execute    running: the portal
 *  others     end at once
 */
#include "server.h"

/* system */
#include <strings.h>

/* lib and utils */
#include "lib/utf8.h"

/* this layer and below */
#include "common/keytext.h"
#include "pgbind.h"
#include "pgcopy.h"
#include "pgmessage.h"
#include "pgnames.h"
#include "pgquery.h"
#include "pgtypes.h"

/* PostgreSQL cuts names, too */
#define MAX_NAME_BYTES 64

struct PgQuery
{
	ConsoleSession *session;
	Buf *out;
	PgNames names;

	/* the message under way */
	PgPortal *running;
	bool is_in_text; /* a Query */
	size_t text_at;
	size_t text_end;
	bool has_answered;		   /* one of its statements was not empty */
	const char *cancel_reason; /* not NULL: it shall end */

	bool is_skipping;		/* up to the next Sync */
	uint32_t nrows;			/* put in this call of execute_run() */
	bool escapes_keys;		/* the session has key_output = escape */
	ConsoleError row_error; /* of a row that cannot be sent */
	bool has_reported;
	char reported_name[MAX_NAME_BYTES];
};

static void end_message(PgQuery *q);
static ExecuteResult handle(PgQuery *q, char type, Bytes body,
							ConsoleError *error);
static ExecuteResult handle_query(PgQuery *q, Bytes body, ConsoleError *error);
static bool begin_text(PgQuery *q, Bytes body, ConsoleError *error);
static bool begin_statement(PgQuery *q, Bytes body, ConsoleError *error);
static bool handle_parse(PgQuery *q, Cursor body, ConsoleError *error);
static bool handle_bind(PgQuery *q, Bytes body, ConsoleError *error);
static bool add_portal(PgQuery *q, const PgBind *bind, Prepared *prepared,
					   size_t bytes, ConsoleError *error);
static bool fail_unprepared(const char *name, ConsoleError *error);
static bool fail_unbound(const char *name, ConsoleError *error);
static bool handle_describe(PgQuery *q, Cursor body, ConsoleError *error);
static bool describe_cursor(PgQuery *q, const char *name);
static void describe_prepared(PgQuery *q, const Prepared *prepared);
static void describe_columns(PgQuery *q, const ConsoleColumn *columns,
							 uint32_t n, const bool *is_binary);
static bool handle_close(PgQuery *q, Cursor body, ConsoleError *error);
static bool get_kind_and_name(Cursor body, uint8_t *kind, const char **name,
							  ConsoleError *error);
static ExecuteResult handle_execute(PgQuery *q, Cursor body,
									ConsoleError *error);
static PgPortal *portal_to_run(PgQuery *q, Cursor body, uint32_t *max_rows,
							   ConsoleError *error);
static ExecuteResult run(PgQuery *q, uint32_t max_rows, ConsoleError *error);
static void warn(void *arg, const char *text);
static void begin_copy(PgQuery *q, const PgPortal *portal);
static bool has_room(PgQuery *q);
static bool put_row(void *arg, const ConsoleValue *values, uint32_t n);
static void put_text(PgQuery *q, const ConsoleColumn *column, Bytes text);
static bool put_copy_row(void *arg, const ConsoleValue *values, uint32_t n);

PgQuery *
pgquery_create(ConsoleSession *session, Buf *out)
{
	PgQuery *q = xcalloc(1, sizeof(*q));

	q->session = session;
	q->out = out;
	pgnames_init(&q->names);
	return q;
}

void
pgquery_destroy(PgQuery *q)
{
	pgnames_fini(&q->names);
	free(q);
}

/*
 * Query, Parse, Bind, Describe, Execute, Close, Flush, Sync, FunctionCall, and
 * what belongs to COPY ... FROM STDIN: a client may have sent such data before
 * it learns that the statement has failed.
 */
bool
pgquery_knows(char type)
{
	return type != '\0' && strchr("QPBDECHSFdcf", type) != NULL;
}

/*
 * Work on one message.  The caller passes the same message again until the
 * result is EXECUTE_DONE.  Errors go to the client.
 */
ExecuteResult
pgquery_step(PgQuery *q, char type, Bytes body)
{
	ConsoleError error = {.position = 0};
	ExecuteResult result;

	Assert(pgquery_knows(type));
	if (q->is_skipping && type != 'S')
		return EXECUTE_DONE;
	result = handle(q, type, body, &error);
	if (result == EXECUTE_FAILED)
	{
		pgquery_refuse(q, type, &error);
		return EXECUTE_DONE;
	}
	if (result == EXECUTE_DONE)
		end_message(q);
	return result;
}

bool
pgquery_is_running(const PgQuery *q)
{
	return q->running != NULL || q->is_in_text;
}

/*
 * Report that a message has failed.  In the extended protocol, messages are
 * then skipped until Sync.
 */
void
pgquery_refuse(PgQuery *q, char type, const ConsoleError *error)
{
	if (q->is_skipping)
		return;
	pgnames_drop_portal(&q->names, q->running);
	end_message(q);
	execute_note_failure(q->session);
	pgmessage_error(q->out, execute_is_over(q->session) ? "FATAL" : "ERROR",
					error);
	if (execute_is_over(q->session))
		return;
	if (type == 'Q' || type == 'F')
		pgquery_ready(q);
	else
		q->is_skipping = true;
}

void
pgquery_cancel(PgQuery *q, const char *reason)
{
	if (!pgquery_is_running(q))
		return;
	q->cancel_reason = reason;
	/* between two statements of a text, begin_statement() sees the reason */
	if (q->running != NULL)
		execute_cancel(q->session, reason);
}

/* Portals end here unless a transaction is open. */
void
pgquery_ready(PgQuery *q)
{
	const char *name = execute_setting(q->session, "application_name");
	char transaction = execute_transaction(q->session);

	execute_end_implicit_transaction(q->session);
	if (transaction != 'T')
		pgnames_drop_portals(&q->names);
	if (name != NULL && (!q->has_reported || strncmp(name, q->reported_name,
													 MAX_NAME_BYTES - 1) != 0))
	{
		q->has_reported = true;
		snprintf(q->reported_name, sizeof(q->reported_name), "%s", name);
		pgmessage_parameter_status(q->out, "application_name",
								   q->reported_name);
	}
	pgmessage_ready(q->out, transaction);
}

/*
 * Drop a prepared statement, or all if name is NULL.  Returns false for an
 * unknown name.
 */
bool
pgquery_deallocate(PgQuery *q, const char *name)
{
	PgStatement *statement;

	if (name == NULL)
	{
		pgnames_drop_statements(&q->names);
		return true;
	}
	statement = pgnames_statement(&q->names, name);
	pgnames_drop_statement(&q->names, statement);
	return statement != NULL;
}

/* The message under way is over. */
static void
end_message(PgQuery *q)
{
	q->running = NULL;
	q->is_in_text = false;
	q->cancel_reason = NULL;
}

/* Call the handler for the type of a message. */
static ExecuteResult
handle(PgQuery *q, char type, Bytes body, ConsoleError *error)
{
	Cursor cur = cursor_make(body);
	bool is_done = true;
	ExecuteResult result;

	/* this also comes between the statements of one Query */
	if (q->running == NULL && strchr("QPBDE", type) != NULL &&
		(result = execute_admit(q->session, error)) != EXECUTE_DONE)
		return result;
	switch (type)
	{
		case 'Q':
			return handle_query(q, body, error);
		case 'E':
			return handle_execute(q, cur, error);
		case 'P':
			is_done = handle_parse(q, cur, error);
			break;
		case 'B':
			is_done = handle_bind(q, body, error);
			break;
		case 'D':
			is_done = handle_describe(q, cur, error);
			break;
		case 'C':
			is_done = handle_close(q, cur, error);
			break;
		case 'S':
			q->is_skipping = false;
			pgquery_ready(q);
			break;
		case 'F':
			is_done = console_fail(
				error, "0A000", "the function call protocol is not supported");
			break;
		default:
			/* Flush: responses are sent at once anyway */
			break;
	}
	return is_done ? EXECUTE_DONE : EXECUTE_FAILED;
}

/* ---- the simple protocol ---- */

/*
 * One statement in each call, so that the caller can look at other events
 * between them.
 */
static ExecuteResult
handle_query(PgQuery *q, Bytes body, ConsoleError *error)
{
	ExecuteResult result;

	if (!q->is_in_text && !begin_text(q, body, error))
		return EXECUTE_FAILED;
	if (q->running == NULL && !begin_statement(q, body, error))
		result = EXECUTE_FAILED;
	else
		result = run(q, 0, error);
	if (result == EXECUTE_FAILED && error->position > 0)
		error->position += (int) utf8_count(bytes_make(body.data, q->text_at));
	if (result != EXECUTE_DONE)
		return result;

	/* the text after the last semicolon is an empty statement */
	q->has_answered |= execute_tag(q->running->portal)[0] != '\0';
	pgnames_drop_portal(&q->names, q->running);
	q->running = NULL;
	q->text_at = q->text_end;
	/* blanks need no right: the last statement may have ended the login */
	if (q->text_at + strspn((const char *) body.data + q->text_at, " \t\r\n") <
		body.len - 1)
		return EXECUTE_FULL;
	if (!q->has_answered)
		pgmessage_plain(q->out, 'I');
	pgquery_ready(q);
	return EXECUTE_DONE;
}

/* Check the text of a Query message, and start at its first statement. */
static bool
begin_text(PgQuery *q, Bytes body, ConsoleError *error)
{
	if (body.len == 0 || body.data[body.len - 1] != '\0')
		return pgmessage_malformed(error);
	if (!pgmessage_check_text(bytes_make(body.data, body.len - 1), error))
		return false;
	q->is_in_text = true;
	q->text_at = 0;
	q->has_answered = false;
	pgnames_drop_statement(&q->names, pgnames_statement(&q->names, ""));
	return true;
}

/*
 * Bind the first statement from text_at on, and tell the client of its columns.
 */
static bool
begin_statement(PgQuery *q, Bytes body, ConsoleError *error)
{
	Bytes text = bytes_make(body.data + q->text_at, body.len - 1 - q->text_at);
	const PgType *types;
	Prepared *prepared;
	bool is_bound;

	if (q->cancel_reason != NULL)
		return console_fail(error, SQLSTATE_CANCELED, "%s", q->cancel_reason);
	text.len = execute_first_length(text);
	q->text_end = q->text_at + text.len;
	Assert(q->text_end < body.len &&
		   (text.len > 0 || q->text_end == body.len - 1));
	prepared = execute_prepare(q->session, text, NULL, 0, error);
	if (prepared == NULL)
		return false;
	if (execute_parameters(prepared, &types) > 0)
		is_bound = console_fail(error, "42P02", "there is no parameter $1");
	else
		is_bound = add_portal(q, &(PgBind) {.portal = ""}, prepared, 0, error);
	if (is_bound)
	{
		q->running = pgnames_portal(&q->names, "");
		if (!q->running->is_copy && q->running->ncolumns > 0)
			pgmessage_columns(q->out, q->running->columns, q->running->ncolumns,
							  NULL);
	}
	/* the portal keeps what it needs */
	execute_forget(prepared);
	return is_bound;
}

/* ---- the extended protocol ---- */

/* name, text, types of the parameters */
static bool
handle_parse(PgQuery *q, Cursor body, ConsoleError *error)
{
	size_t bytes = cursor_left(&body);
	const char *name;
	const char *text;
	uint16_t ntypes;
	PgType *types;
	Prepared *prepared;

	if (!pgmessage_get_text(&body, &name) ||
		!pgmessage_get_text(&body, &text) ||
		!cursor_get_u16be(&body, &ntypes) ||
		cursor_left(&body) != ntypes * sizeof(uint32_t))
		return pgmessage_malformed(error);
	if (!pgmessage_check_text(bytes_from_cstr(name), error) ||
		!pgmessage_check_text(bytes_from_cstr(text), error) ||
		!pgnames_admit_statement(&q->names, name, bytes, error))
		return false;
	types = xcalloc(ntypes + 1, sizeof(*types));
	for (uint16_t i = 0; i < ntypes; i++)
	{
		uint32_t type = 0;

		(void) cursor_get_u32be(&body, &type);
		types[i] = (PgType) type;
	}
	prepared = execute_prepare(q->session, bytes_from_cstr(text), types, ntypes,
							   error);
	free(types);
	if (prepared == NULL)
		return false;
	(void) pgnames_add_statement(&q->names, name, bytes, prepared);
	pgmessage_plain(q->out, '1');
	return true;
}

/* Bind: make a portal from a prepared statement and its parameters. */
static bool
handle_bind(PgQuery *q, Bytes body, ConsoleError *error)
{
	PgBind bind;
	PgStatement *statement;
	const PgType *types;
	uint32_t n;
	bool is_done;

	if (!pgbind_parse(body, &bind, error) ||
		!pgmessage_check_text(bytes_from_cstr(bind.portal), error) ||
		!pgmessage_check_text(bytes_from_cstr(bind.statement), error))
		return false;
	statement = pgnames_statement(&q->names, bind.statement);
	if (statement == NULL)
		return fail_unprepared(bind.statement, error);
	n = execute_parameters(statement->prepared, &types);
	if (bind.nvalues != n)
		return console_fail(
			error, "08P01",
			"bind message supplies %u parameters, but prepared statement \"%s\" requires %u",
			bind.nvalues, bind.statement, n);
	is_done = pgbind_read_values(&bind, types, error) &&
			  add_portal(q, &bind, statement->prepared, body.len, error);
	pgbind_free(&bind);
	if (is_done)
		pgmessage_plain(q->out, '2');
	return is_done;
}

/* Create the portal of a Bind message, and note the format of each column. */
static bool
add_portal(PgQuery *q, const PgBind *bind, Prepared *prepared, size_t bytes,
		   ConsoleError *error)
{
	const ConsoleColumn *columns;
	uint32_t ncolumns = execute_columns(prepared, &columns);
	PgPortal *added;
	Portal *portal;

	if (bind->results.n > 1 && bind->results.n != ncolumns)
		return console_fail(
			error, "08P01",
			"bind message has %u result formats but query has %u columns",
			bind->results.n, ncolumns);
	if (!pgnames_admit_portal(&q->names, bind->portal, bytes, error))
		return false;
	portal = execute_bind(prepared, bind->values, error);
	if (portal == NULL)
		return false;
	added =
		pgnames_add_portal(&q->names, bind->portal, bytes, prepared, portal);
	for (uint32_t i = 0; i < ncolumns; i++)
		added->is_binary[i] = pgformats_is_binary(&bind->results, i);
	return true;
}

/* Always false. */
static bool
fail_unprepared(const char *name, ConsoleError *error)
{
	return console_fail(error, "26000",
						"prepared statement \"%s\" does not exist", name);
}

/* Always false. */
static bool
fail_unbound(const char *name, ConsoleError *error)
{
	return console_fail(error, "34000", "portal \"%s\" does not exist", name);
}

/*
 * Describe: send the columns of a statement, portal or cursor, and the
 * parameters of a statement.
 */
static bool
handle_describe(PgQuery *q, Cursor body, ConsoleError *error)
{
	uint8_t kind;
	const char *name;
	const PgStatement *statement;
	const PgPortal *portal;
	const PgType *types;
	uint32_t n;

	if (!get_kind_and_name(body, &kind, &name, error))
		return false;
	if (kind == 'S')
	{
		statement = pgnames_statement(&q->names, name);
		if (statement == NULL)
			return fail_unprepared(name, error);
		n = execute_parameters(statement->prepared, &types);
		pgmessage_parameters(q->out, types, n);
		describe_prepared(q, statement->prepared);
		return true;
	}
	portal = pgnames_portal(&q->names, name);
	if (portal != NULL)
	{
		describe_columns(q, portal->columns,
						 portal->is_copy ? 0 : portal->ncolumns,
						 portal->is_binary);
		return true;
	}
	return describe_cursor(q, name) || fail_unbound(name, error);
}

/*
 * The cursors of DECLARE are portals, too.  Returns false for an unknown name.
 */
static bool
describe_cursor(PgQuery *q, const char *name)
{
	MemContext *mcx = mcx_create(NULL, "cursor columns");
	const ConsoleColumn *columns;
	uint32_t n = execute_cursor(q->session, name, mcx, &columns);

	if (n > 0)
		describe_columns(q, columns, n, NULL);
	mcx_destroy(mcx);
	return n > 0;
}

static void
describe_prepared(PgQuery *q, const Prepared *prepared)
{
	const ConsoleColumn *columns;
	uint32_t n = execute_columns(prepared, &columns);

	describe_columns(q, columns, execute_is_copy(prepared) ? 0 : n, NULL);
}

static void
describe_columns(PgQuery *q, const ConsoleColumn *columns, uint32_t n,
				 const bool *is_binary)
{
	if (n == 0)
		pgmessage_plain(q->out, 'n');
	else
		pgmessage_columns(q->out, columns, n, is_binary);
}

/* It is no error if there is nothing to close. */
static bool
handle_close(PgQuery *q, Cursor body, ConsoleError *error)
{
	uint8_t kind;
	const char *name;

	if (!get_kind_and_name(body, &kind, &name, error))
		return false;
	if (kind == 'S')
		pgnames_drop_statement(&q->names, pgnames_statement(&q->names, name));
	else
		pgnames_drop_portal(&q->names, pgnames_portal(&q->names, name));
	pgmessage_plain(q->out, '3');
	return true;
}

/* kind: 'S' for a statement, 'P' for a portal */
static bool
get_kind_and_name(Cursor body, uint8_t *kind, const char **name,
				  ConsoleError *error)
{
	if (!cursor_get_u8(&body, kind) || !pgmessage_get_text(&body, name) ||
		cursor_left(&body) > 0 || (*kind != 'S' && *kind != 'P'))
		return pgmessage_malformed(error);
	return pgmessage_check_text(bytes_from_cstr(*name), error);
}

/* Execute: run a portal up to the client's limit of rows. */
static ExecuteResult
handle_execute(PgQuery *q, Cursor body, ConsoleError *error)
{
	uint32_t max_rows;
	ExecuteResult result;

	q->running = portal_to_run(q, body, &max_rows, error);
	if (q->running == NULL)
		return EXECUTE_FAILED;
	result = run(q, max_rows, error);
	if (result == EXECUTE_SUSPENDED)
	{
		pgmessage_plain(q->out, 's');
		return EXECUTE_DONE;
	}
	if (result == EXECUTE_DONE && execute_tag(q->running->portal)[0] == '\0')
		pgmessage_plain(q->out, 'I');
	return result;
}

/* NULL with the error set. */
static PgPortal *
portal_to_run(PgQuery *q, Cursor body, uint32_t *max_rows, ConsoleError *error)
{
	const char *name;
	PgPortal *portal = NULL;

	if (!pgmessage_get_text(&body, &name) ||
		!cursor_get_u32be(&body, max_rows) || cursor_left(&body) > 0)
		(void) pgmessage_malformed(error);
	else if (pgmessage_check_text(bytes_from_cstr(name), error) &&
			 (portal = pgnames_portal(&q->names, name)) == NULL)
		(void) fail_unbound(name, error);
	if (portal == NULL)
		return NULL;
	if (portal->is_done)
	{
		(void) console_fail(error, "55000", "portal \"%s\" cannot be run",
							name);
		return NULL;
	}
	/*
	 * PostgreSQL, too, takes a negative number for "all", and copies all in any
	 * case
	 */
	if (*max_rows > INT32_MAX || portal->is_copy)
		*max_rows = 0;
	return portal;
}

/* ---- rows ---- */

/*
 * Go on with the portal that runs.  EXECUTE_DONE: its end has been told, except
 * that of an empty statement.
 */
static ExecuteResult
run(PgQuery *q, uint32_t max_rows, ConsoleError *error)
{
	PgPortal *portal = q->running;
	RowSink sink = {.put = portal->is_copy ? put_copy_row : put_row,
					.warn = warn,
					.arg = q};
	ExecuteResult result;

	if (portal->is_copy && !portal->has_begun)
		begin_copy(q, portal);
	portal->has_begun = true;
	q->nrows = 0;
	if (q->escapes_keys !=
		(strcasecmp(execute_setting(q->session, "key_output"), "escape") == 0))
	{
		/* clavsql must know this before it prints the rows */
		q->escapes_keys = !q->escapes_keys;
		pgmessage_parameter_status(q->out, "key_output",
								   q->escapes_keys ? "escape" : "hex");
	}
	result = execute_run(portal->portal, max_rows, &sink, error);
	if (q->row_error.sqlstate[0] != '\0')
	{
		*error = q->row_error;
		q->row_error = (ConsoleError) {.position = 0};
		return EXECUTE_FAILED;
	}
	if (result != EXECUTE_DONE)
		return result;
	portal->is_done = true;
	if (portal->is_copy)
		pgmessage_plain(q->out, 'c');
	if (execute_notice(portal->portal) != NULL)
		warn(q, execute_notice(portal->portal));
	if (execute_tag(portal->portal)[0] != '\0')
		pgmessage_complete(q->out, execute_tag(portal->portal));
	return EXECUTE_DONE;
}

static void
warn(void *arg, const char *text)
{
	PgQuery *q = arg;
	ConsoleError warning;

	(void) console_fail(&warning, "01000", "%s", text);
	pgmessage_error(q->out, "WARNING", &warning);
}

static void
begin_copy(PgQuery *q, const PgPortal *portal)
{
	size_t begin;

	pgmessage_copy_out(q->out, portal->ncolumns);
	if (!portal->has_header)
		return;
	begin = pgmessage_begin(q->out, 'd');
	pgcopy_put_header(q->out, portal->columns, portal->ncolumns,
					  portal->is_csv);
	pgmessage_end(q->out, begin);
}

/* The first row of a call is always taken (execute.h). */
static bool
has_room(PgQuery *q)
{
	return q->nrows++ == 0 || q->out->len < PGQUERY_OUTPUT_BYTES;
}

/* Append a CopyData message.  Returns false if the output is full. */
static bool
put_copy_row(void *arg, const ConsoleValue *values, uint32_t n)
{
	PgQuery *q = arg;
	size_t begin;

	Assert(q->running->is_copy);
	if (!has_room(q))
		return false;
	begin = pgmessage_begin(q->out, 'd');
	pgcopy_put_row(q->out, values, n, q->running->is_csv);
	pgmessage_end(q->out, begin);
	return true;
}

/*
 * Append a DataRow.  Returns false if the output is full, or with q->row_error
 * set if a value has no binary form.
 */
static bool
put_row(void *arg, const ConsoleValue *values, uint32_t n)
{
	PgQuery *q = arg;
	const PgPortal *portal = q->running;
	size_t begin;

	Assert(n == portal->ncolumns);
	if (!has_room(q))
		return false;
	begin = pgmessage_begin(q->out, 'D');
	buf_put_u16be(q->out, (uint16_t) n);
	for (uint32_t i = 0; i < n; i++)
	{
		size_t length_at = q->out->len;

		buf_put_u32be(q->out, UINT32_MAX);
		if (values[i].is_null)
			continue;
		if (!portal->is_binary[i])
			put_text(q, &portal->columns[i], values[i].text);
		else if (!pgtypes_to_binary(portal->columns[i].type, values[i].text,
									q->out))
		{
			q->out->len = begin;
			return console_fail(&q->row_error, "22P03",
								"a value of column \"%s\" has no binary form",
								portal->columns[i].name);
		}
		buf_set_u32be(q->out, length_at,
					  (uint32_t) (q->out->len - length_at - sizeof(uint32_t)));
	}
	pgmessage_end(q->out, begin);
	return true;
}

/* Append a value of a DataRow in text format. */
static void
put_text(PgQuery *q, const ConsoleColumn *column, Bytes text)
{
	if (!q->escapes_keys || column->type != PG_TEXT ||
		!keytext_put_cell(q->out, column->name, text))
		buf_append(q->out, text.data, text.len);
}
