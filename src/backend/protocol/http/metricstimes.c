/*
 * metricstimes.c
 *    The histograms of /metrics: how long requests, applied operations and
 *    writes take.
 *
 * A series takes 21 lines, and there are more than a hundred types of requests
 * and operations.  So only the series that alerts use exist from the start, as
 * counters do (metrics.c): those of the KV service, and of extensive metrics.
 * The others appear with their first observation, as in etcd.
 */
#include "server.h"

/* lib and utils */
#include "utils/guc.h"

/* this layer and below */
#include "metrics.h"
#include "request/dispatch/dispatch.h"
#include "request/rpcstats.h"
#include "state/apply/opstats.h"
#include "storage/ipc/control.h"

#define LABEL_BYTES 200

static void put_plain(Buf *out);
static void put_maintenance(Buf *out);
static void put_ranges(Buf *out);
static void put_requests(Buf *out);
static void put_operations(Buf *out);
static void put_rpcs(Buf *out);
static const char *request_type(const RpcInfo *rpc, char *text, size_t size);
static void put_labelled(Buf *out, const char *name, const char *labels,
						 const HistogramValues *values);
static bool is_empty(const HistogramValues *values);

void
metrics_write_times(Buf *out)
{
	put_plain(out);
	put_maintenance(out);
	put_ranges(out);
	put_requests(out);
	put_operations(out);
	if (guc_metrics_are_extensive())
		put_rpcs(out);
}

/* The histograms of histogramlist.h. */
static void
put_plain(Buf *out)
{
	for (int i = 0; i < HISTOGRAM_COUNT; i++)
	{
		const HistogramInfo *info = histogram_info(i);
		HistogramValues values;

		histogram_get(i, &values);
		metrics_put_head(out, info->name, "histogram", info->help);
		metrics_put_buckets(out, info->name, "", info->first_us, info->nbuckets,
							&values);
	}
}

/*
 * etcd measures these inside its store.  Here they are the times of the RPCs
 * that do the same work.
 */
static void
put_maintenance(Buf *out)
{
	static const struct
	{
		const char *name;
		const char *help;
		RpcId rpc;
	} rows[] = {
		{"etcd_mvcc_hash_duration_seconds", "Duration of Hash calls.",
		 RPC_MAINTENANCE_HASH},
		{"etcd_mvcc_hash_rev_duration_seconds", "Duration of HashKV calls.",
		 RPC_MAINTENANCE_HASH_KV},
		{"etcd_disk_backend_snapshot_duration_seconds",
		 "Time to send a snapshot.", RPC_MAINTENANCE_SNAPSHOT},
		{"etcd_disk_backend_defrag_duration_seconds",
		 "Duration of Defragment calls.", RPC_MAINTENANCE_DEFRAGMENT},
	};

	for (size_t i = 0; i < lengthof(rows); i++)
	{
		RpcStats stats;

		rpcstats_get(rows[i].rpc, &stats);
		metrics_put_head(out, rows[i].name, "histogram", rows[i].help);
		metrics_put_buckets(out, rows[i].name, "", STAT_TIMES_FIRST_US,
							STAT_TIMES_BUCKETS, &stats.times[1]);
	}
}

static void
put_ranges(Buf *out)
{
	static const char name[] = "etcd_server_range_duration_seconds";

	RpcStats stats;

	rpcstats_get(RPC_KV_RANGE, &stats);
	metrics_put_head(out, name, "histogram", "Duration of Range calls.");
	put_labelled(out, name, "success=\"false\"", &stats.times[0]);
	put_labelled(out, name, "success=\"true\"", &stats.times[1]);
}

/*
 * Write the histograms of request times, by etcd's type of request and by
 * success.
 */
static void
put_requests(Buf *out)
{
	static const char name[] = "etcd_server_request_duration_seconds";

	metrics_put_head(out, name, "histogram",
					 "Time from a request to its response, by its type.");
	for (int id = RPC_NONE + 1; id < RPC_COUNT; id++)
	{
		const bool is_kv =
			strcmp(rpc_info(id)->service, "etcdserverpb.KV") == 0;
		char type[LABEL_BYTES / 2];
		RpcStats stats;

		if (request_type(rpc_info(id), type, sizeof(type)) == NULL)
			continue;
		rpcstats_get(id, &stats);
		for (int succeeded = 0; succeeded < 2; succeeded++)
		{
			char labels[LABEL_BYTES];

			snprintf(labels, sizeof(labels), "type=\"%s\",success=\"%s\"", type,
					 succeeded ? "true" : "false");
			if (is_kv || !is_empty(&stats.times[succeeded]))
				put_labelled(out, name, labels, &stats.times[succeeded]);
		}
	}
}

/*
 * The name that etcd's metrics have for a request to the log or the store;
 * NULL if the RPC is none.
 */
static const char *
request_type(const RpcInfo *rpc, char *text, size_t size)
{
	bool is_auth = strcmp(rpc->service, "etcdserverpb.Auth") == 0;

	if (rpc->kind != RPC_UNARY ||
		(!is_auth && strcmp(rpc->service, "etcdserverpb.KV") != 0 &&
		 strcmp(rpc->service, "etcdserverpb.Lease") != 0))
		return NULL;
	if (rpc->id == RPC_KV_COMPACT)
		snprintf(text, size, "Compaction");
	else
		snprintf(text, size, "%s%s",
				 is_auth && strncmp(rpc->method, "Auth", 4) != 0 ? "Auth" : "",
				 rpc->method);
	return text;
}

/* Write the histograms of apply times, by log operation and by success. */
static void
put_operations(Buf *out)
{
	static const char name[] = "etcd_server_apply_duration_seconds";

	metrics_put_head(out, name, "histogram", "Time to apply a log operation.");
	for (uint32_t i = 0; i < 2 * OPSTATS_KINDS; i++)
	{
		bool succeeded = i % 2 == 1;
		char labels[LABEL_BYTES];
		HistogramValues times;

		if (opstats_name(i / 2) == NULL)
			continue;
		opstats_get(i / 2, succeeded, &times);
		snprintf(labels, sizeof(labels),
				 "version=\"v3\",op=\"%s\",success=\"%s\"", opstats_name(i / 2),
				 succeeded ? "true" : "false");
		if (!is_empty(&times))
			put_labelled(out, name, labels, &times);
	}
}

/*
 * Write one histogram of times for each RPC, successes and failures together.
 */
static void
put_rpcs(Buf *out)
{
	static const char name[] = "grpc_server_handling_seconds";

	metrics_put_head(out, name, "histogram",
					 "Time from the start of a request to its completion.");
	for (int id = RPC_NONE + 1; id < RPC_COUNT; id++)
	{
		const RpcInfo *rpc = rpc_info(id);
		char labels[LABEL_BYTES];
		RpcStats stats;

		rpcstats_get(id, &stats);
		snprintf(labels, sizeof(labels),
				 "grpc_method=\"%s\","
				 "grpc_service=\"%s\",grpc_type=\"%s\"",
				 rpc->method, rpc->service, metrics_kind_name(rpc->kind));
		for (uint32_t i = 0; i <= STAT_TIMES_BUCKETS; i++)
			stats.times[1].counts[i] += stats.times[0].counts[i];
		stats.times[1].sum_us += stats.times[0].sum_us;
		put_labelled(out, name, labels, &stats.times[1]);
	}
}

/* Write one series with the buckets of stat_observe(). */
static void
put_labelled(Buf *out, const char *name, const char *labels,
			 const HistogramValues *values)
{
	metrics_put_buckets(out, name, labels, STAT_TIMES_FIRST_US,
						STAT_TIMES_BUCKETS, values);
}

/* Has nothing been counted in this series? */
static bool
is_empty(const HistogramValues *values)
{
	for (uint32_t i = 0; i <= STAT_TIMES_BUCKETS; i++)
	{
		if (values->counts[i] > 0)
			return false;
	}
	return true;
}
