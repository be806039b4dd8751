/*
 * peerprobe.c
 *    Measures the round trip to each other member, and the offset of its clock.
 *
 * Once a second, each member sends a probe to every other one, which replies
 * with the reading of its clock (clocksample.h).  Probes share the streams and
 * the thread of raft's messages, so the round trip includes the delays that
 * those suffer.  Releases before 2.0 ignore probes.
 *
 * The results go to PeerTraffic, for /metrics.  A clock that differs is also
 * reported in the log, but never stops a member.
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
#include "raftworker/transport/peer.h"
#include "state/membership/member.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"

#define PROBE_INTERVAL_MS 1000
/*
 * The first probe on a new stream is repeated after this time, because the
 * other member drops its reply if its own stream is not open yet.
 */
#define REPEAT_MS 100
#define SAMPLE_VALID_MS (5 * PROBE_INTERVAL_MS)
/* between two warnings about a member whose clock keeps jumping */
#define WARNING_INTERVAL_MS 60000

/* what this member has measured of another one */
typedef struct ProbedPeer
{
	uint64_t id;
	int64_t since_us;	/* no probe was sent to the member before this time */
	ClockSample sample; /* the latest; received_us is 0 before the first */
	bool is_reported;	/* the log last said that the clock differs */
	int64_t next_warning_ms;
} ProbedPeer;

/* a member has the same position here and in PeerStatus.traffic */
static ProbedPeer peers[STATUS_MAX_MEMBERS];
static int64_t next_probe_ms; /* 0: a stream is new */

static void send_probe(uint64_t to, const PeerProbe *probe);
static void take_reply(ProbedPeer *peer, const PeerProbe *reply);
static void publish_offset(const ProbedPeer *peer);
static void log_offset(ProbedPeer *peer);
static PeerTraffic *traffic_of(const ProbedPeer *peer);
static ProbedPeer *find_peer(uint64_t id);

/*
 * Probe all members that the transport knows, and withdraw the offsets that
 * have expired.  The probe for a member without a stream counts as a message
 * that could not be sent, which is how etcd's alert rules find such a member.
 */
void
peerprobe_work(void)
{
	const int64_t now_ms = clock_coarse_ms();

	if (now_ms < next_probe_ms)
		return;
	next_probe_ms =
		now_ms + (next_probe_ms == 0 ? REPEAT_MS : PROBE_INTERVAL_MS);
	for (ProbedPeer *peer = peers; peer < peers + lengthof(peers); peer++)
	{
		const uint64_t id = atomic_load(&traffic_of(peer)->id);

		if (peer->id != id)
			*peer = (ProbedPeer) {.id = id, .since_us = clock_monotonic_us()};
		if (id == 0)
			continue;
		publish_offset(peer);
		send_probe(id, &(PeerProbe) {.sent_us = clock_monotonic_us()});
	}
}

/* A member that has restarted may have another clock. */
void
peerprobe_on_connected(void)
{
	next_probe_ms = 0;
}

/* Reply to a probe, or take the reply to one of ours. */
bool
peerprobe_take_frame(uint64_t from, Bytes frame)
{
	ProbedPeer *peer = find_peer(from);
	PeerProbe probe;

	if (!clocksample_decode_probe(frame, &probe))
		return false;
	if (!probe.is_reply)
	{
		probe.is_reply = true;
		probe.realtime_ms = clock_realtime_ms();
		if (peer_state(from) == PEER_CONNECTED)
			send_probe(from, &probe);
	}
	else if (peer != NULL)
		take_reply(peer, &probe);
	return true;
}

/* Compare the member's latest sample with our clock; see peerprobe.h. */
bool
peerprobe_clock_offset(uint64_t id, ClockOffset *offset)
{
	const ProbedPeer *peer = find_peer(id);
	int64_t now_us;
	int64_t realtime_ms;

	if (peer == NULL || peer->sample.received_us == 0)
		return false;
	now_us = clock_monotonic_us();
	realtime_ms = clock_realtime_ms();
	if (now_us - peer->sample.received_us > SAMPLE_VALID_MS * 1000)
		return false;
	*offset = clocksample_offset(&peer->sample, now_us, realtime_ms);
	/* this thread may have been descheduled between its two readings */
	offset->error_ms += (clock_monotonic_us() - now_us + 999) / 1000;
	return true;
}

/* Queue a probe or a reply.  The next probe makes up for one that is lost. */
static void
send_probe(uint64_t to, const PeerProbe *probe)
{
	static Buf frame;

	frame.len = 0;
	clocksample_encode_probe(probe, &frame);
	(void) peer_send(to, PEER_FRAME_PROBE, buf_bytes(&frame));
}

/* Record the round trip and the reading of the member's clock. */
static void
take_reply(ProbedPeer *peer, const PeerProbe *reply)
{
	PeerTraffic *traffic = traffic_of(peer);
	const int64_t now_us = clock_monotonic_us();
	uint64_t round_trip_us;

	Assert(reply->is_reply);
	/* the probe was not from this process, and its clock may not be ours */
	if (reply->sent_us < peer->since_us || reply->sent_us > now_us)
		return;
	round_trip_us = (uint64_t) (now_us - reply->sent_us);
	traffic->round_trips[histogram_bucket(ROUND_TRIP_FIRST_US,
										  ROUND_TRIP_BUCKETS, round_trip_us)]++;
	traffic->round_trip_sum_us += round_trip_us;
	peer->sample = (ClockSample) {
		.sent_us = reply->sent_us,
		.received_us = now_us,
		.realtime_ms = reply->realtime_ms,
	};
	publish_offset(peer);
	log_offset(peer);
}

/* Show the part of the offset that the delay of the reply cannot explain. */
static void
publish_offset(const ProbedPeer *peer)
{
	PeerTraffic *traffic = traffic_of(peer);
	ClockOffset offset;
	const bool is_known = peerprobe_clock_offset(peer->id, &offset);

	if (is_known)
		traffic->clock_offset_ms = clocksample_least_offset_ms(offset);
	traffic->has_clock_offset = is_known;
}

/*
 * Warn when the clocks certainly differ by more than the tolerance, and say
 * when they are certainly within half of it again.
 */
static void
log_offset(ProbedPeer *peer)
{
	char label[MEMBER_LABEL_BYTES];
	ClockOffset offset;
	int64_t size_ms;

	if (!peerprobe_clock_offset(peer->id, &offset))
		return;
	size_ms = llabs(offset.offset_ms);
	if (peer->is_reported ?
			size_ms + offset.error_ms > ATTRIBUTION_TOLERANCE_MS / 2 :
			size_ms - offset.error_ms <= ATTRIBUTION_TOLERANCE_MS ||
				clock_coarse_ms() < peer->next_warning_ms)
		return;
	peer->is_reported = !peer->is_reported;
	member_label(store_pin(), peer->id, label);
	store_unpin();
	if (!peer->is_reported)
	{
		elog_info("the clock of member %s no longer differs", label);
		return;
	}
	peer->next_warning_ms = clock_coarse_ms() + WARNING_INTERVAL_MS;
	elog_write(
		LOG_LEVEL_WARNING,
		"The times of revisions and the expiry of JWTs, certificates and temporary roles depend on the members' clocks.",
		"Synchronize the clocks of all members, for example with NTP.",
		"the clock of member %s is %.1f s %s that of this member", label,
		(double) size_ms / 1e3, offset.offset_ms > 0 ? "ahead of" : "behind");
}

/* The member's entry in shared memory. */
static PeerTraffic *
traffic_of(const ProbedPeer *peer)
{
	return &raftstatus_get()->peers.traffic[peer - peers];
}

/* NULL if the member has not been probed, or the transport has dropped it. */
static ProbedPeer *
find_peer(uint64_t id)
{
	for (size_t i = 0; i < lengthof(peers) && id != 0; i++)
	{
		if (peers[i].id == id && atomic_load(&traffic_of(&peers[i])->id) == id)
			return &peers[i];
	}
	return NULL;
}
