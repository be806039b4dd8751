/*
 * quota.c
 *    The quota on stored bytes.
 *
 * The backend checks the quota on the version on which it checks the
 * permissions.  Requests that are on their way at the same time do not see each
 * other, so together they can exceed the quota.  Shared memory has room for
 * that (guc_effective_shared_memory).  An operation that frees space is never
 * refused.
 *
 * Every user may grant leases, even without permission to write any key.  So
 * all leases together get only a part of the capacity (storage/ipc/capacity.h).
 * When it is used up, there are no new leases, but puts go on and no alarm is
 * raised.  Leases do not count toward the quota, because no prefix pays for
 * them: they would take room that the limits of the prefixes have promised.
 *
 * A user gets a lease only while more leases are free than that user holds.  So
 * the users who hold the most are refused first, and leave room for the others.
 * This is the dynamic threshold that network switches use for shared buffers.
 *
 * Logouts do not count toward the quota, because nobody can delete them.  They
 * get a part of the capacity too.
 */
#include "server.h"

/* lib and utils */
#include "utils/guc.h"

/* this layer and below */
#include "authstore/revokedtoken.h"
#include "request/quota.h"
#include "state/lease/lease.h"
#include "storage/ipc/raftstatus.h"

#define DEFAULT_MAX_USER_LEASES 1000000

static uint64_t free_leases(const StoreVersion *v);

ErrCode
quota_check(const StoreVersion *v, const LogOp *op)
{
	uint64_t cost = logop_cost(op);
	uint64_t quota;

	if (cost == 0)
		return ERR_NONE;
	quota = (uint64_t) raftstatus_quota_bytes();
	/* root's reserve; raftworker/submission.c stops the other users earlier */
	if (v->auth_enabled)
		quota += quota / CAPACITY_ROOT_PART;
	if (op->kind == LOGOP_LEASE_GRANT && free_leases(v) == 0)
		return ERR_TOO_MANY_LEASES;
	if (v->live_bytes > quota || cost > quota - v->live_bytes)
		return ERR_QUOTA_EXCEEDED;
	return ERR_NONE;
}

ErrCode
quota_check_logout(const StoreVersion *v, const Identity *identity)
{
	const uint64_t share = raftstatus_capacity_bytes() / CAPACITY_LOGOUTS_PART;

	return revokedtoken_has_room(v, identity, share) ? ERR_NONE :
													   ERR_LOGOUT_MEMORY;
}

uint32_t
quota_leases_per_user(const StoreVersion *v)
{
	uint64_t share = raftstatus_capacity_bytes() / CAPACITY_LEASES_PART /
					 CAPACITY_USER_PART / LEASE_SHARE_BYTES;

	if (guc_max_leases_per_user > 0)
		share = (uint64_t) guc_max_leases_per_user;
	else if (share > DEFAULT_MAX_USER_LEASES)
		share = DEFAULT_MAX_USER_LEASES;
	return (uint32_t) size_max(1, size_min((size_t) share, free_leases(v)));
}

/* How many more leases fit into their share, next to their owners' names. */
static uint64_t
free_leases(const StoreVersion *v)
{
	const uint64_t share = raftstatus_capacity_bytes() / CAPACITY_LEASES_PART;

	return size_less(size_less(share, v->lease_owner_bytes) / LEASE_SHARE_BYTES,
					 v->leases.nitems);
}
