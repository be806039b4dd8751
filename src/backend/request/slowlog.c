/*
 * slowlog.c
 *    Logs requests and statements that took long.
 *
 *  duration: 312.042 ms  rpc="Put" outcome=OK address=[::1]:51234 user="bob"
 *
 * log_min_duration logs each of them.  etcd's warning_unary_request_duration is
 * always on, so it gives at most one warning a second for each connection.  A
 * request that reaches both limits gets one line.
 *
 * The name of an authenticated user is the only text in a line that a client
 * may have chosen.  Keys, SQL and the texts of errors are left out: they can
 * hold secrets.
 */
#include "server.h"

/* lib and utils */
#include "lib/jsontext.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/limitlog.h"

/* this layer and below */
#include "request/activity.h"
#include "request/rpcstats.h"
#include "request/slowlog.h"
#include "storage/ipc/control.h"

typedef struct SlowLine
{
	LogLevel level;
	int64_t took_us;
	const char *kind; /* "rpc" or "statement" */
	const char *name;
	const char *outcome;
	Bytes user;
} SlowLine;

#define WARNING_INTERVAL_US 1000000

static bool reaches_minimum(int64_t took_us);
static void write_line(const SlowLine *line);

void
slowlog_request(const Request *req, int code, int64_t end_us)
{
	static int64_t quiet_until_us;
	int64_t took_us = end_us - req->started_us;
	bool warns = took_us > guc_warning_unary_request_duration * 1000 &&
				 end_us >= quiet_until_us;

	if (likely(!warns && !reaches_minimum(took_us)))
		return;
	/* clients decide how long a stream or the wait for a lock lasts */
	if (req->rpc->kind != RPC_UNARY ||
		(req->rpc->flags & RPC_FLAG_ENDLESS) != 0)
		return;
	if (warns)
	{
		quiet_until_us = end_us + WARNING_INTERVAL_US;
		/* any client can open further connections, and fail a login on each */
		warns = limitlog_admit(LOG_LEVEL_WARNING, NULL, "slow request");
	}
	/* log_min_duration omits the requests that the server makes itself */
	if (!warns && (!reaches_minimum(took_us) || req->rpc->id == RPC_NONE ||
				   activity_is_in_statement()))
		return;
	write_line(&(SlowLine) {
		.level = warns ? LOG_LEVEL_WARNING : LOG_LEVEL_INFO,
		.took_us = took_us,
		.kind = "rpc",
		.name = req->rpc->method,
		.outcome = code >= 0 && code < RPCSTATS_CODES ?
					   rpcstats_code_name(code) :
					   "Unknown",
		.user = req->auth.identity.user,
	});
}

void
slowlog_statement(const char *tag, const char *outcome, int64_t took_us)
{
	if (!reaches_minimum(took_us))
		return;
	write_line(&(SlowLine) {
		.level = LOG_LEVEL_INFO,
		.took_us = took_us,
		.kind = "statement",
		.name = tag,
		.outcome = outcome,
		.user = bytes_from_cstr(control_self()->user),
	});
}

static bool
reaches_minimum(int64_t took_us)
{
	return guc_log_min_duration >= 0 && took_us >= guc_log_min_duration * 1000;
}

/* The user comes last and in quotes, so that a name cannot imitate a field. */
static void
write_line(const SlowLine *line)
{
	const ProcSlot *self = control_self();
	Buf user;

	buf_init(&user, NULL);
	jsontext_put_string(
		&user, bytes_make(line->user.data,
						  size_min(line->user.len, SLOT_USER_BYTES - 1)));
	elog_write(line->level, NULL, NULL,
			   "duration: %.3f ms  %s=\"%s\" outcome=%s address=%s user=%.*s",
			   (double) line->took_us / 1000, line->kind, line->name,
			   line->outcome, self != NULL ? self->peer : "unknown",
			   (int) user.len, user.data);
	buf_free(&user);
}
