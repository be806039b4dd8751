/*
 * follow.h
 *    The state of a cluster that follows an etcd
 *    (doc/internals/design/live-migration.md).
 */
#ifndef STATE_FOLLOW_FOLLOW_H
#define STATE_FOLLOW_FOLLOW_H

#include "common/logop.h"
#include "state/mvcc/mvcc.h"
#include "storage/cow/store.h"
#include "utils/errcodes.h"

/* Callbacks for each change, so that the tables follow. */
typedef struct FollowSink
{
	const MvccSink *versions;
	/* the lease was added, changed or removed */
	void (*on_lease)(void *arg, int64_t id);
	void *arg;
} FollowSink;

/* ERR_FOLLOWING if only clav_follow may make such a change now. */
static inline ErrCode
follow_check_writer(const StoreVersion *v, LogOpKind kind)
{
	return unlikely(follow_is_active(&v->follow)) &&
				   logop_has(kind, OP_REFUSED_IF_FOLLOWING) ?
			   ERR_FOLLOWING :
			   ERR_NONE;
}

/*
 * May this operation be applied to v?  Returns ERR_FOLLOW_NOT_EMPTY,
 * ERR_FOLLOW_CONFLICT if it is not the next one of the current session, or
 * ERR_FOLLOW_INVALID.  Users and roles are left to auth_import().
 */
extern ErrCode follow_check(const StoreVersion *v, const FollowOp *op);

/* Thread: apply.  Carry out an operation that follow_check() has accepted. */
extern void follow_apply(StoreVersion *draft, const FollowOp *op,
						 const FollowSink *sink);

/* for state/statelist.h */
extern void follow_save(const StoreVersion *v, const CowItem *item, Buf *out);
extern const char *follow_load(StoreVersion *draft, Bytes key, Bytes record);

#endif /* STATE_FOLLOW_FOLLOW_H */
