/*
 * owners.h
 *    The limits of users on leases and on stored bytes.
 */
#ifndef STATE_APPLY_OWNERS_H
#define STATE_APPLY_OWNERS_H

#include "authstore/authstore.h"
#include "common/logop.h"
#include "state/mvcc/prefixlimit.h"
#include "storage/cow/store.h"
#include "utils/errcodes.h"

/*
 * ERR_BYTE_LIMIT if the puts of op exceed a limit that applies to this writer.
 * *tightest borrows from v.  Any process may call this on a pinned version.
 */
extern ErrCode owners_check_bytes(const StoreVersion *v, const Identity *writer,
								  const LogOp *op, TightestLimit *tightest);

/* The error that owners_grant_lease() would return.  For any process. */
extern ErrCode owners_check_lease(const StoreVersion *v, const LogOp *op);

/* ---- Thread: apply ---- */

/* lease_grant() for the user of op, or ERR_LEASE_LIMIT. */
extern ErrCode owners_grant_lease(StoreVersion *draft, const LogOp *op);

/* The ids of a user's leases, allocated in mcx.  Returns their number. */
extern size_t owners_list_leases(const StoreVersion *draft, Bytes user,
								 MemContext *mcx, int64_t **ids);

#endif /* STATE_APPLY_OWNERS_H */
