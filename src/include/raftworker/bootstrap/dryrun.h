/*
 * dryrun.h
 *    The start of a raft worker without threads and peers, for clav_check.
 */
#ifndef RAFTWORKER_BOOTSTRAP_DRYRUN_H
#define RAFTWORKER_BOOTSTRAP_DRYRUN_H

#include "storage/tables/persist.h"

typedef struct DryRun
{
	/* set by dryrun_load_tables() */
	PersistMeta meta;
	bool has_mismatch; /* the server would fetch a snapshot */
	bool is_forced;	   /* the server would remove the other members */

	/* set by dryrun_replay_log() */
	uint64_t first_index;
	uint64_t last_index;
	uint64_t term;
	uint64_t voted_for;
	uint64_t undecodable_index; /* the first such entry that the tables hold
								   already, or 0 */
} DryRun;

/*
 * Both functions change the directory as a start does, and end the process
 * where a start would end.  The caller is the writer of an empty store.
 */
extern void dryrun_load_tables(const char *data_dir, DryRun *dryrun);
/* Applies all entries to the store, committed or not. */
extern void dryrun_replay_log(const char *data_dir, DryRun *dryrun);

#endif /* RAFTWORKER_BOOTSTRAP_DRYRUN_H */
