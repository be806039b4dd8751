/*
 * staleness.c
 *    How long ago this member knew all users and permissions of the cluster.
 */
#include "server.h"

/* system */
#include <stdatomic.h>

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "authn/staleness.h"

typedef struct Staleness
{
	/* atomic: written by the authenticator; CLOCK_MONOTONIC; 0: never */
	_Atomic int64_t up_to_date_ms;
	_Atomic int64_t first_probe_ms;
} Staleness;

/* set before the first fork, the same in all processes */
static Staleness *shared;

size_t
staleness_shmem_size(const ControlSizes *sizes)
{
	return sizeof(*shared);
}

void
staleness_shmem_init(void *memory, const ControlSizes *sizes)
{
	shared = memory;
}

void
staleness_note_up_to_date(int64_t time_ms)
{
	atomic_store(&shared->up_to_date_ms, time_ms);
}

int64_t
staleness_ms(void)
{
	int64_t time_ms = atomic_load(&shared->up_to_date_ms);

	return time_ms == 0 ? INT64_MAX : clock_monotonic_ms() - time_ms;
}

void
staleness_note_probe(int64_t time_ms)
{
	if (atomic_load(&shared->first_probe_ms) == 0)
		atomic_store(&shared->first_probe_ms, time_ms);
}

int64_t
staleness_silence_ms(void)
{
	int64_t time_ms = atomic_load(&shared->up_to_date_ms);

	if (time_ms == 0)
		time_ms = atomic_load(&shared->first_probe_ms);
	return time_ms == 0 ? 0 : clock_monotonic_ms() - time_ms;
}
