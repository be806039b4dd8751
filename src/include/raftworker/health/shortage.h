/*
 * shortage.h
 *    This member's lack of disk space or memory, and its consequences.
 *
 * Thread: consensus.
 */
#ifndef RAFTWORKER_HEALTH_SHORTAGE_H
#define RAFTWORKER_HEALTH_SHORTAGE_H

#include <stdbool.h>
#include <stddef.h>

#include "common/logop.h"
#include "raft/engine.h"
#include "utils/errcodes.h"

typedef struct Shortage
{
	/*
	 * The causes, which include a lack of room for what the member has missed.
	 * At least one is true if is_aside or must_hand_over is.  A cause alone
	 * does not keep the member from serving.
	 */
	bool lacks_disk;
	bool lacks_memory;

	bool is_aside;		 /* a leader names it, so it must not serve */
	bool must_hand_over; /* it leads, and its plan names itself */
} Shortage;

extern void shortage_work(void);
extern const Shortage *shortage_get(void);
extern bool shortage_admit_message(const EngineMessage *m, size_t bytes);
extern ErrCode shortage_admit_op(const LogOp *op, size_t entry_bytes);

#endif /* RAFTWORKER_HEALTH_SHORTAGE_H */
