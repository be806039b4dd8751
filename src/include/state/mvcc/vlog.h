/*
 * vlog.h
 *    The version log: all versions in the order in which they came to be.
 *
 * Watchers read it.  Each KvVersion has one position in the log.  Positions
 * count up from the start of the process and never change, so a reader that
 * remembers its position continues there in any later StoreVersion.
 *
 *  directory --> | chunk | chunk | chunk | ...     grows, replaced when full
 *                   |
 *                   v
 *                | KvVersion * x 512 |
 *
 *  positions:    ... trimmed | first ........ end | being written ...
 *
 * The log is part of a StoreVersion: first, end and the directory are that
 * version's.  A chunk, and a directory with room, are shared by versions: the
 * writer fills slots at and behind `end` of every published version, where no
 * reader looks.  So an append costs one store, and nothing is copied.
 *
 * Compaction trims the log (vlog_trim()): entries of kept_revision and later
 * stay, earlier ones go.  A reader of a pinned version may read the positions
 * from `first` to `end`.  It may also read the version before an entry
 * (kvversion_prev()) if the entry's revision is above kept_revision.
 *
 * The log is not on disk.  It is rebuilt from the table of versions at start.
 */
#ifndef STATE_MVCC_VLOG_H
#define STATE_MVCC_VLOG_H

#include <stdint.h>

#include "state/mvcc/kvversion.h"
#include "storage/cow/store.h"

/* ---- readers, on a pinned version ---- */

/* the first position of this revision or later; end if there is none */
extern uint64_t vlog_seek(const VersionLog *log, int64_t revision);

/* the version at a position in [first, end) */
extern const KvVersion *vlog_get(const VersionLog *log, uint64_t position);

/* the version that this one replaced; NULL if none, or no longer readable */
extern const KvVersion *vlog_previous(const VersionLog *log,
									  const KvVersion *kv);

/* ---- the writer (Thread: apply, or the loader) ---- */

/*
 * Append a version.  Versions must come in the order of (mod_revision,
 * sub_revision).
 */
extern void vlog_append(VersionLog *log, const KvVersion *kv);

/* Remove the entries of revisions before this one. */
extern void vlog_trim(VersionLog *log, int64_t revision);

#endif /* STATE_MVCC_VLOG_H */
