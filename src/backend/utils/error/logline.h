/*
 * logline.h
 *    The contents of a log line, and its two formats.
 */
#ifndef UTILS_ERROR_LOGLINE_H
#define UTILS_ERROR_LOGLINE_H

#include <stddef.h>
#include <time.h>

#include "utils/elog.h"

/*
 * with its newline; a write of one byte more to a pipe is atomic (PIPE_BUF),
 * see logpipe.h
 */
#define LOGLINE_MAX_BYTES 4095
/* "<6>" before a line for the journal */
#define LOGLINE_PRIORITY_BYTES 3
#define LOGLINE_MESSAGE_BYTES 2048

typedef struct LogEvent
{
	struct timespec time;
	LogLevel level;
	int pid;
	const char *process;
	const char *caller; /* "src/backend/postmaster/main.c:93" */
	const char *message;
	const char *detail; /* NULL: none */
	const char *hint;	/* NULL: none */
} LogEvent;

/*
 * Write the event to line, which has LOGLINE_MAX_BYTES, and return its
 * length.  Text that does not fit is cut off.
 */
extern size_t logline_console(char *line, const LogEvent *event);
extern size_t logline_json(char *line, const LogEvent *event);

#endif /* UTILS_ERROR_LOGLINE_H */
