/*
 * auditeffect.h
 *    Describes for the audit what a change of keys has done.
 */
#ifndef REQUEST_AUDITEFFECT_H
#define REQUEST_AUDITEFFECT_H

#include "common/logop.h"
#include "lib/buf.h"
#include "storage/ipc/ring.h"

/*
 * Write the plan of an operation: a compact copy without values.  Returns false
 * if the operation cannot change keys.
 */
extern bool auditeffect_plan(Buf *plan, const LogOp *op);

/*
 * Complete the event in out from a plan and the raft worker's reply.  Further
 * events follow on lines of their own.  out must have a memory context.
 */
extern void auditeffect_put(Buf *out, Bytes plan, const Completion *done);

#endif /* REQUEST_AUDITEFFECT_H */
