/*
 * peerprobe.c
 *    Measures the round trip to each other member, and the offset of its clock.
 *
 * Once a second, each member sends a probe to every other one, which replies
 * with the reading of its clock (clocksample.h).  Probes share the streams and
 * the thread of raft's messages, so the round trip includes the delays that
 * those suffer.
 *
 * The results go to PeerTraffic, for /metrics.  A clock that differs is also
 * reported in the log, but never stops a member.  Instead, the voters' clocks
 * set bounds to the time of day in all processes of this member (ClockBounds).
 *
 * Thread: consensus.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"

/* this layer and below */
#include "clocksample.h"
#include "peerprobe.h"
#include "raftworker/transport/peer.h"
#include "raftworker/worker_internal.h"
#include "state/membership/member.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"

#define PROBE_INTERVAL_MS 1000
/*
 * The first probe on a new stream is repeated after this time, because the
 * other member drops its reply if its own stream is not open yet.
 */
#define REPEAT_MS 100
/* a sample is recent until so many further probes have had no reply */
#define SAMPLE_VALID_PROBES 5
#define SAMPLE_VALID_MS (SAMPLE_VALID_PROBES * PROBE_INTERVAL_MS)
/* between two warnings about a member whose clock keeps jumping */
#define WARNING_INTERVAL_MS 60000
/* a member that starts waits so long for a majority of the clocks to agree */
#define AGREEMENT_WAIT_MS 2000

/* what this member has measured of another one */
typedef struct ProbedPeer
{
	uint64_t id;
	int64_t since_us;	  /* no probe was sent to the member before this time */
	ClockSample sample;	  /* the latest; received_us is 0 before the first */
	int64_t slept_ms;	  /* CLOCK_BOOTTIME - CLOCK_MONOTONIC at the sample */
	uint64_t nunanswered; /* probes since the sample */
	bool is_disproved;	  /* the sample; see check_sample() */
	bool is_reported;	  /* the log last said that the clock differs */
	int64_t next_warning_ms;
} ProbedPeer;

/* a member has the same position here and in PeerStatus.traffic */
static ProbedPeer peers[STATUS_MAX_MEMBERS];
static int64_t next_probe_ms; /* 0: a stream is new */
static int64_t next_bounds_ms;
static int64_t last_origin_ms; /* clock_origin_ms() at the last bounds */

static void send_probe(uint64_t to, PeerProbe probe);
static void check_sample(ProbedPeer *peer, int64_t reached_ms);
static void take_reply(ProbedPeer *peer, const PeerProbe *reply);
static bool get_offset(const ProbedPeer *peer, ClockOffset *offset);
static void publish_offset(const ProbedPeer *peer);
static void log_offset(ProbedPeer *peer);
static void publish_bounds(void);
static bool read_clock(uint64_t id, ClockRange *origin, bool *is_recent);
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

	if (now_ms >= next_bounds_ms)
	{
		const int64_t origin_ms = clock_origin_ms();

		/* this clock was set, and the others may have been set with it */
		if (llabs(origin_ms - last_origin_ms) > CLOCK_TOLERANCE_MS)
			next_probe_ms = 0;
		last_origin_ms = origin_ms;
		next_bounds_ms = now_ms + REPEAT_MS;
		publish_bounds();
	}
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
		peer->nunanswered++;
		send_probe(id, (PeerProbe) {.sent_us = clock_monotonic_us()});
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
		if (peer != NULL)
			check_sample(peer, probe.realtime_ms);
		probe.is_reply = true;
		if (peer_state(from) == PEER_CONNECTED)
			send_probe(from, probe);
	}
	else if (peer != NULL)
		take_reply(peer, &probe);
	return true;
}

/* The wait is limited, because the clocks may never agree. */
bool
peerprobe_may_serve(void)
{
	static int64_t until_ms;

	if (until_ms == 0)
		until_ms = clock_coarse_ms() + AGREEMENT_WAIT_MS;
	return consensus_is_alone() || clock_coarse_ms() >= until_ms ||
		   clock_is_confirmed();
}

/* Queue a probe or a reply.  The next probe makes up for one that is lost. */
static void
send_probe(uint64_t to, PeerProbe probe)
{
	static Buf frame;

	frame.len = 0;
	probe.realtime_ms = clock_system_ms();
	clocksample_encode_probe(&probe, &frame);
	(void) peer_send(to, PEER_FRAME_PROBE, buf_bytes(&frame));
}

/*
 * Take a new sample if the member's clock has reached a time that the old one
 * rules out.  Either that clock was set, or all clocks of this machine were
 * paused, and then only the probes that have queued up meanwhile can show it.
 *
 * The old sample no longer confirms the time, but still limits it.  Otherwise a
 * step of a few milliseconds could put our own wrong clock into effect.
 */
static void
check_sample(ProbedPeer *peer, int64_t reached_ms)
{
	ClockRange origin;
	bool is_recent;

	if (peer->is_disproved || !read_clock(peer->id, &origin, &is_recent) ||
		reached_ms <= origin.latest_ms + clock_ms(CLOCK_BOOTTIME))
		return;
	peer->is_disproved = true;
	send_probe(peer->id, (PeerProbe) {.sent_us = clock_monotonic_us()});
	publish_bounds();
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
	peer->slept_ms = clock_ms(CLOCK_BOOTTIME) - clock_monotonic_ms();
	peer->nunanswered = 0;
	peer->is_disproved = false;
	next_bounds_ms = 0;
	publish_offset(peer);
	log_offset(peer);
}

/*
 * How far is the member's system clock ahead of ours, as ours reads now?  False
 * if the member has not replied within SAMPLE_VALID_MS.
 */
static bool
get_offset(const ProbedPeer *peer, ClockOffset *offset)
{
	int64_t now_us;
	int64_t realtime_ms;

	if (peer->sample.received_us == 0)
		return false;
	now_us = clock_monotonic_us();
	realtime_ms = clock_system_ms();
	if (now_us - peer->sample.received_us > SAMPLE_VALID_MS * 1000)
		return false;
	*offset = clocksample_offset(&peer->sample, now_us, realtime_ms);
	/* this thread may have been descheduled between its two readings */
	offset->error_ms += (clock_monotonic_us() - now_us + 999) / 1000;
	return true;
}

/* Show the part of the offset that the delay of the reply cannot explain. */
static void
publish_offset(const ProbedPeer *peer)
{
	PeerTraffic *traffic = traffic_of(peer);
	ClockOffset offset;
	const bool is_known = get_offset(peer, &offset);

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

	if (!get_offset(peer, &offset))
		return;
	size_ms = llabs(offset.offset_ms);
	if (peer->is_reported ? size_ms + offset.error_ms > CLOCK_TOLERANCE_MS / 2 :
							size_ms - offset.error_ms <= CLOCK_TOLERANCE_MS ||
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
		"The times of revisions, and the expiry of JWTs and temporary roles, follow the clocks of a majority.",
		"Synchronize the clocks of all members, for example with NTP.",
		"the clock of member %s is %.1f s %s that of this member", label,
		(double) size_ms / 1e3, offset.offset_ms > 0 ? "ahead of" : "behind");
}

/*
 * Publish the bounds that the voters' clocks set to the time of day.
 *
 * The last reading of a silent voter still counts, so that a restart of one
 * member does not leave a tie.  But a majority of the readings must be recent,
 * because all of this machine's clocks may have been paused since.  Without
 * such a majority only the lower bound remains, so that nothing that has
 * expired becomes valid again.
 *
 * Only recent readings that are not disproved confirm the time.  The others can
 * merely narrow the bounds, so the time of day stays in the confirmed range.
 */
static void
publish_bounds(void)
{
	ClockRange origins[STATUS_MAX_MEMBERS];
	ClockRange trusted[STATUS_MAX_MEMBERS];
	ClockRange bounds;
	bool is_confirmed = consensus_is_alone();
	size_t nvoters = 0;
	size_t nknown = 0;
	size_t nrecent = 0;
	size_t ntrusted = 0;

	for (size_t i = 0; i < STATUS_MAX_MEMBERS; i++)
	{
		const MemberStatus *member = &raftstatus_get()->members[i];
		const ProbedPeer *peer = find_peer(member->id);
		bool is_recent;

		if (member->id == 0 || !member->is_voter)
			continue;
		nvoters++;
		if (!read_clock(member->id, &origins[nknown], &is_recent))
			continue;
		if (is_recent && (peer == NULL || !peer->is_disproved))
			trusted[ntrusted++] = origins[nknown];
		nrecent += is_recent;
		nknown++;
	}
	if (consensus_is_alone())
		clock_bounds->is_set = false;
	else if (nrecent <= nvoters / 2)
		clock_bounds->latest_ms = CLOCK_UNBOUNDED_MS;
	else
	{
		bounds = clocksample_majority(origins, nknown, nvoters / 2 + 1);
		clock_bounds->earliest_ms = bounds.earliest_ms;
		clock_bounds->latest_ms = bounds.latest_ms;
		clock_bounds->is_set = true;
	}
	if (!is_confirmed && ntrusted > nvoters / 2)
	{
		bounds = clocksample_majority(trusted, ntrusted, nvoters / 2 + 1);
		is_confirmed =
			bounds.latest_ms - bounds.earliest_ms <= CLOCK_TOLERANCE_MS;
	}
	clock_bounds->is_confirmed = is_confirmed;
}

/*
 * Compute what the clock of a member, which may be this one, showed at the zero
 * of our CLOCK_BOOTTIME.  False if the member has never replied.
 */
static bool
read_clock(uint64_t id, ClockRange *origin, bool *is_recent)
{
	const ProbedPeer *peer = find_peer(id);
	const int64_t now_us = clock_monotonic_us();
	ClockOffset offset;

	if (id == consensus->own_id)
	{
		const int64_t before_ms = clock_ms(CLOCK_BOOTTIME);
		const int64_t system_ms = clock_system_ms();

		/* each reading is rounded down to a millisecond */
		*origin = (ClockRange) {system_ms - clock_ms(CLOCK_BOOTTIME) - 1,
								system_ms - before_ms + 1};
		*is_recent = true;
		return true;
	}
	if (peer == NULL || peer->sample.received_us == 0)
		return false;
	offset = clocksample_offset(&peer->sample, now_us,
								now_us / 1000 + peer->slept_ms);
	*origin = (ClockRange) {offset.offset_ms - offset.error_ms,
							offset.offset_ms + offset.error_ms};
	/* not by age, so that a stall of this process withdraws no bound */
	*is_recent = peer->nunanswered <= SAMPLE_VALID_PROBES;
	return true;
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
