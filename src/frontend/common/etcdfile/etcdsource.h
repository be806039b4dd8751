/*
 * etcdsource.h
 *    Opens a snapshot of etcd, or the data directory of a stopped etcd.
 */
#ifndef FRONTEND_COMMON_ETCDFILE_ETCDSOURCE_H
#define FRONTEND_COMMON_ETCDFILE_ETCDSOURCE_H

#include "bolt.h"
#include "etcdrecord.h"

typedef struct EtcdSource
{
	const char *path; /* for messages */
	Bytes file;
	BoltFile bolt;
	EtcdMeta meta;
} EtcdSource;

/* Is this a directory, or a file that begins as etcd's files do? */
extern bool etcdsource_is_at(const char *path);

/*
 * These end the program with a message if the source is damaged or incomplete.
 */
extern void etcdsource_open(EtcdSource *source, const char *path,
							bool skip_hash_check);
extern void etcdsource_scan(const EtcdSource *source, const char *bucket,
							BoltRecordFn visit, void *arg);

extern void etcdsource_close(EtcdSource *source);

#endif /* FRONTEND_COMMON_ETCDFILE_ETCDSOURCE_H */
