/*
 * exportauth.h
 *    Writes the users and roles of store_draft() as etcd keeps them.
 */
#ifndef FRONTEND_COMMON_ETCDFILE_EXPORTAUTH_H
#define FRONTEND_COMMON_ETCDFILE_EXPORTAUTH_H

#include "bolt.h"
#include "utils/mmgr.h"

/* Name the roles with limits.  FATAL if there is one, unless may_drop. */
extern void exportauth_check_limits(bool may_drop, MemContext *mcx);

/*
 * A hash for root of the first line of a file, or of stdin for "-"; or FATAL.
 */
extern Bytes exportauth_hash_root(const char *path, MemContext *mcx);

/* Write the three buckets "auth...".  root_hash may be empty. */
extern void exportauth_write(BoltWriter *bolt, Bytes root_hash,
							 MemContext *mcx);

#endif /* FRONTEND_COMMON_ETCDFILE_EXPORTAUTH_H */
