/*
 * snaprecord.h
 *    A record of a snapshot: a row of one of the tables (storage/tables/tables.h).
 */
#ifndef STATE_SNAPSHOT_SNAPRECORD_H
#define STATE_SNAPSHOT_SNAPRECORD_H

#include "lib/bytes.h"

/* these numbers are in files and frames: never renumber */
typedef enum SnapTable
{
	SNAP_AUTH = 1,
	SNAP_ROLES = 2,
	SNAP_USERS = 3,
	SNAP_LEASES = 4,
	SNAP_KEYS = 5,
	SNAP_META = 6,	/* only the data format (state/membership/format.h) */
	SNAP_USAGE = 7, /* the record of use, which is rows of the table "auth" */
	SNAP_REVOKED_TOKENS = 9, /* rows of the table "auth" too */
	SNAP_PERM_HISTORY = 10,	 /* and so are these */
	SNAP_FOLLOW = 11,		 /* a row of "meta" (state/follow/follow.h) */
	/* 12 occurs only in files of release 2.0 (backup/snapconvert.c) */

	/* only between members (state/snapshot/snapwire.h); no file has them */
	SNAP_MEMBERS = 14,
	SNAP_ALARMS = 15
} SnapTable;

typedef struct SnapRecord
{
	SnapTable table;
	Bytes key;
	Bytes value;
} SnapRecord;

#endif /* STATE_SNAPSHOT_SNAPRECORD_H */
