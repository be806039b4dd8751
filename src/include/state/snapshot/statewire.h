/*
 * statewire.h
 *	  The frames in which one member gives its state to another.
 *
 *	frame  := kind u8, the numbers of StateFrame (varints), body, CRC32C u32
 *	record := table u8, key, value (length varint and bytes each)
 *
 *	ASK_MEMBERS -->
 *	            <-- MEMBERS
 *
 *	ASK_STATE   -->
 *	            <-- HEAD, RECORDS ...     or, at any point, WAIT, GONE, REFUSED
 *	DONE        -->
 *
 * Every frame has all numbers; those that its kind does not use are 0.
 */
#ifndef STATE_SNAPSHOT_STATEWIRE_H
#define STATE_SNAPSHOT_STATEWIRE_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/buf.h"
#include "state/snapshot/snapfile.h"

/* these numbers stand on the wire */
typedef enum StateFrameKind
{
	STATE_ASK_MEMBERS = 1,
	STATE_MEMBERS = 2,			/* body: records of SNAP_MEMBERS */
	STATE_ASK_STATE = 3,
	STATE_HEAD = 4,				/* body: raft's configuration */
	STATE_RECORDS = 5,			/* body: records; none as a sign of life */
	STATE_DONE = 6,				/* all records have arrived */

	/* the body of these is a reason, for the log */
	STATE_WAIT = 7,				/* ask again soon */
	STATE_GONE = 8,				/* ask for a new state, with a new ticket */
	STATE_REFUSED = 9
} StateFrameKind;

typedef struct StateFrame
{
	StateFrameKind kind;

	/* MEMBERS */
	uint64_t	cluster_id;
	uint64_t	leader_id;

	/* ASK_STATE: chosen by the receiver, and the same when it resumes */
	uint64_t	ticket;
	/* ASK_STATE, RECORDS: so many records come before */
	uint64_t	position;
	/* HEAD, RECORDS: the last entry of the state; ASK_STATE: its minimum */
	uint64_t	index;

	/* HEAD */
	uint64_t	term;
	uint64_t	revision;
	uint64_t	compacted_revision;
	uint64_t	configuration_index;
	uint64_t	nrecords;

	Bytes		body;
} StateFrame;

/* Replaces the contents of out.  Records may be appended before the end. */
extern void statewire_begin(const StateFrame *frame, Buf *out);
extern void statewire_put_record(const SnapRecord *record, Buf *out);
extern Bytes statewire_end(Buf *out);

/* False if the frame is damaged or makes no sense.  The body is borrowed. */
extern bool statewire_decode(Bytes encoded, StateFrame *frame);
/* The record is borrowed, and not yet checked (state/snapshot/snapcheck.h). */
extern bool statewire_get_record(Cursor *body, SnapRecord *record);

#endif							/* STATE_SNAPSHOT_STATEWIRE_H */
