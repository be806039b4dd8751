/*
 * metricspeers.c
 *    What the connections between members have carried, how they failed, and
 *    what the probes on them have measured.
 *
 * The bytes are those of the frames on streams, without TLS, keepalives and
 * calls.
 */
#include "server.h"

/* this layer and below */
#include "metrics.h"
#include "storage/ipc/raftstatus.h"

typedef struct TrafficCounter
{
	const char *name;
	const char *help;
	const char *label; /* for the other member; NULL: both are named */
	size_t offset;	   /* in PeerTraffic */
} TrafficCounter;

static const TrafficCounter counters[] = {
	{"etcd_network_peer_sent_bytes_total", "Bytes sent to the other member.",
	 "To", offsetof(PeerTraffic, sent_bytes)},
	{"etcd_network_peer_received_bytes_total",
	 "Bytes received from the other member.", "From",
	 offsetof(PeerTraffic, received_bytes)},
	{"etcd_network_peer_sent_failures_total",
	 "Messages that could not be sent because there was no connection.", "To",
	 offsetof(PeerTraffic, sent_failures)},
	{"etcd_network_peer_received_failures_total",
	 "Messages that were not valid.", "From",
	 offsetof(PeerTraffic, received_failures)},
	{"etcd_network_disconnected_peers_total",
	 "Connections to the other member that have ended.", NULL,
	 offsetof(PeerTraffic, disconnects)},
};

static void put_traffic(Buf *out, const RaftStatus *status,
						const TrafficCounter *counter);
static void put_round_trips(Buf *out, const PeerStatus *peers);
static void put_clock_offsets(Buf *out, const PeerStatus *peers);

void
metrics_write_peers(Buf *out)
{
	const RaftStatus *status = raftstatus_get();
	const PeerStatus *peers = &status->peers;

	metrics_put_value(
		out, "claviger_peer_failed_handshakes_total", "counter",
		"Peer connections that failed before their hello was answered.",
		peers->failed_handshakes);
	metrics_put_value(
		out, "claviger_peer_refused_hellos_total", "counter",
		"Peer connections that this member or the other side has refused.",
		peers->refused_hellos);
	metrics_put_value(
		out, "claviger_peer_other_cluster", "gauge",
		"Whether this member has recently encountered a member of another cluster: 1 or 0.",
		peers->other_cluster_id != 0);
	if (!peers->has_peers)
		return;
	if (peers->valid_until_s > 0)
		metrics_put_value(
			out, "claviger_peer_certificate_expiry_time_seconds", "gauge",
			"When the first certificate of the peer settings expires, in seconds since 1970.",
			(uint64_t) peers->valid_until_s);
	for (size_t i = 0; i < lengthof(counters); i++)
		put_traffic(out, status, &counters[i]);
	put_round_trips(out, peers);
	put_clock_offsets(out, peers);
}

static void
put_traffic(Buf *out, const RaftStatus *status, const TrafficCounter *counter)
{
	metrics_put_head(out, counter->name, "counter", counter->help);
	for (size_t i = 0; i < lengthof(status->peers.traffic); i++)
	{
		const PeerTraffic *traffic = &status->peers.traffic[i];
		const _Atomic uint64_t *value =
			(const void *) ((const char *) traffic + counter->offset);
		uint64_t id = traffic->id;

		if (id == 0)
			continue;
		if (counter->label != NULL)
			buf_printf(out, "%s{%s", counter->name, counter->label);
		else
			buf_printf(out, "%s{Local=\"%" PRIx64 "\",Remote", counter->name,
					   atomic_load(&status->member_id));
		buf_printf(out, "=\"%" PRIx64 "\"} %" PRIu64 "\n", id,
				   atomic_load(value));
	}
}

/* Write a histogram for each other member, even if it has never replied. */
static void
put_round_trips(Buf *out, const PeerStatus *peers)
{
	static const char name[] = "etcd_network_peer_round_trip_time_seconds";

	metrics_put_head(out, name, "histogram",
					 "Time from a probe to the reply of the other member.");
	for (size_t i = 0; i < lengthof(peers->traffic); i++)
	{
		const PeerTraffic *traffic = &peers->traffic[i];
		const uint64_t id = traffic->id;
		HistogramValues values = {.sum_us = traffic->round_trip_sum_us};
		char labels[32];

		if (id == 0)
			continue;
		for (uint32_t bucket = 0; bucket <= ROUND_TRIP_BUCKETS; bucket++)
			values.counts[bucket] = traffic->round_trips[bucket];
		snprintf(labels, sizeof(labels), "To=\"%" PRIx64 "\"", id);
		metrics_put_buckets(out, name, labels, ROUND_TRIP_FIRST_US,
							ROUND_TRIP_BUCKETS, &values);
	}
}

/* Write the offset of each member's clock, unless it is unknown. */
static void
put_clock_offsets(Buf *out, const PeerStatus *peers)
{
	static const char name[] = "claviger_peer_clock_offset_seconds";

	metrics_put_head(
		out, name, "gauge",
		"Time by which the other member's clock is at least ahead (negative: behind).");
	for (size_t i = 0; i < lengthof(peers->traffic); i++)
	{
		const PeerTraffic *traffic = &peers->traffic[i];
		const uint64_t id = traffic->id;

		if (id != 0 && traffic->has_clock_offset)
			buf_printf(out, "%s{To=\"%" PRIx64 "\"} %.3f\n", name, id,
					   (double) traffic->clock_offset_ms / 1e3);
	}
}
