/*
 * cost.c
 *    Adds up what a log operation will cost the apply thread.
 *
 * Each stage of apply estimates its own work.  The test t_cost.c compares the
 * sum with measured time; give it a case when a stage gets a new loop.
 */
#include "server.h"

/* this layer and below */
#include "authz/authorize.h"
#include "state/apply/cost.h"

/*
 * The charge for the entry itself.  With these figures one user has less than
 * half of the entries and bytes that may be pending (raftworker/submission.c).
 */
#define ENTRY_STEPS 128
#define ENTRY_BYTES_PER_STEP 32

/*
 * Each short report rewrites a user's record of use.  This is charged but not
 * estimated, so that logins never queue behind it as an expensive operation.
 */
#define USAGE_STEPS_PER_BYTE 6

/* an operation is charged at least this fraction of its worst case */
#define WORST_CASE_DIVISOR 16

/* the prefix of a limit is compared with this many keys in a step */
#define LIMIT_CHECKS_PER_STEP 8
/* nested limits on one key; only an administrator can create more */
#define LIMITS_PER_KEY 4

/* Estimate the stages of entry_execute() in apply.c. */
uint64_t
cost_estimate(const StoreVersion *v, const LogOp *op,
			  const MvccUnapplied *unapplied, MemContext *scratch)
{
	AccessList needs;
	uint64_t nlimits;

	required_init(&needs, scratch);
	required_add_logop(&needs, op);
	nlimits =
		size_min(v->prefix_limits.nitems, (size_t) needs.n * LIMITS_PER_KEY);
	return authorize_estimate_steps(v, &op->identity, &needs) +
		   nlimits * needs.n / LIMIT_CHECKS_PER_STEP +
		   (mvcc_is_small(op) ? 0 : mvcc_estimate_steps(v, op, unapplied));
}

/*
 * A range that is empty now may be full when the operation is applied, through
 * entries that this member has not even received.  Charging for that risk keeps
 * a user from logging thousands of such operations while they look cheap.
 */
uint64_t
cost_charge(const LogOp *op, uint64_t estimate, size_t entry_bytes)
{
	if (op->kind == LOGOP_USAGE)
		estimate += (op->usage.reports.len + op->usage.profiles.len) *
					USAGE_STEPS_PER_BYTE;
	return size_max(estimate, mvcc_worst_read_steps(op) / WORST_CASE_DIVISOR) +
		   ENTRY_STEPS + entry_bytes / ENTRY_BYTES_PER_STEP;
}
