/*
 * pgsession.c
 *    PostgreSQL's protocol, version 3, on the server's side: the connection.
 *
 *  STARTUP --CancelRequest--> OVER
 *     |
 *     '--user--> LOGIN --needs a password--> PASSWORD --> LOGIN
 *                  '--accepted--> READY --Terminate, shutdown, nonsense--> OVER
 *
 * Input is collected by pgsession_receive(), and all work is done by
 * pgsession_pull(), which the event loop calls after each event.  pgquery.c
 * handles the messages of a session that is READY.  A message stays in the
 * input until it is carried out: a statement that waits is called again with
 * it.
 *
 * pgsession_pull() stops in the middle when there is enough to send, and for
 * these reasons (Wait):
 *
 *  WAIT_RESUME   another process has to reply; ends with resume()
 *  WAIT_YIELD    the event loop has to handle its other events; ends with the
 *                next pgsession_on_timer()
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/limitlog.h"

/* this layer and below */
#include "console/execute.h"
#include "pginput.h"
#include "pgmessage.h"
#include "pgquery.h"
#include "console/pgsession.h"
#include "pgstartup.h"

#define MESSAGE_MAX_BYTES (1024 * 1024)
/* the password may be a token with many groups */
#define PASSWORD_MAX_BYTES (64 * 1024)
/* longer ones are no messages: the client speaks something else */
#define LENGTH_MAX_BYTES (1024 * 1024 * 1024)
/*
 * how much is read while a statement runs, to notice that the client has gone
 */
#define READ_AHEAD_BYTES (64 * 1024)
/* time limit for the work in one iteration of the event loop */
#define ITERATION_MS 20
/* an idle session does not keep a larger output buffer than this */
#define KEEP_BYTES 16384

typedef enum Phase
{
	PHASE_STARTUP,
	PHASE_LOGIN,
	PHASE_PASSWORD,
	PHASE_READY,
	PHASE_OVER
} Phase;

typedef enum Wait
{
	WAIT_NONE,
	WAIT_RESUME,
	WAIT_YIELD
} Wait;

struct PgSession
{
	MemContext *mcx;
	PgConn conn;
	Phase phase;
	Wait wait;
	bool is_stopping;
	bool has_asked_tls; /* each may be asked for once */
	bool has_asked_gss;
	bool has_succeeded;

	PgInput input;
	size_t missing; /* length of the message that is not complete; 0: none */
	Buf output;
	Buf sending; /* the bytes of the last pull */

	char *user;
	ConsoleSession *console;
	PgQuery *query; /* not NULL: READY, or was */

	int64_t login_end_ms;
	int64_t iteration_ms;	  /* start of this event loop iteration */
	int64_t statement_end_ms; /* -1: none runs, or it has no limit */
};

/* the next message of the input; it stays there until it is carried out */
typedef struct Message
{
	char type;
	size_t length; /* of all of it */
	Bytes body;
} Message;

/* the parameters that are the same for all sessions */
static const char *const fixed_parameters[][2] = {
	/* clients choose their queries of the catalogue by the major version */
	{"server_version", "15.0 (Claviger)"},
	{"server_encoding", "UTF8"},
	{"client_encoding", "UTF8"},
	{"DateStyle", "ISO, MDY"},
	{"IntervalStyle", "postgres"},
	{"TimeZone", "UTC"},
	{"integer_datetimes", "on"},
	{"standard_conforming_strings", "on"},
	{"default_transaction_read_only", "off"},
	{"in_hot_standby", "off"},
};

static void advance(PgSession *session);
static bool step(PgSession *session);
static bool step_startup(PgSession *session);
static void begin_startup(PgSession *session, const PgStartup *startup);
static void begin_session(PgSession *session, const PgStartup *startup);
static void refuse_clear(PgSession *session);
static void refuse_unavailable(PgSession *session);
static void set_option(void *arg, const char *name, const char *value);
static bool login(PgSession *session, const char *password);
static void request_password(PgSession *session);
static bool step_password(PgSession *session);
static void greet(PgSession *session);
static bool step_message(PgSession *session);
static void refuse_long(PgSession *session, const Message *message);
static bool get_head(PgSession *session, Message *message);
static bool get_body(PgSession *session, Message *message);
static void limit_statement(PgSession *session);
static void end(PgSession *session);
static void end_with(PgSession *session, const char *sqlstate,
					 const char *message);
static void end_with_error(PgSession *session, const ConsoleError *error);
static void resume(void *arg);
static bool deallocate(void *arg, const char *name);

/* Create a session, which has handshake_timeout to log in. */
PgSession *
pgsession_create(MemContext *mcx, const PgConn *conn)
{
	MemContext *own = mcx_create(mcx, "console session");
	PgSession *session = mcx_alloc0(own, sizeof(*session));

	session->mcx = own;
	session->conn = *conn;
	session->conn.common_name = mcx_bytes_dup(own, conn->common_name);
	buf_init(&session->output, NULL);
	buf_init(&session->sending, NULL);
	session->iteration_ms = clock_coarse_ms();
	session->login_end_ms = session->iteration_ms + guc_handshake_timeout;
	session->statement_end_ms = -1;
	return session;
}

void
pgsession_destroy(PgSession *session)
{
	if (session->query != NULL)
		pgquery_destroy(session->query);
	if (session->console != NULL)
		execute_close(session->console);
	pginput_free(&session->input);
	buf_free(&session->output);
	buf_free(&session->sending);
	mcx_destroy(session->mcx);
}

bool
pgsession_receive(PgSession *session, Bytes data)
{
	if (session->phase == PHASE_OVER)
		return false;
	pginput_add(&session->input, data);
	return true;
}

bool
pgsession_wants_input(const PgSession *session)
{
	size_t ahead =
		session->has_succeeded ? READ_AHEAD_BYTES : PGSTARTUP_MAX_BYTES;

	return session->phase != PHASE_OVER &&
		   pginput_bytes(&session->input).len <
			   size_max(session->missing, ahead);
}

/*
 * Advance the session and return the bytes to send.  They are valid until the
 * next call.
 */
Bytes
pgsession_pull(PgSession *session)
{
	Buf sent = session->sending;

	sent.len = 0;
	advance(session);
	session->sending = session->output;
	session->output = sent;
	if (session->sending.len == 0 &&
		session->sending.cap + sent.cap > KEEP_BYTES)
	{
		buf_free(&session->sending);
		buf_free(&session->output);
	}
	return buf_bytes(&session->sending);
}

bool
pgsession_is_over(const PgSession *session)
{
	return session->phase == PHASE_OVER &&
		   session->output.len + session->sending.len == 0;
}

void
pgsession_shutdown(PgSession *session)
{
	session->is_stopping = true;
}

void
pgsession_cancel(PgSession *session)
{
	if (session->query == NULL)
		return;
	pgquery_cancel(session->query, "canceling statement due to user request");
	session->wait = WAIT_NONE;
}

/* The time for the next pgsession_on_timer(), or -1. */
int64_t
pgsession_next_timer_ms(const PgSession *session)
{
	int64_t timer_ms;

	if (session->phase == PHASE_OVER)
		return -1;
	if (session->wait == WAIT_YIELD)
		return session->iteration_ms;
	if (!session->has_succeeded)
		return session->login_end_ms;
	timer_ms = execute_next_timer_ms(session->console);
	return timer_ms < 0 || (session->statement_end_ms >= 0 &&
							session->statement_end_ms < timer_ms) ?
			   session->statement_end_ms :
			   timer_ms;
}

/*
 * Let a paused query continue, and enforce the time limits of login and
 * statement.
 */
void
pgsession_on_timer(PgSession *session, int64_t now_ms)
{
	session->iteration_ms = now_ms;
	if (session->wait == WAIT_YIELD)
		session->wait = WAIT_NONE;
	if (session->phase == PHASE_OVER)
		return;
	if (!session->has_succeeded && now_ms >= session->login_end_ms)
	{
		limitlog_report(LIMIT_HANDSHAKE_TIME);
		end_with(session, "57014", "canceling authentication due to timeout");
	}
	if (session->has_succeeded)
		execute_on_timer(session->console, now_ms);
	if (session->statement_end_ms >= 0 && now_ms >= session->statement_end_ms)
	{
		session->statement_end_ms = -1;
		pgquery_cancel(session->query,
					   "canceling statement due to statement timeout");
		session->wait = WAIT_NONE;
	}
}

uint32_t
pgsession_streams(const PgSession *session)
{
	return session->query != NULL && pgquery_is_running(session->query);
}

bool
pgsession_has_succeeded(const PgSession *session)
{
	return session->has_succeeded;
}

/* Do all that is possible now. */
static void
advance(PgSession *session)
{
	while (session->phase != PHASE_OVER && session->wait == WAIT_NONE &&
		   session->output.len < PGQUERY_OUTPUT_BYTES)
	{
		bool is_running =
			session->query != NULL && pgquery_is_running(session->query);

		if (session->is_stopping && !is_running)
			end_with(session, "57P01",
					 "terminating connection due to administrator command");
		else if (clock_coarse_ms() - session->iteration_ms > ITERATION_MS)
			session->wait = WAIT_YIELD;
		else if (!step(session))
			break;
	}
}

/* False if more input is needed. */
static bool
step(PgSession *session)
{
	switch (session->phase)
	{
		case PHASE_STARTUP:
			return step_startup(session);
		case PHASE_LOGIN:
			return login(session, NULL);
		case PHASE_PASSWORD:
			return step_password(session);
		case PHASE_READY:
			return step_message(session);
		default:
			return false;
	}
}

/* ---- before the login ---- */

/* Handle one startup packet.  Returns false if more input is needed. */
static bool
step_startup(PgSession *session)
{
	Cursor cur = cursor_make(pginput_bytes(&session->input));
	uint32_t length;
	Bytes packet;
	PgStartup startup;
	ConsoleError error;

	if (!cursor_get_u32be(&cur, &length))
		return false;
	if (length < 2 * sizeof(length) || length > PGSTARTUP_MAX_BYTES)
	{
		end_with(session, "08P01", "invalid length of startup packet");
		return true;
	}
	if (!cursor_get_raw(&cur, length - sizeof(length), &packet))
		return false;
	if (pgstartup_parse(packet, &startup, &error))
		begin_startup(session, &startup);
	else
		end_with_error(session, &error);
	if (session->phase != PHASE_OVER)
		pginput_take(&session->input, length);
	return true;
}

/*
 * Act on a startup packet: a new session, a cancel request, or a request for
 * encryption.
 */
static void
begin_startup(PgSession *session, const PgStartup *startup)
{
	bool *has_asked = startup->kind == PGSTARTUP_TLS ? &session->has_asked_tls :
													   &session->has_asked_gss;

	switch (startup->kind)
	{
		case PGSTARTUP_SESSION:
			begin_session(session, startup);
			break;
		case PGSTARTUP_CANCEL:
			/* never answered, so that a client cannot test cancel keys */
			session->conn.cancel(startup->pid, startup->cancel_key);
			end(session);
			break;
		case PGSTARTUP_TLS:
		case PGSTARTUP_GSS:
			if (*has_asked)
			{
				end_with(session, "08P01", "encryption was requested twice");
				break;
			}
			*has_asked = true;
			/* where TLS is possible, net/conn.c has answered */
			buf_put_u8(&session->output, 'N');
			break;
	}
}

/*
 * Open the console session for a startup packet, unless required TLS or a
 * required certificate is missing.
 */
static void
begin_session(PgSession *session, const PgStartup *startup)
{
	ExecuteOps ops = {
		.resume = resume, .deallocate = deallocate, .arg = session};

	Assert(session->console == NULL);
	if (session->conn.lacks_certificate || session->conn.lacks_tls)
	{
		refuse_clear(session);
		return;
	}
	if (session->conn.refusal != NULL)
	{
		refuse_unavailable(session);
		return;
	}
	pgstartup_negotiate(startup, &session->output);
	session->user = mcx_strdup(session->mcx, startup->user);
	session->console =
		execute_open(session->mcx, session->conn.common_name, &ops);
	pgstartup_settings(startup, set_option, session);
	session->phase = PHASE_LOGIN;
}

/*
 * Not before the client has asked for a session: psql sends a CancelRequest in
 * clear.
 */
static void
refuse_clear(PgSession *session)
{
	bool needs_certificate = session->conn.lacks_certificate;
	ConsoleError error;

	(void) console_fail(&error, "28000",
						"the server requires %s from every client",
						needs_certificate ? "a certificate" : "TLS");
	snprintf(error.hint, sizeof(error.hint),
			 "Connect with sslmode=require%s, or to the Unix socket.",
			 needs_certificate ? ", sslcert and sslkey" : "");
	end_with_error(session, &error);
}

/* Send the client to another member. */
static void
refuse_unavailable(PgSession *session)
{
	ConsoleError error;

	(void) console_fail(&error, "57P03", "%s", session->conn.refusal);
	snprintf(error.hint, sizeof(error.hint), "Connect to another member.");
	end_with_error(session, &error);
}

static void
set_option(void *arg, const char *name, const char *value)
{
	execute_set_default(((PgSession *) arg)->console, name, value);
}

/* ---- login ---- */

/*
 * Advance the login: wait, ask for a password, greet the client, or end the
 * session.  Always returns true.
 */
static bool
login(PgSession *session, const char *password)
{
	LoginDemand demand;
	ConsoleError error;

	Assert(session->console != NULL && !session->has_succeeded);
	switch (execute_login(session->console, session->user, password, &demand,
						  &error))
	{
		case EXECUTE_PENDING:
			session->wait = WAIT_RESUME;
			break;
		case EXECUTE_DONE:
			Assert(demand == LOGIN_ACCEPTED || password == NULL);
			if (demand != LOGIN_ACCEPTED)
				request_password(session);
			else if (session->conn.claim_slot == NULL ||
					 session->conn.claim_slot())
				greet(session);
			else
				end_with(session, "53300", "too many console connections");
			break;
		default:
			end_with_error(session, &error);
			break;
	}
	return true;
}

/*
 * Ask for the password in clear, but only over TLS or a local connection.
 * Otherwise end the session.
 */
static void
request_password(PgSession *session)
{
	ConsoleError error;

	if (session->conn.is_tls || session->conn.is_local)
	{
		pgmessage_authentication(&session->output, 3);
		session->phase = PHASE_PASSWORD;
		return;
	}
	(void) console_fail(
		&error, "28000",
		"the connection is not encrypted, so a password could be intercepted");
	strcpy(
		error.hint,
		session->conn.offers_tls ?
			"Connect with TLS, for example with sslmode=require." :
			"Use a Unix socket, or give the server a certificate (--cert-file) and connect with TLS.");
	end_with_error(session, &error);
}

/*
 * The password stays in the input, where it is wiped, until the login is
 * decided.
 */
static bool
step_password(PgSession *session)
{
	Message message;
	Cursor body;
	const char *password;

	if (!get_head(session, &message))
		return false;
	if (message.type != 'p' || message.length > PASSWORD_MAX_BYTES)
	{
		/* a client without a password just leaves */
		if (message.type == 'X')
			end(session);
		else
			end_with(session, "08P01", "expected a password");
		return true;
	}
	if (!get_body(session, &message))
		return false;
	body = cursor_make(message.body);
	if (!pgmessage_get_text(&body, &password) || cursor_left(&body) > 0)
	{
		end_with(session, "08P01", "invalid password packet");
		return true;
	}
	(void) login(session, password);
	if (session->phase == PHASE_READY)
		pginput_take(&session->input, message.length);
	return true;
}

/* Complete the login: send the parameters, the cancel key and ReadyForQuery. */
static void
greet(PgSession *session)
{
	Buf *out = &session->output;
	ConsoleError warning;
	size_t begin;

	Assert(session->query == NULL);
	pgmessage_authentication(out, 0);
	for (size_t i = 0; i < lengthof(fixed_parameters); i++)
		pgmessage_parameter_status(out, fixed_parameters[i][0],
								   fixed_parameters[i][1]);
	/* psql takes its prompt from it */
	pgmessage_parameter_status(
		out, "is_superuser", execute_is_admin(session->console) ? "on" : "off");
	pgmessage_parameter_status(out, "session_authorization",
							   execute_user(session->console));
	begin = pgmessage_begin(out, 'K');
	buf_put_u32be(out, (uint32_t) session->conn.pid);
	buf_put_u32be(out, session->conn.cancel_key);
	pgmessage_end(out, begin);
	if (execute_warns_of_permissive(&warning))
		pgmessage_error(out, "WARNING", &warning);
	session->query = pgquery_create(session->console, out);
	pgquery_ready(session->query);
	session->has_succeeded = true;
	session->phase = PHASE_READY;
}

/* ---- messages ---- */

/*
 * Work on the first message of the input, which stays there until it is done.
 * Returns false if more input is needed.
 */
static bool
step_message(PgSession *session)
{
	Message message;
	ExecuteResult result;

	Assert(session->phase == PHASE_READY && session->query != NULL);
	if (!get_head(session, &message))
		return false;
	if (message.type == 'X')
	{
		end(session);
		return true;
	}
	if (!pgquery_knows(message.type) || message.length > LENGTH_MAX_BYTES)
	{
		end_with(session, "08P01", "invalid message type or length");
		return true;
	}
	if (message.length > MESSAGE_MAX_BYTES)
	{
		refuse_long(session, &message);
		return true;
	}
	if (!get_body(session, &message))
		return false;
	result = pgquery_step(session->query, message.type, message.body);
	if (result == EXECUTE_DONE)
	{
		pginput_take(&session->input, message.length);
		session->statement_end_ms = -1;
		if (execute_is_over(session->console))
			end(session);
		return true;
	}
	if (session->statement_end_ms < 0)
		limit_statement(session);
	if (result == EXECUTE_PENDING)
		session->wait = WAIT_RESUME;
	else if (result == EXECUTE_PAUSED)
		session->wait = WAIT_YIELD;
	/* EXECUTE_FULL: goes on as soon as there is room */
	return true;
}

/* The session goes on.  The rest of the message is dropped while it comes. */
static void
refuse_long(PgSession *session, const Message *message)
{
	ConsoleError error;

	(void) console_fail(&error, "54000", "the message is longer than %d bytes",
						MESSAGE_MAX_BYTES);
	pgquery_refuse(session->query, message->type, &error);
	pginput_take(&session->input, message->length);
}

/* Type and length of the next message.  False if they are not complete. */
static bool
get_head(PgSession *session, Message *message)
{
	Cursor cur = cursor_make(pginput_bytes(&session->input));
	uint8_t type;
	uint32_t length;

	session->missing = 0;
	if (!cursor_get_u8(&cur, &type) || !cursor_get_u32be(&cur, &length))
		return false;
	/* the length counts itself, but not the type; less than that is nonsense */
	message->type = length < sizeof(length) ? '\0' : (char) type;
	message->length = length + sizeof(type);
	return true;
}

/*
 * Point to the body in the input.  Returns false if the message is incomplete.
 */
static bool
get_body(PgSession *session, Message *message)
{
	Bytes here = pginput_bytes(&session->input);

	Assert(message->length >= PGMESSAGE_HEAD_BYTES);
	if (here.len < message->length)
	{
		session->missing = message->length;
		return false;
	}
	message->body = bytes_make(here.data + PGMESSAGE_HEAD_BYTES,
							   message->length - PGMESSAGE_HEAD_BYTES);
	return true;
}

/* ---- statement_timeout ---- */

/*
 * The statement was not done at once, so it needs the limit.  One limit holds
 * for all statements of a text.
 */
static void
limit_statement(PgSession *session)
{
	int64_t limit_ms = console_parse_ms(
		execute_setting(session->console, "statement_timeout"));

	if (limit_ms > 0)
		session->statement_end_ms = clock_coarse_ms() + limit_ms;
}

/* ---- the end, and what execute.h calls ---- */

static void
end(PgSession *session)
{
	pginput_free(&session->input);
	session->phase = PHASE_OVER;
}

static void
end_with(PgSession *session, const char *sqlstate, const char *message)
{
	ConsoleError error;

	(void) console_fail(&error, sqlstate, "%s", message);
	end_with_error(session, &error);
}

static void
end_with_error(PgSession *session, const ConsoleError *error)
{
	elog_debug("console session ended: %s", error->message);
	pgmessage_error(&session->output, "FATAL", error);
	end(session);
}

static void
resume(void *arg)
{
	PgSession *session = arg;

	if (session->wait == WAIT_RESUME)
		session->wait = WAIT_NONE;
}

static bool
deallocate(void *arg, const char *name)
{
	return pgquery_deallocate(((PgSession *) arg)->query, name);
}
