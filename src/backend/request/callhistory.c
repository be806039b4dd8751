/*
 * callhistory.c
 *    How often each RPC was called in each period of the last hours.
 *
 * The counters of rpcstats.c only grow.  Their differences are kept here, in a
 * ring that has one writer and no lock.  The writer fills the slot of the
 * oldest period before it counts the new one.  So a reader's copy is good if
 * the number of periods, read after copying, still shows that the writer has
 * not reached that slot.
 */
#include "server.h"

/* system */
#include <stdatomic.h>

/* lib and utils */
#include "lib/seqlock.h"

/* this layer and below */
#include "request/callhistory.h"

typedef struct CallHistory
{
	/* the admin worker's state; shared, so that it survives a restart */
	int64_t begun_ms;		   /* CLOCK_MONOTONIC; 0: no period has begun */
	RpcSums totals[RPC_COUNT]; /* at that time */

	/* atomic: the number of the current period */
	_Atomic uint64_t current;

	/* period n is at n % CALLHISTORY_PERIODS */
	CallPeriod periods[CALLHISTORY_PERIODS];
} CallHistory;

/* set before the first fork, the same in all processes */
static CallHistory *history;

size_t
callhistory_shmem_size(const ControlSizes *sizes)
{
	return sizeof(CallHistory);
}

void
callhistory_shmem_init(void *memory, const ControlSizes *sizes)
{
	history = memory;
}

int64_t
callhistory_time_left(int64_t monotonic_ms)
{
	/* no matter how late a period ended, this one ends at a multiple */
	int64_t end_ms =
		(history->begun_ms / CALLHISTORY_PERIOD_MS + 1) * CALLHISTORY_PERIOD_MS;

	return history->begun_ms == 0 || monotonic_ms >= end_ms ?
			   0 :
			   end_ms - monotonic_ms;
}

/*
 * Store by how much the totals have grown since the last call, and begin the
 * next period.
 */
void
callhistory_end_period(const RpcSums totals[RPC_COUNT], int64_t monotonic_ms,
					   int64_t realtime_ms)
{
	uint64_t current = atomic_load(&history->current);
	CallPeriod *period = &history->periods[current % CALLHISTORY_PERIODS];

	if (history->begun_ms != 0)
	{
		period->end_ms = realtime_ms;
		period->length_ms = monotonic_ms - history->begun_ms;
		for (int i = 0; i < RPC_COUNT; i++)
			period->calls[i] = (RpcSums) {
				.ended = totals[i].ended - history->totals[i].ended,
				.failed = totals[i].failed - history->totals[i].failed,
				.took_us = totals[i].took_us - history->totals[i].took_us,
			};
		seqlock_version_set(&history->current, current + 1);
	}
	memcpy(history->totals, totals, sizeof(history->totals));
	history->begun_ms = monotonic_ms;
}

uint64_t
callhistory_first(void)
{
	uint64_t current = callhistory_current();

	/* the slot of the oldest period may be overwritten at any moment */
	return current < CALLHISTORY_PERIODS ? 0 :
										   current - CALLHISTORY_PERIODS + 1;
}

uint64_t
callhistory_current(void)
{
	return atomic_load(&history->current);
}

bool
callhistory_get(uint64_t number, CallPeriod *period)
{
	Assert(number < callhistory_current());
	*period = history->periods[number % CALLHISTORY_PERIODS];
	return seqlock_version_reread(&history->current) - number <
		   CALLHISTORY_PERIODS;
}
