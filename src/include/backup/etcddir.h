/*
 * etcddir.h
 *    Reads the data directory of an etcd, and changes nothing in it.
 */
#ifndef BACKUP_ETCDDIR_H
#define BACKUP_ETCDDIR_H

#include <stdbool.h>
#include <stdint.h>

#include "backup/snapfile.h"
#include "utils/mmgr.h"

/* relative to the data directory */
#define ETCD_DIR "member"
#define ETCD_DATABASE ETCD_DIR "/snap/db"

typedef struct EtcdMember
{
	uint64_t id;
	const char *name;
	const char *peer_urls; /* separated by commas; not checked */
} EtcdMember;

typedef struct EtcdCluster
{
	uint64_t cluster_id;
	uint64_t member_id; /* of the directory */
	/* false: no leader has written here, as after "etcdutl snapshot restore" */
	bool has_run;
	EtcdMember *members; /* this one, and the other voters */
	uint32_t nmembers;
} EtcdCluster;

/* Tells one state of etcd's files from another. */
typedef struct EtcdStamp
{
	uint32_t records_crc; /* survives a copy and a defragmentation */
	uint64_t log_index;	  /* grows with each run; 0: the log cannot be read */
} EtcdStamp;

/* Has the directory a database or a log of etcd? */
extern bool etcddir_exists(const char *dir);

/* For a sandbox: add the paths that etcddir_open() reads. */
struct PathList;
extern void etcddir_list_paths(const char *dir, const char *wal_dir,
							   struct PathList *paths);

/*
 * Like snapfile_open(), for the database of an etcd that has been restored or
 * stopped in order.  FATAL, with the steps to take, if etcd runs or if its log
 * may have changes that the database lacks.  An etcd that starts waits until
 * the file is closed.  Fills *cluster, with the memory of the file.  wal_dir is
 * etcd's setting, and may be empty.
 */
extern SnapFile *etcddir_open(const char *dir, const char *wal_dir,
							  EtcdCluster *cluster);

/* Reads all of etcd's files. */
extern EtcdStamp etcddir_stamp(const char *dir, const char *wal_dir);

/* Has an etcd locked the database? */
extern bool etcddir_is_in_use(const char *dir);

#endif /* BACKUP_ETCDDIR_H */
