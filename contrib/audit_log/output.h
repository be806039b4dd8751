/*
 * output.h
 *    Writes lines to the server's standard output.
 */
#ifndef AUDIT_LOG_OUTPUT_H
#define AUDIT_LOG_OUTPUT_H

#include "line.h"

/* Returns NULL, or the text of an error. */
extern const char *output_write(const Line *line, int timeout_ms);

#endif /* AUDIT_LOG_OUTPUT_H */
