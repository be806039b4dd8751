/*
 * slowlog.h
 *    Logs requests and statements that took long.
 */
#ifndef REQUEST_SLOWLOG_H
#define REQUEST_SLOWLOG_H

#include <stdint.h>

#include "request/request.h"

/* A request has ended with this code of gRPC.  end_us is CLOCK_MONOTONIC. */
extern void slowlog_request(const Request *req, int code, int64_t end_us);

/* A statement of the console has ended.  The outcome is "OK" or a SQLSTATE. */
extern void slowlog_statement(const char *tag, const char *outcome,
							  int64_t took_us);

#endif /* REQUEST_SLOWLOG_H */
