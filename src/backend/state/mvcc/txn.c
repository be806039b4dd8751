/*
 * txn.c
 *    Transactions: compares, then one branch, nested ones included.
 *
 * A transaction runs in two passes.
 *
 * The first pass decides and checks (txn_prepare(), ranges_check()).  It
 * evaluates the compares of the transaction and of the nested ones that will
 * run, on the state before the transaction.  It notes which branches they
 * choose.  Then it checks everything that can fail: first all puts, then all
 * ranges, because etcd reports errors in this order.
 *
 * The second pass executes the chosen branches (txn_execute()).  It cannot fail
 * if the transaction writes, so a refused transaction has changed nothing.
 *
 * A transaction that writes runs in the apply thread, and all other writers
 * wait for it.  Its ranges may be long.  So the first pass also counts how many
 * keys will be visited and how large the response will be, and refuses a
 * transaction beyond MVCC_TXN_MAX_STEPS or MVCC_TXN_MAX_BYTES.  These bounds
 * are part of the state machine, the same on all members.
 *
 * A transaction that only reads runs in the backend of its client, and has a
 * deadline instead.  The backend also runs the first pass of a transaction that
 * writes, and the second pass if nothing would change (mvcc_txn_predict()).
 *
 * LOGOP_MAX_TXN_DEPTH (common/logop.h) bounds the recursion.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "lib/pbwire.h"

/* this layer and below */
#include "mvcc_internal.h"
#include "state/mvcc/valuecipher.h"

/* sorting a key costs this many steps beside the visit */
#define SORT_STEPS 1
/* copying the key tree takes about as long as this many walks over it */
#define MAX_SKIPPED_PASSES 4
/* the numbers of a KeyValue, its tags and lengths */
#define KV_OVERHEAD_BYTES 64

/* TxnResponse, ResponseOp, ResponseHeader */
enum
{
	TXN_HEADER = 1,
	TXN_SUCCEEDED = 2,
	TXN_RESPONSES = 3,

	OP_RANGE = 1,
	OP_PUT = 2,
	OP_DELETE_RANGE = 3,
	OP_TXN = 4,

	NESTED_HEADER = 1,
	HEADER_REVISION = 3
};

typedef struct TxnRun
{
	const StoreVersion *v; /* the draft when writing */
	MvccWrite *w;		   /* NULL: read-only */
	MvccCounts *counts;
	ReadBudget budget;
	MemContext *scratch;
	Buf *out; /* NULL: no response wanted */
	size_t out_start;
	int64_t lease_revision; /* of the outermost transaction */

	/*
	 * one byte for each transaction that runs, outer before nested: did its
	 * compares hold?
	 */
	Buf choices;
	size_t next_choice;

	/*
	 * puts that ranges_check() has passed: the ranges behind them will see
	 * them
	 */
	const PutOp **puts;
	uint32_t nputs;
	uint32_t cap_puts;
	bool deletes_keys; /* only a prediction finds this out */

	/* NULL, or a copy of v for old revisions: see hide_compacted_keys() */
	StoreVersion *history;
} TxnRun;

typedef struct Branch
{
	const KvOp *ops;
	uint32_t n;
} Branch;

static ErrCode write_check(TxnRun *run, const TxnOp *txn);
static bool is_error_of_apply(ErrCode error);
static ErrCode txn_prepare(TxnRun *run, const TxnOp *txn);
static ErrCode put_check(TxnRun *run, const KvOp *op);
static ErrCode ranges_check(TxnRun *run, const TxnOp *txn);
static ErrCode range_check(TxnRun *run, const RangeOp *op);
static ErrCode range_measure(TxnRun *run, const RangeOp *op);
static void hide_compacted_keys(TxnRun *run);
static const StoreVersion *version_for(const TxnRun *run, const RangeOp *op);
static void note_put(TxnRun *run, const PutOp *op);
static ErrCode revision_check(const StoreVersion *v, int64_t revision);
static ErrCode txn_execute(TxnRun *run, const TxnOp *txn);
static ErrCode op_execute(TxnRun *run, const KvOp *op);
static ErrCode range_execute(TxnRun *run, const RangeOp *op);
static void put_execute(TxnRun *run, const PutOp *op);
static void delete_execute(TxnRun *run, const DeleteOp *op);
static ErrCode nested_execute(TxnRun *run, const TxnOp *txn);
static void trace_add(TxnRun *run, int64_t number);
static bool choice_take(TxnRun *run);
static Branch branch_of(const TxnOp *txn, bool succeeded);
static void nested_header(Buf *out, int64_t revision);
static int64_t revision_so_far(const TxnRun *run);
static ErrCode compares_hold(const StoreVersion *v, const TxnOp *txn,
							 ReadBudget *budget, bool *hold);
static ErrCode compare_holds(const StoreVersion *v, const CompareOp *op,
							 ReadBudget *budget, bool *holds);
static bool version_satisfies(const CompareOp *op, const KvVersion *kv);
static bool result_satisfies(uint32_t result, int c);
static bool ops_are_serializable(const KvOp *ops, uint32_t n);
static size_t message_begin(Buf *out, unsigned field);
static void message_end(Buf *out, size_t start);

/*
 * Execute a transaction of a log entry.  It must be the only operation of its
 * entry.
 *
 * Thread: apply.
 */
ErrCode
mvcc_txn(MvccWrite *w, const TxnOp *op, bool *succeeded, Buf *out)
{
	TxnRun run = {.v = w->draft,
				  .w = w,
				  .counts = &w->counts,
				  .scratch = w->scratch,
				  .out = out};
	ErrCode error;

	Assert(w->next_sub == 0);
	error = write_check(&run, op);
	Assert(error == ERR_NONE || is_error_of_apply(error));
	if (error == ERR_NONE)
	{
		*succeeded = run.choices.data[0] != 0;
		error = txn_execute(&run, op);
		Assert(error == ERR_NONE);
	}
	if (run.history != NULL)
		cowtree_drop(&run.history->keys);
	return error;
}

/*
 * Execute a transaction that only reads, in a backend.  After an error out is
 * as before.
 */
ErrCode
mvcc_txn_readonly(const StoreVersion *v, const TxnOp *txn, ReadLimit limit,
				  MemContext *scratch, Buf *out, MvccCounts *counts)
{
	size_t start = out->len;
	TxnRun run = {.v = v,
				  .counts = counts,
				  .scratch = scratch,
				  .out = out,
				  .out_start = start};
	ErrCode error;

	Assert(mvcc_txn_is_readonly(txn));
	run.budget.limit = limit;
	buf_init(&run.choices, scratch);
	error = txn_prepare(&run, txn);
	if (error == ERR_NONE)
		error = ranges_check(&run, txn);
	run.next_choice = 0;
	if (error == ERR_NONE)
		error = txn_execute(&run, txn);
	if (error != ERR_NONE)
		out->len = start;
	return error;
}

/* Has any branch a put or a revision that the first pass would refuse? */
bool
mvcc_txn_may_fail(const StoreVersion *v, const TxnOp *txn,
				  int64_t lease_revision)
{
	for (uint32_t i = 0; i < txn->nsuccess + txn->nfailure; i++)
	{
		const KvOp *op = i < txn->nsuccess ? &txn->success[i] :
											 &txn->failure[i - txn->nsuccess];

		if ((op->kind == KVOP_PUT &&
			 mvcc_put_check(v, &op->put, lease_revision) != ERR_NONE) ||
			(op->kind == KVOP_RANGE &&
			 revision_check(v, op->range.revision) != ERR_NONE) ||
			(op->kind == KVOP_TXN &&
			 mvcc_txn_may_fail(v, &op->txn, lease_revision)))
			return true;
	}
	return false;
}

/*
 * Predict the result of mvcc_txn(), in a backend.  out is empty or NULL, and
 * gets the response only if the transaction succeeds without a change. Building
 * it can fail with the errors of a read.
 */
Prediction
mvcc_txn_predict(const StoreVersion *v, const TxnOp *txn, ReadLimit limit,
				 Buf *out)
{
	TxnRun run = {.v = v,
				  .counts = &(MvccCounts) {0},
				  .budget.limit = limit,
				  .scratch = mcx_create(NULL, "prediction"),
				  .out = out};
	const ErrCode error = write_check(&run, txn);
	Prediction prediction = {0};

	Assert(out == NULL || out->len == 0);
	if (is_error_of_apply(error))
		prediction = (Prediction) {.changes_nothing = true, .error = error};
	else if (error == ERR_NONE && run.nputs == 0 && !run.deletes_keys)
	{
		prediction = (Prediction) {
			.changes_nothing = true,
			.error = out != NULL ? txn_execute(&run, txn) : ERR_NONE,
			.succeeded = run.choices.data[0] != 0,
		};
		if (prediction.error != ERR_NONE)
			buf_free(out);
	}
	mcx_destroy(run.scratch);
	return prediction;
}

bool
mvcc_txn_is_readonly(const TxnOp *txn)
{
	for (uint32_t i = 0; i < txn->nsuccess; i++)
	{
		if (txn->success[i].kind != KVOP_RANGE)
			return false;
	}
	for (uint32_t i = 0; i < txn->nfailure; i++)
	{
		if (txn->failure[i].kind != KVOP_RANGE)
			return false;
	}
	return true;
}

bool
mvcc_txn_is_serializable(const TxnOp *txn)
{
	return txn->nsuccess + txn->nfailure > 0 &&
		   ops_are_serializable(txn->success, txn->nsuccess) &&
		   ops_are_serializable(txn->failure, txn->nfailure);
}

/* ---- first pass: decide and check ---- */

/* The whole first pass of a transaction that may write. */
static ErrCode
write_check(TxnRun *run, const TxnOp *txn)
{
	ErrCode error;

	run->lease_revision = txn->lease_revision;
	run->budget.max_steps = MVCC_TXN_MAX_STEPS;
	run->budget.max_bytes = MVCC_TXN_MAX_BYTES;
	buf_init(&run->choices, run->scratch);
	error = txn_prepare(run, txn);
	if (error == ERR_NONE)
		error = ranges_check(run, txn);
	run->next_choice = 0;
	return error;
}

/* A backend has other errors too, if it lacks time or the key for a value. */
static bool
is_error_of_apply(ErrCode error)
{
	return error == ERR_KEY_NOT_FOUND || error == ERR_LEASE_NOT_FOUND ||
		   error == ERR_COMPACTED || error == ERR_FUTURE_REV ||
		   error == ERR_TXN_READS_TOO_MUCH;
}

/*
 * Choose the branch of a transaction, and check the puts and the nested
 * transactions in it.
 */
static ErrCode
txn_prepare(TxnRun *run, const TxnOp *txn)
{
	bool hold;
	Branch branch;
	ErrCode error = compares_hold(run->v, txn, &run->budget, &hold);

	Assert(run->v != NULL);
	if (error != ERR_NONE)
		return error;
	buf_put_u8(&run->choices, hold);
	branch = branch_of(txn, hold);
	for (uint32_t i = 0; i < branch.n; i++)
	{
		error = put_check(run, &branch.ops[i]);
		if (error != ERR_NONE)
			return error;
	}
	return ERR_NONE;
}

/* Check the puts in an operation, before the transaction changes anything. */
static ErrCode
put_check(TxnRun *run, const KvOp *op)
{
	switch (op->kind)
	{
		case KVOP_PUT:
			return mvcc_put_check(run->v, &op->put, run->lease_revision);
		case KVOP_RANGE:
		case KVOP_DELETE:
			return ERR_NONE;
		case KVOP_TXN:
			return txn_prepare(run, &op->txn);
	}
	return ERR_INTERNAL;
}

/*
 * Check the ranges of the branches that txn_prepare() has chosen, and measure
 * them if the transaction writes.
 */
static ErrCode
ranges_check(TxnRun *run, const TxnOp *txn)
{
	bool succeeded = choice_take(run);
	Branch branch = branch_of(txn, succeeded);
	ErrCode error = ERR_NONE;

	for (uint32_t i = 0; error == ERR_NONE && i < branch.n; i++)
	{
		if (branch.ops[i].kind == KVOP_RANGE)
			error = range_check(run, &branch.ops[i].range);
		else if (branch.ops[i].kind == KVOP_PUT)
			note_put(run, &branch.ops[i].put);
		else if (branch.ops[i].kind == KVOP_TXN)
			error = ranges_check(run, &branch.ops[i].txn);
		else if (run->w == NULL)
			run->deletes_keys |=
				mvcc_has_keys(run->v, &branch.ops[i].delete.range);
	}
	return error;
}

static ErrCode
range_check(TxnRun *run, const RangeOp *op)
{
	ErrCode error = revision_check(run->v, op->revision);

	if (error == ERR_NONE && run->budget.max_steps > 0)
		error = range_measure(run, op);
	return error;
}

/*
 * Count the keys that the range will visit and the bytes that it will return.
 *
 * If a limit cuts a sorted response, it is not known which keys remain.  Then
 * the largest size found is counted for each key of the limit.
 */
static ErrCode
range_measure(TxnRun *run, const RangeOp *op)
{
	ReadBudget *budget = &run->budget;
	bool is_sorted =
		op->sort_target != SORT_BY_KEY || op->sort_order == SORT_DESCEND;
	uint64_t limit = op->limit > 0 ? (uint64_t) op->limit : UINT64_MAX;
	uint64_t max_visits = mvcc_range_max_visits(op);
	uint64_t n = 0;
	uint64_t bytes = 0;
	uint64_t largest = 0;
	RangeScan scan;
	const KvVersion *kv;

	if (run->w != NULL && run->history == NULL &&
		budget->nskipped > MAX_SKIPPED_PASSES * run->v->keys.nitems)
		hide_compacted_keys(run);
	mvcc_scan_begin(&scan, version_for(run, op), &op->range, op->revision,
					budget);
	while (n < max_visits && (kv = mvcc_scan_next(&scan)) != NULL)
	{
		uint64_t size = KV_OVERHEAD_BYTES + kvversion_key(kv).len +
						(op->keys_only ? 0 : kv->value_len);

		if (is_sorted)
			budget->steps += SORT_STEPS;
		if (op->sort_target == SORT_BY_VALUE)
			budget->bytes += kv->value_len;
		if (size > largest)
			largest = size;
		if (is_sorted || n < limit)
			bytes += size;
		n++;
	}
	if (scan.error != ERR_NONE)
		return scan.error;
	budget->steps += run->nputs;
	for (uint32_t i = 0; i < run->nputs && op->revision <= 0; i++)
	{
		const PutOp *put = run->puts[i];

		if (keyrange_contains(&op->range, put->key))
			bytes += KV_OVERHEAD_BYTES + put->key.len +
					 (op->keys_only ? 0 : put->value.len);
	}
	if (is_sorted && limit < n && limit * largest < bytes)
		bytes = limit * largest;
	if (!op->count_only)
		budget->bytes += bytes;
	return mvcc_budget_check(budget);
}

/*
 * Make a temporary key tree without the deleted keys that await their removal
 * after a compaction.  Ranges at old revisions walk over such keys, but the
 * budget cannot count them, because other members may have removed them
 * already. Without this tree, each of thousands of ranges could walk over all
 * of them.
 */
static void
hide_compacted_keys(TxnRun *run)
{
	Assert(run->w->next_sub == 0);
	run->history = mcx_alloc(run->scratch, sizeof(*run->history));
	*run->history = *run->v;
	run->history->keys = (CowTree) {0};
	COWTREE_FOREACH (item, &run->v->keys)
	{
		if (!item->is_tombstone || kvversion_from_item(item)->mod_revision >
									   run->v->compacted_revision)
			cowtree_put(&run->history->keys, item);
	}
}

/* What a range reads.  At an old revision it sees no change of this entry. */
static const StoreVersion *
version_for(const TxnRun *run, const RangeOp *op)
{
	return op->revision > 0 && run->history != NULL ? run->history : run->v;
}

static void
note_put(TxnRun *run, const PutOp *op)
{
	array_reserve(run->scratch, run->puts, run->cap_puts, run->nputs + 1);
	run->puts[run->nputs++] = op;
}

/*
 * Inside a transaction etcd compares negative revisions too: -1 is the
 * current one as long as nothing was compacted, below that is compacted.
 */
static ErrCode
revision_check(const StoreVersion *v, int64_t revision)
{
	if (revision > v->kv_revision)
		return ERR_FUTURE_REV;
	if (revision != 0 && revision < mvcc_compacted(v))
		return ERR_COMPACTED;
	return ERR_NONE;
}

/* ---- second pass: carry out ---- */

/* Execute the chosen branch.  Fails only if the transaction does not write. */
static ErrCode
txn_execute(TxnRun *run, const TxnOp *txn)
{
	bool succeeded = choice_take(run);
	Branch branch = branch_of(txn, succeeded);

	Assert(run->w != NULL || run->out != NULL);
	trace_add(run, succeeded);
	if (run->out != NULL)
		pbwire_put_uint(run->out, TXN_SUCCEEDED, succeeded);
	for (uint32_t i = 0; i < branch.n; i++)
	{
		size_t response = 0;
		ErrCode error =
			run->w == NULL ? mvcc_budget_check(&run->budget) : ERR_NONE;

		if (error != ERR_NONE)
			return error;
		if (run->out != NULL)
			response = message_begin(run->out, TXN_RESPONSES);
		error = op_execute(run, &branch.ops[i]);
		if (error != ERR_NONE)
			return error;
		if (run->out != NULL)
			message_end(run->out, response);
		/* the first pass has measured a transaction that writes */
		if (run->w != NULL)
			continue;
		if (run->out->len - run->out_start > MVCC_MAX_RESPONSE_BYTES)
			return ERR_RESPONSE_TOO_LARGE;
		run->budget.work +=
			(uint32_t) ((run->out->len - response) / MVCC_BYTES_PER_WORK);
	}
	return ERR_NONE;
}

/* Each operation writes its field of ResponseOp, even if it has no content. */
static ErrCode
op_execute(TxnRun *run, const KvOp *op)
{
	switch (op->kind)
	{
		case KVOP_RANGE:
			return range_execute(run, &op->range);
		case KVOP_PUT:
			put_execute(run, &op->put);
			return ERR_NONE;
		case KVOP_DELETE:
			delete_execute(run, &op->delete);
			return ERR_NONE;
		case KVOP_TXN:
			return nested_execute(run, &op->txn);
	}
	return ERR_INTERNAL;
}

/*
 * The range sees the changes that earlier operations of the transaction made.
 */
static ErrCode
range_execute(TxnRun *run, const RangeOp *op)
{
	size_t arm;
	ErrCode error;

	run->counts->ranges++;
	if (run->out == NULL)
		return ERR_NONE;
	arm = message_begin(run->out, OP_RANGE);
	nested_header(run->out, revision_so_far(run));
	error = mvcc_range(version_for(run, op), op, run->budget.limit,
					   run->scratch, run->out);
	message_end(run->out, arm);
	return error;
}

/* Run a Put of a transaction, and append its response if one is wanted. */
static void
put_execute(TxnRun *run, const PutOp *op)
{
	size_t arm;

	Assert(run->w != NULL);
	if (run->out == NULL)
	{
		mvcc_put_checked(run->w, op, NULL);
		return;
	}
	arm = message_begin(run->out, OP_PUT);
	nested_header(run->out, run->w->revision);
	mvcc_put_checked(run->w, op, run->out);
	message_end(run->out, arm);
}

/*
 * Run a DeleteRange of a transaction, and append its response if one is wanted.
 */
static void
delete_execute(TxnRun *run, const DeleteOp *op)
{
	size_t arm;

	Assert(run->w != NULL || !run->deletes_keys);
	if (run->out == NULL)
	{
		trace_add(run, mvcc_delete_range(run->w, op, NULL));
		return;
	}

	/*
	 * the header comes first, and has a new revision if a key will be deleted
	 */
	arm = message_begin(run->out, OP_DELETE_RANGE);
	nested_header(run->out, mvcc_has_keys(run->v, &op->range) ?
								run->w->revision :
								revision_so_far(run));
	if (run->w != NULL)
		trace_add(run, mvcc_delete_range(run->w, op, run->out));
	message_end(run->out, arm);
}

/* Run a nested transaction.  The header of its response is empty. */
static ErrCode
nested_execute(TxnRun *run, const TxnOp *txn)
{
	size_t arm;
	ErrCode error;

	if (run->out == NULL)
		return txn_execute(run, txn);
	arm = message_begin(run->out, OP_TXN);
	pbwire_put_bytes_always(run->out, TXN_HEADER, BYTES_EMPTY);
	error = txn_execute(run, txn);
	message_end(run->out, arm);
	return error;
}

/* Append a number to MvccWrite.trace, if that is wanted. */
static void
trace_add(TxnRun *run, int64_t number)
{
	if (run->w != NULL && run->w->trace != NULL)
		buf_put_varint(run->w->trace, (uint64_t) number);
}

/*
 * Did the compares of the next transaction hold?  In the order of
 * txn_prepare().
 */
static bool
choice_take(TxnRun *run)
{
	Assert(run->next_choice < run->choices.len);
	return run->choices.data[run->next_choice++] != 0;
}

static Branch
branch_of(const TxnOp *txn, bool succeeded)
{
	if (succeeded)
		return (Branch) {txn->success, txn->nsuccess};
	return (Branch) {txn->failure, txn->nfailure};
}

/* a header inside a transaction carries the revision only */
static void
nested_header(Buf *out, int64_t revision)
{
	size_t header = message_begin(out, NESTED_HEADER);

	pbwire_put_int(out, HEADER_REVISION, revision);
	message_end(out, header);
}

/* The revision of the store after the operations executed until now. */
static int64_t
revision_so_far(const TxnRun *run)
{
	if (run->w != NULL && run->w->next_sub > 0)
		return run->w->revision;
	return run->v->kv_revision;
}

/* ---- compares ---- */

/*
 * *hold: all compares of this transaction hold.  Stops at the first that does
 * not.
 */
static ErrCode
compares_hold(const StoreVersion *v, const TxnOp *txn, ReadBudget *budget,
			  bool *hold)
{
	*hold = true;
	for (uint32_t i = 0; *hold && i < txn->ncompares; i++)
	{
		ErrCode error = compare_holds(v, &txn->compares[i], budget, hold);

		if (error != ERR_NONE)
			return error;
	}
	return ERR_NONE;
}

/*
 * Every key of the range must satisfy the compare.  If the range has no key,
 * the numbers compare as 0, and a compare of the value is false.  (A client
 * cannot ask for a missing value, because protobuf does not send an empty
 * one.)
 */
static ErrCode
compare_holds(const StoreVersion *v, const CompareOp *op, ReadBudget *budget,
			  bool *holds)
{
	RangeScan scan;
	const KvVersion *kv;
	bool found = false;

	*holds = true;
	mvcc_scan_begin(&scan, v, &op->range, 0, budget);
	while (*holds && (kv = mvcc_scan_next(&scan)) != NULL)
	{
		int order;

		found = true;
		if (op->target != COMPARE_VALUE)
		{
			*holds = version_satisfies(op, kv);
			continue;
		}
		budget->bytes += size_min(kv->value_len, op->value.len);
		mvcc_scan_prefetch(&scan, kv, UINT64_MAX);
		if (!valuecipher_compare(kv, op->value, &order))
			return ERR_NO_VALUE_KEY;
		*holds = result_satisfies(op->result, order);
	}
	if (scan.error != ERR_NONE)
		return scan.error;
	if (!found)
		*holds = op->target != COMPARE_VALUE && version_satisfies(op, NULL);
	return ERR_NONE;
}

/* For a compare of a number.  kv is NULL for a missing key. */
static bool
version_satisfies(const CompareOp *op, const KvVersion *kv)
{
	int64_t number = 0;

	switch (op->target)
	{
		case COMPARE_VERSION:
			number = kv != NULL ? kv->version : 0;
			break;
		case COMPARE_CREATE:
			number = kv != NULL ? kv->create_revision : 0;
			break;
		case COMPARE_MOD:
			number = kv != NULL ? kv->mod_revision : 0;
			break;
		case COMPARE_LEASE:
			number = kv != NULL ? kv->lease : 0;
			break;
		default:
			/* etcd treats an unknown target as equal */
			return result_satisfies(op->result, 0);
	}
	return result_satisfies(op->result,
							(number > op->number) - (number < op->number));
}

/*
 * Does c, a result like that of memcmp(), satisfy the operator of a comparison?
 */
static bool
result_satisfies(uint32_t result, int c)
{
	switch (result)
	{
		case COMPARE_EQUAL:
			return c == 0;
		case COMPARE_GREATER:
			return c > 0;
		case COMPARE_LESS:
			return c < 0;
		case COMPARE_NOT_EQUAL:
			return c != 0;
		default:
			/* an unknown result holds, as in etcd */
			return true;
	}
}

static bool
ops_are_serializable(const KvOp *ops, uint32_t n)
{
	for (uint32_t i = 0; i < n; i++)
	{
		if (ops[i].kind != KVOP_RANGE || !ops[i].range.serializable)
			return false;
	}
	return true;
}

/* ---- a field whose length is known only at its end ---- */

/*
 * Begin a field of type message whose length is known only at its
 * end.  Returns where its content begins; message_end() needs it.
 */
static size_t
message_begin(Buf *out, unsigned field)
{
	pbwire_tag(out, field, PBWIRE_BYTES);
	/* one byte for the length is enough for most messages */
	buf_put_u8(out, 0);
	return out->len;
}

/*
 * Write the length of the message that began at start.  Moves the content if
 * the length needs more than one byte.
 */
static void
message_end(Buf *out, size_t start)
{
	size_t len = out->len - start;
	size_t whole_len = len + valueref_bytes_from(out, start);
	size_t extra = pbwire_varint_size(whole_len) - 1;

	Assert(start > 0 && start <= out->len);
	if (extra > 0)
	{
		buf_reserve(out, extra);
		memmove(out->data + start + extra, out->data + start, len);
		valueref_shift(out, start, extra);
	}
	out->len = start - 1;
	buf_put_varint(out, whole_len);
	out->len += len;
}
