/*
 * links.h
 *    Keeps a stream to and a stream from each other member.
 */
#ifndef RAFTWORKER_TRANSPORT_LINKS_H
#define RAFTWORKER_TRANSPORT_LINKS_H

#include "raftworker/transport/peer.h"

/* Thread: consensus.  peer.h has the other functions of links.c. */
extern void links_init(uint64_t cluster_id, uint64_t own_id,
					   const PeerOps *ops);
/* The peer URLs of this member in the list of members; empty if unknown. */
extern const char *links_own_urls(void);
/* Begin to dial. */
extern void links_start(void);
/* Close all streams.  No task may be running. */
extern void links_stop(void);

#endif /* RAFTWORKER_TRANSPORT_LINKS_H */
