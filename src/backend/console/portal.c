/*
 * portal.c
 *    Runs a statement of the console.
 */
#include "server.h"

/* system */
#include <strings.h>

/* libraries */
#include "etcdserverpb.pb-c.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/guc.h"
#include "utils/limitlog.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "authstore/permhistory.h"
#include "common/modulewire.h"
#include "common/timetext.h"
#include "execute_internal.h"
#include "permsql.h"
#include "reportrows.h"
#include "request/activity.h"
#include "request/identify.h"
#include "request/slowlog.h"
#include "request/usagereport.h"
#include "storage/ipc/control.h"

/* length of the SQLSTATE that begins a reply of the admin worker */
#define SQLSTATE_CHARS 5
/* after so many ranges of one query, the audit is told "all keys" */
#define MAX_AUDITED_SCANS 16
/* RESTORE and UNDO REVISION return to the event loop after this time */
#define UNDO_SLICE_US 10000
#define NOTICE_NO_ROLLBACK \
	"the change takes effect immediately; ROLLBACK does not undo it"

static ExecuteResult advance(Portal *portal, uint32_t max_rows,
							 const RowSink *rows, ConsoleError *error);
static void report_end(Portal *portal, const char *outcome);
static bool is_at_once(const Portal *portal);
static ExecuteResult run_at_once(Portal *portal, const RowSink *rows,
								 ConsoleError *error);
static bool end_transaction(Portal *portal);
static bool set_setting(Portal *portal, ConsoleError *error);
static bool deallocate(Portal *portal, ConsoleError *error);
static ExecuteResult identify_user(Portal *portal);
static Bytes audit_target(const Portal *portal);
static void on_reader(void *arg, const SubRequestResult *result);
static void note_result(Portal *portal, const SubRequestResult *result);
static ExecuteResult begin_work(Portal *portal, ConsoleError *error);
static ExecuteResult list_tokens(Portal *portal, ConsoleError *error);
static void on_tokens(void *arg, const SubRequestResult *result);
static bool ask_authenticator(Portal *portal, ConsoleError *error);
static void await_usage(Portal *portal);
static void on_explanation(void *arg, const SubRequestResult *result);
static ExecuteResult fetch_member_rows(Portal *portal, const RowSink *rows,
									   ConsoleError *error);
static void on_member_rows(void *arg, const SubRequestResult *result);
static bool begin_query(Portal *portal, ConsoleError *error);
static void note_permissions(Portal *portal);
static bool can_change(const Portal *portal, ConsoleError *error);
static bool can_log_out(const Identity *identity, ConsoleError *error);
static bool has_same_permissions(Portal *portal, ConsoleError *error);
static void end_query(Portal *portal);
static ExecuteResult read_rows(Portal *portal, uint32_t max_rows,
							   const RowSink *rows, ConsoleError *error);
static bool on_scan(void *arg, const KeyRange *range);
static ExecuteResult audit_scan(Portal *portal, ConsoleError *error);
static ExecuteResult refuse_more_rows(Portal *portal, ConsoleError *error);
static bool has_setting(const Portal *portal, ConsoleError *error);
static ExecuteResult list_rows(Portal *portal, uint32_t max_rows,
							   const RowSink *rows);
static bool put_row(Portal *portal, const ConsoleValue *values, uint32_t n,
					const RowSink *rows);
static ExecuteResult suspend(Portal *portal);
static ExecuteResult run_undo(Portal *portal, uint32_t max_rows,
							  const RowSink *rows, ConsoleError *error);
static void resume_undo(void *arg, bool may_have_written);
static ExecuteResult change(Portal *portal, ConsoleError *error);
static void write_notice(Portal *portal);
static ExecuteResult fail_step(Portal *portal, const AdminStep *step,
							   ConsoleError *error);
static void send_step(Portal *portal);
static void on_changed(void *arg, const SubRequestResult *result);
static void on_statement(void *arg, const SubRequestResult *result);
static void on_deleted(void *arg, const SubRequestResult *result);
static void on_compared(void *arg, const SubRequestResult *result);
static void on_service(void *arg, const SubRequestResult *result);
static ExecuteResult finish(Portal *portal);

/*
 * Create a portal with copies of the values.  Fails only in an aborted
 * transaction.
 */
Portal *
execute_bind(Prepared *prepared, const ConsoleValue *values,
			 ConsoleError *error)
{
	ConsoleSession *session = prepared->session;
	uint32_t n = prepared->statement->nparameters;
	MemContext *mcx;
	Portal *portal;

	Assert(n == 0 || values != NULL);
	if (!execute_allows_statement(session, prepared->statement, error))
		return NULL;
	mcx = mcx_create(session->mcx, "portal");
	portal = mcx_alloc0(mcx, sizeof(*portal));
	portal->prepared = prepared;
	portal->mcx = mcx;
	portal->values = mcx_alloc0(mcx, (n + 1) * sizeof(*portal->values));
	for (uint32_t i = 0; i < n; i++)
		portal->values[i] =
			(ConsoleValue) {.is_null = values[i].is_null,
							.text = mcx_bytes_dup(mcx, values[i].text)};
	prepared->nportals++;
	return portal;
}

/*
 * Cancel and free a portal.  A forgotten statement is freed with its last
 * portal.
 */
void
execute_drop(Portal *portal)
{
	Prepared *prepared = portal->prepared;

	Assert(prepared->nportals > 0);
	if (portal->state == PORTAL_IDENTIFYING ||
		portal->state == PORTAL_LISTING_TOKENS ||
		portal->state == PORTAL_PREPARING || portal->state == PORTAL_FETCHING ||
		portal->state == PORTAL_CHANGING || portal->awaits_audit ||
		undo_is_waiting(portal->undo))
		subrequest_cancel(prepared->session->subreq);
	report_end(portal, SQLSTATE_CANCELED);
	end_query(portal);
	sessiontoken_release(portal->token);
	mcx_destroy(portal->mcx);
	prepared->nportals--;
	if (prepared->is_forgotten)
		execute_forget(prepared);
}

const char *
execute_tag(const Portal *portal)
{
	return portal->tag;
}

const char *
execute_notice(const Portal *portal)
{
	return portal->state == PORTAL_DONE && portal->sqlstate == NULL &&
				   portal->message[0] != '\0' ?
			   portal->message :
			   NULL;
}

/*
 * Advance a portal as far as possible without waiting.  A max_rows of 0 means
 * all rows.
 */
ExecuteResult
execute_run(Portal *portal, uint32_t max_rows, const RowSink *rows,
			ConsoleError *error)
{
	const Statement *s = portal->prepared->statement;
	ExecuteResult result;

	/* the time of a cursor's query belongs to each FETCH */
	if (portal->started_us == 0 && !portal->is_cursor &&
		s->kind != STATEMENT_EMPTY)
	{
		portal->started_us = clock_monotonic_us();
		activity_begin_statement(s->tag);
	}
	result = advance(portal, max_rows, rows, error);
	if (result == EXECUTE_FAILED && portal->undo != NULL)
		undo_explain_failure(portal->undo, error);
	if (result == EXECUTE_FAILED)
		report_end(portal, error->sqlstate);
	else if (result == EXECUTE_DONE || result == EXECUTE_SUSPENDED)
		report_end(portal, "OK");
	return result;
}

static ExecuteResult
advance(Portal *portal, uint32_t max_rows, const RowSink *rows,
		ConsoleError *error)
{
	ConsoleSession *session = portal->prepared->session;
	ExecuteResult result = EXECUTE_DONE;

	Assert(portal->prepared->nportals > 0);
	/* even a cancel waits, so that its error can say what was written */
	if (undo_is_waiting(portal->undo))
		return EXECUTE_PENDING;
	if (undo_has_failed(portal->undo))
		session->cancel_reason = NULL;
	if (session->cancel_reason != NULL)
	{
		(void) console_fail(error, SQLSTATE_CANCELED, "%s",
							session->cancel_reason);
		session->cancel_reason = NULL;
		return EXECUTE_FAILED;
	}
	if (portal->state == PORTAL_NEW && is_at_once(portal))
		return run_at_once(portal, rows, error);
	if (portal->state == PORTAL_NEW)
		result = identify_user(portal);
	if (portal->state == PORTAL_IDENTIFYING && result == EXECUTE_DONE)
		result =
			!portal->has_result ? EXECUTE_PENDING : begin_work(portal, error);
	if (portal->state == PORTAL_LISTING_TOKENS && result == EXECUTE_DONE)
		result = list_tokens(portal, error);
	if (portal->state == PORTAL_PREPARING && result == EXECUTE_DONE)
		result =
			!portal->has_result ? EXECUTE_PENDING : begin_work(portal, error);
	if (portal->state == PORTAL_FETCHING && result == EXECUTE_DONE)
		result = fetch_member_rows(portal, rows, error);
	if (portal->awaits_audit)
		result = audit_scan(portal, error);
	if (result != EXECUTE_DONE)
		return result;
	if ((portal->state == PORTAL_READING || portal->state == PORTAL_LISTING ||
		 portal->state == PORTAL_UNDOING) &&
		!has_same_permissions(portal, error))
		return EXECUTE_FAILED;
	switch (portal->state)
	{
		case PORTAL_READING:
			return read_rows(portal, max_rows, rows, error);
		case PORTAL_UNDOING:
			return run_undo(portal, max_rows, rows, error);
		case PORTAL_CHANGING:
			return change(portal, error);
		case PORTAL_LISTING:
			return list_rows(portal, max_rows, rows);
		default:
			return EXECUTE_DONE;
	}
}

/* If the portal was running, take it out of the title, and log it if slow. */
static void
report_end(Portal *portal, const char *outcome)
{
	if (portal->started_us == 0)
		return;
	slowlog_statement(portal->prepared->statement->tag, outcome,
					  clock_monotonic_us() - portal->started_us);
	activity_end_statement();
	portal->started_us = 0;
}

/* ---- statements of the session ---- */

/*
 * Does the statement concern only the session, so that it needs no request to
 * identify the user?
 */
static bool
is_at_once(const Portal *portal)
{
	const Statement *statement = portal->prepared->statement;

	switch (statement->kind)
	{
		case STATEMENT_EMPTY:
		case STATEMENT_FETCH:
		case STATEMENT_CLOSE:
		case STATEMENT_DEALLOCATE:
		case STATEMENT_DISCARD:
		case STATEMENT_BEGIN:
		case STATEMENT_COMMIT:
		case STATEMENT_ROLLBACK:
		case STATEMENT_SAVEPOINT:
		case STATEMENT_RELEASE:
		case STATEMENT_ROLLBACK_TO:
		case STATEMENT_SET:
			return true;
		case STATEMENT_SHOW:
			return statement->sqlite == NULL;
		case STATEMENT_DECLARE:
			return !portal->is_cursor;
		default:
			return false;
	}
}

/* Run a statement that concerns only the session. */
static ExecuteResult
run_at_once(Portal *portal, const RowSink *rows, ConsoleError *error)
{
	ConsoleSession *session = portal->prepared->session;
	const Statement *s = portal->prepared->statement;
	ConsoleValue value;
	bool is_good = true;

	Assert(portal->state == PORTAL_NEW);
	snprintf(portal->tag, sizeof(portal->tag), "%s", s->tag);
	switch (s->kind)
	{
		case STATEMENT_BEGIN:
			session->transaction = 'T';
			if (s->value.len > 0)
				(void) settings_set(
					session->settings, "transaction_read_only",
					mcx_strndup(portal->mcx, s->value.data, s->value.len));
			break;
		case STATEMENT_COMMIT:
		case STATEMENT_ROLLBACK:
			is_good = end_transaction(portal);
			break;
		case STATEMENT_SAVEPOINT:
		case STATEMENT_RELEASE:
		case STATEMENT_ROLLBACK_TO:
			is_good = savepoint_run(session, s, error);
			cursor_close_after(session, session->ndeclared);
			break;
		case STATEMENT_SET:
			is_good = set_setting(portal, error);
			break;
		case STATEMENT_SHOW:
			value = (ConsoleValue) {.text = bytes_from_cstr(settings_get(
										session->settings, s->name))};
			(void) rows->put(rows->arg, &value, 1);
			break;
		case STATEMENT_DECLARE:
			is_good = cursor_declare(portal, error);
			break;
		case STATEMENT_FETCH:
			return cursor_fetch(portal, rows, error);
		case STATEMENT_CLOSE:
			is_good =
				cursor_close(session, s->name[0] == '\0' ? NULL : s->name) ||
				console_fail(error, "34000", "cursor \"%s\" does not exist",
							 s->name);
			break;
		case STATEMENT_DEALLOCATE:
		case STATEMENT_DISCARD:
			is_good = deallocate(portal, error);
			break;
		default:
			break;
	}
	portal->state = PORTAL_DONE;
	return is_good ? EXECUTE_DONE : EXECUTE_FAILED;
}

/*
 * COMMIT of a failed transaction is a ROLLBACK, as in PostgreSQL.  Changes
 * stay: each was carried out by itself.
 */
static bool
end_transaction(Portal *portal)
{
	ConsoleSession *session = portal->prepared->session;

	if (session->transaction == 'E')
		strcpy(portal->tag, "ROLLBACK");
	session->transaction = 'I';
	(void) settings_set(session->settings, "transaction_read_only", NULL);
	(void) cursor_close(session, NULL);
	savepoint_release_after(session, NULL);
	return true;
}

/* Run SET.  An empty value restores the default. */
static bool
set_setting(Portal *portal, ConsoleError *error)
{
	const Statement *s = portal->prepared->statement;
	const char *value =
		s->value.len == 0 ?
			NULL :
			mcx_strndup(portal->mcx, s->value.data, s->value.len);

	/* each statement reads one version, whatever the level is called */
	if (strcmp(s->name, "transaction_mode") == 0)
		return true;
	if (value != NULL && strcasecmp(s->name, "key_output") == 0 &&
		strcasecmp(value, "hex") != 0 && strcasecmp(value, "escape") != 0)
		return console_fail(error, "22023", "key_output must be hex or escape");
	if (settings_set(portal->prepared->session->settings, s->name, value))
		return true;
	(void) console_fail(error, "42704",
						"unrecognized configuration parameter \"%s\"", s->name);
	snprintf(error->hint, sizeof(error->hint),
			 "Use ALTER SYSTEM SET to change server settings.");
	return false;
}

static bool
deallocate(Portal *portal, ConsoleError *error)
{
	ConsoleSession *session = portal->prepared->session;
	const Statement *s = portal->prepared->statement;
	bool is_all = s->kind == STATEMENT_DISCARD || s->name[0] == '\0';

	if (s->kind == STATEMENT_DISCARD)
	{
		(void) cursor_close(session, NULL);
		(void) settings_set(session->settings, "", NULL);
	}
	return session->ops.deallocate(session->ops.arg, is_all ? NULL : s->name) ||
		   console_fail(error, "26000",
						"prepared statement \"%s\" does not exist", s->name);
}

/* ---- identifying the user ---- */

/*
 * Every statement that touches the server begins with this, so that a revoked
 * token is noticed.
 */
static ExecuteResult
identify_user(Portal *portal)
{
	ConsoleSession *session = portal->prepared->session;
	const Statement *s = portal->prepared->statement;

	portal->state = PORTAL_IDENTIFYING;
	subrequest_set_statement(session->subreq, s->tag, audit_target(portal));
	if (s->kind == STATEMENT_ALTER_SYSTEM && guc_is_alterable(s->name))
		subrequest_set_value(session->subreq, s->value);
	/* a file that seems to change nothing never reaches the log */
	if (s->kind == STATEMENT_APPLY || sql_restores_keys(s) ||
		(portal->prepared->query != NULL &&
		 sqlexec_reads_keys(portal->prepared->query)))
		subrequest_reader(session->subreq,
						  s->kind == STATEMENT_GET ||
								  s->kind == STATEMENT_RESTORE ?
							  &s->keys :
							  NULL,
						  on_reader, portal);
	else
		subrequest_observer(session->subreq, on_reader, portal);
	return portal->has_result ? EXECUTE_DONE : EXECUTE_PENDING;
}

/*
 * The target of the statement for the audit log, if its requests do not tell.
 */
static Bytes
audit_target(const Portal *portal)
{
	const Statement *s = portal->prepared->statement;
	const SqlExecQuery *query = portal->prepared->query;
	char time[TIMETEXT_BYTES] = "invalid time";
	int64_t time_ms;

	if (s->kind == STATEMENT_KILL_SESSION && s->value.len > 0)
		return s->value;
	if (s->kind == STATEMENT_KILL_SESSION)
		return bytes_from_cstr(mcx_printf(portal->mcx, "%" PRId64, s->number));
	if (s->kind == STATEMENT_ALTER_SYSTEM)
		return bytes_from_cstr(s->name);
	if (s->target_time != NULL && timetext_read(bytes_from_cstr(s->target_time),
												clock_realtime_ms(), &time_ms))
		timetext_write(time_ms, time);
	if (sql_restores_keys(s))
		return bytes_from_cstr(s->target_time != NULL ?
								   mcx_printf(portal->mcx, "%s", time) :
								   mcx_printf(portal->mcx, "revision %" PRId64,
											  s->target_revision));
	return query != NULL && sqlexec_reads_keys(query) ? BYTES_LITERAL("keys") :
														BYTES_EMPTY;
}

/*
 * Keep the identity under which the statement will run, and resume the session.
 */
static void
on_reader(void *arg, const SubRequestResult *result)
{
	Portal *portal = arg;
	ConsoleSession *session = portal->prepared->session;

	if (result->error == ERR_NONE)
	{
		Identity *identity = mcx_alloc(portal->mcx, sizeof(*identity));

		*identity = identity_copy(portal->mcx, result->identity);
		portal->reader =
			(SqlExecReader) {.user = session->user, .identity = identity};
		/* a module may have named another user than the login has */
		if (identity->user.len > 0)
			portal->reader.user = mcx_strndup(portal->mcx, identity->user.data,
											  identity->user.len);
		portal->token = sessiontoken_retain(result->token);
		execute_note_admin(session, identity);
	}
	note_result(portal, result);
	execute_resume(session);
}

static void
note_result(Portal *portal, const SubRequestResult *result)
{
	portal->has_result = true;
	portal->error_code = result->error;
	portal->sqlstate =
		result->error == ERR_NONE ? NULL : execute_sqlstate(result->error);
	snprintf(portal->message, sizeof(portal->message), "%s", result->text);
}

/*
 * Start the query, report or change, now that the user is identified.  A query
 * first fetches the list of tokens and the rows of other members, if it needs
 * them, and EXPLAIN ACCESS the identity that its user would get.
 */
static ExecuteResult
begin_work(Portal *portal, ConsoleError *error)
{
	Statement *s = portal->prepared->statement;
	const ConsoleColumn *columns;
	bool is_good;

	Assert(portal->state == PORTAL_IDENTIFYING ||
		   portal->state == PORTAL_PREPARING ||
		   portal->state == PORTAL_LISTING_TOKENS ||
		   portal->state == PORTAL_FETCHING);
	portal->has_result = false;
	note_permissions(portal);
	if (portal->sqlstate != NULL)
	{
		is_good = console_fail(error, portal->sqlstate, "%s", portal->message);
		execute_note_lost_login(portal->prepared->session, portal->error_code,
								error);
	}
	else if (portal->state == PORTAL_IDENTIFYING &&
			 portal->prepared->session->sees_all &&
			 portal->prepared->query != NULL &&
			 sqlexec_reads_tokens(portal->prepared->query))
	{
		buf_init(&portal->tokens, portal->mcx);
		portal->state = PORTAL_LISTING_TOKENS;
		return EXECUTE_DONE;
	}
	else if (portal->state != PORTAL_FETCHING &&
			 portal->prepared->query != NULL &&
			 (portal->member_rows = memberrows_create(portal->prepared->query,
													  portal->mcx)) != NULL)
	{
		portal->state = PORTAL_FETCHING;
		return EXECUTE_DONE;
	}
	else if (portal->prepared->query != NULL)
	{
		is_good = begin_query(portal, error);
		portal->state = PORTAL_READING;
	}
	else if (sql_restores_keys(s))
	{
		const UndoCaller caller = {
			.statement = s,
			.identity = portal->reader.identity,
			.subreq = portal->prepared->session->subreq,
			.mcx = portal->mcx,
			.resume = resume_undo,
			.arg = portal,
		};

		is_good = (s->is_explained || can_change(portal, error)) &&
				  (portal->undo = undo_begin(&caller, error)) != NULL;
		portal->state = PORTAL_UNDOING;
	}
	else if (portal->state == PORTAL_IDENTIFYING &&
			 s->kind == STATEMENT_EXPLAIN_ACCESS)
		is_good = ask_authenticator(portal, error);
	else if (portal->state == PORTAL_IDENTIFYING && reports_read_usage(s))
	{
		await_usage(portal);
		return EXECUTE_DONE;
	}
	else if (reports_columns(s, &columns) > 0)
	{
		is_good = reports_make(s, portal->reader.identity, portal->mcx,
							   &portal->report, error);
		if (is_good && portal->report.notice != NULL)
			snprintf(portal->message, sizeof(portal->message), "%s",
					 portal->report.notice);
		portal->state = PORTAL_LISTING;
	}
	else if (!can_change(portal, error) ||
			 (s->kind == STATEMENT_LOGOUT &&
			  !can_log_out(portal->reader.identity, error)))
		is_good = false;
	else
	{
		is_good = admin_plan(s, portal->prepared->session->is_admin,
							 portal->mcx, &portal->plan, error);
		portal->state = PORTAL_CHANGING;
	}
	if (is_good)
		return EXECUTE_DONE;
	end_query(portal);
	portal->state = PORTAL_DONE;
	return EXECUTE_FAILED;
}

/* False with the error set, if the session or its transaction is read-only. */
static bool
can_change(const Portal *portal, ConsoleError *error)
{
	const ConsoleSession *session = portal->prepared->session;

	if (session->forbids_changes || settings_is_read_only(session->settings))
		return console_fail(error, "25006",
							"cannot execute %s in a read-only transaction",
							portal->prepared->statement->tag);
	return true;
}

/* Does the session have a token that LOGOUT can end? */
static bool
can_log_out(const Identity *identity, ConsoleError *error)
{
	return identity_has_token(identity) ||
		   console_fail(error, "55000", "this session has no token");
}

/* The authenticator gives them in several parts. */
static ExecuteResult
list_tokens(Portal *portal, ConsoleError *error)
{
	ConsoleSession *session = portal->prepared->session;

	for (;;)
	{
		ServiceRequest service = {.kind = SERVICE_LIST_TOKENS};

		if (portal->has_result &&
			(portal->sqlstate != NULL || portal->next_position == 0))
			return begin_work(portal, error);
		portal->has_result = false;
		service.after_index = portal->next_position;
		subrequest_service(session->subreq, &service, on_tokens, portal);
		if (!portal->has_result)
			return EXECUTE_PENDING;
	}
}

static void
on_tokens(void *arg, const SubRequestResult *result)
{
	Portal *portal = arg;
	Cursor list = cursor_make(result->response);

	if (result->error == ERR_NONE &&
		cursor_get_u64(&list, &portal->next_position))
		buf_append(&portal->tokens, list.pos, cursor_left(&list));
	note_result(portal, result);
	execute_resume(portal->prepared->session);
}

/* Send the request of EXPLAIN ACCESS.  Returns false with the error set. */
static bool
ask_authenticator(Portal *portal, ConsoleError *error)
{
	ConsoleSession *session = portal->prepared->session;
	ServiceRequest service;

	if (!reports_prepare(portal->prepared->statement, portal->reader.identity,
						 portal->mcx, &service, error))
		return false;
	portal->state = PORTAL_PREPARING;
	subrequest_service(session->subreq, &service, on_explanation, portal);
	return true;
}

static void
await_usage(Portal *portal)
{
	ConsoleSession *session = portal->prepared->session;

	portal->state = PORTAL_PREPARING;
	subrequest_await_usage(session->subreq, on_changed, portal);
}

static void
on_explanation(void *arg, const SubRequestResult *result)
{
	Portal *portal = arg;

	portal->report.explanation = mcx_bytes_dup(portal->mcx, result->response);
	note_result(portal, result);
	execute_resume(portal->prepared->session);
}

/*
 * A member that fails causes a warning.  Only a failure at this member, such as
 * a revoked token, ends the statement.
 */
static ExecuteResult
fetch_member_rows(Portal *portal, const RowSink *rows, ConsoleError *error)
{
	ConsoleSession *session = portal->prepared->session;
	MemberRequest request;

	while (!subrequest_is_running(session->subreq))
	{
		if (portal->warning != NULL)
			rows->warn(rows->arg, portal->warning);
		portal->warning = NULL;
		if (portal->sqlstate != NULL ||
			!memberrows_next_request(portal->member_rows, &request))
			return begin_work(portal, error);
		subrequest_member_rows(session->subreq, &request, on_member_rows,
							   portal);
	}
	return EXECUTE_PENDING;
}

static void
on_member_rows(void *arg, const SubRequestResult *result)
{
	Portal *portal = arg;

	if (result->error == ERR_NONE)
		portal->warning =
			memberrows_take_reply(portal->member_rows, result->response);
	note_result(portal, result);
	execute_resume(portal->prepared->session);
}

/* ---- rows ---- */

/*
 * A query runs only once at a time, so a second portal of the same statement
 * gets one of its own.
 */
static bool
begin_query(Portal *portal, ConsoleError *error)
{
	Prepared *prepared = portal->prepared;

	if (!prepared->is_query_busy)
	{
		portal->query = prepared->query;
		prepared->is_query_busy = true;
	}
	else
	{
		Statement copy = *prepared->statement;

		portal->query = sqlexec_prepare(prepared->session->executor, &copy,
										portal->mcx, error);
	}
	portal->reader.tokens = buf_bytes(&portal->tokens);
	if (portal->member_rows != NULL)
		portal->reader.member_pages = memberrows_pages(portal->member_rows);
	/* the event of a GET has named its keys */
	if (control_hooks_have(MODULE_AUDIT) &&
		prepared->statement->kind != STATEMENT_GET)
		portal->reader.on_scan = on_scan;
	portal->reader.arg = portal;
	portal->reader.on_use = usagereport_note;
	return portal->query != NULL &&
		   sqlexec_begin(portal->query, &portal->reader, portal->values,
						 prepared->statement->nparameters, error);
}

static void
note_permissions(Portal *portal)
{
	const StoreVersion *v = store_pin();
	const Identity *identity = portal->reader.identity;

	portal->auth_stamp = store_permission_stamp(v);
	portal->nperm_changes = v->nperm_changes;
	buf_init(&portal->roles, portal->mcx);
	if (identity != NULL)
		permhistory_put_roles(v, identity, &portal->roles);
	portal->role_end_s =
		identity == NULL ?
			0 :
			user_next_end_s(auth_user(v, identity->user), clock_realtime_s());
	store_unpin();
}

/*
 * A cursor, a suspended portal or a long query selects rows by the permissions
 * that the user had at its start.  End it if that user may have lost one since,
 * or if the credential was withdrawn.
 */
static bool
has_same_permissions(Portal *portal, ConsoleError *error)
{
	const StoreVersion *v = store_pin();
	const Identity *identity = portal->reader.identity;
	const bool is_same =
		store_permission_stamp(v) == portal->auth_stamp ||
		(v->auth_enabled && identity != NULL &&
		 !permhistory_has_revocation(v, portal->nperm_changes, identity->user,
									 buf_bytes(&portal->roles)));

	store_unpin();
	if (is_same &&
		(portal->role_end_s == 0 || clock_realtime_s() < portal->role_end_s) &&
		(portal->token == NULL || sessiontoken_confirm(portal->token)))
		return true;
	end_query(portal);
	portal->state = PORTAL_DONE;
	return console_fail(
		error, "40001",
		"users or permissions have changed since the query began");
}

/*
 * End the portal's query, if any.  The statement's own query stays compiled for
 * the next portal.
 */
static void
end_query(Portal *portal)
{
	Prepared *prepared = portal->prepared;

	if (portal->query == NULL)
		return;
	sqlexec_end(portal->query);
	if (portal->query == prepared->query)
		prepared->is_query_busy = false;
	else
		sqlexec_forget(portal->query);
	portal->query = NULL;
}

/*
 * Pass rows of the query to the sink.  A row that does not fit stays in
 * portal->held for the next call.
 */
static ExecuteResult
read_rows(Portal *portal, uint32_t max_rows, const RowSink *rows,
		  ConsoleError *error)
{
	Assert(portal->state == PORTAL_READING);
	while (max_rows == 0 || portal->nout < max_rows)
	{
		SqlExecStep step =
			portal->held != NULL && !sqlexec_is_expired(portal->query) ?
				SQLEXEC_ROW :
				sqlexec_next(portal->query, &portal->held, error);

		if (step == SQLEXEC_PAUSE)
			return EXECUTE_PAUSED;
		if (step != SQLEXEC_ROW)
		{
			end_query(portal);
			portal->state = PORTAL_DONE;
			return step == SQLEXEC_DONE && has_setting(portal, error) ?
					   finish(portal) :
					   EXECUTE_FAILED;
		}
		if (portal->nrows >= (uint64_t) guc_console_max_rows)
			return refuse_more_rows(portal, error);
		if (!put_row(portal, portal->held,
					 portal->prepared->statement->ncolumns, rows))
			return EXECUTE_FULL;
		portal->held = NULL;
	}
	return suspend(portal);
}

/*
 * SqlExecReader.on_scan.  Only a running query knows its ranges of keys, so it
 * pauses for the audit before each one that the previous one does not contain.
 */
static bool
on_scan(void *arg, const KeyRange *range)
{
	Portal *portal = arg;
	KeyRange *last = &portal->scan;

	if (portal->nscans > 0 && bytes_compare(last->begin, range->begin) <= 0 &&
		(last->kind == KEYRANGE_FROM ||
		 (range->kind == KEYRANGE_SPAN &&
		  bytes_compare(range->end, last->end) <= 0)))
		return false;
	if (++portal->nscans > MAX_AUDITED_SCANS)
		*last = (KeyRange) {.kind = KEYRANGE_FROM};
	else
		*last =
			(KeyRange) {range->kind, mcx_bytes_dup(portal->mcx, range->begin),
						mcx_bytes_dup(portal->mcx, range->end)};
	portal->awaits_audit = true;
	return true;
}

/* Tell the audit of portal->scan.  EXECUTE_DONE: the query may go on. */
static ExecuteResult
audit_scan(Portal *portal, ConsoleError *error)
{
	ConsoleSession *session = portal->prepared->session;

	if (!portal->has_result && !subrequest_is_running(session->subreq))
	{
		subrequest_set_statement(session->subreq,
								 portal->prepared->statement->tag,
								 audit_target(portal));
		subrequest_scan(session->subreq, &portal->scan, on_changed, portal);
	}
	if (!portal->has_result)
		return EXECUTE_PENDING;
	portal->has_result = portal->awaits_audit = false;
	if (portal->sqlstate == NULL)
		return EXECUTE_DONE;
	end_query(portal);
	portal->state = PORTAL_DONE;
	(void) console_fail(error, portal->sqlstate, "%s", portal->message);
	return EXECUTE_FAILED;
}

/*
 * Most clients keep all rows in memory, so a query without end would harm them
 * before its time is over.
 */
static ExecuteResult
refuse_more_rows(Portal *portal, ConsoleError *error)
{
	end_query(portal);
	portal->state = PORTAL_DONE;
	limitlog_report(LIMIT_CONSOLE_ROWS);
	(void) console_fail(error, "54000",
						"the query has more than %" PRId64 " rows",
						guc_console_max_rows);
	snprintf(error->hint, sizeof(error->hint),
			 "Use LIMIT, or raise the setting console_max_rows.");
	return EXECUTE_FAILED;
}

/* False with the error set, if SHOW has found nothing. */
static bool
has_setting(const Portal *portal, ConsoleError *error)
{
	const Statement *s = portal->prepared->statement;

	if (s->kind != STATEMENT_SHOW || s->name[0] == '\0' || portal->nrows > 0)
		return true;
	if (!portal->prepared->session->is_admin)
		return console_fail(error, "42501",
							"permission denied to examine \"%s\"", s->name);
	return console_fail(error, "42704",
						"unrecognized configuration parameter \"%s\"", s->name);
}

/* Pass the remaining rows of a report to the sink. */
static ExecuteResult
list_rows(Portal *portal, uint32_t max_rows, const RowSink *rows)
{
	const Report *report = &portal->report;

	Assert(portal->state == PORTAL_LISTING);
	while (portal->next_value < report->nvalues)
	{
		if (max_rows != 0 && portal->nout == max_rows)
			return suspend(portal);
		if (!put_row(portal, &report->values[portal->next_value],
					 report->ncolumns, rows))
			return EXECUTE_FULL;
		portal->next_value += report->ncolumns;
	}
	return finish(portal);
}

static bool
put_row(Portal *portal, const ConsoleValue *values, uint32_t n,
		const RowSink *rows)
{
	if (!rows->put(rows->arg, values, n))
		return false;
	portal->nrows++;
	portal->nout++;
	return true;
}

static ExecuteResult
suspend(Portal *portal)
{
	portal->nout = 0;
	return EXECUTE_SUSPENDED;
}

/* ---- changes ---- */

/* Run RESTORE or UNDO REVISION for one time slice, and pass on its rows. */
static ExecuteResult
run_undo(Portal *portal, uint32_t max_rows, const RowSink *rows,
		 ConsoleError *error)
{
	const int64_t end_us = clock_monotonic_us() + UNDO_SLICE_US;
	UndoStep step;

	do
	{
		if (portal->held != NULL)
		{
			if (max_rows != 0 && portal->nout == max_rows)
				return suspend(portal);
			if (portal->nrows >= (uint64_t) guc_console_max_rows)
				return refuse_more_rows(portal, error);
			if (!put_row(portal, portal->held, portal->prepared->ncolumns,
						 rows))
				return EXECUTE_FULL;
		}
		step = undo_step(portal->undo, rows, error);
		portal->held = step == UNDO_ROW ? undo_row(portal->undo) : NULL;
	} while ((step == UNDO_CONTINUE || step == UNDO_ROW) &&
			 clock_monotonic_us() < end_us);
	if (step == UNDO_DONE)
		return finish(portal);
	if (step != UNDO_FAILED)
		return step == UNDO_PENDING ? EXECUTE_PENDING : EXECUTE_PAUSED;
	portal->state = PORTAL_DONE;
	return EXECUTE_FAILED;
}

/* UndoCaller.resume */
static void
resume_undo(void *arg, bool may_have_written)
{
	Portal *portal = arg;
	ConsoleSession *session = portal->prepared->session;

	session->nchanges += may_have_written;
	if (may_have_written && session->transaction == 'T')
		strcpy(portal->message, NOTICE_NO_ROLLBACK);
	execute_resume(session);
}

/* Send the requests of the plan, one after the other. */
static ExecuteResult
change(Portal *portal, ConsoleError *error)
{
	for (;;)
	{
		if (portal->has_result)
		{
			const AdminStep *step = &portal->plan.steps[portal->next_step++];

			portal->has_result = false;
			if (!err_may_have_effect(portal->error_code))
				portal->prepared->session->nchanges--;
			if (portal->sqlstate != NULL)
				return fail_step(portal, step, error);
		}
		if (portal->next_step == portal->plan.n)
		{
			write_notice(portal);
			return finish(portal);
		}
		send_step(portal);
		if (!portal->has_result)
			return EXECUTE_PENDING;
	}
}

/* Compose the warning of a plan whose steps have all succeeded. */
static void
write_notice(Portal *portal)
{
	const char *notice =
		portal->plan.notice != NULL ? portal->plan.notice : portal->message;
	const char *outcome = "";

	if (portal->has_changed_nothing)
		outcome = notice[0] == '\0' ? "the statement changed nothing" : "";
	else if (portal->prepared->session->transaction == 'T')
		outcome = NOTICE_NO_ROLLBACK;
	snprintf(portal->message, sizeof(portal->message), "%s",
			 mcx_printf(portal->mcx, "%s%s%s", notice,
						notice[0] != '\0' && outcome[0] != '\0' ? "; " : "",
						outcome));
}

/* End the statement.  The errors of etcd's API lack names and hints. */
static ExecuteResult
fail_step(Portal *portal, const AdminStep *step, ConsoleError *error)
{
	const ErrCode code = portal->error_code;
	const Statement *s = portal->prepared->statement;

	(void) console_fail(error, portal->sqlstate, "%s", portal->message);
	if (code == ERR_ROOT_USER_NOT_EXIST)
		strcpy(error->hint,
			   "First run: CREATE USER root PASSWORD '...' IN ROLE root");
	if (code == ERR_ROOT_ROLE_NOT_EXIST)
		strcpy(error->hint, "First run: GRANT root TO root");
	if (code == ERR_ALREADY_RETAINED)
		strcpy(
			error->hint,
			"Once no client uses the old password, run ALTER USER ... DISCARD OLD PASSWORD.");
	if (code == ERR_USER_NOT_FOUND && s->kind == STATEMENT_ALTER_USER)
		(void) console_fail(
			error, portal->sqlstate, "user \"%s\" does not exist",
			reportrows_name(portal->mcx, bytes_from_cstr(s->names[0])));
	if (step->op != NULL && step->op->kind == LOGOP_STATEMENT &&
		portal->prepared->session->is_admin)
		permsql_explain_refusal(&step->op->statement, code, portal->mcx, error);
	error->code = step == portal->plan.steps ? code : ERR_PARTLY_DONE;
	portal->state = PORTAL_DONE;
	return EXECUTE_FAILED;
}

/*
 * Send the next request of the plan.  Its callback may run before this function
 * returns.
 */
static void
send_step(Portal *portal)
{
	ConsoleSession *session = portal->prepared->session;
	const AdminStep *step = &portal->plan.steps[portal->next_step];
	const Statement *s = portal->prepared->statement;

	Assert(portal->next_step < portal->plan.n);
	session->nchanges++;
	if (step->service != NULL)
		subrequest_service(session->subreq, step->service, on_service, portal);
	else if (step->op != NULL)
		subrequest_propose(session->subreq, step->op,
						   s->has_password ? &s->password : NULL, on_statement,
						   portal);
	else
		subrequest_rpc(session->subreq, step->rpc, step->message,
					   step->rpc == RPC_KV_DELETE_RANGE ? on_deleted :
					   step->rpc == RPC_KV_TXN			? on_compared :
														  on_changed,
					   portal);
}

/* Note the result of one request of the plan, and resume the session. */
static void
on_changed(void *arg, const SubRequestResult *result)
{
	Portal *portal = arg;

	note_result(portal, result);
	execute_resume(portal->prepared->session);
}

/*
 * The result of an operation for the log.  If it had nothing to change, the
 * client is told so, and ROLLBACK TO remains possible.
 */
static void
on_statement(void *arg, const SubRequestResult *result)
{
	Portal *portal = arg;

	if (result->error == ERR_NONE &&
		bytes_equal(result->response, BYTES_LITERAL("\0")))
	{
		portal->prepared->session->nchanges--;
		portal->has_changed_nothing = true;
	}
	on_changed(portal, result);
}

static void
on_deleted(void *arg, const SubRequestResult *result)
{
	Portal *portal = arg;
	Etcdserverpb__DeleteRangeResponse *response =
		etcdserverpb__delete_range_response__unpack(NULL, result->response.len,
													result->response.data);

	if (response != NULL)
	{
		portal->nrows = (uint64_t) response->deleted;
		etcdserverpb__delete_range_response__free_unpacked(response, NULL);
	}
	on_changed(portal, result);
}

/* The result of PUT or DELETE with IF REVISION. */
static void
on_compared(void *arg, const SubRequestResult *result)
{
	Portal *portal = arg;
	const Statement *s = portal->prepared->statement;
	const int64_t revision = s->number;
	Etcdserverpb__TxnResponse *response = etcdserverpb__txn_response__unpack(
		NULL, result->response.len, result->response.data);

	note_result(portal, result);
	if (result->error == ERR_NONE && (response == NULL || !response->succeeded))
	{
		portal->sqlstate = "40001";
		if (s->keys.kind != KEYRANGE_POINT)
			snprintf(portal->message, sizeof(portal->message),
					 "a key in the range was written after revision %" PRId64,
					 revision);
		else if (revision == 0)
			strcpy(portal->message, "the key already exists");
		else
			snprintf(portal->message, sizeof(portal->message),
					 "the key is not at revision %" PRId64
					 ": it was changed or deleted",
					 revision);
	}
	if (s->kind == STATEMENT_DELETE && response != NULL &&
		response->n_responses == 1)
		portal->nrows =
			(uint64_t) response->responses[0]->response_delete_range->deleted;
	if (response != NULL)
		etcdserverpb__txn_response__free_unpacked(response, NULL);
	execute_resume(portal->prepared->session);
}

/* The reply consists of a SQLSTATE and the text of an error or notice. */
static void
on_service(void *arg, const SubRequestResult *result)
{
	Portal *portal = arg;
	bool has_response =
		result->error == ERR_NONE && result->response.len >= SQLSTATE_CHARS;
	SubRequestResult copy = *result;

	if (has_response)
		copy.text =
			mcx_strndup(portal->mcx, result->response.data + SQLSTATE_CHARS,
						result->response.len - SQLSTATE_CHARS);
	note_result(portal, &copy);
	if (has_response &&
		memcmp(result->response.data, "00000", SQLSTATE_CHARS) != 0)
		portal->sqlstate =
			mcx_strndup(portal->mcx, result->response.data, SQLSTATE_CHARS);
	/* a service has no ErrCode, and refuses with class 42 before it acts */
	if (has_response && bytes_has_prefix(result->response, "42"))
		portal->prepared->session->nchanges--;
	execute_resume(portal->prepared->session);
}

/* Mark the portal as done and write its command tag. */
static ExecuteResult
finish(Portal *portal)
{
	const Prepared *prepared = portal->prepared;
	StatementKind kind = prepared->statement->kind;
	bool has_own_tag = kind == STATEMENT_COPY || kind == STATEMENT_DELETE;

	portal->state = PORTAL_DONE;
	if (has_own_tag || prepared->ncolumns > 0 || portal->is_cursor)
		snprintf(portal->tag, sizeof(portal->tag), "%s %" PRIu64,
				 has_own_tag ? prepared->statement->tag : "SELECT",
				 portal->nrows);
	else
		snprintf(portal->tag, sizeof(portal->tag), "%s",
				 prepared->statement->tag);
	return EXECUTE_DONE;
}
