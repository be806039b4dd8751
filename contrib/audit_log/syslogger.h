/*
 * syslogger.h
 *    Sends lines to the syslog service.
 */
#ifndef AUDIT_LOG_SYSLOGGER_H
#define AUDIT_LOG_SYSLOGGER_H

#include "line.h"

/* Returns what went wrong, or NULL if the service has the line. */
extern const char *syslogger_send(const char *socket_path, int timeout_ms,
								  const Line *line);

#endif /* AUDIT_LOG_SYSLOGGER_H */
