/*
 * freshness.c
 *	  How long ago this member knew all users and rights of the cluster.
 */
#include "server.h"

/* system */
#include <stdatomic.h>

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "auth/freshness.h"

/* in shared memory; atomic: written by the authenticator; 0: never */
static _Atomic int64_t *confirmed_ms;

size_t
freshness_shmem_size(const ControlSizes *sizes)
{
	return sizeof(*confirmed_ms);
}

void
freshness_shmem_init(void *memory, const ControlSizes *sizes)
{
	confirmed_ms = memory;
}

void
freshness_note(int64_t time_ms)
{
	atomic_store(confirmed_ms, time_ms);
}

int64_t
freshness_age_ms(void)
{
	int64_t		time_ms = atomic_load(confirmed_ms);

	return time_ms == 0 ? INT64_MAX : clock_monotonic_ms() - time_ms;
}
