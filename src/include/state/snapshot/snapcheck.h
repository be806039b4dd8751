/*
 * snapcheck.h
 *    Checks a record of a snapshot before it is written to the tables.
 */
#ifndef STATE_SNAPSHOT_SNAPCHECK_H
#define STATE_SNAPSHOT_SNAPCHECK_H

#include "state/snapshot/snapfile.h"
#include "storage/bdb/tables.h"

/*
 * NULL if the server would load the record, else why not.  Needs no store;
 * one thread at a time.
 */
extern const char *snapshot_check_record(const SnapRecord *record,
										 const SnapMeta *meta);

/* where a record belongs that has passed the check */
extern TableId snapshot_table_id(SnapTable table);

#endif /* STATE_SNAPSHOT_SNAPCHECK_H */
