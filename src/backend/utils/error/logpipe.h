/*
 * logpipe.h
 *    The pipe that carries log lines to the process that has the log files.
 *
 * A message is one byte, the number of the output, and the line with its
 * newline.
 */
#ifndef UTILS_ERROR_LOGPIPE_H
#define UTILS_ERROR_LOGPIPE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "logline.h"

#define LOGPIPE_HEAD_BYTES 1
#define LOGPIPE_MAX_BYTES (LOGPIPE_HEAD_BYTES + LOGLINE_MAX_BYTES)

/*
 * Both ends stay open in this process and its children.  False with errno set.
 */
extern bool logpipe_create(void);
/* the end to read from; -1: there is no pipe */
extern int logpipe_reader(void);
extern void logpipe_close_reader(void);
extern void logpipe_close_writer(void);

/*
 * message has room for the head before the line.  If the pipe stays full, the
 * line is lost.
 */
extern void logpipe_write(uint8_t output, char *message, size_t len);

/*
 * The length of the next message, or 0 if there is none now.  A message that is
 * not one whole line has length 1, which is the head alone.
 */
extern size_t logpipe_read(int reader, char message[LOGPIPE_MAX_BYTES]);

#endif /* UTILS_ERROR_LOGPIPE_H */
