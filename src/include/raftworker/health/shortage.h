/*
 * shortage.h
 *    What a lack of disk space or memory means for this member.
 */
#ifndef RAFTWORKER_HEALTH_SHORTAGE_H
#define RAFTWORKER_HEALTH_SHORTAGE_H

#include <stdbool.h>

typedef struct Shortage
{
	bool lacks_disk;
	bool lacks_memory;
	bool is_aside;		 /* a leader names this member */
	bool must_hand_over; /* it leads, and its plan names itself */
} Shortage;

/* Thread: consensus. */
extern const Shortage *shortage_get(void);

#endif /* RAFTWORKER_HEALTH_SHORTAGE_H */
