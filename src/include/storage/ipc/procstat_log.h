/*
 * procstat_log.h
 *    The last log lines of each process, for the console.
 */
#ifndef STORAGE_IPC_PROCSTAT_LOG_H
#define STORAGE_IPC_PROCSTAT_LOG_H

#include <stdbool.h>
#include <stdint.h>

#define PROCSTAT_LOG_TEXT_BYTES 512

typedef struct ProcStatLogLine
{
	int64_t at_ms; /* CLOCK_REALTIME */
	int32_t pid;
	int32_t level; /* LogLevel */
	char process[32];
	char message[PROCSTAT_LOG_TEXT_BYTES]; /* cut, NUL-terminated */
} ProcStatLogLine;

/*
 * Postmaster, after control_create(): from now on, the lines of this process
 * and its children are kept, too.  Call procstat_log_end() before
 * control_destroy().
 */
extern void procstat_log_begin(void);
extern void procstat_log_end(void);

/* The next line after *position, which begins at 0.  False at the end. */
extern bool procstat_log_next(uint32_t *position, ProcStatLogLine *line);

#endif /* STORAGE_IPC_PROCSTAT_LOG_H */
