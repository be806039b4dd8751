/*
 * worker.h
 *    The raft worker process: the only writer of store, log and tables.
 *
 * Threads: consensus (the process's main thread: engine, rings, timers), log
 * (write + fdatasync), apply (store memory, publish, responses), persist
 * (the tables).  src/backend/raftworker/README draws what they pass to each
 * other.
 */
#ifndef RAFTWORKER_WORKER_H
#define RAFTWORKER_WORKER_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/tables/persist.h"
#include "utils/mmgr.h"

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
 * When the lock of a data directory was taken, in ms since 1970.  Every release
 * writes the lock file then, so its time shows whether a server ran in between.
 */
typedef struct DataDirStarts
{
	int64_t current_ms;
	int64_t previous_ms; /* 0: never */
} DataDirStarts;

/*
 * Check the owner, close the subdirectories with data to other users, and take
 * the lock that keeps a second server out; it is held until the last process
 * that inherited it ends.  FATAL with an explanation.
 */
extern DataDirStarts datadir_lock(const char *data_dir);

/* the log index of the first configuration, which is in the initial state */
#define BOOTSTRAP_FIRST_INDEX 1

/*
 * In a data directory that is empty: write cluster and member ids (from
 * initial_cluster, as etcd computes them), the first configuration, empty log
 * and tables.  FATAL with an explanation on failure; the directory then counts
 * as empty, because a marker file is written last.  A member that joins gets
 * ids and tables from the others, and a directory of etcd is imported.  Not in
 * the postmaster: this reads private keys.
 */
extern void bootstrap_initialise(const char *data_dir);

/* Does an empty member ask the others whether the cluster is new? */
extern bool bootstrap_is_auto(void);
/* Before that: the users and roles of a new cluster, which must last until
 * then. */
struct PermBatch;
extern void bootstrap_set_permissions(const struct PermBatch *initial);

/*
 * The same with the state of a snapshot (clav_restore).  If this is
 * interrupted, no server starts in the directory.
 */
struct SnapFile;
extern void bootstrap_restore(const char *data_dir, struct SnapFile *file);

/*
 * For a directory with etcd's data alone: FATAL if a start would refuse to
 * import it, unless etcd is running.  Creates a store.  Changes nothing.
 */
extern void import_check(const char *data_dir);

/*
 * For a directory with our data: FATAL if etcd has run there, or data has been
 * restored there for etcd, since our data was made.  Changes nothing.
 */
extern void import_check_etcd_files(const char *data_dir);

/*
 * Note that our data supersedes etcd's files in the directory, if there are
 * any.  Returns 0 or an errno.
 */
extern int import_write_stamp(const char *data_dir);

/* FATAL if this user lacks the permission for that. */
extern void import_check_writable(const char *data_dir);

/* At a start, after the directory has passed all checks. */
extern void import_update_times(const char *data_dir);

/* After an import has failed: remove its files, so that etcd has room again. */
extern void import_abandon(const char *data_dir);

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
 * initialised, because no other file has one of our names, except those of an
 * interrupted initialisation.  Otherwise FATAL with an explanation.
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

/*
 * Does initial_cluster name a member beside this one?  With discovery_srv the
 * function queries DNS, and returns false if that fails.
 */
extern bool bootstrap_names_other_members(void);

/*
 * This member's peer URLs in the list of first members, in mcx.  FATAL with an
 * explanation if a start on an empty directory would refuse that list.
 */
extern const char *bootstrap_listed_urls(MemContext *mcx);

#endif /* RAFTWORKER_WORKER_H */
