/*
 * owners.h
 *    The limits of users on leases, and of roles on bytes.
 */
#ifndef STATE_APPLY_OWNERS_H
#define STATE_APPLY_OWNERS_H

#include "common/logop.h"
#include "storage/cow/store.h"
#include "utils/errcodes.h"

/*
 * ERR_BYTE_LIMIT if the puts of op exceed a limit of one of its user's roles.
 */
extern ErrCode owners_check_bytes(const StoreVersion *draft, const LogOp *op);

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
