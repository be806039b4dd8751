/*
 * loginqueue.c
 *    The order in which waiting logins get a hashing thread or a module's
 *    process.
 *
 * Every second turn goes to the oldest entry.  The other turns go down a tree
 * of groups, in which the children of each group take turns:
 *
 *  all -> address -> user -> entry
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
	uint64_t key; /* unique among the parent's children */
	int64_t nentries;
	LoginQueueEntry *entry;			   /* of a leaf */
	TAILQ_HEAD(, LoginGroup) children; /* the first has the next turn */
	TAILQ_ENTRY(LoginGroup) link;
} LoginGroup;

struct LoginQueue
{
	LoginGroup all;
	TAILQ_HEAD(, LoginQueueEntry) by_age;
	uint64_t nturns;
};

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
	Assert(queue->all.nentries == 0);
	free(queue);
}

void
loginqueue_add(LoginQueue *queue, LoginQueueEntry *entry)
{
	uint64_t path[] = {
		address_key(entry->origin),
		hash_of(entry->user.data, entry->user.len),
		(uintptr_t) entry,
	};

	Assert(entry->group == NULL);
	queue->all.nentries++;
	entry->group = &queue->all;
	for (size_t i = 0; i < lengthof(path); i++)
		entry->group = enter_group(entry->group, path[i]);
	entry->group->entry = entry;
	/* The newest of equal entries comes first, so that it can pass a burst. */
	TAILQ_REMOVE(&entry->group->parent->children, entry->group, link);
	TAILQ_INSERT_HEAD(&entry->group->parent->children, entry->group, link);
	TAILQ_INSERT_TAIL(&queue->by_age, entry, link);
}

/* Also frees the groups that become empty. */
void
loginqueue_remove(LoginQueue *queue, LoginQueueEntry *entry)
{
	LoginGroup *parent;

	Assert(entry->group != NULL);
	for (LoginGroup *group = entry->group; group != &queue->all; group = parent)
	{
		parent = group->parent;
		if (--group->nentries > 0)
			continue;
		TAILQ_REMOVE(&parent->children, group, link);
		free(group);
	}
	queue->all.nentries--;
	entry->group = NULL;
	TAILQ_REMOVE(&queue->by_age, entry, link);
}

LoginQueueEntry *
loginqueue_take(LoginQueue *queue)
{
	LoginQueueEntry *entry;

	if (queue->all.nentries == 0)
		return NULL;
	entry =
		queue->nturns++ % 2 == 0 ? TAILQ_FIRST(&queue->by_age) : rotate(queue);
	loginqueue_remove(queue, entry);
	return entry;
}

/* Of equally large groups, the one whose turn is last loses an entry. */
LoginQueueEntry *
loginqueue_displace(LoginQueue *queue)
{
	LoginGroup *group = &queue->all;
	LoginQueueEntry *entry;

	Assert(queue->all.nentries > 0);
	while ((entry = group->entry) == NULL)
	{
		LoginGroup *largest = TAILQ_FIRST(&group->children);
		LoginGroup *child;

		TAILQ_FOREACH (child, &group->children, link)
		{
			if (child->nentries >= largest->nentries)
				largest = child;
		}
		group = largest;
	}
	loginqueue_remove(queue, entry);
	return entry;
}

int64_t
loginqueue_count(const LoginQueue *queue)
{
	return queue->all.nentries;
}

/* Count an entry in the child with this key.  A new child has the last turn. */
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
	group->nentries++;
	return group;
}

/*
 * Follow the first children to an entry, and give each of them the last turn.
 */
static LoginQueueEntry *
rotate(LoginQueue *queue)
{
	LoginGroup *group = &queue->all;

	while (group->entry == NULL)
	{
		LoginGroup *first = TAILQ_FIRST(&group->children);

		TAILQ_REMOVE(&group->children, first, link);
		TAILQ_INSERT_TAIL(&group->children, first, link);
		group = first;
	}
	return group->entry;
}

/* All clients of Unix sockets count as one address. */
static uint64_t
address_key(const HbaOrigin *origin)
{
	size_t len = hba_address_is_ipv4(origin->address) ?
					 sizeof(origin->address) :
					 HBA_IPV6_NETWORK_BYTES;

	return hash_of(origin->address, origin->is_local ? 0 : len);
}

/* A strong hash, so that an attacker finds no name with the key of another. */
static uint64_t
hash_of(const void *data, size_t len)
{
	uint8_t digest[SHA256_DIGEST_LENGTH];
	uint64_t key;

	if (SHA256(data, len, digest) == NULL)
		elog_fatal("SHA-256 is not available");
	memcpy(&key, digest, sizeof(key));
	return key;
}
