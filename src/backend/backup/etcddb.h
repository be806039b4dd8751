/*
 * etcddb.h
 *    A database of etcd's format that is being read.
 *
 * The first problem stays in the EtcdDb, and later scans do nothing.  So a
 * caller reads all that it needs, and then calls etcddb_require().
 */
#ifndef BACKUP_ETCDDB_H
#define BACKUP_ETCDDB_H

#include "backup/snapfile.h"
#include "bolt.h"
#include "etcdrecord.h"

typedef struct EtcdDb
{
	MemContext *mcx;
	const char *path; /* for messages */
	Bytes file;
	BoltFile bolt;
	EtcdMeta meta;
	const char *problem; /* NULL: none */
} EtcdDb;

/*
 * Map a file until mcx is reset, and hold a shared lock on it for as long if
 * needs_lock.  Returns NULL, or why not; errno is then EWOULDBLOCK if etcd has
 * the lock.
 */
extern const char *etcddb_map(MemContext *mcx, const char *path,
							  bool needs_lock, Bytes *file);

/* Read the meta pages and source->meta.  The result is in mcx. */
extern EtcdDb *etcddb_open(MemContext *mcx, const char *path, Bytes file);

extern void etcddb_scan(EtcdDb *source, const char *bucket, BoltRecordFn visit,
						void *arg);

/* FATAL if there has been a problem. */
extern void etcddb_require(const EtcdDb *source);

/*
 * snapread.c: snapfile_open() without FATAL.  The SnapFile takes over
 * source->mcx.
 */
extern SnapFile *snapfile_load(EtcdDb *source);

#endif /* BACKUP_ETCDDB_H */
