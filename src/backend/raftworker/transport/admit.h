/*
 * admit.h
 *    Replies to a hello, and passes the connection on as a stream or a call.
 */
#ifndef RAFTWORKER_TRANSPORT_ADMIT_H
#define RAFTWORKER_TRANSPORT_ADMIT_H

#include "peerconn.h"
#include "raftworker/transport/peer.h"
#include "resolve.h"

/* an accepted connection, until the reply to its hello is sent */
typedef struct IncomingConn
{
	PeerConn *peerconn;
	HostAddress address;
	uint64_t serial; /* in the order of accept() */
	int64_t deadline_ms;
	WireHello hello;
} IncomingConn;

/* Thread: consensus.  Until admit_open() this member counts as alone. */
extern void admit_init(uint64_t cluster_id, uint64_t own_id,
					   const PeerOps *ops);
extern void admit_open(void);
extern void admit_set_members(const PeerAddress *members, uint32_t nmembers);

/* Does the newest list of members allow this link?  from may be NULL. */
extern bool admit_allows_link(uint64_t id, const PeerConn *from);

/* Takes over a connection whose hello has been read.  Does not wait. */
extern void admit_incoming(IncomingConn *incoming);
/*
 * Close and free a connection.  The reason goes to the log unless it is NULL.
 */
extern void admit_close(IncomingConn *incoming, const char *reason);

#endif /* RAFTWORKER_TRANSPORT_ADMIT_H */
