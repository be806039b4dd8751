/*
 * staleness.h
 *    How long ago this member knew all users and permissions of the cluster.
 *
 * In a cluster the authenticator passes a read barrier from time to time, and
 * notes here when it began.  Backends can only read that.
 */
#ifndef AUTHN_STALENESS_H
#define AUTHN_STALENESS_H

#include <stdint.h>

#include "storage/ipc/control.h"

/* between two barriers of the authenticator */
#define STALENESS_INTERVAL_MS 1000

/* subsystemlist.h */
extern size_t staleness_shmem_size(const ControlSizes *sizes);
extern void staleness_shmem_init(void *memory, const ControlSizes *sizes);

/* All that was acknowledged before this time (CLOCK_MONOTONIC) is applied. */
extern void staleness_note_up_to_date(int64_t time_ms);

/* The time since then; INT64_MAX if nothing was noted since the start. */
extern int64_t staleness_ms(void);

/* The member serves clients, and probes the leader from now on. */
extern void staleness_note_probe(int64_t time_ms);

/* As staleness_ms(), but it counts from the first probe at the earliest. */
extern int64_t staleness_silence_ms(void);

#endif /* AUTHN_STALENESS_H */
