/*
 * log_capture.h
 *    Reads back what the code under test logs.  The lines must fit in a pipe.
 */
#ifndef LOG_CAPTURE_H
#define LOG_CAPTURE_H

#include <unistd.h>

#include "utils/elog.h"

static int log_capture_fds[2];

/* Send the log to a pipe. */
static inline void
log_capture_begin(void)
{
	assert_int_equal(pipe(log_capture_fds), 0);
	elog_set_fd(log_capture_fds[1]);
}

/* Log to stderr again.  Returns `text`, filled with the captured lines. */
static inline const char *
log_capture_end(char *text, size_t size)
{
	ssize_t n;

	elog_set_fd(STDERR_FILENO);
	close(log_capture_fds[1]);
	n = read(log_capture_fds[0], text, size - 1);
	text[n > 0 ? n : 0] = '\0';
	close(log_capture_fds[0]);
	return text;
}

#endif /* LOG_CAPTURE_H */
