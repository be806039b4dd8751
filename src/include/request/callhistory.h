/*
 * callhistory.h
 *    How often each RPC was called in each period of the last hours.
 *
 * For the console's table `call_history`.  The admin worker writes; every
 * process may read.
 */
#ifndef REQUEST_CALLHISTORY_H
#define REQUEST_CALLHISTORY_H

#include <stdbool.h>
#include <stdint.h>

#include "request/rpcstats.h"
#include "storage/ipc/control.h"

#define CALLHISTORY_PERIOD_MS 10000
/* six hours */
#define CALLHISTORY_PERIODS 2160

typedef struct CallPeriod
{
	int64_t end_ms; /* CLOCK_REALTIME */
	int64_t
		length_ms; /* about CALLHISTORY_PERIOD_MS; the first one is shorter */
	RpcSums calls[RPC_COUNT];
} CallPeriod;

/* subsystemlist.h */
extern size_t callhistory_shmem_size(const ControlSizes *sizes);
extern void callhistory_shmem_init(void *memory, const ControlSizes *sizes);

/*
 * Milliseconds until the current period ends; 0: it is time for
 * callhistory_end_period(), which gets the sums since the server was started.
 * The admin worker only.  monotonic_ms: CLOCK_MONOTONIC; realtime_ms:
 * CLOCK_REALTIME.
 */
extern int64_t callhistory_time_left(int64_t monotonic_ms);
extern void callhistory_end_period(const RpcSums totals[RPC_COUNT],
								   int64_t monotonic_ms, int64_t realtime_ms);

/*
 * The number of the oldest period that is kept, and of the one that runs now.
 */
extern uint64_t callhistory_first(void);
extern uint64_t callhistory_current(void);
/* Returns false if a newer period has overwritten this one. */
extern bool callhistory_get(uint64_t number, CallPeriod *period);

#endif /* REQUEST_CALLHISTORY_H */
