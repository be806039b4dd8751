/*
 * replay.h
 *    A store in this process: filled from a snapshot, changed by archived
 *    entries.
 */
#ifndef REPLAY_H
#define REPLAY_H

#include "backup/snapfile.h"
#include "raftworker/archive/archive.h"

/* as in LogOp */
typedef struct Proposal
{
	int64_t time_ms;
	bool is_time_unconfirmed;
} Proposal;

extern void replay_begin(const SnapFile *file);
extern bool replay_record(const ArchiveRecord *record);
extern bool replay_matches(const ArchiveRecord *record);
extern Proposal replay_proposal(const ArchiveRecord *record);
extern Bytes replay_end(SnapMeta meta);

#endif /* REPLAY_H */
