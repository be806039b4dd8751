/*
 * reserve.h
 *	  Shares the last part of the quota among the users.
 */
#ifndef RAFT_WORKER_RESERVE_H
#define RAFT_WORKER_RESERVE_H

#include "common/logop.h"
#include "utils/errcodes.h"

/*
 * Charge an operation to its user, or return ERR_NO_SPACE.  The caller has
 * checked that the identity is proved.  unapplied_bytes: of the entries that
 * will be applied before this one.
 */
extern ErrCode reserve_admit(const LogOp *op, uint64_t unapplied_bytes);

#endif							/* RAFT_WORKER_RESERVE_H */
