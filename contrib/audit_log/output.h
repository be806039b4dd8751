/*
 * output.h
 *    Writes lines to the server's standard output.
 */
#ifndef AUDIT_LOG_OUTPUT_H
#define AUDIT_LOG_OUTPUT_H

#include <stddef.h>

/*
 * Write a single line, or several with at most PIPE_BUF bytes in all.  Returns
 * NULL, or the text of an error.
 */
extern const char *output_write(const char *lines, size_t bytes,
								int timeout_ms);

#endif /* AUDIT_LOG_OUTPUT_H */
