/*
 * portal.c
 *    Runs a statement of the console.
 *
 * A statement runs as a list of phases, which the table statements[] gives for
 * each kind.  A phase that has to wait returns to the event loop, and is called
 * again by the next execute_run().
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
#include "authstore/readpermlog.h"
#include "common/modulewire.h"
#include "common/timetext.h"
#include "console/sqlvalue.h"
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

/*
 * A phase has the results of execute_run().  After EXECUTE_DONE
 * the next phase begins, and EXECUTE_FAILED ends the statement.  After any
 * other result, the same phase is called again.
 */
typedef ExecuteResult PhaseFn(Portal *portal, ConsoleError *error);

/* the statement must see all earlier writes; for a query, its tables decide */
#define NEEDS_BARRIER 0x01
/* READ on Statement.keys is checked and audited when the user is identified */
#define NAMES_KEYS 0x02
/* the statement's own command tag is followed by the number of rows */
#define COUNTS_ROWS 0x04

typedef struct StatementInfo
{
	StatementKind kind;
	PhaseFn *const *phases; /* ends with NULL */
	uint32_t flags;
} StatementInfo;

static PhaseFn run_at_once, identify_user, ask_authenticator, await_usage,
	fetch_member_rows, begin_query, read_rows, make_report, list_rows,
	audit_undo, begin_undo, run_undo, check_read_write, check_logout,
	plan_change, change, write_tag;

static ExecuteResult advance(Portal *portal, ConsoleError *error);
static bool has_flag(const Portal *portal, uint32_t flag);
static PhaseFn *const *choose_phases(const Portal *portal);
static ExecuteResult done_if(bool is_good);
static void report_end(Portal *portal, const char *outcome);
static bool end_transaction(Portal *portal);
static bool set_setting(Portal *portal, ConsoleError *error);
static bool is_true(const char *text);
static bool is_utc(const char *zone);
static bool deallocate(Portal *portal, ConsoleError *error);
static Bytes audit_target(const Portal *portal);
static void on_reader(void *arg, const SubRequestResult *result);
static void note_result(Portal *portal, const SubRequestResult *result);
static bool take_result(Portal *portal);
static ExecuteResult await_success(Portal *portal, ConsoleError *error);
static void on_explanation(void *arg, const SubRequestResult *result);
static void on_member_rows(void *arg, const SubRequestResult *result);
static void note_permissions(Portal *portal);
static bool has_same_permissions(Portal *portal, ConsoleError *error);
static void end_query(Portal *portal);
static bool on_scan(void *arg, const KeyRange *range);
static ExecuteResult audit_scan(Portal *portal, ConsoleError *error);
static ExecuteResult refuse_more_rows(ConsoleError *error);
static bool has_setting(const Portal *portal, ConsoleError *error);
static bool put_row(Portal *portal, const ConsoleValue *values, uint32_t n);
static ExecuteResult suspend(Portal *portal);
static void resume_undo(void *arg, bool may_have_written);
static void write_notice(Portal *portal);
static ExecuteResult fail_step(Portal *portal, const AdminStep *step,
							   ConsoleError *error);
static void send_step(Portal *portal);
static void on_changed(void *arg, const SubRequestResult *result);
static void on_statement(void *arg, const SubRequestResult *result);
static void on_deleted(void *arg, const SubRequestResult *result);
static void on_compared(void *arg, const SubRequestResult *result);
static void on_service(void *arg, const SubRequestResult *result);

/* clang-format off */
static PhaseFn *const session_phases[] = {run_at_once, NULL};
static PhaseFn *const query_phases[] = {
	identify_user, fetch_member_rows, begin_query, read_rows, write_tag, NULL};
static PhaseFn *const report_phases[] = {
	identify_user, await_usage, make_report, list_rows, write_tag, NULL};
static PhaseFn *const access_phases[] = {
	identify_user, ask_authenticator, make_report, list_rows, write_tag, NULL};
static PhaseFn *const undo_phases[] = {
	identify_user, audit_undo, begin_undo, run_undo, write_tag, NULL};
static PhaseFn *const change_phases[] = {
	identify_user, await_usage, check_read_write, plan_change, change,
	write_tag, NULL};
static PhaseFn *const logout_phases[] = {
	identify_user, check_read_write, check_logout, plan_change, change,
	write_tag, NULL};
/* clang-format on */

/* in the order of StatementKind; choose_phases() has the exceptions */
static const StatementInfo statements[] = {
	{STATEMENT_EMPTY, session_phases, 0},
	{STATEMENT_SELECT, query_phases, 0},
	{STATEMENT_COPY, query_phases, COUNTS_ROWS},
	{STATEMENT_DECLARE, session_phases, 0},
	{STATEMENT_FETCH, session_phases, 0},
	{STATEMENT_CLOSE, session_phases, 0},
	{STATEMENT_DEALLOCATE, session_phases, 0},
	{STATEMENT_DISCARD, session_phases, 0},
	{STATEMENT_BEGIN, session_phases, 0},
	{STATEMENT_COMMIT, session_phases, 0},
	{STATEMENT_ROLLBACK, session_phases, 0},
	{STATEMENT_SAVEPOINT, session_phases, 0},
	{STATEMENT_RELEASE, session_phases, 0},
	{STATEMENT_ROLLBACK_TO, session_phases, 0},
	{STATEMENT_SET, session_phases, 0},
	{STATEMENT_SHOW, session_phases, 0},
	{STATEMENT_CREATE_USER, change_phases, 0},
	{STATEMENT_ALTER_USER, change_phases, 0},
	{STATEMENT_DROP_USER, change_phases, 0},
	{STATEMENT_CREATE_ROLE, change_phases, 0},
	{STATEMENT_DROP_ROLE, change_phases, 0},
	{STATEMENT_GRANT_ROLE, change_phases, 0},
	{STATEMENT_REVOKE_ROLE, change_phases, 0},
	{STATEMENT_GRANT_KEYS, change_phases, 0},
	{STATEMENT_REVOKE_KEYS, change_phases, 0},
	{STATEMENT_ALTER_PREFIX, change_phases, 0},
	{STATEMENT_AUTH_ENABLE, change_phases, 0},
	{STATEMENT_AUTH_PERMISSIVE, change_phases, 0},
	{STATEMENT_AUTH_DISABLE, change_phases, 0},
	{STATEMENT_EXPLAIN_ACCESS, access_phases, 0},
	{STATEMENT_WHO_CAN, report_phases, 0},
	{STATEMENT_SUGGEST_ROLE, report_phases, 0},
	{STATEMENT_SUGGEST_GRANTS, report_phases, 0},
	{STATEMENT_DISCARD_USAGE, change_phases, 0},
	{STATEMENT_REVOKE_CERTIFICATE, change_phases, 0},
	{STATEMENT_REINSTATE_CERTIFICATE, change_phases, 0},
	{STATEMENT_DUMP, report_phases, 0},
	/* a file that seems to change nothing never reaches the log */
	{STATEMENT_APPLY, change_phases, NEEDS_BARRIER},
	{STATEMENT_MANAGE_ROLES, change_phases, 0},
	{STATEMENT_MANAGE_USERS, change_phases, 0},
	{STATEMENT_ASSERT_CAN, change_phases, 0},
	{STATEMENT_ASSERT_CANNOT, change_phases, 0},
	{STATEMENT_ASSERT_ONLY, change_phases, 0},
	{STATEMENT_PUT, change_phases, 0},
	{STATEMENT_GET, query_phases, NAMES_KEYS},
	{STATEMENT_DELETE, change_phases, COUNTS_ROWS},
	{STATEMENT_RESTORE, undo_phases, NEEDS_BARRIER | NAMES_KEYS},
	{STATEMENT_UNDO, undo_phases, NEEDS_BARRIER},
	{STATEMENT_KILL_SESSION, change_phases, 0},
	{STATEMENT_REVOKE_TOKEN, change_phases, 0},
	{STATEMENT_LOGOUT, logout_phases, 0},
	{STATEMENT_COMPACT, change_phases, 0},
	{STATEMENT_CHECKPOINT, change_phases, 0},
	{STATEMENT_FINALIZE_UPGRADE, change_phases, 0},
	{STATEMENT_ALTER_SYSTEM, change_phases, 0},
	{STATEMENT_RELOAD, change_phases, 0},
};

static_assert(lengthof(statements) == NUM_STATEMENT_KINDS,
			  "each kind of statement needs a row in statements[]");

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
	if (portal->is_waiting || undo_is_waiting(portal->undo))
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
	return portal->is_done && portal->sqlstate == NULL &&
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
	portal->max_rows = max_rows;
	portal->sink = rows;
	result = advance(portal, error);
	if (result == EXECUTE_FAILED && portal->undo != NULL)
		undo_explain_failure(portal->undo, error);
	if (result == EXECUTE_FAILED)
		report_end(portal, error->sqlstate);
	else if (result == EXECUTE_DONE || result == EXECUTE_SUSPENDED)
		report_end(portal, "OK");
	return result;
}

/* Run the remaining phases, until one of them has to wait or fails. */
static ExecuteResult
advance(Portal *portal, ConsoleError *error)
{
	ConsoleSession *session = portal->prepared->session;
	PhaseFn *const *phases = choose_phases(portal);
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
	while (!portal->is_done)
	{
		result = phases[portal->phase](portal, error);
		if (result != EXECUTE_DONE && result != EXECUTE_FAILED)
			return result;
		Assert(!portal->is_waiting);
		portal->is_done =
			result == EXECUTE_FAILED || phases[++portal->phase] == NULL;
	}
	end_query(portal);
	return result;
}

/* Does the row of the portal's statement have this flag? */
static bool
has_flag(const Portal *portal, uint32_t flag)
{
	return (statements[portal->prepared->statement->kind].flags & flag) != 0;
}

/* The phases of a portal.  They are the same in each call. */
static PhaseFn *const *
choose_phases(const Portal *portal)
{
	const Statement *s = portal->prepared->statement;

	Assert(statements[s->kind].kind == s->kind);
	/* SHOW has a query if the setting belongs to the server */
	if (portal->is_cursor || (s->kind == STATEMENT_SHOW && s->sqlite != NULL))
		return query_phases;
	/* undo.c does its own dry runs */
	if (s->is_explained && !sql_restores_keys(s))
		return report_phases;
	return statements[s->kind].phases;
}

/* The result of a phase that does not wait.  After false, the error is set. */
static ExecuteResult
done_if(bool is_good)
{
	return is_good ? EXECUTE_DONE : EXECUTE_FAILED;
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

/* Run a statement that concerns only the session, and so needs no identity. */
static ExecuteResult
run_at_once(Portal *portal, ConsoleError *error)
{
	ConsoleSession *session = portal->prepared->session;
	const Statement *s = portal->prepared->statement;
	ConsoleValue value;
	bool is_good = true;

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
			(void) portal->sink->put(portal->sink->arg, &value, 1);
			break;
		case STATEMENT_DECLARE:
			is_good = cursor_declare(portal, error);
			break;
		case STATEMENT_FETCH:
			return cursor_fetch(portal, portal->sink, error);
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
			Assert(s->kind == STATEMENT_EMPTY);
			break;
	}
	return done_if(is_good);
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
	if (value != NULL && strcasecmp(s->name, "timezone") == 0 && !is_utc(value))
	{
		(void) console_fail(error, "0A000", "the time zone is always UTC");
		return console_hint(
			error,
			"Write an offset in a constant, as in '2027-01-31 08:00+01', or add an interval.");
	}
	if (value != NULL &&
		strcasecmp(s->name, "standard_conforming_strings") == 0)
	{
		/* However the value is spelled, the setting stays as it is. */
		if (is_true(value))
			return true;
		(void) console_fail(error, "0A000",
							"standard_conforming_strings is always on");
		return console_hint(error, "Write E'...' for a string with escapes.");
	}
	if (settings_set(portal->prepared->session->settings, s->name, value))
		return true;
	(void) console_fail(error, "42704",
						"unrecognized configuration parameter \"%s\"", s->name);
	snprintf(error->hint, sizeof(error->hint),
			 "Use ALTER SYSTEM SET to change server settings.");
	return false;
}

static bool
is_true(const char *text)
{
	ConsoleError error;
	SqlValue value;

	return sqlvalue_read(bytes_from_cstr(text), PG_BOOL, 0, &value, &error) &&
		   value.number != 0;
}

/* Is it one of the names that clients use for UTC? */
static bool
is_utc(const char *zone)
{
	static const char *const names[] = {"UTC", "Etc/UTC", "GMT",  "Etc/GMT",
										"0",   "+00:00",  "local"};

	for (size_t i = 0; i < lengthof(names); i++)
		if (strcasecmp(zone, names[i]) == 0)
			return true;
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
identify_user(Portal *portal, ConsoleError *error)
{
	SubRequest *subreq = portal->prepared->session->subreq;
	const Statement *s = portal->prepared->statement;
	const SqlExecQuery *query = portal->prepared->query;

	if (portal->is_waiting)
		return await_success(portal, error);
	subrequest_set_statement(subreq, s->tag, audit_target(portal));
	if (s->kind == STATEMENT_ALTER_SYSTEM && guc_is_alterable(s->name))
		subrequest_set_value(subreq, s->value);
	if (has_flag(portal, NEEDS_BARRIER) ||
		(query != NULL && sqlexec_reads_keys(query)))
		subrequest_reader(subreq,
						  has_flag(portal, NAMES_KEYS) ? &s->keys : NULL,
						  on_reader, portal);
	else
		subrequest_observer(subreq, on_reader, portal);
	return await_success(portal, error);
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
 * Has the request that the phase has sent ended?  If not, the portal waits, and
 * the phase must not send the request again.
 */
static bool
take_result(Portal *portal)
{
	portal->is_waiting = !portal->has_result;
	portal->has_result = false;
	return !portal->is_waiting;
}

/* Wait for the request that the phase has sent, and fail if it has failed. */
static ExecuteResult
await_success(Portal *portal, ConsoleError *error)
{
	if (!take_result(portal))
		return EXECUTE_PENDING;
	if (portal->sqlstate == NULL)
		return EXECUTE_DONE;
	(void) console_fail(error, portal->sqlstate, "%s", portal->message);
	execute_note_lost_login(portal->prepared->session, portal->error_code,
							error);
	return EXECUTE_FAILED;
}

/* ---- preparations ---- */

/* Fail if the session or its transaction is read-only. */
static ExecuteResult
check_read_write(Portal *portal, ConsoleError *error)
{
	const ConsoleSession *session = portal->prepared->session;

	if (!session->forbids_changes && !settings_is_read_only(session->settings))
		return EXECUTE_DONE;
	(void) console_fail(error, "25006",
						"cannot execute %s in a read-only transaction",
						portal->prepared->statement->tag);
	return EXECUTE_FAILED;
}

/* Fail if the session has no token that LOGOUT can end. */
static ExecuteResult
check_logout(Portal *portal, ConsoleError *error)
{
	return done_if(identity_has_token(portal->reader.identity) ||
				   console_fail(error, "55000", "this session has no token"));
}

/* Ask which identity the user of EXPLAIN ACCESS would get. */
static ExecuteResult
ask_authenticator(Portal *portal, ConsoleError *error)
{
	ServiceRequest service;

	if (portal->is_waiting)
		return await_success(portal, error);
	if (!reports_prepare(portal->prepared->statement, portal->reader.identity,
						 portal->mcx, &service, error))
		return EXECUTE_FAILED;
	subrequest_service(portal->prepared->session->subreq, &service,
					   on_explanation, portal);
	return await_success(portal, error);
}

/* Wait until the record of use is complete, if the statement depends on it. */
static ExecuteResult
await_usage(Portal *portal, ConsoleError *error)
{
	if (portal->is_waiting)
		return await_success(portal, error);
	if (!reports_read_usage(portal->prepared->statement))
		return EXECUTE_DONE;
	subrequest_await_usage(portal->prepared->session->subreq, on_changed,
						   portal);
	return await_success(portal, error);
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
 * Fetch the rows of other members, if the query needs them.  A member that
 * fails causes a warning.  Only a failure at this member, such as a revoked
 * token, ends the statement.
 */
static ExecuteResult
fetch_member_rows(Portal *portal, ConsoleError *error)
{
	MemberRequest request;
	ExecuteResult result;

	if (portal->member_rows == NULL)
		portal->member_rows =
			memberrows_create(portal->prepared->query, portal->mcx);
	if (portal->member_rows == NULL)
		return EXECUTE_DONE;
	do
	{
		if (!portal->is_waiting)
		{
			if (!memberrows_next_request(portal->member_rows, &request))
				return EXECUTE_DONE;
			subrequest_member_rows(portal->prepared->session->subreq, &request,
								   on_member_rows, portal);
		}
		result = await_success(portal, error);
		if (portal->warning != NULL)
			portal->sink->warn(portal->sink->arg, portal->warning);
		portal->warning = NULL;
	} while (result == EXECUTE_DONE);
	return result;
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
static ExecuteResult
begin_query(Portal *portal, ConsoleError *error)
{
	Prepared *prepared = portal->prepared;

	note_permissions(portal);
	if (!prepared->is_query_busy)
	{
		portal->query = prepared->query;
		prepared->is_query_busy = true;
	}
	else
		portal->query =
			sqlexec_prepare(prepared->session->executor, prepared->statement,
							portal->mcx, error);
	if (portal->member_rows != NULL)
		portal->reader.member_pages = memberrows_pages(portal->member_rows);
	if (control_hooks_have(MODULE_AUDIT) && !has_flag(portal, NAMES_KEYS))
		portal->reader.on_scan = on_scan;
	portal->reader.arg = portal;
	portal->reader.on_use = usagereport_note;
	return done_if(portal->query != NULL &&
				   sqlexec_begin(portal->query, &portal->reader, portal->values,
								 prepared->statement->nparameters, error));
}

/* Remember the permissions at the start, for has_same_permissions(). */
static void
note_permissions(Portal *portal)
{
	const StoreVersion *v = store_pin();
	const Identity *identity = portal->reader.identity;

	portal->auth_stamp = store_permission_stamp(v);
	portal->nread_perm_changes = v->nread_perm_changes;
	buf_init(&portal->roles, portal->mcx);
	if (identity != NULL)
		readpermlog_put_roles(v, identity, &portal->roles);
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
		 !readpermlog_has_revocation(v, portal->nread_perm_changes, identity,
									 buf_bytes(&portal->roles)));

	store_unpin();
	if (is_same &&
		(portal->role_end_s == 0 || clock_realtime_s() < portal->role_end_s) &&
		(portal->token == NULL || sessiontoken_confirm(portal->token)))
		return true;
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
read_rows(Portal *portal, ConsoleError *error)
{
	const ExecuteResult audited =
		portal->awaits_audit ? audit_scan(portal, error) : EXECUTE_DONE;

	if (audited != EXECUTE_DONE)
		return audited;
	if (!has_same_permissions(portal, error))
		return EXECUTE_FAILED;
	while (portal->max_rows == 0 || portal->nout < portal->max_rows)
	{
		SqlExecStep step =
			portal->held != NULL && !sqlexec_is_expired(portal->query) ?
				SQLEXEC_ROW :
				sqlexec_next(portal->query, &portal->held, error);

		if (step == SQLEXEC_PAUSE)
			return EXECUTE_PAUSED;
		if (step != SQLEXEC_ROW)
			return done_if(step == SQLEXEC_DONE && has_setting(portal, error));
		if (portal->nrows >= (uint64_t) guc_console_max_rows)
			return refuse_more_rows(error);
		if (!put_row(portal, portal->held,
					 portal->prepared->statement->ncolumns))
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

/* UNDO REVISION names no keys, and may read any that the user may read. */
static ExecuteResult
audit_undo(Portal *portal, ConsoleError *error)
{
	if (!control_hooks_have(MODULE_AUDIT) || has_flag(portal, NAMES_KEYS))
		return EXECUTE_DONE;
	portal->scan = (KeyRange) {.kind = KEYRANGE_FROM};
	return audit_scan(portal, error);
}

/* Tell the audit of portal->scan.  EXECUTE_DONE: the query may go on. */
static ExecuteResult
audit_scan(Portal *portal, ConsoleError *error)
{
	ConsoleSession *session = portal->prepared->session;

	if (!portal->is_waiting)
	{
		subrequest_set_statement(session->subreq,
								 portal->prepared->statement->tag,
								 audit_target(portal));
		subrequest_scan(session->subreq, &portal->scan, on_changed, portal);
	}
	if (!take_result(portal))
		return EXECUTE_PENDING;
	portal->awaits_audit = false;
	if (portal->sqlstate == NULL)
		return EXECUTE_DONE;
	(void) console_fail(error, portal->sqlstate, "%s", portal->message);
	return EXECUTE_FAILED;
}

/*
 * Most clients keep all rows in memory, so a query without end would harm them
 * before its time is over.
 */
static ExecuteResult
refuse_more_rows(ConsoleError *error)
{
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

/* Compute all rows of a report. */
static ExecuteResult
make_report(Portal *portal, ConsoleError *error)
{
	note_permissions(portal);
	if (!reports_make(portal->prepared->statement, portal->reader.identity,
					  portal->mcx, &portal->report, error))
		return EXECUTE_FAILED;
	if (portal->report.notice != NULL)
		snprintf(portal->message, sizeof(portal->message), "%s",
				 portal->report.notice);
	return EXECUTE_DONE;
}

/* Pass the remaining rows of a report to the sink. */
static ExecuteResult
list_rows(Portal *portal, ConsoleError *error)
{
	const Report *report = &portal->report;

	if (!has_same_permissions(portal, error))
		return EXECUTE_FAILED;
	while (portal->next_value < report->nvalues)
	{
		if (portal->max_rows != 0 && portal->nout == portal->max_rows)
			return suspend(portal);
		if (!put_row(portal, &report->values[portal->next_value],
					 report->ncolumns))
			return EXECUTE_FULL;
		portal->next_value += report->ncolumns;
	}
	return EXECUTE_DONE;
}

static bool
put_row(Portal *portal, const ConsoleValue *values, uint32_t n)
{
	if (!portal->sink->put(portal->sink->arg, values, n))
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

/* Choose the revisions of RESTORE or UNDO REVISION. */
static ExecuteResult
begin_undo(Portal *portal, ConsoleError *error)
{
	const UndoCaller caller = {
		.statement = portal->prepared->statement,
		.identity = portal->reader.identity,
		.subreq = portal->prepared->session->subreq,
		.mcx = portal->mcx,
		.resume = resume_undo,
		.arg = portal,
	};

	if (!caller.statement->is_explained &&
		check_read_write(portal, error) != EXECUTE_DONE)
		return EXECUTE_FAILED;
	note_permissions(portal);
	portal->undo = undo_begin(&caller, error);
	return done_if(portal->undo != NULL);
}

/* Run RESTORE or UNDO REVISION for one time slice, and pass on its rows. */
static ExecuteResult
run_undo(Portal *portal, ConsoleError *error)
{
	const int64_t end_us = clock_monotonic_us() + UNDO_SLICE_US;
	UndoStep step;

	if (!has_same_permissions(portal, error))
		return EXECUTE_FAILED;
	do
	{
		if (portal->held != NULL)
		{
			if (portal->max_rows != 0 && portal->nout == portal->max_rows)
				return suspend(portal);
			if (portal->nrows >= (uint64_t) guc_console_max_rows)
				return refuse_more_rows(error);
			if (!put_row(portal, portal->held, portal->prepared->ncolumns))
				return EXECUTE_FULL;
		}
		step = undo_step(portal->undo, portal->sink, error);
		portal->held = step == UNDO_ROW ? undo_row(portal->undo) : NULL;
	} while ((step == UNDO_CONTINUE || step == UNDO_ROW) &&
			 clock_monotonic_us() < end_us);
	if (step == UNDO_DONE || step == UNDO_FAILED)
		return done_if(step == UNDO_DONE);
	return step == UNDO_PENDING ? EXECUTE_PENDING : EXECUTE_PAUSED;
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

/* Translate the statement into requests. */
static ExecuteResult
plan_change(Portal *portal, ConsoleError *error)
{
	return done_if(admin_plan(portal->prepared->statement,
							  portal->prepared->session->is_admin, portal->mcx,
							  &portal->plan, error));
}

/* Send the requests of the plan, one after the other. */
static ExecuteResult
change(Portal *portal, ConsoleError *error)
{
	for (; portal->next_step < portal->plan.n; portal->next_step++)
	{
		if (!portal->is_waiting)
			send_step(portal);
		if (!take_result(portal))
			return EXECUTE_PENDING;
		if (!err_may_have_effect(portal->error_code))
			portal->prepared->session->nchanges--;
		if (portal->sqlstate != NULL)
			return fail_step(portal, &portal->plan.steps[portal->next_step],
							 error);
	}
	write_notice(portal);
	return EXECUTE_DONE;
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

/* Write the command tag of a statement that has succeeded. */
static ExecuteResult
write_tag(Portal *portal, ConsoleError *error)
{
	const Prepared *prepared = portal->prepared;
	const bool has_own_tag = has_flag(portal, COUNTS_ROWS);

	if (has_own_tag || prepared->ncolumns > 0 || portal->is_cursor)
		snprintf(portal->tag, sizeof(portal->tag), "%s %" PRIu64,
				 has_own_tag ? prepared->statement->tag : "SELECT",
				 portal->nrows);
	else
		snprintf(portal->tag, sizeof(portal->tag), "%s",
				 prepared->statement->tag);
	return EXECUTE_DONE;
}
