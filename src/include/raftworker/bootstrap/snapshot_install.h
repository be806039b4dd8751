/*
 * snapshot_install.h
 *    Installs a fetched snapshot: its tables replace the member's own.
 */
#ifndef RAFTWORKER_BOOTSTRAP_SNAPSHOT_INSTALL_H
#define RAFTWORKER_BOOTSTRAP_SNAPSHOT_INSTALL_H

#include "raft/log.h"
#include "storage/tables/persist.h"

/* in the data directory; snapshot_install.c explains them */
#define PART_DIR "tables.part"
#define NEW_DIR "tables.new"
#define OLD_DIR "tables.old"
#define MISMATCHED_DIR "tables.differed"

/* ---- while a snapshot is fetched; results are 0 or an errno ---- */

/* Make an empty directory for new tables; its path has PATH_MAX bytes. */
extern int snapshot_install_begin(const char *data_dir, char *dir);
/* The files in it are durable: the next start of the worker takes them. */
extern int snapshot_install_commit(const char *data_dir);
/* Remove that directory, unless it was committed. */
extern void snapshot_install_abandon(const char *data_dir);

/* ---- for a rewrite of the member's own tables (encrypt.c) ---- */

/* Has the raft worker still to fetch or install a snapshot? */
extern bool snapshot_install_is_pending(const char *data_dir);
/*
 * In place of snapshot_install_commit(): the new tables are a copy, which the
 * log fits.  Installs them at once, and keeps no former tables.  0 or an errno.
 */
extern int snapshot_install_copy(const char *data_dir);

/* ---- at each start of the worker; FATAL on errors ---- */

/* before the tables are opened */
extern void snapshot_install_tables(const char *data_dir);
/* after they were loaded, and before log and vote are */
extern void snapshot_install_fit_log(const char *data_dir,
									 const LogOptions *options,
									 const PersistMeta *meta);

#endif /* RAFTWORKER_BOOTSTRAP_SNAPSHOT_INSTALL_H */
