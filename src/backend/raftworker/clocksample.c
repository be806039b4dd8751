/*
 * clocksample.c
 *    Encodes probes, and computes the offset of a member's clock; no I/O.
 *
 * The other member has read its clock at some moment between the departure of
 * the probe and the arrival of the reply.  As in NTP, the estimate assumes the
 * middle, and half of the round trip is its error.  So a delay in either member
 * or in the network widens the bounds, but the true offset stays within them.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "clocksample.h"

/* NTP changes the rate of each of the two clocks by up to 500 ppm */
#define DRIFT_PPM 1000
/* for the times that are rounded down to milliseconds */
#define ROUNDING_MS 3

static int64_t clamp(uint64_t time, uint64_t units_per_second);

/* Append the body of a PEER_FRAME_PROBE. */
void
clocksample_encode_probe(const PeerProbe *probe, Buf *out)
{
	buf_put_u8(out, probe->is_reply);
	buf_put_u64(out, (uint64_t) probe->sent_us);
	buf_put_u64(out, (uint64_t) probe->realtime_ms);
}

/* An absurd time is accepted, because a wrong clock must not end a stream. */
bool
clocksample_decode_probe(Bytes frame, PeerProbe *probe)
{
	Cursor cur = cursor_make(frame);
	uint8_t is_reply;
	uint64_t sent_us;
	uint64_t realtime_ms;

	if (!cursor_get_u8(&cur, &is_reply) || !cursor_get_u64(&cur, &sent_us) ||
		!cursor_get_u64(&cur, &realtime_ms))
		return false;
	probe->is_reply = is_reply != 0;
	probe->sent_us = clamp(sent_us, 1000000);
	probe->realtime_ms = clamp(realtime_ms, 1000);
	return true;
}

/* Advance the reading by the time since, and compare it with our clock. */
ClockOffset
clocksample_offset(const ClockSample *sample, int64_t now_us,
				   int64_t realtime_ms)
{
	const int64_t half_us = (sample->received_us - sample->sent_us) / 2;
	const int64_t age_us = now_us - sample->sent_us;
	const int64_t drift_us = age_us / (1000000 / DRIFT_PPM);

	Assert(sample->sent_us <= sample->received_us);
	Assert(sample->received_us <= now_us);
	return (ClockOffset) {
		.offset_ms =
			sample->realtime_ms + (age_us - half_us) / 1000 - realtime_ms,
		.error_ms = (half_us + drift_us) / 1000 + ROUNDING_MS,
	};
}

/* Move the estimate toward zero by its error. */
int64_t
clocksample_least_offset_ms(ClockOffset offset)
{
	Assert(offset.error_ms > 0);
	if (offset.offset_ms > offset.error_ms)
		return offset.offset_ms - offset.error_ms;
	if (offset.offset_ms < -offset.error_ms)
		return offset.offset_ms + offset.error_ms;
	return 0;
}

/* Any two quorums share a clock, so the range is never empty. */
ClockRange
clocksample_majority(const ClockRange *clocks, size_t n, size_t quorum)
{
	ClockRange range = {INT64_MIN, INT64_MAX};

	Assert(quorum <= n && 2 * quorum > n);
	for (const ClockRange *c = clocks; c < clocks + n; c++)
	{
		size_t nreached = 0;
		size_t nbefore = 0;

		for (size_t i = 0; i < n; i++)
		{
			nreached += clocks[i].earliest_ms >= c->earliest_ms;
			nbefore += clocks[i].latest_ms <= c->latest_ms;
		}
		if (nreached >= quorum && c->earliest_ms > range.earliest_ms)
			range.earliest_ms = c->earliest_ms;
		if (nbefore >= quorum && c->latest_ms < range.latest_ms)
			range.latest_ms = c->latest_ms;
	}
	Assert(range.earliest_ms <= range.latest_ms);
	return range;
}

/* Limit a time from the wire, in two's complement, to 0 .. CLOCK_MAX_S. */
static int64_t
clamp(uint64_t time, uint64_t units_per_second)
{
	const uint64_t latest = CLOCK_MAX_S * units_per_second;

	if (time > INT64_MAX)
		return 0;
	return (int64_t) (time < latest ? time : latest);
}
