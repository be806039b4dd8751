/*
 * cost.h
 *    What a log operation will cost the apply thread, estimated before it is
 *    proposed.
 *
 * The unit is a step: the time to visit one key, about 150 ns.  An estimate
 * decides when an operation is proposed, and never its result, so members need
 * not agree on it.  See doc/internals/design/apply.md, "The cost of an entry".
 */
#ifndef STATE_APPLY_COST_H
#define STATE_APPLY_COST_H

#include <stddef.h>
#include <stdint.h>

#include "common/logop.h"
#include "state/mvcc/mvcc.h"
#include "storage/cow/store.h"
#include "utils/mmgr.h"

/*
 * The steps to authorize the operation, check its limits and execute it.  v is
 * pinned, and unapplied is as for mvcc_estimate_steps().  Temporary memory is
 * left in scratch.  Thread: any.
 */
extern uint64_t cost_estimate(const StoreVersion *v, const LogOp *op,
							  const MvccUnapplied *unapplied,
							  MemContext *scratch);

/*
 * The steps that an operation takes from its user's budget until it is applied,
 * given its estimate and its encoded size.  Thread: any.
 */
extern uint64_t cost_charge(const LogOp *op, uint64_t estimate,
							size_t entry_bytes);

#endif /* STATE_APPLY_COST_H */
