/*
 * dial.h
 *    From a list of URLs to a connection whose hello was accepted.
 */
#ifndef RAFTWORKER_TRANSPORT_DIAL_H
#define RAFTWORKER_TRANSPORT_DIAL_H

#include "peerconn.h"
#include "peererror.h"
#include "resolve.h"

typedef struct Dial
{
	/* set by the caller */
	char urls[WIRE_MAX_URLS_BYTES];
	WireHello hello;  /* but for the versions */
	int connect_ms;	  /* for each address */
	int handshake_ms; /* also for the lookup of a name */

	/* for a stream; a call leaves both 0 */
	int silence_ms;				   /* until the first byte of the other side */
	const _Atomic bool *is_urgent; /* while set, connect_ms is that limit */

	/* after a failure: of the attempt that came furthest */
	PeerErrorKind error_kind;
	WireReply reply; /* with PEERERROR_WAS_REFUSED */
	char url[256];
	char reason[384];
} Dial;

/* Try each address of each URL; this waits.  NULL if none accepts the hello. */
extern PeerConn *dial_run(Dial *dial);

/*
 * With set_member_localaddr, find the address to dial from: the first IP
 * address of this family (AF_INET, AF_INET6) in initial_advertise_peer_urls,
 * except for loopback and 0.0.0.0.  False: the route decides.  Any thread.
 */
extern bool dial_find_source(int family, HostAddress *source);

/* See peer_set_format().  Any thread. */
extern uint16_t dial_oldest_format(void);

#endif /* RAFTWORKER_TRANSPORT_DIAL_H */
