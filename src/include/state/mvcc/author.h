/*
 * author.h
 *    The time and the author of each version of a key.
 *
 * All versions of a revision have the same attribution.  Imported versions,
 * such as those that etcd has written, may have none.
 */
#ifndef STATE_MVCC_AUTHOR_H
#define STATE_MVCC_AUTHOR_H

#include "common/attribution.h"
#include "state/mvcc/kvversion.h"
#include "storage/cow/store.h"

/* ---- readers ---- */

/* The name points into the store, and is valid as long as kv is. */
extern Attribution author_get(const KvVersion *kv);

/* What a version and its author's name count toward the quota, in bytes. */
extern size_t author_version_quota_bytes(const KvVersion *kv);

/* The part of that for the name; usually 0. */
extern size_t author_name_quota_bytes(Bytes name);

/* ---- the writer (Thread: apply, or the loader) ---- */

/* Give a new version its attribution, unless that has no time.  Copies the
 * name. */
extern void author_set(StoreVersion *draft, KvVersion *kv,
					   const Attribution *attribution);

/* The same with the attribution of another version, which needs no search. */
extern void author_share(KvVersion *kv, const KvVersion *other);

/* The version is being removed. */
extern void author_release(StoreVersion *draft, const KvVersion *kv);

#endif /* STATE_MVCC_AUTHOR_H */
