/*
 * handover.h
 *    New streams on their way to the consensus thread.
 */
#ifndef RAFTWORKER_TRANSPORT_HANDOVER_H
#define RAFTWORKER_TRANSPORT_HANDOVER_H

#include <sys/queue.h>

#include "peerconn.h"
#include "raftworker/transport/peer.h"

typedef struct Handover
{
	STAILQ_ENTRY(Handover) next;
	PeerConn *peerconn; /* NULL: dialling has failed */
	bool was_dialled;	/* by this member; else it was accepted */
	uint64_t member_id;
	uint64_t serial; /* of the attempt, or in the order of accept() */

	/* if it was dialled */
	PeerState failure;
	bool was_reached; /* the port took the connection */

	/* if it was accepted */
	WireHello hello;
} Handover;

/*
 * Returns a descriptor that is readable after handover_put() or
 * handover_wake().
 */
extern int handover_open(void);
/* Ends the streams that were not taken. */
extern void handover_clear(void);

/* Copies *handover and takes over its connection.  Any thread. */
extern void handover_put(const Handover *handover);
extern void handover_wake(void);
/* The oldest one; false if there is none.  Read the descriptor before. */
extern bool handover_take(Handover *handover);

#endif /* RAFTWORKER_TRANSPORT_HANDOVER_H */
