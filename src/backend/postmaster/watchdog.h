/*
 * watchdog.h
 *    Does the raft worker still make progress?
 */
#ifndef POSTMASTER_WATCHDOG_H
#define POSTMASTER_WATCHDOG_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/ipc/control.h"

/* interval of the checks; calls in between cost nothing */
#define STALL_CHECK_MS 1000
/* by default a stalled worker (STALL_MS) is replaced after so long */
#define STALL_REPLACE_MS 60000

/* A copy of what the worker's threads count in RaftStatus. */
typedef struct WorkerProgress
{
	uint64_t consensus_iterations; /* grows once a second at least */
	uint64_t log_writes;		   /* odd while the log thread is at the disk */
	uint64_t table_waits;		   /* odd while apply waits for the tables */
} WorkerProgress;

typedef enum StallEvent
{
	STALL_NONE,
	STALL_STOPPED,	   /* the whole process is stopped */
	STALL_DISK,		   /* the disk does not respond */
	STALL_OVER,		   /* progress again */
	STALL_END_WORKER,  /* stopped for too long: end the process */
	STALL_WORKER_STAYS /* the process was ended and is still there */
} StallEvent;

/* for one worker; begins as zeros */
typedef struct Watchdog
{
	WorkerProgress last;
	int64_t checked_ms; /* 0: never */
	int64_t stopped_ms; /* time that the consensus thread has lost */
	int64_t disk_ms;	/* length of the running wait for the disk */
	int64_t ended_ms;	/* time since STALL_END_WORKER */
	bool is_stalled;
	bool is_ended;
	bool has_stayed;
} Watchdog;

/*
 * Returns the event since the last check; each event comes once.  timeout_ms:
 * how long a worker may be stopped before it is to be ended (STALL_MS at
 * least), 0 for any time.
 */
extern StallEvent watchdog_check(Watchdog *watch,
								 const WorkerProgress *progress, int64_t now_ms,
								 int64_t timeout_ms);

extern ConditionSet watchdog_conditions(const Watchdog *watch);
extern int64_t watchdog_timeout_ms(int64_t setting_ms, int64_t default_ms);

#endif /* POSTMASTER_WATCHDOG_H */
