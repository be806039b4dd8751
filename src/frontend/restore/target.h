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

/* FATAL if files may have been planted.  Call it with the keys loaded. */
extern void target_check_trust(const char *data_dir);

/* The directory in which the new data is made; work_dir has PATH_MAX bytes. */
extern void target_work_dir(const char *data_dir, char *work_dir);

/*
 * Create and lock the directory, mark it as half restored, and create an empty
 * work directory.  FATAL as target_check(), and if a server runs there.
 */
extern void target_begin(const char *data_dir, bool may_replace);

/* Leave the directory as it was before target_begin(). */
extern void target_abandon(void);

/*
 * Put the new data in place.  Returns the path of the former data in static
 * memory, or NULL if there was none.  After a FATAL the restore can be
 * repeated.
 */
extern const char *target_commit(void);

#endif /* TARGET_H */
