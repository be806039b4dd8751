/*
 * worker.h
 *    The raft worker process: the only writer of store, log and tables.
 *
 * Threads: consensus (the process's main thread: engine, rings, timers), log
 * (write + fdatasync), apply (store memory, publish, responses), persist
 * (Berkeley DB).  src/backend/raftworker/README draws what they pass to each
 * other.
 */
#ifndef RAFTWORKER_WORKER_H
#define RAFTWORKER_WORKER_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/bdb/persist.h"

/*
 * In the child, before RaftWorkerMain(): a descriptor at whose end of file the
 * postmaster is gone.  (The postmaster passes it, because raftworker/ may not
 * call it.)
 */
extern void raftworker_set_death_fd(int fd);

/*
 * In the child, before RaftWorkerMain(): the client URLs for the list of
 * members.  The string is not copied.  (The postmaster's listeners know the
 * ports.)
 */
extern void raftworker_set_client_urls(const char *urls);

/* exit status of a worker that asks for a successor; it is no failure */
#define RAFT_EXIT_START_OVER 75

/* never returns; slot is the worker's own process slot */
extern void RaftWorkerMain(int slot) __attribute__((noreturn));

/*
 * Make the directory, and those above it, with mode 0700; false if it was there
 * already.  FATAL with an explanation.
 */
extern bool datadir_create(const char *data_dir);

/*
 * Warn if other users can open the directory; FATAL with an explanation if its
 * data belongs to another user than the server.  Changes nothing.
 */
extern void datadir_check_owner(const char *data_dir);

/*
 * Check the owner, close the subdirectories with data to other users, and take
 * the lock that keeps a second server out; it is held until the last process
 * that inherited it ends.  FATAL with an explanation.
 */
extern void datadir_lock(const char *data_dir);

/* the log index of the first configuration, which is in the initial state */
#define BOOTSTRAP_FIRST_INDEX 1

/*
 * In a data directory that is empty: write cluster and member ids (from
 * initial_cluster, as etcd computes them), the first configuration, empty log
 * and tables.  FATAL with an explanation on failure; the directory then counts
 * as empty, because a marker file is written last.  A member that joins gets
 * ids and tables from the others.  Not in the postmaster: this reads private
 * keys.
 */
extern void bootstrap_initialise(const char *data_dir);

/*
 * The same with the state of a snapshot (clav_restore): revisions, and records
 * that fill() writes.  If this is interrupted, no server starts in the
 * directory.
 */
typedef struct RaftInitialState
{
	int64_t kv_revision;
	int64_t compacted_revision;
	uint32_t format; /* the data format; 0: the newest of this release */

	/*
	 * Distinguishes this initial state from all others.  It enters the id of a
	 * cluster of several members, so that members with different data cannot
	 * join.
	 */
	Bytes origin;
	PersistFillFn fill;
	void *arg;
} RaftInitialState;

extern void bootstrap_restore(const char *data_dir,
							  const RaftInitialState *first);

/*
 * FATAL if the loaded tables are still those of a new cluster, and the settings
 * ask for authentication or for members that the tables lack.
 */
extern void bootstrap_check_first_start(const PersistMeta *meta);

/*
 * Make the marker name at least this data format, durably, so that an older
 * release refuses the directory.  Returns the format that the marker names
 * afterwards.  FATAL if the marker cannot be written.  One thread at a time.
 */
extern uint32_t bootstrap_raise_format(const char *data_dir, uint32_t format);

/* The next worker removes all other members.  FATAL with an explanation. */
extern void bootstrap_force_new_cluster(const char *data_dir);

/*
 * True: the directory has data in this version's format.  False: it may be
 * initialised, because it holds only what a new volume has, settings, or the
 * rest of an interrupted initialisation.  Otherwise FATAL with an explanation.
 * Changes nothing.
 */
extern bool datadir_is_initialised(const char *data_dir);

/* entries that a new volume may have: lost+found, and names with a dot first */
extern bool datadir_ignores(const char *name);

/*
 * The id that etcd computes from the same settings.  urls: separated by
 * commas, in any order.
 */
extern uint64_t bootstrap_member_id(const char *peer_urls, const char *token);

/* Does initial_cluster name a member beside this one? */
extern bool bootstrap_names_other_members(void);

#endif /* RAFTWORKER_WORKER_H */
