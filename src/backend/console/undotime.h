/*
 * undotime.h
 *    Finds the revision for RESTORE ... TO TIME.
 */
#ifndef CONSOLE_UNDOTIME_H
#define CONSOLE_UNDOTIME_H

#include "console/console.h"
#include "undoscan.h"

extern bool undotime_find(const char *time, const UndoScan *scan,
						  const StoreVersion *v, int64_t *revision,
						  ConsoleError *error);
extern int64_t undotime_shown_revision(const UndoScan *scan,
									   const StoreVersion *v);

#endif /* CONSOLE_UNDOTIME_H */
