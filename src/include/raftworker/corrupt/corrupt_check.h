/*
 * corrupt_check.h
 *    Calls between the parts of the raft worker that check for corruption.
 *
 *  apply --version--> hashthread.c --round--> corrupt_check.c <--frames--> peers
 *                                                  |
 *                                                  v  this member differs
 *                                               repair.c
 */
#ifndef RAFTWORKER_CORRUPT_CORRUPT_CHECK_H
#define RAFTWORKER_CORRUPT_CORRUPT_CHECK_H

#include <stdbool.h>
#include <stdint.h>

#include "raftworker/corrupt/round.h"

#define CORRUPT_CHECK_HINT \
	"See \"Members that differ\" in administration/health.md."

/* ---- hashthread.c ---- */

/* Hash the version that was just published.  Thread: apply. */
extern void hashthread_submit(void);
/* a new round with this member's digest, or false */
extern bool hashthread_take(Round *round, int64_t *took_ms);
extern bool hashthread_is_busy(void);
/* after the apply thread has stopped */
extern void hashthread_stop(void);

/* ---- corrupt_check.c.  Thread: consensus. ---- */

extern void corrupt_check_work(void);
/* a PEER_FRAME_HASH; false if it is malformed */
extern bool corrupt_check_on_frame(uint64_t from, Bytes frame);
extern void corrupt_check_on_connected(void);

/* ---- repair.c.  Thread: consensus. ---- */

/* This member differs: stop serving, also after a restart. */
extern void repair_mark(const Round *round);
/* At the start, with the tables loaded.  Does not return if they are marked. */
extern void repair_if_marked(void);
/* Are the tables marked?  Any thread. */
extern bool repair_is_marked(void);

#endif /* RAFTWORKER_CORRUPT_CORRUPT_CHECK_H */
