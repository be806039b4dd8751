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
 * all leases together get only a part of the quota.  When it is used up, there
 * are no new leases, but puts go on and no alarm is raised.
 */
#include "server.h"

/* lib and utils */
#include "utils/guc.h"

/* this layer and below */
#include "quota.h"
#include "state/lease/lease.h"

/* leases may take one part in LEASE_SHARE of the quota */
#define LEASE_SHARE 8
/* by default, one user may take one part in USER_SHARE of that */
#define USER_SHARE 4
#define DEFAULT_MAX_USER_LEASES 1000000

ErrCode
quota_check(const StoreVersion *v, const LogOp *op)
{
	uint64_t cost = logop_cost(op);
	uint64_t quota;

	if (cost == 0)
		return ERR_NONE;
	quota = (uint64_t) guc_effective_quota();
	if (op->kind == LOGOP_LEASE_GRANT &&
		v->leases.nitems >= quota / LEASE_SHARE / LEASE_LIVE_BYTES)
		return ERR_TOO_MANY_LEASES;
	if (v->live_bytes > quota || cost > quota - v->live_bytes)
		return ERR_QUOTA_EXCEEDED;
	return ERR_NONE;
}

uint32_t
quota_leases_per_user(void)
{
	int64_t share =
		guc_effective_quota() / LEASE_SHARE / USER_SHARE / LEASE_LIVE_BYTES;

	if (guc_max_leases_per_user > 0)
		return (uint32_t) guc_max_leases_per_user;
	if (share > DEFAULT_MAX_USER_LEASES)
		return DEFAULT_MAX_USER_LEASES;
	return share > 0 ? (uint32_t) share : 1;
}
