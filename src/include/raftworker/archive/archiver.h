/*
 * archiver.h
 *    Archives the entries that the raft worker applies.
 *
 * Without the setting archive_directory, these functions return at once.
 */
#ifndef RAFTWORKER_ARCHIVE_ARCHIVER_H
#define RAFTWORKER_ARCHIVE_ARCHIVER_H

#include "raft/log.h"
#include "state/apply/apply.h"

/* Thread: archive.  May a file of this size be added to the directory? */
typedef bool (*ArchiveRoomFn)(const char *dir, uint64_t bytes);

/* after the tables are loaded, before an entry is applied */
extern void archiver_start(const PersistMeta *meta, ArchiveRoomFn has_room);
/* after the last entry was applied */
extern void archiver_stop(void);
/* before the worker starts over, if the log has never had an entry */
extern void archiver_discard_timeline(void);

/* Thread: apply.  Right after apply_entry(). */
extern void spool_add(const LogEntry *entry, const ApplyResult *result);
/*
 * Thread: apply.  Before a batch's responses are sent, or its rows go to the
 * tables.
 */
extern void spool_end_batch(void);
/* Thread: persist.  PersistOptions.before_write. */
extern void spool_sync(void);
/*
 * Any thread.  The volume of the data directory can take so many more bytes
 * before the member is short of space.
 */
extern void spool_note_room(uint64_t spare_bytes);

#endif /* RAFTWORKER_ARCHIVE_ARCHIVER_H */
