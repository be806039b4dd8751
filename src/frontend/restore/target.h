/*
 * target.h
 *    The data directory into which clav_restore writes.
 */
#ifndef TARGET_H
#define TARGET_H

#include <stdbool.h>

/*
 * FATAL unless the directory is missing, or a data directory without data.
 * With may_replace it may have data.  Changes nothing.
 */
extern void target_check(const char *data_dir, bool may_replace);

/*
 * Create and lock the directory, and mark it as half restored.  work_dir
 * (PATH_MAX bytes) gets the path of an empty directory, in which the caller
 * makes the new data.  FATAL as target_check(), and if a server runs there.
 */
extern void target_begin(const char *data_dir, bool may_replace,
						 char *work_dir);

/* Leave the directory as it was before target_begin(). */
extern void target_abandon(void);

/*
 * Put the new data in place.  Returns the path of the former data in static
 * memory, or NULL if there was none.  After a FATAL the restore can be
 * repeated.
 */
extern const char *target_commit(void);

#endif /* TARGET_H */
