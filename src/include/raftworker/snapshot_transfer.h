/*
 * snapshot_transfer.h
 *	  Moves the whole state from one member to another.
 *
 * The receiver calls the sender (state/snapshot/statewire.h), and writes new tables
 * beside its own.  They take their place at the next start of the raft worker
 * (raftworker/bootstrap/snapshot_install.h).
 */
#ifndef RAFTWORKER_SNAPSHOT_TRANSFER_H
#define RAFTWORKER_SNAPSHOT_TRANSFER_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/bytes.h"
#include "raftworker/transport/peer.h"

/* ---- snapshot_send.c ---- */

/* PeerOps.on_call: the list of members, or the state */
extern void transfer_serve(PeerCall *call, uint64_t from);

/*
 * The lowest index of a state that is being sent, or that its receiver may still
 * be loading; 0: none.  The log has to be kept from there.  Any thread.
 */
extern uint64_t transfer_oldest_index(void);

/* Thread: consensus.  At the start, and after each reload. */
extern void transfer_take_settings(void);

/* Thread: apply.  May versions from before this revision be removed? */
extern bool transfer_allows_removal(int64_t revision);
/* Thread: apply, once a second at least.  Drop states that took too long. */
extern void transfer_sweep(void);

/* ---- snapshot_receive.c ---- */

/*
 * Thread: consensus.  Start a thread that fetches a state of at least min_index
 * from that member, unless one has been started.
 */
extern void transfer_fetch(uint64_t from, uint64_t min_index);

/*
 * The fetch has ended, well or for good, and has called consensus_wake().  The
 * worker has to start over.
 */
extern bool transfer_is_over(void);

/* End the fetch, if there is one, and wait for its thread. */
extern void transfer_stop(void);

/*
 * Fetch in the calling thread, after the tables were loaded.  False, after lines
 * in the log, if that has failed or the worker is asked to stop.
 */
extern bool transfer_fetch_now(uint64_t from, uint64_t min_index);

typedef struct TransferSource
{
	Bytes		urls;			/* of the sender */
	uint64_t	cluster_id;
	uint64_t	own_id;
	uint64_t	min_index;
} TransferSource;

/* The same without a store, for a member that joins. */
extern bool transfer_fetch_from(const char *data_dir,
								const TransferSource *source);

#endif							/* RAFTWORKER_SNAPSHOT_TRANSFER_H */
