/*
 * loginqueue.h
 *    The order in which waiting logins get a hashing thread or a module's
 *    process.
 *
 * An entry that finds n others waiting is taken within 2 n + 2 turns, whatever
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
	Bytes user;
	int slot; /* the connection */
	uint64_t generation;

	/* private to the queue */
	struct LoginGroup *group; /* NULL: the entry is not queued */
	TAILQ_ENTRY(LoginQueueEntry) link;
} LoginQueueEntry;

typedef struct LoginQueue LoginQueue;

/* On the heap.  A queue must be empty when it is destroyed. */
extern LoginQueue *loginqueue_create(void);
extern void loginqueue_destroy(LoginQueue *queue);

/* The entry must not move until it is taken or removed. */
extern void loginqueue_add(LoginQueue *queue, LoginQueueEntry *entry);
extern void loginqueue_remove(LoginQueue *queue, LoginQueueEntry *entry);

/* Remove and return the entry whose turn it is; NULL: none waits. */
extern LoginQueueEntry *loginqueue_take(LoginQueue *queue);

/* Remove and return an entry of the largest group.  One must be waiting. */
extern LoginQueueEntry *loginqueue_displace(LoginQueue *queue);

extern int64_t loginqueue_count(const LoginQueue *queue);

#endif /* AUTHN_AUTHENTICATOR_LOGINQUEUE_H */
