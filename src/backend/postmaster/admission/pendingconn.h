/*
 * pendingconn.h
 *    The postmaster's list of connections without an identity.
 */
#ifndef POSTMASTER_ADMISSION_PENDINGCONN_H
#define POSTMASTER_ADMISSION_PENDINGCONN_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/queue.h>

#include "authn/hba/hba.h"
#include "net/listen.h"
#include "net/proxyheader.h"
#include "postmaster/pmchild.h"

typedef enum PendingPhase
{
	PENDING_SILENT,	   /* has sent nothing, or only a PROXY header */
	PENDING_READY,	   /* has sent bytes, and waits for a slot */
	PENDING_HANDSHAKE, /* has a backend, from here on */
	PENDING_SERVED,
	PENDING_PHASES
} PendingPhase;

/* counts the connections of one list that come from one address */
typedef struct AddressCount
{
	SLIST_ENTRY(AddressCount) link; /* while it is unused */
	uint32_t npending;
	uint32_t nbackends;			/* those with a backend */
	uint64_t skipped_iteration; /* when the address was last at its limit */
} AddressCount;

typedef struct PendingConn
{
	/* written by pendingconn.c */
	TAILQ_ENTRY(PendingConn) link;
	PendingPhase phase;
	int fd; /* until it has a backend; then -1 */
	HbaOrigin origin;
	AddressCount *per_address; /* NULL: its address is exempt */
	bool awaits_header;		   /* of the PROXY protocol */
	uint32_t header_len;	   /* received so far; may exceed the array */
	uint8_t header[PROXY_KEPT_BYTES];

	/* written by admission.c */
	const Listener *listener;
	Child child;
	int64_t since_ms;		 /* of accept, fork or permit: the last of them */
	int64_t active_ms;		 /* when its backend was last seen at work */
	uint64_t received_bytes; /* by its backend until then */
	int64_t round_trip_ms;
	int64_t evicted_ms; /* 0: not evicted */
	uint64_t iteration; /* the last one that has handled it */
	bool has_permit;
} PendingConn;

typedef struct PendingQueue
{
	TAILQ_HEAD(, PendingConn) list; /* oldest first */
	uint32_t count[PENDING_PHASES];
} PendingQueue;

/* max is the total for all lists.  A child has no PendingConn. */
extern void pendingconn_init(uint32_t max);
/* add a connection in PENDING_SILENT; it takes over fd */
extern PendingConn *pendingconn_add(PendingQueue *pending, int fd,
									const HbaOrigin *origin,
									bool awaits_header);
/* receive more of the PROXY header; false: close the connection */
extern bool pendingconn_read_header(PendingQueue *pending, PendingConn *conn);
/* to the next phase; at PENDING_HANDSHAKE the caller takes fd over */
extern void pendingconn_advance(PendingQueue *pending, PendingConn *conn);
extern void pendingconn_remove(PendingQueue *pending, PendingConn *conn);
/* pending connections from the same address; 0 if there are only a few */
extern uint32_t pendingconn_count_address(const PendingConn *conn);

#endif /* POSTMASTER_ADMISSION_PENDINGCONN_H */
