/*
 * auditeffect.c
 *    Describes for the audit what a change of keys has done.
 *
 * The backend knows the keys, and apply reports the branches and the numbers of
 * deleted keys (MvccWrite.trace).  A plan keeps the backend's part until the
 * reply comes.  It is one step; all numbers are varints:
 *
 *  STEP_RANGE, _PUT, _DELETE   key, range_end (buf_put_bytes())
 *  STEP_REVOKE                 lease
 *  STEP_TXN                    n, n steps (success), m, m steps (failure)
 *
 * Every operation that has changed a key is listed, so padding hides none.  Of
 * the others, those beyond MAX_UNCHANGING are only counted.
 *
 * LOGOP_MAX_TXN_DEPTH bounds the recursion.
 */
#include "server.h"

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "auditeffect.h"
#include "auditjson.h"
#include "state/mvcc/vlog.h"
#include "storage/cow/store.h"

typedef enum StepKind
{
	STEP_RANGE,
	STEP_PUT,
	STEP_DELETE,
	STEP_REVOKE,
	STEP_TXN
} StepKind;

typedef struct Step
{
	StepKind kind;
	uint32_t depth; /* the number of transactions around it */
	Bytes key;
	Bytes range_end;
	uint64_t lease;
	uint64_t result; /* deleted keys; STEP_TXN: 1 if it succeeded */
} Step;

/* one pass over a plan */
typedef struct PlanWalk
{
	Cursor plan;
	bool is_applied; /* false: list the writes of all branches, without results
					  */
	Cursor trace;
	uint64_t count;	  /* the result of a plan that is not a transaction */
	int64_t revision; /* of the reply */
	EventList *list;  /* NULL: only count */
	uint32_t nchanging;
	uint32_t nunchanging;
} PlanWalk;

#define MAX_UNCHANGING 128

static bool plan_op(Buf *plan, const KvOp *op);
static bool plan_branch(Buf *plan, const KvOp *ops, uint32_t n);
static void plan_keys(Buf *plan, StepKind kind, KeyRange range);
static void put_summary(Buf *out, PlanWalk walk);
static void walk_step(PlanWalk *walk, uint32_t depth, bool is_chosen);
static void walk_branch(PlanWalk *walk, uint32_t depth, bool is_chosen);
static bool count_step(PlanWalk *walk, const Step *step);
static void put_step(const PlanWalk *walk, const Step *step);
static void put_revoked_keys(Buf *out, int64_t revision, uint64_t nkeys);
static void put_succeeded(Buf *out, uint64_t result);
static uint64_t take_number(Cursor *cursor);
static Bytes take_key(Cursor *cursor);

/* Locks, elections and the console use these four operations too. */
bool
auditeffect_plan(Buf *plan, const LogOp *op)
{
	if (op->kind == LOGOP_PUT)
		return plan_op(plan, &(KvOp) {.kind = KVOP_PUT, .put = op->put});
	if (op->kind == LOGOP_DELETE)
		return plan_op(plan,
					   &(KvOp) {.kind = KVOP_DELETE, .delete = op->delete});
	if (op->kind == LOGOP_TXN)
		return plan_op(plan, &(KvOp) {.kind = KVOP_TXN, .txn = op->txn});
	if (op->kind != LOGOP_LEASE_REVOKE)
		return false;
	buf_put_varint(plan, STEP_REVOKE);
	buf_put_varint(plan, (uint64_t) op->lease.id);
	return true;
}

/* A transaction's outcome is unknown if the store had no room for its trace. */
void
auditeffect_put(Buf *out, Bytes plan, const Completion *done)
{
	PlanWalk walk = {.plan = cursor_make(plan),
					 .count = (uint64_t) done->count,
					 .revision = done->revision};
	const bool is_txn = plan.data[0] == STEP_TXN;
	EventList list;

	walk.is_applied = err_info(done->error)->effect == EFFECT_APPLIED &&
					  (!is_txn || done->trace_len > 0);
	if (done->trace_len > 0)
		walk.trace = cursor_make(bytes_make(
			(const uint8_t *) done->body + done->body_len, done->trace_len));
	buf_printf(out, ",\"outcome\":\"%s\"",
			   walk.is_applied					? "applied" :
			   err_may_have_effect(done->error) ? "unknown" :
												  "failed");
	if (walk.is_applied && is_txn)
		put_succeeded(out, walk.count);
	if (walk.is_applied)
		put_summary(out, walk);
	else
		auditjson_text(out, "error",
					   bytes_from_cstr(err_info(done->error)->text));
	list = eventlist_begin(out, walk.is_applied ? "operations" : "attempted");
	walk.list = &list;
	walk_step(&walk, 0, true);
	eventlist_end(&list);
}

/* ---- writing a plan ---- */

/* Append the step of an operation.  Returns true if it may change keys. */
static bool
plan_op(Buf *plan, const KvOp *op)
{
	bool writes = op->kind != KVOP_RANGE;

	switch (op->kind)
	{
		case KVOP_RANGE:
			plan_keys(plan, STEP_RANGE, op->range.range);
			break;
		case KVOP_PUT:
			plan_keys(plan, STEP_PUT, keyrange_make(op->put.key, BYTES_EMPTY));
			break;
		case KVOP_DELETE:
			plan_keys(plan, STEP_DELETE, op->delete.range);
			break;
		case KVOP_TXN:
			buf_put_varint(plan, STEP_TXN);
			writes = plan_branch(plan, op->txn.success, op->txn.nsuccess);
			writes |= plan_branch(plan, op->txn.failure, op->txn.nfailure);
			break;
	}
	return writes;
}

/* Append the steps of a branch.  Returns true if any may change keys. */
static bool
plan_branch(Buf *plan, const KvOp *ops, uint32_t n)
{
	bool writes = false;

	buf_put_varint(plan, n);
	for (uint32_t i = 0; i < n; i++)
		writes |= plan_op(plan, &ops[i]);
	return writes;
}

/* Append a step with keys.  One byte beyond the limit shows that a key is cut.
 */
static void
plan_keys(Buf *plan, StepKind kind, KeyRange range)
{
	const Bytes keys[] = {range.begin, keyrange_wire_end(&range)};

	buf_put_varint(plan, kind);
	for (size_t i = 0; i < lengthof(keys); i++)
		buf_put_bytes(
			plan, bytes_make(keys[i].data,
							 size_min(keys[i].len, AUDIT_MAX_KEY_BYTES + 1)));
}

/* ---- from a plan to an event ---- */

/*
 * Append the members that depend on all steps.  If no key has changed, the
 * revision of the reply is that of somebody else's write.
 */
static void
put_summary(Buf *out, PlanWalk walk)
{
	Assert(walk.is_applied && walk.list == NULL);
	walk_step(&walk, 0, true);
	if (walk.nchanging > 0)
		buf_printf(out, ",\"revision\":%" PRId64, walk.revision);
	if (walk.nunchanging > MAX_UNCHANGING)
		buf_printf(out, ",\"omitted\":%" PRIu32,
				   walk.nunchanging - MAX_UNCHANGING);
}

/* Read the next step with all that it contains, and list it if it is chosen. */
static void
walk_step(PlanWalk *walk, uint32_t depth, bool is_chosen)
{
	Step step = {.kind = (StepKind) take_number(&walk->plan), .depth = depth};

	Assert(step.kind <= STEP_TXN && depth <= LOGOP_MAX_TXN_DEPTH);
	if (step.kind == STEP_REVOKE)
		step.lease = take_number(&walk->plan);
	else if (step.kind != STEP_TXN)
	{
		step.key = take_key(&walk->plan);
		step.range_end = take_key(&walk->plan);
	}
	if (depth == 0 && step.kind != STEP_TXN)
		step.result = walk->count;
	else if (is_chosen && walk->is_applied &&
			 (step.kind == STEP_TXN || step.kind == STEP_DELETE))
		step.result = take_number(&walk->trace);
	if (is_chosen && count_step(walk, &step) && walk->list != NULL)
		put_step(walk, &step);
	if (step.kind != STEP_TXN)
		return;
	walk_branch(walk, depth + 1,
				!walk->is_applied || (is_chosen && step.result != 0));
	walk_branch(walk, depth + 1,
				!walk->is_applied || (is_chosen && step.result == 0));
}

/* Read the steps of one branch of a transaction. */
static void
walk_branch(PlanWalk *walk, uint32_t depth, bool is_chosen)
{
	for (uint64_t n = take_number(&walk->plan); n > 0; n--)
		walk_step(walk, depth, is_chosen);
}

/* Count a step of a chosen branch.  Returns true if the event lists it. */
static bool
count_step(PlanWalk *walk, const Step *step)
{
	const bool writes = step->kind != STEP_RANGE && step->kind != STEP_TXN;

	if (!walk->is_applied)
		return writes;
	/* the event itself stands for the outermost transaction */
	if (step->kind == STEP_TXN && step->depth == 0)
		return false;
	if (!writes || (step->kind != STEP_PUT && step->result == 0))
		return ++walk->nunchanging <= MAX_UNCHANGING;
	walk->nchanging++;
	return true;
}

/* Add the object of a step to the event's list. */
static void
put_step(const PlanWalk *walk, const Step *step)
{
	static const char *const names[] = {
		[STEP_RANGE] = "range",	  [STEP_PUT] = "put", [STEP_DELETE] = "delete",
		[STEP_REVOKE] = "revoke", [STEP_TXN] = "txn",
	};
	Buf *out = &walk->list->item;

	buf_printf(out, "{\"op\":\"%s\"", names[step->kind]);
	if (step->depth > 1)
		buf_printf(out, ",\"depth\":%" PRIu32, step->depth - 1);
	if (step->kind == STEP_TXN)
		put_succeeded(out, step->result);
	else if (step->kind == STEP_REVOKE)
		buf_printf(out, ",\"lease\":\"%" PRIx64 "\"", step->lease);
	else
		auditjson_key(out, "key", step->key);
	if (step->range_end.len > 0)
		auditjson_key(out, "range_end", step->range_end);
	if (walk->is_applied &&
		(step->kind == STEP_DELETE || step->kind == STEP_REVOKE))
		buf_printf(out, ",\"deleted\":%" PRIu64, step->result);
	if (walk->is_applied && step->kind == STEP_REVOKE && step->result > 0)
		put_revoked_keys(out, walk->revision, step->result);
	eventlist_add(walk->list);
}

/*
 * Append the first and the last key that a revocation has deleted, unless its
 * revision is compacted already.  The event of the decision may lack some, if
 * this member was lagging.  Apply deletes the keys in their order.
 */
static void
put_revoked_keys(Buf *out, int64_t revision, uint64_t nkeys)
{
	const StoreVersion *v = store_pin();
	const uint64_t at = vlog_seek(&v->log, revision);

	if (revision > v->compacted_revision && at + nkeys <= v->log.end)
	{
		auditjson_key(out, "first_key", kvversion_key(vlog_get(&v->log, at)));
		auditjson_key(out, "last_key",
					  kvversion_key(vlog_get(&v->log, at + nkeys - 1)));
	}
	store_unpin();
}

/* Append the branch of a transaction, under its name in etcd's API. */
static void
put_succeeded(Buf *out, uint64_t result)
{
	buf_printf(out, ",\"succeeded\":%s", result != 0 ? "true" : "false");
}

/* Read a number of a plan or a trace, both of which the server has written. */
static uint64_t
take_number(Cursor *cursor)
{
	uint64_t number;

	if (!cursor_get_varint(cursor, &number))
		elog_fatal("the result of a write does not match its operations");
	return number;
}

/* Read a key of a plan.  The result borrows from the plan. */
static Bytes
take_key(Cursor *cursor)
{
	Bytes key;

	if (!cursor_get_bytes(cursor, &key))
		elog_fatal("the plan of a write has changed in memory");
	return key;
}
