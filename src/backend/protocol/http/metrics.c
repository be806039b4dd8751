/*
 * metrics.c
 *    /metrics: counters and present values of the server, in the text format of
 *    Prometheus.
 *
 * Names are etcd's where they mean the same, claviger_... otherwise
 * (doc/monitoring.md, "Metrics").  Everything comes from shared
 * memory, one pinned version for all that concerns the store; no user name, key
 * or token is in it.
 *
 * A counter is written even while it is zero.  Prometheus computes a rate from
 * two samples, so it misses the events with which a series first appears.
 */
#include "server.h"

/* lib and utils */
#include "utils/budget.h"
#include "utils/guc.h"

/* this layer and below */
#include "command/command.h"
#include "metrics.h"
#include "request/dispatch/dispatch.h"
#include "request/rpcstats.h"
#include "state/alarm/alarm.h"
#include "state/membership/member.h"
#include "storage/ipc/control.h"
#include "storage/ipc/namedcounter.h"
#include "storage/ipc/raftstatus.h"
#include "storage/ipc/workmem.h"

/* the state that the gauges are read from, at one moment */
typedef struct GaugeSource
{
	const StoreVersion *v;
	const RaftStatus *status;
	uint32_t slots[SLOT_DEAD + 1]; /* backends by state */
	uint64_t connections;
	uint64_t streams;
	uint64_t watches;
	uint64_t slow_watches;
	uint64_t reads; /* processes that have a version pinned */
} GaugeSource;

typedef struct Gauge
{
	const char *name;
	const char *help;
	uint64_t (*get)(const GaugeSource *s);
} Gauge;

/* a gauge with one value for each of the other members */
typedef struct PeerGauge
{
	const char *name;
	const char *help;
	uint64_t (*get)(const MemberStatus *peer);
} PeerGauge;

#define GAUGE_GET(name, expression) \
	static uint64_t name(const GaugeSource *s) \
	{ \
		return (uint64_t) (expression); \
	}

GAUGE_GET(get_has_leader, atomic_load(&s->status->leader_id) != 0)
GAUGE_GET(get_is_leader, atomic_load(&s->status->leader_id) != 0 &&
							 atomic_load(&s->status->leader_id) ==
								 atomic_load(&s->status->member_id))
GAUGE_GET(get_is_learner, atomic_load(&s->status->is_learner))
GAUGE_GET(get_committed, atomic_load(&s->status->commit_index))
GAUGE_GET(get_applied, s->v->applied_index)
GAUGE_GET(get_quota, raftstatus_capacity_bytes())
GAUGE_GET(get_tables_bytes, atomic_load(&s->status->db_size_bytes))
GAUGE_GET(get_reclaimable, atomic_load(&s->status->reclaimable_bytes))
GAUGE_GET(get_db_size, command_db_size(s->v))
GAUGE_GET(get_bytes_in_use, raftstatus_used_bytes(s->v))
GAUGE_GET(get_disk, atomic_load(&s->status->resources.disk_bytes))
GAUGE_GET(get_disk_free, atomic_load(&s->status->resources.disk_free_bytes))
GAUGE_GET(get_store_limit, atomic_load(&s->status->store_data_limit_bytes))
GAUGE_GET(get_store_used, atomic_load(&store_status()->used_bytes))
GAUGE_GET(get_store_retired, atomic_load(&store_status()->retired_bytes))
GAUGE_GET(get_store_responses, atomic_load(&s->status->store_response_bytes))
GAUGE_GET(get_revision, s->v->kv_revision)
GAUGE_GET(get_compacted, s->v->compacted_revision)
GAUGE_GET(get_auth_revision, s->v->auth_revision)
GAUGE_GET(get_keys, s->v->keys.nitems)
GAUGE_GET(get_live_keys, cowtree_live(&s->v->keys))
GAUGE_GET(get_auth_enabled, s->v->auth_enabled)
GAUGE_GET(get_auth_permissive, s->v->auth_permissive)
GAUGE_GET(get_users, s->v->users.nitems)
GAUGE_GET(get_roles, s->v->roles.nitems)
GAUGE_GET(get_leases, s->v->leases.nitems)
GAUGE_GET(get_members, s->v->members.nitems)
GAUGE_GET(get_term, atomic_load(&s->status->term))
GAUGE_GET(get_streams, s->streams)
GAUGE_GET(get_watches, s->watches)
GAUGE_GET(get_slow_watches, s->slow_watches)
GAUGE_GET(get_reads, s->reads)
GAUGE_GET(get_watch_ranges, atomic_load(&s->status->watch_ranges))
GAUGE_GET(get_connections, s->connections)
GAUGE_GET(get_max_connections, workmem_totals()->max_slots[POOL_CLIENT])
GAUGE_GET(get_memory_limit, server_budget.limit_bytes)
GAUGE_GET(get_backend_limit, workmem_limit_bytes())
GAUGE_GET(get_backend_used, workmem_totals()->used_bytes)
GAUGE_GET(get_accounts, workmem_totals()->naccounts)
GAUGE_GET(get_account_used, workmem_totals()->user_bytes)
GAUGE_GET(get_promised, workmem_totals()->promised_bytes)
GAUGE_GET(get_waiting, workmem_totals()->nwaiting)

/* The login slots and the headroom may leave nothing on a very small server. */
static uint64_t
get_account_limit(const GaugeSource *s)
{
	const int64_t bytes = workmem_totals()->shared_bytes;

	return bytes > 0 ? (uint64_t) bytes : 0;
}

/* Would the largest account lose connections to a newcomer of its own size? */
static uint64_t
get_over_share(const GaugeSource *s)
{
	const WorkMemTotals *t = workmem_totals();

	return (uint64_t) (t->user_bytes + t->largest_bytes) >
			   get_account_limit(s) ||
		   t->nslots[POOL_CLIENT] + t->largest_nslots >
			   t->max_slots[POOL_CLIENT];
}

/* Streams that have begun and not ended. */
static uint64_t
get_watch_streams(const GaugeSource *s)
{
	RpcStats stats;
	uint64_t ended = 0;

	rpcstats_get(RPC_WATCH_WATCH, &stats);
	for (int code = 0; code < RPCSTATS_CODES; code++)
		ended += stats.handled[code];
	return stats.started > ended ? stats.started - ended : 0;
}

/* Log entries that are not applied yet. */
static uint64_t
get_pending(const GaugeSource *s)
{
	uint64_t last = atomic_load(&s->status->last_index);

	return last > s->v->applied_index ? last - s->v->applied_index : 0;
}

static const Gauge gauges[] = {
	{"etcd_server_has_leader", "Whether a leader is known: 1 or 0.",
	 get_has_leader},
	{"etcd_server_is_leader", "Whether this member is the leader: 1 or 0.",
	 get_is_leader},
	{"etcd_server_is_learner", "Whether this member is a learner: 1 or 0.",
	 get_is_learner},
	{"etcd_server_proposals_committed_total",
	 "Index of the last committed entry of the log.", get_committed},
	{"etcd_server_proposals_applied_total",
	 "Index of the last applied entry of the log.", get_applied},
	{"etcd_server_proposals_pending",
	 "Log entries that have not been applied yet.", get_pending},
	{"etcd_server_quota_backend_bytes",
	 "Capacity in bytes: the quota, or 95% of the memory for data if that is smaller.",
	 get_quota},
	{"etcd_mvcc_db_total_size_in_bytes",
	 "Bytes in use plus reclaimable bytes, which are added only up to three quarters of the capacity.",
	 get_db_size},
	{"etcd_mvcc_db_total_size_in_use_in_bytes",
	 "Bytes of the capacity that are used; users without the role root are refused when all are.",
	 get_bytes_in_use},
	{"etcd_debugging_mvcc_db_total_size_in_bytes",
	 "The name that etcd 3.3 uses for etcd_mvcc_db_total_size_in_bytes.",
	 get_db_size},
	{"claviger_quota_claimed_bytes",
	 "The same as etcd_mvcc_db_total_size_in_use_in_bytes.", get_bytes_in_use},
	{"claviger_disk_size_bytes",
	 "Size of the file system of the data directory; 0 if it is not known.",
	 get_disk},
	{"claviger_disk_free_bytes",
	 "Bytes that the server can still use on the data directory's file system.",
	 get_disk_free},
	{"claviger_tables_bytes", "Size of the tables on disk.", get_tables_bytes},
	{"claviger_tables_reclaimable_bytes",
	 "Disk space that a defragmentation would release.", get_reclaimable},
	{"etcd_mvcc_db_open_read_transactions",
	 "Processes that are reading a version of the store, this one included.",
	 get_reads},
	{"etcd_debugging_mvcc_current_revision", "Revision of the store.",
	 get_revision},
	{"etcd_debugging_mvcc_compact_revision", "Revision of the last compaction.",
	 get_compacted},
	{"etcd_debugging_auth_revision", "Revision of users and roles.",
	 get_auth_revision},
	{"etcd_debugging_mvcc_keys_total",
	 "Number of keys, excluding deleted ones.", get_live_keys},
	{"claviger_store_used_bytes",
	 "Bytes of shared memory that hold keys, trees, users and roles, or are retained for readers.",
	 get_store_used},
	{"claviger_store_retired_bytes",
	 "Bytes of shared memory that only earlier readers can still reach.",
	 get_store_retired},
	{"claviger_store_response_bytes",
	 "Bytes of shared memory in responses that their backends have not read yet.",
	 get_store_responses},
	{"claviger_store_data_limit_bytes",
	 "Memory use in bytes, excluding retired memory and responses, at which this member refuses writes.",
	 get_store_limit},
	{"claviger_store_keys",
	 "Keys in the index, including deleted keys that are not yet compacted.",
	 get_keys},
	{"claviger_auth_enabled", "Whether authentication is on: 1 or 0.",
	 get_auth_enabled},
	{"claviger_auth_permissive",
	 "1 in permissive mode, in which keys are not protected.",
	 get_auth_permissive},
	{"claviger_users", "Users.", get_users},
	{"claviger_roles", "Roles.", get_roles},
	{"claviger_leases", "Leases.", get_leases},
	{"claviger_members", "Members of the cluster, learners included.",
	 get_members},
	{"claviger_raft_term", "Raft term of this member.", get_term},
	{"etcd_debugging_mvcc_watcher_total", "Watches.", get_watches},
	{"etcd_debugging_mvcc_slow_watcher_total",
	 "Watches that are behind the store, because they are reading history or their clients are slow.",
	 get_slow_watches},
	{"etcd_debugging_mvcc_watch_stream_total", "Number of watch streams.",
	 get_watch_streams},
	{"claviger_streams", "Requests and streams that are open.", get_streams},
	{"claviger_watch_ranges", "Key ranges that connections are watching.",
	 get_watch_ranges},
	{"claviger_open_connections",
	 "Connections being served, including unauthenticated, metrics and console connections.",
	 get_connections},
	{"claviger_max_connections",
	 "Client connections that the accounts can currently have together, excluding login slots.",
	 get_max_connections},
	{"claviger_memory_limit_bytes",
	 "Memory that the server divides among its parts.", get_memory_limit},
	{"claviger_backend_memory_limit_bytes",
	 "Memory that the data currently leaves to connections, including login slots and the headroom for one large request.",
	 get_backend_limit},
	{"claviger_backend_memory_bytes",
	 "Memory granted to connections, including free memory that unauthenticated ones have borrowed.",
	 get_backend_used},
	{"claviger_accounts",
	 "Users that are connected, and addresses while authentication is not enforced.",
	 get_accounts},
	{"claviger_account_memory_limit_bytes",
	 "Memory that the accounts divide among themselves.", get_account_limit},
	{"claviger_account_memory_bytes",
	 "Memory granted to accounts; one large request can take it above the limit.",
	 get_account_used},
	{"claviger_account_memory_promised_bytes",
	 "Memory that is being freed for accounts within their share.",
	 get_promised},
	{"claviger_account_over_share",
	 "1 if an account would lose connections if one more user claimed a full share.",
	 get_over_share},
	{"claviger_waiting_connections",
	 "Connections that are waiting for memory, or to leave their login slot.",
	 get_waiting},
};

static void count_slots(GaugeSource *s);
static void put_gauges(Buf *out, const GaugeSource *s);
static void put_names(Buf *out, const GaugeSource *s);
static void put_alarms(Buf *out, const GaugeSource *s);
static void put_peers(Buf *out, const GaugeSource *s);
static void put_peer_gauge(Buf *out, const GaugeSource *s,
						   const PeerGauge *gauge);
static void put_connections(Buf *out, const GaugeSource *s);
static void put_pools(Buf *out);
static void put_pool_gauge(Buf *out, const char *name, const char *help,
						   const uint32_t values[POOL_COUNT]);
static void put_counters(Buf *out);
static void put_module_counters(Buf *out);
static void put_master_key(Buf *out);
static void put_versions(Buf *out);
static void put_rpcs(Buf *out);
static void put_rpc_counter(Buf *out, const char *name, const char *help,
							uint64_t (*get)(const RpcStats *stats));
static void put_rpc_handled(Buf *out);

void
metrics_write(Buf *out)
{
	GaugeSource s = {.v = store_pin(), .status = raftstatus_get()};

	count_slots(&s);
	put_gauges(out, &s);
	put_names(out, &s);
	put_alarms(out, &s);
	put_peers(out, &s);
	put_connections(out, &s);
	store_unpin();
	put_pools(out);
	put_counters(out);
	put_module_counters(out);
	put_rpcs(out);
	metrics_write_certificates(out);
	metrics_write_peers(out);
	metrics_write_members(out);
	metrics_write_archive(out);
	put_master_key(out);
	put_versions(out);
	metrics_write_times(out);
	metrics_write_process(out);
}

/* The metric is absent unless the master key comes from a regular file. */
static void
put_master_key(Buf *out)
{
	const MasterKeyState state = control_reports()->master_key;

	if (state == MASTER_KEY_UNCHECKED)
		return;
	metrics_put_head(
		out, "claviger_master_key_available", "gauge",
		"Whether encryption_key_file contains the master key that the next start needs: 1 or 0.");
	buf_printf(out, "claviger_master_key_available %d\n",
			   state == MASTER_KEY_AVAILABLE);
}

/* Count the slots in each state, and their reads, watches and streams. */
static void
count_slots(GaugeSource *s)
{
	for (uint32_t i = 0; i < control_slots_used(); i++)
	{
		const ProcSlot *slot = control_slot((int) i);
		uint32_t state =
			atomic_load_explicit(&slot->state, memory_order_relaxed);

		if (state > SLOT_DEAD || state == SLOT_FREE)
			continue;
		s->slots[state]++;
		s->connections +=
			atomic_load_explicit(&slot->protocol, memory_order_relaxed) !=
			SLOT_PROTOCOL_UNKNOWN;
		s->reads += atomic_load_explicit(&slot->words[0].epoch,
										 memory_order_relaxed) != 0;
		s->watches +=
			atomic_load_explicit(&slot->nwatches, memory_order_relaxed);
		s->slow_watches +=
			atomic_load_explicit(&slot->nslow_watches, memory_order_relaxed);
		s->streams +=
			atomic_load_explicit(&slot->nstreams, memory_order_relaxed);
	}
}

/* ---- gauges ---- */

static void
put_gauges(Buf *out, const GaugeSource *s)
{
	for (size_t i = 0; i < lengthof(gauges); i++)
	{
		metrics_put_head(out, gauges[i].name, "gauge", gauges[i].help);
		buf_printf(out, "%s %" PRIu64 "\n", gauges[i].name, gauges[i].get(s));
	}
}

/*
 * Write the metrics whose content is a label: the member's id and the versions.
 */
static void
put_names(Buf *out, const GaugeSource *s)
{
	char version[ETCD_VERSION_BYTES];

	metrics_put_head(out, "etcd_server_id", "gauge",
					 "1 for the id of this member, in hexadecimal.");
	buf_printf(out, "etcd_server_id{server_id=\"%" PRIx64 "\"} 1\n",
			   atomic_load(&s->status->member_id));
	metrics_put_head(out, "etcd_server_version", "gauge",
					 "1 for the version of etcd that the server reports.");
	buf_printf(out, "etcd_server_version{server_version=\"%s\"} 1\n",
			   guc_emulated_etcd_version);
	metrics_put_head(out, "etcd_cluster_version", "gauge",
					 "1 for the version of the cluster.");
	/* etcd leaves out the last part here */
	buf_printf(out, "etcd_cluster_version{cluster_version=\"%s\"} 1\n",
			   guc_etcd_minor_version("", version));
	metrics_put_head(out, "claviger_version", "gauge",
					 "1 for the version of the server.");
	buf_printf(out, "claviger_version{version=\"%s\"} 1\n", CLAVIGER_VERSION);
}

static void
put_alarms(Buf *out, const GaugeSource *s)
{
	static const AlarmType types[] = {ALARM_NO_SPACE, ALARM_CORRUPT};

	metrics_put_head(out, "etcd_debugging_server_alarms", "gauge",
					 "Whether an alarm is active on any member: 1 or 0.");
	for (size_t i = 0; i < lengthof(types); i++)
		buf_printf(out,
				   "etcd_debugging_server_alarms{server_id=\"%" PRIx64
				   "\",alarm_type=\"%s\"} %d\n",
				   atomic_load(&s->status->member_id), alarm_name(types[i]),
				   alarmlist_has(s->v, types[i]));
}

static uint64_t
get_is_connected(const MemberStatus *peer)
{
	return atomic_load(&peer->connected_since_ms) != 0;
}

static void
put_peers(Buf *out, const GaugeSource *s)
{
	static const PeerGauge peer_gauges[] = {
		{"etcd_network_active_peers",
		 "Whether this member can reach the other one: 1 or 0.",
		 get_is_connected},
		{"claviger_peer_lag_entries",
		 "Log entries by which the other member is behind.", member_lag},
	};

	if (s->v->members.nitems <= 1)
		return;
	for (size_t i = 0; i < lengthof(peer_gauges); i++)
		put_peer_gauge(out, s, &peer_gauges[i]);
}

static void
put_peer_gauge(Buf *out, const GaugeSource *s, const PeerGauge *gauge)
{
	uint64_t own_id = atomic_load(&s->status->member_id);

	metrics_put_head(out, gauge->name, "gauge", gauge->help);
	for (size_t i = 0; i < lengthof(s->status->members); i++)
	{
		const MemberStatus *peer = &s->status->members[i];
		uint64_t id = atomic_load(&peer->id);

		if (id != 0 && id != own_id)
			buf_printf(out,
					   "%s{Local=\"%" PRIx64 "\",Remote=\"%" PRIx64
					   "\"} %" PRIu64 "\n",
					   gauge->name, own_id, id, gauge->get(peer));
	}
}

static void
put_connections(Buf *out, const GaugeSource *s)
{
	static const char name[] = "claviger_processes";

	metrics_put_head(
		out, name, "gauge",
		"Processes with a slot: one for each connection, and those of the server itself.");
	buf_printf(out, "%s{state=\"starting\"} %u\n", name,
			   s->slots[SLOT_STARTING]);
	buf_printf(out, "%s{state=\"handshake\"} %u\n", name,
			   s->slots[SLOT_HANDSHAKE]);
	buf_printf(out, "%s{state=\"serving\"} %u\n", name,
			   s->slots[SLOT_IDLE] + s->slots[SLOT_ACTIVE]);
}

/* Write the ledger's numbers of connections. */
static void
put_pools(Buf *out)
{
	const WorkMemTotals *totals = workmem_totals();

	put_pool_gauge(out, "claviger_account_connections",
				   "Connections that are charged to an account.",
				   totals->nslots);
	put_pool_gauge(
		out, "claviger_login_connections",
		"Connections in login slots, including slots borrowed from the accounts.",
		totals->nlogins);
	put_pool_gauge(out, "claviger_queued_connections",
				   "Accepted connections that have no process yet.",
				   totals->nqueued);
}

/* Write a gauge with one value for each kind of listener. */
static void
put_pool_gauge(Buf *out, const char *name, const char *help,
			   const uint32_t values[POOL_COUNT])
{
	metrics_put_head(out, name, "gauge", help);
	for (PoolId pool = 0; pool < POOL_COUNT; pool++)
		buf_printf(out, "%s{listener=\"%s\"} %" PRIu32 "\n", name,
				   workmem_pool_name(pool), values[pool]);
}

/* ---- counters ---- */

static void
put_counters(Buf *out)
{
	static const struct
	{
		const char *name;
		CounterId id;
	} older[] = {
		{"etcd_debugging_mvcc_put_total", COUNTER_PUTS},
		{"etcd_debugging_mvcc_delete_total", COUNTER_DELETES},
		{"etcd_debugging_mvcc_txn_total", COUNTER_TXNS},
		{"etcd_debugging_mvcc_range_total", COUNTER_RANGES},
	};

	for (int i = 0; i < COUNTER_COUNT; i++)
	{
		metrics_put_head(out, counter_name(i), "counter", counter_help(i));
		buf_printf(out, "%s %" PRIu64 "\n", counter_name(i), counter_get(i));
	}
	/* dashboards for etcd 3.3 use these names */
	for (size_t i = 0; i < lengthof(older); i++)
	{
		metrics_put_head(out, older[i].name, "counter",
						 counter_help(older[i].id));
		buf_printf(out, "%s %" PRIu64 "\n", older[i].name,
				   counter_get(older[i].id));
	}
}

static void
put_module_counters(Buf *out)
{
	const NamedCounter *counter;

	for (uint32_t i = 0; (counter = namedcounter_get(i)) != NULL; i++)
	{
		char name[160];

		snprintf(name, sizeof(name), "claviger_module_%s_%s", counter->module,
				 counter->name);
		metrics_put_head(out, name, "counter", "Counted by the module.");
		buf_printf(out, "%s %" PRIu64 "\n", name, atomic_load(&counter->value));
	}
}

static uint64_t
get_started(const RpcStats *stats)
{
	return stats->started;
}

static uint64_t
get_received(const RpcStats *stats)
{
	return stats->received;
}

static uint64_t
get_sent(const RpcStats *stats)
{
	return stats->sent;
}

static void
put_rpcs(Buf *out)
{
	put_rpc_counter(out, "grpc_server_started_total",
					"Calls started, including JSON calls.", get_started);
	put_rpc_counter(out, "grpc_server_msg_received_total", "Messages received.",
					get_received);
	put_rpc_counter(out, "grpc_server_msg_sent_total", "Messages sent.",
					get_sent);
	put_rpc_handled(out);
}

/* One line for each client version and type of request. */
static void
put_versions(Buf *out)
{
	static const char name[] = "etcd_server_client_requests_total";

	metrics_put_head(
		out, name, "counter",
		"Requests started, by the API version that the client specifies.");
	for (uint32_t i = 0; i < 2 * RPCSTATS_VERSIONS; i++)
	{
		bool is_stream = i % 2 == 1;
		uint64_t n = rpcstats_get_version(i / 2, is_stream);

		buf_printf(out,
				   "%s{type=\"%s\",client_api_version=\"%s\"} %" PRIu64 "\n",
				   name, is_stream ? "stream" : "unary",
				   rpcstats_version_name(i / 2), n);
	}
}

/* Write a metric with one line for each RPC; get() chooses the number. */
static void
put_rpc_counter(Buf *out, const char *name, const char *help,
				uint64_t (*get)(const RpcStats *stats))
{
	metrics_put_head(out, name, "counter", help);
	for (int id = RPC_NONE + 1; id < RPC_COUNT; id++)
	{
		const RpcInfo *rpc = rpc_info(id);
		RpcStats stats;

		rpcstats_get(id, &stats);
		buf_printf(out,
				   "%s{grpc_method=\"%s\",grpc_service=\"%s\","
				   "grpc_type=\"%s\"} %" PRIu64 "\n",
				   name, rpc->method, rpc->service,
				   metrics_kind_name(rpc->kind), get(&stats));
	}
}

/* Write how many calls of each RPC have ended with each status code. */
static void
put_rpc_handled(Buf *out)
{
	metrics_put_head(out, "grpc_server_handled_total", "counter",
					 "Calls completed, by status code.");
	for (int id = RPC_NONE + 1; id < RPC_COUNT; id++)
	{
		const RpcInfo *rpc = rpc_info(id);
		RpcStats stats;

		rpcstats_get(id, &stats);
		for (int code = 0; code < RPCSTATS_CODES; code++)
			buf_printf(out,
					   "grpc_server_handled_total{grpc_code=\"%s\","
					   "grpc_method=\"%s\",grpc_service=\"%s\","
					   "grpc_type=\"%s\"} %" PRIu64 "\n",
					   rpcstats_code_name(code), rpc->method, rpc->service,
					   metrics_kind_name(rpc->kind), stats.handled[code]);
	}
}
