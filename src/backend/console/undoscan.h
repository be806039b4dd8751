/*
 * undoscan.h
 *    Finds the keys that RESTORE or UNDO REVISION has to change.
 */
#ifndef CONSOLE_UNDOSCAN_H
#define CONSOLE_UNDOSCAN_H

#include "common/keychange.h"
#include "common/logop.h"
#include "storage/cow/store.h"
#include "utils/errcodes.h"

typedef struct UndoScan
{
	const Identity *reader;
	const KeyRange *keys; /* NULL: the keys of the revision after target_rev */
	int64_t target_rev;	  /* keys return to their state at this revision */
	int64_t last_rev;	  /* keys that changed after this one are skipped */
	size_t max_bytes;	  /* for keychange_bytes() */
	bool needs_values;
} UndoScan;

/* Zeroed, apart from key.mcx, this is the beginning of a scan. */
typedef struct UndoPosition
{
	uint64_t nkeys; /* examined so far */
	Buf key;		/* the last of them */
} UndoPosition;

typedef struct UndoItem
{
	bool is_end;
	bool differs; /* if not, only change.key is set */
	KeyChange change;
	const char *skip_reason;
	int64_t restored_rev; /* of the old version; 0: the key did not exist */
	size_t bytes;		  /* keychange_bytes() */
} UndoItem;

extern ErrCode undoscan_read(const UndoScan *scan, const UndoPosition *position,
							 MemContext *mcx, UndoItem *item);
extern void undoscan_move(UndoPosition *position, uint64_t nkeys, Bytes key);
extern bool undoscan_may_read(const UndoScan *scan, const StoreVersion *v,
							  Bytes key);

#endif /* CONSOLE_UNDOSCAN_H */
