/*
 * kvrequest.h
 *    Converts protobuf requests to key-value operations.
 *
 * Each function checks the fields of the request, in etcd's order, and returns
 * the first error.  The Bytes of the result borrow from the message.
 */
#ifndef COMMAND_KVREQUEST_H
#define COMMAND_KVREQUEST_H

#include "etcdserverpb.pb-c.h"

#include "common/kvop.h"
#include "common/logop.h"
#include "utils/errcodes.h"
#include "utils/mmgr.h"

/* the outermost transaction counts as one level, as in logop_decode() */
#define KVREQUEST_MAX_TXN_DEPTH LOGOP_MAX_TXN_DEPTH

extern ErrCode kvrequest_range(const Etcdserverpb__RangeRequest *message,
							   RangeOp *op);
extern ErrCode kvrequest_put(const Etcdserverpb__PutRequest *message,
							 PutOp *op);
extern ErrCode kvrequest_delete(const Etcdserverpb__DeleteRangeRequest *message,
								DeleteOp *op);

/*
 * Converts nested transactions as well.  Arrays are allocated in mcx.  max_ops
 * is guc_max_txn_ops.
 */
extern ErrCode kvrequest_txn(const Etcdserverpb__TxnRequest *message,
							 uint64_t max_ops, MemContext *mcx, TxnOp *op);

/*
 * ERR_DUPLICATE_KEY if a branch of the transaction puts a key twice, or puts
 * and deletes the same key (txndup.c).
 */
extern ErrCode txndup_check(const TxnOp *txn);

#endif /* COMMAND_KVREQUEST_H */
