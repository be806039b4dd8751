/*
 * reserve.h
 *	  Shares the last part of the quota among the users.
 */
#ifndef RAFT_WORKER_RESERVE_H
#define RAFT_WORKER_RESERVE_H

#include "common/logop.h"
#include "utils/errcodes.h"

/*
 * Charge an operation to its user and set its ceiling, or return ERR_NO_SPACE.
 * The caller has checked that the identity is proved.
 */
extern ErrCode reserve_admit(LogOp *op);

#endif							/* RAFT_WORKER_RESERVE_H */
