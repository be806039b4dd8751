/*
 * clocksample.h
 *    The probe that reads another member's clock, and what its reply proves.
 *
 *  probe := is reply u8, sent u64, time u64
 *
 * Bytes behind the last field are ignored: a later release may have more to
 * say.
 */
#ifndef RAFTWORKER_CLOCKSAMPLE_H
#define RAFTWORKER_CLOCKSAMPLE_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/buf.h"

/* the body of a PEER_FRAME_PROBE */
typedef struct PeerProbe
{
	bool is_reply;
	/* CLOCK_MONOTONIC of the member that probes; the reply repeats it */
	int64_t sent_us;
	/* CLOCK_REALTIME of the sender */
	int64_t realtime_ms;
} PeerProbe;

/* One reading of another member's clock.  It ignores our CLOCK_REALTIME. */
typedef struct ClockSample
{
	int64_t sent_us;	 /* our CLOCK_MONOTONIC before the reading, */
	int64_t received_us; /* and after it */
	int64_t realtime_ms; /* the reading */
} ClockSample;

/* The true offset is between offset_ms - error_ms and offset_ms + error_ms. */
typedef struct ClockOffset
{
	int64_t offset_ms; /* positive: the other member's clock is ahead */
	int64_t error_ms;  /* positive */
} ClockOffset;

/* The reading of a clock is between these two times, inclusive. */
typedef struct ClockRange
{
	int64_t earliest_ms;
	int64_t latest_ms;
} ClockRange;

extern void clocksample_encode_probe(const PeerProbe *probe, Buf *out);
/*
 * False if the frame is malformed.  Both times are clamped to the range from 0
 * to CLOCK_MAX_S, so that arithmetic with them cannot overflow.
 */
extern bool clocksample_decode_probe(Bytes frame, PeerProbe *probe);

/*
 * The offset at the moment when our own clocks read now_us (CLOCK_MONOTONIC,
 * not before sample->received_us) and realtime_ms.
 */
extern ClockOffset clocksample_offset(const ClockSample *sample, int64_t now_us,
									  int64_t realtime_ms);
/*
 * The possible offset that is nearest to zero, in milliseconds.  So 0 means
 * that the clocks may agree.
 */
extern int64_t clocksample_least_offset_ms(ClockOffset offset);
/*
 * From the latest time that `quorum` of the n clocks have certainly reached, to
 * the earliest time that `quorum` of them have certainly not passed.  The
 * quorum is a majority of all voters, known or not, and is at most n.
 *
 * If the clocks of a quorum are right, the result contains the true time.  If
 * those clocks are also among the n, the result is no wider than their ranges.
 */
extern ClockRange clocksample_majority(const ClockRange *clocks, size_t n,
									   size_t quorum);

#endif /* RAFTWORKER_CLOCKSAMPLE_H */
