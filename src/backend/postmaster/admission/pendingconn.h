/*
 * pendingconn.h
 *	  The postmaster's list of connections without an identity.
 */
#ifndef POSTMASTER_ADMISSION_PENDINGCONN_H
#define POSTMASTER_ADMISSION_PENDINGCONN_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/queue.h>

#include "authn/hba/hba.h"
#include "net/listen.h"
#include "postmaster/pmchild.h"

typedef enum VisitorPhase
{
	VISITOR_SILENT,				/* has sent nothing */
	VISITOR_READY,				/* has sent bytes, and waits for a place */
	VISITOR_HANDSHAKE,			/* has a backend, from here on */
	VISITOR_SERVED,
	VISITOR_PHASES
} VisitorPhase;

/* the visitors of one list that come from one address */
typedef struct Party
{
	SLIST_ENTRY(Party) link;	/* while it is unused */
	uint32_t	nvisitors;
	uint32_t	ninside;		/* those with a backend */
	uint64_t	passed_turn;	/* for admission.c: at its limit in this turn */
} Party;

typedef struct Visitor
{
	/* written by pendingconn.c */
	TAILQ_ENTRY(Visitor) link;
	VisitorPhase phase;
	int			fd;				/* until it has a backend; then -1 */
	HbaOrigin	origin;
	Party	   *party;			/* NULL: its address is exempt */

	/* written by admission.c */
	const Listener *listener;
	Child		child;
	int64_t		since_ms;		/* of accept, fork or permit: the last of them */
	int64_t		dismissed_ms;	/* 0: it was not told to end */
	uint64_t	turn;			/* the last that has dealt with it */
	bool		has_permit;
} Visitor;

typedef struct Visitors
{
	TAILQ_HEAD(, Visitor) list; /* oldest first */
	uint32_t	count[VISITOR_PHASES];
} Visitors;

/* max: of all lists together.  No Visitor exists in a child. */
extern void visitors_init(uint32_t max);
/* a silent one, which owns fd */
extern Visitor *visitors_add(Visitors *visitors, int fd, const HbaOrigin *origin);
/* to the next phase; at VISITOR_HANDSHAKE the caller takes fd over */
extern void visitors_advance(Visitors *visitors, Visitor *visitor);
extern void visitors_remove(Visitors *visitors, Visitor *visitor);
/* how many its address has, if that is a crowd; otherwise 0 */
extern uint32_t visitors_crowd(const Visitor *visitor);

#endif							/* POSTMASTER_ADMISSION_PENDINGCONN_H */
