/*
 * webcall.c
 *    POST /login and POST /sql: a console session that lasts for one request.
 *
 *  /login    BODY ---> LOGIN --> the response has the user and the token
 *  /sql      LOGIN --> BODY ---> RUN, one statement after the other
 *
 * /sql logs in by the token or the connection's certificate before it reads its
 * body, so only users of the console reach the larger limit and the grammar.
 * Nothing outlives the request: a browser spreads the requests of all its tabs
 * over its connections, so a transaction or a SET could not be kept.
 *
 * All work is done in webcall_on_timer(), one step in each iteration of the
 * event loop.  So the backend notices a client that has left, however fast the
 * rows of a query are sent.
 */
#include "server.h"

/* lib and utils */
#include "lib/utf8.h"
#include "utils/clock.h"

/* this layer and below */
#include "console/execute.h"
#include "console/sql.h"
#include "protocol/http/httpresponse.h"
#include "protocol/http/jsonsplit.h"
#include "request/dispatch/metadata.h"
#include "webcall.h"
#include "webjson.h"

/* the password may be a token with many groups */
#define LOGIN_MAX_BYTES (64 * 1024)
/* the escapes of JSON make a statement longer */
#define BODY_MAX_BYTES (2 * SQL_MAX_BYTES)
#define BODY_MAX_VALUES 1024
/* a step produces this much output, and waits while this much is unsent */
#define STEP_BYTES (64 * 1024)

#define CONTENT_JSON_LINES "application/x-ndjson"

typedef enum WebCallPhase
{
	PHASE_BODY,
	PHASE_LOGIN,
	PHASE_RUN
} WebCallPhase;

struct WebCall
{
	HttpExchange *x;
	WebCallKind kind;
	WebCallPhase phase;
	bool is_waiting; /* for another process, until resume() */
	ConsoleSession *session;

	JsonSplit split;
	bool has_object; /* split.value is complete */
	bool is_body_complete;
	WebRequest request;

	Bytes done;		/* the statements of request.sql that have ended */
	Bytes rest;		/* the others */
	size_t running; /* length of the first of these, if portal is set */
	Portal *portal;
	int64_t timeout_ms; /* when statement_timeout ends the portal; -1: never */
	Buf out;			/* of this step */
	uint32_t step_rows;
};

static bool is_active(const HttpExchange *x);
static bool can_step(const WebCall *call);
static void read_request(WebCall *call);
static void step_login(WebCall *call);
static void respond_login(WebCall *call);
static void refuse_login(WebCall *call, const ConsoleError *error);
static void refuse(WebCall *call, int status, const ConsoleError *error);
static void step_statements(WebCall *call);
static ExecuteResult begin_statement(WebCall *call, ConsoleError *error);
static ExecuteResult run_statement(WebCall *call, ConsoleError *error);
static bool put_row(void *arg, const ConsoleValue *values, uint32_t n);
static void put_warning(void *arg, const char *text);
static void resume(void *arg);
static bool deallocate(void *arg, const char *name);

/*
 * Attach a call with a new console session, not yet logged in, to the exchange.
 * webcall_destroy() releases both.
 */
void
webcall_start(HttpExchange *x, WebCallKind kind)
{
	WebCall *call = mcx_alloc0(x->mcx, sizeof(*call));
	const ExecuteOps ops = {
		.resume = resume, .deallocate = deallocate, .arg = call};

	Assert(x->web == NULL && !x->has_begun);
	x->web = call;
	call->x = x;
	call->kind = kind;
	call->phase = kind == WEBCALL_LOGIN ? PHASE_BODY : PHASE_LOGIN;
	call->session = execute_open(x->mcx, x->transport->conn->common_name, &ops);
	call->timeout_ms = -1;
	jsonsplit_init(&call->split,
				   kind == WEBCALL_LOGIN ? LOGIN_MAX_BYTES : BODY_MAX_BYTES,
				   BODY_MAX_VALUES);
	buf_init(&call->out, NULL);
}

/*
 * Hold back the body of /sql until the login has succeeded.  Without an active
 * call the body is accepted, and webcall_body() discards it.
 */
bool
webcall_wants_body(const HttpExchange *x)
{
	return !is_active(x) || x->web->phase == PHASE_BODY;
}

/*
 * Collect the body, which must be one JSON object followed only by whitespace.
 * Excess input is rejected immediately, with status 400 or 413.  The object is
 * parsed only when the body is complete.
 */
void
webcall_body(HttpExchange *x, Bytes data)
{
	WebCall *call = x->web;
	Cursor input = cursor_make(data);
	ConsoleError error;
	uint8_t c;

	if (!is_active(x))
		return;
	if (!call->has_object)
		call->has_object =
			jsonsplit_feed(&call->split, &input) == JSONSPLIT_VALUE;
	while (call->split.why == NULL && cursor_get_u8(&input, &c))
	{
		if (c != ' ' && c != '\t' && c != '\r' && c != '\n')
			call->split.why = "unexpected data after the object";
	}
	if (call->split.why == NULL)
		return;
	(void) console_fail(&error, call->split.is_too_large ? "54000" : "08P01",
						"invalid request body: %s", call->split.why);
	refuse(call, call->split.is_too_large ? 413 : 400, &error);
}

void
webcall_end_of_body(HttpExchange *x)
{
	if (is_active(x))
		x->web->is_body_complete = true;
}

/* When webcall_on_timer() is next due: 0 for immediately, -1 for never. */
int64_t
webcall_next_timer_ms(const HttpExchange *x)
{
	if (!is_active(x))
		return -1;
	if (can_step(x->web))
		return 0;
	return clock_earlier(x->web->timeout_ms,
						 execute_next_timer_ms(x->web->session));
}

/*
 * Enforce statement_timeout, and run one step of the current phase if possible.
 */
void
webcall_on_timer(HttpExchange *x, int64_t now_ms)
{
	WebCall *call = x->web;

	if (!is_active(x))
		return;
	execute_on_timer(call->session, now_ms);
	if (call->timeout_ms >= 0 && now_ms >= call->timeout_ms)
	{
		call->timeout_ms = -1;
		call->is_waiting = false;
		execute_cancel(call->session,
					   "canceling statement due to statement timeout");
	}
	if (!can_step(call))
		return;
	if (call->phase == PHASE_BODY)
		read_request(call);
	else if (call->phase == PHASE_LOGIN)
		step_login(call);
	else
		step_statements(call);
}

/* Close the session, and wipe the output, which may contain a token. */
void
webcall_destroy(HttpExchange *x)
{
	WebCall *call = x->web;

	if (call == NULL)
		return;
	if (call->portal != NULL)
		execute_drop(call->portal);
	execute_close(call->session);
	jsonsplit_free(&call->split);
	secret_wipe(call->out.data, call->out.cap);
	buf_free(&call->out);
}

static bool
is_active(const HttpExchange *x)
{
	return x->web != NULL && !x->is_finished;
}

/*
 * Can the call make progress now?  It waits for the rest of the body, for
 * another process, or for a slow client to read the output.
 */
static bool
can_step(const WebCall *call)
{
	const HttpTransport *transport = call->x->transport;

	if (call->phase == PHASE_BODY)
		return call->is_body_complete;
	return !call->is_waiting && transport->ops->backlog(transport) < STEP_BYTES;
}

/*
 * Parse the complete body and continue with the next phase, or respond with
 * 400.
 */
static void
read_request(WebCall *call)
{
	const WebRequest *request = &call->request;
	ConsoleError error;
	bool is_valid = webjson_read_request(buf_bytes(&call->split.value),
										 call->x->mcx, &call->request, &error);

	Assert(call->phase == PHASE_BODY && call->is_body_complete);
	if (is_valid && call->kind == WEBCALL_SQL && request->sql == NULL)
		is_valid =
			console_fail(&error, "08P01", "the body has no \"sql\" member");
	if (is_valid && (request->user == NULL) != (request->password == NULL))
		is_valid = console_fail(&error, "08P01",
								"user and password must be sent together");
	if (!is_valid)
		refuse(call, 400, &error);
	else if (call->kind == WEBCALL_LOGIN)
		call->phase = PHASE_LOGIN;
	else
	{
		if (request->is_read_only)
			execute_forbid_changes(call->session);
		call->rest = bytes_from_cstr(request->sql);
		call->done = bytes_make(call->rest.data, 0);
		call->phase = PHASE_RUN;

		/*
		 * The head is sent before the first statement runs.  A browser repeats
		 * a request if its connection ends without a byte of the response.
		 */
		httpresponse_begin(call->x, 200, CONTENT_JSON_LINES);
	}
}

/* ---- the login ---- */

/*
 * Begin or continue the login.  A password in the body takes precedence over a
 * token in the Authorization field.
 */
static void
step_login(WebCall *call)
{
	const Bytes token =
		metadata_token(httprequest_field(call->x, "authorization"));
	LoginDemand demand;
	ConsoleError error;
	ExecuteResult result;

	if (call->request.user == NULL && token.len > 0 &&
		execute_token(call->session).len == 0)
		execute_set_token(call->session, token);
	result = execute_login(call->session, call->request.user,
						   call->request.password, &demand, &error);
	call->is_waiting = result == EXECUTE_PENDING;
	if (call->is_waiting)
		return;
	if (result == EXECUTE_FAILED)
		refuse_login(call, &error);
	else if (demand != LOGIN_ACCEPTED)
	{
		(void) console_fail(&error, "28000", "login required");
		refuse_login(call, &error);
	}
	else if (!call->x->transport->conn->claim_slot())
	{
		(void) console_fail(&error, "53300", "too many console connections");
		refuse_login(call, &error);
	}
	else if (call->kind == WEBCALL_LOGIN)
		respond_login(call);
	else
		call->phase = PHASE_BODY;
}

/*
 * Describe the user to the page.  A token is included only after a password
 * login.
 */
static void
respond_login(WebCall *call)
{
	const ConsoleSession *session = call->session;
	Buf *out = &call->out;
	ConsoleError warning;

	buf_printf(out, "{\"is_admin\":%s,\"sees_all\":%s",
			   execute_is_admin(session) ? "true" : "false",
			   execute_sees_all(session) ? "true" : "false");
	webjson_put_member(out, "user", bytes_from_cstr(execute_user(session)));
	if (execute_warns_of_permissive(&warning))
		webjson_put_member(out, "warning", bytes_from_cstr(warning.message));
	if (call->request.password != NULL)
		webjson_put_member(out, "token", execute_token(session));
	buf_printf(out, "}\n");
	httpresponse_send(call->x, 200, CONTENT_JSON, buf_bytes(out));
}

/*
 * Respond with the HTTP status that matches the SQLSTATE, and close the
 * connection, as a failed login with psql does.
 */
static void
refuse_login(WebCall *call, const ConsoleError *error)
{
	HttpTransport *transport = call->x->transport;
	const int status = strncmp(error->sqlstate, "28", 2) == 0 ? 401 :
					   strncmp(error->sqlstate, "42", 2) == 0 ? 403 :
																503;

	if (status == 401)
		httpresponse_add_field(call->x, "www-authenticate",
							   BYTES_LITERAL("Bearer"));
	transport->ops->close_after(transport);
	refuse(call, status, error);
}

static void
refuse(WebCall *call, int status, const ConsoleError *error)
{
	webjson_put_error(&call->out, error);
	httpresponse_send(call->x, status, CONTENT_JSON, buf_bytes(&call->out));
}

/* ---- statements ---- */

/*
 * Advance the first unfinished statement and send its output.  An error skips
 * the remaining statements.  It is reported in the body, because status 200 has
 * already been sent.
 */
static void
step_statements(WebCall *call)
{
	ConsoleError error = {.position = 0};
	ExecuteResult result = EXECUTE_DONE;

	Assert(call->kind == WEBCALL_SQL && call->x->has_begun);
	if (call->portal == NULL)
		result = begin_statement(call, &error);
	if (result == EXECUTE_DONE)
		result = run_statement(call, &error);
	call->is_waiting = result == EXECUTE_PENDING;
	if (result == EXECUTE_FAILED)
	{
		if (error.position > 0)
			error.position += (int) utf8_count(call->done);
		webjson_put_error(&call->out, &error);
	}
	httpresponse_write(call->x, buf_bytes(&call->out));
	call->out.len = call->step_rows = 0;
	/*
	 * do not run trailing whitespace: the last statement may have ended the
	 * login
	 */
	if (result == EXECUTE_FAILED ||
		(result == EXECUTE_DONE &&
		 strspn((const char *) call->rest.data, " \t\r\n") == call->rest.len))
		httpresponse_end(call->x);
}

/*
 * Prepare and bind the next statement.  On EXECUTE_DONE, call->portal is set
 * and the column descriptions are in call->out.
 */
static ExecuteResult
begin_statement(WebCall *call, ConsoleError *error)
{
	const ExecuteResult admission = execute_admit(call->session, error);
	const ConsoleColumn *columns;
	const PgType *types;
	Prepared *prepared;
	uint32_t n;
	int64_t limit_ms;

	if (admission != EXECUTE_DONE)
		return admission;
	call->running = execute_first_length(call->rest);
	prepared = execute_prepare(call->session,
							   bytes_make(call->rest.data, call->running), NULL,
							   0, error);
	if (prepared == NULL)
		return EXECUTE_FAILED;
	n = execute_parameters(prepared, &types);
	if (n > call->request.nparameters)
		(void) console_fail(error, "42P02", "there is no parameter $%u", n);
	else
		call->portal = execute_bind(prepared, call->request.parameters, error);
	if (call->portal != NULL && (n = execute_columns(prepared, &columns)) > 0)
		webjson_put_columns(&call->out, columns, n);
	/* the portal keeps what it needs */
	execute_forget(prepared);
	if (call->portal == NULL)
		return EXECUTE_FAILED;
	limit_ms =
		console_parse_ms(execute_setting(call->session, "statement_timeout"));
	call->timeout_ms = limit_ms > 0 ? clock_coarse_ms() + limit_ms : -1;
	return EXECUTE_DONE;
}

/*
 * Run the portal for one step.  On EXECUTE_DONE, the command tag is in
 * call->out and call->rest begins with the next statement.
 */
static ExecuteResult
run_statement(WebCall *call, ConsoleError *error)
{
	const RowSink sink = {.put = put_row, .warn = put_warning, .arg = call};
	const ExecuteResult result = execute_run(call->portal, 0, &sink, error);

	if (result != EXECUTE_DONE)
		return result;
	if (execute_notice(call->portal) != NULL)
		put_warning(call, execute_notice(call->portal));
	if (execute_tag(call->portal)[0] != '\0')
		webjson_put_text(&call->out, "tag", execute_tag(call->portal));
	execute_drop(call->portal);
	call->portal = NULL;
	call->timeout_ms = -1;
	call->done.len += call->running;
	call->rest = bytes_make(call->rest.data + call->running,
							call->rest.len - call->running);
	return EXECUTE_DONE;
}

/* ---- callbacks for execute.h ---- */

/*
 * Append a row, or return false if this step has produced enough output.  The
 * first row of a step is always accepted, as execute.h requires.
 */
static bool
put_row(void *arg, const ConsoleValue *values, uint32_t n)
{
	WebCall *call = arg;

	if (call->step_rows++ > 0 && call->out.len >= STEP_BYTES)
		return false;
	webjson_put_row(&call->out, values, n);
	return true;
}

static void
put_warning(void *arg, const char *text)
{
	webjson_put_text(&((WebCall *) arg)->out, "warning", text);
}

static void
resume(void *arg)
{
	((WebCall *) arg)->is_waiting = false;
}

/* A request cannot name a prepared statement. */
static bool
deallocate(void *arg, const char *name)
{
	return name == NULL;
}
