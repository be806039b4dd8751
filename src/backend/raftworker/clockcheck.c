/*
 * clockcheck.c
 *    Gives entries their time, and tells the cluster when it may be wrong.
 *
 * This member doubts its clock while any of these holds:
 *
 *  - the clock has been set, which shows against CLOCK_MONOTONIC;
 *  - another member's clock differs from it, whichever of them is wrong;
 *  - the newest revision that came without a clock error is in its future.
 *
 * Its entries then carry has_clock_error, with which apply moves the time
 * horizon past them (state/mvcc/timehorizon.h).  A new doubt also extends to
 * all times for which this member has vouched before, because it may be the
 * earlier reading that was wrong.  So the member proposes a LOGOP_CLOCK_ERROR,
 * which has the flag and does nothing else, in case no client writes.
 *
 * No request is ever refused or delayed here.  See doc/design/history.md.
 *
 * Thread: consensus.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"

/* this layer and below */
#include "common/attribution.h"
#include "peerprobe.h"
#include "raftworker/worker_internal.h"
#include "state/mvcc/timehorizon.h"
#include "storage/ipc/raftstatus.h"

/* between two checks, and between two attempts to report an error */
#define CHECK_INTERVAL_MS 250

static struct
{
	int64_t next_check_ms;
	bool clocks_differ; /* as of the last check */
	/* it has been without a doubt since the last report */
	bool has_vouched;
	int64_t reported_revision; /* the horizon must reach it */
} me;

static const char *find_doubt(const StoreVersion *v, int64_t now_ms,
							  int64_t origin_ms);
static bool clocks_differ(void);
static void warn(const char *doubt);

/* The process that ran before this one may have vouched for any time. */
void
clockcheck_init(void)
{
	me.has_vouched = true;
	atomic_store(&raftstatus_get()->clock_origin_ms, clock_origin_ms());
}

/* Set op->time_ms and op->has_clock_error. */
void
clockcheck_stamp(LogOp *op, const StoreVersion *v)
{
	op->time_ms = attribution_now_ms();
	op->has_clock_error =
		find_doubt(v, op->time_ms, op->time_ms - clock_monotonic_ms()) != NULL;
	me.has_vouched |= !op->has_clock_error;
}

/*
 * Check the clock, and report an error until the report has been applied.  Only
 * then does a clock that was set become the new reference.
 */
void
clockcheck_work(void)
{
	RaftStatus *status = raftstatus_get();
	const StoreVersion *v;
	const char *doubt;
	int64_t origin_ms;
	bool is_new;
	bool must_report;

	if (clock_coarse_ms() < me.next_check_ms || consensus->is_stopping ||
		consensus->leader_id == 0 || !raftstatus_is_open())
		return;
	me.next_check_ms = clock_coarse_ms() + CHECK_INTERVAL_MS;
	origin_ms = clock_origin_ms();
	me.clocks_differ = clocks_differ();
	v = store_pin();
	doubt = find_doubt(v, clock_system_ms(), origin_ms);
	is_new = doubt != NULL && me.has_vouched;
	me.has_vouched = doubt == NULL;
	if (is_new)
		me.reported_revision = v->kv_revision;
	must_report = is_new || v->time_horizon.revision < me.reported_revision;
	store_unpin();

	if (is_new)
		warn(doubt);
	if (must_report)
		consensus_propose(&(LogOp) {.kind = LOGOP_CLOCK_ERROR,
									.time_ms = attribution_now_ms(),
									.has_clock_error = true});
	else if (raftstatus_clock_was_set(origin_ms))
		atomic_store(&status->clock_origin_ms, origin_ms);
}

/* Why may the clock be wrong?  NULL: nothing suggests it. */
static const char *
find_doubt(const StoreVersion *v, int64_t now_ms, int64_t origin_ms)
{
	if (raftstatus_clock_was_set(origin_ms))
		return "the clock of this member was set";
	if (me.clocks_differ)
		return "the clocks of the members differ";
	if (timehorizon_sees_future(v, now_ms))
		return "a revision has a time that is in the future by this member's clock";
	return NULL;
}

/*
 * Does the clock of any other member certainly differ from this one?  The error
 * of a measurement varies, so a difference ends only at half the tolerance.
 */
static bool
clocks_differ(void)
{
	const int64_t limit_ms =
		ATTRIBUTION_TOLERANCE_MS / (me.clocks_differ ? 2 : 1);

	for (size_t i = 0; i < STATUS_MAX_MEMBERS; i++)
	{
		const uint64_t id = atomic_load(&raftstatus_get()->members[i].id);
		ClockOffset offset;

		if (peerprobe_clock_offset(id, &offset) &&
			llabs(clocksample_least_offset_ms(offset)) > limit_ms)
			return true;
	}
	return false;
}

/* Tell the operator what a doubt costs. */
static void
warn(const char *doubt)
{
	elog_write(
		LOG_LEVEL_WARNING,
		"RESTORE ... TO TIME no longer accepts earlier times.  TO REVISION is not affected.",
		"Keep the clocks of all members synchronized, for example with NTP.",
		"%s", doubt);
}
