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

#define MEMBERS_COLUMNS(COLUMN) \
	COLUMN(id, PG_TEXT, NOT_NULL, "The member's id, in hexadecimal.") \
	COLUMN(name, PG_TEXT, NOT_NULL, \
		   "Its name; empty: it has not started yet.") \
	COLUMN(peer_urls, PG_TEXT, NOT_NULL, "Where other members reach it.") \
	COLUMN(client_urls, PG_TEXT, NOT_NULL, "Where clients reach it.") \
	COLUMN(is_learner, PG_BOOL, NOT_NULL, \
		   "Whether it is a learner, which cannot vote until it is promoted.") \
	COLUMN(is_leader, PG_BOOL, NOT_NULL, \
		   "Whether it is the leader, as far as this member knows.") \
	COLUMN( \
		is_this, PG_BOOL, NOT_NULL, \
		"Whether it is the member that runs the query.  The next four columns are filled only for that member.") \
	COLUMN(term, PG_INT8, NULLABLE, "Its raft term.") \
	COLUMN(last_index, PG_INT8, NULLABLE, "The last entry of its log.") \
	COLUMN(commit_index, PG_INT8, NULLABLE, "The last committed entry.") \
	COLUMN(applied_index, PG_INT8, NULLABLE, "The last applied entry.") \
	COLUMN(has_vote, PG_BOOL, NULLABLE, \
		   "Whether it votes.  A new member votes once it has caught up.") \
	COLUMN(is_connected, PG_BOOL, NULLABLE, \
		   "Whether the member that runs the query can reach it.") \
	COLUMN( \
		match_index, PG_INT8, NULLABLE, \
		"The last entry that it has stored, as last reported by the leader.") \
	COLUMN( \
		lag, PG_INT8, NULLABLE, \
		"Number of entries by which it lags the most advanced member in that report.") \
	COLUMN(data_format, PG_INT8, NOT_NULL, \
		   "The data format that the cluster uses.") \
	COLUMN(release, PG_TEXT, NULLABLE, "The release that the member runs.") \
	COLUMN(newest_format, PG_INT8, NULLABLE, \
		   "The newest data format that this release supports.") \
	COLUMN( \
		policy_difference, PG_TEXT, NULLABLE, \
		"The parts of its access policy that differ from those of the member that runs the query.") \
	COLUMN(is_encrypted, PG_BOOL, NULLABLE, \
		   "Whether it encrypts its data at rest.") \
	COLUMN(state, PG_TEXT, NOT_NULL, \
		   "ready, or what is wrong with the member.") \
	COLUMN(service, PG_TEXT, NOT_NULL, \
		   "The service that its clients get: full, partial or none.") \
	COLUMN(reason, PG_TEXT, NULLABLE, \
		   "An explanation of the state, unless it is ready.") \
	COLUMN(runbook, PG_TEXT, NULLABLE, \
		   "The section of the manual that says what to do.") \
	COLUMN(failure_tolerance, PG_INT8, NOT_NULL, \
		   "How many more voters of the cluster may fail.")
ROW_DEFINE(MembersRow, members_columns, MEMBERS_COLUMNS);

/* The columns from has_vote on.  They stay NULL until raft has the member. */
static void
put_progress(MembersRow *row, const MemberStatus *member)
{
	if (member == NULL)
		return;
	row->has_vote = row_number(atomic_load(&member->is_voter));
	row->is_connected =
		row_number(atomic_load(&member->connected_since_ms) != 0);
	row->match_index = row_number((int64_t) atomic_load(&member->match_index));
	row->lag = row_number((int64_t) member_lag(member));
}

/*
 * The columns from release on.  They stay NULL unless the member is connected.
 */
static void
put_report(RowScan *scan, MembersRow *row, const MemberStatus *member)
{
	MemContext *mcx = rowsource_row_memory(scan);
	uint32_t format = member != NULL ? atomic_load(&member->newest_format) : 0;
	char release[STATUS_RELEASE_BYTES];
	Buf parts;

	if (format == 0)
		return;
	member_release(member, release);
	row->release = row_text(bytes_from_cstr(mcx_strdup(mcx, release)));
	row->newest_format = row_number(format);
	buf_init(&parts, mcx);
	memberpolicy_put_part_names(atomic_load(&member->policy_difference),
								&parts);
	row->policy_difference =
		parts.len > 0 ? row_text(buf_bytes(&parts)) : row_literal("");
	row->is_encrypted =
		row_number(atomic_load(&member->encryption) == MEMBER_ENCRYPTION_ON);
}

/* The columns from state on. */
static void
put_state(MembersRow *row, const MemberStatus *member)
{
	const MemberCondition condition =
		member_condition(raftstatus_member_conditions(member));

	row->state = row_literal(condition.state);
	row->service = row_literal(condition.service);
	row->failure_tolerance =
		row_number(raftstatus_cluster_condition().failure_tolerance);
	if (condition.reason == NULL)
		return;
	row->reason = row_literal(condition.reason);
	row->runbook = row_literal(condition.runbook);
}

/*
 * The next row of members.  Only this member's row has the term and the
 * positions of its log.
 */
static RowStep
members_next(RowScan *scan, void *out)
{
	MembersRow *row = out;
	const RaftStatus *status = raftstatus_get();
	const CowItem *item = next_item(scan, &scan->view->version->members);
	MemberInfo info;

	if (item == NULL ||
		!row_access(scan->view, (AccessOp) {.need = NEED_IDENTITY}))
		return ROW_END;
	info = member_info(container_of(item, MemberEntry, item));
	row->id = hex_id(scan, info.id);
	row->name = row_stored(info.name);
	row->peer_urls = row_stored(info.peer_urls);
	row->client_urls = row_stored(info.client_urls);
	row->is_learner = row_number(info.is_learner);
	row->is_leader = row_number(info.id == atomic_load(&status->leader_id));
	row->is_this = row_number(info.id == atomic_load(&status->member_id));
	put_progress(row, member_status(info.id));
	row->data_format = row_number(scan->view->version->format);
	put_report(scan, row, member_status(info.id));
	put_state(row, member_status(info.id));
	if (info.id != atomic_load(&status->member_id))
		return ROW_FOUND;
	row->term = row_number((int64_t) atomic_load(&status->term));
	row->last_index = row_number((int64_t) atomic_load(&status->last_index));
	row->commit_index =
		row_number((int64_t) atomic_load(&status->commit_index));
	row->applied_index =
		row_number((int64_t) scan->view->version->applied_index);
	return ROW_FOUND;
}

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

#define ALARMS_COLUMNS(COLUMN) \
	COLUMN(member, PG_TEXT, NOT_NULL, \
		   "ID of the member that raised the alarm.") \
	COLUMN(alarm, PG_TEXT, NOT_NULL, \
		   "NOSPACE: puts are rejected; CORRUPT: all changes are rejected.")
ROW_DEFINE(AlarmsRow, alarms_columns, ALARMS_COLUMNS);

static RowStep
alarms_next(RowScan *scan, void *out)
{
	AlarmsRow *row = out;
	AlarmCursor *alarm = scan->state;

	if (!alarmlist_next(scan->view->version, alarm) ||
		!row_access(scan->view, (AccessOp) {.need = NEED_ANY_NAME}))
		return ROW_END;
	row->member = hex_id(scan, alarm->member_id);
	row->alarm = row_literal(alarm_name(alarm->type));
	return ROW_FOUND;
}

const RowSource table_alarms = {
	.schema = "public",
	.name = "alarms",
	.oid = 20016,
	.comment = "Active alarms.",
	ROW_COLUMNS(alarms_columns),
	.state_bytes = sizeof(AlarmCursor),
	.next = alarms_next,
};

/* ---- storage ---- */

#define STORAGE_COLUMNS(COLUMN) \
	COLUMN(revision, PG_INT8, NOT_NULL, "Revision of the store.") \
	COLUMN(compacted_revision, PG_INT8, NOT_NULL, \
		   "Revision of the last compaction; 0: none.") \
	COLUMN(auth_revision, PG_INT8, NOT_NULL, "Revision of users and roles.") \
	COLUMN(keys, PG_INT8, NOT_NULL, "Number of keys.") \
	COLUMN(bytes, PG_INT8, NOT_NULL, "How much of capacity_bytes is used.") \
	COLUMN(quota_bytes, PG_INT8, NOT_NULL, "The quota (quota_backend_bytes).") \
	COLUMN(memory_bytes, PG_INT8, NOT_NULL, "Shared memory used by the data.") \
	COLUMN( \
		retired_bytes, PG_INT8, NOT_NULL, \
		"Shared memory that is retained only for readers of older versions.") \
	COLUMN(disk_bytes, PG_INT8, NOT_NULL, "Size of the tables on disk.") \
	COLUMN(reclaimable_bytes, PG_INT8, NOT_NULL, \
		   "Estimate of the disk space that a defragmentation would release.") \
	COLUMN(capacity_bytes, PG_INT8, NOT_NULL, \
		   "The quota, or 95% of the memory for data if that is smaller.")
ROW_DEFINE(StorageRow, storage_columns, STORAGE_COLUMNS);

/* The only row of storage. */
static RowStep
storage_next(RowScan *scan, void *out)
{
	StorageRow *row = out;
	ClusterScan *s = scan->state;
	const StoreVersion *v = scan->view->version;
	const RaftStatus *status = raftstatus_get();

	if (s->i++ > 0 || !row_access_server(scan->view))
		return ROW_END;
	row->revision = row_number(v->kv_revision);
	row->compacted_revision = row_number(v->compacted_revision);
	row->auth_revision = row_number((int64_t) v->auth_revision);
	row->keys = row_number((int64_t) cowtree_live(&v->keys));
	row->bytes = row_number((int64_t) raftstatus_used_bytes(v));
	row->quota_bytes = row_number(guc_effective_quota());
	row->memory_bytes =
		row_number((int64_t) atomic_load(&store_status()->used_bytes));
	row->retired_bytes =
		row_number((int64_t) atomic_load(&store_status()->retired_bytes));
	row->disk_bytes = row_number((int64_t) atomic_load(&status->db_size_bytes));
	row->reclaimable_bytes =
		row_number((int64_t) atomic_load(&status->reclaimable_bytes));
	row->capacity_bytes = row_number((int64_t) raftstatus_capacity_bytes());
	return ROW_FOUND;
}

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

#define METRICS_COLUMNS(COLUMN) \
	COLUMN(name, PG_TEXT, NOT_NULL, "The name, as in /metrics.") \
	COLUMN(value, PG_FLOAT8, NOT_NULL, \
		   "The value since the server was started; times are in seconds.") \
	COLUMN(description, PG_TEXT, NOT_NULL, "What is counted.")
ROW_DEFINE(MetricsRow, metrics_columns, METRICS_COLUMNS);

/* The counters of modules have a name only while the server runs. */
static bool
put_module_counter(RowScan *scan, MetricsRow *row, uint32_t i)
{
	const NamedCounter *counter = namedcounter_get(i);

	if (counter == NULL)
		return false;
	row->name = row_text(bytes_from_cstr(
		mcx_printf(rowsource_row_memory(scan), "claviger_module_%s_%s",
				   counter->module, counter->name)));
	row->value = row_real((double) atomic_load(&counter->value));
	row->description = row_literal("Counted by the module.");
	return true;
}

/* Two rows for each histogram: its count and its sum. */
static void
put_histogram(RowScan *scan, MetricsRow *row, uint32_t i)
{
	const HistogramInfo *info = histogram_info((HistogramId) (i / 2));
	HistogramValues values;
	uint64_t count = 0;

	histogram_get((HistogramId) (i / 2), &values);
	for (uint32_t k = 0; k <= info->nbuckets; k++)
		count += values.counts[k];
	row->name = row_text(
		bytes_from_cstr(mcx_printf(rowsource_row_memory(scan), "%s_%s",
								   info->name, i % 2 == 0 ? "count" : "sum")));
	row->value =
		row_real(i % 2 == 0 ? (double) count : (double) values.sum_us / 1e6);
	row->description = row_literal(info->help);
}

/*
 * The next row of metrics: counters first, then histograms, then the counters
 * of modules.
 */
static RowStep
metrics_next(RowScan *scan, void *out)
{
	MetricsRow *row = out;
	ClusterScan *s = scan->state;
	uint32_t i = s->i++;

	if (!row_access_server(scan->view))
		return ROW_END;
	if (i < COUNTER_COUNT)
	{
		row->name = row_literal(counter_name((CounterId) i));
		row->value = row_real((double) counter_get((CounterId) i));
		row->description = row_literal(counter_help((CounterId) i));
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

#define CALLS_COLUMNS(COLUMN) \
	COLUMN(service, PG_TEXT, NOT_NULL, "Service of etcd's API.") \
	COLUMN(method, PG_TEXT, NOT_NULL, "Method of the service.") \
	COLUMN(started, PG_INT8, NOT_NULL, "Calls started.") \
	COLUMN(ended, PG_INT8, NOT_NULL, "Calls completed.") \
	COLUMN(failed, PG_INT8, NOT_NULL, "Calls that completed with an error.") \
	COLUMN(received, PG_INT8, NOT_NULL, "Messages from clients.") \
	COLUMN(sent, PG_INT8, NOT_NULL, "Messages to clients.") \
	COLUMN(seconds, PG_FLOAT8, NOT_NULL, "Total duration of the calls.")
ROW_DEFINE(CallsRow, calls_columns, CALLS_COLUMNS);

/* The next row of calls: the totals of one RPC. */
static RowStep
calls_next(RowScan *scan, void *out)
{
	CallsRow *row = out;
	ClusterScan *s = scan->state;
	uint32_t id = RPC_NONE + 1 + s->i++;
	RpcStats stats;
	RpcSums sums;

	if (id >= RPC_COUNT || !row_access_server(scan->view))
		return ROW_END;
	rpcstats_get((RpcId) id, &stats);
	sums = rpcstats_sum(&stats);
	row->service = row_literal(rpcs[id].service);
	row->method = row_literal(rpcs[id].method);
	row->started = row_number((int64_t) stats.started);
	row->ended = row_number((int64_t) sums.ended);
	row->failed = row_number((int64_t) sums.failed);
	row->received = row_number((int64_t) stats.received);
	row->sent = row_number((int64_t) stats.sent);
	row->seconds = row_real((double) sums.took_us / 1e6);
	return ROW_FOUND;
}

const RowSource table_calls = {
	.schema = "public",
	.name = "calls",
	.oid = 20019,
	.comment =
		"How often each call of etcd's API was made on this member since it started.",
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

#define CALL_HISTORY_COLUMNS(COLUMN) \
	COLUMN(at, PG_TIMESTAMPTZ, NOT_NULL, \
		   "End of a period of about ten seconds.") \
	COLUMN(period, PG_FLOAT8, NOT_NULL, "Length of the period in seconds.") \
	COLUMN(service, PG_TEXT, NOT_NULL, "Service of etcd's API.") \
	COLUMN(method, PG_TEXT, NOT_NULL, "Method of the service.") \
	COLUMN(ended, PG_INT8, NOT_NULL, "Calls that ended in the period.") \
	COLUMN(failed, PG_INT8, NOT_NULL, "Calls that completed with an error.") \
	COLUMN(seconds, PG_FLOAT8, NOT_NULL, "Total duration of the calls.")
ROW_DEFINE(CallHistoryRow, call_history_columns, CALL_HISTORY_COLUMNS);

/*
 * The next row of call_history: one RPC in one period, unless no call ended in
 * that period.
 */
static RowStep
call_history_next(RowScan *scan, void *out)
{
	CallHistoryRow *row = out;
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
	row->at = row_time(s->period.end_ms);
	row->period = row_real((double) s->period.length_ms / 1000);
	row->service = row_literal(rpcs[s->rpc].service);
	row->method = row_literal(rpcs[s->rpc].method);
	row->ended = row_number((int64_t) counts->ended);
	row->failed = row_number((int64_t) counts->failed);
	row->seconds = row_real((double) counts->took_us / 1e6);
	return ROW_FOUND;
}

const RowSource table_call_history = {
	.schema = "public",
	.name = "call_history",
	.oid = 20025,
	.comment =
		"Calls of etcd's API on this member in the last six hours, in periods of ten seconds.",
	ROW_COLUMNS(call_history_columns),
	.usual_rows = 10000,
	.state_bytes = sizeof(CallHistoryScan),
	.next = call_history_next,
};
