/*
 * peererror.h
 *    Connections that fail: texts for the log, and counters.
 */
#ifndef RAFTWORKER_TRANSPORT_PEERERROR_H
#define RAFTWORKER_TRANSPORT_PEERERROR_H

#include <stdbool.h>
#include <stddef.h>

#include "wire.h"

/*
 * The recent lines of each kind are remembered separately, so that errors of
 * non-members cannot displace those of members.
 */
typedef enum PeerErrorKind
{
	PEERERROR_UNREACHABLE,	/* no connection to a member */
	PEERERROR_HANDSHAKE,	/* a connection, but no reply to the hello */
	PEERERROR_NOT_A_MEMBER, /* an accepted connection without a hello */
	PEERERROR_WAS_REFUSED,
	PEERERROR_HAS_REFUSED,
	PEERERROR_UNBOUND, /* a certificate does not identify its member */
	PEERERROR_KINDS
} PeerErrorKind;

/*
 * Count a failure, and log "WHAT: REASON" unless the log has had that lately.
 * host is the address of an incoming connection, and otherwise NULL.  Any
 * thread of the raft worker.
 */
extern void peererror_report(PeerErrorKind kind, const char *host,
							 const char *what, const char *reason);
/* The same for a hello that one of the two sides has refused. */
extern void peererror_report_refusal(PeerErrorKind kind, const char *host,
									 const char *what, const WireHello *hello,
									 const WireReply *reply);
/* Warn that a member's certificate does not set it apart from the others. */
extern void peererror_report_unbound(uint64_t id, const char *reason);
/* Stop showing another cluster that has not been heard for a while. */
extern void peererror_expire(void);

/* Why a hello was refused, in words that fit both sides.  Any process. */
extern void peererror_explain(const WireHello *hello, const WireReply *reply,
							  char *text, size_t size);

#endif /* RAFTWORKER_TRANSPORT_PEERERROR_H */
