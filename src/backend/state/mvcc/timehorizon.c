/*
 * timehorizon.c
 *    The revisions whose times can be trusted, and the search among them.
 *
 *  row := version u8, revision, vouched revision (u64 big-endian each)
 */
#include "server.h"

/* this layer and below */
#include "common/attribution.h"
#include "state/mvcc/timehorizon.h"
#include "state/mvcc/vlog.h"
#include "storage/tables/tables.h"

/* Revisions that came from etcd have the time 0, and precede all others. */
int64_t
timehorizon_revision_at(const StoreVersion *v, int64_t time_ms)
{
	const VersionLog *log = &v->log;
	const int64_t horizon = v->time_horizon.revision;
	const uint64_t first =
		vlog_seek(log, horizon < v->compacted_revision ? v->compacted_revision :
														 horizon + 1);
	uint64_t low = first;
	uint64_t high = log->end;
	const KvVersion *found;

	while (low < high)
	{
		const uint64_t middle = low + (high - low) / 2;

		if (vlog_get(log, middle)->time_ms <= time_ms)
			low = middle + 1;
		else
			high = middle;
	}
	/* a mistyped year must not select the empty store */
	if (low == first)
		return 0;
	found = vlog_get(log, low - 1);
	return found->time_ms == 0 ? 0 : found->mod_revision;
}

/*
 * The horizon does not end this state, because it is unknown which clock was
 * wrong.  A compaction does, or one write from the year 2090 would last
 * forever.
 */
bool
timehorizon_sees_future(const StoreVersion *v, int64_t now_ms)
{
	const VersionLog *log = &v->log;
	const int64_t revision = v->kv_revision > v->time_horizon.revision ?
								 v->kv_revision :
								 v->time_horizon.vouched_revision;
	const uint64_t end =
		revision == v->kv_revision ? log->end : vlog_seek(log, revision + 1);
	const KvVersion *kv = end > log->first ? vlog_get(log, end - 1) : NULL;

	return kv != NULL && kv->mod_revision >= v->compacted_revision &&
		   kv->time_ms > now_ms + ATTRIBUTION_TOLERANCE_MS;
}

/* All revisions above the horizon came without a clock error. */
bool
timehorizon_advance(StoreVersion *draft, int64_t before)
{
	TimeHorizon *horizon = &draft->time_horizon;

	Assert(horizon->revision <= before && before <= draft->kv_revision);
	if (horizon->revision == draft->kv_revision)
		return false;
	if (before > horizon->revision)
		horizon->vouched_revision = before;
	horizon->revision = draft->kv_revision;
	return true;
}

/* The reverse of timehorizon_load(). */
void
timehorizon_encode(const StoreVersion *v, Buf *out)
{
	Assert(v->time_horizon.revision > 0);
	buf_put_u8(out, TABLES_RECORD_VERSION);
	buf_put_u64be(out, (uint64_t) v->time_horizon.revision);
	buf_put_u64be(out, (uint64_t) v->time_horizon.vouched_revision);
}

/* Reads bytes from disk or from a snapshot, so everything is checked. */
const char *
timehorizon_load(StoreVersion *draft, Bytes key, Bytes record)
{
	Cursor cur = cursor_make(record);
	uint8_t version;
	uint64_t revision;
	uint64_t vouched;

	if (!bytes_equal(key, TIME_HORIZON_KEY) || !cursor_get_u8(&cur, &version) ||
		version != TABLES_RECORD_VERSION ||
		!cursor_get_u64be(&cur, &revision) ||
		!cursor_get_u64be(&cur, &vouched) || cursor_left(&cur) != 0 ||
		revision == 0 || revision > (uint64_t) draft->kv_revision ||
		vouched > revision)
		return "the record is not a time horizon";
	draft->time_horizon = (TimeHorizon) {(int64_t) revision, (int64_t) vouched};
	return NULL;
}
