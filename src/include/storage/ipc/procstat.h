/*
 * procstat.h
 *    Process statistics: small records that each process shows to the console.
 *
 * A process writes only its own records, also when it is sealed
 * (control_seal()).  All processes read all of them.  Readers skip a record
 * that is being written.  A record of another process may hold anything, so the
 * reader checks it.
 *
 * The postmaster, which has no slot, has its records behind those of the slots.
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
extern void procstat_reap(int slot);
extern void procstat_seal(int slot);

/*
 * Put a record of `bytes` at an index, modulo the number of records.  So an
 * index that only grows keeps the latest records.  Does nothing in a program
 * without this shared memory.  A transient record may have to wait for memory.
 */
extern void procstat_put(ProcStatId id, uint32_t index, const void *record,
						 size_t bytes);
extern void procstat_remove(ProcStatId id, uint32_t index);

/*
 * The next record after *position, which begins at 0, and the slot that it
 * belongs to (-1: the postmaster).  False at the end.  *is_current: its process
 * still has the slot.
 */
extern bool procstat_next(ProcStatId id, uint32_t *position, void *record,
						  size_t bytes, int *slot, bool *is_current);

/* The same for one slot.  *position begins at 0, and counts within the slot. */
extern bool procstat_next_of_slot(ProcStatId id, int slot, uint32_t *position,
								  void *record, size_t bytes, bool *is_current);

#endif /* STORAGE_IPC_PROCSTAT_H */
