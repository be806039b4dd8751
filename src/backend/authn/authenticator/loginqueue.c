/*
 * loginqueue.c
 *	  The order in which waiting logins get a hashing thread or a module's process.
 *
 * Every second turn goes to the oldest ticket.  The other turns go down a tree
 * of groups, in which the children of each group take turns:
 *
 *	all -> address -> user -> ticket
 *
 * So a flood is one group among others at the first level where it differs from
 * an honest login.  The order does not depend on whether a user exists.
 */
#include "server.h"

/* libraries */
#include <openssl/sha.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authn/authenticator/loginqueue.h"

typedef struct LoginGroup
{
	struct LoginGroup *parent;
	uint64_t	key;			/* unique among the parent's children */
	int64_t		ntickets;
	LoginQueueEntry *ticket;		/* of a leaf */
	TAILQ_HEAD(, LoginGroup) children;	/* the first has the next turn */
	TAILQ_ENTRY(LoginGroup) link;
} LoginGroup;

struct LoginQueue
{
	LoginGroup	all;
	TAILQ_HEAD(, LoginQueueEntry) by_age;
	uint64_t	nturns;
};

/* a host chooses the rest of its IPv6 address freely */
#define IPV6_NETWORK_BYTES 8

static LoginGroup *enter_group(LoginGroup *parent, uint64_t key);
static LoginQueueEntry *rotate(LoginQueue *queue);
static uint64_t address_key(const HbaOrigin *origin);
static uint64_t hash_of(const void *data, size_t len);

LoginQueue *
loginqueue_create(void)
{
	LoginQueue *queue = xcalloc(1, sizeof(*queue));

	TAILQ_INIT(&queue->all.children);
	TAILQ_INIT(&queue->by_age);
	return queue;
}

void
loginqueue_destroy(LoginQueue *queue)
{
	Assert(queue->all.ntickets == 0);
	free(queue);
}

void
loginqueue_add(LoginQueue *queue, LoginQueueEntry *ticket)
{
	uint64_t	path[] = {
		address_key(ticket->origin),
		hash_of(ticket->user.data, ticket->user.len),
		(uintptr_t) ticket,
	};

	Assert(ticket->group == NULL);
	queue->all.ntickets++;
	ticket->group = &queue->all;
	for (size_t i = 0; i < lengthof(path); i++)
		ticket->group = enter_group(ticket->group, path[i]);
	ticket->group->ticket = ticket;
	/* The newest of equal tickets comes first, so that it can pass a burst. */
	TAILQ_REMOVE(&ticket->group->parent->children, ticket->group, link);
	TAILQ_INSERT_HEAD(&ticket->group->parent->children, ticket->group, link);
	TAILQ_INSERT_TAIL(&queue->by_age, ticket, link);
}

/* Also frees the groups that become empty. */
void
loginqueue_remove(LoginQueue *queue, LoginQueueEntry *ticket)
{
	LoginGroup *parent;

	Assert(ticket->group != NULL);
	for (LoginGroup *group = ticket->group; group != &queue->all; group = parent)
	{
		parent = group->parent;
		if (--group->ntickets > 0)
			continue;
		TAILQ_REMOVE(&parent->children, group, link);
		free(group);
	}
	queue->all.ntickets--;
	ticket->group = NULL;
	TAILQ_REMOVE(&queue->by_age, ticket, link);
}

LoginQueueEntry *
loginqueue_take(LoginQueue *queue)
{
	LoginQueueEntry *ticket;

	if (queue->all.ntickets == 0)
		return NULL;
	ticket = queue->nturns++ % 2 == 0 ? TAILQ_FIRST(&queue->by_age) : rotate(queue);
	loginqueue_remove(queue, ticket);
	return ticket;
}

/* Of equally large groups, the one whose turn is last loses a ticket. */
LoginQueueEntry *
loginqueue_displace(LoginQueue *queue)
{
	LoginGroup *group = &queue->all;
	LoginQueueEntry *ticket;

	Assert(queue->all.ntickets > 0);
	while ((ticket = group->ticket) == NULL)
	{
		LoginGroup *largest = TAILQ_FIRST(&group->children);
		LoginGroup *child;

		TAILQ_FOREACH(child, &group->children, link)
		{
			if (child->ntickets >= largest->ntickets)
				largest = child;
		}
		group = largest;
	}
	loginqueue_remove(queue, ticket);
	return ticket;
}

int64_t
loginqueue_count(const LoginQueue *queue)
{
	return queue->all.ntickets;
}

/* Count a ticket in the child with this key.  A new child has the last turn. */
static LoginGroup *
enter_group(LoginGroup *parent, uint64_t key)
{
	LoginGroup *group = TAILQ_FIRST(&parent->children);

	while (group != NULL && group->key != key)
		group = TAILQ_NEXT(group, link);
	if (group == NULL)
	{
		group = xcalloc(1, sizeof(*group));
		group->parent = parent;
		group->key = key;
		TAILQ_INIT(&group->children);
		TAILQ_INSERT_TAIL(&parent->children, group, link);
	}
	group->ntickets++;
	return group;
}

/* Follow the first children to a ticket, and give each of them the last turn. */
static LoginQueueEntry *
rotate(LoginQueue *queue)
{
	LoginGroup *group = &queue->all;

	while (group->ticket == NULL)
	{
		LoginGroup *first = TAILQ_FIRST(&group->children);

		TAILQ_REMOVE(&group->children, first, link);
		TAILQ_INSERT_TAIL(&group->children, first, link);
		group = first;
	}
	return group->ticket;
}

/* All clients of Unix sockets count as one address. */
static uint64_t
address_key(const HbaOrigin *origin)
{
	size_t		len = hba_address_is_ipv4(origin->address) ?
		sizeof(origin->address) : IPV6_NETWORK_BYTES;

	return hash_of(origin->address, origin->is_local ? 0 : len);
}

/* A strong hash, so that an attacker finds no name with the key of another. */
static uint64_t
hash_of(const void *data, size_t len)
{
	uint8_t		digest[SHA256_DIGEST_LENGTH];
	uint64_t	key;

	if (SHA256(data, len, digest) == NULL)
		elog_fatal("SHA-256 is not available");
	memcpy(&key, digest, sizeof(key));
	return key;
}
