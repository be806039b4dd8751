/*
 * corrupt_status.h
 *	  The comparisons that the raft worker shows to the other processes.
 */
#ifndef RAFTWORKER_CORRUPT_CORRUPT_STATUS_H
#define RAFTWORKER_CORRUPT_CORRUPT_STATUS_H

#include "raftworker/corrupt/round.h"

typedef struct Findings
{
	Round		latest;
	Round		difference;		/* the latest round that found one */
} Findings;

/* In the raft worker, before the apply thread starts. */
extern void findings_init(void);
/* Thread: consensus. */
extern void findings_publish(const Round *round);
/* Any process.  A round that has not taken place has no members. */
extern void findings_read(Findings *copy);

#endif							/* RAFTWORKER_CORRUPT_CORRUPT_STATUS_H */
