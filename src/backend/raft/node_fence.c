/*
 * node_fence.c
 *    Keeps a delayed change of a user or role from undoing a later one.
 *
 * A follower cannot take back a proposal that it has sent, and the network may
 * deliver the proposal long after its client has given up.  So such a command
 * has a base index, which its member had applied while the client still waited.
 * The leader drops the command if the log has a change of the same object
 * behind that index.  If the client still waits, its backend proposes the
 * command again with a newer base index (request/request.c).
 *
 * Changes from the command's own member do not count, because a member keeps
 * the order of its proposals (raftworker/authfence.c).  So many changes of one
 * role can be under way.
 *
 * A member that changes an object again and again would cause each attempt of
 * another member to be dropped.  So a drop reserves the object for the dropped
 * command's member, until its next attempt or for an election timeout.  One
 * further member can wait for the reservation.
 *
 * Only the leader decides, and the log records its decision.  So the table here
 * is no replicated state, and it may err towards dropping: objects share
 * buckets, and all changes of earlier terms count for every object.
 */
#include "server.h"

/* lib and utils */
#include "utils/mmgr.h"

/* this layer and below */
#include "node_internal.h"

#define NBUCKETS 4096

typedef struct LastChange
{
	uint64_t origin; /* the node that has proposed it */
	uint64_t index;
	uint64_t other_index; /* of the last change from another origin */

	uint64_t reserved_for; /* an origin; counts until reserved_until_ms */
	uint64_t reserved_until_ms;
	uint64_t next_for; /* the origin that gets the next reservation; 0: none */
} LastChange;

static bool must_drop(RaftNode *node, const CommandFence *fence,
					  uint64_t origin);
static bool holds_reservation(const RaftNode *node, const CommandFence *fence,
							  uint64_t origin);
static void request_reservation(const RaftNode *node, LastChange *last,
								uint64_t origin);
static void set_reservation(const RaftNode *node, LastChange *last,
							uint64_t origin);
static bool is_reserved(const RaftNode *node, const LastChange *last);
static LastChange *last_change(const RaftNode *node, uint32_t object);

void
node_fence_reset(RaftNode *node, uint64_t term_start)
{
	free(node->fences.changes);
	node->fences = (Fences) {.term_start = term_start};
}

/*
 * May the leader append this command of `origin` at `index`?  If so, the
 * command counts as appended.
 */
bool
node_fence_admit(RaftNode *node, Bytes command, uint64_t origin, uint64_t index)
{
	Fences *fences = &node->fences;
	CommandFence fence;
	LastChange *last;

	if (node->ops.get_fence == NULL || !node->ops.get_fence(command, &fence))
		return true;
	Assert(fence.nchanged > 0 && fence.nchanged <= fence.nobjects);
	if (fences->changes == NULL)
		fences->changes = xcalloc(NBUCKETS, sizeof(*fences->changes));
	if (fence.base_index != 0 && must_drop(node, &fence, origin))
		return false;
	for (uint32_t i = 0; i < fence.nobjects; i++)
	{
		last = last_change(node, fence.objects[i]);
		if (is_reserved(node, last) && last->reserved_for == origin)
			set_reservation(node, last, last->next_for);
	}
	for (uint32_t i = 0; i < fence.nchanged; i++)
	{
		last = last_change(node, fence.objects[i]);
		if (last->origin != origin)
			last->other_index = last->index;
		last->origin = origin;
		last->index = index;
	}
	return true;
}

/* Also requests a reservation of each object that blocks the command. */
static bool
must_drop(RaftNode *node, const CommandFence *fence, uint64_t origin)
{
	bool drops = node->fences.term_start > fence->base_index;
	const bool yields = !holds_reservation(node, fence, origin);

	for (uint32_t i = 0; i < fence->nobjects; i++)
	{
		LastChange *last = last_change(node, fence->objects[i]);
		uint64_t index =
			last->origin == origin ? last->other_index : last->index;

		if (index > fence->base_index ||
			(yields && i < fence->nchanged && is_reserved(node, last)))
		{
			request_reservation(node, last, origin);
			drops = true;
		}
	}
	return drops;
}

/*
 * Is one of the objects that the command changes reserved for its origin?  One
 * is enough, or two commands could each wait for the other's reservation.
 */
static bool
holds_reservation(const RaftNode *node, const CommandFence *fence,
				  uint64_t origin)
{
	for (uint32_t i = 0; i < fence->nchanged; i++)
	{
		const LastChange *last = last_change(node, fence->objects[i]);

		if (is_reserved(node, last) && last->reserved_for == origin)
			return true;
	}
	return false;
}

static void
request_reservation(const RaftNode *node, LastChange *last, uint64_t origin)
{
	if (!is_reserved(node, last))
		set_reservation(node, last, origin);
	else if (last->reserved_for != origin && last->next_for == 0)
		last->next_for = origin;
}

/* origin 0 ends the reservation. */
static void
set_reservation(const RaftNode *node, LastChange *last, uint64_t origin)
{
	last->reserved_for = origin;
	last->reserved_until_ms =
		origin != 0 ? node->now_ms + node->election_timeout_ms : 0;
	last->next_for = 0;
}

static bool
is_reserved(const RaftNode *node, const LastChange *last)
{
	return node->now_ms < last->reserved_until_ms;
}

static LastChange *
last_change(const RaftNode *node, uint32_t object)
{
	return &node->fences.changes[object % NBUCKETS];
}
