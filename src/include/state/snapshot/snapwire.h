/*
 * snapwire.h
 *    The frames in which one member sends a snapshot to another
 *    (InstallSnapshot).
 *
 *  frame  := kind u8, the numbers of SnapFrame (varints), body, CRC32C u32
 *  record := tag u8, key, value (length varint and bytes each)
 *
 *  GET_MEMBERS  -->
 *               <-- MEMBERS
 *
 *  GET_SNAPSHOT -->
 *               <-- HEAD, RECORDS ...     or, at any point, WAIT, GONE, REFUSED
 *  DONE         -->
 *
 * Every frame has all numbers; those that its kind does not use are 0.
 */
#ifndef STATE_SNAPSHOT_SNAPWIRE_H
#define STATE_SNAPSHOT_SNAPWIRE_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/buf.h"
#include "state/snapshot/statekind.h"

/* these numbers are sent on the wire */
typedef enum SnapFrameKind
{
	SNAPFRAME_GET_MEMBERS = 1,
	SNAPFRAME_MEMBERS = 2, /* body: records of STATE_MEMBERS */
	SNAPFRAME_GET_SNAPSHOT = 3,
	SNAPFRAME_HEAD = 4,	   /* body: raft's configuration */
	SNAPFRAME_RECORDS = 5, /* body: records; none as a sign of life */
	SNAPFRAME_DONE = 6,	   /* all records have arrived */

	/* the body of these is a reason, for the log */
	SNAPFRAME_WAIT = 7, /* retry soon */
	SNAPFRAME_GONE = 8, /* request a new snapshot, with a new snapshot_id */
	SNAPFRAME_REFUSED = 9
} SnapFrameKind;

typedef struct SnapFrame
{
	SnapFrameKind kind;

	/* MEMBERS */
	uint64_t cluster_id;
	uint64_t leader_id;

	/* GET_SNAPSHOT: chosen by the receiver, and the same when it resumes */
	uint64_t snapshot_id;
	/* GET_SNAPSHOT, RECORDS: so many records come before */
	uint64_t position;
	/*
	 * HEAD, RECORDS: the snapshot's last entry; GET_SNAPSHOT: its minimum.
	 * MEMBERS: the last log index of a sender that is still starting, else 0.
	 */
	uint64_t index;

	/* HEAD */
	uint64_t term;
	uint64_t revision;
	uint64_t compacted_revision;
	uint64_t configuration_index;
	uint64_t nrecords;

	Bytes body;
} SnapFrame;

/* Replaces the contents of out.  Records may be appended before the end. */
extern void snapwire_begin(const SnapFrame *frame, Buf *out);
extern void snapwire_put_record(const SnapRecord *record, Buf *out);
extern Bytes snapwire_end(Buf *out);

/* False if the frame is damaged or malformed.  The body is borrowed. */
extern bool snapwire_decode(Bytes encoded, SnapFrame *frame);
/* The record is borrowed, and not yet checked (state/snapshot/statekind.h). */
extern bool snapwire_get_record(Cursor *body, SnapRecord *record);

#endif /* STATE_SNAPSHOT_SNAPWIRE_H */
