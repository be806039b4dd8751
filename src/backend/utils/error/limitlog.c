/*
 * limitlog.c
 *    Logs that a limit has acted on a client, and names its setting.
 *
 * Each limit gets at most one line in INTERVAL_MS.  The times are in shared
 * memory, because an attacker gets a new process with each connection.  A
 * compromised backend can therefore suppress these lines; no decision depends
 * on them.
 */
#include "server.h"

/* system */
#include <stdatomic.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/limitlog.h"

#define INTERVAL_MS 10000

static const struct
{
	LogLevel level;
	const char *setting;
	const char *message;
} limits[] = {
#define LIMIT(symbol, level, setting, message) \
	{LOG_LEVEL_##level, setting, message},
#include "utils/limitlist.h"
#undef LIMIT
};

static LimitLogState *state;
static const char *own_client;

static bool claim_line(LimitId id);

void
limitlog_attach(LimitLogState *shared)
{
	state = shared;
}

void
limitlog_set_client(const char *name)
{
	own_client = name;
}

/* Report a limit for the client of this process, if it has one. */
void
limitlog_report(LimitId id)
{
	limitlog_report_client(id, own_client);
}

/* Log a line, or count the case for the next line.  client may be NULL. */
void
limitlog_report_client(LimitId id, const char *client)
{
	char detail[80];
	uint64_t nskipped;

	Assert(id < LIMIT_COUNT);
	if (state == NULL)
		return;
	if (!claim_line(id))
	{
		atomic_fetch_add(&state->nskipped[id], 1);
		return;
	}
	nskipped = atomic_exchange(&state->nskipped[id], 0);
	snprintf(detail, sizeof(detail),
			 "Additional occurrences since the last such message: %" PRIu64 ".",
			 nskipped);
	elog_write(limits[id].level, nskipped > 0 ? detail : NULL, NULL,
			   "%s (limit: %s%s%s)", limits[id].message,
			   limits[id].setting != NULL ? limits[id].setting : "fixed",
			   client != NULL ? ", client: " : "",
			   client != NULL ? client : "");
}

/* Report the limit because of which a request has failed. */
void
limitlog_report_error(ErrCode error)
{
	if (err_info(error)->limit != LIMIT_NONE)
		limitlog_report(err_info(error)->limit);
}

/* Is a line due?  Only one of several simultaneous callers gets true. */
static bool
claim_line(LimitId id)
{
	uint64_t logged_ms = atomic_load(&state->logged_ms[id]);
	const uint64_t now_ms = (uint64_t) clock_coarse_ms();

	/* unsigned, so that a forged time in the future counts as long ago */
	return (logged_ms == 0 || now_ms - logged_ms >= INTERVAL_MS) &&
		   atomic_compare_exchange_strong(&state->logged_ms[id], &logged_ms,
										  now_ms);
}
