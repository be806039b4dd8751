/*
 * join.h
 *    Queries the other members when this member's data directory is empty.
 *
 * All functions end with FATAL if the member must not start.
 */
#ifndef RAFTWORKER_BOOTSTRAP_JOIN_H
#define RAFTWORKER_BOOTSTRAP_JOIN_H

#include <stdbool.h>
#include <stdint.h>

#include "initial_cluster.h"

/*
 * For the state "auto": wait until all other members are empty and would found
 * the cluster with this id (true), or until one of them serves clients (false).
 */
extern bool join_detect_new(const InitialCluster *first, uint64_t cluster_id);

/*
 * For a new cluster: do the others know that this member has run before?  If
 * cluster_id is not 0, replies from other clusters do not count.
 */
extern void join_check_new(const InitialCluster *first, uint64_t cluster_id,
						   MemContext *mcx);

/*
 * For an existing cluster: find this member's id, and fetch its first snapshot,
 * for snapshot_install_tables().  Returns the id of the cluster.
 */
extern uint64_t join_existing(const char *data_dir, const InitialCluster *first,
							  MemContext *mcx);

#endif /* RAFTWORKER_BOOTSTRAP_JOIN_H */
