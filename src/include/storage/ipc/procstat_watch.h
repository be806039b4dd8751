/*
 * procstat_watch.h
 *    What the clients of each backend watch, for the console.
 */
#ifndef STORAGE_IPC_PROCSTAT_WATCH_H
#define STORAGE_IPC_PROCSTAT_WATCH_H

#include <stdbool.h>
#include <stdint.h>

#include "common/keyrange.h"
#include "storage/ipc/control.h"

#define PROCSTAT_WATCH_KEY_BYTES 80
/* a connection shows so many at most */
#define PROCSTAT_MAX_WATCHES 500

typedef struct ProcStatWatch
{
	int64_t began_ms;	 /* CLOCK_REALTIME */
	uint32_t range_kind; /* KeyRangeKind */
	uint32_t begin_len;	 /* both keys are cut */
	uint32_t end_len;
	uint8_t begin[PROCSTAT_WATCH_KEY_BYTES];
	uint8_t end[PROCSTAT_WATCH_KEY_BYTES];
	char user[SLOT_USER_BYTES]; /* cut, NUL-terminated */
} ProcStatWatch;

/* Returns an index for procstat_watch_remove(), or -1 if there is none left. */
extern int procstat_watch_add(const KeyRange *range, Bytes user);
extern void procstat_watch_remove(int index);

/*
 * The next watch of a live process after *position, which begins at 0.  False
 * at the end.
 */
extern bool procstat_watch_next(uint32_t *position, ProcStatWatch *entry,
								int32_t *pid);

#endif /* STORAGE_IPC_PROCSTAT_WATCH_H */
