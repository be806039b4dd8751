/*
 * diskspace.h
 *    Fits the member's use of the disk to its volumes (diskspace.c), and raises
 *    the alarm NOSPACE in time (diskalarm.c).
 */
#ifndef RAFTWORKER_DISKSPACE_H
#define RAFTWORKER_DISKSPACE_H

#include "common/logop.h"
#include "raft/log.h"
#include "storage/cow/store.h"
#include "utils/errcodes.h"

/* the volume with the least room */
typedef struct DiskSpace
{
	uint64_t measurement; /* counts them */
	const char *dir;
	uint64_t available_bytes; /* free, or in the reserve */
	uint64_t recovery_bytes;  /* to delete, compact and defragment */
	uint64_t backlog_bytes;	  /* to store the changes that are under way */
	uint64_t margin_bytes;	  /* for writes until the alarm is on */
} DiskSpace;

extern void diskspace_init(const char *tables_dir, const char *log_dir);
extern const LogIo *diskspace_log_io(void);
extern void diskspace_note_store(const StoreVersion *v);
extern void diskspace_measure(void);
extern void diskspace_follow_tables(void);
extern DiskSpace diskspace_get(uint64_t unapplied_bytes);
extern uint64_t diskspace_needed(const DiskSpace *space);
extern uint64_t diskspace_pending_budget(void);
extern uint64_t diskspace_log_budget(void);

/* Thread: consensus. */
extern void diskalarm_work(uint64_t unapplied_bytes);
extern bool diskalarm_is_short(void);
extern ErrCode diskalarm_admit(const LogOp *op, size_t entry_bytes);

#endif /* RAFTWORKER_DISKSPACE_H */
