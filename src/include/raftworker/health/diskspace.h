/*
 * diskspace.h
 *    Fits the member's use of the disk to its volumes.
 */
#ifndef RAFTWORKER_HEALTH_DISKSPACE_H
#define RAFTWORKER_HEALTH_DISKSPACE_H

#include "raft/log.h"
#include "storage/cow/store.h"

/* the volume with the least room */
typedef struct DiskSpace
{
	const char *dir;
	uint64_t available_bytes; /* free, or in the reserve */
	uint64_t recovery_bytes;  /* to delete and compact */
	uint64_t backlog_bytes;	  /* to store the changes that are under way */
	uint64_t margin_bytes;	  /* for writes until the alarm is on */
	uint64_t
		plenty_bytes; /* beyond its needs, to stand in for another member */

	bool has_tables; /* false: it is a volume for the log alone */
	uint64_t tables_available_bytes; /* on the volume that has them */
} DiskSpace;

extern void diskspace_init(const char *tables_dir, const char *log_dir);
extern const LogIo *diskspace_log_io(void);
extern void diskspace_note_store(const StoreVersion *v);
extern void diskspace_note_tables(uint64_t rewritable_bytes);
extern void diskspace_measure(void);
extern void diskspace_follow_tables(void);
extern DiskSpace diskspace_get(uint64_t unapplied_bytes);
extern uint64_t diskspace_needed(const DiskSpace *space);
extern uint64_t diskspace_pending_budget(void);
extern uint64_t diskspace_log_budget(void);
extern uint64_t diskspace_tables_bytes(uint64_t data_bytes);
extern bool diskspace_can_keep_log(void);
extern bool diskspace_can_spare(const char *dir, uint64_t bytes);

#endif /* RAFTWORKER_HEALTH_DISKSPACE_H */
