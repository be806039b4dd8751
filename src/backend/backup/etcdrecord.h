/*
 * etcdrecord.h
 *    The records in etcd's buckets (doc/internals/etcd-files.md 3).
 */
#ifndef BACKUP_ETCDRECORD_H
#define BACKUP_ETCDRECORD_H

#include "state/lease/lease.h"
#include "state/mvcc/kvrecord.h"

#define ETCD_SCHEDULED_COMPACTION "scheduledCompactRev"
#define ETCD_FINISHED_COMPACTION "finishedCompactRev"

/* numbers of protobuf fields; *_FIELDS is the size for pbfields_read() */
enum
{
	ETCD_USER_NAME = 1,
	ETCD_USER_HASH,
	ETCD_USER_ROLE,
	ETCD_USER_OPTIONS,
	ETCD_USER_FIELDS,

	ETCD_OPTION_NO_PASSWORD = 1,
	ETCD_OPTION_FIELDS,

	ETCD_ROLE_NAME = 1,
	ETCD_ROLE_PERM,
	ETCD_ROLE_FIELDS,

	ETCD_PERM_TYPE = 1,
	ETCD_PERM_KEY,
	ETCD_PERM_END,
	ETCD_PERM_FIELDS
};

/* what the buckets "meta" and "auth" say; begins with zeros */
typedef struct EtcdMeta
{
	int64_t compacted_revision;
	uint64_t applied_index;
	bool is_index_exact; /* etcd 3.5 or later */
	bool auth_enabled;
	uint64_t auth_revision;
} EtcdMeta;

/* BoltRecordFn callbacks for these two buckets; arg is an EtcdMeta */
extern const char *etcdrecord_take_meta(void *arg, Bytes key, Bytes value);
extern const char *etcdrecord_take_auth(void *arg, Bytes key, Bytes value);

/* False for a malformed record.  Results borrow from it. */
extern bool etcdrecord_get_version(Bytes key, Bytes value, KvRecord *kv);
extern bool etcdrecord_get_lease(Bytes key, Bytes value, LeaseRecord *lease);

/* The reverse; they append. */
extern void etcdrecord_put_version(const KvRecord *kv, Buf *key, Buf *value);
extern void etcdrecord_put_lease(const LeaseEntry *lease, Buf *key, Buf *value);
extern void etcdrecord_put_revision(int64_t revision, uint32_t sub_revision,
									Buf *out);

#endif /* BACKUP_ETCDRECORD_H */
