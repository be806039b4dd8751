/*
 * quota.h
 *    The quota on stored bytes.
 */
#ifndef REQUEST_QUOTA_H
#define REQUEST_QUOTA_H

#include "common/logop.h"
#include "storage/cow/store.h"
#include "utils/errcodes.h"

/*
 * Returns ERR_QUOTA_EXCEEDED if the operation would exceed the quota and root's
 * reserve, and ERR_TOO_MANY_LEASES if leases use up their share.  An operation
 * that stores nothing is always allowed.
 */
extern ErrCode quota_check(const StoreVersion *v, const LogOp *op);

/*
 * The limit on a user's leases, which a grant takes along to apply.  It is at
 * least 1, and falls as the leases of all users approach their total limit.
 */
extern uint32_t quota_leases_per_user(const StoreVersion *v);

/*
 * Returns ERR_LOGOUT_MEMORY if logouts have used up their share,
 * and that of this identity would need more.
 */
extern ErrCode quota_check_logout(const StoreVersion *v,
								  const Identity *identity);

#endif /* REQUEST_QUOTA_H */
