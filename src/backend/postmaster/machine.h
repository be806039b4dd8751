/*
 * machine.h
 *    The limits of the machine or container, and the budget that follows.
 *
 * root is "" except in tests, where it is prepended to /proc and /sys.
 */
#ifndef POSTMASTER_MACHINE_H
#define POSTMASTER_MACHINE_H

#include <stdint.h>

/*
 * The smallest of the machine's memory and the limits of the cgroups (version 1
 * or 2) that this process is in.
 */
extern int64_t machine_memory_bytes(const char *root);

/* The CPUs that the affinity and the cgroups' quotas allow, rounded up. */
extern uint32_t machine_count_cpus(const char *root);

/*
 * Prepare this process and its children for the resource limits that they have
 * inherited, and warn of those that are too low.  Call it before any thread.
 */
extern void machine_adapt_to_limits(void);

/* Set server_budget from these limits and the settings, and log the result. */
extern void machine_set_budget(const char *root);

#endif /* POSTMASTER_MACHINE_H */
