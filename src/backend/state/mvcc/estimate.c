/*
 * estimate.c
 *    How long apply will take for an operation, estimated before it is logged.
 *
 * An operation in the log must be applied, and applied again after a crash.
 * All other writers wait meanwhile.  So the raft worker estimates the cost
 * first, and lets expensive operations wait outside the log.  The unit is a
 * step: the time to visit one key, about 150 ns.
 *
 * The estimate reads the newest published version, and must be cheap itself.
 * The key tree knows the number of keys in a range, but not the length of their
 * values.  So at most LOOK_KEYS keys are visited (or as many versions of a key,
 * if the operation reads an old revision).  If there are more, the estimate is
 * the most that a transaction may read.
 *
 * The estimate decides when an operation is applied, never whether.  So members
 * need not agree on it.
 *
 * Operations that are logged but not yet applied may enlarge the values that
 * this one will read, and so may its own puts.  The estimate assumes the worst:
 * each key that a range may return has the largest of these values, but all
 * keys together no more than their sum.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "mvcc_internal.h"
#include "state/lease/lease.h"

/*
 * making a new version, its entry in the version log and its row in the tables
 */
#define CHANGE_STEPS 16
/*
 * This many bytes take a step.  Those of a response count too, although apply
 * passes most of them by reference (valueref.c).  The excess delays nobody for
 * long, because the charge ends when the operation is applied.
 */
#define BYTES_PER_STEP 32

/* puts or compares in a transaction that needs no estimate */
#define SMALL_OPS 8

#define LOOK_KEYS 256
#define POLL_MS 2

#define TXN_MAX_READ_STEPS \
	(MVCC_TXN_MAX_STEPS + MVCC_TXN_MAX_BYTES / BYTES_PER_STEP)

typedef struct Look
{
	const StoreVersion *v;
	const MvccUnapplied *unapplied;
	ReadBudget budget;		  /* one for all ranges of the operation */
	bool is_over;			  /* the budget is spent */
	ReadBudget delete_budget; /* one for all deletes */
} Look;

static bool copies_old_value(const PutOp *op);
static bool ops_are_small(const KvOp *ops, uint32_t n);
static uint64_t txn_steps(Look *look, const TxnOp *txn);
static uint64_t branch_steps(Look *look, const KvOp *ops, uint32_t n);
static uint64_t compare_steps(const Look *look, const CompareOp *op);
static uint64_t put_steps(Look *look, const PutOp *op);
static uint64_t range_steps(Look *look, const RangeOp *op);
static uint64_t new_bytes(const Look *look, const RangeOp *op);
static uint64_t delete_steps(Look *look, const DeleteOp *op);
static uint64_t lease_steps(const StoreVersion *v, int64_t id);
static uint64_t tombstone_steps(const StoreVersion *v, uint64_t nkeys,
								uint64_t nseen, uint64_t seen_bytes);
static uint64_t count_keys(const StoreVersion *v, const KeyRange *range);

/*
 * True for a few puts that do not read the old value, and for operations that
 * do not touch keys.  A delete and a revoke may remove any number of keys.
 */
bool
mvcc_is_small(const LogOp *op)
{
	const TxnOp *txn = &op->txn;

	if (op->kind == LOGOP_DELETE || op->kind == LOGOP_LEASE_REVOKE)
		return false;
	if (op->kind == LOGOP_PUT)
		return !copies_old_value(&op->put);
	if (op->kind != LOGOP_TXN)
		return true;
	for (uint32_t i = 0; i < txn->ncompares; i++)
	{
		if (i == SMALL_OPS || txn->compares[i].range.kind != KEYRANGE_POINT)
			return false;
	}
	return ops_are_small(txn->success, txn->nsuccess) &&
		   ops_are_small(txn->failure, txn->nfailure);
}

uint64_t
mvcc_estimate_steps(const StoreVersion *v, const LogOp *op,
					const MvccUnapplied *unapplied)
{
	Look look = {
		.v = v,
		.unapplied = unapplied,
		.budget =
			{
				.deadline_ms = clock_monotonic_ms() + POLL_MS,
				.max_steps = LOOK_KEYS,
				.max_bytes = UINT64_MAX,
			},
	};

	look.delete_budget = look.budget;
	switch (op->kind)
	{
		case LOGOP_PUT:
			return put_steps(&look, &op->put);
		case LOGOP_DELETE:
			return delete_steps(&look, &op->delete);
		case LOGOP_TXN:
			return txn_steps(&look, &op->txn);
		case LOGOP_LEASE_REVOKE:
			return lease_steps(v, op->lease.id);
		case LOGOP_COMPACT:
		case LOGOP_LEASE_GRANT:
		case LOGOP_LEASE_CHECKPOINT:
		case LOGOP_LEASE_RENEW:
		case LOGOP_ANY_AUTH:
		case LOGOP_ANY_TOKEN:
		case LOGOP_ANY_USAGE:
		case LOGOP_ANY_CLUSTER:
			break;
	}
	return CHANGE_STEPS;
}

/*
 * A put of a few bytes may write, or return, the large value that the key has.
 */
static bool
copies_old_value(const PutOp *op)
{
	return op->ignore_value || op->prev_kv;
}

/* True if there are only a few puts. */
static bool
ops_are_small(const KvOp *ops, uint32_t n)
{
	for (uint32_t i = 0; i < n; i++)
	{
		if (i == SMALL_OPS || ops[i].kind != KVOP_PUT ||
			copies_old_value(&ops[i].put))
			return false;
	}
	return true;
}

/* It is not known which branch will run, so the more expensive one counts. */
static uint64_t
txn_steps(Look *look, const TxnOp *txn)
{
	uint64_t success = branch_steps(look, txn->success, txn->nsuccess);
	uint64_t failure = branch_steps(look, txn->failure, txn->nfailure);
	uint64_t steps = success > failure ? success : failure;

	for (uint32_t i = 0; i < txn->ncompares; i++)
		steps += compare_steps(look, &txn->compares[i]);
	return steps;
}

/* Estimate the steps of one branch of a transaction. */
static uint64_t
branch_steps(Look *look, const KvOp *ops, uint32_t n)
{
	uint64_t reads = 0;
	uint64_t changes = 0;

	for (uint32_t i = 0; i < n; i++)
	{
		switch (ops[i].kind)
		{
			case KVOP_RANGE:
				reads += range_steps(look, &ops[i].range);
				break;
			case KVOP_PUT:
				changes += put_steps(look, &ops[i].put);
				break;
			case KVOP_DELETE:
				changes += delete_steps(look, &ops[i].delete);
				break;
			case KVOP_TXN:
				changes += txn_steps(look, &ops[i].txn);
				break;
		}
	}
	/* apply refuses a transaction that would read more */
	return changes + (reads < TXN_MAX_READ_STEPS ? reads : TXN_MAX_READ_STEPS);
}

/* Each key is compared with the end of the range, and each value with op's. */
static uint64_t
compare_steps(const Look *look, const CompareOp *op)
{
	uint64_t bytes = op->target == COMPARE_VALUE ? op->value.len : 0;
	uint64_t n;

	if (op->range.kind == KEYRANGE_POINT)
		return 1;
	if (op->range.kind == KEYRANGE_SPAN)
		bytes += op->range.end.len;
	n = size_min(1 + count_keys(look->v, &op->range), MVCC_TXN_MAX_STEPS);
	return n + n * bytes / BYTES_PER_STEP;
}

/* A put that returns or keeps the old value also reads it. */
static uint64_t
put_steps(Look *look, const PutOp *op)
{
	RangeOp old = {.range = keyrange_make(op->key, BYTES_EMPTY)};

	return CHANGE_STEPS + (copies_old_value(op) ? range_steps(look, &old) : 0);
}

/* Visit the keys that the range will visit, while the budget lasts. */
static uint64_t
range_steps(Look *look, const RangeOp *op)
{
	uint64_t max_visits = mvcc_range_max_visits(op);
	/* the response, or the sort, reads the values */
	bool needs_values =
		!op->count_only && (!op->keys_only || op->sort_target == SORT_BY_VALUE);
	uint64_t n = 0;
	uint64_t bytes = needs_values ? new_bytes(look, op) : 0;
	uint64_t most = needs_values ? TXN_MAX_READ_STEPS : MVCC_TXN_MAX_STEPS;
	RangeScan scan;
	const KvVersion *kv;

	if (look->is_over)
		return most;
	/* apply will refuse the range; its versions may be freed right now */
	if (op->revision > 0 && op->revision < look->v->compacted_revision)
		return 1;
	mvcc_scan_begin(&scan, look->v, &op->range, op->revision, &look->budget);
	while (n < max_visits && (kv = mvcc_scan_next(&scan)) != NULL)
	{
		n++;
		bytes += kvversion_key(kv).len;
		if (needs_values)
			bytes += kv->value_len;
	}
	look->is_over = scan.error != ERR_NONE;
	return look->is_over ? most : 1 + n + bytes / BYTES_PER_STEP;
}

/*
 * How many bytes the range may find beyond those in the version, because of
 * operations that will be applied before it.
 */
static uint64_t
new_bytes(const Look *look, const RangeOp *op)
{
	const MvccUnapplied *unapplied = look->unapplied;
	uint64_t nkeys = op->range.kind == KEYRANGE_POINT ? 1 :
					 op->limit > 0 && op->sort_target != SORT_BY_VALUE ?
														(uint64_t) op->limit :
														UINT64_MAX;

	if (op->revision > 0 && op->revision <= look->v->kv_revision)
		return 0;
	return unapplied->largest > 0 &&
				   nkeys < unapplied->total / unapplied->largest ?
			   nkeys * unapplied->largest :
			   unapplied->total;
}

static uint64_t
delete_steps(Look *look, const DeleteOp *op)
{
	uint64_t nkeys = count_keys(look->v, &op->range);
	uint64_t nseen = 0;
	uint64_t bytes = 0;
	uint64_t steps;
	RangeScan scan;
	const KvVersion *kv;

	mvcc_scan_begin(&scan, look->v, &op->range, 0, &look->delete_budget);
	for (; nseen < nkeys && (kv = mvcc_scan_next(&scan)) != NULL; nseen++)
		bytes += kvversion_key(kv).len;
	steps = tombstone_steps(look->v, nkeys, nseen, bytes);
	if (op->prev_kv)
		steps += range_steps(look, &(RangeOp) {.range = op->range});
	return steps;
}

static uint64_t
lease_steps(const StoreVersion *v, int64_t id)
{
	const LeaseEntry *lease = lease_find(v, id);
	uint64_t nseen = 0;
	uint64_t bytes = 0;
	LeaseKeyCursor cursor;

	if (lease == NULL)
		return 1;
	for (const KvVersion *kv = lease_keys_seek(lease, &cursor, BYTES_EMPTY);
		 kv != NULL && nseen < LOOK_KEYS;
		 kv = lease_keys_next(&cursor), nseen++)
		bytes += kvversion_key(kv).len;
	return tombstone_steps(v, lease_nkeys(lease), nseen, bytes);
}

/*
 * Each tombstone is a copy of its key.  A key that was not visited counts as
 * the longest one, but all together as no more than the store has.
 */
static uint64_t
tombstone_steps(const StoreVersion *v, uint64_t nkeys, uint64_t nseen,
				uint64_t seen_bytes)
{
	uint64_t bytes = seen_bytes + (nkeys - nseen) * v->longest_key;

	return 1 + CHANGE_STEPS * nkeys +
		   size_min(bytes, v->tombstones_due) / BYTES_PER_STEP;
}

/*
 * How many keys live in a range at the newest revision; visits none of them.
 */
static uint64_t
count_keys(const StoreVersion *v, const KeyRange *range)
{
	ReadBudget unlimited = {0};
	RangeScan scan;

	mvcc_scan_begin(&scan, v, range, 0, &unlimited);
	return mvcc_scan_count_rest(&scan);
}
