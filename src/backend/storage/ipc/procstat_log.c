/*
 * procstat_log.c
 *    The last log lines of each process, for the console.
 *
 * Debug lines are not kept: they would push out the others.
 */
#include "server.h"

/* system */
#include <stdatomic.h>
#include <unistd.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "slotpage.h"
#include "storage/ipc/procstat.h"
#include "storage/ipc/procstat_log.h"

/* with the denials, this many fit into the budget for a slot (budget.c) */
#define BACKEND_LINES 10

static _Atomic uint32_t postmaster_lines;

static void keep(LogLevel level, int errnum, int64_t at_ms, const char *process,
				 const char *message);
static uint32_t next_index(void);

void
procstat_log_begin(void)
{
	atomic_store(&postmaster_lines, 0);
	elog_set_observer(keep);
}

void
procstat_log_end(void)
{
	elog_set_observer(NULL);
}

bool
procstat_log_next(uint32_t *position, ProcStatLogLine *line)
{
	int slot;
	bool is_current;

	if (!procstat_next(PROCSTAT_LOG, position, line, sizeof(*line), &slot,
					   &is_current))
		return false;
	line->process[sizeof(line->process) - 1] = '\0';
	line->message[sizeof(line->message) - 1] = '\0';
	return true;
}

/* Any thread may call this; two threads write to different records. */
static void
keep(LogLevel level, int errnum, int64_t at_ms, const char *process,
	 const char *message)
{
	ProcStatLogLine line = {
		.at_ms = at_ms, .pid = getpid(), .level = (int32_t) level};

	if (level == LOG_LEVEL_DEBUG)
		return;
	snprintf(line.process, sizeof(line.process), "%s", process);
	snprintf(line.message, sizeof(line.message), "%s", message);
	procstat_put(PROCSTAT_LOG, next_index(), &line, sizeof(line));
}

/* Each process begins at 0, because readers stop at the first unused record. */
static uint32_t
next_index(void)
{
	const int slot = control_own_slot();
	uint32_t n;

	if (slot < 0)
		return atomic_fetch_add(&postmaster_lines, 1);
	n = atomic_fetch_add(&slot_page(slot)->log_lines, 1);
	return (uint32_t) slot < control_sizes()->auxiliary_slots ?
			   n :
			   n % BACKEND_LINES;
}
