/*
 * peererror.h
 *	  Connections that fail: texts for the log, and counters.
 */
#ifndef RAFTWORKER_TRANSPORT_PEERERROR_H
#define RAFTWORKER_TRANSPORT_PEERERROR_H

#include <stdbool.h>
#include <stddef.h>

#include "wire.h"

/* Each kind has its own share of the log, so strangers cannot hide members. */
typedef enum TroubleKind
{
	TROUBLE_UNREACHABLE,		/* no connection to a member */
	TROUBLE_HANDSHAKE,			/* a connection, but no answer to the hello */
	TROUBLE_STRANGER,			/* an accepted connection without a hello */
	TROUBLE_WAS_REFUSED,
	TROUBLE_HAS_REFUSED,
	TROUBLE_UNBOUND,			/* a certificate does not identify its member */
	TROUBLE_KINDS
} TroubleKind;

/*
 * Count a failure, and log "WHAT: REASON" unless the log has had that lately.
 * Any thread of the raft worker.
 */
extern void trouble_report(TroubleKind kind, const char *what, const char *reason);
/* The same for a hello that one of the two sides has refused. */
extern void trouble_report_refusal(TroubleKind kind, const char *what,
								   const WireHello *hello, const WireAnswer *answer);
/* Warn that a member's certificate does not set it apart from the others. */
extern void trouble_report_unbound(uint64_t id, const char *reason);
/* Stop showing another cluster that has not been heard for a while. */
extern void trouble_expire(void);

/* Why a hello was refused, in words that fit both sides.  Any process. */
extern void trouble_explain(const WireHello *hello, const WireAnswer *answer,
							char *text, size_t size);

#endif							/* RAFTWORKER_TRANSPORT_PEERERROR_H */
