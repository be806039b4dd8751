/*
 * execute.c
 *    A session of the console, its login, and its prepared statements.
 */
#include "server.h"

/* libraries */
#include "etcdserverpb.pb-c.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/guc.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "authz/authorize.h"
#include "console/pgsession.h"
#include "execute_internal.h"
#include "request/identify.h"
#include "storage/ipc/raftstatus.h"

static int64_t renewal_interval_ms(void);
static bool catch_up(ConsoleSession *session);
static void on_caught_up(void *arg, const SubRequestResult *result);
static ExecuteResult begin_login(ConsoleSession *session, const char *password);
static ExecuteResult end_login(ConsoleSession *session, ConsoleError *error);
static void on_token(void *arg, const SubRequestResult *result);
static void on_login_reader(void *arg, const SubRequestResult *result);
static bool describe(Prepared *prepared, ConsoleError *error);
static bool describe_setting(Prepared *prepared);
static void free_prepared(Prepared *prepared);

/* ---- the session ---- */

/* Wrapper for pgsession.c, which knows nothing about the SQL engine. */
void
execute_prepare_process(void)
{
	sqlexec_prepare_process();
}

/*
 * Create a session that is not logged in. common_name comes from the client's
 * certificate and may be empty.
 */
ConsoleSession *
execute_open(MemContext *mcx, Bytes common_name, const ExecuteOps *ops)
{
	ConsoleSession *session = mcx_alloc0(mcx, sizeof(*session));

	session->mcx = mcx;
	session->ops = *ops;
	session->credentials.common_name = mcx_bytes_dup(mcx, common_name);
	session->subreq = subrequest_create(mcx, &session->credentials);
	session->transaction = 'I';
	session->renewal_ms = -1;
	session->settings = settings_create(mcx);
	LIST_INIT(&session->cursors);
	return session;
}

/*
 * Cancel the session's request, close its cursors and wipe its secrets.  Its
 * memory belongs to the context that was passed to execute_open().
 */
void
execute_close(ConsoleSession *session)
{
	(void) cursor_close(session, NULL);
	subrequest_free(session->subreq);
	if (session->executor != NULL)
		sqlexec_close(session->executor);
	secret_wipe((void *) session->credentials.token.data,
				session->credentials.token.len);
	if (session->password != NULL)
		secret_wipe(session->password, strlen(session->password));
}

bool
execute_warns_of_permissive(ConsoleError *warning)
{
	if (!atomic_load(&store_status()->auth_permissive))
		return false;
	*warning = (ConsoleError) {
		.sqlstate = "01000",
		.message =
			"authentication is permissive: keys are not protected, and requests without permission are still executed",
		.hint = "EXPLAIN AUTH ENABLE shows who would be refused."};
	return true;
}

const char *
execute_user(const ConsoleSession *session)
{
	return session->user;
}

bool
execute_is_admin(const ConsoleSession *session)
{
	return session->is_admin;
}

/* Is the user an auditor or an administrator? */
bool
execute_sees_all(const ConsoleSession *session)
{
	return session->sees_all;
}

const char *
execute_setting(const ConsoleSession *session, const char *name)
{
	return settings_get(session->settings, name);
}

void
execute_set_default(ConsoleSession *session, const char *name,
					const char *value)
{
	/* JDBC always sends its own zone.  Clients are told the values in force. */
	if (strcasecmp(name, "timezone") != 0 &&
		strcasecmp(name, "standard_conforming_strings") != 0)
		settings_set_default(session->settings, name, value);
}

void
execute_forbid_changes(ConsoleSession *session)
{
	session->forbids_changes = true;
}

void
execute_end_implicit_transaction(ConsoleSession *session)
{
	if (session->transaction == 'I')
		(void) settings_set(session->settings, "transaction_read_only", NULL);
}

char
execute_transaction(const ConsoleSession *session)
{
	return session->transaction;
}

/*
 * Fail the transaction, and close its cursors.  The query of a FETCH that was
 * cancelled would otherwise keep the fiber or its request.
 */
void
execute_note_failure(ConsoleSession *session)
{
	if (session->transaction == 'T')
		session->transaction = 'E';
	(void) cursor_close(session, NULL);
}

/* In a failed transaction, allow only COMMIT, ROLLBACK and ROLLBACK TO. */
bool
execute_allows_statement(const ConsoleSession *session, const Statement *s,
						 ConsoleError *error)
{
	return session->transaction != 'E' || s->kind == STATEMENT_ROLLBACK ||
		   s->kind == STATEMENT_ROLLBACK_TO || s->kind == STATEMENT_COMMIT ||
		   console_fail(
			   error, "25P02",
			   "current transaction is aborted, commands ignored until end of transaction block");
}

bool
execute_is_over(const ConsoleSession *session)
{
	return session->is_over;
}

int64_t
execute_next_timer_ms(const ConsoleSession *session)
{
	int64_t expiry_ms = session->executor == NULL ?
							-1 :
							sqlexec_next_expiry_ms(session->executor);

	return expiry_ms >= 0 && (session->renewal_ms < 0 ||
							  expiry_ms < session->renewal_ms) ?
			   expiry_ms :
			   session->renewal_ms;
}

/*
 * Expire queries that have held a store version for too long, and keep the
 * token alive.
 */
void
execute_on_timer(ConsoleSession *session, int64_t now_ms)
{
	if (session->executor != NULL)
		sqlexec_expire(session->executor, now_ms);
	if (session->renewal_ms < 0 || now_ms < session->renewal_ms)
		return;
	request_renew_credentials(&session->credentials);
	session->renewal_ms = now_ms + renewal_interval_ms();
}

/*
 * How often to renew the token.  A token expires when it is idle, but a person
 * may leave the terminal idle for longer than that.
 */
static int64_t
renewal_interval_ms(void)
{
	return guc_auth_token_ttl * 1000 / 2;
}

void
execute_cancel(ConsoleSession *session, const char *reason)
{
	session->cancel_reason = reason;
}

/* ---- login ---- */

/*
 * Log in by certificate, token or password; password is NULL until the client
 * has sent one.  After EXECUTE_PENDING, call again when the session resumes.
 */
ExecuteResult
execute_login(ConsoleSession *session, const char *user, const char *password,
			  LoginDemand *demand, ConsoleError *error)
{
	bool is_caught_up = catch_up(session);
	bool is_enabled = store_authenticates(store_pin());
	const Credentials *credentials = &session->credentials;
	bool is_authenticated =
		user != NULL ?
			bytes_equal_cstr(credentials->common_name, user) :
			credentials->has_token || credentials->common_name.len > 0;

	Assert(user != NULL || password == NULL);
	store_unpin();
	if (!is_caught_up)
		return EXECUTE_PENDING;
	if (session->user == NULL)
		session->user = mcx_strdup(session->mcx, user != NULL ? user : "");
	*demand = LOGIN_ACCEPTED;
	if (!is_enabled)
	{
		session->is_admin = session->sees_all = true;
		return EXECUTE_DONE;
	}
	if (!is_authenticated && password == NULL)
	{
		*demand = LOGIN_NEEDS_PASSWORD;
		return EXECUTE_DONE;
	}
	if (!session->has_login_result &&
		begin_login(session, is_authenticated ? NULL : password) ==
			EXECUTE_PENDING)
		return EXECUTE_PENDING;
	return end_login(session, error);
}

void
execute_set_token(ConsoleSession *session, Bytes token)
{
	Assert(!session->credentials.has_token);
	session->credentials.has_token = true;
	session->credentials.token = mcx_bytes_dup(session->mcx, token);
}

Bytes
execute_token(const ConsoleSession *session)
{
	return session->credentials.token;
}

/*
 * Check locally that the user may still use the console.  If in doubt, repeat
 * the last step of the login, so that the audit log records a denial.
 */
ExecuteResult
execute_admit(ConsoleSession *session, ConsoleError *error)
{
	if (subrequest_is_running(session->subreq))
		return EXECUTE_PENDING;
	if (!session->has_login_result)
	{
		if (subrequest_is_still_admitted(session->subreq))
			return EXECUTE_DONE;
		subrequest_set_statement(session->subreq, NULL, BYTES_EMPTY);
		if (begin_login(session, NULL) == EXECUTE_PENDING)
			return EXECUTE_PENDING;
	}
	return end_login(session, error);
}

/*
 * Wait once per session until this member is up to date, because authentication
 * may have been turned on or off at another member.  After false, the session
 * will be resumed.
 */
static bool
catch_up(ConsoleSession *session)
{
	session->is_caught_up |= atomic_load(&raftstatus_get()->reads_are_local);
	if (session->is_caught_up)
		return true;
	subrequest_catch_up(session->subreq, on_caught_up, session);
	return session->is_caught_up;
}

/* An error does no harm here, because each statement repeats the check. */
static void
on_caught_up(void *arg, const SubRequestResult *result)
{
	ConsoleSession *session = arg;

	session->is_caught_up = true;
	execute_resume(session);
}

/*
 * Start the login: get a token if there is a password, and then identify the
 * user.  The outcome is collected with end_login().
 */
static ExecuteResult
begin_login(ConsoleSession *session, const char *password)
{
	if (password == NULL)
		subrequest_observer(session->subreq, on_login_reader, session);
	else
	{
		Etcdserverpb__AuthenticateRequest *m =
			mcx_alloc(session->mcx, sizeof(*m));

		etcdserverpb__authenticate_request__init(m);
		m->name = session->user;
		m->password = session->password = mcx_strdup(session->mcx, password);
		subrequest_rpc(session->subreq, RPC_AUTH_AUTHENTICATE, &m->base,
					   on_token, session);
	}
	return session->has_login_result ? EXECUTE_DONE : EXECUTE_PENDING;
}

/* Take the outcome of begin_login(). */
static ExecuteResult
end_login(ConsoleSession *session, ConsoleError *error)
{
	session->has_login_result = false;
	if (session->login_error == ERR_NONE)
		return EXECUTE_DONE;
	/* the message is logged, and the name may be a secret */
	if (session->login_error == ERR_AUTH_FAILED)
		(void) console_fail(error, "28P01", "password authentication failed");
	else
		(void) console_fail(error, execute_sqlstate(session->login_error), "%s",
							session->login_text);
	execute_note_lost_login(session, session->login_error, error);
	if (session->login_error == ERR_PERMISSION_DENIED)
	{
		session->is_over = true;
		strcpy(error->hint, "The console requires the role " AUTH_ROLE_CONSOLE
							" or " AUTH_ROOT_ROLE ".");
	}
	return EXECUTE_FAILED;
}

/*
 * End the session if this error means that its login is no longer valid.  Most
 * clients log in again automatically when the connection closes.
 */
void
execute_note_lost_login(ConsoleSession *session, ErrCode code,
						ConsoleError *error)
{
	if (code != ERR_INVALID_AUTH_TOKEN && code != ERR_USER_EMPTY)
		return;
	session->is_over = true;
	strcpy(
		error->hint,
		"The login has expired or was revoked, or users, passwords or HBA rules have changed.  Reconnect to continue.");
}

/* Keep the token that Authenticate has returned, and ask for its identity. */
static void
on_token(void *arg, const SubRequestResult *result)
{
	ConsoleSession *session = arg;
	Etcdserverpb__AuthenticateResponse *response =
		result->error != ERR_NONE ?
			NULL :
			etcdserverpb__authenticate_response__unpack(
				NULL, result->response.len, result->response.data);

	if (response == NULL)
	{
		on_login_reader(arg, result);
		return;
	}
	execute_set_token(session, bytes_from_cstr(response->token));
	session->renewal_ms = clock_coarse_ms() + renewal_interval_ms();
	secret_wipe(response->token, strlen(response->token));
	etcdserverpb__authenticate_response__free_unpacked(response, NULL);
	subrequest_observer(session->subreq, on_login_reader, session);
}

/* Store the outcome of the login for end_login(), and resume the session. */
static void
on_login_reader(void *arg, const SubRequestResult *result)
{
	ConsoleSession *session = arg;

	session->login_error = result->error;
	snprintf(session->login_text, sizeof(session->login_text), "%s",
			 result->text);
	if (result->error == ERR_NONE)
		execute_note_admin(session, result->identity);
	if (result->error == ERR_NONE && session->user[0] == '\0')
		session->user = mcx_strndup(session->mcx, result->identity->user.data,
									result->identity->user.len);
	session->has_login_result = true;
	execute_resume(session);
}

void
execute_note_admin(ConsoleSession *session, const Identity *identity)
{
	const Observer observer = observer_of(store_pin(), identity);

	session->is_admin = observer.is_admin;
	session->sees_all = observer.sees_all;
	store_unpin();
}

const char *
execute_sqlstate(ErrCode code)
{
	return err_info(code)->sqlstate;
}

/* Tell the protocol layer that it may call again. */
void
execute_resume(ConsoleSession *session)
{
	session->ops.resume(session->ops.arg);
}

/* ---- preparing ---- */

size_t
execute_first_length(Bytes text)
{
	return sql_first_length(text);
}

/*
 * Parse a statement and find its columns.  A parameter of unknown type becomes
 * text.  Returns NULL on error.
 */
Prepared *
execute_prepare(ConsoleSession *session, Bytes text, const PgType *types,
				uint32_t ntypes, ConsoleError *error)
{
	MemContext *mcx = mcx_create(session->mcx, "statement");
	Prepared *prepared = mcx_alloc0(mcx, sizeof(*prepared));

	Assert(ntypes == 0 || types != NULL);
	*prepared = (Prepared) {.session = session, .mcx = mcx};
	prepared->statement = sql_parse(text, types, ntypes, mcx, error);
	if (prepared->statement == NULL ||
		!execute_allows_statement(session, prepared->statement, error) ||
		!describe(prepared, error))
	{
		free_prepared(prepared);
		return NULL;
	}
	prepared->types = mcx_alloc0(mcx, (prepared->statement->nparameters + 1) *
										  sizeof(*prepared->types));
	for (uint32_t i = 0; i < prepared->statement->nparameters; i++)
		prepared->types[i] = prepared->statement->parameters[i] != PG_UNKNOWN ?
								 prepared->statement->parameters[i] :
								 PG_TEXT;
	return prepared;
}

/*
 * Determine the result columns, and prepare the query if the statement has one.
 * Returns false with the error set.
 */
static bool
describe(Prepared *prepared, ConsoleError *error)
{
	ConsoleSession *session = prepared->session;
	Statement *s = prepared->statement;

	if (s->kind == STATEMENT_SHOW && describe_setting(prepared))
		return true;
	if (s->kind == STATEMENT_SHOW)
		settings_query(prepared->mcx, s);
	if (s->kind == STATEMENT_GET)
		settings_key_query(prepared->mcx, s);
	if (s->kind == STATEMENT_FETCH)
	{
		prepared->ncolumns =
			execute_cursor(session, s->name, prepared->mcx, &prepared->columns);
		return prepared->ncolumns > 0 ||
			   console_fail(error, "34000", "cursor \"%s\" does not exist",
							s->name);
	}
	prepared->ncolumns = reports_columns(s, &prepared->columns);
	if (s->sqlite == NULL)
		return true;
	if (session->executor == NULL &&
		(session->executor = sqlexec_open(error)) == NULL)
		return false;
	prepared->query =
		sqlexec_prepare(session->executor, s, prepared->mcx, error);
	prepared->columns = s->columns;
	prepared->ncolumns = s->kind == STATEMENT_DECLARE ? 0 : s->ncolumns;
	return prepared->query != NULL;
}

/*
 * Describe SHOW for a session setting.  Returns false if the name is not one.
 */
static bool
describe_setting(Prepared *prepared)
{
	const char *name = prepared->statement->name;
	ConsoleColumn *column;

	if (settings_get(prepared->session->settings, name) == NULL)
		return false;
	column = mcx_alloc(prepared->mcx, sizeof(*column));
	*column = (ConsoleColumn) {name, PG_TEXT};
	prepared->columns = column;
	prepared->ncolumns = 1;
	return true;
}

/*
 * Copy the columns of an open cursor into mcx, and return their number; 0 if
 * there is no such cursor.
 */
uint32_t
execute_cursor(const ConsoleSession *session, const char *name, MemContext *mcx,
			   const ConsoleColumn **columns)
{
	const ConsoleCursor *cursor = cursor_find(session, name);
	const Statement *query;
	ConsoleColumn *copy;

	if (cursor == NULL)
		return 0;
	/* execute_columns() of it says 0: DECLARE itself returns no rows */
	query = cursor->portal->prepared->statement;
	copy = mcx_alloc(mcx, query->ncolumns * sizeof(*copy));
	for (uint32_t i = 0; i < query->ncolumns; i++)
		copy[i] = (ConsoleColumn) {mcx_strdup(mcx, query->columns[i].name),
								   query->columns[i].type};
	*columns = copy;
	return query->ncolumns;
}

uint32_t
execute_parameters(const Prepared *prepared, const PgType **types)
{
	*types = prepared->types;
	return prepared->statement->nparameters;
}

uint32_t
execute_columns(const Prepared *prepared, const ConsoleColumn **columns)
{
	*columns = prepared->columns;
	return prepared->ncolumns;
}

bool
execute_is_copy(const Prepared *prepared)
{
	return prepared->statement->kind == STATEMENT_COPY;
}

bool
execute_is_csv(const Prepared *prepared, bool *has_header)
{
	*has_header = prepared->statement->has_header;
	return prepared->statement->has_csv;
}

/* Release a prepared statement.  It is freed only once it has no portals. */
void
execute_forget(Prepared *prepared)
{
	prepared->is_forgotten = true;
	if (prepared->nportals == 0)
		free_prepared(prepared);
}

static void
free_prepared(Prepared *prepared)
{
	if (prepared->statement != NULL)
		secret_wipe((void *) prepared->statement->password.data,
					prepared->statement->password.len);
	if (prepared->query != NULL)
		sqlexec_forget(prepared->query);
	mcx_destroy(prepared->mcx);
}
