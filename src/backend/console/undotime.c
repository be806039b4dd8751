/*
 * undotime.c
 *    Finds the revision for RESTORE ... TO TIME.
 *
 * The wrong revision would destroy good writes, so the statement is refused
 * unless the recorded times divide the history (common/timesearch.h).  The
 * refusal offers revisions for TO REVISION instead.
 *
 * A message may show only revisions that changed a key which the user may read.
 * Any other would reveal when the keys of other users were written.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "common/timesearch.h"
#include "common/timetext.h"
#include "state/mvcc/author.h"
#include "state/mvcc/vlog.h"
#include "undotime.h"

/* a client's clock may be so far ahead */
#define CLOCK_SLACK_MS 5000

static bool read_target(const char *text, int64_t now_ms, int64_t *time_ms,
						ConsoleError *error);
static bool refuse(const UndoScan *scan, const StoreVersion *v, int64_t time_ms,
				   ConsoleError *error);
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
	const int64_t now_ms = attribution_now_ms();
	TimeSearch search = {0};
	const KvVersion *last = NULL;
	bool is_covered = false;

	Assert(scan->keys != NULL);
	if (!read_target(time, now_ms, &search.target_ms, error))
		return false;
	for (uint64_t at = vlog_seek(&v->log, v->compacted_revision);
		 at < v->log.end; at++)
	{
		const KvVersion *kv = vlog_get(&v->log, at);

		if (timesearch_add(&search, kv->time_ms,
						   author_get(kv).is_time_unconfirmed))
			last = kv;
		is_covered |=
			kv->time_ms != 0 && (kv == last || kv->time_ms <= search.target_ms);
	}
	/* a mistyped year must not select the empty store */
	if (!is_covered)
	{
		(void) console_fail(error, err_info(ERR_COMPACTED)->sqlstate,
							"the history has no revision for this time");
		strcpy(
			error->hint,
			"The time may precede the first write.  Use TO REVISION for changes by etcd, and clav_restore --prefix for compacted ones.");
		return false;
	}
	/* the present contradicts a time in the future, as the next write would */
	if (search.first_after_ms != 0)
		(void) timesearch_add(&search, now_ms, !clock_is_confirmed());
	if (last == NULL || !timesearch_divides(&search))
		return refuse(scan, v, search.target_ms, error);
	*revision = last->mod_revision;
	return true;
}

/*
 * The revision to show for scan->target_rev: the newest up to it that changed a
 * key which the user may read, or else the oldest that exists.  Both give the
 * same restore, because that requires READ on all of its keys.
 */
int64_t
undotime_shown_revision(const UndoScan *scan, const StoreVersion *v)
{
	const uint64_t first = vlog_seek(&v->log, v->compacted_revision);

	for (uint64_t at = vlog_seek(&v->log, scan->target_rev + 1); at > first;
		 at--)
	{
		const KvVersion *kv = vlog_get(&v->log, at - 1);

		if (undoscan_may_read(scan, v, kvversion_key(kv)))
			return kv->mod_revision;
	}
	return v->compacted_revision > 1 ? v->compacted_revision : 1;
}

/* Parse and check the text after TO TIME.  False with the error set. */
static bool
read_target(const char *text, int64_t now_ms, int64_t *time_ms,
			ConsoleError *error)
{
	int64_t absolute_ms;

	if (!timetext_read(bytes_from_cstr(text), now_ms, time_ms))
		(void) console_fail(error, "22007", "invalid time after TO TIME");
	/* the meaning of a word such as 'today' depends on the clock */
	else if (!clock_is_confirmed() &&
			 (!timetext_read(bytes_from_cstr(text), 0, &absolute_ms) ||
			  absolute_ms != *time_ms))
		(void) console_fail(error, "55000",
							"the members do not agree on the current time");
	else if (*time_ms > now_ms + CLOCK_SLACK_MS)
		(void) console_fail(error, "22008", "the time is in the future");
	else
		return true;
	strcpy(
		error->hint,
		"Write a time such as '2027-01-05 09:00:00Z'.  A time without a zone is interpreted as UTC.");
	return false;
}

/*
 * Fail because of the times, and offer the two changes that they seem to
 * place around time_ms.  Those times need not ascend, so this reads the history
 * from its end.  Returns false.
 */
static bool
refuse(const UndoScan *scan, const StoreVersion *v, int64_t time_ms,
	   ConsoleError *error)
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
		"the recorded times do not divide the history at this time");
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
