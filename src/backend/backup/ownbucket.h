/*
 * ownbucket.h
 *    The bucket "claviger" of a snapshot, with what etcd's buckets cannot keep.
 *
 *  key                        value
 *  0                          data format u32, revision, compacted revision,
 *                             then the numbers of SnapMeta (u64 each), and
 *                             one more byte if is_time_unconfirmed
 *  tag u8, key of the row     the row; see `backup` in state/statelist.h
 *
 * Numbers are little-endian.  The rows repeat what etcd's buckets have, and add
 * argon2id hashes, predefined roles, limits, and owners and times of leases.
 *
 * etcd keeps this bucket without updating it.  So in a file that has passed
 * through etcd it may be stale, and must not bring back a permission or a
 * password.  StateBackup has the conditions under which each kind is used.
 *
 * The bucket "clavigerRevisions" maps each revision (u64, big-endian) to its
 * attribution.  It stays true in etcd, which reuses no revision.
 */
#ifndef BACKUP_OWNBUCKET_H
#define BACKUP_OWNBUCKET_H

#include "lib/bytes.h"

#define OWN_BUCKET "claviger"
#define REVISIONS_BUCKET "clavigerRevisions"
#define OWN_HEADER_KEY BYTES_LITERAL("\0")

/*
 * etcd's auth revision is so much above ours, so that etcd refuses all JWTs
 * from here, also with the same key.
 */
#define ETCD_AUTH_REVISION_STEP 1

#endif /* BACKUP_OWNBUCKET_H */
