/*
 * snapcheck.h
 *    Checks a record of a snapshot before it is written to the tables.
 */
#ifndef STATE_SNAPSHOT_SNAPCHECK_H
#define STATE_SNAPSHOT_SNAPCHECK_H

#include "state/snapshot/snaprecord.h"
#include "storage/cow/store.h"
#include "storage/tables/tables.h"

/*
 * NULL if the server would load the record from a snapshot with this last
 * revision and log index, else why not.  Needs no store; one thread at a time.
 */
extern const char *snapshot_check_record(const SnapRecord *record,
										 int64_t revision, uint64_t index);

/*
 * Add a record of a snapshot file to a state, as the loader does.  Returns
 * NULL, or why not.  Versions of keys come in the order of their revisions, and
 * after state->kv_revision was set.  The caller is the writer of a store.
 */
extern const char *snapshot_load_record(StoreVersion *state,
										const SnapRecord *record);

/* where a record belongs that has passed the check */
extern TableId snapshot_table_id(SnapTable table);

#endif /* STATE_SNAPSHOT_SNAPCHECK_H */
