/*
 * auditfilter.h
 *    The prefixes whose reads are audited, as the authenticator publishes them
 *    for the backends.
 */
#ifndef STORAGE_IPC_AUDITFILTER_H
#define STORAGE_IPC_AUDITFILTER_H

#include "common/keyrange.h"
#include "storage/ipc/control.h"

/* the keys of each prefix */
typedef struct AuditFilter
{
	const KeyRange *ranges;
	uint32_t n;
} AuditFilter;

/*
 * Authenticator: replace the prefixes, each of which ends with a zero byte.  If
 * they are too long together, they become the prefix of all keys.
 */
extern void auditfilter_publish(Bytes prefixes);

/*
 * The current filter, valid until the next call.  It has all keys while the
 * prefixes are unknown: before the modules have started, and during a change.
 */
extern AuditFilter auditfilter_get(void);

/*
 * Authenticator: have all running watches repeat their audit events.  This
 * wakes the backends, which then find a new auditfilter_round().
 */
extern void auditfilter_begin_round(void);
/* Never 0. */
extern uint64_t auditfilter_round(void);

/* subsystemlist.h */
extern size_t auditfilter_shmem_size(const ControlSizes *sizes);
extern void auditfilter_shmem_init(void *memory, const ControlSizes *sizes);

#endif /* STORAGE_IPC_AUDITFILTER_H */
