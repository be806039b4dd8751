/*
 * owners.h
 *    The limits of users on leases, and of roles on bytes.
 */
#ifndef STATE_APPLY_OWNERS_H
#define STATE_APPLY_OWNERS_H

#include "authstore/authstore.h"
#include "common/logop.h"
#include "storage/cow/store.h"
#include "utils/errcodes.h"

/* Of the limits on an operation, the one that leaves the least room. */
typedef struct TightestLimit
{
	const RoleEntry *role; /* NULL: no limit concerns the operation */
	Bytes prefix;
	int64_t left_bytes; /* after the operation; negative: it is refused */
} TightestLimit;

/*
 * ERR_BYTE_LIMIT if the puts of op exceed a limit of one of its user's roles.
 * *tightest borrows from v.  Any process may call this on a pinned version.
 */
extern ErrCode owners_check_bytes(const StoreVersion *v, const LogOp *op,
								  TightestLimit *tightest);

/* The number of limits that owners_check_bytes() checks for this identity. */
extern uint64_t owners_count_limits(const StoreVersion *v,
									const Identity *identity);

/* ---- Thread: apply ---- */

/*
 * Count the usage of each limited prefix.  Call this when limits have changed.
 */
extern void owners_choose_prefixes(StoreVersion *draft);

/* lease_grant() for the user of op, or ERR_LEASE_LIMIT. */
extern ErrCode owners_grant_lease(StoreVersion *draft, const LogOp *op);

/* The ids of a user's leases, allocated in mcx.  Returns their number. */
extern size_t owners_list_leases(const StoreVersion *draft, Bytes user,
								 MemContext *mcx, int64_t **ids);

#endif /* STATE_APPLY_OWNERS_H */
