/*
 * procstat.h
 *	  Boards: small records that each process shows to the console.
 *
 * A process writes only its own boards, also when it is sealed
 * (control_seal()).  All processes read all of them.  A record that is written
 * at the moment is passed over.  A record of another process may hold anything,
 * so the reader checks it.
 *
 * The postmaster, which has no slot, has boards behind those of the slots.
 */
#ifndef STORAGE_IPC_PROCSTAT_H
#define STORAGE_IPC_PROCSTAT_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/ipc/control.h"

typedef enum ProcStatId
{
#define PROCSTAT(symbol, records, bytes) symbol,
#include "storage/ipc/procstatlist.h"
#undef PROCSTAT
	PROCSTAT_COUNT
} ProcStatId;

/* subsystemlist.h */
extern size_t procstat_shmem_size(const ControlSizes *sizes);
extern void procstat_shmem_init(void *memory, const ControlSizes *sizes);
extern void procstat_seal(int slot);

/*
 * Put a record of `bytes` at a place, modulo the number of places: a place that
 * only grows makes a board of the last records.  Nothing happens in a program
 * without boards.
 */
extern void procstat_put(ProcStatId id, uint32_t place, const void *record, size_t bytes);
extern void procstat_remove(ProcStatId id, uint32_t place);

/*
 * The next record after *position, which begins at 0, and the slot that it
 * belongs to (-1: the postmaster).  False at the end.  *is_current: its process
 * still has the slot.
 */
extern bool procstat_next(ProcStatId id, uint32_t *position, void *record, size_t bytes, int *slot,
					   bool *is_current);

#endif							/* STORAGE_IPC_PROCSTAT_H */
