/*
 * syslogger.h
 *    Sends lines to the syslog service.
 */
#ifndef AUDIT_LOG_SYSLOGGER_H
#define AUDIT_LOG_SYSLOGGER_H

#include <stddef.h>

/*
 * Send one line, which ends with a newline.  Returns what went wrong, or NULL
 * if the service has the line.
 */
extern const char *syslogger_send(const char *socket_path, int timeout_ms,
								  const char *line, size_t bytes);

#endif /* AUDIT_LOG_SYSLOGGER_H */
