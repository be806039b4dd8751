/*
 * undotime.c
 *    Finds the revision for RESTORE ... TO TIME.
 *
 * The wrong revision would destroy good writes, so the statement is refused
 * whenever a clock may have been wrong (doc/design/history.md).  The refusal
 * offers revisions for TO REVISION instead.
 *
 * No message may show the revision that was current at the time, because that
 * would reveal when the keys of other users were written.  The revisions on
 * offer are changes to keys that the user may read.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "common/timetext.h"
#include "state/mvcc/timehorizon.h"
#include "state/mvcc/vlog.h"
#include "storage/ipc/raftstatus.h"
#include "undotime.h"

/* a client's clock may be so far ahead */
#define CLOCK_SLACK_MS 5000

static bool refuse(const UndoScan *scan, const StoreVersion *v, int64_t time_ms,
				   const char *reason, ConsoleError *error);
static void describe_change(const KvVersion *kv, const char *side,
							ConsoleError *error);

/*
 * Set *revision to the revision that was current at `time`, a text as for
 * timetext_read().  Only the reader and the keys of the scan need to be set.
 * False with the error set.
 */
bool
undotime_find(const char *time, const UndoScan *scan, const StoreVersion *v,
			  int64_t *revision, ConsoleError *error)
{
	const int64_t now_ms = clock_system_ms();
	int64_t time_ms;

	Assert(scan->keys != NULL);
	if (!timetext_read(bytes_from_cstr(time), now_ms, &time_ms))
	{
		(void) console_fail(error, "22007", "invalid time after TO TIME");
		strcpy(error->hint, "Write a time such as '2027-01-05 09:00:00Z'.");
		return false;
	}
	/* the raft worker may not have reported these two yet */
	if (raftstatus_clock_was_set(clock_origin_ms()))
		return refuse(scan, v, time_ms, "this member's clock has just been set",
					  error);
	if (timehorizon_sees_future(v, now_ms))
		return refuse(scan, v, time_ms,
					  "a revision is in the future by this member's clock",
					  error);
	if (time_ms > now_ms + CLOCK_SLACK_MS)
	{
		(void) console_fail(error, "22008", "the time is in the future");
		strcpy(error->hint, "A time without a zone is interpreted as UTC.");
		return false;
	}
	*revision = timehorizon_revision_at(v, time_ms);
	if (*revision != 0)
		return true;
	if (v->time_horizon.revision > 1 &&
		v->time_horizon.revision >= v->compacted_revision)
		return refuse(scan, v, time_ms,
					  "a member's clock was wrong, was set, or was not checked",
					  error);
	(void) console_fail(error, err_info(ERR_COMPACTED)->sqlstate,
						"the history has no revision for this time");
	strcpy(
		error->hint,
		"The time may precede the first write.  Use TO REVISION for changes by etcd, and clav_restore --prefix for compacted ones.");
	return false;
}

/*
 * Fail because of the clocks, and offer the two changes that the recorded times
 * place around time_ms.  Those times need not ascend, so this reads the history
 * from its end.  Returns false.
 */
static bool
refuse(const UndoScan *scan, const StoreVersion *v, int64_t time_ms,
	   const char *reason, ConsoleError *error)
{
	const uint64_t first = vlog_seek(&v->log, v->compacted_revision);
	const KvVersion *before = NULL;
	const KvVersion *after = NULL;

	for (uint64_t at = v->log.end; at > first && before == NULL; at--)
	{
		const KvVersion *kv = vlog_get(&v->log, at - 1);

		if (!keyrange_contains(scan->keys, kvversion_key(kv)) ||
			!undoscan_may_read(scan, v, kvversion_key(kv)))
			continue;
		if (kv->time_ms <= time_ms)
			before = kv;
		else
			after = kv;
	}
	(void) console_fail(
		error, "55000",
		"the recorded times cannot be trusted for this restore: %s", reason);
	describe_change(before, "last change to these keys before", error);
	describe_change(after, "first change to these keys after", error);
	strcpy(
		error->hint,
		"Find the last good revision in the table history, and restore with TO REVISION.");
	return false;
}

/* Add a sentence about a change to the detail, unless it has no time. */
static void
describe_change(const KvVersion *kv, const char *side, ConsoleError *error)
{
	const size_t len = strlen(error->detail);
	char time[TIMETEXT_BYTES];

	if (kv == NULL || kv->time_ms == 0)
		return;
	timetext_write(kv->time_ms, time);
	snprintf(error->detail + len, sizeof(error->detail) - len,
			 "%sThe %s that time seems to be revision %" PRId64 " (%s).",
			 len > 0 ? "  " : "", side, kv->mod_revision, time);
}
