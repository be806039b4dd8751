/*
 * heartbeat.h
 *    How much time has an auxiliary process lost since its last heartbeat?
 */
#ifndef POSTMASTER_HEARTBEAT_H
#define POSTMASTER_HEARTBEAT_H

#include <stdint.h>
#include <sys/types.h>

/* Time counts this much more slowly if a process may just be overloaded. */
#define HEARTBEAT_OVERLOAD_FACTOR 10

/* what the scheduler says of a process; the greatest value of its threads */
typedef enum RunState
{
	RUN_BLOCKED,  /* stopped, frozen, or sleeping */
	RUN_UNKNOWN,  /* waiting for the disk, or hidden in /proc */
	RUN_RUNNABLE, /* running, or waiting for a CPU */
} RunState;

extern RunState heartbeat_run_state(pid_t pid);
extern int64_t heartbeat_cpu_ms(pid_t pid);
extern int64_t heartbeat_lost_ms(RunState state, int64_t used_cpu_ms);

#endif /* POSTMASTER_HEARTBEAT_H */
