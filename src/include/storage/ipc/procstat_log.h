/*
 * procstat_log.h
 *	  The last log lines of each process, for the console.
 */
#ifndef STORAGE_IPC_PROCSTAT_LOG_H
#define STORAGE_IPC_PROCSTAT_LOG_H

#include <stdbool.h>
#include <stdint.h>

#define LOGBOARD_TEXT_BYTES 512

typedef struct LogboardLine
{
	int64_t		at_ms;			/* CLOCK_REALTIME */
	int32_t		pid;
	int32_t		level;			/* LogLevel */
	char		process[32];
	char		message[LOGBOARD_TEXT_BYTES];	/* cut, NUL-terminated */
} LogboardLine;

/*
 * Postmaster, after control_create(): from now on, the lines of this process and
 * its children are kept, too.  Call logboard_end() before control_destroy().
 */
extern void logboard_begin(void);
extern void logboard_end(void);

/* The next line after *position, which begins at 0.  False at the end. */
extern bool logboard_next(uint32_t *position, LogboardLine *line);

#endif							/* STORAGE_IPC_PROCSTAT_LOG_H */
