/*
 * loginqueue.h
 *	  The order in which waiting logins get a hashing thread or a module's process.
 *
 * A ticket that finds n others waiting is taken within 2 n + 2 turns, whatever
 * arrives later.  For the main thread of the authenticator.
 */
#ifndef AUTHN_AUTHENTICATOR_LOGINQUEUE_H
#define AUTHN_AUTHENTICATOR_LOGINQUEUE_H

#include <sys/queue.h>

#include "authn/hba/hba.h"
#include "lib/bytes.h"

typedef struct LoginQueueEntry
{
	/* set by the caller */
	const HbaOrigin *origin;
	Bytes		user;
	int			slot;			/* the connection */
	uint64_t	generation;

	/* the queue's */
	struct LoginGroup *group;	/* NULL: the ticket does not wait */
	TAILQ_ENTRY(LoginQueueEntry) link;
} LoginQueueEntry;

typedef struct LoginQueue LoginQueue;

/* On the heap.  A queue must be empty when it is destroyed. */
extern LoginQueue *loginqueue_create(void);
extern void loginqueue_destroy(LoginQueue *queue);

/* The ticket must stay in place until it is taken or removed. */
extern void loginqueue_add(LoginQueue *queue, LoginQueueEntry *ticket);
extern void loginqueue_remove(LoginQueue *queue, LoginQueueEntry *ticket);

/* Remove and return the ticket whose turn it is; NULL: none waits. */
extern LoginQueueEntry *loginqueue_take(LoginQueue *queue);

/* Remove and return a ticket of the largest group.  One must be waiting. */
extern LoginQueueEntry *loginqueue_displace(LoginQueue *queue);

extern int64_t loginqueue_count(const LoginQueue *queue);

#endif							/* AUTHN_AUTHENTICATOR_LOGINQUEUE_H */
