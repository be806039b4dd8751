/*
 * prefixsize.c
 *    Counts the bytes that are stored under a prefix, history included.
 */
#include "server.h"

/* this layer and below */
#include "state/lease/lease.h"
#include "state/mvcc/mvcc.h"
#include "state/mvcc/prefixsize.h"

/*
 * What a version counts beside key and value.  Apply decides by this number,
 * so it must not follow sizeof(KvVersion).
 */
#define VERSION_BYTES 64

/* a walk over the puts of an operation */
typedef struct Costing
{
	const StoreVersion *v;
	Bytes prefix;
	bool counts_tombstones;
} Costing;

static uint64_t op_cost(Costing *costing, const LogOp *op);
static uint64_t txn_cost(Costing *costing, const TxnOp *txn);
static uint64_t branch_cost(Costing *costing, const KvOp *ops, uint32_t n);
static uint64_t put_cost(Costing *costing, const PutOp *put);

/* A tombstone counts like an empty value. */
uint64_t
prefixsize_of_version(const KvVersion *kv)
{
	return VERSION_BYTES + kvversion_key(kv).len + kv->value_len;
}

uint64_t
prefixsize_cost(const StoreVersion *v, const LogOp *op, Bytes prefix)
{
	return op_cost(&(Costing) {.v = v, .prefix = prefix}, op);
}

/*
 * An overwrite needs no further tombstone, but finding that out costs a search.
 */
uint64_t
prefixsize_claim(const StoreVersion *v, const LogOp *op)
{
	if (op->kind == LOGOP_LEASE_GRANT)
		return LEASE_LIVE_BYTES;
	return op_cost(&(Costing) {.v = v, .counts_tombstones = true}, op);
}

static uint64_t
op_cost(Costing *costing, const LogOp *op)
{
	if (op->kind == LOGOP_PUT)
		return put_cost(costing, &op->put);
	return op->kind == LOGOP_TXN ? txn_cost(costing, &op->txn) : 0;
}

static uint64_t
txn_cost(Costing *costing, const TxnOp *txn)
{
	uint64_t success = branch_cost(costing, txn->success, txn->nsuccess);
	uint64_t failure = branch_cost(costing, txn->failure, txn->nfailure);

	return success > failure ? success : failure;
}

static uint64_t
branch_cost(Costing *costing, const KvOp *ops, uint32_t n)
{
	uint64_t cost = 0;

	for (uint32_t i = 0; i < n; i++)
	{
		if (ops[i].kind == KVOP_PUT)
			cost += put_cost(costing, &ops[i].put);
		else if (ops[i].kind == KVOP_TXN)
			cost += txn_cost(costing, &ops[i].txn);
	}
	return cost;
}

/* A put with ignore_value is short, but stores the old value once more. */
static uint64_t
put_cost(Costing *costing, const PutOp *put)
{
	uint64_t bare = VERSION_BYTES + put->key.len;
	const KvVersion *old;

	if (!bytes_begin_with(put->key, costing->prefix))
		return 0;
	old = put->ignore_value ? mvcc_get(costing->v, put->key, 0) : NULL;
	return (costing->counts_tombstones ? 2 * bare : bare) +
		   (old != NULL ? old->value_len : put->value.len);
}
