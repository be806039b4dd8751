/*
 * logop_cost.c
 *    Estimates how many bytes an operation adds to the store.
 *
 * The estimate is etcd's (doc/internals/etcd-data.md 8).  While the alarm
 * NOSPACE is on, apply refuses operations with a cost.  So the estimate depends
 * on the operation alone, and every member gets the same result.
 */
#include "server.h"

/* this layer and below */
#include "common/logop.h"

/* the size of a stored version without key and value */
#define PUT_OVERHEAD_BYTES 256
#define LEASE_GRANT_BYTES 64

static uint64_t put_cost(const PutOp *put);
static uint64_t txn_cost(const TxnOp *txn);
static uint64_t branch_cost(const KvOp *ops, uint32_t n);

uint64_t
logop_cost(const LogOp *op)
{
	switch (op->kind)
	{
		case LOGOP_PUT:
			return put_cost(&op->put);
		case LOGOP_TXN:
			return txn_cost(&op->txn);
		case LOGOP_LEASE_GRANT:
			return LEASE_GRANT_BYTES;
		case LOGOP_ANY_FOLLOW:
			return op->follow.keys.items.len +
				   op->follow.keys.n * PUT_OVERHEAD_BYTES +
				   op->follow.leases.n * LEASE_GRANT_BYTES;
		case LOGOP_DELETE:
		case LOGOP_COMPACT:
		case LOGOP_LEASE_REVOKE:
		case LOGOP_LEASE_CHECKPOINT:
		case LOGOP_ANY_AUTH:
		case LOGOP_ANY_TOKEN:
		case LOGOP_ANY_USAGE:
		case LOGOP_ANY_CLUSTER:
			break;
	}
	return 0;
}

static uint64_t
put_cost(const PutOp *put)
{
	return PUT_OVERHEAD_BYTES + put->key.len + put->value.len;
}

/* Only one branch runs, and the more expensive one counts. */
static uint64_t
txn_cost(const TxnOp *txn)
{
	uint64_t success = branch_cost(txn->success, txn->nsuccess);
	uint64_t failure = branch_cost(txn->failure, txn->nfailure);

	return success > failure ? success : failure;
}

static uint64_t
branch_cost(const KvOp *ops, uint32_t n)
{
	uint64_t cost = 0;

	for (uint32_t i = 0; i < n; i++)
	{
		if (ops[i].kind == KVOP_PUT)
			cost += put_cost(&ops[i].put);
		else if (ops[i].kind == KVOP_TXN)
			cost += txn_cost(&ops[i].txn);
	}
	return cost;
}
