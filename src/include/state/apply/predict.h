/*
 * predict.h
 *    Finds out whether apply would leave the state unchanged.
 */
#ifndef STATE_APPLY_PREDICT_H
#define STATE_APPLY_PREDICT_H

#include "common/logop.h"
#include "state/mvcc/mvcc.h"

extern bool predict_may_fail(const StoreVersion *v, const LogOp *op);
extern Prediction predict_entry(const StoreVersion *v, const LogOp *op,
								ReadLimit limit, Buf *out);

#endif /* STATE_APPLY_PREDICT_H */
