/*
 * peerprobe.h
 *    Measures the round trip to each other member, and the offset of its clock.
 */
#ifndef RAFTWORKER_PEERPROBE_H
#define RAFTWORKER_PEERPROBE_H

#include <stdbool.h>
#include <stdint.h>

#include "clocksample.h"
#include "lib/bytes.h"

/* Thread: consensus, for all of this file. */

/* Send the probes that are due.  Cheap enough for every iteration. */
extern void peerprobe_work(void);
/* A stream is new: probe without waiting for the interval. */
extern void peerprobe_on_connected(void);
/* Take the body of a PEER_FRAME_PROBE.  False if it is malformed. */
extern bool peerprobe_take_frame(uint64_t from, Bytes frame);
/*
 * May a member that has started begin to serve clients?  True once the clocks
 * of a majority agree, and two seconds after the first call at the latest.
 */
extern bool peerprobe_may_serve(void);

/*
 * How far is the CLOCK_REALTIME of member `id` ahead of this member's, as it
 * reads now?  A step of this member's clock shows at once, and a step of the
 * other's with its next reply, normally within a second.
 *
 * Returns false if that is unknown: the member has not replied in the last five
 * seconds, runs a release that does not reply, or is this member.  Costs two
 * readings of a clock.
 */
extern bool peerprobe_clock_offset(uint64_t id, ClockOffset *offset);

#endif /* RAFTWORKER_PEERPROBE_H */
