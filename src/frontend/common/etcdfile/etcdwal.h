/*
 * etcdwal.h
 *    Finds the entries of etcd's log that its database may lack.
 */
#ifndef FRONTEND_COMMON_ETCDFILE_ETCDWAL_H
#define FRONTEND_COMMON_ETCDFILE_ETCDWAL_H

#include "lib/bytes.h"

/* The caller sets applied_index, and zeroes the rest. */
typedef struct EtcdWal
{
	uint64_t applied_index; /* of the database */

	uint64_t last_index;
	uint64_t snapshot_index; /* of the last raft snapshot */
	/* indexes of entries after applied_index; 0: there is none */
	uint64_t first_change; /* may change keys, leases, users or roles */
	uint64_t first_put;

	uint32_t crc; /* of all records so far */
} EtcdWal;

/* Read the next file of the log.  False if it is damaged or cut off. */
extern bool etcdwal_read(EtcdWal *wal, Bytes file);

#endif /* FRONTEND_COMMON_ETCDFILE_ETCDWAL_H */
