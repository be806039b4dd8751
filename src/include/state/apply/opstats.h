/*
 * opstats.h
 *    How long it takes to apply log operations, for the metrics.
 */
#ifndef STATE_APPLY_OPSTATS_H
#define STATE_APPLY_OPSTATS_H

#include <stdbool.h>
#include <stdint.h>

#include "common/logop.h"
#include "storage/ipc/control.h"

/* kinds of operations are below this */
#define OPSTATS_KINDS 64

/* Thread: apply. */
extern void opstats_add(LogOpKind kind, bool succeeded, int64_t took_us);
extern void opstats_get(uint32_t kind, bool succeeded, HistogramValues *times);
/* the kind's name in etcd's metrics; NULL if there is no such kind */
extern const char *opstats_name(uint32_t kind);

#endif /* STATE_APPLY_OPSTATS_H */
