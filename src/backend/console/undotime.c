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
#include "common/timetext.h"
#include "state/mvcc/author.h"
#include "state/mvcc/vlog.h"
#include "undotime.h"

/* a client's clock may be so far ahead */
#define CLOCK_SLACK_MS 5000
/* other clients of the backend may get their turn after so many versions */
#define STEP_VERSIONS 64

static bool read_target(const char *text, int64_t now_ms, int64_t *time_ms,
						ConsoleError *error);
static void skip_compacted(UndoTime *t, const StoreVersion *v);
static void take_version(UndoTime *t, const UndoScan *scan,
						 const StoreVersion *v, const KvVersion *kv);
static void describe_offer(UndoOffer offer, const char *side,
						   ConsoleError *error);

/*
 * Begin to search the history up to v for the revision that was current at
 * `time`, a text as for timetext_read().  False with the error set.
 */
bool
undotime_begin(UndoTime *t, const char *time, const StoreVersion *v,
			   ConsoleError *error)
{
	*t = (UndoTime) {.end = v->log.end};
	skip_compacted(t, v);
	return read_target(time, attribution_now_ms(), &t->search.target_ms, error);
}

/*
 * Examine a few versions, and return whether any are left.  Only the reader and
 * the keys of the scan need to be set.
 */
bool
undotime_step(UndoTime *t, const UndoScan *scan)
{
	const StoreVersion *v = store_pin();

	Assert(scan->keys != NULL && t->end <= v->log.end);
	if (t->at < v->log.first)
		skip_compacted(t, v);
	for (int i = 0; i < STEP_VERSIONS && t->at < t->end; i++)
		take_version(t, scan, v, vlog_get(&v->log, t->at++));
	store_unpin();
	return t->at < t->end;
}

/* After the last step: are the results usable?  False with the error set. */
bool
undotime_end(UndoTime *t, ConsoleError *error)
{
	/* a mistyped year must not select the empty store */
	if (!t->is_covered)
	{
		(void) console_fail(error, err_info(ERR_COMPACTED)->sqlstate,
							"the history has no revision for this time");
		strcpy(
			error->hint,
			"The time may precede the first write.  Use TO REVISION for changes by etcd, and clav_restore --prefix for compacted ones.");
		return false;
	}
	/* the present contradicts a time in the future, as the next write would */
	if (t->search.first_after_ms != 0)
		(void) timesearch_add(&t->search, attribution_now_ms(),
							  !clock_is_confirmed());
	if (timesearch_divides(&t->search))
		return true;
	(void) console_fail(
		error, "55000",
		"the recorded times do not divide the history at this time");
	describe_offer(t->before, "last change to these keys before", error);
	describe_offer(t->after, "first change to these keys after", error);
	strcpy(
		error->hint,
		"Find the last good revision in the table history, and restore with TO REVISION.");
	return false;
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

/* Start over at the oldest revision, since a gap could hide the right one. */
static void
skip_compacted(UndoTime *t, const StoreVersion *v)
{
	*t = (UndoTime) {
		.shown_rev = v->compacted_revision > 1 ? v->compacted_revision : 1,
		.search.target_ms = t->search.target_ms,
		.at = vlog_seek(&v->log, v->compacted_revision),
		.end = t->end,
	};
}

/* Pass a version to the search, and remember it if a message may name it. */
static void
take_version(UndoTime *t, const UndoScan *scan, const StoreVersion *v,
			 const KvVersion *kv)
{
	const Bytes key = kvversion_key(kv);
	const UndoOffer offer = {kv->mod_revision, kv->time_ms};
	const bool seems_before = kv->time_ms <= t->search.target_ms;
	const bool is_before = timesearch_add(&t->search, kv->time_ms,
										  author_get(kv).is_time_unconfirmed);

	t->is_covered |= kv->time_ms != 0 && (is_before || seems_before);
	if (is_before)
		t->revision = kv->mod_revision;
	if (!undoscan_may_read(scan, v, key))
		return;
	if (is_before)
		t->shown_rev = kv->mod_revision;
	if (!keyrange_contains(scan->keys, key))
		return;
	if (seems_before)
	{
		t->before = offer;
		t->after = (UndoOffer) {0};
	}
	else if (t->after.revision == 0)
		t->after = offer;
}

/* Add a sentence about a change to the detail, unless it has no time. */
static void
describe_offer(UndoOffer offer, const char *side, ConsoleError *error)
{
	const size_t len = strlen(error->detail);
	char time[TIMETEXT_BYTES];

	if (offer.time_ms == 0)
		return;
	timetext_write(offer.time_ms, time);
	snprintf(error->detail + len, sizeof(error->detail) - len,
			 "%sThe %s that time seems to be revision %" PRId64 " (%s).",
			 len > 0 ? "  " : "", side, offer.revision, time);
}
