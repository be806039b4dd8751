/*
 * spool.h
 *    The spool as archiver.c uses it.  raftworker/archive/archiver.h has the
 *    side of apply.
 */
#ifndef RAFTWORKER_ARCHIVE_SPOOL_H
#define RAFTWORKER_ARCHIVE_SPOOL_H

#include "raftworker/archive/archive.h"

#define SPOOL_GAP_HINT \
	"Recovery cannot proceed past the gap with this member's archive alone. Take a new snapshot as soon as archiving resumes."

extern void spool_open(const char *dir, const ArchiveHeader *header);
extern void spool_close(void);

/* Thread: archive. */
extern bool spool_wait(int64_t until_ms);
extern bool spool_is_writing(const ArchiveName *name);
extern void spool_note_removal(uint64_t bytes);

#endif /* RAFTWORKER_ARCHIVE_SPOOL_H */
