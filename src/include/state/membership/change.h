/*
 * change.h
 *    The rules for adding, removing, updating and promoting members.
 */
#ifndef STATE_MEMBERSHIP_CHANGE_H
#define STATE_MEMBERSHIP_CHANGE_H

#include <stdint.h>

#include "common/logop.h"
#include "state/membership/member.h"
#include "utils/errcodes.h"

typedef struct MemberCounts
{
	uint32_t learners;
	uint32_t voters;  /* also those that still wait for their vote */
	uint32_t started; /* voters that have published client URLs */
} MemberCounts;

/* Count all members but one; except_id 0: all. */
extern MemberCounts member_count(const StoreVersion *v, uint64_t except_id);

/*
 * May LOGOP_MEMBER_ADD, _REMOVE, _UPDATE or _PROMOTE be carried out on this
 * version?  ERR_UNHEALTHY: the operation names too few active voters.
 */
extern ErrCode member_check_change(const StoreVersion *v, const LogOp *op);

/*
 * Carry out a change that has passed the check.  Returns the member's new item,
 * for the caller to write its row.  Thread: apply.
 */
extern const MemberEntry *member_change(StoreVersion *draft, const LogOp *op);

#endif /* STATE_MEMBERSHIP_CHANGE_H */
