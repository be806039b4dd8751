/*
 * keywalk.h
 *    Walks over the keys of a scan that its reader may see.
 *
 * The walk touches no other keys.  So the time of a query tells nothing about
 * keys that are hidden from the reader, and a reader with few keys does not
 * wait for those of others.
 */
#ifndef CONSOLE_ENGINE_KEYWALK_H
#define CONSOLE_ENGINE_KEYWALK_H

#include "rowsource.h"
#include "state/mvcc/kvversion.h"

typedef struct KeyWalk
{
	const KeyRange
		*ranges;	  /* disjoint and sorted; in rowsource_scan_memory() */
	uint32_t n;		  /* those from `ranges` on, which are not done */
	bool has_deleted; /* it also finds deleted keys */
	bool
		sees_all; /* of its ranges; if not, ask row_access_key() for each key */
	CowCursor cursor;
	const CowItem *item; /* the next one */
} KeyWalk;

/* The scan is at its beginning. */
extern void keywalk_begin(KeyWalk *walk, RowScan *scan, bool has_deleted);
/* The newest version of the next key; NULL: that was the last one. */
extern const KvVersion *keywalk_next(KeyWalk *walk, const RowScan *scan);

#endif /* CONSOLE_ENGINE_KEYWALK_H */
