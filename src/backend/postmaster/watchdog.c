/*
 * watchdog.c
 *    Decides whether the raft worker is stalled, and when to replace it.
 *
 * The worker can stall for two reasons:
 *
 *  the process     A signal, a debugger or a frozen cgroup has stopped it.
 *                  The consensus thread's iteration count stays the same; it
 *                  grows even while the disk hangs.  A new worker helps.
 *  the disk        A write of log, tables or archive spool does not finish.
 *                  A new worker would wait for the same disk, so this one
 *                  stays.
 *
 * A long computation (a large transaction, a compaction) is no stall: it runs
 * in the apply thread and stops neither count.
 *
 * Each check adds at most two intervals to the measured times.  If the whole
 * server or the machine was stopped, the worker therefore has its full time to
 * show progress.
 */
#include "server.h"

/* this layer and below */
#include "watchdog.h"

static bool is_stuck(uint64_t last, uint64_t now);

/*
 * One check counts for two intervals at most, so that a pause of the postmaster
 * is not blamed on the worker.
 */
StallEvent
watchdog_check(Watchdog *watch, const WorkerProgress *progress, int64_t now_ms,
			   int64_t timeout_ms)
{
	int64_t passed_ms = now_ms - watch->checked_ms;
	WorkerProgress last = watch->last;

	Assert(now_ms > 0 && passed_ms >= 0 && timeout_ms >= 0);
	if (watch->checked_ms != 0 && passed_ms < STALL_CHECK_MS)
		return STALL_NONE;
	if (watch->checked_ms == 0 || passed_ms > 2 * STALL_CHECK_MS)
		passed_ms = watch->checked_ms == 0 ? 0 : 2 * STALL_CHECK_MS;
	watch->checked_ms = now_ms;
	watch->last = *progress;

	if (watch->is_ended)
	{
		watch->ended_ms += passed_ms;
		if (watch->ended_ms < STALL_MS || watch->has_stayed)
			return STALL_NONE;
		watch->has_stayed = true;
		return STALL_WORKER_STAYS;
	}

	watch->stopped_ms =
		progress->consensus_iterations != last.consensus_iterations ?
			0 :
			watch->stopped_ms + passed_ms;
	watch->disk_ms = is_stuck(last.log_writes, progress->log_writes) ||
							 is_stuck(last.table_waits, progress->table_waits) ?
						 watch->disk_ms + passed_ms :
						 0;

	if (!watch->is_stalled)
	{
		watch->is_stalled =
			watch->stopped_ms >= STALL_MS || watch->disk_ms >= STALL_MS;
		if (!watch->is_stalled)
			return STALL_NONE;
		return watch->stopped_ms >= STALL_MS ? STALL_STOPPED : STALL_DISK;
	}
	if (timeout_ms > 0 && watch->stopped_ms >= STALL_MS &&
		watch->stopped_ms >= timeout_ms)
	{
		watch->is_ended = true;
		return STALL_END_WORKER;
	}
	if (watch->stopped_ms > 0 || watch->disk_ms > 0)
		return STALL_NONE;
	watch->is_stalled = false;
	return STALL_OVER;
}

/* What is wrong with the worker as of the last check; 0: nothing. */
ConditionSet
watchdog_conditions(const Watchdog *watch)
{
	if (!watch->is_stalled)
		return 0;
	return watch->stopped_ms >= STALL_MS ? CONDITION_WORKER_STOPPED :
										   CONDITION_DISK_HANGS;
}

/*
 * The time after which a stalled process is replaced (0: never), given the
 * value of worker_stall_timeout and the default for that kind of process.
 */
int64_t
watchdog_timeout_ms(int64_t setting_ms, int64_t default_ms)
{
	if (setting_ms < 0)
		return default_ms;
	return setting_ms > 0 && setting_ms < STALL_MS ? STALL_MS : setting_ms;
}

/* The counts are odd during an operation; is the same one still running? */
static bool
is_stuck(uint64_t last, uint64_t now)
{
	return now % 2 == 1 && now == last;
}
