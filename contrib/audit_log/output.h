/*
 * output.h
 *    Writes lines to the server's standard output.
 */
#ifndef AUDIT_LOG_OUTPUT_H
#define AUDIT_LOG_OUTPUT_H

#include <stddef.h>

/* Write one line.  Returns NULL, or the text of an error. */
extern const char *output_write(const char *line, size_t bytes, int timeout_ms);

#endif /* AUDIT_LOG_OUTPUT_H */
