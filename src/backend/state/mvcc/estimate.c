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
#include "state/mvcc/prefixlimit.h"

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

/*
 * Finding the encryption key of a value, at worst.  It counts even without
 * memory_encryption, because other members may have that setting on.
 */
#define DECRYPT_STEPS 16
/* the searches for both ends of a range, in both passes, and its response */
#define RANGE_STEPS 8
/* a key's share of a sort */
#define SORTED_KEY_STEPS 2
/*
 * Sorts by value may read this much of a transaction's own puts.  With the
 * default settings, no transaction without nesting gets there.
 */
#define MAX_OWN_SORTED_BYTES (4 * (uint64_t) MVCC_TXN_MAX_BYTES)

/* puts or compares in a transaction that needs no estimate */
#define SMALL_OPS 8

#define LOOK_KEYS 256
#define POLL_MS 2

#define TXN_MAX_BYTE_STEPS (MVCC_TXN_MAX_BYTES / BYTES_PER_STEP)

/* what is known of a transaction without the store; all branches together */
typedef struct TxnShape
{
	uint64_t nputs;
	uint64_t put_value_bytes;
	uint64_t nranges;
	uint64_t nvalue_sorts;
	uint64_t max_visits;	/* of keys and versions, by compares and ranges */
	uint64_t max_decrypted; /* values */
	uint64_t nkept_values;	/* puts with ignore_value */
	unsigned nesting;		/* 0: it contains no transaction */
} TxnShape;

typedef struct Look
{
	const StoreVersion *v;
	const MvccUnapplied *unapplied;
	ReadBudget budget;		  /* one for all ranges of the operation */
	bool is_over;			  /* the budget is spent */
	unsigned nesting;		  /* as in TxnShape */
	ReadBudget delete_budget; /* one for all deletes */
} Look;

static bool copies_old_value(const PutOp *op);
static bool ops_are_small(const KvOp *ops, uint32_t n);
static void shape_add_txn(TxnShape *shape, const TxnOp *txn, unsigned nesting);
static void shape_add_op(TxnShape *shape, const KvOp *op, unsigned nesting);
static uint64_t max_visits_of(const KeyRange *range, int64_t revision);
static uint64_t outer_txn_steps(Look *look, const TxnOp *txn);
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
 * do not touch keys.  A delete and a revoke may remove any number of keys, and
 * a compaction may visit thousands of versions.
 */
bool
mvcc_is_small(const LogOp *op)
{
	const TxnOp *txn = &op->txn;

	if (op->kind == LOGOP_DELETE || op->kind == LOGOP_LEASE_REVOKE ||
		op->kind == LOGOP_COMPACT || op->kind == LOGOP_FOLLOW)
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
				.limit.deadline_ms = clock_monotonic_ms() + POLL_MS,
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
			return outer_txn_steps(&look, &op->txn);
		case LOGOP_LEASE_REVOKE:
			return lease_steps(v, op->lease.id);
		case LOGOP_COMPACT:
			/* prefixlimit_count_compaction() */
			if (v->prefix_limits.nitems > 0)
				return v->prefix_limits.nitems +
					   2 * size_min(v->log.end - v->log.first,
									PREFIXLIMIT_SECTION_VERSIONS);
			break;
		case LOGOP_ANY_FOLLOW:
			return CHANGE_STEPS * (1 + op->follow.keys.n + op->follow.leases.n);
		case LOGOP_LEASE_GRANT:
		case LOGOP_LEASE_CHECKPOINT:
		case LOGOP_ANY_AUTH:
		case LOGOP_ANY_TOKEN:
		case LOGOP_ANY_USAGE:
		case LOGOP_ANY_CLUSTER:
			break;
	}
	return CHANGE_STEPS;
}

/*
 * Deletes do not count here: a key is deleted only once, and its put was
 * charged. A put with ignore_value copies a value of unknown size, and counts
 * like the longest scan.
 */
uint64_t
mvcc_worst_read_steps(const LogOp *op)
{
	TxnShape shape = {0};

	if (op->kind == LOGOP_PUT)
		shape.nkept_values = op->put.ignore_value;
	else if (op->kind == LOGOP_TXN)
		shape_add_txn(&shape, &op->txn, 0);
	return size_min(shape.max_visits, MVCC_TXN_MAX_STEPS) *
			   (1 + shape.nesting) +
		   size_min(shape.max_decrypted, MVCC_TXN_MAX_STEPS) * DECRYPT_STEPS +
		   shape.nkept_values * MVCC_TXN_MAX_STEPS;
}

/*
 * The bounds in txn.c miss the values that a transaction puts and then sorts,
 * and existing data formats cannot change them.  But only the member that
 * responds does the sorting, so it can protect itself.
 */
ErrCode
mvcc_check_proposal(const TxnOp *txn)
{
	TxnShape shape = {0};

	shape_add_txn(&shape, txn, 0);
	return shape.nvalue_sorts * shape.put_value_bytes > MAX_OWN_SORTED_BYTES ?
			   ERR_TXN_READS_TOO_MUCH :
			   ERR_NONE;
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

/* Add a transaction that lies within `nesting` others. */
static void
shape_add_txn(TxnShape *shape, const TxnOp *txn, unsigned nesting)
{
	if (shape->nesting < nesting)
		shape->nesting = nesting;
	for (uint32_t i = 0; i < txn->ncompares; i++)
	{
		uint64_t n = max_visits_of(&txn->compares[i].range, 0);

		shape->max_visits += n;
		if (txn->compares[i].target == COMPARE_VALUE)
			shape->max_decrypted += n;
	}
	for (uint32_t i = 0; i < txn->nsuccess; i++)
		shape_add_op(shape, &txn->success[i], nesting);
	for (uint32_t i = 0; i < txn->nfailure; i++)
		shape_add_op(shape, &txn->failure[i], nesting);
}

/* Add one operation of such a transaction. */
static void
shape_add_op(TxnShape *shape, const KvOp *op, unsigned nesting)
{
	uint64_t n;

	switch (op->kind)
	{
		case KVOP_RANGE:
			n = size_min(max_visits_of(&op->range.range, op->range.revision),
						 mvcc_range_max_visits(&op->range));
			shape->nranges++;
			shape->max_visits += n;
			if (op->range.sort_target == SORT_BY_VALUE && n > 1)
			{
				shape->nvalue_sorts++;
				shape->max_decrypted += n;
			}
			break;
		case KVOP_PUT:
			shape->nputs++;
			shape->put_value_bytes += op->put.value.len;
			shape->nkept_values += op->put.ignore_value;
			break;
		case KVOP_DELETE:
			break;
		case KVOP_TXN:
			shape_add_txn(shape, &op->txn, nesting + 1);
			break;
	}
}

/* The most keys and versions that apply lets a scan of the range visit. */
static uint64_t
max_visits_of(const KeyRange *range, int64_t revision)
{
	return range->kind == KEYRANGE_POINT && revision <= 0 ? 1 :
															MVCC_TXN_MAX_STEPS;
}

/* A whole transaction, whose ranges may also find the keys that it puts. */
static uint64_t
outer_txn_steps(Look *look, const TxnOp *txn)
{
	TxnShape shape = {0};

	shape_add_txn(&shape, txn, 0);
	look->nesting = shape.nesting;
	return txn_steps(look, txn) +
		   size_min(shape.nranges * shape.nputs, MVCC_TXN_MAX_STEPS) *
			   (1 + shape.nesting) +
		   size_min(shape.nvalue_sorts * shape.nputs, MVCC_TXN_MAX_STEPS) *
			   DECRYPT_STEPS;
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
	uint64_t steps = 0;

	for (uint32_t i = 0; i < n; i++)
	{
		switch (ops[i].kind)
		{
			case KVOP_RANGE:
				steps += range_steps(look, &ops[i].range);
				break;
			case KVOP_PUT:
				steps += put_steps(look, &ops[i].put);
				break;
			case KVOP_DELETE:
				steps += delete_steps(look, &ops[i].delete);
				break;
			case KVOP_TXN:
				steps += 1 + txn_steps(look, &ops[i].txn);
				break;
		}
	}
	return steps;
}

/* A compare of values decrypts each one, up to the length of its own. */
static uint64_t
compare_steps(const Look *look, const CompareOp *op)
{
	bool decrypts = op->target == COMPARE_VALUE;
	uint64_t n;

	if (op->range.kind == KEYRANGE_POINT)
		return decrypts ? DECRYPT_STEPS : 1;
	n = size_min(count_keys(look->v, &op->range), MVCC_TXN_MAX_STEPS);
	return RANGE_STEPS + n +
		   (decrypts ? n * (DECRYPT_STEPS + op->value.len / BYTES_PER_STEP) :
					   0);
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
	/* each enclosing transaction moves the response once more */
	uint64_t key_steps =
		1 + look->nesting +
		(op->sort_target != SORT_BY_KEY ? SORTED_KEY_STEPS : 0) +
		(op->sort_target == SORT_BY_VALUE ? DECRYPT_STEPS : 0);
	uint64_t most = MVCC_TXN_MAX_STEPS * key_steps +
					(needs_values ? TXN_MAX_BYTE_STEPS : 0);
	uint64_t nskipped = look->budget.nskipped;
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
	nskipped = look->budget.nskipped - nskipped;
	return look->is_over ?
			   most :
			   RANGE_STEPS + n * key_steps + nskipped + bytes / BYTES_PER_STEP;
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

	return RANGE_STEPS + CHANGE_STEPS * nkeys +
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
