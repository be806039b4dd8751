/*
 * snapshot_transfer.h
 *    InstallSnapshot: sends a snapshot from one member to another.
 *
 * The receiver calls the sender (state/snapshot/snapwire.h), and writes new
 * tables beside its own.  The new tables replace the old ones at the next start
 * of the raft worker (raftworker/bootstrap/snapshot_install.h).
 */
#ifndef RAFTWORKER_SNAPSHOT_TRANSFER_H
#define RAFTWORKER_SNAPSHOT_TRANSFER_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/bytes.h"
#include "raftworker/transport/peer.h"

/* ---- snapshot_send.c ---- */

/* Reply to the first frame of a call: the list of members, or a snapshot. */
extern void snapshot_send_serve(PeerCall *call, uint64_t from, Bytes frame);

/*
 * The lowest index of a snapshot that is being sent, or that its receiver may
 * still be loading; 0: none.  The log has to be kept from there.  Any thread.
 */
extern uint64_t snapshot_send_oldest_index(void);

/* Thread: consensus.  At the start, and after each reload. */
extern void snapshot_send_take_settings(void);

/* Thread: apply.  May versions from before this revision be removed? */
extern bool snapshot_send_allows_removal(int64_t revision);
/* Thread: apply, once a second at least.  Drop idle or costly snapshots. */
extern void snapshot_send_sweep(void);

/* ---- snapshot_receive.c ---- */

/*
 * Thread: consensus.  Start a thread that fetches a snapshot of at least
 * min_index from that member, unless one has been started.
 */
extern void snapshot_receive_start(uint64_t from, uint64_t min_index);

/*
 * The fetch has ended, well or for good, and has called consensus_wake().  The
 * worker has to start over.
 */
extern bool snapshot_receive_is_over(void);

/* End the fetch, if there is one, and wait for its thread. */
extern void snapshot_receive_stop(void);

/*
 * Fetch in the calling thread, after the tables were loaded.  False, after
 * lines in the log, if that has failed or the worker is asked to stop.
 */
extern bool snapshot_receive_now(uint64_t from, uint64_t min_index);

typedef struct SnapshotSource
{
	Bytes urls; /* of the sender */
	uint64_t cluster_id;
	uint64_t own_id;
	uint64_t min_index;
} SnapshotSource;

/* The same without a store, for a member that joins. */
extern bool snapshot_receive_from(const char *data_dir,
								  const SnapshotSource *source);

#endif /* RAFTWORKER_SNAPSHOT_TRANSFER_H */
