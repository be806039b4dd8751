/*
 * tables_cluster.c
 *    The cluster and what its data takes: members, alarms, storage, metrics,
 *    calls.
 *
 * metrics has the counters of /metrics.  Its gauges are columns of members and
 * storage.
 */
#include "server.h"

/* lib and utils */
#include "utils/guc.h"

/* this layer and below */
#include "common/memberpolicy.h"
#include "request/callhistory.h"
#include "request/rpcstats.h"
#include "rowaccess.h"
#include "state/alarm/alarm.h"
#include "state/membership/member.h"
#include "storage/ipc/control.h"
#include "storage/ipc/namedcounter.h"
#include "storage/ipc/raftstatus.h"
#include "tables.h"

typedef struct ClusterScan
{
	uint32_t i;
	CowCursor cursor;
	const CowItem *item;
} ClusterScan;

static const CowItem *
next_item(RowScan *scan, const CowTree *tree)
{
	ClusterScan *s = scan->state;

	s->item = s->i++ == 0 ? cowtree_seek(tree, &s->cursor, BYTES_EMPTY) :
							cowtree_next(&s->cursor);
	return s->item;
}

/* A member's id, as etcdctl writes it. */
static RowValue
hex_id(RowScan *scan, uint64_t id)
{
	return row_text(bytes_from_cstr(
		mcx_printf(rowsource_row_memory(scan), "%" PRIx64, id)));
}

/* ---- members ---- */

/* The columns from has_vote on.  They stay NULL until raft has the member. */
static void
put_progress(RowValue *row, const MemberStatus *member)
{
	if (member == NULL)
		return;
	row[0] = row_number(atomic_load(&member->is_voter));
	row[1] = row_number(atomic_load(&member->connected_since_ms) != 0);
	row[2] = row_number((int64_t) atomic_load(&member->match_index));
	row[3] = row_number((int64_t) member_lag(member));
}

/*
 * The columns from release on.  They stay NULL unless the member is connected.
 */
static void
put_report(RowScan *scan, RowValue *row, const MemberStatus *member)
{
	MemContext *mcx = rowsource_row_memory(scan);
	uint32_t format = member != NULL ? atomic_load(&member->newest_format) : 0;
	char release[STATUS_RELEASE_BYTES];
	Buf parts;

	if (format == 0)
		return;
	member_release(member, release);
	row[0] = row_text(bytes_from_cstr(mcx_strdup(mcx, release)));
	row[1] = row_number(format);
	buf_init(&parts, mcx);
	memberpolicy_put_part_names(atomic_load(&member->policy_difference),
								&parts);
	row[2] = parts.len > 0 ? row_text(buf_bytes(&parts)) : row_literal("");
	row[3] =
		row_number(atomic_load(&member->encryption) == MEMBER_ENCRYPTION_ON);
}

/*
 * The next row of members.  Only this member's row has the term and the
 * positions of its log.
 */
static RowStep
members_next(RowScan *scan, RowValue *row)
{
	const RaftStatus *status = raftstatus_get();
	const CowItem *item = next_item(scan, &scan->view->version->members);
	MemberInfo info;

	if (item == NULL ||
		!row_access(scan->view, (AccessOp) {.need = NEED_IDENTITY}))
		return ROW_END;
	info = member_info(container_of(item, MemberEntry, item));
	row[0] = hex_id(scan, info.id);
	row[1] = row_stored(info.name);
	row[2] = row_stored(info.peer_urls);
	row[3] = row_stored(info.client_urls);
	row[4] = row_number(info.is_learner);
	row[5] = row_number(info.id == atomic_load(&status->leader_id));
	row[6] = row_number(info.id == atomic_load(&status->member_id));
	put_progress(&row[11], member_status(info.id));
	row[15] = row_number(scan->view->version->format);
	put_report(scan, &row[16], member_status(info.id));
	if (info.id != atomic_load(&status->member_id))
		return ROW_FOUND;
	row[7] = row_number((int64_t) atomic_load(&status->term));
	row[8] = row_number((int64_t) atomic_load(&status->last_index));
	row[9] = row_number((int64_t) atomic_load(&status->commit_index));
	row[10] = row_number((int64_t) scan->view->version->applied_index);
	return ROW_FOUND;
}

static const RowColumn members_columns[] = {
	ROW_COLUMN("id", PG_TEXT, "The member's id, in hexadecimal."),
	ROW_COLUMN("name", PG_TEXT, "Its name; empty: it has not started yet."),
	ROW_COLUMN("peer_urls", PG_TEXT, "Where other members reach it."),
	ROW_COLUMN("client_urls", PG_TEXT, "Where clients reach it."),
	ROW_COLUMN(
		"is_learner", PG_BOOL,
		"Whether it is a learner, which cannot vote until it is promoted."),
	ROW_COLUMN("is_leader", PG_BOOL,
			   "Whether it is the leader, as far as this member knows."),
	ROW_COLUMN(
		"is_this", PG_BOOL,
		"Whether it is the member that runs the query.  The next four columns are filled only for that member."),
	ROW_COLUMN_OR_NULL("term", PG_INT8, "Its raft term."),
	ROW_COLUMN_OR_NULL("last_index", PG_INT8, "The last entry of its log."),
	ROW_COLUMN_OR_NULL("commit_index", PG_INT8, "The last committed entry."),
	ROW_COLUMN_OR_NULL("applied_index", PG_INT8, "The last applied entry."),
	ROW_COLUMN_OR_NULL(
		"has_vote", PG_BOOL,
		"Whether it votes.  A new member votes once it has caught up."),
	ROW_COLUMN_OR_NULL("is_connected", PG_BOOL,
					   "Whether the member that runs the query can reach it."),
	ROW_COLUMN_OR_NULL(
		"match_index", PG_INT8,
		"The last entry that it has stored, as last reported by the leader."),
	ROW_COLUMN_OR_NULL(
		"lag", PG_INT8,
		"Number of entries by which it lags the most advanced member in that report."),
	ROW_COLUMN("data_format", PG_INT8,
			   "The data format that the cluster uses."),
	ROW_COLUMN_OR_NULL("release", PG_TEXT, "The release that the member runs."),
	ROW_COLUMN_OR_NULL("newest_format", PG_INT8,
					   "The newest data format that this release supports."),
	ROW_COLUMN_OR_NULL(
		"policy_difference", PG_TEXT,
		"The parts of its access policy that differ from those of the member that runs the query."),
	ROW_COLUMN_OR_NULL("is_encrypted", PG_BOOL,
					   "Whether it encrypts its data at rest."),
};

const RowSource table_members = {
	.schema = "public",
	.name = "members",
	.oid = 20015,
	.comment = "Members of the cluster.",
	ROW_COLUMNS(members_columns),
	.state_bytes = sizeof(ClusterScan),
	.next = members_next,
};

/* ---- alarms ---- */

static RowStep
alarms_next(RowScan *scan, RowValue *row)
{
	const CowItem *item = next_item(scan, &scan->view->version->alarms);
	const AlarmEntry *alarm;

	if (item == NULL ||
		!row_access(scan->view, (AccessOp) {.need = NEED_ANY_NAME}))
		return ROW_END;
	alarm = container_of(item, AlarmEntry, item);
	row[0] = hex_id(scan, alarm->member_id);
	row[1] = row_literal(alarm_name(alarm->type));
	return ROW_FOUND;
}

static const RowColumn alarms_columns[] = {
	ROW_COLUMN("member", PG_TEXT, "ID of the member that raised the alarm."),
	ROW_COLUMN(
		"alarm", PG_TEXT,
		"NOSPACE: puts are rejected; CORRUPT: all changes are rejected."),
};

const RowSource table_alarms = {
	.schema = "public",
	.name = "alarms",
	.oid = 20016,
	.comment = "Active alarms.",
	ROW_COLUMNS(alarms_columns),
	.state_bytes = sizeof(ClusterScan),
	.next = alarms_next,
};

/* ---- storage ---- */

/* The only row of storage. */
static RowStep
storage_next(RowScan *scan, RowValue *row)
{
	ClusterScan *s = scan->state;
	const StoreVersion *v = scan->view->version;
	const RaftStatus *status = raftstatus_get();

	if (s->i++ > 0 || !row_access_server(scan->view))
		return ROW_END;
	row[0] = row_number(v->kv_revision);
	row[1] = row_number(v->compacted_revision);
	row[2] = row_number((int64_t) v->auth_revision);
	row[3] = row_number((int64_t) cowtree_live(&v->keys));
	row[4] = row_number((int64_t) store_bytes_in_use(v));
	row[5] = row_number(guc_effective_quota());
	row[6] = row_number((int64_t) atomic_load(&store_status()->used_bytes));
	row[7] = row_number((int64_t) atomic_load(&store_status()->retired_bytes));
	row[8] = row_number((int64_t) atomic_load(&status->db_size_bytes));
	row[9] = row_number((int64_t) atomic_load(&status->reclaimable_bytes));
	row[10] = row_number((int64_t) raftstatus_capacity_bytes());
	return ROW_FOUND;
}

static const RowColumn storage_columns[] = {
	ROW_COLUMN("revision", PG_INT8, "Revision of the store."),
	ROW_COLUMN("compacted_revision", PG_INT8,
			   "Revision of the last compaction; 0: none."),
	ROW_COLUMN("auth_revision", PG_INT8, "Revision of users and roles."),
	ROW_COLUMN("keys", PG_INT8, "Number of keys."),
	ROW_COLUMN("bytes", PG_INT8, "Bytes counted toward the quota."),
	ROW_COLUMN("quota_bytes", PG_INT8, "The quota (quota_backend_bytes)."),
	ROW_COLUMN("memory_bytes", PG_INT8, "Shared memory used by the data."),
	ROW_COLUMN(
		"retired_bytes", PG_INT8,
		"Shared memory that is retained only for readers of older versions."),
	ROW_COLUMN("disk_bytes", PG_INT8, "Size of the tables on disk."),
	ROW_COLUMN(
		"reclaimable_bytes", PG_INT8,
		"Estimate of the disk space that a defragmentation would release."),
	ROW_COLUMN("capacity_bytes", PG_INT8,
			   "The quota, or the memory for data if that is smaller."),
};

const RowSource table_storage = {
	.schema = "public",
	.name = "storage",
	.oid = 20017,
	.comment = "The amount of data stored and the space it uses, in one row.",
	ROW_COLUMNS(storage_columns),
	.usual_rows = 1,
	.state_bytes = sizeof(ClusterScan),
	.next = storage_next,
};

/* ---- metrics ---- */

/* The counters of modules have a name only while the server runs. */
static bool
put_module_counter(RowScan *scan, RowValue *row, uint32_t i)
{
	const NamedCounter *counter = namedcounter_get(i);

	if (counter == NULL)
		return false;
	row[0] = row_text(bytes_from_cstr(
		mcx_printf(rowsource_row_memory(scan), "claviger_module_%s_%s",
				   counter->module, counter->name)));
	row[1] = row_real((double) atomic_load(&counter->value));
	row[2] = row_literal("Counted by the module.");
	return true;
}

/* Two rows for each histogram: its count and its sum. */
static void
put_histogram(RowScan *scan, RowValue *row, uint32_t i)
{
	const HistogramInfo *info = histogram_info((HistogramId) (i / 2));
	HistogramValues values;
	uint64_t count = 0;

	histogram_get((HistogramId) (i / 2), &values);
	for (uint32_t k = 0; k <= info->nbuckets; k++)
		count += values.counts[k];
	row[0] = row_text(
		bytes_from_cstr(mcx_printf(rowsource_row_memory(scan), "%s_%s",
								   info->name, i % 2 == 0 ? "count" : "sum")));
	row[1] =
		row_real(i % 2 == 0 ? (double) count : (double) values.sum_us / 1e6);
	row[2] = row_literal(info->help);
}

/*
 * The next row of metrics: counters first, then histograms, then the counters
 * of modules.
 */
static RowStep
metrics_next(RowScan *scan, RowValue *row)
{
	ClusterScan *s = scan->state;
	uint32_t i = s->i++;

	if (!row_access_server(scan->view))
		return ROW_END;
	if (i < COUNTER_COUNT)
	{
		row[0] = row_literal(counter_name((CounterId) i));
		row[1] = row_real((double) counter_get((CounterId) i));
		row[2] = row_literal(counter_help((CounterId) i));
		return ROW_FOUND;
	}
	i -= COUNTER_COUNT;
	if (i < 2 * HISTOGRAM_COUNT)
	{
		put_histogram(scan, row, i);
		return ROW_FOUND;
	}
	return put_module_counter(scan, row, i - 2 * HISTOGRAM_COUNT) ? ROW_FOUND :
																	ROW_END;
}

static const RowColumn metrics_columns[] = {
	ROW_COLUMN("name", PG_TEXT, "The name, as in /metrics."),
	ROW_COLUMN("value", PG_FLOAT8,
			   "The value since the server was started; times are in seconds."),
	ROW_COLUMN("description", PG_TEXT, "What is counted."),
};

const RowSource table_metrics = {
	.schema = "public",
	.name = "metrics",
	.oid = 20018,
	.comment = "Counters of this server.",
	ROW_COLUMNS(metrics_columns),
	.usual_rows = 100,
	.state_bytes = sizeof(ClusterScan),
	.next = metrics_next,
};

/* ---- calls ---- */

static const struct
{
	const char *service;
	const char *method;
} rpcs[] = {
#define RPC(symbol, service, method, kind, flags, request, response, handler) \
	[symbol] = {service, method},
#include "request/rpclist.h"
#undef RPC
};

/* The next row of calls: the totals of one RPC. */
static RowStep
calls_next(RowScan *scan, RowValue *row)
{
	ClusterScan *s = scan->state;
	uint32_t id = RPC_NONE + 1 + s->i++;
	RpcStats stats;
	RpcSums sums;

	if (id >= RPC_COUNT || !row_access_server(scan->view))
		return ROW_END;
	rpcstats_get((RpcId) id, &stats);
	sums = rpcstats_sum(&stats);
	row[0] = row_literal(rpcs[id].service);
	row[1] = row_literal(rpcs[id].method);
	row[2] = row_number((int64_t) stats.started);
	row[3] = row_number((int64_t) sums.ended);
	row[4] = row_number((int64_t) sums.failed);
	row[5] = row_number((int64_t) stats.received);
	row[6] = row_number((int64_t) stats.sent);
	row[7] = row_real((double) sums.took_us / 1e6);
	return ROW_FOUND;
}

static const RowColumn calls_columns[] = {
	ROW_COLUMN("service", PG_TEXT, "Service of etcd's API."),
	ROW_COLUMN("method", PG_TEXT, "Method of the service."),
	ROW_COLUMN("started", PG_INT8, "Calls started."),
	ROW_COLUMN("ended", PG_INT8, "Calls completed."),
	ROW_COLUMN("failed", PG_INT8, "Calls that completed with an error."),
	ROW_COLUMN("received", PG_INT8, "Messages from clients."),
	ROW_COLUMN("sent", PG_INT8, "Messages to clients."),
	ROW_COLUMN("seconds", PG_FLOAT8, "Total duration of the calls."),
};

const RowSource table_calls = {
	.schema = "public",
	.name = "calls",
	.oid = 20019,
	.comment = "How often each call of etcd's API was made.",
	ROW_COLUMNS(calls_columns),
	.usual_rows = 50,
	.state_bytes = sizeof(ClusterScan),
	.next = calls_next,
};

/* ---- call_history ---- */

typedef struct CallHistoryScan
{
	bool is_begun;
	uint64_t next; /* period */
	int rpc; /* the last one of this period that was given; RPC_COUNT - 1: read
				the next period */
	CallPeriod period;
} CallHistoryScan;

/*
 * The next row of call_history: one RPC in one period, unless no call ended in
 * that period.
 */
static RowStep
call_history_next(RowScan *scan, RowValue *row)
{
	CallHistoryScan *s = scan->state;
	const RpcSums *counts;

	if (!row_access_server(scan->view))
		return ROW_END;
	if (!s->is_begun)
		*s = (CallHistoryScan) {.is_begun = true,
								.next = callhistory_first(),
								.rpc = RPC_COUNT - 1};
	if (s->rpc == RPC_COUNT - 1)
	{
		if (s->next >= callhistory_current())
			return ROW_END;
		if (!callhistory_get(s->next++, &s->period))
			return ROW_HIDDEN;
		s->rpc = RPC_NONE;
	}
	counts = &s->period.calls[++s->rpc];
	if (counts->ended == 0)
		return ROW_HIDDEN;
	row[0] = row_time(s->period.end_ms);
	row[1] = row_real((double) s->period.length_ms / 1000);
	row[2] = row_literal(rpcs[s->rpc].service);
	row[3] = row_literal(rpcs[s->rpc].method);
	row[4] = row_number((int64_t) counts->ended);
	row[5] = row_number((int64_t) counts->failed);
	row[6] = row_real((double) counts->took_us / 1e6);
	return ROW_FOUND;
}

static const RowColumn call_history_columns[] = {
	ROW_COLUMN("at", PG_TIMESTAMPTZ, "End of a period of about ten seconds."),
	ROW_COLUMN("period", PG_FLOAT8, "Length of the period in seconds."),
	ROW_COLUMN("service", PG_TEXT, "Service of etcd's API."),
	ROW_COLUMN("method", PG_TEXT, "Method of the service."),
	ROW_COLUMN("ended", PG_INT8, "Calls that ended in the period."),
	ROW_COLUMN("failed", PG_INT8, "Calls that completed with an error."),
	ROW_COLUMN("seconds", PG_FLOAT8, "Total duration of the calls."),
};

const RowSource table_call_history = {
	.schema = "public",
	.name = "call_history",
	.oid = 20025,
	.comment =
		"Calls of etcd's API in the last six hours, in periods of ten seconds.",
	ROW_COLUMNS(call_history_columns),
	.usual_rows = 10000,
	.state_bytes = sizeof(CallHistoryScan),
	.next = call_history_next,
};
