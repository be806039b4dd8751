/*
 * format.h
 *    The data format in force, on which the members have agreed.
 *
 * The format is StoreVersion.format, and the row FORMAT_KEY of table "meta":
 * a version byte and a u64 big-endian.
 */
#ifndef STATE_MEMBERSHIP_FORMAT_H
#define STATE_MEMBERSHIP_FORMAT_H

#include <stdint.h>

#include "common/logop.h"
#include "lib/buf.h"
#include "state/membership/member.h"
#include "storage/cow/store.h"
#include "utils/errcodes.h"

#define FORMAT_KEY BYTES_LITERAL("dataFormat")

/*
 * The operation for FINALIZE UPGRADE: to the newest format that any connected
 * member supports.  Any process; the caller has pinned v.
 */
extern FormatOp format_plan(const StoreVersion *v);

/*
 * A member, learner or not, that is not connected to this one or does not
 * support the format.  NULL: there is none.  The result points into v.
 */
extern const MemberEntry *format_find_blocker(const StoreVersion *v,
											  uint32_t format);

/*
 * May the raft worker propose the operation?  Returns ERR_NONE or
 * ERR_FORMAT_NOT_AGREED.  Thread: consensus.
 */
extern ErrCode format_check_proposal(const StoreVersion *v, const FormatOp *op);

/*
 * Raise the format of the draft; a lower number changes nothing.  Returns
 * ERR_FORMAT_NOT_AGREED if a member was added since the proposal.  FATAL if
 * this release does not support the format.  Thread: apply.
 */
extern ErrCode format_apply(StoreVersion *draft, const FormatOp *op);

/* Append the value of the row. */
extern void format_encode(uint32_t format, Buf *out);

/* The number in a row; 0 if the row is malformed. */
extern uint64_t format_decode(Bytes key, Bytes record);

/* for state/statelist.h */
extern void format_save(const StoreVersion *v, const CowItem *item, Buf *out);
extern const char *format_load(StoreVersion *draft, Bytes key, Bytes record);

#endif /* STATE_MEMBERSHIP_FORMAT_H */
