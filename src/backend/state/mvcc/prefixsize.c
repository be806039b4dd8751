/*
 * prefixsize.c
 *    Counts the bytes that are stored under a prefix, history included.
 */
#include "server.h"

/* lib and utils */
#include "utils/guc.h"

/* this layer and below */
#include "common/dataformat.h"
#include "state/lease/lease.h"
#include "state/mvcc/author.h"
#include "state/mvcc/mvcc.h"
#include "state/mvcc/prefixsize.h"

/* From this format on, a prefix is counted like the quota. */
#define FORMAT_PREFIX_LIKE_QUOTA 9
ASSERT_FORMAT_IS_NEWEST(FORMAT_PREFIX_LIKE_QUOTA);

/* in format 8, what any version, even a tombstone, adds to key and value */
#define OLD_VERSION_BYTES 64

/* what a claim reserves for a version beside key and value */
#define CLAIM_VERSION_BYTES 64
static_assert(CLAIM_VERSION_BYTES >= KVVERSION_QUOTA_BYTES,
			  "a claim must cover the quota");

/* a walk over the puts of an operation */
typedef struct Costing
{
	const StoreVersion *v; /* NULL: any old value may be the longest */
	Bytes prefix;
	bool counts_tombstones;
	size_t version_bytes; /* what a version counts beside key and value */
	size_t name_bytes;	  /* what each put counts for its author */
} Costing;

static uint64_t op_cost(Costing *costing, const LogOp *op);
static uint64_t txn_cost(Costing *costing, const TxnOp *txn);
static uint64_t branch_cost(Costing *costing, const KvOp *ops, uint32_t n);
static uint64_t put_cost(Costing *costing, const PutOp *put);

/* Limits that add up to less than the quota must keep it from filling. */
uint64_t
prefixsize_of_version(const StoreVersion *v, const KvVersion *kv)
{
	if (v->format < FORMAT_PREFIX_LIKE_QUOTA)
		return OLD_VERSION_BYTES + kvversion_key(kv).len + kv->value_len;
	return author_version_quota_bytes(kv);
}

/* This must predict prefixsize_of_version() for each put. */
uint64_t
prefixsize_cost(const StoreVersion *v, const Identity *writer, const LogOp *op,
				Bytes prefix)
{
	Costing costing = {
		.v = v, .prefix = prefix, .version_bytes = OLD_VERSION_BYTES};

	if (v->format >= FORMAT_PREFIX_LIKE_QUOTA)
	{
		costing.version_bytes = KVVERSION_QUOTA_BYTES;
		costing.name_bytes =
			author_name_quota_bytes(attribution_make(writer, 0).user);
	}
	return op_cost(&costing, op);
}

/*
 * An overwrite needs no further tombstone, but finding that out costs a search.
 */
uint64_t
prefixsize_claim(const StoreVersion *v, const LogOp *op, Bytes author)
{
	Costing costing = {.v = v,
					   .counts_tombstones = true,
					   .version_bytes = CLAIM_VERSION_BYTES,
					   .name_bytes = author_name_quota_bytes(author)};

	if (op->kind == LOGOP_LEASE_GRANT)
		return LEASE_SHARE_BYTES;
	return op_cost(&costing, op);
}

/* Only ignore_value can make this exceed the length of the request. */
uint64_t
prefixsize_net_bytes(const StoreVersion *v, const LogOp *op)
{
	Assert(v != NULL);
	return op_cost(&(Costing) {.v = v}, op);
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
	uint64_t bare = costing->version_bytes + put->key.len;
	uint64_t value_bytes = put->value.len;
	const KvVersion *old;

	if (!bytes_begin_with(put->key, costing->prefix))
		return 0;
	if (put->ignore_value && costing->v == NULL)
		value_bytes = (uint64_t) guc_max_request_bytes;
	else if (put->ignore_value &&
			 (old = mvcc_get(costing->v, put->key, 0)) != NULL)
		value_bytes = old->value_len;
	return (costing->counts_tombstones ? 2 * bare : bare) + value_bytes +
		   costing->name_bytes;
}
