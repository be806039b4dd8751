/*
 * predict.c
 *    Finds out whether apply would leave the state unchanged.
 *
 * This file has no rules of its own.  It calls the functions with which apply
 * checks an operation before it changes anything.  The caller has already made
 * the checks that are common to all operations (entry_execute() in apply.c).
 *
 * Any process may call these functions on a pinned version.
 */
#include "server.h"

/* this layer and below */
#include "authstore/revokedtoken.h"
#include "state/apply/owners.h"
#include "state/apply/predict.h"
#include "state/lease/lease.h"

static ErrCode check_simple(const StoreVersion *v, const LogOp *op);

/* A quick test for an error, which neither compares values nor scans keys. */
bool
predict_may_fail(const StoreVersion *v, const LogOp *op)
{
	if (op->kind == LOGOP_TXN)
		return mvcc_txn_may_fail(v, &op->txn, op->txn.lease_revision);
	return check_simple(v, op) != ERR_NONE;
}

/*
 * Predict the result of applying op to v.  If it would succeed without a
 * change, the fields of its response are appended to out, which may be NULL.
 */
Prediction
predict_entry(const StoreVersion *v, const LogOp *op, ReadLimit limit, Buf *out)
{
	ErrCode error;

	if (op->kind == LOGOP_TXN)
		return mvcc_txn_predict(v, &op->txn, limit, out);
	if (op->kind == LOGOP_DELETE)
		return (Prediction) {.changes_nothing =
								 !mvcc_has_keys(v, &op->delete.range)};
	error = check_simple(v, op);
	return (Prediction) {.changes_nothing = error != ERR_NONE, .error = error};
}

/* The error of an operation other than a transaction. */
static ErrCode
check_simple(const StoreVersion *v, const LogOp *op)
{
	if (op->kind == LOGOP_PUT)
		return mvcc_put_check_single(v, &op->put);
	if (op->kind == LOGOP_COMPACT)
		return mvcc_compact_check(v, op->compact_revision);
	if (op->kind == LOGOP_LEASE_GRANT)
		return owners_check_lease(v, op);
	if (op->kind == LOGOP_LEASE_REVOKE && !lease_exists(v, op->lease.id))
		return ERR_LEASE_NOT_FOUND;
	if (op->kind == LOGOP_LOGOUT && identity_has_token(&op->identity))
		return revokedtoken_check_logout(v, &op->identity);
	return ERR_NONE;
}
