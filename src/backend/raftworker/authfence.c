/*
 * authfence.c
 *    Which user or role a change concerns, and the order of such changes within
 *    this member.
 *
 * raft/node_fence.c keeps a change from undoing later changes of other members.
 * But within a member a backend may stall just before it submits a change,
 * while its client gives up and makes a later change through another backend.
 * All backends have one clock.  So each change says when its client still
 * waited, and is dropped if a change with a later time has been taken for the
 * same object.
 *
 * Thread: consensus.
 */
#include "server.h"

/* libraries */
#include <isa-l/crc.h>

/* lib and utils */
#include "lib/array.h"
#include "utils/clock.h"

/* this layer and below */
#include "raftworker/worker_internal.h"

#define NBUCKETS 4096

typedef enum AuthObject
{
	OBJECT_AUTH_ENABLED,
	OBJECT_USER,
	OBJECT_ROLE,
	OBJECT_CERTIFICATE,
	OBJECT_LIMIT,
	OBJECT_ALL /* LOGOP_PERMISSIONS may change any user and role */
} AuthObject;

/* LogOp.base_us of the last change that was taken; objects share buckets */
static uint64_t latest_us[NBUCKETS];

/* CommandFence.objects of the last result of fence_of() */
static uint32_t *objects;
static uint32_t objects_cap;

static CommandFence fence_of(const LogOp *op);
static uint32_t add_objects(CommandFence *fence, AuthObject kind, Bytes names);
static void add_object(CommandFence *fence, AuthObject kind, Bytes name);

/*
 * May the operation join the batch?  Returns ERR_NONE and clears op->base_us,
 * or ERR_PROPOSAL_DROPPED.
 */
ErrCode
authfence_admit(LogOp *op)
{
	uint64_t base_us = op->base_us;
	CommandFence fence;

	if (!logop_changes_auth(op->kind))
		return ERR_NONE;
	/* a time in the future would hold the object up */
	if (base_us == 0 || base_us > (uint64_t) clock_monotonic_us())
		base_us = (uint64_t) clock_monotonic_us();
	fence = fence_of(op);
	for (uint32_t i = 0; i < fence.nobjects; i++)
	{
		if (latest_us[fence.objects[i] % NBUCKETS] > base_us)
			return ERR_PROPOSAL_DROPPED;
	}
	for (uint32_t i = 0; i < fence.nchanged; i++)
		latest_us[fence.objects[i] % NBUCKETS] = base_us;
	op->base_us = 0;
	return ERR_NONE;
}

/* NodeOps.get_fence */
bool
authfence_get(Bytes command, CommandFence *fence)
{
	LogOp op;

	/* These kinds have no arrays, so decoding needs no memory. */
	if (!logop_changes_auth(logop_peek_kind(command)) ||
		!logop_decode(command, &op, NULL))
		return false;
	*fence = fence_of(&op);
	return true;
}

static CommandFence
fence_of(const LogOp *op)
{
	CommandFence fence = {.base_index = op->base_index, .nchanged = 1};
	AuthTarget target = logop_auth_target(op);

	if (target.statement != NULL)
	{
		const uint32_t nusers =
			add_objects(&fence, OBJECT_USER, target.statement->users);
		const uint32_t nroles =
			add_objects(&fence, OBJECT_ROLE, target.statement->roles);

		fence.nchanged = nusers > 0 ? nusers : nroles;
	}
	if (target.user != NULL)
		add_object(&fence, OBJECT_USER, *target.user);
	if (target.role != NULL)
		add_object(&fence, OBJECT_ROLE, *target.role);
	if (target.certificate != NULL)
		add_object(&fence, OBJECT_CERTIFICATE, target.certificate->serial);
	if (target.prefix != NULL)
		add_object(&fence, OBJECT_LIMIT, *target.prefix);
	add_object(&fence, target.is_mode ? OBJECT_AUTH_ENABLED : OBJECT_ALL,
			   BYTES_EMPTY);
	return fence;
}

/* Add each of a statement's names, and return their number. */
static uint32_t
add_objects(CommandFence *fence, AuthObject kind, Bytes names)
{
	uint32_t n = 0;
	Bytes name;

	for (Cursor cur = cursor_make(names); cursor_get_bytes(&cur, &name); n++)
		add_object(fence, kind, name);
	return n;
}

static void
add_object(CommandFence *fence, AuthObject kind, Bytes name)
{
	array_reserve(NULL, objects, objects_cap, fence->nobjects + 1);
	fence->objects = objects;
	objects[fence->nobjects++] =
		crc32_iscsi((uint8_t *) (uintptr_t) name.data, (int) name.len, kind);
}
