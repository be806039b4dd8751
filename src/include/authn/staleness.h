/*
 * staleness.h
 *	  How long ago this member knew all users and rights of the cluster.
 *
 * In a cluster the authenticator passes a read barrier from time to time, and
 * notes here when it began.  Backends can only read that.
 */
#ifndef AUTHN_STALENESS_H
#define AUTHN_STALENESS_H

#include <stdint.h>

#include "storage/ipc/control.h"

/* between two barriers of the authenticator */
#define FRESHNESS_INTERVAL_MS 1000

/* subsystemlist.h */
extern size_t freshness_shmem_size(const ControlSizes *sizes);
extern void freshness_shmem_init(void *memory, const ControlSizes *sizes);

/* All that was acknowledged before this time (CLOCK_MONOTONIC) is applied. */
extern void freshness_note(int64_t time_ms);

/* The time since then; INT64_MAX if nothing was noted since the start. */
extern int64_t freshness_age_ms(void);

/* The member serves clients, and asks the leader from now on. */
extern void freshness_note_asking(int64_t time_ms);

/*
 * As freshness_age_ms(), but it counts from the first question at the earliest.
 */
extern int64_t freshness_silence_ms(void);

#endif							/* AUTHN_STALENESS_H */
