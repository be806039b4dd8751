/*
 * corrupt_status.h
 *    The results of corruption checks, for the other processes.
 */
#ifndef RAFTWORKER_CORRUPT_CORRUPT_STATUS_H
#define RAFTWORKER_CORRUPT_CORRUPT_STATUS_H

#include "raftworker/corrupt/round.h"

typedef struct CorruptStatus
{
	Round latest;
	Round mismatch; /* the latest round that found one */
} CorruptStatus;

/* In the raft worker, before the apply thread starts. */
extern void corrupt_status_init(void);
/* Thread: consensus. */
extern void corrupt_status_publish(const Round *round);
/* Any process.  A round that has not taken place has no members. */
extern void corrupt_status_read(CorruptStatus *copy);

#endif /* RAFTWORKER_CORRUPT_CORRUPT_STATUS_H */
