/*
 * namedcounter.h
 *    Counters whose names are known at run time only: those of modules, for
 *    /metrics.
 *
 * Only the main thread of the authenticator adds; every process may read.
 */
#ifndef STORAGE_IPC_NAMEDCOUNTER_H
#define STORAGE_IPC_NAMEDCOUNTER_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/bytes.h"
#include "storage/ipc/control.h"

typedef struct NamedCounter
{
	/* atomic: 0 while the names are not complete */
	_Atomic uint32_t is_named;
	char module[48];
	char name[48];
	_Atomic uint64_t value;
} NamedCounter;

/*
 * Add to a counter, which begins to exist with its first call.  There are 64 at
 * most; others are not counted, nor are names with other characters than a-z,
 * 0-9 and _.
 */
extern void namedcounter_add(const char *module, Bytes name, uint64_t n);

/* The counter at this position, from 0 on; NULL: there are no more. */
extern const NamedCounter *namedcounter_get(uint32_t i);

/* subsystemlist.h */
extern size_t namedcounter_shmem_size(const ControlSizes *sizes);
extern void namedcounter_shmem_init(void *memory, const ControlSizes *sizes);

#endif /* STORAGE_IPC_NAMEDCOUNTER_H */
