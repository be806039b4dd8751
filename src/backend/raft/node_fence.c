/*
 * node_fence.c
 *	  Keeps a delayed change of a user or role from undoing a later one.
 *
 * A follower cannot take back a proposal that it has sent, and the network may
 * deliver the proposal long after its client has given up.  So such a command
 * has a base index, which its member had applied while the client still waited.
 * The leader drops the command if the log has a change of the same object behind
 * that index.  If the client still waits, its backend proposes the command
 * again with a newer base index (request/request.c).
 *
 * Changes from the command's own member do not count, because a member keeps
 * the order of its proposals.  So many changes of one role can be under way.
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
	uint64_t	origin;			/* the node that has proposed it */
	uint64_t	index;
	uint64_t	other_index;	/* of the last change from another origin */
} LastChange;

static bool is_overtaken(const Fences *fences, const CommandFence *fence,
						 uint64_t origin);

void
fences_reset(RaftNode *node, uint64_t term_start)
{
	free(node->fences.changes);
	node->fences = (Fences) {.term_start = term_start};
}

/*
 * May the leader append this command of `origin` at `index`?  If so, the command
 * counts as appended.
 */
bool
fences_admit(RaftNode *node, Bytes command, uint64_t origin, uint64_t index)
{
	Fences	   *fences = &node->fences;
	CommandFence fence;
	LastChange *last;

	if (node->ops.get_fence == NULL || !node->ops.get_fence(command, &fence))
		return true;
	Assert(fence.nobjects > 0 && fence.nobjects <= COMMAND_FENCE_OBJECTS);
	if (fences->changes == NULL)
		fences->changes = xcalloc(NBUCKETS, sizeof(*fences->changes));
	if (fence.base_index != 0 && is_overtaken(fences, &fence, origin))
		return false;
	last = &fences->changes[fence.objects[0] % NBUCKETS];
	if (last->origin != origin)
		last->other_index = last->index;
	last->origin = origin;
	last->index = index;
	return true;
}

static bool
is_overtaken(const Fences *fences, const CommandFence *fence, uint64_t origin)
{
	for (uint32_t i = 0; i < fence->nobjects; i++)
	{
		const LastChange *last = &fences->changes[fence->objects[i] % NBUCKETS];

		if ((last->origin == origin ? last->other_index : last->index) > fence->base_index)
			return true;
	}
	return fences->term_start > fence->base_index;
}
