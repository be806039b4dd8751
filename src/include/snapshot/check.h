/*
 * check.h
 *	  Judges a record of a snapshot before it is written to the tables.
 */
#ifndef SNAPSHOT_CHECK_H
#define SNAPSHOT_CHECK_H

#include "snapshot/snapfile.h"
#include "storage/bdb/tables.h"

/*
 * NULL if the server would load the record, else why not.  Needs no store;
 * one thread at a time.
 */
extern const char *snapshot_check_record(const SnapRecord *record,
										 const SnapMeta *meta);

/* where a record belongs that has passed the check */
extern TableId snapshot_table_id(SnapTable table);

#endif							/* SNAPSHOT_CHECK_H */
