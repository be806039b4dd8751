/*
 * snaplist.h
 *    A snapshot for another member, as numbered records.
 */
#ifndef STATE_SNAPSHOT_SNAPLIST_H
#define STATE_SNAPSHOT_SNAPLIST_H

#include <stdint.h>

#include "lib/buf.h"
#include "state/snapshot/snapwire.h"
#include "storage/cow/store.h"

typedef struct SnapList SnapList;

/*
 * In the raft worker, which can read password hashes.  The caller holds the
 * version during this call.  Until snaplist_destroy() it must keep compactions
 * beyond v->compacted_revision from removing anything
 * (mvcc_compact_set_hook()).
 */
extern SnapList *snaplist_create(const StoreVersion *v);
/* harmless with NULL */
extern void snaplist_destroy(SnapList *list);

/* the frame that describes the snapshot; valid as long as the list */
extern const SnapFrame *snaplist_head(const SnapList *list);

/* Append the record at a position below nrecords.  One thread at a time. */
extern void snaplist_put_record(SnapList *list, uint64_t position, Buf *out);

/* Append the records of all members, also of the removed ones. */
extern void snaplist_put_members(const StoreVersion *v, Buf *out);

#endif /* STATE_SNAPSHOT_SNAPLIST_H */
