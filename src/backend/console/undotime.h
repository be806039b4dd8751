/*
 * undotime.h
 *    Finds the revision for RESTORE ... TO TIME.
 */
#ifndef CONSOLE_UNDOTIME_H
#define CONSOLE_UNDOTIME_H

#include "common/timesearch.h"
#include "console/console.h"
#include "undoscan.h"

/* a change that a refusal can offer; zeros if there is none */
typedef struct UndoOffer
{
	int64_t revision;
	int64_t time_ms;
} UndoOffer;

/* One pass over the history, in steps.  Nothing stays pinned between them. */
typedef struct UndoTime
{
	/* the results, after undotime_end() */
	int64_t revision;
	/*
	 * The newest revision up to that one which changed a key that the user may
	 * read, or else the oldest that exists.  Both give the same restore,
	 * because that requires READ on all of its keys.
	 */
	int64_t shown_rev;

	/* private */
	TimeSearch search;
	uint64_t at; /* positions in the version log */
	uint64_t end;
	bool is_covered; /* the history reaches back to the target */
	UndoOffer before;
	UndoOffer after;
} UndoTime;

extern bool undotime_begin(UndoTime *t, const char *time, const StoreVersion *v,
						   ConsoleError *error);
extern bool undotime_step(UndoTime *t, const UndoScan *scan);
extern bool undotime_end(UndoTime *t, ConsoleError *error);

#endif /* CONSOLE_UNDOTIME_H */
