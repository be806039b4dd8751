/*
 * peerprobe.h
 *    Measures the round trip to each other member, and the offset of its clock.
 */
#ifndef RAFTWORKER_PEERPROBE_H
#define RAFTWORKER_PEERPROBE_H

#include <stdbool.h>
#include <stdint.h>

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

#endif /* RAFTWORKER_PEERPROBE_H */
